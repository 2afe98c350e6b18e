//! What a step declares that it will do: the requests that this covers, what it needs of a host, and
//! what it leaves behind.
//!
//! Invariant: the runner sends no disruptive request that no intent of the running step covers.

use client::members::Member;
use hosts::{Need, Process, StartKind, Task};
use protocol::NodeAction;

use super::versions::Version;
use crate::cluster::saved_plan::{Recovery, Replacement};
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
    /// The user restarts it.
    RestartByHand(u64),
    MoveLeader,
    Compact(i64),
    Defragment(u64),
    Relocate(u64, Vec<String>),
    Remove(u64),
    /// Take a former member out of its local cluster.
    Forget(String),
    MoveAside(Replacement),
    Add(Vec<String>),
    Join(String),
    Promote(Vec<String>),
    /// Put the files of a recovery on a host.
    Prepare(String),
    /// Stop the members of a cluster that has lost its quorum.
    Dissolve(Recovery),
    /// Start the cluster that takes its place.
    Found(Recovery),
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
            (Self::Upgrade { name: own, .. }, Host(name, Task::Upgrade(_)))
            | (Self::Forget(own), Host(name, Task::Forget))
            | (
                Self::MoveAside(Replacement { name: own, .. }),
                Host(name, Task::MoveAside { .. }),
            )
            | (Self::Join(own), Host(name, Task::Join { .. }))
            | (Self::Prepare(own), Host(name, Task::Prepare { .. } | Task::Copy { .. }))
            | (
                Self::Found(Recovery { source: Some(own), .. }),
                Host(name, Task::NewCluster { .. }),
            ) => own == name,
            (Self::Relocate(own, _), Members(MemberChange::SetPeerUrls { member, .. }))
            | (Self::Remove(own), Members(MemberChange::Remove { member })) => own == member,
            (Self::Add(own), Members(MemberChange::AddLearner { peer_urls, .. })) => {
                own == peer_urls
            }
            (Self::MoveLeader, Maintenance::MoveLeader { .. })
            | (Self::Compact(_), Maintenance::Compact { .. })
            | (Self::Defragment(_), Maintenance::Defragment { .. })
            | (Self::Promote(_), Members(MemberChange::Promote { .. }))
            | (Self::Dissolve(_), Host(_, Task::Act(NodeAction::Stop))) => true,
            _ => false,
        }
    }

    /// Whether it takes something from the cluster, if only for a moment.
    pub fn disturbs(&self) -> bool {
        !matches!(
            self,
            Self::MoveLeader
                | Self::Prepare(_)
                | Self::Act(_, NodeAction::Start | NodeAction::Resume)
        )
    }

    /// Whether stopping the plan after it would leave the cluster worse than going on.
    pub fn commits(&self) -> bool {
        matches!(
            self,
            Self::Remove(_)
                | Self::MoveAside(_)
                | Self::Add(_)
                | Self::Dissolve(_)
                | Self::Found(_)
        )
    }

    /// The trials that must show that a working member returns, before this takes it down.
    pub fn trials(&self, evidence: &Evidence) -> Vec<(String, Need)> {
        let (name, start) = match self {
            Self::Act(names, NodeAction::Restart) => (names.first(), StartKind::Restart),
            Self::Upgrade { name, program, .. } => {
                (Some(name), StartKind::Upgrade(program.clone()))
            }
            Self::MoveAside(it) if !it.has_successor(evidence) => (Some(&it.name), StartKind::Join),
            _ => return Vec::new(),
        };
        let working = || evidence.listed().filter(|it| it.contact >= Contact::Learner);
        let Some(member) = working().find(|it| Some(&it.name) == name) else { return Vec::new() };
        let peers = super::names(working().filter(|it| it.name != member.name));
        let mut needs = vec![Need::TrialStart(start)];
        let has_tls = |it: &Witness| it.member.peer_urls.iter().any(|url| url.starts_with("https"));
        if !peers.is_empty() && working().any(has_tls) {
            needs.push(Need::PeerConnections { peers });
        }
        needs.into_iter().map(|need| (member.name.clone(), need)).collect()
    }

    /// The member whose host is to be checked, and for what. `is_next` if no other step comes before.
    pub fn need(&self, evidence: &Evidence, is_next: bool) -> Option<(String, Need)> {
        let (witness, need) = match self {
            Self::Act(names, NodeAction::Restart) => (evidence.named(names.first()?)?, Need::Start),
            Self::Upgrade { name, program, version } => {
                let witness = evidence.named(name)?;
                let minors = Version::of(witness)
                    .zip(Version::parse(version))
                    .map(|(old, new)| (old.minor, new.minor));
                (
                    witness,
                    Need::Upgrade {
                        program: program.clone(),
                        drops_v2: minors == Some(((3, 5), (3, 6))),
                    },
                )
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
            Self::MoveAside(it) if !it.has_successor(evidence) => {
                (evidence.named(&it.name)?, Need::Rebuild { bytes: evidence.database_bytes() })
            }
            Self::Found(it) if !it.has_begun => {
                let witness = evidence.named(it.source.as_ref()?)?;
                witness.host().filter(|site| site.rebuild_refusal().is_none())?;
                (witness, Need::NewCluster { snapshot: it.snapshot.clone() })
            }
            _ => return None,
        };
        let is_checked =
            witness.host()?.has_known_data_dir() || matches!(need, Need::Upgrade { .. });
        is_checked.then(|| (witness.name.clone(), need))
    }

    /// Changes the evidence into what it would be after a success.
    pub fn project(&self, evidence: &mut Evidence) {
        if let Self::Add(urls) = self
            && evidence.at(urls).is_none()
        {
            let at = evidence.witnesses.iter().position(|it| it.member.peer_urls == *urls);
            let former = at.map(|at| evidence.witnesses.remove(at)).unwrap_or_default();
            let member = Member { peer_urls: urls.clone(), learner: true, ..Member::default() };
            evidence.witnesses.push(Witness {
                member,
                is_listed: true,
                contact: Contact::Learner,
                ..former
            });
        }
        for it in &mut evidence.witnesses {
            match self {
                Self::Act(names, NodeAction::Restart) if names.contains(&it.name) => run(it),
                Self::Upgrade { name, .. } if *name == it.name => run(it),
                Self::RestartByHand(id) if *id == it.member.id => run(it),
                Self::Join(name) if *name == it.name => run(it),
                Self::Add(urls)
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
                Self::Dissolve(_) => {
                    it.contact = Contact::Closed;
                    it.site.iter_mut().for_each(|site| site.process = None);
                }
                Self::Found(recovery) if recovery.source.as_ref() == Some(&it.name) => run(it),
                Self::Found(_) => it.is_listed = false,
                _ => {}
            }
        }
    }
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
}
