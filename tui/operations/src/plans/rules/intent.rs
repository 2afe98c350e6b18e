//! What a step declares that it will do: the requests that this covers, what it needs of a host, and
//! what it leaves behind.
//!
//! Invariant: the runner sends no disruptive request that no intent of the running step covers.

#![deny(clippy::wildcard_enum_match_arm)]

use client::members::Member;
use etcd_facts::{Behaviour, Version};
use hosts::{Need, NewHost, PodTask, Process, StartKind, Task};
use protocol::NodeAction;

use crate::cluster::saved_plan::{Recovery, Replacement};
use crate::maintenance::member_list::ListSource;
use crate::maintenance::{Contact, Evidence, Maintenance, MemberChange, Witness};

/// Members are given by the names of their sites or by their ids, and new ones by their peer URLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    Act(Vec<String>, NodeAction),
    Upgrade {
        name: String,
        program: String,
        version: String,
    },
    Pod(String, PodChange),
    /// The user restarts it.
    RestartByHand(u64),
    /// Move leadership away from a member that is about to stop.
    MoveLeader,
    MakeLeader(u64),
    Compact(i64),
    Defragment(u64),
    Relocate(u64, Vec<String>),
    Remove(u64),
    /// Stop a former member for good, and move its data aside.
    Forget(String),
    /// Stop what runs on a new host, and move its data aside.
    ClearHost(NewHost),
    MoveAside(Replacement),
    Add {
        peer_urls: Vec<String>,
        /// Whether it takes the place of a healthy member, and the user starts it.
        follows_healthy: bool,
    },
    Join(String),
    Promote(Vec<String>),
    /// Put the files of a recovery or a certificate on a host.
    Prepare(String),
    /// Stop the members of a cluster that has lost its quorum, or that is restored.
    Dissolve(Recovery),
    /// Start the cluster that takes its place.
    Found(Recovery),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodChange {
    /// Stop the pod of a member that is about to be removed.
    Hold,
    /// Delete the pod of a member that a plan has rebuilt.
    Release,
}

impl Intent {
    pub fn covers(&self, request: &Maintenance) -> bool {
        use Maintenance::{Host, Members};
        match (self, request) {
            (Self::Act(names, own), Maintenance::Act(asked, action)) => {
                (names, own) == (asked, action)
            }
            (Self::Act(names, own), Host(name, Task::Act(action))) => {
                names.contains(name) && own == action
            }
            (Self::Act(names, NodeAction::Restart), Host(name, Task::Pod(PodTask::Evict))) => {
                names.contains(name)
            }
            (Self::Upgrade { name: own, .. }, Host(name, Task::Upgrade(_)))
            | (Self::Pod(own, PodChange::Hold), Host(name, Task::Act(NodeAction::Stop)))
            | (Self::Pod(own, PodChange::Release), Host(name, Task::Pod(PodTask::Release)))
            | (Self::Forget(own), Host(name, Task::Forget | Task::MoveAside { .. }))
            | (Self::ClearHost(NewHost { site: own, .. }), Host(name, Task::MoveAside { .. }))
            | (
                Self::MoveAside(Replacement { name: own, .. }),
                Host(name, Task::MoveAside { .. }),
            )
            | (Self::Join(own), Host(name, Task::Join { .. }))
            | (
                Self::Prepare(own),
                Host(
                    name,
                    Task::Prepare { .. } | Task::Copy { .. } | Task::InstallCertificate { .. },
                ),
            )
            | (
                Self::Found(Recovery { source: Some(own), .. }),
                Host(name, Task::NewCluster { .. }),
            ) => own == name,
            (Self::Relocate(own, _), Members(MemberChange::SetPeerUrls { member, .. }))
            | (Self::Remove(own), Members(MemberChange::Remove { member })) => own == member,
            (Self::MakeLeader(own), Maintenance::MoveLeader { target, .. }) => own == target,
            (
                Self::Add { peer_urls: own, .. },
                Members(MemberChange::AddLearner { peer_urls, .. }),
            ) => own == peer_urls,
            (Self::MoveLeader, Maintenance::MoveLeader { .. })
            | (Self::Compact(_), Maintenance::Compact { .. })
            | (Self::Defragment(_), Maintenance::Defragment { .. })
            | (Self::Promote(_), Members(MemberChange::Promote { .. }))
            | (Self::Dissolve(_), Host(_, Task::Act(NodeAction::Stop))) => true,
            (
                Self::Act(..)
                | Self::Upgrade { .. }
                | Self::RestartByHand(_)
                | Self::Pod(..)
                | Self::MoveLeader
                | Self::MakeLeader(_)
                | Self::Compact(_)
                | Self::Defragment(_)
                | Self::Relocate(..)
                | Self::Remove(_)
                | Self::Forget(_)
                | Self::ClearHost(_)
                | Self::MoveAside(_)
                | Self::Add { .. }
                | Self::Join(_)
                | Self::Promote(_)
                | Self::Prepare(_)
                | Self::Dissolve(_)
                | Self::Found(_),
                _,
            ) => false,
        }
    }

