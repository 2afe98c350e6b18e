//! Evidence: what the members and their hosts show at one moment.
//!
//! A *witness* is one member, or a former one whose host is known. Unlike the polled cluster, evidence is
//! gathered for one decision, and each member is asked through its own host.
//!
//! Invariant: a member serves only if a linearizable read proves it, and is down only if its host shows
//! it. Everything else is unknown.

use client::members::{Alarm, Member, MemberStatus};
use hosts::Site;
use serde::{Deserialize, Serialize};

use super::member_list::{ListSource, Search};

/// How a linearizable read without a login has ended. The most telling outcome is the greatest.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Contact {
    /// No connection was opened.
    #[default]
    Closed,
    /// No response in time. An etcd that starts without a quorum behaves like this.
    Silent,
    /// It refuses this client, for example its certificate.
    Rejected(String),
    Leaderless,
    Learner,
    /// It is part of a quorum.
    Serves,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// The name of its site, if it has one.
    pub name: String,
    pub member: Member,
    pub is_listed: bool,
    /// Its client URL in this session.
    pub endpoint: Option<String>,
    #[serde(with = "hosts::as_seen")]
    pub site: Option<Site>,
    pub contact: Contact,
    /// For a member without a site: whether its address does not even refuse a connection.
    pub is_unreachable: bool,
    pub status: Option<MemberStatus>,
    /// The responding members whose peer ports its host cannot reach.
    pub cut_from: Vec<String>,
    /// Whether it runs with other peer URLs, and is proven not to be at those of the member list.
    pub has_moved: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    pub witnesses: Vec<Witness>,
    pub source: ListSource,
    pub search: Search,
    /// The members and the alarms, if a serving member has listed them.
    pub members: Option<Vec<Member>>,
    pub alarms: Option<Vec<Alarm>>,
    /// The highest revision that earlier sessions have seen.
    pub remembered_revision: i64,
    /// Why this may not be the cluster that is remembered.
    pub doubt: Option<String>,
    /// They are sought for an inventory, and before a recovery.
    pub rivals: Vec<Rival>,
}

/// A present or former member that serves a second cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rival {
    pub name: String,
    pub url: String,
    pub status: Option<MemberStatus>,
}

impl Witness {
    /// Its site, if the host has responded.
    pub fn host(&self) -> Option<&Site> {
        self.site.as_ref().filter(|site| site.known().is_ok())
    }

    /// Its pod, if Kubernetes has responded.
    pub fn pod(&self) -> Option<&hosts::PodState> {
        self.host()?.pod.as_ref()
    }

    pub fn version(&self) -> Option<etcd_facts::Version> {
        etcd_facts::Version::parse(&self.status.as_ref()?.version)
    }

    pub fn is_voter(&self) -> bool {
        self.is_listed && !self.member.learner
    }

    /// Whether another member runs in its place.
    pub fn is_displaced(&self) -> bool {
        let running = self.host().and_then(|site| site.process.as_ref()?.ids).map(|ids| ids.member);
        let shown = self.status.as_ref().map(|status| status.member_id).or(running);
        self.member.id != 0 && shown.is_some_and(|id| id != self.member.id)
    }

    pub fn serves(&self) -> bool {
        self.contact == Contact::Serves && !self.is_displaced()
    }

    pub fn responds(&self) -> bool {
        self.contact > Contact::Silent
    }

    /// Whether a process is proven to exist.
    pub fn runs(&self) -> bool {
        self.responds() || self.host().is_some_and(|site| site.process.is_some())
    }

    /// Whether the container of its pod runs, but is proven not to run this member: it has no data, or its start keeps
    /// failing. etcd opens its ports before its data.
    pub fn runs_only_container(&self) -> bool {
        let Some((site, pod)) = self.host().zip(self.pod()) else { return false };
        let fails = pod.is_stuck_in_script() || pod.exit.is_some();
        site.process.is_some()
            && (site.has_lost_data() && !self.responds()
                || fails && self.contact == Contact::Closed)
    }

    pub fn runs_etcd(&self) -> bool {
        self.runs() && !self.runs_only_container()
    }

    /// Whether it is proven to be stopped or paused.
    pub fn is_down(&self) -> bool {
        let is_idle = |site: &Site| site.process.as_ref().is_none_or(|it| it.is_paused);
        !self.responds() && self.host().is_some_and(is_idle)
    }

    /// Whether it is stopped on a host that responds, where its data directory is not known.
    pub fn has_unseen_data(&self) -> bool {
        !self.runs()
            && self.host().is_some_and(|site| {
                (site.has_shell() || site.pod.is_some()) && !site.has_known_data_dir()
            })
    }

