//! A model of etcd on its hosts: elections, replication, and the rules for changing members.
//!
//! Time passes in seconds. An election takes one, and one follower may be a write behind.
//!
//! Invariant: it shares no decision with the plans. `scenarios.txt` holds it against real etcd.

use std::collections::{BTreeMap, BTreeSet};

use client::FailureKind;
use client::members::{Alarm, Member, MemberStatus};

use crate::maintenance::MemberChange;

/// What the members of one cluster replicate.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Log {
    pub cluster: u64,
    /// Term and index of its last entry.
    pub tip: (u64, u64),
    pub revision: i64,
    pub writes: Vec<u64>,
    pub members: Vec<Member>,
    pub removed: Vec<u64>,
    pub alarms: Vec<Alarm>,
}

/// One copy on a disk.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Data {
    pub member: u64,
    pub log: Log,
    /// A damaged database does not start, and a diverged one has another hash.
    pub is_damaged: bool,
    pub has_diverged: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Host {
    pub is_dead: bool,
    /// Whether ssh does not reach it.
    pub is_unrouted: bool,
    /// Which side of a partition it is on.
    pub side: bool,
    pub is_full: bool,
    /// Faults on its disk that a running member does not notice.
    pub has_bad_configuration: bool,
    pub has_expired_certificate: bool,
    /// Whether its peers refuse it, because it was started with that certificate.
    pub is_refused: bool,
    /// Whether its service manager starts the member at a boot, and whether a file prevents that.
    pub is_enabled: bool,
    pub is_blocked: bool,
    pub version: String,
    pub running_since: Option<u64>,
    pub leader: u64,
    pub data: Option<Data>,
    pub aside: Vec<Data>,
    /// Data on an unmounted volume. It can return, unless a plan has stopped the member.
    pub unmounted: Option<Data>,
    /// The data in the directory of each recovery; `None` after the swap.
    pub prepared: BTreeMap<String, Option<Data>>,
}

#[derive(Clone, Debug, Default)]
pub struct Etcd {
    pub now: u64,
    pub hosts: Vec<Host>,
    pub acknowledged: BTreeSet<u64>,
    last_id: u64,
}

pub fn name(at: usize) -> String {
    format!("n{}", at + 1)
}

/// The host that a name or a URL stands for.
pub fn host_of(text: &str) -> usize {
    text.chars().find_map(|c| c.to_digit(10)).unwrap() as usize - 1
}

pub fn member(at: usize, id: u64, learner: bool) -> Member {
    let url = |port| vec![format!("https://{}:{port}", name(at))];
    Member { id, name: name(at), peer_urls: url(2380), client_urls: url(2379), learner }
}

impl Host {
    /// etcd allocates a segment of its log at each start.
    pub fn can_start(&self) -> bool {
        !self.is_full && !self.has_bad_configuration
    }
}

impl Log {
    fn voters(&self) -> usize {
        self.members.iter().filter(|it| !it.learner).count()
    }

    pub fn find(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|it| it.id == id)
    }
}

impl Etcd {
    pub fn new(voters: usize, learners: usize, version: &str) -> Self {
        let members: Vec<Member> =
            (0..voters + learners).map(|at| member(at, at as u64 + 1, at >= voters)).collect();
        let log = Log { cluster: 100, revision: 1, members: members.clone(), ..Log::default() };
        let host = |member: &Member| Host {
            is_enabled: true,
            version: version.to_owned(),
            running_since: Some(0),
            data: Some(Data { member: member.id, log: log.clone(), ..Data::default() }),
            ..Host::default()
        };
        let mut etcd =
            Self { hosts: members.iter().map(host).collect(), last_id: 100, ..Self::default() };
        (0..6).for_each(|_| etcd.tick());
        etcd
    }

    pub fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub fn running(&self, at: usize) -> Option<&Data> {
        self.hosts[at].running_since.and(self.hosts[at].data.as_ref())
    }

    pub fn log(&self, at: usize) -> &Log {
        &self.hosts[at].data.as_ref().unwrap().log
    }

    /// The running members of its cluster that a member reaches, itself included.
    fn peers(&self, at: usize) -> impl Iterator<Item = (usize, &Data)> {
        let all = (0..self.hosts.len()).filter_map(|other| Some((other, self.running(other)?)));
        all.filter(move |(other, data)| {
            self.hosts[*other].side == self.hosts[at].side
                && (*other == at || !self.hosts[*other].is_refused && !self.hosts[at].is_refused)
                && data.log.cluster == self.log(at).cluster
        })
    }

