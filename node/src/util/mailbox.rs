//! A queue between threads whose reader takes all queued items at once, as a batch.
//!
//! A reader of an empty queue blocks immediately. General-purpose channels spin or yield first; on
//! a machine with few cores that takes CPU time from the thread that fills the queue.
//!
//! The queue is unbounded. Its writers are limited elsewhere: by the number of requests in flight,
//! raft's limit of uncommitted bytes, and the peers' send queues.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

struct Shared<T> {
    state: Mutex<Queue<T>>,
    filled: Condvar,
}

struct Queue<T> {
    queue: Vec<T>,
    /// The reader waits on `filled`.
    sleeping: bool,
    /// The receiver was dropped.
    closed: bool,
}

/// The receiver was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the receiving thread has ended")]
pub struct Closed;

/// The writing side.
pub struct Sender<T>(Arc<Shared<T>>);

/// The reading side.
pub struct Receiver<T>(Arc<Shared<T>>);

/// A new queue.
pub fn mailbox<T>() -> (Sender<T>, Receiver<T>) {
    let state = Queue { queue: Vec::new(), sleeping: false, closed: false };
    let shared = Arc::new(Shared { state: Mutex::new(state), filled: Condvar::new() });
    (Sender(shared.clone()), Receiver(shared))
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Sender<T> {
    /// Adds an item; never blocks.
    pub fn send(&self, item: T) -> Result<(), Closed> {
        let wake = {
            let mut state = self.0.state.lock();
            if state.closed {
                return Err(Closed);
            }
            state.queue.push(item);
            std::mem::take(&mut state.sleeping)
        };
        if wake {
            self.0.filled.notify_one();
        }
        Ok(())
    }

    /// Adds items without waking the reader. The caller makes sure that someone takes them.
    pub fn add(&self, items: impl IntoIterator<Item = T>) -> Result<(), Closed> {
        let mut state = self.0.state.lock();
        if state.closed {
            return Err(Closed);
        }
        state.queue.extend(items);
        Ok(())
    }

    /// Wakes the reader if it waits although there are items.
    pub fn wake(&self) {
        let wake = {
            let mut state = self.0.state.lock();
            !state.queue.is_empty() && std::mem::take(&mut state.sleeping)
        };
        if wake {
            self.0.filled.notify_one();
        }
    }
}

impl<T> Receiver<T> {
    /// Blocks until the queue has items, and replaces `items` by all of them.
    pub fn take(&self, items: &mut Vec<T>) {
        items.clear();
        let mut state = self.0.state.lock();
        while state.queue.is_empty() {
            state.sleeping = true;
            self.0.filled.wait(&mut state);
        }
        state.sleeping = false;
        std::mem::swap(&mut state.queue, items);
    }

    /// Blocks until the queue has items, or until `deadline`. Returns false if it is closed.
    pub fn wait_until(&self, deadline: Instant) -> bool {
        let mut state = self.0.state.lock();
        while state.queue.is_empty() && !state.closed {
            state.sleeping = true;
            if self.0.filled.wait_until(&mut state, deadline).timed_out() {
                break;
            }
        }
        state.sleeping = false;
        !state.closed
    }

    /// Replaces `items` by everything in the queue, without waiting.
    pub fn take_now(&self, items: &mut Vec<T>) {
        items.clear();
        std::mem::swap(&mut self.0.state.lock().queue, items);
    }

    /// Whether the queue has no items.
    pub fn is_empty(&self) -> bool {
        self.0.state.lock().queue.is_empty()
    }

    /// Whether the reader waits, and so has finished all items that were ever sent.
    pub fn is_idle(&self) -> bool {
        let state = self.0.state.lock();
        state.sleeping && state.queue.is_empty()
    }

    /// Drops all items and accepts no more.
    pub fn close(&self) {
        let left = {
            let mut state = self.0.state.lock();
            state.closed = true;
            std::mem::take(&mut state.queue)
        };
        self.0.filled.notify_one();
        // Outside the lock: dropping an item may send to other queues.
        drop(left);
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_reader_receives_all_items_in_order() {
        let (sender, receiver) = mailbox();
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                let sender = sender.clone();
                std::thread::spawn(move || {
                    for number in 0..1000 {
                        sender.send((writer, number)).unwrap();
                    }
                })
            })
            .collect();
        let mut next = [0; 4];
        let mut items = Vec::new();
        while next != [1000; 4] {
            receiver.take(&mut items);
            assert!(!items.is_empty());
            for (writer, number) in items.drain(..) {
                assert_eq!(next[writer], number);
                next[writer] += 1;
            }
        }
        for writer in writers {
            writer.join().unwrap();
        }
    }

    #[test]
    fn waiting_ends_at_the_deadline_and_sending_fails_without_a_reader() {
        let (sender, receiver) = mailbox();
        assert!(receiver.wait_until(Instant::now() + Duration::from_millis(1)));
        assert!(receiver.is_empty());
        sender.send(2).unwrap();
        assert!(receiver.wait_until(Instant::now() + Duration::from_secs(60)));
        let mut items = vec![1];
        receiver.take_now(&mut items);
        assert_eq!(items, [2]);
        receiver.close();
        assert!(!receiver.wait_until(Instant::now() + Duration::from_secs(60)));
        assert_eq!((sender.send(3), sender.add([4])), (Err(Closed), Err(Closed)));
    }

    #[test]
    fn items_added_without_waking_the_reader_wait_for_the_next_wake() {
        let (sender, receiver) = mailbox();
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| {
                let mut items = Vec::new();
                receiver.take(&mut items);
                items
            });
            while !sender.0.state.lock().sleeping {
                std::thread::yield_now();
            }
            sender.add([1, 2]).unwrap();
            sender.add([3]).unwrap();
            assert!(sender.0.state.lock().sleeping);
            sender.wake();
            assert_eq!(reader.join().unwrap(), [1, 2, 3]);
        });
    }

    #[test]
    fn a_reader_that_works_on_its_batch_is_not_idle() {
        let (sender, receiver) = mailbox();
        std::thread::scope(|scope| {
            scope.spawn(|| receiver.take(&mut Vec::new()));
            while !receiver.is_idle() {
                std::thread::yield_now();
            }
            sender.send(1).unwrap();
            assert!(!receiver.is_idle());
        });
        assert!(receiver.is_empty() && !receiver.is_idle());
    }
}
