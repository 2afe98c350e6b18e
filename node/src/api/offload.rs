//! Moves long computations off the threads that serve clients.
//!
//! # Invariant
//! A request or response of any size occupies the client thread for about a millisecond at most.
//! Work on few bytes is done in place and consumes the task's budget in tokio, so that a task with
//! much of it yields. Work on many bytes runs on another thread. Only a few such computations run
//! at the same time, which limits their memory and CPU usage.

use std::panic::resume_unwind;

use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;

use crate::util::task;

/// Work on more bytes than this runs on another thread.
pub const INLINE_BYTES_MAX: usize = 32 << 10;
/// Long computations that may run at the same time.
const LONG_AT_ONCE: usize = 4;
/// A task has 128 units of budget before it yields: enough for 32 small messages, or for one
/// of `INLINE_BYTES_MAX`.
const UNITS_MIN: usize = 4;
const BYTES_PER_UNIT: usize = INLINE_BYTES_MAX / 128;

static LONG: Semaphore = Semaphore::const_new(LONG_AT_ONCE);

/// Runs a computation whose duration grows with `bytes`.
pub async fn run<R: Send + 'static>(bytes: usize, work: impl FnOnce() -> R + Send + 'static) -> R {
    if bytes > INLINE_BYTES_MAX {
        return on_thread(work).await;
    }
    let done = work();
    spend_budget(bytes).await;
    done
}

/// Consumes budget for work on `bytes`, and yields if it is used up.
pub async fn spend_budget(bytes: usize) {
    for _ in 0..UNITS_MIN.max(bytes / BYTES_PER_UNIT) {
        consume_budget().await;
    }
}

/// Runs a future on another thread, for futures whose polls take long but which hardly wait.
pub async fn drive<F>(future: F) -> F::Output
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let runtime = tokio::runtime::Handle::current();
    on_thread(move || runtime.block_on(future)).await
}

/// Runs a long computation on another thread, after waiting for one of the few permits.
pub async fn on_thread<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> R {
    // The semaphore is never closed. The permit is released when the computation ends, even if the
    // client has disconnected before.
    let permit = LONG.acquire().await;
    let done = task::spawn_blocking(move || {
        let _held = permit;
        work()
    });
    match done.await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            // The runtime is shutting down, which also ends this task.
            Err(_) => std::future::pending().await,
        },
    }
}

/// Extension of a response whose encoding and decoding take long.
#[derive(Clone, Copy)]
pub struct LargeResponse;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_task_with_much_small_work_lets_others_run() {
        let busy = tokio::spawn(async {
            loop {
                run(1, || ()).await;
            }
        });
        // Both tasks share one thread: without yielding this sleep would never end.
        tokio::time::sleep(Duration::from_millis(1)).await;
        busy.abort();
        assert!(busy.await.unwrap_err().is_cancelled());
    }

    #[tokio::test]
    async fn long_work_runs_on_another_thread() {
        let here = std::thread::current().id();
        let thread = || std::thread::current().id();
        assert_eq!(run(INLINE_BYTES_MAX, thread).await, here);
        assert_ne!(run(INLINE_BYTES_MAX + 1, thread).await, here);
        assert_ne!(drive(async move { thread() }).await, here);
    }
}