    /// The cluster whose data it has, as far as that is known.
    pub fn cluster(&self) -> Option<u64> {
        let stored = self.host().and_then(|site| site.data).map(|ids| ids.cluster);
        stored.or(self.status.as_ref().map(|status| status.cluster_id))
    }

    /// Why it does not count as serving, such as `n2 is down`.
    pub fn absence(&self) -> String {
        let name = &self.name;
        match &self.contact {
            _ if self.is_down() => format!("{name} is down"),
            _ if self.is_displaced() => format!("another member runs in the place of {name}"),
            Contact::Closed if self.member.name.is_empty() => format!("{name} has never started"),
            Contact::Leaderless => format!("{name} has no leader"),
            Contact::Rejected(why) => format!("the state of {name} is unknown ({why})"),
            _ => format!("{name} does not respond"),
        }
    }
}

impl Evidence {
    pub fn named(&self, name: &str) -> Option<&Witness> {
        self.witnesses.iter().find(|it| it.name == name)
    }

    pub fn listed(&self) -> impl Iterator<Item = &Witness> {
        self.witnesses.iter().filter(|it| it.is_listed)
    }

    pub fn member(&self, id: u64) -> Option<&Witness> {
        self.listed().find(|it| it.member.id == id)
    }

    /// Why this former member may have writes that the cluster lacks. `force-new-cluster` removes members without a
    /// look at their data, and keeps the id of the cluster.
    pub fn forced_out(&self, former: &Witness) -> Option<String> {
        let ids = former.host()?.data.filter(|_| !former.is_listed)?;
        let forcing = self
            .listed()
            .filter_map(Witness::host)
            .find(|site| site.launch.is_set("force-new-cluster"))?;
        (Some(ids.cluster) == self.cluster_id() && self.member(ids.member).is_none()).then(|| {
            format!("{} may have the only copy of writes that {} lacked when it was started with force-new-cluster", former.name, forcing.name)
        })
    }

    pub fn at(&self, peer_urls: &[String]) -> Option<&Witness> {
        self.listed().find(|it| it.member.peer_urls == peer_urls)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Witness> {
        self.witnesses.iter().filter(|it| it.is_voter())
    }

    pub fn has_quorum(&self) -> bool {
        self.voters().any(Witness::serves)
    }

    /// Whether enough voters may be running for a quorum.
    pub fn may_have_quorum(&self) -> bool {
        let may_run = self.voters().filter(|it| !it.is_down()).count();
        self.quorum().is_none_or(|quorum| quorum.is_met_by(may_run))
    }

    /// Whether all running voters have moved. Two members connect if either of them reaches the other.
    pub fn cannot_meet(&self) -> bool {
        self.voters().filter(|voter| voter.runs()).all(|voter| voter.has_moved)
    }

    /// Whether an election or a start may change the picture within seconds.
    pub fn is_unsettled(&self) -> bool {
        self.may_have_quorum() && self.voters().any(|it| it.runs() && !it.is_down() && !it.serves())
    }

    /// Whether the members have changed since the witnesses were chosen.
    pub fn is_outdated(&self) -> bool {
        self.members.as_ref().is_some_and(|members| !self.lists(members))
    }

    /// Whether exactly these members are listed, with their peer URLs and roles.
    pub fn lists(&self, members: &[Member]) -> bool {
        let is_listed = |member: &Member| {
            self.listed().any(|Witness { member: own, .. }| {
                (own.id, &own.peer_urls, own.learner)
                    == (member.id, &member.peer_urls, member.learner)
            })
        };
        members.len() == self.listed().count() && members.iter().all(is_listed)
    }

    pub fn statuses(&self) -> impl Iterator<Item = &MemberStatus> {
        self.listed().filter(|it| !it.is_displaced()).filter_map(|it| it.status.as_ref())
    }

    /// The size of the leader's database, which a new member receives, or else the largest one.
    pub fn database_bytes(&self) -> u64 {
        let leader = self.statuses().find(|it| it.leader == it.member_id).map(|it| it.db_size);
        leader.or(self.statuses().map(|it| it.db_size).max()).unwrap_or(0).max(0) as u64
    }

    pub fn is_corrupt(&self, member: u64) -> bool {
        self.alarms.iter().flatten().any(|it| it.member == member && it.kind == "CORRUPT")
            || self.statuses().any(|status| status.reports_corrupt(member))
    }

    /// Takes the sites of a fresh inspection.
    pub fn take_sites(&mut self, sites: &[Site]) {
        for witness in self.witnesses.iter_mut().filter(|it| it.site.is_some()) {
            witness.site = sites.iter().find(|site| site.name == witness.name).cloned();
        }
    }
}
