//! A flag that wakes one task; it can be polled without keeping a future.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake};

use futures::task::AtomicWaker;

/// The flag; not raised at first.
#[derive(Default)]
pub struct Signal {
    is_raised: AtomicBool,
    task: AtomicWaker,
}

impl Signal {
    /// Raises the flag, and wakes the task that polled last.
    pub fn raise(&self) {
        self.is_raised.store(true, Ordering::Release);
        self.task.wake();
    }

    /// Ready if the flag was raised since the last poll. In both cases the next raise wakes the task.
    pub fn poll(&self, context: &Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        match self.is_raised.swap(false, Ordering::Acquire) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.raise();
    }
}