    /// The voters that would vote for a member.
    pub fn electors(&self, at: usize) -> Vec<usize> {
        let log = self.log(at);
        let votes = |data: &Data| {
            data.log.tip <= log.tip && log.find(data.member).is_some_and(|it| !it.learner)
        };
        self.peers(at).filter(|(_, data)| votes(data)).map(|(other, _)| other).collect()
    }

    fn leads(&self, at: usize) -> bool {
        self.running(at).is_some_and(|data| data.member == self.hosts[at].leader)
    }

    /// For each cluster with a quorum, its leader or the member that will be elected.
    pub fn quorums(&self) -> Vec<usize> {
        let can_lead = |at: &usize| {
            let electors = self.running(*at).map(|_| self.electors(*at)).unwrap_or_default();
            electors.contains(at) && electors.len() > self.log(*at).voters() / 2
        };
        let mut all: Vec<usize> = (0..self.hosts.len()).filter(can_lead).collect();
        all.sort_by_key(|at| {
            (self.log(*at).cluster, !self.leads(*at), std::cmp::Reverse(self.log(*at).tip))
        });
        all.dedup_by_key(|at| self.log(*at).cluster);
        all
    }

    /// The leader with a quorum that a member follows.
    pub fn leader_of(&self, at: usize) -> Option<usize> {
        let is_followed = |it: &usize| {
            self.hosts[*it].leader == self.hosts[at].leader
                && self.peers(*it).any(|(peer, _)| peer == at)
        };
        self.quorums().into_iter().find(|it| self.leads(*it) && is_followed(it))
    }

    /// Appends an entry and replicates it. Members that it removes exit.
    pub fn commit(&mut self, leader: usize, lagging: Option<usize>, entry: impl FnOnce(&mut Log)) {
        let (mut log, id) = (self.log(leader).clone(), self.running(leader).unwrap().member);
        log.tip.1 += 1;
        entry(&mut log);
        for (at, member) in
            self.peers(leader).map(|(at, data)| (at, data.member)).collect::<Vec<_>>()
        {
            self.hosts[at].leader = id;
            match log.find(member) {
                Some(_) if lagging == Some(at) => {}
                Some(_) => self.hosts[at].data.as_mut().unwrap().log = log.clone(),
                None => self.stop(at),
            }
        }
    }

    /// A second passes, in which each cluster elects a leader or takes a write.
    pub fn tick(&mut self) {
        self.now += 1;
        let quorums: Vec<(usize, bool)> =
            self.quorums().into_iter().map(|at| (at, self.leads(at))).collect();
        self.hosts.iter_mut().for_each(|host| host.leader = 0);
        for (leader, is_elected) in quorums {
            let (electors, now) = (self.electors(leader), self.now);
            let has_spare = electors.len() - 1 > self.log(leader).voters() / 2;
            let lagging = Some(electors[now as usize % electors.len()])
                .filter(|at| has_spare && *at != leader);
            if !is_elected || !self.log(leader).alarms.is_empty() {
                self.commit(leader, None, |log| log.tip.0 += u64::from(!is_elected));
                continue;
            }
            let write = self.new_id();
            self.commit(leader, lagging, |log| {
                log.writes.push(write);
                log.revision += 1;
            });
            self.acknowledged.insert(write);
        }
    }

    pub fn stop(&mut self, at: usize) {
        (self.hosts[at].running_since, self.hosts[at].leader) = (None, 0);
    }

    /// Without data it founds a cluster of its own, as the first node of kubeadm does.
    pub fn start(&mut self, at: usize) {
        if self.hosts[at].running_since.is_some() || !self.hosts[at].can_start() {
            return;
        }
        if self.hosts[at].data.is_none() && !self.hosts[at].is_blocked {
            self.hosts[at].data = Some(self.found(at, Log::default()));
        }
        let host = &mut self.hosts[at];
        if host.data.as_ref().is_some_and(|data| !data.is_damaged) {
            (host.running_since, host.is_refused) = (Some(self.now), host.has_expired_certificate);
        }
    }

    /// The data of a new cluster whose only member is on this host.
    pub fn found(&mut self, at: usize, log: Log) -> Data {
        let id = self.new_id();
        let log = Log {
            cluster: self.new_id(),
            tip: (1, 1),
            members: vec![member(at, id, false)],
            ..log
        };
        Data { member: id, log, ..Data::default() }
    }

    pub fn status(&self, at: usize) -> Option<MemberStatus> {
        let Data { member, log, .. } = self.running(at)?;
        Some(MemberStatus {
            cluster_id: log.cluster,
            member_id: *member,
            revision: log.revision,
            term: log.tip.0,
            version: self.hosts[at].version.clone(),
            leader: self.hosts[at].leader,
            commit_index: log.tip.1,
            applied_index: Some(log.tip.1),
            learner: log.find(*member).is_some_and(|it| it.learner),
            errors: log
                .alarms
                .iter()
                .map(|it| format!("memberID:{} alarm:{}", it.member, it.kind))
                .collect(),
            ..MemberStatus::default()
        })
    }

