//! How simulated members make, send, receive and install snapshots, with the production code.
//!
//! Each of these takes time, in which the member goes on. A transfer may be cut off or changed, and
//! must be refused then.

use std::rc::Rc;

use proto::peer;
use raft::eraftpb::{Snapshot, SnapshotMetadata};

use super::PlantedBug;
use super::checker::Checked;
use super::cluster::{Event, Packet, SimulatedCluster};
use crate::consensus::inputs::{Input, LogJob};
use crate::consensus::message;
use crate::storage::snapshots::{self, Place};
use crate::storage::store::StoreError;

/// A snapshot on its way.
pub struct Transfer {
    message: peer::RaftMessage,
    meta: SnapshotMetadata,
    bytes: Vec<u8>,
    is_changed: bool,
    /// That of the sender.
    incarnation: u64,
}

impl SimulatedCluster {
    /// The apply thread fixes the position of a snapshot.
    pub fn begin_snapshot(&mut self, node: u64) -> Checked {
        let member = self.member(node);
        let (incarnation, snapshots) =
            (member.incarnation, member.machine.directories.snapshots.clone());
        let run = self.running(node);
        match snapshots.begin(&run.store, &run.state) {
            Ok(job) if run.snapshot_job.is_none() => run.snapshot_job = Some(job),
            Ok(_) => return Err(format!("member {node} makes two snapshots at a time")),
            Err(error) => return self.fail(node, &error, error.is_damage()),
        }
        let took = self.random.between(1, 50);
        self.after(took, Event::WriteSnapshot { node, incarnation });
        Ok(())
    }

    pub fn write_snapshot(&mut self, node: u64) -> Checked {
        let Some(job) = self.running(node).snapshot_job.take() else { return Ok(()) };
        self.interrupt_sometimes(node, 50, 20);
        match job.write() {
            Ok((meta, size)) => {
                self.log_job(node, LogJob::Snapshot { meta, size, is_installed: false });
            }
            Err(error) => {
                if !matches!(error, snapshots::Error::Store(StoreError::Replaced)) {
                    self.explain(node, &error, error.is_damage())?;
                }
                self.running(node).has_missed_snapshot = true;
                self.input(node, Input::SnapshotFailed);
            }
        }
        Ok(())
    }

    /// The bytes of a snapshot as they are sent. Raft is told if it is damaged.
    fn read_snapshot(&mut self, node: u64, place: Place) -> Result<Vec<u8>, snapshots::Error> {
        let mut bytes = Vec::new();
        let opened = self.machine(node).directories.snapshots.open(place);
        let sent = opened.and_then(|snapshot| snapshot.send(&mut bytes));
        if sent.as_ref().is_err_and(snapshots::Error::is_damage) {
            self.input(node, Input::SnapshotDamaged(place.0));
        }
        sent.map(|_| bytes)
    }

    /// The answer to a member that cannot start without a snapshot.
    pub fn serve_snapshot(&mut self, node: u64, index_min: u64) -> Option<Vec<u8>> {
        let places = self.machine(node).directories.snapshots.places().ok()?;
        let Some(place) = places.first().filter(|place| place.0 >= index_min) else {
            self.input(node, Input::SnapshotWanted);
            return None;
        };
        self.read_snapshot(node, *place).ok()
    }

