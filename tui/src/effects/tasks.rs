//! The running tasks of a client; dropping them ends them.
//!
//! The futures are boxed, so that tokio's code for tasks is compiled only once.

use futures::FutureExt as _;
use tokio::task::{AbortHandle, JoinSet};

#[derive(Default)]
pub struct Tasks(JoinSet<()>);

impl Tasks {
    /// Starts a task, and frees those that have ended.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        while self.0.try_join_next().is_some() {}
        self.0.spawn(task.boxed())
    }
}
