//! The machine of a simulated member: its disk, and the production code that starts from it.
//!
//! # Invariants
//! * A member may refuse to start, or find damage, only if the simulation has damaged its files.
//! * A start never has less than the member had: its log reaches every entry that it has applied, and
//!   a state that was synced is still there.

use std::path::{Path, PathBuf};

use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::network::identity;
use super::random::Random;
use crate::bootstrap::{self, Bootstrapped, Error, Start, join, new_cluster, repair, restart};
use crate::consensus::wal::{Recovered, Wal};
use crate::context::Directories;
use crate::storage::disk::{self, SimulatedDisk};
use crate::storage::snapshots::Snapshots;

/// A disk, and what the simulation knows of it.
pub struct Machine {
    pub disk: SimulatedDisk,
    pub directories: Directories,
    /// The disk has no room until this time.
    pub full_until: u64,
    /// The disk has been full since the process started.
    pub was_full: bool,
    /// Snapshot and log may not be a whole copy any more.
    pub is_damaged: bool,
    /// The next start may find the applied state damaged.
    pub is_state_suspect: bool,
    /// The applied state is whole and synced at this index, and nothing was written since.
    pub synced_state: Option<u64>,
    /// The highest index that the member has applied.
    pub applied: u64,
}

impl Machine {
    pub fn new() -> Self {
        let disk = SimulatedDisk::new();
        let [wal, snap, state] = ["wal", "snap", "state"].map(|name| disk.root().join(name));
        for directory in [&wal, &snap, &state] {
            disk::create_dir_all(directory).expect("an empty disk");
        }
        disk::sync_directory(disk.root()).expect("an empty disk");
        Self {
            directories: Directories { wal, snapshots: Snapshots::new(&snap), state },
            disk,
            full_until: 0,
            was_full: false,
            is_damaged: false,
            is_state_suspect: false,
            synced_state: None,
            applied: 0,
        }
    }

    /// The files below `directory`, with their sizes.
    pub fn files_in(&self, directory: &Path) -> Vec<(PathBuf, u64)> {
        self.disk.files().into_iter().filter(|(path, _)| path.starts_with(directory)).collect()
    }

    /// The segments of the log, oldest first.
    pub fn segments(&self) -> Vec<PathBuf> {
        let paths = disk::list(&self.directories.wal).unwrap_or_default().into_iter();
        paths.filter(|path| path.extension().is_some_and(|it| it == "wal")).collect()
    }

    /// The applied states that were set aside as damaged.
    fn set_aside(&self) -> Vec<PathBuf> {
        let paths = disk::list(self.disk.root()).unwrap_or_default().into_iter();
        paths.filter(|path| path.extension().is_some()).collect()
    }

    pub fn lose_power(&mut self, seed: u64) {
        let mut random = Random::new(seed);
        self.disk.lose_power(&mut |count| random.between(0, count));
        (self.is_state_suspect, self.synced_state) = (true, None);
    }
}

impl SimulatedCluster {
    pub fn machine(&mut self, node: u64) -> &mut Machine {
        &mut self.member(node).machine
    }

    /// Starts the process of a member, or tries again later.
    pub fn start(&mut self, node: u64) -> Checked {
        let is_absent = self.absent == Some(node);
        let member = self.member(node);
        if member.removed || member.runs() || is_absent {
            return Ok(());
        }
        self.interrupt_sometimes(node, 100, 40);
        let now = self.now;
        let machine = self.machine(node);
        machine.was_full = machine.full_until > now;
        let (set_aside, synced) = (machine.set_aside(), machine.synced_state.take());
        let booted = self.boot(node, synced.is_none());
        let machine = self.machine(node);
        if machine.disk.has_stopped() {
            drop(booted);
            self.crash(node);
            return Ok(());
        }
        let may_set_aside = machine.is_state_suspect || (machine.is_damaged && synced.is_none());
        if machine.set_aside() != set_aside && !may_set_aside {
            return Err(format!("member {node} took a sound applied state for damaged"));
        }
        match booted {
            Ok(booted) => {
                machine.is_state_suspect = false;
                check_nothing_lost(node, &booted, machine.applied, synced)?;
                self.begin_process(node, booted)
            }
            Err(Error::Removed) => {
                self.member(node).removed = true;
                Ok(())
            }
            Err(error) => {
                let waits = match error {
                    Error::DataLost { .. } => machine.is_damaged && synced.is_none(),
                    Error::LogBehindState { .. } | Error::LogLost(_) => false,
                    _ => machine.was_full,
                };
                self.after(5 * TICK, Event::Start(node));
                waits.then_some(()).ok_or_else(|| format!("member {node} does not start: {error}"))
            }
        }
    }