    pub fn test_write(&mut self, at: usize) -> Result<(), FailureKind> {
        let leader = self.leader_of(at).ok_or(FailureKind::Timeout)?;
        self.commit(leader, None, |_| {});
        self.log(leader).alarms.is_empty().then_some(()).ok_or(FailureKind::Corrupt)
    }

    pub fn change(&mut self, at: usize, change: &MemberChange) -> Result<(), FailureKind> {
        let leader = self.leader_of(at).ok_or(FailureKind::Timeout)?;
        let (mut members, voters, id) =
            (self.log(leader).members.clone(), self.log(leader).voters(), self.new_id());
        let is_settled = |it: &&usize| {
            **it == leader
                || self.hosts[**it].running_since.is_some_and(|since| since + 5 <= self.now)
        };
        let settled = self.electors(leader).iter().filter(is_settled).count();
        let place =
            |id: &u64| members.iter().position(|it| it.id == *id).ok_or(FailureKind::NoSuchMember);
        let require = |holds: bool, otherwise| holds.then_some(()).ok_or(otherwise);
        match change {
            MemberChange::AddLearner { peer_urls, .. } => {
                let is_lenient = etcd_facts::Version::parse(&self.hosts[at].version)
                    .unwrap()
                    .has(etcd_facts::Behaviour::AddsBesideAbsentVoter);
                require(
                    settled == voters || is_lenient && settled > voters.div_ceil(2),
                    FailureKind::Unhealthy,
                )?;
                require(
                    members.iter().all(|it| it.peer_urls != *peer_urls),
                    FailureKind::PeerUrlTaken,
                )?;
                require(members.len() == voters, FailureKind::TooManyLearners)?;
                members.push(Member {
                    id,
                    peer_urls: peer_urls.clone(),
                    learner: true,
                    ..Member::default()
                });
            }
            // It goes by the progress of the learner, also if that has died since.
            MemberChange::Promote { member } => {
                let place = place(member)?;
                require(members[place].learner, FailureKind::Server)?;
                require(!members[place].name.is_empty(), FailureKind::LearnerBehind)?;
                members[place].learner = false;
            }
            MemberChange::Remove { member } => {
                let place = place(member)?;
                let is_active = !members[place].learner
                    && self.peers(leader).any(|(_, data)| data.member == *member);
                require(!is_active || settled - 1 > (voters - 1) / 2, FailureKind::Unhealthy)?;
                members.remove(place);
            }
            MemberChange::SetPeerUrls { .. } => return Err(FailureKind::Server),
        }
        self.commit(leader, None, |log| {
            if let MemberChange::Remove { member } = change {
                log.removed.push(*member);
            }
            log.members = members;
        });
        Ok(())
    }
}

#[test]
fn the_model_answers_the_scenarios_as_real_etcd_does() {
    for scenario in include_str!("scenarios.txt").lines().filter(|it| !it.starts_with('#')) {
        let ((version, voters), requests) = scenario
            .split_once(": ")
            .map(|(head, rest)| (head.split_once(' ').unwrap(), rest))
            .unwrap();
        let mut etcd = Etcd::new(voters.parse().unwrap(), 0, version);
        for request in requests.split(", ") {
            etcd.tick();
            let words: Vec<&str> = request.split(' ').collect();
            let learner = etcd.log(0).members.last().unwrap().id;
            let member = words[1].parse().ok().filter(|id| *id != 0).unwrap_or(learner);
            let add = MemberChange::AddLearner {
                name: String::new(),
                peer_urls: vec![etcd.now.to_string()],
            };
            let result = match words[0] {
                "add" => etcd.change(0, &add),
                "promote" => etcd.change(0, &MemberChange::Promote { member }),
                "remove" => etcd.change(0, &MemberChange::Remove { member }),
                "put" => etcd.test_write(0),
                verb => {
                    match verb {
                        "kill" => etcd.stop(member as usize - 1),
                        "alarm" => etcd.commit(0, None, |log| {
                            log.alarms.push(Alarm { member, kind: "CORRUPT".into() })
                        }),
                        _ => {
                            etcd.commit(0, None, |log| log.alarms.retain(|it| it.member != member))
                        }
                    }
                    continue;
                }
            };
            assert_eq!(
                result.map_or_else(|kind| format!("{kind:?}"), |()| "ok".into()),
                *words.last().unwrap(),
                "{request} in {scenario}"
            );
        }
    }
}
