//! One run of this program: what it has observed, and the responses to its requests.
//!
//! Invariant: it learns of the world only what polls, inspections and responses show.

use client::{Failure, FailureKind};
use hosts::{Holder, Site};

use super::etcd::{host_of, name};
use super::world::{Warrant, World, failure};
use crate::cluster::risk::RiskKind;
use crate::cluster::saved_plan::{self, SavedPlan};
use crate::cluster::{Cluster, PollResult, Polling, on_host};
use crate::maintenance::lock::{Coverage, KeyState, LockRequest, Scope};
use crate::maintenance::{Answer, Contact, Evidence, Maintenance, MemberChange, Witness};
use crate::plans::Situation;
use crate::time::Now;

/// What a laptop keeps between runs.
#[derive(Clone, Debug, Default)]
pub struct Laptop {
    pub sites: Vec<Site>,
    pub plans: Vec<SavedPlan>,
    pub revision: i64,
    pub is_full: bool,
}

#[derive(Debug, Default)]
pub struct Session {
    pub cluster: Cluster,
    pub token: u64,
    /// The id of the cluster that has responded first.
    pinned: Option<u64>,
    pub is_gone: bool,
    /// The plans on the laptop's disk, and whether that is full.
    stored_plans: Vec<SavedPlan>,
    pub is_full: bool,
    pub revision: i64,
}

fn now(world: &World) -> Now {
    Now { mono_ms: world.etcd.now * 1_000, unix_ms: world.etcd.now * 1_000 }
}

impl Session {
    pub fn open(world: &mut World, laptop: Laptop) -> Self {
        let mut session =
            Self { token: world.etcd.new_id(), revision: laptop.revision, ..Self::default() };
        (session.stored_plans, session.is_full) = (laptop.plans.clone(), laptop.is_full);
        let cluster = &mut session.cluster;
        (cluster.sites, cluster.saved_plans) = (laptop.sites, laptop.plans);
        cluster.given =
            cluster.sites.iter().flat_map(|site| site.member.client_urls.clone()).collect();
        cluster.sites.iter_mut().for_each(|site| site.is_awaited = true);
        cluster.sync_endpoints();
        session.look(world, None);
        session
    }

    pub fn laptop(&self) -> Laptop {
        Laptop {
            sites: self.cluster.sites.clone(),
            plans: self.stored_plans.clone(),
            is_full: self.is_full,
            revision: self.revision,
        }
    }

    pub fn save(&mut self, plan: SavedPlan) -> Result<(), Failure> {
        self.cluster.keep_plan(plan.clone());
        self.test_saving()?;
        saved_plan::keep(&mut self.stored_plans, plan);
        Ok(())
    }

    fn test_saving(&self) -> Result<(), Failure> {
        if self.is_full { Err(Failure::local("the laptop's disk is full")) } else { Ok(()) }
    }

