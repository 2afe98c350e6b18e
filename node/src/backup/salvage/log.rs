//! The entries that can still be read from a damaged log.
//!
//! Invariant: an entry that a lost one may have overwritten is dropped, so that it leaves a gap.

use std::path::Path;

use etcd_log::{Damage, Entry, Remnant};

use crate::backup::Error;
use crate::backup::tail::{self, Log};

/// The summary keeps its damage only if no entry follows the last damaged place.
pub fn read(directory: &Path) -> Result<Log, Error> {
    let segments = tail::segments(directory)?;
    let mut log = Log::read(directory, &segments, 0)?;
    if matches!(log.summary.damage, None | Some(Damage::OtherMember(_))) {
        return Ok(log);
    }
    log.entries.clear();
    log.summary.hard_state = Default::default();
    let mut follows_damage = false;
    for segment in &segments {
        let path = directory.join(&segment.name);
        let bytes = std::fs::read(&path).map_err(Error::io("read", &path))?;
        etcd_log::remains(&bytes.into(), &mut |remnant| match remnant {
            Remnant::Damage => follows_damage = true,
            Remnant::State(_) if follows_damage => {}
            Remnant::State(state) => log.summary.hard_state = state,
            Remnant::Snapshot(marker) => log.summary.snapshots.push(marker),
            Remnant::Entry(entry) => add(&mut log, entry, std::mem::take(&mut follows_damage)),
        });
    }
    log.summary.last_index = log.entries.last().map_or(0, |entry| entry.index);
    if !follows_damage {
        log.summary.damage = None;
        if let Some(end) = &mut log.summary.end {
            // The log does not end at the first damage.
            end.offset = 0;
        }
    }
    Ok(log)
}

fn add(log: &mut Log, entry: Entry, follows_damage: bool) {
    if follows_damage {
        let commit = log.summary.hard_state.commit;
        log.entries.retain(|kept| kept.index <= commit || kept.term == entry.term);
    }
    if entry.index > 0 {
        tail::keep(&mut log.entries, 0, entry);
    }
}