    /// What [`bootstrap::boot`] does, with this network.
    pub fn boot(&mut self, node: u64, may_repair: bool) -> Result<Bootstrapped, Error> {
        let (wal_options, options) = (self.settings.wal_options(), self.settings.store_options());
        let is_founder = node <= self.settings.initial_members;
        let (members, directory_id) =
            (self.member(node).contacts.clone(), identity(node).directory_id);
        let directories = &self.machine(node).directories.clone();
        let (wal, recovered) = match bootstrap::examine(directories, wal_options, &options)? {
            Start::Again(log) => log,
            Start::First(log) if is_founder => {
                let log = log.map(|(wal, recovered)| (wal, recovered.identity));
                let open =
                    || bootstrap::open_new(log, directories, 1, node, directory_id, wal_options);
                return new_cluster::found(members, directories, open, options);
            }
            Start::First(log) => {
                let own = &members.get(node).expect("it was added").clone();
                return join::begin(
                    members,
                    own,
                    directories,
                    log,
                    wal_options,
                    directory_id,
                    options,
                );
            }
        };
        match restart::restart(directories, wal, recovered, options.clone(), false) {
            Err(Error::DataLost { .. }) if may_repair => {}
            restarted => return restarted,
        }
        let (mut wal, mut recovered) = Wal::open(&directories.wal, wal_options)?;
        self.repair(node, &mut wal, &mut recovered)?;
        restart::restart(directories, wal, recovered, options, false)
    }

    /// Asks each member once for a snapshot.
    fn repair(&mut self, node: u64, wal: &mut Wal, log: &mut Recovered) -> Result<(), Error> {
        for peer in self.running_members() {
            if self.blocked.contains(&(node, peer)) || self.blocked.contains(&(peer, node)) {
                continue;
            }
            if self.running(peer).state.members.is_removed(node) {
                return Err(Error::Removed);
            }
            let Some(bytes) = self.serve_snapshot(peer, repair::index_min(log)) else { continue };
            let meta = self.machine(node).directories.snapshots.receive(&bytes[..], |_, _| true)?;
            self.counts.repairs += 1;
            return Ok(wal.adopt(&(&meta).into(), log)?);
        }
        Err(Error::DataLost { first: log.first_index })
    }

    /// Ends a process as `kill -9` does: nothing that it drops reaches the disk.
    pub fn kill(&mut self, node: u64) {
        if self.member(node).runs() {
            self.interrupt_sync(node);
        }
        let member = self.member(node);
        member.machine.disk.stop_after(0);
        (member.run, member.paused_until) = (None, 0);
        member.machine.disk.resume();
        let Directories { snapshots, .. } = &mut member.machine.directories;
        *snapshots = Snapshots::new(snapshots.dir());
    }

    /// Fails unless a fault of the simulation explains this error of a file operation.
    pub fn explain(
        &mut self,
        node: u64,
        error: &dyn std::fmt::Display,
        is_damage: bool,
    ) -> Checked {
        let machine = self.machine(node);
        let is_explained =
            machine.disk.has_stopped() || machine.is_damaged || (machine.was_full && !is_damage);
        is_explained.then_some(()).ok_or_else(|| format!("member {node} has an error: {error}"))
    }

    /// The process ends after this event, because of an error.
    pub fn fail(&mut self, node: u64, error: &dyn std::fmt::Display, is_damage: bool) -> Checked {
        self.running(node).has_failed = true;
        self.explain(node, error, is_damage)
    }

    /// Ends a process that has failed, or that was killed at a file operation.
    pub fn end_if_failed(&mut self, node: u64) -> Checked {
        let Some(run) = self.nodes.get(&node).and_then(|it| it.run.as_ref()) else { return Ok(()) };
        if run.store.has_found_damage() {
            self.fail(node, &"a read has found damage", true)?;
        } else if let Some(why) = run.store.is_failed() {
            self.fail(node, &why, false)?;
        }
        if self.running(node).has_failed || self.machine(node).disk.has_stopped() {
            self.counts.failures += 1;
            self.crash(node);
        }
        Ok(())
    }
}

/// The index in the name of a segment.
pub fn first_index(segment: &Path) -> u64 {
    let digits = segment.file_stem().and_then(|name| Some(name.to_str()?.split_once('-')?.1));
    u64::from_str_radix(digits.unwrap_or_default(), 16).expect("the name of a segment")
}

/// Compares a start with the index that the member had applied, and that of its synced state.
pub fn check_nothing_lost(
    node: u64,
    booted: &Bootstrapped,
    applied: u64,
    synced: Option<u64>,
) -> Checked {
    let (log, state) = (booted.log.last(), booted.state.applied.index);
    if log < applied || synced.is_some_and(|synced| state < synced) {
        return Err(format!(
            "member {node} had applied {applied}, and starts with less: state {state}, log {log}"
        ));
    }
    Ok(())
}
