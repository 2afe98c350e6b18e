//! Where and how one member runs, as last seen.
//!
//! Pure.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Launch;
use crate::ssh::Destination;

/// An entry of the member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// 0 if it is known only from the flags of another member.
    pub id: u64,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

/// Whose log a directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ids {
    pub member: u64,
    pub cluster: u64,
    /// Whether our own node wrote it.
    pub is_ours: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// A pod has none that is of use here.
    pub pid: Option<u32>,
    /// Tells it from earlier and later processes of the member.
    pub started: String,
    pub is_paused: bool,
    /// From the log that it has open.
    pub ids: Option<Ids>,
    /// Its program, as a path on the host.
    pub program: String,
}

/// What starts and stops a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Runs {
    Systemd {
        unit: String,
    },
    /// The manifest is beside its directory while the member is stopped. Only one with a line for each
    /// flag is edited.
    StaticPod {
        manifest: String,
        image: String,
        is_editable: bool,
    },
    Container {
        engine: String,
        name: String,
        image: String,
        network: String,
    },
    /// `kubectl` are the flags that name its cluster. `obstacle` is why it must not be deleted.
    Pod {
        kubectl: Vec<String>,
        name: String,
        container: String,
        node: String,
        obstacle: Option<String>,
    },
    /// A part of the process `k3s server`.
    K3s,
    /// A static pod whose manifest belongs to rke2-server.
    Rke2,
    /// The user's commands. Without them, signals, and the command line that it had.
    Commands {
        start: Option<String>,
        stop: Option<String>,
    },
    /// A node of this local cluster.
    Supervised {
        cluster: String,
    },
}

/// The `kind` of a context's `[control]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ControlKind {
    Systemd,
    StaticPod,
    Pod,
    Container,
    Commands,
    /// Hosts are not looked at.
    None,
}

const KINDS: [(&str, ControlKind); 6] = [
    ("systemd", ControlKind::Systemd),
    ("static-pod", ControlKind::StaticPod),
    ("pod", ControlKind::Pod),
    ("container", ControlKind::Container),
    ("commands", ControlKind::Commands),
    ("none", ControlKind::None),
];

impl FromStr for ControlKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = KINDS.into_iter().find(|(name, _)| *name == text).map(|(_, kind)| kind);
        found.ok_or_else(|| format!("write one of {}", KINDS.map(|(name, _)| name).join(", ")))
    }
}

impl fmt::Display for ControlKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(KINDS.into_iter().find(|(_, kind)| kind == self).map_or("", |(name, _)| name))
    }
}

/// What a context says about how its members run. In the commands, `{name}` is the member's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ControlSettings {
    /// Without it, each member is taken as it is found.
    pub kind: Option<ControlKind>,
    pub start: Option<String>,
    pub stop: Option<String>,
    /// Prints the log, and goes on printing.
    pub logs: Option<String>,
    /// The image of the pod that works on a member's volume.
    #[serde(rename = "utility-image")]
    pub utility_image: Option<String>,
}

/// One member and its host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Site {
    /// Unique, and the same for a member and the one that replaces it.
    pub name: String,
    pub member: Member,
    /// Whether the last member list had it.
    pub is_listed: bool,
    /// Whether the user has named its host for a new member.
    pub(crate) is_new_host: bool,
    /// Whether a plan is to make it a member again.
    #[serde(skip)]
    pub is_awaited: bool,
    /// `None` for this machine and for pods.
    pub(crate) ssh: Option<Destination>,
    /// `None` until it was found.
    pub runs: Option<Runs>,
    pub launch: Launch,
    #[serde(skip)]
    pub process: Option<Process>,
    /// From the log in its data directory.
    #[serde(skip)]
    pub data: Option<Ids>,
    /// The name and the addresses of its host.
    #[serde(skip)]
    pub addresses: Vec<String>,
    /// How the last look at its host has ended; `None` before the first.
    #[serde(skip)]
    pub seen: Option<Result<(), String>>,
    /// Whether that look has failed because ssh did not get through.
    #[serde(skip)]
    pub is_unreachable: bool,
    /// Whether an inspection is overdue, and how many in a row have timed out.
    #[serde(skip)]
    pub is_slow: bool,
    #[serde(skip)]
    pub(crate) timeouts: u32,
    /// From its log, why it has exited after this session started it.
    #[serde(skip)]
    pub cause: Option<String>,
    /// What Kubernetes knows, if it runs in a pod.
    #[serde(skip)]
    pub pod: Option<crate::PodState>,
}

/// Where the manifest of a stopped static pod is kept. The kubelet reads every file in its directory.
pub fn parked(manifest: &str) -> String {
    let (directory, name) = manifest.rsplit_once('/').unwrap_or_default();
    format!("{}/{name}.stopped", directory.rsplit_once('/').unwrap_or_default().0)
}

impl Site {
    /// A member that is run in this way, and was seen just now.
    pub fn new(member: Member, runs: Runs, launch: Launch, process: Option<Process>) -> Self {
        let (name, runs, seen) = (member.name.clone(), Some(runs), Some(Ok(())));
        Self { name, member, is_listed: true, runs, launch, process, seen, ..Self::default() }
    }

    /// Whether its host is looked at.
    pub fn is_watched(&self) -> bool {
        self.is_listed || self.is_awaited
    }

    /// Whose process it is, or else whose data.
    pub fn ids(&self) -> Option<Ids> {
        self.process.as_ref().and_then(|process| process.ids).or(self.data)
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.process.as_ref()?.pid
    }

    /// How it runs, or why that is not known now.
    pub fn known(&self) -> Result<&Runs, String> {
        match (&self.seen, &self.runs) {
            (Some(Ok(())), Some(runs)) => Ok(runs),
            (Some(Err(why)), _) => Err(why.clone()),
            _ => Err(format!("the host of {} has not responded yet", self.name)),
        }
    }

    /// The directory in which the plan `work` keeps its old data.
    pub fn work_path(&self, work: &str) -> String {
        let parent = self.pod.as_ref().and_then(|pod| pod.work_parent.clone());
        format!("{}/{work}", parent.or(self.launch.data_dir()).unwrap_or_default())
    }

    /// Whether `data` shows what its data directory holds. Otherwise `None` there means "unknown".
    pub fn has_known_data_dir(&self) -> bool {
        let Launch { program, config, .. } = &self.launch;
        let has_flags = !program.is_empty() && self.launch.config_file().is_none();
        self.has_shell() && (has_flags || config.is_some()) && self.launch.wal_dir().is_some()
    }
}
