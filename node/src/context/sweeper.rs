//! Runs the passes over the whole key index: for a compaction, a backup and a hash.
//!
//! Applying a compaction only moves the compact revision. A pass then drops the old changes from the
//! index, and tells the store which records remain.
//!
//! # Invariant
//! A pass locks the state for a few thousand keys at a time. Passes take turns, so no compaction
//! drops changes that another pass has yet to list.

use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::state::apply::State;
use crate::state::mvcc::{RevisionSet, Sweep};
use crate::storage::store::{Compaction, Epoch, Store, StoreError};
use crate::util::sharded::Sharded;

const STEPS_PER_LOCK: usize = 64;

/// Gives the passes of one member their turns.
#[derive(Default)]
pub struct Sweeper {
    turn: Mutex<()>,
    /// Notified when there may be changes to drop.
    pub wanted: Notify,
}

/// The right to run one pass. The pass fails with [`StoreError::Replaced`] if a snapshot is installed.
pub struct Turn<'a> {
    _alone: MutexGuard<'a, ()>,
    state: &'a Sharded<State>,
    store: &'a Store,
    epoch: Epoch,
}

impl Sweeper {
    /// Waits for the pass that runs. The caller must not have locked the state.
    pub fn turn<'a>(&'a self, state: &'a Sharded<State>, store: &'a Store) -> Turn<'a> {
        Turn { _alone: self.turn.lock(), state, store, epoch: store.epoch() }
    }
}

impl Turn<'_> {
    /// The changes that a compaction at `revision` keeps. It must have been readable during this turn.
    pub fn list(self, revision: i64) -> Result<RevisionSet, StoreError> {
        let mut sweep = Sweep::at(revision);
        while !sweep.is_done() {
            let state = self.state.read();
            self.store.check_epoch(self.epoch)?;
            (0..STEPS_PER_LOCK).for_each(|_| sweep.list(&state.kv));
        }
        drop(self);
        Ok(sweep.into_kept())
    }

    /// Drops the compacted changes that no reader needs, and starts their removal from the disk.
    /// Calls `unlocked` after each lock, with the time for which it held it.
    pub fn compact(self, mut unlocked: impl FnMut(Duration)) -> Result<(), StoreError> {
        let Some(mut sweep) = self.state.read().kv.due_sweep() else { return Ok(()) };
        while !sweep.is_done() {
            let (mut state, began) = (self.state.write(), Instant::now());
            self.store.check_epoch(self.epoch)?;
            (0..STEPS_PER_LOCK).for_each(|_| sweep.compact(&mut state.kv));
            let held = began.elapsed();
            drop(state);
            unlocked(held);
        }
        let compaction = Compaction::from(sweep);
        // Under the lock, so that it cannot reach the store after a snapshot has replaced that.
        let _state = self.state.read();
        self.store.check_epoch(self.epoch)?;
        self.store.start_compaction(compaction)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use proto::etcdserverpb::PutRequest;

    use super::*;
    use crate::state::mvcc;
    use crate::storage::store::Batch;

    const KEYS: usize = 10_000;

    fn put(state: &mut State, store: &Store, number: usize) {
        let put = PutRequest { key: number.to_string().into(), ..Default::default() };
        let changes = mvcc::put(&mut state.kv, &mut state.leases, &put).unwrap().changes;
        let records = changes.into_iter().map(|change| change.record).collect();
        store.enqueue(Batch { records, ..Batch::default() }).unwrap();
    }

    /// Compacts two versions of each key. Returns the result and the number of records that remain.
    fn compact(mut meanwhile: impl FnMut(&mut State, &Store)) -> (Result<(), StoreError>, usize) {
        let home = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(&home.path().join("state"), Default::default()).unwrap();
        let mut state = State::default();
        (0..2 * KEYS).for_each(|number| put(&mut state, &store, number % KEYS));
        state.kv.compact(state.kv.revision()).unwrap();
        let state = Sharded::new(state);
        let unlocked = |_| meanwhile(&mut state.try_write().expect("it is not locked"), &store);
        let result = Sweeper::default().turn(&state, &store).compact(unlocked);
        store.wait_compacted(i64::MAX).unwrap();
        let mut records = 0;
        let count = store.scan(Default::default(), i64::MAX, &mut |_| {
            records += 1;
            ControlFlow::Continue(())
        });
        count.unwrap();
        (result, records)
    }

    #[test]
    fn writes_go_on_during_a_compaction() {
        let mut writes = 0;
        let (result, records) = compact(|state, store| {
            writes += 1;
            put(state, store, KEYS - writes);
        });
        result.unwrap();
        assert!(writes > 2, "{writes}");
        assert_eq!(records, KEYS + writes);
    }

    #[test]
    fn a_pass_that_a_snapshot_interrupts_deletes_no_record() {
        for is_at_the_end in [false, true] {
            let (result, records) = compact(|state, store| {
                if state.kv.due_sweep().is_none() == is_at_the_end {
                    drop((store.begin_replacement(), state.kv.unload()));
                }
            });
            assert!(matches!(result, Err(StoreError::Replaced)), "{result:?}");
            assert_eq!(records, 2 * KEYS);
        }
    }
}
