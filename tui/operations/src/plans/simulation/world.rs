//! The world around the model of etcd: routes, locks, and the tasks on hosts. It judges each disruption at
//! the moment at which it takes effect.
//!
//! Invariant: a disruption is excused only by the user's consent, or by a fault after the evidence that
//! came right before it, which no program can see.

use std::collections::BTreeSet;

use client::{Failure, FailureKind};
use hosts::{Holder, Ids, Launch, LogEnd, Need, Outcome, Process, Runs, Site, StoredMembers, Task};
use protocol::NodeAction;

use super::etcd::{Data, Etcd, Log, host_of, member, name};
use crate::cluster::on_host;
use crate::cluster::risk::RiskKind;
use crate::maintenance::lock::Scope;
use crate::maintenance::member_list::name_of;

/// One part of the lock: on a host, or in the cluster.
#[derive(Debug)]
pub struct Mark {
    pub host: Option<usize>,
    pub token: u64,
    pub keys: Vec<String>,
    pub until: u64,
    pub is_script: bool,
}

/// What the sender of a request knew and had accepted.
#[derive(Clone, Debug, Default)]
pub struct Warrant {
    /// The number of faults at the evidence, if nothing came between that and the request.
    pub faults: Option<u64>,
    pub accepted: Vec<RiskKind>,
    /// Whether the plan has said that it drops writes of survivors.
    pub drops_writes: bool,
    /// Whether its preflight has warned of something that it could not test.
    pub is_untested: bool,
}

#[derive(Debug, Default)]
pub struct World {
    pub etcd: Etcd,
    pub refuses_login: bool,
    pub faults: u64,
    pub marks: Vec<Mark>,
    pub snapshot: Log,
    /// The hosts that a user has promised to keep off.
    pub kept_off: BTreeSet<usize>,
    /// Those among them of which a user has said that they have no member.
    pub denied: BTreeSet<usize>,
    /// The clusters in whose place another one was founded.
    pub superseded: BTreeSet<u64>,
    /// Whether one of them serves again, against a user's promise. Nothing is guaranteed then.
    pub is_promise_broken: bool,
    /// Whether the cluster was restored by hand since the last consent to a new cluster.
    pub is_restored: bool,
    /// Whether an operator was told that a plan cannot be resumed.
    pub has_lost_progress: bool,
    pub violation: Option<String>,
    pub trace: Vec<String>,
}

pub fn failure(kind: FailureKind) -> Failure {
    Failure::new(kind, format!("{kind:?}"))
}

impl World {
    pub fn note(&mut self, text: impl std::fmt::Display) {
        self.trace.push(format!("{:>4} {text}", self.etcd.now));
    }

    pub fn require(&mut self, holds: bool, otherwise: &str) {
        if !holds && !self.is_promise_broken {
            self.violation.get_or_insert(otherwise.to_owned());
        }
    }

    pub fn is_over(&self) -> bool {
        self.violation.is_some() || self.is_promise_broken
    }

    pub fn is_routed(&self, at: usize) -> bool {
        !self.etcd.hosts[at].is_dead && !self.etcd.hosts[at].is_unrouted
    }

    /// Whether a member's port is reached through its own host, or else the first one that responds.
    pub fn dial(&self, at: usize) -> Result<&Data, FailureKind> {
        let gateway = [at]
            .into_iter()
            .chain(0..self.etcd.hosts.len())
            .find(|at| self.is_routed(*at))
            .ok_or(FailureKind::Route)?;
        match self.etcd.hosts[at].is_dead
            || self.etcd.hosts[at].side != self.etcd.hosts[gateway].side
        {
            true => Err(FailureKind::Timeout),
            false => self.etcd.running(at).ok_or(FailureKind::Refused),
        }
    }

    /// What must hold at all times.
    pub fn check(&mut self) {
        let quorums = self.etcd.quorums();
        for leader in &quorums {
            let is_old = self.superseded.contains(&self.etcd.log(*leader).cluster);
            self.is_promise_broken |=
                is_old && self.etcd.electors(*leader).iter().any(|at| self.kept_off.contains(at));
        }
        self.require(quorums.len() < 2, "two clusters are writable");
        for leader in quorums {
            let has_all = self
                .etcd
                .acknowledged
                .iter()
                .all(|it| self.etcd.log(leader).writes.binary_search(it).is_ok());
            self.require(has_all, "an acknowledged write is lost");
        }
    }

