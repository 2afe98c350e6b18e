//! Notices that the cluster has lost its data and started again, so that the latest state is not the
//! one to restore. Pure.
//!
//! Invariant: the warning lasts until a snapshot has the keys again, or the earlier data is pruned.

use crate::at::time_text;
use crate::catalog::Catalog;
use crate::origin;

/// How much longer than usual the data from before a loss is kept.
pub const GRACE_MS: u64 = 7 * 24 * 3_600_000;
/// A restore raises the revision by about twice as much, and a start without data does not.
const RAISED_BY_RESTORE: i64 = 500_000_000;

impl Catalog {
    /// The last revision of a timeline.
    pub fn end_of(&self, timeline: u64) -> i64 {
        let changes =
            self.changes.iter().filter(|file| file.timeline == timeline).map(|file| file.revision);
        let snapshots = self.snapshots.iter().filter(|snapshot| snapshot.timeline == timeline);
        changes.chain(snapshots.map(|snapshot| snapshot.revision)).max().unwrap_or(0)
    }

    /// The position of the last snapshot before the loss. Of several losses in a row, the first is that of the data.
    pub fn before_loss(&self) -> Option<usize> {
        self.snapshots.array_windows().enumerate().position(|(position, [before, after])| {
            if before.timeline == after.timeline {
                return false;
            }
            let end = self.end_of(before.timeline);
            let is_unrelated = before
                .sample
                .as_ref()
                .zip(after.sample.as_ref())
                .is_some_and(|(old, new)| origin::are_unrelated(old, new));
            let is_new_history = after.revision < end || after.cluster_id != before.cluster_id;
            // The keys may have been written after the snapshot before, which then does not count them.
            let is_far_back = after.revision.max(before.revision) < end / 2;
            let is_lost = is_unrelated
                || is_far_back
                || is_new_history && after.keys < before.keys.div_ceil(2);
            let mut enough = before.keys - before.keys / 10;
            if is_far_back && after.keys >= enough {
                enough = after.keys.saturating_add(1);
            }
            is_lost && self.snapshots[position + 2..].iter().all(|later| later.keys < enough)
        })
    }

    pub fn emptied_warning(&self) -> Option<String> {
        let [before, after] = self.snapshots[self.before_loss()?..].first_chunk()?;
        let what = if after.revision - self.end_of(before.timeline) > RAISED_BY_RESTORE {
            "was restored, and lacks keys or values that it had; it"
        } else {
            "seems to have lost its data, because it"
        };
        Some(format!(
            "the cluster {what} started again with {} at revision {} before {}: --at {}@{} has the earlier data",
            text::keys(after.keys),
            after.revision,
            time_text(after.unix_ms),
            self.end_of(before.timeline),
            before.timeline
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::Snapshot;

    #[test]
    fn a_restore_is_not_called_a_loss_of_the_data() {
        for (revision, cause) in [(1, "lost its data"), (1_000_000_050, "was restored")] {
            let before = Snapshot { timeline: 1, revision: 50, keys: 40, ..Snapshot::default() };
            let after = Snapshot {
                timeline: 2,
                revision,
                cluster_id: "2".parse().unwrap(),
                ..Snapshot::default()
            };
            let catalog = Catalog { snapshots: vec![before, after], ..Catalog::default() };
            assert!(catalog.emptied_warning().unwrap().contains(cause));
        }
    }
}
