//! Starts tokio tasks whose code is behind a trait object.
//!
//! tokio compiles about a hundred functions for each type of task. With these two functions that
//! happens once, for the price of an allocation.

use std::any::Any;

use futures::FutureExt as _;
use tokio::task::{JoinError, JoinHandle};

/// Like [`tokio::spawn`], for a future whose output is not needed.
pub fn spawn(future: impl Future<Output: 'static> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(future.map(drop).boxed())
}

/// Like [`tokio::task::spawn_blocking`]: `work` starts at once, and runs to its end in any case.
pub fn spawn_blocking<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> impl Future<Output = Result<R, JoinError>> {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    tokio::task::spawn_blocking(work).map(|done| Ok(*done?.downcast().expect("work returns an R")))
}
