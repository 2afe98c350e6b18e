//! A fault with its remedy.
//!
//! Invariant: a text names no key of the terminal UI, and only a manual step has placeholders.

use serde::Serialize;

use crate::maintenance::Witness;
use crate::request::{PlanRequest, Restoration, member_word};

/// Scripts read these names, so they stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    NoRoute,
    NoAccess,
    RefusesTokens,
    SecondCluster,
    OtherCluster,
    OtherData,
    DiskFull,
    CertificateExpired,
    CertificateExpiring,
    CertificateLacksName,
    CertificateUnusable,
    UnfinishedPlan,
    Stopped,
    Paused,
    DoesNotStart,
    PodNotRunning,
    ClaimDeleted,
    QuorumLost,
    AllDataLost,
    AddressChanged,
    Network,
    HostDown,
    DataLost,
    DataDamaged,
    DataDiffers,
    FailedJoin,
    Learner,
    NoSpace,
    QuotaTooSmall,
    StaleAlarm,
    TooFewVoters,
    Lag,
    /// Requests suffer, and the cause is unexplained.
    Slow,
    SlowDisk,
    Maintenance,
    SlowLink,
    CpuShortage,
    MemoryShortage,
    FileDescriptors,
    Restarts,
    Elections,
    HeavyClient,
    MixedVersions,
    MemberListsDiffer,
    Backup,
    /// A fact that a check needs could not be had.
    NotChecked,
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub cause: Cause,
    /// The names of the members that it is about.
    pub members: Vec<String>,
    pub why: String,
    pub remedy: Remedy,
    /// The copies of the data, if they differ.
    pub sides: Vec<health::sides::Side>,
    /// The ways that a manual step leaves to the operator, as far as this program can go them.
    pub choices: Vec<Choice>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// What it achieves, and the requests in their order.
    Run(String, Vec<PlanRequest>),
    /// Name other hosts of the same cluster, or another login.
    ChangeConnection,
    /// Let the cluster that responds take the place of the remembered one.
    AcceptCluster,
    /// Make this member the leader.
    MoveLeader(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    Run(PlanRequest),
    /// What only the operator can do, and the repair that follows it.
    Manual(String, Option<PlanRequest>),
}

impl Cause {
    pub fn repaired_by(self, members: &[String], why: String, repair: PlanRequest) -> Fault {
        Fault {
            cause: self,
            members: members.to_vec(),
            why,
            remedy: Remedy::Run(repair),
            sides: Vec::new(),
            choices: Vec::new(),
        }
    }

    pub fn by_hand(
        self,
        members: &[String],
        why: String,
        step: &str,
        then: Option<PlanRequest>,
    ) -> Fault {
        Fault {
            cause: self,
            members: members.to_vec(),
            why,
            remedy: Remedy::Manual(step.to_owned(), then),
            sides: Vec::new(),
            choices: Vec::new(),
        }
    }
}

impl Fault {
    pub(super) fn or(mut self, choice: Choice) -> Self {
        self.choices.push(choice);
        self
    }

    /// For a cluster none of whose hosts can be reached.
    pub fn without_route(why: String, file: Option<std::path::PathBuf>) -> Self {
        let restore = PlanRequest::restore(file.clone());
        let step = format!(
            "check your network and your ssh or kubectl. If other members' hosts respond, or the addresses have changed, name the hosts with --ssh, or save them with `context add --same-cluster`. If all are gone for good, install etcd on new hosts, and run `{restore} --on HOST,HOST,HOST`"
        );
        let restore =
            PlanRequest::Restore(Restoration { file, needs_hosts: true, ..Restoration::default() });
        Cause::NoRoute
            .by_hand(&[], why, &step, None)
            .or(Choice::ChangeConnection)
            .or(Choice::Run("restore a backup on new hosts".to_owned(), vec![restore]))
    }
}

/// The word that selects a member in a request.
pub fn word_for(member: &Witness) -> String {
    member_word(&member.name, member.member.id)
}
