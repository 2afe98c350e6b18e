//! A tokio runtime on a thread of its own.
//!
//! Invariant: dropping it requests the shutdown, and does not wait for the task that is running.

use std::io;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

type Around = Box<dyn FnOnce(Box<dyn FnOnce() + '_>) + Send>;

/// The runtime; see the module's documentation.
pub struct Runtime {
    pub handle: Handle,
    _stop: oneshot::Sender<()>,
}

impl Runtime {
    /// Starts the thread. It calls `around` with a function that runs the tasks until the shutdown is
    /// requested. They are dropped when `around` has returned.
    pub fn start(name: &str, around: Around) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel::<()>();
        let (started, handle) = crossbeam_channel::bounded(1);
        // Built there: a runtime must not be dropped in a task, as it would be if the thread failed.
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    let _ = started.send(Ok(runtime.handle().clone()));
                    around(Box::new(|| drop(runtime.block_on(stopped))));
                    runtime.shutdown_background();
                }
                Err(error) => drop(started.send(Err(error))),
            }
        })?;
        Ok(Self { handle: handle.recv().map_err(io::Error::other)??, _stop: stop })
    }
}