    /// Makes a change on behalf of an operator, and judges it.
    pub fn disrupt<T>(&mut self, warrant: &Warrant, change: impl FnOnce(&mut Self) -> T) -> T {
        let copies = |world: &Self| {
            world.etcd.hosts.iter().map(|it| it.aside.len() + it.data.iter().len()).sum::<usize>()
        };
        let (quorum, copies_before) = (self.etcd.quorums().pop(), copies(self));
        let serving = quorum.map(|leader| self.etcd.electors(leader)).unwrap_or_default();
        let voters =
            quorum.iter().flat_map(|at| &self.etcd.log(*at).members).filter(|it| !it.learner);
        let absent: Vec<String> = voters
            .filter(|it| !serving.contains(&host_of(&it.peer_urls[0])))
            .map(name_of)
            .collect();
        let is_foreseen = |risk: &RiskKind| matches!(risk, RiskKind::Outage { absent: known, .. } if absent.iter().all(|it| known.contains(it)));
        let is_excused = self.is_raced(warrant)
            || warrant.accepted.iter().any(is_foreseen)
            || serving.iter().any(|at| self.kept_off.contains(at));
        let result = change(self);
        self.require(
            quorum.is_none() || !self.etcd.quorums().is_empty() || is_excused,
            "the quorum is lost through our action",
        );
        self.require(copies(self) >= copies_before, "a copy of the data is destroyed");
        self.check();
        result
    }

    /// A user promises that the cluster has no other members. That excuses only what no data shows.
    pub fn assume_members(&mut self, names: &[String]) {
        let (named, others): (Vec<usize>, Vec<usize>) =
            (0..self.etcd.hosts.len()).partition(|at| names.contains(&name(*at)));
        let lists = named
            .iter()
            .filter(|at| self.is_routed(**at))
            .filter_map(|at| self.stored_members(*at));
        let is_overlooked = lists
            .flat_map(|list| list.members)
            .any(|member| !member.name.is_empty() && !names.contains(&member.name));
        self.require(
            !is_overlooked || self.faults > 0,
            "a member that the data names is overlooked",
        );
        self.kept_off.extend(&others);
        self.denied.extend(others);
    }

    /// The lease of the lock's key runs only under a leader, and each new leader renews it.
    pub fn expire_locks(&mut self) {
        let has_leader = (0..self.etcd.hosts.len()).any(|at| self.etcd.leader_of(at).is_some());
        for mark in self.marks.iter_mut().filter(|mark| mark.host.is_none() && !has_leader) {
            mark.until = self.etcd.now + 15;
        }
        self.marks.retain(|mark| mark.until >= self.etcd.now);
    }

    /// Whether a new cluster exists, and an old member has writes that it lacks. Only the operator can
    /// choose between them.
    pub fn has_two_histories(&self) -> bool {
        let logs = self
            .etcd
            .hosts
            .iter()
            .filter(|host| !host.is_dead)
            .flat_map(|host| &host.data)
            .map(|data| &data.log);
        let (old, new): (Vec<&Log>, Vec<&Log>) =
            logs.partition(|log| self.superseded.contains(&log.cluster));
        let is_kept = |write: &u64| new.iter().any(|log| log.writes.contains(write));
        !new.is_empty() && !old.iter().flat_map(|log| &log.writes).all(is_kept)
    }

    pub fn is_raced(&self, warrant: &Warrant) -> bool {
        warrant.faults.is_some_and(|faults| faults != self.faults)
    }

    pub fn look(&self, site: &mut Site) {
        let at = host_of(&site.name);
        let host = Some(&self.etcd.hosts[at]).filter(|_| self.is_routed(at));
        site.seen = Some(host.map(drop).ok_or_else(|| "ssh: no route".to_owned()));
        site.is_unreachable = host.is_none();
        site.data = host.and_then(|it| it.data.as_ref()).map(|it| Ids {
            member: it.member,
            cluster: it.log.cluster,
            is_ours: false,
        });
        site.process = host
            .and_then(|it| it.running_since)
            .map(|_| Process { ids: site.data, ..Process::default() });
        if site.runs.is_none() {
            site.runs = Some(Runs::Systemd { unit: "etcd.service".into() });
            site.launch = Launch {
                program: "/bin/etcd".into(),
                arguments: vec![format!("--name={}", site.name)],
                ..Launch::default()
            };
        }
    }