    /// Whether it takes something from the cluster, if only for a moment.
    pub fn disturbs(&self) -> bool {
        match self {
            Self::MoveLeader | Self::MakeLeader(_) | Self::Prepare(_) => false,
            Self::Act(_, action) => !matches!(action, NodeAction::Start | NodeAction::Resume),
            Self::Upgrade { .. }
            | Self::RestartByHand(_)
            | Self::Pod(..)
            | Self::Compact(_)
            | Self::Defragment(_)
            | Self::Relocate(..)
            | Self::Remove(_)
            | Self::Forget(_)
            | Self::ClearHost(_)
            | Self::MoveAside(_)
            | Self::Add { .. }
            | Self::Join(_)
            | Self::Promote(_)
            | Self::Dissolve(_)
            | Self::Found(_) => true,
        }
    }

    /// Whether stopping the plan after it would leave the cluster worse than going on. `is_done` tells
    /// whether its step has ended.
    pub fn has_committed(&self, is_done: bool) -> bool {
        match self {
            Self::Dissolve(recovery) => recovery.has_begun,
            Self::Remove(_) | Self::MoveAside(_) | Self::Add { .. } | Self::Found(_) => is_done,
            Self::Act(..)
            | Self::Upgrade { .. }
            | Self::RestartByHand(_)
            | Self::Pod(..)
            | Self::MoveLeader
            | Self::MakeLeader(_)
            | Self::Compact(_)
            | Self::Defragment(_)
            | Self::Relocate(..)
            | Self::Forget(_)
            | Self::ClearHost(_)
            | Self::Join(_)
            | Self::Promote(_)
            | Self::Prepare(_) => false,
        }
    }

    /// Whether a member is still to get a copy of the leader's data.
    pub fn copies_data(&self, evidence: &Evidence) -> bool {
        match self {
            Self::Add { .. } => true,
            Self::Join(name) => {
                evidence.named(name).is_none_or(|new| new.contact != Contact::Learner)
            }
            Self::Act(..)
            | Self::Upgrade { .. }
            | Self::RestartByHand(_)
            | Self::Pod(..)
            | Self::MoveLeader
            | Self::MakeLeader(_)
            | Self::Compact(_)
            | Self::Defragment(_)
            | Self::Relocate(..)
            | Self::Remove(_)
            | Self::Forget(_)
            | Self::ClearHost(_)
            | Self::MoveAside(_)
            | Self::Promote(_)
            | Self::Prepare(_)
            | Self::Dissolve(_)
            | Self::Found(_) => false,
        }
    }

