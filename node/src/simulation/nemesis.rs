//! Fault schedule of the simulation: crashes, partitions, slow disks, message replays, and the
//! final healing.

use raft::Storage;

use super::checker::Checked;
use super::cluster::{Event, NetworkFaults, SimulatedCluster, TICK};
use crate::consensus::inputs::Input;

/// The cluster must settle within this many ticks after the faults are healed.
const RECOVERY_TICKS: u64 = 600;
/// A member that is down after this many ticks finds nobody to repair its data.
const REPAIR_TICKS: u64 = 150;
/// How often the simulation checks whether the cluster has settled.
const POLL_INTERVAL: u64 = 5 * TICK;

impl SimulatedCluster {
    /// Injects a random fault and schedules the next one.
    pub fn inject_fault(&mut self) {
        if self.healed {
            return;
        }
        let longest = if self.settings.rapid_faults { 10 * TICK } else { 30 * TICK };
        let next = self.random.between(2 * TICK, longest);
        self.after(next, Event::Nemesis);
        let running = self.running_members();
        if running.is_empty() {
            return;
        }
        let node = self.random.pick(&running);
        let length = self.random.between(1, 40 * TICK);
        let kinds = match self.settings.disk_faults {
            false => 100,
            true if self.settings.rapid_disk_faults => 300,
            true => 130,
        };
        match self.random.between(0, kinds) {
            0..3 if running.len() > 2 && self.absent.is_none() => {
                self.absent = Some(node);
                self.crash(node);
            }
            0..14 => self.crash(node),
            14..19 => running.into_iter().for_each(|node| self.crash(node)),
            19..32 => self.member(node).paused_until = self.now + length,
            32..45 => self.partition(node),
            45..57 => self.blocked.clear(),
            57..66 => self.member(node).slow_disk_until = self.now + 2 * length,
            66..75 => self.member(node).slow_apply_until = self.now + 2 * length,
            75..84 => self.transfer_leadership(),
            84..90 => self.change_network_faults(),
            // A false report: its process runs.
            90..93 => self.report_end(node),
            93..100 => self.replay(),
            _ => self.inject_disk_fault(node, length),
        }
    }

    /// Kills a member, sometimes with its machine, and starts it again later.
    pub fn crash(&mut self, node: u64) {
        self.kill(node);
        self.report_end(node);
        let draw = if self.healed { 1000 } else { self.random.between(0, 1000) };
        if draw < 400 {
            let seed = self.random.next();
            self.machine(node).lose_power(seed);
        } else if draw < 500 {
            // The applied state is only a cache of snapshot and log.
            self.delete_state(node);
        }
        let longest = if self.settings.rapid_faults { 3 * TICK } else { 60 * TICK };
        let delay = self.random.between(1, longest);
        self.after(delay, Event::Start(node));
    }

    /// Sometimes a member crashes right after it has applied the removal of another one.
    pub fn crash_after_removal(&mut self, node: u64) {
        if !self.healed && self.random.chance(300) {
            let incarnation = self.member(node).incarnation;
            self.after(1, Event::Kill { node, incarnation });
            self.after(2 * TICK, Event::Start(node));
        }
    }

    /// Sometimes a member is paused right after it has applied its removal. Returns for how long.
    pub fn pause_removed(&mut self, node: u64) -> u64 {
        let pause = if !self.healed && self.random.chance(700) { 40 * TICK } else { 0 };
        self.member(node).paused_until = self.now + pause;
        pause
    }

    /// Sometimes leadership moves to a member that applies slowly, while a revocation of expired
    /// leases is on its way.
    pub fn disturb_expiry(&mut self, leader: u64) {
        let voters = self.running(leader).state.applied.voters.clone();
        if self.healed || voters.is_empty() || !self.random.chance(300) {
            return;
        }
        let (node, target) = (leader, self.random.pick(&voters));
        if let Some(member) = self.nodes.get_mut(&target) {
            member.slow_apply_until = self.now + 10 * TICK;
        }
        let incarnation = self.member(node).incarnation;
        self.after(3, Event::Transfer { node, incarnation, target });
    }

    /// Some of the other members see the connections of `member` end.
    fn report_end(&mut self, member: u64) {
        for node in self.running_members() {
            if node == member || self.random.chance(200) {
                continue;
            }
            let incarnation = self.member(node).incarnation;
            let seen = self.random.between(0, 4);
            self.after(seen, Event::ProcessEnded { node, incarnation, member });
            let turn = self.random.between(0, 2 * TICK);
            self.after(seen + turn, Event::ReplaceLeader { node, incarnation });
        }
    }

