//! Plans: operations of several steps, each of which says its effect on clients first.
//!
//! Pure. A [`Runner`] gets what was polled and the answers to its requests, and says what to ask next.

mod action;
mod arguments;
mod gate;
pub mod members;
mod on_host;
mod recover;
mod roll;
mod rules;
mod runner;
mod sequence;
#[cfg(test)]
mod simulation;
mod space;
mod step;
mod verification;

use crate::cluster::saved_plan::{Choices, SavedPlan};
pub use arguments::{Argument, PlanError};
pub use gate::{Finding, Status};
pub use rules::Rule;
pub use runner::{Order, Row, Runner, State, WayOn};
pub use space::Keep;
pub use space::hashes::{MemberHash, Sameness, sameness};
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
    /// Change the members of a remote cluster.
    Members(MemberPlan),
    /// Change the nodes of a local cluster, with the same steps.
    Nodes(NodePlan),
    /// Act on the processes of the members with these names.
    Act(protocol::NodeAction, Vec<String>),
    /// Restart one member after the other.
    RollingRestart,
    /// The same, each with another program.
    Upgrade,
    /// Get a quorum back.
    Recover,
}

/// What to change, and the id of the member if it is about one that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberPlan {
    Add,
    Replace(u64),
    Remove(u64),
    Promote(u64),
    /// Change its peer URLs.
    Move(u64),
}

/// A change of the nodes with these names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodePlan {
    Replace(String),
    Add(Vec<String>),
    Remove(Vec<String>),
}

impl PlanKind {
    /// The kind whose [`Self::build`] goes on with a saved plan.
    pub fn of(saved: &SavedPlan) -> Self {
        match &saved.choices {
            Choices::Replace(replacement) => Self::Members(MemberPlan::Replace(replacement.old.id)),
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
            Self::Recover | Self::Act(..) => true,
            Self::RollingRestart | Self::Upgrade => {
                cluster.saved_plans.iter().any(|it| Self::of(it) == *self)
            }
            _ => false,
        };
        cluster.unreachable().filter(|_| !works_on_hosts)
    }

    /// The plan for the cluster as it is now.
    pub fn build(&self, seen: &Situation<'_>) -> Box<dyn Plan> {
        match self {
            Self::CompareHashes => Box::new(space::CompareHashes),
            Self::Members(kind) => Box::new(members::ChangeMembers::new(seen, kind)),
            Self::Nodes(kind) => Box::new(members::ChangeNodes(kind.clone())),
            Self::Act(action, names) => {
                Box::new(action::Act { action: *action, names: names.clone() })
            }
            Self::RollingRestart | Self::Upgrade => {
                Box::new(roll::Roll::new(seen, *self == Self::Upgrade))
            }
            Self::Recover => Box::new(recover::Recover::new(seen)),
            _ => Box::new(space::Space::new(seen, self.clone())),
        }
    }
}
