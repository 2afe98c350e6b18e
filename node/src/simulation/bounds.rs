//! Verifies what recovery may cost: the time and the snapshots of a catch-up, the space on disk, and
//! how long a member has only one copy of its data.

use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::machine::first_index;
use super::settings::HELD_BYTES_MAX;
use crate::consensus::inputs::Input;
use crate::storage::disk;

/// A follower misses the writes of this many ticks, one in each.
const ABSENT_TICKS: u64 = 30;
/// A snapshot for it takes this many ticks: longer than the log is kept for other reasons.
const TRANSFER_TICKS: u64 = 30;
/// It must catch up within this many ticks, with at most this many snapshots.
const CATCH_UP_TICKS: u64 = 120;
const SNAPSHOTS_MAX: u64 = 2;
/// A gap between snapshot and log is closed within this many ticks without a fault.
const GAP_TICKS_MAX: u64 = 25;
/// Files that are not needed are removed within this many ticks.
const CLEAN_UP_TICKS: u64 = 150;

impl SimulatedCluster {
    /// In a settled cluster: a follower is down for a while, and catches up under steady writes.
    pub fn check_catch_up(&mut self) -> Checked {
        let Some(leader) = self.leader() else { return Ok(()) };
        let run = self.running(leader);
        let (term, position) = (run.router.status().term, run.state.applied.clone());
        let can_miss = position.voters.iter().filter(|_| position.voters.len() > 2);
        let follower = can_miss.chain(&position.learners).copied().filter(|id| *id != leader).max();
        let Some(follower) = follower.filter(|_| self.damaged.is_none()) else { return Ok(()) };
        self.kill(follower);
        for tick in 0..ABSENT_TICKS {
            if tick == ABSENT_TICKS * 2 / 3 {
                // Afterwards the log is kept for the follower alone.
                self.input(leader, Input::SnapshotWanted);
            }
            self.write_for_a_tick(leader)?;
        }
        let has_entries =
            self.settings.retention.is_none() && self.settings.log_sizes.held == HELD_BYTES_MAX;
        self.transfer_time = TRANSFER_TICKS * TICK;
        self.after(0, Event::Start(follower));
        for _ in 0..CATCH_UP_TICKS {
            let commit = self.checker.last_committed();
            self.write_for_a_tick(leader)?;
            // Without pre-vote, the follower may have forced an election.
            let is_same_leader = self.running(leader).router.status().term == term;
            let run = self.running(follower);
            let snapshots = run.snapshots_received;
            if snapshots > if has_entries && is_same_leader { 0 } else { SNAPSHOTS_MAX } {
                return Err(format!("member {follower} needs {snapshots} snapshots to catch up"));
            }
            if run.state.applied.index >= commit {
                self.transfer_time = 0;
                self.counts.catch_ups += 1;
                return Ok(());
            }
        }
        Err(format!("member {follower} needs more than {CATCH_UP_TICKS} ticks to catch up"))
    }

    fn write_for_a_tick(&mut self, node: u64) -> Checked {
        self.write(node);
        self.run_until(self.now + TICK)
    }

    /// Called at each tick. Without a snapshot that the log continues, the applied state is the only
    /// copy, so the member must make one.
    pub fn check_gap(&mut self, node: u64) -> Checked {
        let (now, member) = (self.now, self.member(node));
        let is_slow = member.slow_disk_until.max(member.slow_apply_until) > now;
        let Some(run) = member.run.as_mut() else { return Ok(()) };
        let has_gap = run.keeper.wal.snapshot_index() + 1 < run.keeper.wal.first_index();
        let counts = has_gap && !is_slow && !run.has_missed_snapshot;
        run.gap_ticks = if counts { run.gap_ticks + 1 } else { 0 };
        match run.gap_ticks > GAP_TICKS_MAX {
            true => Err(format!("member {node} keeps a gap between its snapshot and its log")),
            false => Ok(()),
        }
    }

    /// In a settled cluster of `members`, each disk must soon be within its bounds.
    pub fn check_disks(&mut self, members: &[u64]) -> Checked {
        let end = self.now + CLEAN_UP_TICKS * TICK;
        while let Some(excess) = members.iter().find_map(|node| self.excess(*node)) {
            if self.now >= end {
                return Err(excess);
            }
            self.run_until(self.now + 5 * TICK)?;
        }
        Ok(())
    }

    fn excess(&mut self, node: u64) -> Option<String> {
        let (sizes, segment) = (self.settings.log_sizes, self.settings.wal_options().segment_bytes);
        let member = self.member(node);
        let (run, machine) = (member.run.as_ref()?, &member.machine);
        if machine.is_damaged {
            // Damage that no read has met may keep old snapshots.
            return None;
        }
        let stored = run.store.logical_bytes();
        let size = |directory| machine.files_in(directory).iter().map(|it| it.1).sum::<u64>();
        let snapshots = &machine.directories.snapshots;
        let own_files = machine.files_in(snapshots.dir()).into_iter();
        let own_files = own_files.filter(|(path, _)| path.parent() == Some(snapshots.dir()));
        let largest = own_files.map(|it| it.1).max().unwrap_or(0);
        let segments = machine.segments().into_iter().map(|path| disk::size(&path).unwrap_or(0));
        // Only whole segments go, and a record may be larger than one.
        let slack = 3 * segments.clone().max().unwrap_or(0).max(segment);
        // The entries that were written while the newest snapshot was made come on top.
        let wal = &run.keeper.wal;
        let late = wal.bytes_after(wal.snapshot_index()).saturating_sub(wal.bytes_since_snapshot());
        let log_max = 2 * (sizes.kept.max(sizes.snapshot_after).max(largest) + late) + slack;
        // Segments with overwritten entries stay until the log has passed their indexes again.
        let is_overwritten = !machine.segments().is_sorted_by_key(|path| first_index(path));
        let records_max = 2 * stored + sizes.snapshot_after_dropped + sizes.snapshot_after;
        let (snap, state) = (snapshots.dir().join("records"), &machine.directories.state);
        let index = machine.files_in(state).into_iter().filter(|(path, _)| path.ends_with("db"));
        let in_store = size(state) - index.map(|it| it.1).sum::<u64>();
        // One that raft did not need, or that has no marker, stays until a newer one has.
        let marked =
            snapshots.places().ok()?.iter().filter(|it| it.0 <= wal.snapshot_index()).count();
        let bounds = [
            ("bytes of log", if is_overwritten { 0 } else { segments.sum() }, log_max),
            ("snapshots", marked as u64, 2),
            ("bytes of records in snapshots", size(&snap), records_max),
            // Each kill may leave bytes at the end of a file that no index names.
            ("bytes of records in its store", in_store, stored * 3 / 2 + (1 << 10)),
        ];
        let (what, found, max) = bounds.into_iter().find(|(_, found, max)| found > max)?;
        let files = machine.disk.files().into_iter();
        let files: Vec<_> =
            files.filter_map(|(path, size)| Some((path.file_name()?.to_owned(), size))).collect();
        Some(format!("member {node} keeps {found} {what}, more than {max}: {files:?}"))
    }
}