    /// Blocks one direction, one pair, or a member from all others.
    fn partition(&mut self, node: u64) {
        let others: Vec<u64> = self.nodes.keys().copied().filter(|id| *id != node).collect();
        if others.is_empty() {
            return;
        }
        let other = self.random.pick(&others);
        let (out, back) = self.random.pick(&[(true, false), (false, true), (true, true)]);
        let cut = if self.random.chance(500) { vec![other] } else { others };
        for other in cut {
            if out {
                self.blocked.insert((node, other));
            }
            if back {
                self.blocked.insert((other, node));
            }
        }
    }

    pub fn leader(&mut self) -> Option<u64> {
        let running = self.running_members();
        running.into_iter().rev().find(|node| self.running(*node).router.status().is_leader)
    }

    fn transfer_leadership(&mut self) {
        let Some(leader) = self.leader() else { return };
        let voters = self.running(leader).state.applied.voters.clone();
        if !voters.is_empty() {
            // The newest voter is the one that a member with an old list does not know.
            let newest = voters.iter().copied().max().filter(|_| self.random.chance(300));
            let target = newest.unwrap_or_else(|| self.random.pick(&voters));
            self.input(leader, Input::Transfer(target));
        }
    }

    fn change_network_faults(&mut self) {
        self.network_faults = NetworkFaults {
            loss: self.random.pick(&[0, 0, 20, 100, 300]),
            duplicated: self.random.pick(&[0, 50, 300]),
            delayed: self.random.pick(&[0, 50, 300]),
        };
    }

    /// Delivers old messages again.
    fn replay(&mut self) {
        for _ in 0..self.past.len().min(8) {
            let at = self.random.between(0, self.past.len() as u64) as usize;
            let (from, to, packet) = self.past[at].clone();
            let delay = self.random.between(0, 3 * TICK);
            self.after(delay, Event::Deliver { from, to, packet });
        }
        self.past.truncate(200);
    }

    /// Heals all faults and starts all members. The cluster must elect a leader, settle every
    /// proposal, and end in the same state on all members. Then it must still serve requests.
    pub fn recover(&mut self) -> Checked {
        (self.healed, self.absent) = (true, None);
        self.blocked.clear();
        self.network_faults = NetworkFaults::default();
        let now = self.now;
        let nodes: Vec<u64> = self.nodes.keys().copied().collect();
        for node in nodes {
            let member = self.member(node);
            member.paused_until = member.paused_until.min(now);
            member.slow_disk_until = 0;
            member.slow_apply_until = 0;
            member.machine.full_until = 0;
            member.machine.disk.set_capacity(None);
            if member.machine.disk.has_stopped() {
                self.kill(node);
            }
            self.machine(node).disk.resume();
            self.after(0, Event::Start(node));
        }
        match self.settle_and_serve() {
            Err(_) if self.counts.destroyed > 0 => Ok(()),
            outcome => outcome,
        }
    }

    fn settle_and_serve(&mut self) -> Checked {
        self.until_settled("after all faults were removed")?;
        if self.settings.seed.is_multiple_of(2) {
            self.check_catch_up()?;
            self.until_settled("after a follower has caught up")?;
        }
        // A member that falls behind in the meantime gets a snapshot, and then no reply to its own
        // write. Hence several attempts.
        let mut served = false;
        for _ in 0..5 {
            served = served || self.serves_all()?;
        }
        self.until_settled("after the last writes")?;
        if !served {
            return Err("a member did not answer five times".to_owned());
        }
        let members = self.serving();
        self.check_disks(&members)?;
        // A lease may have expired meanwhile.
        self.until_settled("after the disks were checked")?;
        self.compare_all()?;
        members.iter().try_for_each(|node| self.end_if_failed(*node))?;
        self.until_settled("after the states were compared")?;
        self.drain_watchers(&members)
    }

    /// Whether every member answers a write and a read.
    fn serves_all(&mut self) -> Result<bool, String> {
        let (before, reads) = (self.checker.acknowledgements(), self.checker.reads);
        let running = self.serving();
        for node in &running {
            self.write(*node);
            self.read(*node);
        }
        self.until_settled("after the last writes")?;
        let served = self.checker.acknowledgements() - before;
        let read = (self.checker.reads - reads) as usize;
        Ok(served == running.len() && read == running.len())
    }

