//! Reads that may need old versions: they find them in the state, and then fetch them from the store.
//!
//! # Invariant
//! No such read waits for the disk while it has locked the state. The next write would wait for that
//! lock, and all other reads for that write.

use tonic::Status;

use crate::rpc_errors::to_status;
use crate::state::apply::State;
use crate::state::mvcc::{HistoryError, KvError};
use crate::storage::store::Store;
use crate::util::sharded::Sharded;

/// Runs `find` under the lock and `fetch` after it. Also returns the revision that `find` saw.
///
/// A compaction in between may remove the versions. The read then begins again, and so gets the
/// answer of a read that came after the compaction.
pub fn find_and_fetch<F, R>(
    state: &Sharded<State>,
    store: &Store,
    find: impl Fn(&State) -> Result<F, Status>,
    fetch: impl Fn(F) -> Result<R, HistoryError>,
) -> Result<(R, i64), Status> {
    let epoch = store.epoch();
    loop {
        let (found, revision, compacted) = {
            let state = state.read();
            (find(&state)?, state.kv.revision(), state.kv.compacted())
        };
        let error = match fetch(found) {
            Ok(fetched) => return Ok((fetched, revision)),
            Err(_) if store.check_epoch(epoch).is_err() => KvError::Installing,
            Err(_) if state.read().kv.compacted() > compacted => continue,
            Err(error) => error.into(),
        };
        return Err(to_status(error));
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
        let find = |state: &State| state.kv.find(Query::new(&request).unwrap()).map_err(to_status);
        let read = find_and_fetch(&state, &store, find, |page| {
            meanwhile(&mut state.try_write().expect("the state is not locked"), &store);
            page.into_result(&store)
        });
        read.unwrap_err().code()
    }

    #[test]
    fn a_missing_version_is_damage_unless_a_compaction_or_a_snapshot_took_it() {
        assert_eq!(refusal(|_, _| ()), Code::DataLoss);
        assert_eq!(refusal(|state, _| drop(state.kv.compact(2))), Code::DataLoss);
        assert_eq!(refusal(|state, _| state.kv.compact(3).unwrap()), Code::OutOfRange);
        assert_eq!(refusal(|_, store| drop(store.begin_replacement())), Code::Unavailable);
    }
}
