//! Faults of a member's disk: kills at a file operation, no room, and damaged files.
//!
//! # Invariant
//! In one history, the snapshots or the log of only one member are damaged, so the cluster loses no
//! write. The applied state of any member may be damaged, because it can be rebuilt.

use std::path::{Path, PathBuf};

use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::machine::{check_nothing_lost, first_index};
use super::node::Running;
use crate::bootstrap::Error;
use crate::consensus::inputs::Input;
use crate::storage::disk::{self, File};
use crate::storage::store::Store;

/// A copy of a member's log, and its last index.
pub struct LogCopy {
    segments: Vec<(PathBuf, Vec<u8>)>,
    last: u64,
}

const INTACT: &str = "the disk works";

impl SimulatedCluster {
    /// With a chance in thousandths, the process is killed within its next `operations`.
    pub fn interrupt_sometimes(&mut self, node: u64, chance: u64, operations: u64) {
        let chance = if self.settings.rapid_disk_faults { 3 * chance } else { chance };
        let is_stopped = self.machine(node).disk.has_stopped();
        if self.settings.disk_faults && !self.healed && !is_stopped && self.random.chance(chance) {
            let operations = self.random.between(0, operations);
            self.machine(node).disk.stop_after(operations);
        }
    }

    /// Injects a random fault into the disk of a running member.
    pub fn inject_disk_fault(&mut self, node: u64, length: u64) {
        match self.random.between(0, 100) {
            0..20 => self.interrupt_sometimes(node, 1000, 20),
            20..45 => {
                let (room, until) = (self.random.pick(&[0, 100, 1000, 3000]), self.now + length);
                let machine = self.machine(node);
                machine.disk.set_capacity(Some(machine.disk.used() + room));
                (machine.full_until, machine.was_full) = (until, true);
                self.after(length, Event::RoomOnDisk(node));
            }
            45..60 => {
                self.crash(node);
                self.damage_index(node);
            }
            // As a member does whose data is damaged.
            60..66 => {
                for peer in self.running_members() {
                    self.input(peer, Input::SnapshotWanted);
                }
            }
            _ if self.settings.destroys && self.damaged.is_none_or(|only| only == node) => {
                self.destroy(node);
            }
            _ => {}
        }
    }

    /// The disk of a member has room again, unless it was filled for longer.
    pub fn make_room(&mut self, node: u64) {
        if self.machine(node).full_until <= self.now {
            self.machine(node).disk.set_capacity(None);
        }
    }

    /// Deletes the applied state of a member that does not run.
    pub fn delete_state(&mut self, node: u64) {
        let machine = self.machine(node);
        let state = &machine.directories.state;
        disk::remove_dir_all(state).and_then(|()| disk::create_dir_all(state)).expect(INTACT);
        disk::sync_directory(machine.disk.root()).expect(INTACT);
    }

    /// Changes a byte of the files that only the applied state has.
    fn damage_index(&mut self, node: u64) {
        let machine = self.machine(node);
        machine.is_state_suspect = true;
        let mut files = machine.files_in(&machine.directories.state);
        files.retain(|(path, _)| !is_record_file(path));
        self.flip_byte(node, files);
    }

    fn flip_byte(&mut self, node: u64, mut files: Vec<(PathBuf, u64)>) {
        files.retain(|(_, size)| *size > 0);
        if !files.is_empty() {
            let (path, size) = &files[self.random.between(0, files.len() as u64) as usize];
            let offset = self.random.between(0, *size);
            self.machine(node).disk.flip_byte(path, offset);
        }
    }

