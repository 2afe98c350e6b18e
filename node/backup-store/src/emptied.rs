//! Notices that the cluster has lost its data and started again, so that the latest state is not the
//! one to restore. Pure.
//!
//! Invariant: the warning lasts until a snapshot has the keys again, or the earlier data is pruned.

use crate::at::time_text;
use crate::catalog::Catalog;

impl Catalog {
    /// The last revision of a timeline.
    pub fn end_of(&self, timeline: u64) -> i64 {
        let changes =
            self.changes.iter().filter(|file| file.timeline == timeline).map(|file| file.revision);
        let snapshots = self.snapshots.iter().filter(|snapshot| snapshot.timeline == timeline);
        changes.chain(snapshots.map(|snapshot| snapshot.revision)).max().unwrap_or(0)
    }

    /// Of several losses in a row, the first is that of the data.
    pub fn emptied_warning(&self) -> Option<String> {
        self.snapshots.array_windows().enumerate().find_map(|(position, [before, after])| {
            if before.timeline == after.timeline {
                return None;
            }
            let end = self.end_of(before.timeline);
            let is_new_history = after.revision < end || after.cluster_id != before.cluster_id;
            // The keys may have been written after the snapshot before, which then does not count them.
            let is_far_back = after.revision < end / 2 && before.revision < end / 2;
            let mut later = self.snapshots[position + 1 + usize::from(is_far_back)..].iter();
            if !is_new_history || later.any(|snapshot| snapshot.keys >= before.keys.div_ceil(2)) {
                return None;
            }
            Some(format!(
                "the cluster seems to have lost its data, because it started again with {} at revision {} before {}: --at {end}@{} has the earlier data",
                text::keys(after.keys), after.revision, time_text(after.unix_ms), before.timeline
            ))
        })
    }
}