    /// The working member whose next start is left to the user, and so cannot be tried.
    pub fn started_by_hand<'a>(&self, evidence: &'a Evidence) -> Option<&'a Witness> {
        match self {
            Self::RestartByHand(id) => evidence.member(*id),
            Self::Add { peer_urls, follows_healthy: true } => evidence.at(peer_urls),
            Self::Act(..)
            | Self::Pod(..)
            | Self::Upgrade { .. }
            | Self::MoveLeader
            | Self::MakeLeader(_)
            | Self::Compact(_)
            | Self::Defragment(_)
            | Self::Relocate(..)
            | Self::Remove(_)
            | Self::Forget(_)
            | Self::ClearHost(_)
            | Self::MoveAside(_)
            | Self::Add { .. }
            | Self::Join(_)
            | Self::Promote(_)
            | Self::Prepare(_)
            | Self::Dissolve(_)
            | Self::Found(_) => None,
        }
    }

    /// The trials that must show that a working member returns, before this takes it down.
    pub fn trials(&self, evidence: &Evidence) -> Vec<(String, Need)> {
        let (name, start) = match self {
            Self::Act(names, NodeAction::Restart) => (names.first(), StartKind::Restart),
            Self::Upgrade { name, program, .. } => {
                (Some(name), StartKind::Upgrade(program.clone()))
            }
            Self::MoveAside(it) if !it.has_successor(evidence) => (Some(&it.name), StartKind::Join),
            Self::Act(..)
            | Self::RestartByHand(_)
            | Self::Pod(..)
            | Self::MoveLeader
            | Self::MakeLeader(_)
            | Self::Compact(_)
            | Self::Defragment(_)
            | Self::Relocate(..)
            | Self::Remove(_)
            | Self::Forget(_)
            | Self::ClearHost(_)
            | Self::MoveAside(_)
            | Self::Add { .. }
            | Self::Join(_)
            | Self::Promote(_)
            | Self::Prepare(_)
            | Self::Dissolve(_)
            | Self::Found(_) => return Vec::new(),
        };
        let working = || evidence.listed().filter(|it| it.contact >= Contact::Learner);
        // A process that refuses this client may still vote.
        let may_work = |member: &&Witness| match member.contact {
            Contact::Serves | Contact::Learner => true,
            Contact::Closed | Contact::Rejected(_) => {
                member.runs() && !member.is_down() && evidence.has_quorum()
            }
            Contact::Silent | Contact::Leaderless => false,
        };
        let Some(member) = evidence.listed().filter(may_work).find(|it| Some(&it.name) == name)
        else {
            return Vec::new();
        };
        // The checks of `Need::Start` and of the utility pod take their place.
        if member.pod().is_some() {
            return Vec::new();
        }
        let peers = super::names(working().filter(|it| it.name != member.name));
        let mut needs = vec![Need::TrialStart(start)];
        let has_tls = |it: &Witness| it.member.peer_urls.iter().any(|url| url.starts_with("https"));
        if !peers.is_empty() && working().any(has_tls) {
            needs.push(Need::PeerConnections { peers });
        }
        needs.into_iter().map(|need| (member.name.clone(), need)).collect()
    }

    /// The checks of the pods that an action other than a restart deletes.
    pub fn pod_checks(&self, evidence: &Evidence) -> Vec<(String, Need)> {
        let Self::Act(names, action) = self else { return Vec::new() };
        let is_due = |member: &&Witness| {
            *action != NodeAction::Restart && super::pods::deletes(member, *action)
        };
        let members = names.iter().filter_map(|name| evidence.named(name));
        members.filter(is_due).map(|member| (member.name.clone(), Need::Start)).collect()
    }

    /// The member whose host is to be checked, and for what. `is_next` if no other step comes before.
    pub fn need(&self, evidence: &Evidence, is_next: bool) -> Option<(String, Need)> {
        let (witness, need) = match self {
            Self::Act(names, NodeAction::Restart) => (evidence.named(names.first()?)?, Need::Start),
            Self::Upgrade { name, program, version } => {
                let witness = evidence.named(name)?;
                let drops_v2 =
                    witness.version().zip(Version::parse(version)).is_some_and(|(old, new)| {
                        !old.has(Behaviour::HasNoV2Api) && new.has(Behaviour::HasNoV2Api)
                    });
                (witness, Need::Upgrade { program: program.clone(), drops_v2 })
            }
            // The size is known only after the compaction.
            Self::Defragment(id) if is_next => {
                let witness = evidence.member(*id)?;
                (
                    witness,
                    Need::Defragment {
                        bytes: witness.status.as_ref()?.in_use_at_most().max(0) as u64,
                    },
                )
            }
            Self::MoveAside(it) if !it.is_vacated(evidence) => {
                (evidence.named(&it.name)?, Need::Rebuild { bytes: evidence.database_bytes() })
            }
            Self::Found(it) if !it.has_begun => {
                let witness = evidence.named(it.source.as_ref()?)?;
                witness.host().filter(|site| site.rebuild_refusal().is_none())?;
                (witness, Need::NewCluster { snapshot: it.snapshot.clone() })
            }
            Self::Act(..)
            | Self::RestartByHand(_)
            | Self::Pod(..)
            | Self::MoveLeader
            | Self::MakeLeader(_)
            | Self::Compact(_)
            | Self::Defragment(_)
            | Self::Relocate(..)
            | Self::Remove(_)
            | Self::Forget(_)
            | Self::ClearHost(_)
            | Self::MoveAside(_)
            | Self::Add { .. }
            | Self::Join(_)
            | Self::Promote(_)
            | Self::Prepare(_)
            | Self::Dissolve(_)
            | Self::Found(_) => return None,
        };
        let is_checked = witness.host()?.has_known_data_dir()
            || matches!(need, Need::Upgrade { .. })
            || need == Need::Start && witness.pod().is_some();
        is_checked.then(|| (witness.name.clone(), need))
    }

    /// Changes the evidence into what it would be after a success.
    pub fn project(&self, evidence: &mut Evidence) {
        if let Self::Found(_) = self {
            evidence.source = ListSource::Member;
        }
        if let Self::Add { peer_urls: urls, .. } = self
            && evidence.at(urls).is_none()
        {
            add_learner(evidence, urls);
        }
        for it in &mut evidence.witnesses {
            match self {
                Self::Act(names, NodeAction::Restart) if names.contains(&it.name) => run(it),
                Self::Upgrade { name, .. } if *name == it.name => run(it),
                Self::RestartByHand(id) if *id == it.member.id => run(it),
                Self::Join(name) if *name == it.name => run(it),
                Self::Add { peer_urls: urls, .. }
                    if it.is_listed && it.member.learner && it.member.peer_urls == *urls =>
                {
                    run(it)
                }
                Self::Remove(id) if *id == it.member.id => {
                    (it.is_listed, it.contact) = (false, Contact::Closed)
                }
                Self::Promote(urls) if it.is_listed && it.member.peer_urls == *urls => {
                    it.member.learner = false;
                    run(it);
                }
                Self::ClearHost(new) if new.site == it.name => {
                    (it.contact, it.status) = (Contact::Closed, None);
                    it.site.iter_mut().for_each(|site| (site.process, site.data) = (None, None));
                }
                Self::Dissolve(_) => {
                    it.contact = Contact::Closed;
                    it.site.iter_mut().for_each(|site| site.process = None);
                }
                Self::Found(recovery) if recovery.source.as_ref() == Some(&it.name) => {
                    it.is_listed = true;
                    run(it);
                }
                Self::Found(_) => it.is_listed = false,
                Self::Act(..)
                | Self::Upgrade { .. }
                | Self::RestartByHand(_)
                | Self::Pod(..)
                | Self::MoveLeader
                | Self::MakeLeader(_)
                | Self::Compact(_)
                | Self::Defragment(_)
                | Self::Relocate(..)
                | Self::Remove(_)
                | Self::Forget(_)
                | Self::ClearHost(_)
                | Self::MoveAside(_)
                | Self::Add { .. }
                | Self::Join(_)
                | Self::Promote(_)
                | Self::Prepare(_) => {}
            }
        }
    }
}