    /// Takes one part of the lock for 15 s.
    pub fn mark(
        &mut self,
        host: Option<usize>,
        token: u64,
        scope: &Scope,
        is_script: bool,
    ) -> Result<(), Holder> {
        let keys = scope.keys(&name(host.unwrap_or(0)), "");
        let conflicts = |it: &&Mark| {
            it.host == host && it.token != token && it.keys.iter().any(|key| keys.contains(key))
        };
        if let Some(other) = self.marks.iter().filter(conflicts).min_by_key(|it| it.is_script) {
            return Err(Holder { name: other.token.to_string(), is_finishing: other.is_script });
        }
        self.marks.retain(|it| (it.host, it.token, it.is_script) != (host, token, is_script));
        self.marks.push(Mark { host, token, keys, until: self.etcd.now + 15, is_script });
        Ok(())
    }

    /// The member list in the data of a host. A damaged database leaves it in the log.
    pub fn stored_members(&self, at: usize) -> Option<StoredMembers> {
        let log = &self.etcd.hosts[at].data.as_ref()?.log;
        let (members, removed) = (log.members.iter().map(on_host).collect(), log.removed.clone());
        Some(StoredMembers {
            term: log.tip.0,
            index: log.tip.1,
            members,
            removed,
            is_complete: true,
        })
    }

    fn preflight(&self, at: usize, need: &Need) -> Result<Outcome, Failure> {
        let host = &self.etcd.hosts[at];
        match need {
            Need::TrialStart(_) if !host.can_start() => Err(Failure::local("it does not start")),
            Need::PeerConnections { .. } if host.has_expired_certificate => {
                Err(Failure::local("its certificate has expired"))
            }
            _ => Ok(Outcome::Checked { notes: Vec::new(), raises_revision: true }),
        }
    }

    /// The script of a task.
    pub fn run(&mut self, at: usize, task: &Task, warrant: &Warrant) -> Result<Outcome, Failure> {
        let host = &self.etcd.hosts[at];
        if host.is_dead {
            return Err(failure(FailureKind::Route));
        }
        if host.is_full && needs_space(task) {
            return Err(Failure::local("no space left"));
        }
        let data = host.data.clone().unwrap_or_default();
        self.etcd.hosts[at]
            .unmounted
            .take_if(|_| matches!(task, Task::Act(NodeAction::Stop) | Task::MoveAside { .. }));
        match task {
            Task::Check(need) => return self.preflight(at, need),
            Task::CheckProgram(path) => {
                return Ok(Outcome::Program { version: path[1..].to_owned(), removed: Vec::new() });
            }
            Task::Examine if data.is_damaged => return Ok(Outcome::Damaged("bad page".into())),
            Task::Examine => return Ok(Outcome::Sound { revision: data.log.revision }),
            Task::ReadKeys | Task::ReadUsage { .. } | Task::ReadRecentLog => {
                return Ok(Outcome::Untested("the model has none".into()));
            }
            Task::ReadCondition { .. } => return Ok(Outcome::Condition(Default::default())),
            Task::ReadLog => {
                return Ok(Outcome::Log(LogEnd {
                    tip: etcd_log::Tip::new(data.log.tip.0, data.log.tip.1),
                    commit: data.log.tip.1,
                    checksum: Some(data.log.writes.last().map_or(0, |write| *write as u32)),
                }));
            }
            Task::Verify { .. }
            | Task::ReadMembers
            | Task::InstallCertificate { .. }
            | Task::Forget
            | Task::Pod(_)
            | Task::Prepare { snapshot: None, .. } => {}
            Task::Act(NodeAction::Start) => self.disrupt(warrant, |world| world.etcd.start(at)),
            Task::Act(_) => self.disrupt(warrant, |world| world.etcd.stop(at)),
            Task::Upgrade(path) => {
                self.disrupt(warrant, |world| world.etcd.stop(at));
                self.etcd.hosts[at].version = path[1..].to_owned();
            }
            Task::MoveAside { .. } => self.disrupt(warrant, |world| world.move_aside(at)),
            Task::Join { member, .. } => {
                self.disrupt(warrant, |world| world.join(at, *member, warrant))?
            }
            Task::Prepare { work, revision, .. } => {
                let log =
                    Log { revision: self.snapshot.revision + revision, ..self.snapshot.clone() };
                self.etcd.hosts[at]
                    .prepared
                    .entry(work.clone())
                    .or_insert(Some(Data { log, ..Data::default() }));
            }
            Task::Unprepare { work } => drop(self.etcd.hosts[at].prepared.remove(work)),
            Task::Copy { work } => {
                self.etcd.hosts[at].prepared.entry(work.clone()).or_insert(Some(data));
            }
            Task::NewCluster { work, cluster, .. } => {
                self.disrupt(warrant, |world| world.found(at, work, *cluster, warrant))?
            }
        }
        Ok(Outcome::Done)
    }

