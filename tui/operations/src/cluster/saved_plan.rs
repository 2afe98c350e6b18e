//! A plan that has begun and not ended, as it is kept on disk. With it, a later session goes on.
//!
//! Invariant: it is saved before each step begins, and a step can be repeated.

use std::path::PathBuf;

use hosts::{Member, NewHost};
use serde::{Deserialize, Serialize};

use super::Cluster;
use super::risk::RiskKind;
pub use super::saved_steps::StepId;
use crate::maintenance::member_list::Quorum;

/// After this time, the cluster may have been mended in another way.
pub const KEPT_FOR_MS: u64 = 24 * 60 * 60 * 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "super::saved_steps::StoredPlan")]
pub struct SavedPlan {
    pub title: String,
    pub unix_ms: u64,
    pub choices: Choices,
    pub steps: Vec<SavedStep>,
    /// The assumptions that the user has accepted.
    pub accepted: Vec<RiskKind>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedStep {
    pub id: StepId,
    /// How it has ended, if it has.
    pub ending: Option<Ending>,
}

impl SavedPlan {
    pub fn ending(&self, id: &StepId) -> Option<&Ending> {
        self.steps.iter().find(|step| step.id == *id)?.ending.as_ref()
    }

    /// Whether a later session is to go on with it.
    pub fn is_open(&self) -> bool {
        self.choices.is_kept() && self.steps.iter().any(|step| step.ending.is_none())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    Done(String),
    LeftOut(String),
}

/// All that the steps of a plan follow from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Choices {
    Replace(Replacement),
    /// Any other change of one member.
    Member(MemberGoal),
    Resize(Resizing),
    Roll(Rolling),
    Recover(Recovery),
}

/// What to change, and the id of the member if it is about one that exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberPlan {
    Add,
    Remove(u64),
    Promote(u64),
    /// Change its peer URLs.
    Move(u64),
}

/// The name and the peer URLs that a member is to have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub name: String,
    pub peer_urls: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberGoal {
    pub change: MemberPlan,
    /// The member as it was when the plan began; `None` for a new one.
    pub old: Option<Member>,
    pub place: Place,
    pub cluster: u64,
}

/// Members that are added on new hosts, and members that leave.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resizing {
    /// As the user has named them.
    pub hosts: Vec<String>,
    /// Each with the name of its site, or else its own.
    pub leaving: Vec<(String, Member)>,
    /// Whether all of those served when the plan began, so that fewer voters are what the user wants.
    pub is_by_choice: bool,
    pub cluster: u64,
    pub work: String,
}

/// What makes a recovery a restore, which also takes the place of a cluster that serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restoration {
    /// Without any, the members stay on their hosts.
    pub new_hosts: Vec<NewHost>,
    /// The revision of the snapshot, and the members of the cluster that it was taken from.
    pub revision: i64,
    pub origin: Vec<Member>,
}

/// A member that is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The name of its site, or else its own.
    pub name: String,
    pub old: Member,
    pub cluster: u64,
    /// The directory of the plan on the host.
    pub work: String,
    /// Whether the new member is not promoted.
    #[serde(default)]
    pub stays_learner: bool,
    /// Whether the user starts the new member.
    #[serde(default)]
    pub is_by_hand: bool,
    /// Set if the new member does not get the name and the peer URLs of the old one.
    #[serde(default)]
    pub elsewhere: Option<Place>,
    /// The ids of the other members when the plan began. None of them is the successor, whatever its name.
    #[serde(default)]
    pub others: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rolling {
    /// Name and id of each member, the leader last.
    pub order: Vec<(String, u64)>,
    /// The program or the image of an upgrade; empty until the user has named it.
    pub program: Option<String>,
    /// Its version, once it was checked.
    pub version: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovery {
    /// The members of the old cluster, by name.
    pub members: Vec<(String, Member)>,
    /// Their quorum, if the comparison has confirmed this list.
    pub quorum: Option<Quorum>,
    /// The id of the old cluster; 0 until it is known.
    pub cluster: u64,
    pub work: String,
    /// The member that the user has chosen, and the snapshot that takes the place of its data.
    pub wanted: Option<String>,
    pub snapshot: Option<PathBuf>,
    /// The first member of the new cluster, once the survivors were compared.
    pub source: Option<String>,
    /// What the comparison has found, a sentence for each member and one about the loss.
    pub findings: Vec<String>,
    /// Term and index of the newest log at the comparison. Plans of earlier releases have none.
    pub newest: Option<(u64, u64)>,
    /// The end of each log that could be read then, by the name of its member. Plans of releases before
    /// 0.4.0 have no list.
    pub log_ends: Option<Vec<(String, LogMark)>>,
    /// Whether the members were told to stop. From then on, the plan is needed whatever answers.
    pub has_begun: bool,
    /// Whether `newest` was read after the last stop.
    pub is_frozen: bool,
    /// Whether the new cluster is certain not to exist, because its request was never made. Plans of
    /// releases before 0.4.0 do not know that.
    pub is_before_founding: bool,
    /// The log entries that the source lacked at the comparison.
    pub lacks: u64,
    /// The members whose data was not seen at the comparison. Plans of release 0.2.0 have no list.
    pub absent: Option<Vec<String>>,
    /// The revision that the new cluster must exceed; 0 if its tools cannot raise it.
    pub revision: i64,
    /// What cannot be kept.
    pub losses: Vec<String>,
    /// The members whose hosts have failed the preflight, each with the cause.
    pub left_out: Vec<(String, String)>,
    /// Whether an attempt was given up after it had stopped members, which are to be started again.
    pub is_undoing: bool,
    pub restoration: Option<Restoration>,
    /// Why the snapshot may be of another cluster. It is saved among the losses.
    #[serde(skip)]
    pub doubt: Option<String>,
    /// The one that root gets in the snapshot. It is needed only until the members are stopped.
    #[serde(skip)]
    pub root_password: Option<hosts::PasswordHash>,
}

/// The last entry of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogMark {
    pub term: u64,
    pub index: u64,
    pub commit: u64,
    pub checksum: Option<u32>,
}