    pub fn send_snapshot(
        &mut self,
        from: u64,
        message: peer::RaftMessage,
        meta: SnapshotMetadata,
    ) -> Checked {
        let (incarnation, to) = (self.member(from).incarnation, message.to);
        let bytes = match self.read_snapshot(from, (meta.index, meta.term)) {
            Ok(bytes) => Some(bytes),
            // A newer one has replaced it since raft asked for it.
            Err(snapshots::Error::Missing(_)) => None,
            Err(error) => self.explain(from, &error, error.is_damage()).map(|()| None)?,
        };
        let lost =
            self.blocked.contains(&(from, to)) || self.random.chance(self.network_faults.loss);
        let delay = self.random.between(2, 60) + self.transfer_time;
        let Some(mut bytes) = bytes.filter(|_| !lost) else {
            self.after(
                delay,
                Event::SnapshotReported { node: from, incarnation, member: to, ok: false },
            );
            return Ok(());
        };
        let is_changed = !self.healed && self.random.chance(100);
        let at = self.random.between(0, bytes.len() as u64) as usize;
        match is_changed.then(|| self.random.chance(500)) {
            Some(true) => bytes.truncate(at),
            Some(false) => bytes[at] ^= 0xff,
            None => {}
        }
        let transfer = Transfer { message, meta, bytes, is_changed, incarnation };
        self.after(delay, Event::Deliver { from, to, packet: Packet::Snapshot(Rc::new(transfer)) });
        Ok(())
    }

    /// A transfer has ended; `is_heard` if its receiver has accepted the connection.
    pub fn receive_snapshot(
        &mut self,
        from: u64,
        to: u64,
        it: &Transfer,
        is_heard: bool,
    ) -> Checked {
        let ok = is_heard && self.store_snapshot(from, to, it)?;
        self.after(
            1,
            Event::SnapshotReported { node: from, incarnation: it.incarnation, member: to, ok },
        );
        Ok(())
    }

    fn store_snapshot(&mut self, from: u64, to: u64, transfer: &Transfer) -> Result<bool, String> {
        let Transfer { message, meta, bytes, is_changed, .. } = transfer;
        let Ok(mut message) = message::check(message.clone(), from, to) else { return Ok(false) };
        self.interrupt_sometimes(to, 100, 20);
        let is_announced =
            |it: &SnapshotMetadata, _| (it.index, it.term) == (meta.index, meta.term);
        match self.machine(to).directories.snapshots.receive(&bytes[..], is_announced) {
            Ok(_) if *is_changed => return Err(format!("member {to} took a changed snapshot")),
            Ok(_) => {}
            Err(_) if *is_changed => return Ok(false),
            Err(error) => return self.explain(to, &error, error.is_damage()).map(|()| false),
        }
        let mut snapshot = Snapshot::default();
        snapshot.set_metadata(meta.clone());
        message.set_snapshot(snapshot);
        self.running(to).snapshots_received += 1;
        self.input(to, Input::Message(message));
        Ok(true)
    }

    /// The first half of an install. Until the second, clients meet a state without keys.
    pub fn begin_install(&mut self, node: u64, meta: SnapshotMetadata) {
        self.back_up_sometimes(node, 300);
        let run = self.running(node);
        run.installing = Some((meta, run.store.begin_replacement()));
        run.state.kv.unload();
        self.back_up_sometimes(node, 300);
    }

    /// The second half of an install, if one has begun.
    pub fn finish_install(&mut self, node: u64) -> Checked {
        let Some((meta, replacement)) = self.running(node).installing.take() else { return Ok(()) };
        // The store's writer waits for the reader of the sealed runs.
        self.write_snapshot(node)?;
        self.interrupt_sometimes(node, 100, 40);
        let snapshot = self.machine(node).directories.snapshots.open((meta.index, meta.term));
        let store = &self.running(node).store;
        let (size, state) = match snapshot.and_then(|it| Ok((it.size(), it.load_into(store)?))) {
            Ok(loaded) => loaded,
            Err(error) => return self.fail(node, &error, error.is_damage()),
        };
        let skip = self.settings.has_bug(PlantedBug::SkipAfterSnapshot);
        let hub_is_forgotten = self.settings.has_bug(PlantedBug::HubNotRestored);
        let run = self.running(node);
        (run.links, run.skip_next) = (state.members.clone(), skip);
        if !hub_is_forgotten {
            run.watch.restored(&state);
        }
        run.state = state;
        drop(replacement);
        self.counts.installs += 1;
        self.report_applied(node, meta.index);
        self.log_job(node, LogJob::Snapshot { meta, size, is_installed: true });
        self.compare_state(node)
    }
}