    fn until_settled(&mut self, when: &str) -> Checked {
        let end = self.now + RECOVERY_TICKS * TICK;
        let mut why = String::new();
        while self.now < end {
            self.run_until(self.now + POLL_INTERVAL)?;
            match self.unsettled() {
                Some(reason) => why = reason,
                None => return Ok(()),
            }
            if let Some(leader) = self.leader() {
                self.remove_lost(leader);
            }
            if self.now + (RECOVERY_TICKS - REPAIR_TICKS) * TICK >= end && self.needs_damaged() {
                self.counts.destroyed = 1;
                break;
            }
        }
        Err(format!("no rest within {RECOVERY_TICKS} ticks {when}: {why}"))
    }

    /// Whether the member with damaged data is down, and some member has no quorum without it.
    fn needs_damaged(&self) -> bool {
        let Some(damaged) = self.damaged.map(|id| &self.nodes[&id]) else { return false };
        let runs = |id: &u64| self.nodes.get(id).is_some_and(|node| node.runs());
        let mut lists =
            self.nodes.values().filter_map(|node| Some(&node.run.as_ref()?.state.applied.voters));
        let has_quorum =
            |voters: &Vec<u64>| 2 * voters.iter().filter(|id| runs(id)).count() > voters.len();
        let is_down = !damaged.runs() && (!damaged.removed || self.lost.is_some());
        is_down
            && (lists.clone().all(Vec::is_empty)
                || lists.any(|it| !it.is_empty() && !has_quorum(it)))
    }

    /// The state of every member, one per line.
    pub fn describe(&mut self) -> String {
        let mut text = String::new();
        for node in self.nodes.values_mut() {
            let (id, removed) = (node.id, node.removed);
            text += &match &mut node.run {
                Some(run) => {
                    let position = &run.state.applied;
                    let (status, links) = (run.router.status(), &run.links);
                    let known: Vec<u64> = links.iter().map(|member| member.id).collect();
                    format!(
                        "\n  {id}: {status:?} applied {} of term {}, voters {:?}, learners {:?}, \
                         knows {known:?}, works on {}",
                        position.index,
                        position.term,
                        position.voters,
                        position.learners,
                        run.work.len()
                    )
                }
                None => format!("\n  {id}: does not run, removed: {removed}"),
            };
        }
        text
    }

    /// Why the cluster has not settled; `None` if it has.
    fn unsettled(&mut self) -> Option<String> {
        let Some(leader) = self.leader() else { return Some("there is no leader".to_owned()) };
        let end = self.running(leader).router.status();
        let last = self.checker.last_committed();
        if end.last_index != last {
            return Some(format!("{last} is committed of {}", end.last_index));
        }
        let members = self.running(leader).state.members.clone();
        for member in members.iter().map(|member| member.id) {
            let Some(node) = self.nodes.get_mut(&member) else {
                return Some(format!("member {member} is not there"));
            };
            let Some(run) = node.run.as_mut() else {
                return Some(format!("member {member} does not run"));
            };
            let (status, open) = (run.router.status(), run.router.pending_proposals());
            let applied = run.state.applied.index;
            if status.leader != leader || applied != last || open > 0 || run.gate.is_busy() {
                return Some(format!(
                    "member {member}: {status:?}, applied {applied} of {last}, {open} proposals open"
                ));
            }
        }
        let outsiders = self.running_members();
        let outsider = outsiders.into_iter().find(|id| {
            let known = &self.running(*id).links;
            members.get(*id).is_none() && members.iter().any(|one| known.get(one.id).is_some())
        });
        outsider.map(|id| format!("member {id}, removed, still runs"))
    }

    /// The members in the leader's list. A removed one may still run, if it knows none of them.
    fn serving(&mut self) -> Vec<u64> {
        let Some(leader) = self.leader() else { return Vec::new() };
        self.running(leader).links.iter().map(|member| member.id).collect()
    }

    /// Compares the logs and states of all members.
    fn compare_all(&mut self) -> Checked {
        for node in self.serving() {
            let run = self.running(node);
            let index = run.state.applied.index;
            let log = run.router.core().log();
            let last = log.last_index().map_err(|error| error.to_string())?;
            if last != index {
                return Err(format!("member {node} has a log up to {last}, applied up to {index}"));
            }
            self.compare_state(node)?;
        }
        Ok(())
    }
}