    pub fn seen(&self, world: &World) -> Situation<'_> {
        Situation {
            title: "prod",
            cluster: &self.cluster,
            now: now(world),
            write_refusal: None,
            with_certificate: false,
        }
    }

    /// Inspects one host, or all.
    pub fn look(&mut self, world: &World, only: Option<usize>) {
        let before = self.cluster.sites.clone();
        let sites = self
            .cluster
            .sites
            .iter_mut()
            .filter(|it| only.is_none_or(|at| at == host_of(&it.name)));
        sites.for_each(|site| world.look(site));
        if before != self.cluster.sites {
            self.take_sites(world);
        }
    }

    fn take_sites(&mut self, world: &World) {
        self.cluster.on_view(now(world), self.cluster.view_of_hosts("prod"));
    }

    /// A connection with the login and the cluster id of this session.
    fn connect(&mut self, world: &World, at: usize) -> Result<usize, FailureKind> {
        let cluster = world.dial(at)?.log.cluster;
        match world.refuses_login {
            _ if *self.pinned.get_or_insert(cluster) != cluster => Err(FailureKind::OtherCluster),
            true if world.etcd.leader_of(at).is_some() => Err(FailureKind::Login),
            true => Err(FailureKind::NoLeader),
            false => Ok(at),
        }
    }

    /// The leader that any endpoint leads to.
    fn leader(&mut self, world: &World) -> Result<usize, FailureKind> {
        let known: Vec<usize> =
            self.cluster.endpoints.iter().map(|endpoint| host_of(&endpoint.url)).collect();
        let all: Vec<_> = known.into_iter().map(|at| self.connect(world, at)).collect();
        let otherwise = if all.contains(&Err(FailureKind::Login)) {
            FailureKind::Login
        } else {
            FailureKind::Timeout
        };
        all.into_iter().flatten().find_map(|at| world.etcd.leader_of(at)).ok_or(otherwise)
    }

    /// One round of polls. Hosts are inspected every five seconds.
    pub fn poll(&mut self, world: &World) {
        let (mut results, mut lists) = (Vec::new(), Vec::new());
        for (endpoint, had_failed) in self
            .cluster
            .endpoints
            .iter()
            .map(|it| (it.url.clone(), it.failed_reads > 0))
            .collect::<Vec<_>>()
        {
            let at = host_of(&endpoint);
            let outcome =
                self.connect(world, at).map(|at| world.etcd.status(at).unwrap()).map_err(failure);
            if let Some(status) = outcome.as_ref().ok().filter(|it| !it.learner) {
                let (members, answered) =
                    (&world.etcd.log(at).members, world.etcd.leader_of(at).is_some());
                self.revision = self.revision.max(status.revision);
                // Results that change nothing are left out, for speed.
                if members.len() != self.cluster.members.len()
                    || members.iter().any(|it| !self.cluster.members.contains(it))
                {
                    lists.push(PollResult::Members {
                        from: status.member_id,
                        members: members.clone(),
                    });
                }
                if status.leader != 0 && (had_failed || !answered) {
                    lists.push(PollResult::LinearizableRead {
                        endpoint: endpoint.clone(),
                        answered,
                    });
                }
            }
            results.push(PollResult::Status { endpoint, rtt_us: 0, outcome });
        }
        let read = PollResult::ReadLatency {
            linearizable: true,
            outcome: self.leader(world).map(|_| 0).map_err(failure),
        };
        let members = self.cluster.members.clone();
        for result in results.into_iter().chain(lists).chain([read, PollResult::RoundEnded]) {
            if self
                .cluster
                .on_poll(now(world), result)
                .iter()
                .any(|it| matches!(it, Polling::Anew { .. }))
            {
                (self.is_gone, self.pinned) = (!self.cluster.is_recovering(), None);
                self.cluster.begin_anew("");
                return;
            }
        }
        if members != self.cluster.members {
            hosts::assign_sites(
                &mut self.cluster.sites,
                self.cluster.members.iter().map(on_host).collect(),
            );
        }
        if world.etcd.now.is_multiple_of(5) {
            self.cluster.sites.iter_mut().for_each(|site| world.look(site));
        }
        self.take_sites(world);
    }

    pub fn inspect(&mut self, world: &World, mut evidence: Evidence) -> Evidence {
        for _ in 0..5 {
            evidence = self.gather(world, evidence);
            if !evidence.needs_search() {
                break;
            }
            let read =
                |site: &Site| Some((site.name.clone(), world.stored_members(host_of(&site.name))?));
            let lists: Vec<_> =
                evidence.witnesses.iter().filter_map(Witness::host).filter_map(read).collect();
            let Some(members) = evidence.take_stored(&lists) else { break };
            hosts::assign_sites(&mut self.cluster.sites, members.iter().map(on_host).collect());
            evidence.relist(&members, &self.cluster.sites);
        }
        evidence
    }

    fn gather(&mut self, world: &World, mut evidence: Evidence) -> Evidence {
        self.look(world, None);
        evidence.take_sites(&self.cluster.sites);
        evidence.remembered_revision = self.revision;
        for witness in &mut evidence.witnesses {
            let at = host_of(&witness.member.peer_urls[0]);
            let is_cut = |peer: &usize| {
                world.is_routed(at)
                    && world.dial(*peer).is_ok()
                    && world.etcd.hosts[*peer].side != world.etcd.hosts[at].side
            };
            witness.cut_from = (0..world.etcd.hosts.len()).filter(is_cut).map(name).collect();
            let is_reached = world.is_routed(at) || witness.is_listed && world.dial(at).is_ok();
            let Some(status) = world.etcd.status(at).filter(|_| is_reached) else { continue };
            witness.contact = match world.etcd.leader_of(at) {
                _ if status.learner => Contact::Learner,
                Some(_) => Contact::Serves,
                None if status.leader == 0 => Contact::Leaderless,
                None => Contact::Silent,
            };
            witness.status = Some(status).filter(|_| !world.refuses_login);
        }
        if let Some(log) =
            self.leader(world).ok().filter(|_| evidence.has_quorum()).map(|at| world.etcd.log(at))
        {
            (evidence.members, evidence.alarms) =
                (Some(log.members.clone()), Some(log.alarms.clone()));
        }
        evidence
    }

    fn lock(&mut self, world: &mut World, request: &LockRequest) -> Result<Coverage, Holder> {
        let reached = self
            .cluster
            .sites
            .iter()
            .filter(|it| it.has_shell() && world.is_routed(host_of(&it.name)));
        let hosts: Vec<String> = reached.map(|it| it.name.clone()).collect();
        hosts.iter().try_for_each(|name| {
            world.mark(Some(host_of(name)), self.token, &request.scope, false)
        })?;
        let key = match self.leader(world) {
            _ if matches!(request.scope, Scope::Start(_)) => KeyState::Waived,
            _ if !request.has_quorum => KeyState::Missing,
            Err(FailureKind::Timeout) => KeyState::Missing,
            Ok(at) if world.etcd.log(at).alarms.is_empty() => {
                world.mark(None, self.token, &request.scope, false).map(|()| KeyState::Held)?
            }
            _ => KeyState::Waived,
        };
        Ok(Coverage { hosts, key })
    }

    /// Sends the heartbeats of the lock.
    pub fn renew(&mut self, world: &mut World) {
        let has_leader = self.leader(world).is_ok();
        let routed: Vec<bool> = (0..world.etcd.hosts.len()).map(|at| world.is_routed(at)).collect();
        let own = world
            .marks
            .iter_mut()
            .filter(|it| it.token == self.token && it.host.map_or(has_leader, |at| routed[at]));
        own.for_each(|mark| mark.until = world.etcd.now + 15);
    }

    pub fn unlock(&mut self, world: &mut World) {
        world.marks.retain(|it| it.token != self.token || it.is_script);
        self.token = world.etcd.new_id();
    }

    /// A task that is sent together with others.
    fn read_host(
        &mut self,
        world: &mut World,
        name: &str,
        task: &hosts::Task,
        warrant: &Warrant,
    ) -> Result<Answer, Failure> {
        assert!(!task.writes(), "{task:?}");
        let at = host_of(name);
        self.look(world, Some(at));
        if !world.is_routed(at) {
            return Err(failure(FailureKind::Route));
        }
        match hosts::refusal(self.cluster.site(name).unwrap(), task, &[]) {
            Some(why) => Err(Failure::local(why)),
            None => world.run(at, task, warrant).map(Answer::Host),
        }
    }

    /// Responds to a request that changes no host.
    pub fn call(
        &mut self,
        world: &mut World,
        request: Maintenance,
        warrant: &Warrant,
    ) -> Result<Answer, Failure> {
        let mut at = |endpoint: &str| self.connect(world, host_of(endpoint));
        let done = match request {
            Maintenance::Inspect(evidence) => {
                return Ok(Answer::Evidence(self.inspect(world, evidence)));
            }
            Maintenance::CompareLogin { .. } => return Ok(Answer::BackupLogin(None)),
            Maintenance::Host(name, task) => return self.read_host(world, &name, &task, warrant),
            Maintenance::All(requests) | Maintenance::InTurn(requests) => {
                let answers =
                    requests.into_iter().map(|request| self.call(world, request, warrant));
                return Ok(Answer::All(answers.collect()));
            }
            Maintenance::TestSaving => return self.test_saving().map(|()| Answer::Done),
            Maintenance::Lock(request) => {
                return Ok(Answer::Lock(
                    self.lock(world, &request).inspect_err(|_| self.unlock(world)),
                ));
            }
            Maintenance::Listens { url } => {
                return Ok(Answer::Listens(world.dial(host_of(&url)).is_ok()));
            }
            Maintenance::Snapshot { endpoint } => {
                return at(&endpoint).map(|_| Answer::Saved(String::new())).map_err(failure);
            }
            Maintenance::HashKv { endpoint, .. } => {
                let hash = |at| Answer::Hash {
                    hash: world.etcd.running(at).unwrap().has_diverged.into(),
                    compacted: 0,
                };
                return at(&endpoint).map(hash).map_err(failure);
            }
            // The model has one history, in which only hashes differ.
            Maintenance::CompareKeys(_) => return Ok(Answer::Sides(Vec::new())),
            Maintenance::TestWrite { endpoint } => {
                at(&endpoint).and_then(|at| world.etcd.test_write(at))
            }
            Maintenance::TestRead { endpoint } => {
                at(&endpoint).and_then(|at| match world.etcd.status(at).unwrap().learner {
                    true => Err(FailureKind::Learner),
                    false => world.etcd.leader_of(at).map(drop).ok_or(FailureKind::Timeout),
                })
            }
            Maintenance::MoveLeader { endpoint, target } => {
                at(&endpoint).and_then(|at| move_leader(world, at, target))
            }
            Maintenance::Disarm(alarm) => self
                .leader(world)
                .map(|at| world.etcd.commit(at, None, |log| log.alarms.retain(|it| *it != alarm))),
            Maintenance::Members(change) => {
                self.leader(world).and_then(|at| change_members(world, at, &change, warrant))
            }
            other => panic!("no simulated plan sends {other:?}"),
        };
        done.map(|()| Answer::Done).map_err(failure)
    }
}

fn move_leader(world: &mut World, at: usize, target: u64) -> Result<(), FailureKind> {
    let etcd = &mut world.etcd;
    let leader = etcd.leader_of(at).filter(|it| *it == at).ok_or(FailureKind::NotLeader)?;
    let next =
        etcd.electors(leader).into_iter().find(|it| etcd.running(*it).unwrap().member == target);
    etcd.commit(leader, None, |_| {});
    etcd.commit(next.ok_or(FailureKind::Timeout)?, None, |log| log.tip.0 += 1);
    Ok(())
}

fn change_members(
    world: &mut World,
    leader: usize,
    change: &MemberChange,
    warrant: &Warrant,
) -> Result<(), FailureKind> {
    if let MemberChange::AddLearner { peer_urls, .. } = change {
        let is_accepted = warrant.accepted.contains(&RiskKind::DeadAddress(peer_urls.clone()));
        world.require(
            !world.etcd.hosts[host_of(&peer_urls[0])].is_dead
                || is_accepted
                || world.is_raced(warrant),
            "a learner is added at a dead address without consent",
        );
    }
    world.disrupt(warrant, |world| world.etcd.change(leader, change))
}