    /// Damages what the applied state is rebuilt from.
    fn destroy(&mut self, node: u64) {
        let snapshots = self.machine(node).directories.snapshots.dir().to_owned();
        match self.random.between(0, 100) {
            0..25 => {
                let mut files = self.machine(node).disk.files();
                files.retain(|(path, _)| is_record_file(path));
                self.flip_byte(node, files);
            }
            25..35 => {
                let files = self.machine(node).files_in(&snapshots);
                self.flip_byte(node, files);
            }
            35..50 if self.stop_in_order(node) => {
                let mut files = self.machine(node).files_in(&snapshots);
                files.retain(|(path, _)| !is_record_file(path));
                self.flip_byte(node, files);
            }
            50..85 if self.can_lose_first_segment(node) && self.stop_in_order(node) => {
                let machine = self.machine(node);
                disk::remove_file(&machine.segments()[0]).expect(INTACT);
                disk::sync_directory(&machine.directories.wal).expect(INTACT);
            }
            85.. => return self.copy_log(node),
            _ => return,
        }
        self.damaged = Some(node);
        self.machine(node).is_damaged = true;
    }

    /// Whether the applied state has all entries of the first segment, and another one follows.
    fn can_lose_first_segment(&mut self, node: u64) -> bool {
        let next = self.machine(node).segments().get(1).map(|path| first_index(path));
        next.is_some_and(|next| next <= self.running(node).state.applied.index + 1)
    }

    /// Syncs the applied state, and ends the process. Returns false if the member is not fit for that.
    fn stop_in_order(&mut self, node: u64) -> bool {
        let is_sound = !self.machine(node).is_damaged;
        let run = self.running(node);
        let index = run.state.applied.index;
        // An installation ends when the log has the snapshot's marker.
        let installs = run.will_install() || run.keeper.wal.durable_index() < index;
        if index == 0 || installs || run.at_change.is_some() || run.store.flush().is_err() {
            return false;
        }
        self.kill(node);
        self.machine(node).synced_state = is_sound.then_some(index);
        let delay = self.random.between(1, 10 * TICK);
        self.after(delay, Event::Start(node));
        true
    }

    fn copy_log(&mut self, node: u64) {
        let read = |path: PathBuf| (path.clone(), disk::read(&path).expect(INTACT));
        let segments = self.machine(node).segments().into_iter().map(read).collect();
        let copy = LogCopy { segments, last: self.running(node).keeper.wal.durable_index() };
        let delay = self.random.between(2 * TICK, 30 * TICK);
        self.after(delay, Event::RestoreLog { node, copy });
    }

    /// Puts an older copy of the log beside a newer state. The member must not start with less than
    /// it had, nor delete that state. It has forgotten votes, so the operator removes it in any case.
    pub fn restore_log(&mut self, node: u64, copy: LogCopy) -> Checked {
        let is_newer = |run: &Running| run.state.applied.index > copy.last;
        let is_due = self.member(node).run.as_ref().is_some_and(is_newer);
        if self.healed || self.damaged.is_some() || !is_due || !self.stop_in_order(node) {
            return Ok(());
        }
        (self.damaged, self.lost, self.member(node).removed) = (Some(node), Some(node), true);
        let machine = self.machine(node);
        machine.disk.set_capacity(None);
        machine.segments().iter().for_each(|path| disk::remove_file(path).expect(INTACT));
        for (path, bytes) in &copy.segments {
            File::create_new(path).and_then(|file| file.write_all_at(bytes, 0)).expect(INTACT);
        }
        let (synced, state) = (machine.synced_state, machine.directories.state.clone());
        match self.boot(node, false) {
            Ok(booted) => check_nothing_lost(node, &booted, synced.unwrap_or(0), synced),
            Err(Error::LogBehindState { .. } | Error::Removed) => {
                let opened = Store::open(&state, self.settings.store_options());
                let left = opened.map_err(|it| it.to_string())?.1.map(|it| it.mark.index);
                (left >= synced).then_some(()).ok_or_else(|| {
                    format!("member {node} has deleted the last copy of index {synced:?}")
                })
            }
            Err(error) => Err(format!("member {node} does not see that its log is old: {error}")),
        }
    }
}

fn is_record_file(path: &Path) -> bool {
    path.parent().is_some_and(|directory| directory.ends_with("records"))
}
