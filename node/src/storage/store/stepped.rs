//! The writer of a store on a simulated disk. It has no thread: its owner calls [`Store::step`].
//!
//! # Invariant
//! Whoever would wait for the writer does its work instead, so the same calls give the same writes.

use crossbeam_channel::Receiver;

use super::Store;
use super::queue::{NextStep, Shared};

impl Store {
    /// Does one write, command or step of compaction. Returns false if there is none to do.
    pub(crate) fn step(&self) -> bool {
        self.shared().step()
    }

    /// Whether a read has found damage.
    pub(crate) fn has_found_damage(&self) -> bool {
        self.shared().corruption.is_reported()
    }
}

impl Shared {
    /// Does nothing if the writer has a thread.
    pub(super) fn step(&self) -> bool {
        let mut slot = self.stepped.lock();
        let Some(writer) = slot.as_mut() else { return false };
        assert!(self.options.linger.is_zero(), "a writer without a thread cannot linger");
        let step = writer.next_step().map(|step| NextStep { at: self.clock.now(), ..step });
        if !self.has_work(step) {
            return false;
        }
        if !writer.work_once(step) {
            *slot = None;
        }
        true
    }

    pub(super) fn step_until_answered<T>(&self, answer: &Receiver<T>) {
        while answer.is_empty() && self.step() {}
    }
}
