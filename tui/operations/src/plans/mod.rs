//! Plans: operations of several steps, each of which says its effect on clients first.
//!
//! Pure. A [`Driver`] gets what was polled and the answers to its requests, and says what to do next.

mod action;
mod arguments;
mod driver;
mod gate;
pub mod members;
mod on_host;
mod pods;
mod preflight;
mod recover;
mod renew;
mod roll;
mod rules;
mod runner;
mod sequence;
#[cfg(test)]
mod simulation;
mod space;
mod step;
mod survey;
mod verification;

pub use crate::cluster::saved_plan::MemberPlan;
use crate::cluster::saved_plan::{Choices, SavedPlan};
pub use arguments::{Argument, PlanError};
pub use driver::{Consent, Driver, Mode, Order, Prompt};
pub(crate) use pods::READY_WITHIN_MS;
pub use preflight::{Finding, Status};
pub use rules::Rule;
pub use runner::{Row, Runner, State, WayOn};
pub use space::Keep;
pub use space::hashes::{MemberHash, Sameness, sameness};
use space::{Space, SpaceKind};
pub use step::{Check, Plan, Situation, Step};

/// Which plan to open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlanKind {
    /// Compact, defragment every member, clear the alarms.
    FreeSpace,
    /// Remove history only: up to this revision, or as much as the user chooses.
    Compact(Option<i64>),
    /// Defragment the member with this id.
    Defragment(u64),
    /// Clear the NOSPACE alarms.
    Disarm,
    /// Compare the data of all members.
    CompareHashes,
    /// Replace the member of a remote cluster that has or had this id.
    Replace(u64),
    /// Change its members in another way.
    Members(MemberPlan),
    /// Change the nodes of a local cluster, with the same steps.
    Nodes(NodePlan),
    /// Act on the processes of the members with these names.
    Act(protocol::NodeAction, Vec<String>),
    /// Make the member with this id the leader.
    MoveLeader(u64),
    /// Restart one member after the other.
    RollingRestart,
    /// The same, each with another program.
    Upgrade,
    /// Get a quorum back.
    Recover,
    /// Add members on these hosts, and remove those with these ids.
    Resize { hosts: Vec<String>, leaving: Vec<u64> },
    /// Put a snapshot in the place of the cluster: on these hosts, or else on its own.
    Restore { backup: crate::session::Backup, hosts: Vec<String> },
    /// Give the member list the peer URLs that members have moved to.
    Readdress,
    /// Sign the members' certificates again.
    Renew(Box<crate::request::Renewal>, crate::session::CaFiles),
}

/// A change of the nodes with these names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodePlan {
    Replace(String),
    Add(Vec<String>),
    Remove(Vec<String>),
}

#[deny(clippy::wildcard_enum_match_arm)]
impl PlanKind {
    /// The kind whose [`Self::build`] goes on with a saved plan.
    pub fn of(saved: &SavedPlan) -> Self {
        match &saved.choices {
            Choices::Replace(replacement) => Self::Replace(replacement.old.id),
            Choices::Member(goal) => Self::Members(goal.change.clone()),
            Choices::Resize(goal) => Self::Resize {
                hosts: goal.hosts.clone(),
                leaving: goal.leaving.iter().map(|(_, old)| old.id).collect(),
            },
            Choices::Roll(rolling) if rolling.program.is_some() => Self::Upgrade,
            Choices::Roll(_) => Self::RollingRestart,
            Choices::Recover(_) => Self::Recover,
        }
    }

    /// Why no member responds, if the plan needs one. An interrupted restart may have stopped the only one.
    pub fn obstacle<'a>(
        &self,
        cluster: &'a crate::cluster::Cluster,
    ) -> Option<&'a client::Failure> {
        let works_on_hosts = match self {
            Self::Recover | Self::Restore { .. } | Self::Renew(..) | Self::Act(..) => true,
            Self::RollingRestart | Self::Upgrade => {
                cluster.saved_plans.iter().any(|it| Self::of(it) == *self)
            }
            Self::FreeSpace
            | Self::Compact(_)
            | Self::Defragment(_)
            | Self::Disarm
            | Self::CompareHashes
            | Self::Replace(_)
            | Self::Members(_)
            | Self::Nodes(_)
            | Self::Readdress
            | Self::Resize { .. }
            | Self::MoveLeader(_) => false,
        };
        if works_on_hosts { None } else { cluster.unreachable() }
    }

    /// The plan for the cluster as it is now.
    pub fn build(&self, seen: &Situation<'_>) -> Box<dyn Plan> {
        match self {
            Self::CompareHashes => Box::new(space::CompareHashes),
            Self::Members(kind) => Box::new(members::ChangeMember::new(seen, kind.clone())),
            Self::Replace(id) => Box::new(members::Replace::new(seen, *id)),
            Self::Nodes(kind) => Box::new(members::ChangeNodes(kind.clone())),
            Self::Act(action, names) => {
                Box::new(action::Act { action: *action, names: names.clone() })
            }
            Self::RollingRestart | Self::Upgrade => {
                Box::new(roll::Roll::new(seen, *self == Self::Upgrade))
            }
            Self::Recover => Box::new(recover::Recover::new(seen)),
            Self::Resize { hosts, leaving } => Box::new(members::Resize::new(seen, hosts, leaving)),
            Self::Restore { backup, hosts } => Box::new(recover::Restore::new(seen, backup, hosts)),
            Self::Renew(options, files) => Box::new(renew::Renew::new(seen, options, files)),
            Self::Readdress => Box::new(members::Readdress::new(seen)),
            Self::MoveLeader(id) => Box::new(members::MoveLeader(*id)),
            Self::FreeSpace => Box::new(Space::new(seen, SpaceKind::FreeSpace)),
            Self::Compact(revision) => Box::new(Space::new(seen, SpaceKind::Compact(*revision))),
            Self::Defragment(id) => Box::new(Space::new(seen, SpaceKind::Defragment(*id))),
            Self::Disarm => Box::new(Space::new(seen, SpaceKind::Disarm)),
        }
    }
}
