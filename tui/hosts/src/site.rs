//! Where and how one member runs, as last seen, and what cannot be done to it.
//!
//! Pure.

use std::fmt;
use std::str::FromStr;

use protocol::NodeAction;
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

#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
}

impl Runs {
    pub fn kind(&self) -> ControlKind {
        match self {
            Self::Systemd { .. } | Self::K3s => ControlKind::Systemd,
            Self::StaticPod { .. } | Self::Rke2 => ControlKind::StaticPod,
            Self::Container { .. } => ControlKind::Container,
            Self::Pod { .. } => ControlKind::Pod,
            Self::Commands { .. } | Self::Supervised { .. } => ControlKind::Commands,
        }
    }
}

impl fmt::Display for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Systemd { unit } => write!(f, "systemd unit {unit}"),
            Self::StaticPod { .. } => f.write_str("static pod"),
            Self::Container { engine, name, .. } => write!(f, "{engine} container {name}"),
            Self::Pod { name, .. } => write!(f, "pod {name}"),
            Self::K3s => f.write_str("part of k3s"),
            Self::Rke2 => f.write_str("static pod of RKE2"),
            Self::Commands { start: Some(start), .. }
                if start.starts_with("supervisorctl ") && start.contains(" -s ") =>
            {
                f.write_str("program of supervisord")
            }
            Self::Commands { start: Some(_), .. } => f.write_str("your commands"),
            Self::Commands { .. } => f.write_str("plain process"),
            Self::Supervised { .. } => f.write_str("local node"),
        }
    }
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
    /// How the last look at its host has ended; `None` before the first.
    #[serde(skip)]
    pub seen: Option<Result<(), String>>,
    /// Whether an inspection is overdue, and how many in a row have timed out.
    #[serde(skip)]
    pub is_slow: bool,
    #[serde(skip)]
    pub(crate) timeouts: u32,
    /// From its log, why it has exited after this session started it.
    #[serde(skip)]
    pub cause: Option<String>,
}

/// Where the manifest of a stopped static pod is kept. The kubelet reads every file in its directory.
pub fn parked(manifest: &str) -> String {
    let (directory, name) = manifest.rsplit_once('/').unwrap_or_default();
    format!("{}/{name}.stopped", directory.rsplit_once('/').unwrap_or_default().0)
}

