//! The threads of a simulated member that write the write-ahead log and apply entries.

use std::rc::Rc;

use proto::command::member_change;
use raft::eraftpb::{Entry, SnapshotMetadata};

use super::PlantedBug;
use super::applied::{Applied, Saved};
use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::disk::{Disk, Job};
use super::node::{Node, PendingChange, Work};
use crate::consensus::entry::{entry_origin, is_change};
use crate::consensus::inputs::Input;

/// A removed member stops after this time.
const REMOVED_GRACE: u64 = 10 * TICK;

impl SimulatedCluster {
    pub fn begin_sync(&mut self, node: u64) {
        let (now, incarnation) = (self.now, self.member(node).incarnation);
        if !self.member(node).disk.begin_sync() {
            return;
        }
        let slow = self.member(node).slow_disk_until > now;
        let took = if slow {
            self.random.between(5, 200)
        } else if self.settings.rapid_faults && !self.healed {
            self.random.between(0, 20)
        } else {
            self.random.between(0, 3)
        };
        self.after(took, Event::Synced { node, incarnation });
    }

    pub fn synced(&mut self, node: u64) -> Checked {
        let early = self.settings.has_bug(PlantedBug::AckBeforePersist);
        let random = &mut self.random;
        let jobs = match self.nodes.get_mut(&node) {
            Some(member) => member.disk.end_sync(random),
            None => Vec::new(),
        };
        for job in jobs {
            let Job::Persist(persist, before) = job else {
                self.member(node).disk.prune();
                continue;
            };
            self.checker.appended(node, before, &persist.entries)?;
            if !early {
                self.input(node, Input::Persisted(persist.number));
            }
            self.send(node, persist.after);
        }
        if self.random.chance(10) {
            self.work(node, Work::Snapshot);
        }
        self.begin_sync(node);
        Ok(())
    }

    // The apply thread.

    pub fn work(&mut self, node: u64, work: Work) {
        self.running(node).work.push_back(work);
        self.begin_work(node);
    }

    pub fn begin_work(&mut self, node: u64) {
        let (now, incarnation) = (self.now, self.member(node).incarnation);
        let slow = self.member(node).slow_apply_until > now;
        let run = self.running(node);
        if run.applier_busy || run.at_change.is_some() || run.work.is_empty() {
            return;
        }
        run.applier_busy = true;
        let took = if slow { self.random.between(5, 100) } else { self.random.between(0, 2) };
        self.after(took, Event::Apply { node, incarnation });
    }

    pub fn apply(&mut self, node: u64) -> Checked {
        self.running(node).applier_busy = false;
        let batch = self.random.between(1, 30);
        let mut applied = None;
        for _ in 0..batch {
            match self.running(node).work.pop_front() {
                Some(Work::Entry(entry)) => {
                    if self.waits_before(node, &entry) {
                        break;
                    }
                    // Raft must know the applied index before it gets a configuration change.
                    if is_change(&entry)
                        && let Some(index) = applied.take()
                    {
                        self.input(node, Input::Applied(index));
                    }
                    self.apply_entry(node, &entry)?;
                    if is_change(&entry) {
                        break;
                    }
                    applied = Some(entry.index);
                }
                Some(Work::Install(meta)) => applied = Some(self.install(node, &meta)?),
                Some(Work::Snapshot) => self.begin_snapshot(node),
                None => break,
            }
        }
        if let Some(index) = applied {
            self.input(node, Input::Applied(index));
            self.save_sometimes(node);
        }
        self.promote_lessor(node);
        self.finish_reads(node)?;
        self.begin_work(node);
        Ok(())
    }

    /// Puts `entry` back if the apply thread has to sleep before it.
    fn waits_before(&mut self, node: u64, entry: &Entry) -> bool {
        let delay = self.apply_delay(node, entry);
        if delay > 0 {
            let incarnation = self.member(node).incarnation;
            let run = self.running(node);
            run.work.push_front(Work::Entry(entry.clone()));
            run.applier_busy = true;
            self.after(delay, Event::Apply { node, incarnation });
        }
        delay > 0
    }

    pub fn apply_entry(&mut self, node: u64, entry: &Entry) -> Checked {
        let run = self.running(node);
        let at = run.applied.state.applied.index;
        if entry.index != at + 1 && !self.settings.has_bug(PlantedBug::SkipAfterSnapshot) {
            return Err(format!("member {node} applies entry {} after {at}", entry.index));
        }
        let run = self.running(node);
        let outcome = run.applied.apply(entry, is_change(entry));
        self.checker.applied(node, entry.index, outcome.reply)?;
        self.notify_watchers(node, &outcome.changes, outcome.compacted);
        self.track_leases(node, &outcome.leases)?;
        if is_change(entry) {
            let (conf_change, change) = outcome.change.unzip();
            let (done, conf_state) = crossbeam_channel::bounded(1);
            let origin = entry_origin(entry);
            self.running(node).at_change = Some(PendingChange { origin, change, conf_state });
            self.input(node, Input::Change { change: conf_change, done });
            return Ok(());
        }
        if entry.index.is_multiple_of(8) {
            let digest = self.running(node).applied.digest();
            self.checker.digest(node, entry.index, digest)?;
        }
        self.reply(node, entry_origin(entry), entry.index)
    }

