//! What can be done to one member on its host, and what comes of it.
//!
//! Each task can be repeated, also while an earlier attempt still runs. `work` names the directory of
//! a plan, inside the member's data directory, which keeps the old data.

use std::path::PathBuf;
use std::time::Duration;

use protocol::NodeAction;

use crate::{Condition, Error, Member, RecentLog, Usage};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// `Wipe` moves the data aside.
    Act(NodeAction),
    Pod(PodTask),
    /// Checks that it can be given other data, and that its process and its directory are its own.
    Verify {
        cluster: u64,
    },
    /// Checks that its host has what a later task needs.
    Check(Need),
    /// Checks the pages of its database, and reads its revision.
    Examine,
    /// Takes a former member out of its local cluster. Its data is moved aside.
    Forget,
    /// Stops it, and moves the data of this former member aside.
    MoveAside {
        work: String,
        cluster: u64,
        member: u64,
    },
    /// Starts it as the new member `member` of a cluster with these peers.
    Join {
        work: String,
        member: u64,
        initial_cluster: String,
    },
    /// Finds the version of a program or an image, and the settings that it does not have.
    CheckProgram(String),
    /// Restarts it with this program or image.
    Upgrade(String),
    /// Reads where its log ends.
    ReadLog,
    /// Which keys its database has.
    ReadKeys,
    /// Reads the member list from its data.
    ReadMembers,
    /// Reads its free space and its certificates, and `with_log` why it has exited.
    ReadCondition {
        with_log: bool,
    },
    /// Watches its process, and its connections with clients and with the members at these URLs.
    ReadUsage {
        period: Duration,
        peer_urls: Vec<String>,
    },
    ReadRecentLog,
    /// Replaces the first certificate in a file, whose old content is kept beside it under the name of `work`.
    InstallCertificate {
        path: String,
        pem: String,
        work: String,
    },
    /// Gets the programs and the room for a new cluster. A snapshot is sent, and restored with a
    /// revision above `revision`.
    Prepare {
        work: String,
        snapshot: Option<PathBuf>,
        revision: i64,
        /// It takes the place of the one in the snapshot.
        root_password: Option<crate::PasswordHash>,
    },
    /// Removes what `Prepare` has made, unless the plan has used it.
    Unprepare {
        work: String,
    },
    /// Copies its data, while it is stopped.
    Copy {
        work: String,
    },
    /// Makes it the only member of a new cluster, with the data of the copy or of the snapshot.
    /// `cluster` is the id of the old one.
    NewCluster {
        work: String,
        is_from_snapshot: bool,
        cluster: u64,
    },
}

/// What only a member in a pod needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodTask {
    /// Tries the permissions of a repair, and starts the pod in which later tasks work on its volume.
    StartUtility,
    /// Restarts it, if its disruption budget allows that.
    Evict,
    /// Ends a repair: the StatefulSet creates its pod anew.
    Release,
}

/// What a task needs of a host. Sizes are those of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    Start,
    Defragment {
        bytes: u64,
    },
    /// To move its data aside, and to receive new data.
    Rebuild {
        bytes: u64,
    },
    /// `drops_v2` if the new version refuses v2 keys.
    Upgrade {
        program: String,
        drops_v2: bool,
    },
    NewCluster {
        snapshot: Option<PathBuf>,
    },
    /// Its program starts as a later task will start it, with scratch data and private addresses.
    TrialStart(StartKind),
    /// The certificates on disk work for new connections between it and the sites with these names.
    PeerConnections {
        peers: Vec<String>,
    },
}

/// The start that a trial stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartKind {
    Restart,
    /// The first start of the member that replaces it, and the usual starts after that.
    Join,
    /// A start with this program or image.
    Upgrade(String),
}

impl Task {
    /// Whether it changes the host.
    pub fn writes(&self) -> bool {
        !matches!(
            self,
            Self::Verify { .. }
                | Self::CheckProgram(_)
                | Self::ReadLog
                | Self::ReadKeys
                | Self::ReadMembers
                | Self::ReadCondition { .. }
                | Self::ReadUsage { .. }
                | Self::ReadRecentLog
                | Self::Check(_)
                | Self::Examine
                | Self::Pod(PodTask::StartUtility)
        )
    }

    /// What it does to the member with this name, for the journal.
    pub fn title(&self, name: &str) -> String {
        match self {
            Self::Act(action) => format!("{} {name}", action.as_str()),
            Self::Pod(PodTask::StartUtility) => format!("start a utility pod for {name}"),
            Self::Pod(PodTask::Evict) => format!("evict the pod of {name}"),
            Self::Pod(PodTask::Release) => format!("create the pod of {name} anew"),
            Self::Verify { .. } => format!("verify {name}"),
            Self::MoveAside { .. } => format!("stop {name} and move its data aside"),
            Self::Join { .. } => format!("start {name} as a new member"),
            Self::CheckProgram(program) => format!("check {program} for {name}"),
            Self::Upgrade(program) => format!("restart {name} with {program}"),
            Self::Check(_) => format!("check the host of {name}"),
            Self::Examine => format!("examine the database of {name}"),
            Self::Forget => format!("remove the node {name}"),
            Self::ReadKeys => format!("read the keys of {name}"),
            Self::ReadLog => format!("read the log of {name}"),
            Self::ReadMembers => format!("read the member list from the data of {name}"),
            Self::ReadCondition { .. } => format!("read the disks and certificates of {name}"),
            Self::ReadUsage { .. } => format!("watch the process of {name}"),
            Self::ReadRecentLog => format!("read what {name} has logged"),
            Self::InstallCertificate { path, .. } => format!("renew {path} of {name}"),
            Self::Prepare { .. } => format!("prepare {name} for a new cluster"),
            Self::Unprepare { .. } => {
                format!("remove what was prepared for a new cluster of {name}")
            }
            Self::Copy { .. } => format!("copy the data of {name}"),
            Self::NewCluster { .. } => format!("make a new cluster of {name}"),
        }
    }
}

/// The last entry of a member's log, and the last one that it knows to be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEnd {
    pub tip: etcd_log::Tip,
    pub commit: u64,
    /// Of the last entry. A restored log can reach the same term and index with other entries.
    pub checksum: Option<u32>,
}

/// The member list in one member's data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMembers {
    /// Where its log ends.
    pub term: u64,
    pub index: u64,
    pub members: Vec<Member>,
    /// The ids of former members.
    pub removed: Vec<u64>,
    /// If not, damage may hide later changes of the list.
    pub is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// A disruption budget does not allow the eviction now.
    OverBudget,
    Log(LogEnd),
    Keys(health::sides::KeyTable),
    Members(StoredMembers),
    Condition(Condition),
    Usage(Box<Usage>),
    RecentLog(RecentLog),
    Program {
        version: String,
        removed: Vec<String>,
    },
    /// A check has passed.
    Checked {
        notes: Vec<String>,
        raises_revision: bool,
    },
    /// A check or an examination could not be made, for this reason.
    Untested(String),
    /// The revision of a sound database; 0 if it is not known.
    Sound {
        revision: i64,
    },
    /// Why the database cannot be used.
    Damaged(String),
}

/// A task that was tried.
#[derive(Clone, Debug)]
pub struct Ran {
    /// What was run for it.
    pub commands: Vec<String>,
    pub outcome: Result<Outcome, Error>,
}