    pub fn move_aside(&mut self, at: usize) {
        self.etcd.stop(at);
        self.etcd.hosts[at].is_blocked = true;
        let Some(data) = self.etcd.hosts[at].data.take() else { return };
        let logs = self.etcd.hosts.iter().flat_map(|it| &it.data).chain([&data]).map(|it| &it.log);
        let newest =
            logs.filter(|it| it.cluster == data.log.cluster).max_by_key(|it| it.tip).unwrap();
        let has_left =
            newest.find(data.member).is_none() || self.superseded.contains(&newest.cluster);
        self.require(has_left, "a member has lost its copy of the data");
        self.etcd.hosts[at].aside.push(data);
    }

    pub fn join(&mut self, at: usize, id: u64, warrant: &Warrant) -> Result<(), Failure> {
        if !self.etcd.hosts[at].can_start() || self.etcd.hosts[at].has_expired_certificate {
            return Err(Failure::local("it has exited"));
        }
        let is_reached = |it: &usize| {
            self.etcd.hosts[*it].side == self.etcd.hosts[at].side
                && self.etcd.log(*it).find(id).is_some()
        };
        let leader = self
            .etcd
            .quorums()
            .into_iter()
            .find(is_reached)
            .ok_or(Failure::local("it has exited"))?;
        let Data { log, has_diverged, .. } = self.etcd.running(leader).unwrap().clone();
        let is_intact = |voter: &usize| self.dial(*voter).is_ok_and(|data| !data.has_diverged);
        let spreads = has_diverged
            && self.etcd.hosts[at].data.is_none()
            && self.etcd.electors(leader).iter().any(is_intact);
        let is_accepted =
            warrant.accepted.iter().any(|risk| matches!(risk, RiskKind::KeepsDataOf(_)));
        self.require(
            !spreads || is_accepted || warrant.is_untested || self.is_raced(warrant),
            "wrong data is copied although a voter has the right one",
        );
        let host = &mut self.etcd.hosts[at];
        (host.is_blocked, host.is_enabled) = (false, true);
        host.data.get_or_insert(Data { member: id, log, has_diverged, is_damaged: false });
        self.etcd.start(at);
        self.etcd.commit(leader, None, |log| {
            log.members
                .iter_mut()
                .filter(|it| it.id == id)
                .for_each(|it| *it = member(at, id, it.learner))
        });
        Ok(())
    }

    fn found(&mut self, at: usize, work: &str, old: u64, warrant: &Warrant) -> Result<(), Failure> {
        let host = &self.etcd.hosts[at];
        if let Some(copy) = host.prepared.get(work).ok_or(Failure::local("no copy"))?.clone() {
            if host.running_since.is_some()
                || host.is_full
                || copy.is_damaged
                || host.data.as_ref().is_some_and(|it| it.log.cluster != old)
            {
                return Err(Failure::local("the script has failed"));
            }
            let survivors =
                self.etcd.hosts.iter().enumerate().filter(|(at, _)| !self.kept_off.contains(at));
            let mut kept = survivors.flat_map(|(_, it)| &it.data).flat_map(|it| &it.log.writes);
            let drops =
                kept.any(|it| self.etcd.acknowledged.contains(it) && !copy.log.writes.contains(it));
            self.require(
                !drops || warrant.drops_writes || self.is_raced(warrant),
                "a write that a survivor has is lost without consent",
            );
            self.require(
                !drops || !self.is_restored,
                "an outdated recovery drops the writes since a restore by hand",
            );
            self.etcd.acknowledged.retain(|it| copy.log.writes.contains(it));
            self.superseded
                .extend(self.etcd.hosts.iter().flat_map(|it| &it.data).map(|it| it.log.cluster));
            self.move_aside(at);
            let data = self
                .etcd
                .found(at, Log { revision: copy.log.revision + 1_000_000_000, ..copy.log });
            let host = &mut self.etcd.hosts[at];
            (host.data, host.is_blocked, host.is_enabled) = (Some(data), false, true);
            host.prepared.insert(work.to_owned(), None);
        }
        self.etcd.start(at);
        Ok(())
    }
}

fn needs_space(task: &Task) -> bool {
    matches!(
        task,
        Task::Check(Need::Rebuild { .. } | Need::NewCluster { .. } | Need::Upgrade { .. })
            | Task::Join { .. }
            | Task::Prepare { .. }
            | Task::Copy { .. }
            | Task::Upgrade(_)
    )
}