    pub fn reply(&mut self, node: u64, origin: (u64, u64), index: u64) -> Checked {
        let now = self.now;
        if origin.0 != node {
            return Ok(());
        }
        self.running(node).remembered.remove(&origin.1);
        match self.running(node).clients.remove(&origin.1) {
            Some(deadline) if now <= deadline => self.checker.acknowledged(origin, index),
            _ => Ok(()),
        }
    }

    /// Raft has answered to the configuration change that the apply thread waits at.
    pub fn changed(&mut self, node: u64) -> Checked {
        let run = self.running(node);
        let Some(PendingChange { origin, change, conf_state }) = run.at_change.take() else {
            return Err(format!(
                "member {node}: raft answered a change that the apply thread does not wait for"
            ));
        };
        match conf_state.try_recv().ok().flatten() {
            Some(conf_state) => {
                run.applied.state.applied.voters = conf_state.get_voters().to_vec();
                run.applied.state.applied.learners = conf_state.get_learners().to_vec();
            }
            None if change.is_some() => {
                return Err(format!(
                    "member {node}: raft refused a committed configuration change"
                ));
            }
            None => {}
        }
        run.links = run.applied.state.members.clone();
        let links = run.links.clone();
        let index = run.applied.state.applied.index;
        if let Some(change) = change {
            match change.kind() {
                member_change::Kind::Remove if change.member_id == node => {
                    let pause = self.pause_removed(node);
                    self.after(pause + REMOVED_GRACE, Event::Leave(node));
                }
                member_change::Kind::Remove => self.crash_after_removal(node),
                member_change::Kind::Add if !self.nodes.contains_key(&change.member_id) => {
                    let joiner = Node::new(change.member_id, Disk::default(), links);
                    self.nodes.insert(change.member_id, joiner);
                    let delay = self.random.between(0, 20 * TICK);
                    self.after(delay, Event::Start(change.member_id));
                }
                _ => {}
            }
        }
        self.reply(node, origin, index)?;
        self.input(node, Input::Applied(index));
        self.finish_reads(node)?;
        self.begin_work(node);
        Ok(())
    }

    pub fn save_sometimes(&mut self, node: u64) {
        // A configuration change is saved together with raft's resulting configuration, or not at
        // all.
        let in_between = self.running(node).at_change.is_some();
        if in_between || !self.random.chance(150) {
            return;
        }
        let ahead = self.settings.has_bug(PlantedBug::AppliedIndexAheadOfState);
        let saved = self.running(node).applied.save();
        let disk = &mut self.member(node).disk;
        disk.saved = match disk.saved.take() {
            Some(before) if ahead => Some(Rc::new(before.with_position(saved.position.clone()))),
            _ => Some(saved),
        };
    }

    pub fn install(&mut self, node: u64, meta: &SnapshotMetadata) -> Result<u64, String> {
        let skip = self.settings.has_bug(PlantedBug::SkipAfterSnapshot);
        let hub_is_forgotten = self.settings.has_bug(PlantedBug::HubNotRestored);
        let place = (meta.index, meta.term);
        let member = self.member(node);
        let saved = member.disk.snapshots.get(&place).cloned();
        let saved =
            saved.ok_or_else(|| format!("member {node}: snapshot {place:?} is not there"))?;
        member.disk.saved = None;
        member.disk.queue.push_back(Job::Snapshot { meta: meta.clone(), release: meta.index });
        let run = self.running(node);
        run.applied = Applied::load(&saved);
        run.links = run.applied.state.members.clone();
        if !hub_is_forgotten {
            run.watch.restored(&run.applied.state);
        }
        run.skip_next = skip;
        let digest = run.applied.digest();
        self.checker.digest(node, meta.index, digest)?;
        self.begin_sync(node);
        Ok(meta.index)
    }

    pub fn begin_snapshot(&mut self, node: u64) {
        let incarnation = self.member(node).incarnation;
        let run = self.running(node);
        if std::mem::replace(&mut run.building, true) {
            return;
        }
        let saved = run.applied.save();
        let took = self.random.between(1, 50);
        self.after(took, Event::SnapshotWritten { node, incarnation, saved });
    }

    pub fn snapshot_written(&mut self, node: u64, saved: Rc<Saved>) {
        let meta = saved.meta();
        let disk = &mut self.member(node).disk;
        disk.publish(saved);
        disk.queue.push_back(Job::Snapshot { meta: meta.clone(), release: meta.index });
        self.running(node).building = false;
        self.begin_sync(node);
        self.input(node, Input::SnapshotBuilt(meta));
    }
}