const K3S: &str = "etcd is a part of k3s, so this would stop the API server, too";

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

    /// The name of its host; empty if that is not known.
    pub fn host(&self) -> String {
        match (&self.ssh, &self.runs) {
            (Some(destination), _) => destination.to_string(),
            (None, Some(Runs::Pod { node, .. })) => node.clone(),
            (None, Some(_)) => "this machine".to_owned(),
            (None, None) => String::new(),
        }
    }

    /// How it runs, or why that is not known now.
    pub fn known(&self) -> Result<&Runs, String> {
        match (&self.seen, &self.runs) {
            (Some(Ok(())), Some(runs)) => Ok(runs),
            (Some(Err(why)), _) => Err(why.clone()),
            _ => Err(format!("the host of {} has not responded yet", self.name)),
        }
    }

    /// Why an action cannot be done to a member that runs like this one.
    pub fn refusal(&self, action: NodeAction) -> Option<String> {
        use NodeAction::{Kill, Restart, Start, Wipe};
        let runs = match self.known() {
            Ok(runs) => runs,
            Err(why) => return Some(why),
        };
        if let Some(why) = self
            .launch
            .owner
            .obstacle
            .as_ref()
            .filter(|_| !matches!(action, NodeAction::Pause | NodeAction::Resume))
        {
            return Some(format!(
                "{why}: stop and start it by hand, or name the commands with --stop-command and --start-command"
            ));
        }
        let why = match (runs, action) {
            (_, Start | Restart) if self.launch.is_set("force-new-cluster") => {
                "it has the setting force-new-cluster, so it would leave the others: remove that"
            }
            (Runs::K3s, Start | Restart) | (Runs::Rke2, Restart) => return None,
            (Runs::K3s, _) => K3S,
            (Runs::Rke2, _) => "rke2-server starts its etcd again: only a restart is possible",
            (Runs::Pod { obstacle: Some(why), .. }, _) => why,
            (Runs::Pod { .. }, Kill | Restart) => return None,
            (Runs::Pod { .. }, _) => {
                "Kubernetes keeps a pod running: it can be killed or restarted, and comes back by itself"
            }
            (_, Wipe) if self.launch.data_dir().is_none() => "its data is not on a volume",
            _ => return None,
        };
        Some(why.to_owned())
    }

    /// Whether scripts can run on its host now.
    pub fn has_shell(&self) -> bool {
        self.known().is_ok_and(|runs| !matches!(runs, Runs::Pod { .. }))
    }

    /// Whether it is a node of a local cluster.
    pub fn is_local(&self) -> bool {
        matches!(self.runs, Some(Runs::Supervised { .. }))
    }

    /// Whether `data` shows what its data directory holds. Otherwise `None` there means "unknown".
    pub fn has_known_data_dir(&self) -> bool {
        let Launch { program, config, .. } = &self.launch;
        let has_flags = !program.is_empty() && self.launch.config_file().is_none();
        self.known().is_ok() && (has_flags || config.is_some()) && self.launch.wal_dir().is_some()
    }

    /// Why a start would not bring this member back. Without its data it has forgotten its votes, and may
    /// found a second cluster.
    pub fn start_refusal(&self) -> Option<String> {
        let joins = self.member.is_learner
            && self.launch.get("initial-cluster-state").is_some_and(|it| it == "existing");
        (self.has_known_data_dir() && self.data.is_none() && !joins).then(|| {
            format!(
                "the data of {} is gone, and a start could bootstrap a second cluster: `replace` it",
                self.name
            )
        })
    }

    /// Why it cannot be given other data: in a replacement, or in a recovery.
    pub fn rebuild_refusal(&self) -> Option<String> {
        let why = match self.known() {
            Err(why) => return Some(why),
            Ok(Runs::K3s) => "k3s manages its members: `k3s server --cluster-reset` recovers them",
            Ok(Runs::Rke2) => {
                "RKE2 manages its members: `rke2 server --cluster-reset` recovers them"
            }
            Ok(Runs::Pod { .. }) => {
                "its chart or operator decides how a pod joins: its manual says how to replace one"
            }
            Ok(Runs::StaticPod { is_editable: false, .. }) => {
                "its manifest does not have a line for each flag"
            }

            Ok(Runs::Container { network, .. })
                if network != "host" && self.first_start("").is_none() =>
            {
                "its container has a network of its own, in which no other can take its place"
            }
            Ok(_) if self.launch.program.is_empty() => {
                "its flags are not known: they are read while it runs"
            }
            Ok(_) if self.launch.config_file().is_some() && self.launch.config.is_none() => {
                "its configuration file cannot be read"
            }
            Ok(_) if self.launch.owner.obstacle.is_none() && self.first_start("").is_none() => {
                "the flags for joining cannot be passed through its launcher"
            }
            Ok(_) => return self.refusal(NodeAction::Wipe).or(self.refusal(NodeAction::Start)),
        };
        Some(why.to_owned())
    }

    /// Why it cannot be given another program.
    pub fn upgrade_refusal(&self) -> Option<String> {
        let why = match self.known() {
            Err(why) => return Some(why),
            Ok(Runs::K3s | Runs::Rke2) => "its etcd comes with the distribution: upgrade that",
            Ok(Runs::Pod { .. }) => "its chart or operator would undo this: change the image there",
            Ok(Runs::Container { .. }) => "a container keeps its image: recreate it",
            Ok(runs) if self.launch.mounts.is_some() && !matches!(runs, Runs::StaticPod { .. }) => {
                "its image is named by what starts its container: change it there"
            }
            Ok(_) if self.launch.program.is_empty() => "its binary is not known",
            Ok(_) => return self.refusal(NodeAction::Restart),
        };
        Some(why.to_owned())
    }
}
