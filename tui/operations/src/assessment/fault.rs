//! A fault with its remedy, and the command and the plan of each repair.
//!
//! Invariant: a text names no key of the terminal UI, and only a manual step has placeholders.

use protocol::NodeAction;
use serde::Serialize;

use crate::maintenance::Witness;
use crate::plans::{MemberPlan, PlanKind};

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
    Slow,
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
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    Run(Repair),
    /// What only the operator can do, and the repair that follows it.
    Manual(String, Option<Repair>),
}

/// A member by the word that selects it, and by its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    pub name: String,
    pub id: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    Act(NodeAction, Vec<String>),
    Replace(Subject),
    Resize {
        hosts: Vec<String>,
        leaving: Vec<Subject>,
    },
    Promote(Subject),
    /// Gives the member list the peer URLs that members have moved to.
    Readdress,
    Recover {
        is_anew: bool,
    },
    Restore,
    /// With `is_forced`, it leaves out the members that are down.
    FreeSpace {
        is_forced: bool,
    },
    /// With the values of `--san`.
    Renew(Vec<String>),
    RollingRestart,
    Upgrade(String),
}

impl Subject {
    pub fn new(name: &str, id: u64) -> Self {
        // That of a member which has never started is `member ID`.
        let name = if name.contains([' ', ',']) { format!("{id:x}") } else { name.to_owned() };
        Self { name, id }
    }

    pub fn of(witness: &Witness) -> Self {
        Self::new(&witness.name, witness.member.id)
    }
}

impl Cause {
    pub fn repaired_by(self, members: &[String], why: String, repair: Repair) -> Fault {
        Fault {
            cause: self,
            members: members.to_vec(),
            why,
            remedy: Remedy::Run(repair),
            sides: Vec::new(),
        }
    }

    pub fn by_hand(
        self,
        members: &[String],
        why: String,
        step: &str,
        then: Option<Repair>,
    ) -> Fault {
        Fault {
            cause: self,
            members: members.to_vec(),
            why,
            remedy: Remedy::Manual(step.to_owned(), then),
            sides: Vec::new(),
        }
    }
}

impl Fault {
    /// For a cluster none of whose hosts can be reached.
    pub fn without_route(why: String) -> Self {
        let step = "check your network and your ssh or kubectl. If other members' hosts respond, or the addresses have changed, name the hosts with --ssh, or save them with `context add --same-cluster`. If all are gone for good, install etcd on new hosts, and run `restore BACKUP --on HOST,HOST,HOST`";
        Cause::NoRoute.by_hand(&[], why, step, None)
    }
}

impl Repair {
    /// The arguments of its command, without those that name the cluster.
    pub fn arguments(&self) -> Vec<String> {
        let words = |words: &[&str]| Vec::from_iter(words.iter().map(ToString::to_string));
        match self {
            Self::Act(action, names) => words(&[action.as_str(), &names.join(",")]),
            Self::Replace(member) => words(&["replace", &member.name]),
            Self::Resize { hosts, leaving } => {
                let names = Vec::from_iter(leaving.iter().map(|member| member.name.as_str()));
                match (names.join(",").as_str(), hosts.join(",").as_str()) {
                    ("", hosts) => words(&["grow", "--on", hosts]),
                    (names, "") => words(&["shrink", "--remove", names]),
                    (names, hosts) => words(&["replace", names, "--on", hosts]),
                }
            }
            Self::Promote(member) => words(&["grow", "--promote", &member.name]),
            Self::Readdress | Self::Recover { is_anew: false } => words(&["recover"]),
            Self::Recover { is_anew: true } => words(&["recover", "--anew"]),
            Self::Restore => words(&["restore", "BACKUP"]),
            Self::FreeSpace { is_forced: false } => words(&["free-space"]),
            Self::FreeSpace { is_forced: true } => words(&["free-space", "--force"]),
            Self::Renew(names) if names.is_empty() => words(&["renew", "--ca-key", "CA-KEY"]),
            Self::Renew(names) => {
                words(&["renew", "--ca-key", "CA-KEY", "--san", &names.join(",")])
            }
            Self::RollingRestart => words(&["rolling-restart"]),
            Self::Upgrade(program) => words(&["upgrade", "--to", program]),
        }
    }

    /// `None` if it needs something from the operator.
    pub fn plan(&self) -> Option<PlanKind> {
        Some(match self.clone() {
            Self::Act(action, names) => PlanKind::Act(action, names),
            Self::Replace(member) => PlanKind::Replace(member.id),
            Self::Resize { hosts, .. } if hosts.iter().any(|host| host == "HOST") => return None,
            Self::Resize { hosts, leaving } => PlanKind::Resize {
                hosts,
                leaving: leaving.iter().map(|member| member.id).collect(),
            },
            Self::Promote(member) => PlanKind::Members(MemberPlan::Promote(member.id)),
            Self::Readdress => PlanKind::Readdress,
            Self::Recover { is_anew: false } => PlanKind::Recover,
            Self::FreeSpace { .. } => PlanKind::FreeSpace,
            Self::RollingRestart => PlanKind::RollingRestart,
            Self::Upgrade(_) => PlanKind::Upgrade,
            Self::Recover { is_anew: true } | Self::Restore | Self::Renew(_) => return None,
        })
    }
}
