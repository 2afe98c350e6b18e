//! Plans: operations of several steps, each of which says its effect on clients first.
//!
//! Pure. A [`Runner`] gets what was polled and the answers to its requests, and says what to ask next.

pub mod members;
mod runner;
mod space;
mod step;

pub use runner::{Order, Row, Runner, State};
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

impl PlanKind {
    /// The plan for the cluster as it is now.
    pub fn build(&self, seen: &Situation<'_>) -> Box<dyn Plan> {
        match self {
            Self::CompareHashes => Box::new(space::CompareHashes),
            Self::Members(kind) => Box::new(members::ChangeMembers::new(seen, kind)),
            _ => Box::new(space::Space::new(seen, self.clone())),
        }
    }
}
