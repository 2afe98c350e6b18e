//! Backups of simulated members, by the production [`export`].
//!
//! # Invariant
//! A backup fails, or has the keys of its revision and all events after its compact revision,
//! whatever has happened to the member between its beginning and its end.

use std::collections::BTreeMap;
use std::io::Cursor;

use prost::Message as _;
use proto::mvccpb::KeyValue;

use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::watches::KeyEvent;
use crate::backup::Error;
use crate::backup::export::{self, MeasuredBackup};
use crate::storage::store::StoreError;

/// The length of a revision in a row's key. A tombstone's key has one more byte.
const REVISION_BYTES: usize = 17;

/// A backup that has begun.
pub struct Backup {
    /// The first pass, which has run or will run right before the second.
    measure: Box<dyn FnOnce() -> Result<MeasuredBackup, Error>>,
    revision: i64,
    compacted: i64,
}

impl SimulatedCluster {
    /// Begins a backup, with a chance in thousandths.
    pub fn back_up_sometimes(&mut self, node: u64, chance: u64) {
        if self.healed || self.running(node).backup.is_some() || !self.random.chance(chance) {
            return;
        }
        let run = self.running(node);
        let job = export::begin(&run.state, run.store.pause_compaction());
        let (revision, compacted) = (run.state.kv.revision(), run.state.kv.compacted());
        let keep = run.state.kv.keep_at(compacted);
        let measure: Box<dyn FnOnce() -> _> = if revision % 2 == 0 {
            let measured = job.measure(keep);
            Box::new(|| measured)
        } else {
            Box::new(|| job.measure(keep))
        };
        run.backup = Some(Backup { measure, revision, compacted });
        let (incarnation, took) =
            (self.member(node).incarnation, self.random.between(0, 10 * TICK));
        self.after(took, Event::WriteBackup { node, incarnation });
    }

    pub fn write_backup(&mut self, node: u64) -> Checked {
        let Some(Backup { measure, revision, compacted }) = self.running(node).backup.take() else {
            return Ok(());
        };
        let mut file = Cursor::new(Vec::new());
        match measure().and_then(|backup| backup.write(&mut file)) {
            Ok(_) => {}
            Err(error @ Error::Changed) => return Err(format!("member {node}: {error}")),
            Err(Error::Store(StoreError::Replaced)) => return Ok(()),
            Err(error) => return self.explain(node, &error, true),
        }
        let found = events_in(file).map_err(|error| format!("a backup is unreadable: {error}"))?;
        let expected: Vec<_> = self.watches.events_through(revision).cloned().collect();
        let after = |events: &[KeyEvent]| events.partition_point(|it| it.0 <= compacted);
        if keys(&found) != keys(&expected) || found[after(&found)..] != expected[after(&expected)..]
        {
            return Err(format!(
                "a backup of member {node} is not the state at revision {revision}"
            ));
        }
        self.counts.backups += 1;
        Ok(())
    }
}

fn events_in(file: Cursor<Vec<u8>>) -> Result<Vec<KeyEvent>, Box<dyn std::error::Error>> {
    let mut events = Vec::new();
    for row in bbolt::Reader::open(file)?.entries(b"key") {
        let (at, value) = row?;
        let revision = i64::from_be_bytes(*at.first_chunk().ok_or("a key is too short")?);
        let KeyValue { key, value, .. } = KeyValue::decode(&value[..])?;
        events.push((revision, key.to_vec(), (at.len() == REVISION_BYTES).then(|| value.to_vec())));
    }
    Ok(events)
}

/// The keys that exist after `events`, each with its last one.
fn keys(events: &[KeyEvent]) -> BTreeMap<&[u8], &KeyEvent> {
    let mut last: BTreeMap<_, _> = events.iter().map(|event| (&event.1[..], event)).collect();
    last.retain(|_, event| event.2.is_some());
    last
}
