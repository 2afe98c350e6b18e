//! Reads that may need old versions: they find them in the state, and then fetch them from the store.
//!
//! # Invariant
//! No such read waits for the disk while it has locked the state, and the first attempt of a long one
//! locks it in steps. The next write would wait for that lock, and all other reads for that write.

use tonic::Status;

use crate::rpc_errors::to_status;
use crate::state::apply::State;
use crate::state::mvcc::{HistoryError, KvError, Page};
use crate::storage::store::Store;
use crate::util::sharded::Sharded;

/// Visiting this many keys takes less than a millisecond.
const KEYS_PER_LOCK: usize = 4096;

/// Runs `find` under the lock, with the number of keys that it may visit. Then it finishes the pages
/// that are `unfinished`, and runs `fetch` without the lock. Also returns the revision that `find` saw.
///
/// A compaction in between may remove the versions. The read then begins again, and so gets the
/// answer of a read that came after the compaction. It takes one step, or compactions could starve it.
pub fn find_and_fetch<F, R>(
    state: &Sharded<State>,
    store: &Store,
    find: impl Fn(&State, usize) -> Result<F, Status>,
    unfinished: impl Fn(&mut F) -> Option<&mut Page>,
    fetch: impl Fn(F) -> Result<R, HistoryError>,
) -> Result<(R, i64), Status> {
    let finish = |mut found: F| -> Result<R, KvError> {
        while let Some(page) = unfinished(&mut found) {
            page.find_more(&state.read().kv, KEYS_PER_LOCK)?;
        }
        Ok(fetch(found)?)
    };
    let (epoch, mut most) = (store.epoch(), KEYS_PER_LOCK);
    loop {
        let (found, revision, compacted) = {
            let state = state.read();
            (find(&state, most)?, state.kv.revision(), state.kv.compacted())
        };
        match finish(found) {
            Ok(fetched) => return Ok((fetched, revision)),
            Err(_) if store.check_epoch(epoch).is_err() => {
                return Err(to_status(KvError::Installing));
            }
            Err(_) if state.read().kv.compacted() > compacted => most = usize::MAX,
            Err(error) => return Err(to_status(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::{PutRequest, RangeRequest};
    use tonic::Code;

    use super::*;
    use crate::state::mvcc::{self, Query};

    /// The code of a read from an empty store. `meanwhile` runs between `find` and `fetch`.
    fn refusal(meanwhile: impl Fn(&mut State, &Store)) -> Code {
        let home = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(&home.path().join("state"), Default::default()).unwrap();
        let mut state = State::default();
        for _ in 0..2 {
            let put = PutRequest { key: "k".into(), ..Default::default() };
            mvcc::put(&mut state.kv, &mut state.leases, &put).unwrap();
        }
        let state = Sharded::new(state);
        let request = RangeRequest { key: "k".into(), revision: 2, ..Default::default() };
        let find = |state: &State, most| {
            state.kv.find(Query::new(&request).unwrap(), most).map_err(to_status)
        };
        let read = find_and_fetch(&state, &store, find, Page::unfinished, |page| {
            meanwhile(&mut state.try_write().expect("the state is not locked"), &store);
            page.into_result(&store)
        });
        read.unwrap_err().code()
    }

    #[test]
    fn a_long_range_lets_writes_pass_and_outlasts_compactions() {
        let home = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(&home.path().join("state"), Default::default()).unwrap();
        for compacts in [false, true] {
            let state = Sharded::new(State::default());
            let add_key = || {
                let State { kv, leases, .. } = &mut *state.try_write().expect("it is not locked");
                let key = format!("k{}", kv.revision()).into();
                mvcc::put(kv, leases, &PutRequest { key, ..Default::default() }).unwrap();
                if compacts {
                    kv.compact(kv.revision()).unwrap();
                }
            };
            (0..3 * KEYS_PER_LOCK).for_each(|_| add_key());
            let before = state.read().kv.revision();
            let request =
                RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
            let read = find_and_fetch(
                &state,
                &store,
                |state, most| state.kv.find(Query::new(&request).unwrap(), most).map_err(to_status),
                |page| page.unfinished().inspect(|_| add_key()),
                |page| page.into_result(&store),
            );
            let (result, revision) = read.unwrap();
            assert!(state.read().kv.revision() > before);
            assert_eq!(revision, before + i64::from(compacts));
            assert_eq!(result.to_proto().kvs.len() as i64, revision - 1);
        }
    }

    #[test]
    fn a_missing_version_is_damage_unless_a_compaction_or_a_snapshot_took_it() {
        assert_eq!(refusal(|_, _| ()), Code::DataLoss);
        assert_eq!(refusal(|state, _| drop(state.kv.compact(2))), Code::DataLoss);
        assert_eq!(refusal(|state, _| state.kv.compact(3).unwrap()), Code::OutOfRange);
        assert_eq!(refusal(|_, store| drop(store.begin_replacement())), Code::Unavailable);
    }
}