impl Choices {
    pub fn recovery(&self) -> Option<&Recovery> {
        match self {
            Self::Recover(recovery) => Some(recovery),
            Self::Replace(_) | Self::Member(_) | Self::Resize(_) | Self::Roll(_) => None,
        }
    }

    /// The sites that it is to make members again.
    pub fn names(&self) -> Vec<String> {
        match self {
            Self::Replace(replacement) => vec![replacement.name.clone()],
            Self::Resize(resizing) => {
                resizing.leaving.iter().map(|(name, _)| name.clone()).collect()
            }
            Self::Member(_) | Self::Roll(_) => Vec::new(),
            Self::Recover(recovery) => recovery.members.iter().map(|it| it.0.clone()).collect(),
        }
    }

    /// Whether a later session may go on with it. A recovery that was outdated is given up.
    pub fn is_kept(&self) -> bool {
        !matches!(self, Self::Recover(it) if !it.has_begun && !it.is_undoing)
    }

    /// Whether both are about the same, so that the later one takes the place of the earlier one.
    pub fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Replace(one), Self::Replace(other)) => one.name == other.name,
            (Self::Roll(one), Self::Roll(other)) => {
                one.program.is_some() == other.program.is_some()
            }
            (Self::Recover(_), Self::Recover(_)) => true,
            (Self::Resize(one), Self::Resize(other)) => {
                one.leaving == other.leaving
                    || one.hosts.iter().any(|host| other.hosts.contains(host))
            }
            (Self::Replace(one), Self::Resize(other))
            | (Self::Resize(other), Self::Replace(one)) => {
                other.leaving.iter().any(|(name, _)| *name == one.name)
            }
            (Self::Member(one), Self::Member(other)) => one.change == other.change,
            (
                Self::Replace(_)
                | Self::Member(_)
                | Self::Resize(_)
                | Self::Roll(_)
                | Self::Recover(_),
                _,
            ) => false,
        }
    }
}

impl Cluster {
    /// Whether a plan is putting a new cluster in the place of this one.
    pub fn is_recovering(&self) -> bool {
        self.saved_plans
            .iter()
            .any(|plan| matches!(&plan.choices, Choices::Recover(it) if it.has_begun))
    }

    /// Where the cluster of a recovery will respond, if that is at none of the old addresses.
    pub(super) fn url_of_new_cluster(&self) -> Option<String> {
        let recovery = self.saved_plans.iter().find_map(|plan| plan.choices.recovery())?;
        let source = self.site(recovery.source.as_ref()?)?;
        if recovery.has_begun && (source.is_spare() || source.is_configured_elsewhere()) {
            return source.configured_member().client_urls.into_iter().next();
        }
        None
    }

    /// Takes a plan's progress. One that has ended is forgotten.
    pub fn keep_plan(&mut self, plan: SavedPlan) {
        keep(&mut self.saved_plans, plan);
    }
}

pub fn keep(plans: &mut Vec<SavedPlan>, plan: SavedPlan) {
    // A recovery outdates all others.
    let is_recovery = matches!(&plan.choices, Choices::Recover(it) if it.has_begun);
    plans.retain(|other| !other.choices.is_like(&plan.choices) && !is_recovery);
    plans.extend(plan.is_open().then_some(plan));
}