fn add_learner(evidence: &mut Evidence, urls: &[String]) {
    let at = evidence.witnesses.iter().position(|witness| {
        let configured = witness.host().map(|site| site.configured_member().peer_urls);
        configured.as_ref().unwrap_or(&witness.member.peer_urls) == urls
    });
    let former = at.map(|at| evidence.witnesses.remove(at)).unwrap_or_default();
    let member = Member { peer_urls: urls.to_vec(), learner: true, ..Member::default() };
    evidence.witnesses.push(Witness {
        member,
        is_listed: true,
        contact: Contact::Learner,
        ..former
    });
}

fn run(witness: &mut Witness) {
    witness.contact = if witness.member.learner { Contact::Learner } else { Contact::Serves };
    witness.site.iter_mut().for_each(|site| site.process = Some(Process::default()));
    witness
        .status
        .iter_mut()
        .for_each(|it| (it.member_id, it.leader) = (witness.member.id, it.leader.max(1)));
}

impl Replacement {
    /// Whether the new member has been added.
    pub(super) fn has_successor(&self, evidence: &Evidence) -> bool {
        evidence.at(&self.old.peer_urls).is_some_and(|it| it.member.id != self.old.id)
    }

    /// Whether nothing is left to move aside. A host that was down while the new member was added may
    /// return with the old data.
    pub(super) fn is_vacated(&self, evidence: &Evidence) -> bool {
        let successor = evidence.at(&self.old.peer_urls).filter(|new| new.member.id != self.old.id);
        successor.is_some_and(|new| !has_other_data(&new.member, new.host()))
    }
}

/// Whether a learner's host has the data of another member.
pub fn has_other_data(member: &Member, site: Option<&hosts::Site>) -> bool {
    member.learner && site.and_then(|site| site.data).is_some_and(|ids| ids.member != member.id)
}
