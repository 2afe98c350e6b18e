//! How a saved plan names its steps.
//!
//! Invariant: an id keeps its name and its meaning in all later releases. Releases before 0.4.0 saved the
//! steps by position, and their order is frozen here.

use serde::{Deserialize, Serialize};

use super::risk::RiskKind;
use super::saved_plan::{Choices, Ending, SavedPlan, SavedStep};

/// Unique among the steps of a plan that is saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepId {
    Act,
    MoveLeader,
    ReadHost,
    HandOver,
    Remove,
    Forget,
    MoveAside,
    AddLearner,
    /// The first start of a new member, by the plan or by the user.
    Join,
    Promote,
    TestRead,
    UpdatePeerUrls,
    CheckProgram,
    Snapshot,
    /// The restart or the upgrade of the member with this id, and its two parts.
    Turn(u64),
    Restart,
    CatchUp,
    StartStopped,
    Compare,
    Prepare,
    StopAll,
    Copy,
    NewCluster,
    Rejoin(String),
    Survey,
    StartUtilities,
    HoldPod,
    /// These are about the site with this name.
    CheckHost(String),
    ClearHost(String),
    Add(String),
    Leave(String),
    Retire(String),
    ReleasePod(String),
    UpdateContext,
    Sign,
    InstallCertificates(String),
    InstallOwnCertificate,
    ProveCertificates,
    Compact,
    Defragment(u64),
    CompareHashes,
    Disarm,
    TestWrites,
    HasRoom,
    Verification,
}

/// Its name, and after a colon the member or host that it is about.
impl std::fmt::Display for StepId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let saved = serde_json::json!(self);
        let Some((name, subject)) = saved.as_object().and_then(|fields| fields.iter().next())
        else {
            return f.write_str(saved.as_str().unwrap_or_default());
        };
        match subject.as_u64() {
            Some(member) => write!(f, "{name}:{member:x}"),
            None => write!(f, "{name}:{}", subject.as_str().unwrap_or_default()),
        }
    }
}

/// A plan as any release has written it.
#[derive(Deserialize)]
pub(super) struct StoredPlan {
    title: String,
    unix_ms: u64,
    choices: Choices,
    steps: StoredSteps,
    #[serde(default)]
    accepted: Vec<RiskKind>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum StoredSteps {
    ById(Vec<SavedStep>),
    ByPosition(Vec<Option<Ending>>),
}

/// The steps before the verification, as the releases 0.2.0 and 0.3.0 had them.
fn ids_by_position(choices: &Choices) -> Vec<StepId> {
    use StepId::*;
    let mut ids = Vec::new();
    match choices {
        Choices::Replace(replacement) => {
            ids.extend([ReadHost, HandOver, Remove, MoveAside, AddLearner, Join]);
            if !replacement.stays_learner {
                ids.extend([Promote, TestRead]);
            }
        }
        Choices::Roll(rolling) => {
            if rolling.program.is_some() {
                ids.extend([CheckProgram, Snapshot]);
            }
            ids.extend(rolling.order.iter().map(|(_, id)| Turn(*id)));
        }
        Choices::Recover(recovery) => {
            ids.extend([StartStopped, Compare, Prepare, StopAll, Copy, NewCluster]);
            ids.extend(recovery.members.iter().map(|(name, _)| Rejoin(name.clone())));
        }
        Choices::Member(_) | Choices::Resize(_) => {}
    }
    ids
}

impl From<StoredPlan> for SavedPlan {
    fn from(stored: StoredPlan) -> Self {
        let StoredPlan { title, unix_ms, choices, steps, accepted } = stored;
        let steps = match steps {
            StoredSteps::ById(steps) => steps,
            StoredSteps::ByPosition(endings) => ids_by_position(&choices)
                .into_iter()
                .zip(endings)
                .chain([(StepId::Verification, None)])
                .map(|(id, ending)| SavedStep { id, ending })
                .collect(),
        };
        Self { title, unix_ms, choices, steps, accepted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_one_word_with_its_member() {
        let ids = [StepId::StopAll, StepId::Rejoin("cp2".into()), StepId::Defragment(255)];
        assert_eq!(ids.map(|id| id.to_string()), ["stop-all", "rejoin:cp2", "defragment:ff"]);
    }
}
