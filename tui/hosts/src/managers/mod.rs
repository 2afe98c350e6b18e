//! The *service managers*: what stops and starts a member. Each has a module with its commands and
//! its refusals. Pure.
//!
//! Invariant: only [`of`] chooses behaviour by [`Runs`], so the compiler lists the work for a new one.

mod commands;
mod container;
mod distribution;
mod local;
mod pod;
mod process;
mod refusals;
mod static_pod;
mod systemd;

use std::fmt;

use protocol::NodeAction;

use crate::owner::FirstStart;
use crate::{ControlKind, Launch, Runs, Site, StartKind};
pub use commands::user_command;

/// What a service manager may refuse.
#[derive(Clone, Copy)]
pub enum Operation {
    Act(NodeAction),
    /// Giving the member other data, in a replacement or a recovery.
    Rebuild,
    Upgrade,
}

/// The part of a preflight that depends on the service manager.
#[derive(Clone, Copy)]
pub enum Preflight<'a> {
    /// It can be told to stop and start the member.
    Control,
    FirstStart,
    Upgrade(&'a str),
}

/// How a start is tried while the member still runs.
pub enum TrialPlan {
    Run(Definition, Launcher),
    Impossible(&'static str),
}

/// Where the next start takes its program, flags and variables from.
pub enum Definition {
    /// They are those of the running process.
    Process,
    /// This command decides, and it cannot be run for a trial.
    Command(String),
    Unit(String),
    Manifest(String),
}

/// What runs the program of a trial.
#[derive(PartialEq, Eq)]
pub enum Launcher {
    /// The functions that also make the real start.
    Detached,
    /// A process with the user and the groups of the running one.
    SameUser,
    /// A process inside the running container.
    SameContainer,
    TransientUnit,
    /// A new container of this image.
    Image(String),
}

/// Commands are lines of shell. Those of a refused operation are never run.
pub trait ServiceManager: Send + Sync {
    fn identity(&self) -> Identity;

    fn refusal(&self, site: &Site, operation: Operation) -> Option<&str>;

    fn preflight(&self, site: &Site, preflight: Preflight) -> Vec<String>;

    fn trial(&self, site: &Site, kind: &StartKind) -> TrialPlan;

    fn act(&self, site: &Site, action: NodeAction) -> Vec<String>;

    /// Tells it to stop the member, and not to start it again.
    fn hold(&self, site: &Site) -> Vec<String>;

    fn start(&self, site: &Site) -> Vec<String>;

    /// `None` if the `--initial-cluster` flags cannot be given to a new member.
    fn first_start(&self, site: &Site, initial_cluster: &str) -> Option<FirstStart>;

    fn upgrade(&self, site: &Site, program: &str) -> Vec<String>;

    /// The command that prints the member's log; `None` if it has none.
    fn log(&self, site: &Site, tail: Tail) -> Option<String>;

    /// Starts the member, unless an earlier attempt has. Most service managers see to that themselves.
    fn start_once(&self, site: &Site) -> Vec<String> {
        self.start(site)
    }

    /// User, directory and command with which `launch` runs once in the member's place.
    fn one_off(&self, launch: &Launch) -> crate::lines::Invocation {
        crate::lines::command_line(launch)
    }

    /// A task as it is shown, if there is more to it than its script.
    fn shown(&self, _site: &Site, _task: &crate::Task, script: Vec<String>) -> Vec<String> {
        script
    }

    /// The image, if the service manager itself names it.
    fn image(&self) -> Option<&str> {
        None
    }

    /// The Kubernetes node of a member on whose host no script can run.
    fn node(&self) -> Option<&str> {
        None
    }

    /// Whether a start is known to run the program that the member's launch names.
    fn runs_known_program(&self) -> bool {
        true
    }

    /// Whether it has a procedure of its own for replacing a member.
    fn manages_membership(&self) -> bool {
        false
    }
}

fn of(runs: &Runs, is_supervisord: bool) -> Box<dyn ServiceManager + '_> {
    match runs {
        Runs::Systemd { unit } => Box::new(systemd::Systemd { unit }),
        Runs::StaticPod { manifest, image, is_editable } => {
            Box::new(static_pod::StaticPod { manifest, image, is_editable: *is_editable })
        }
        Runs::Container { engine, name, image, network } => {
            Box::new(container::Container { engine, name, image, network })
        }
        Runs::Pod { kubectl, name, container, node, obstacle } => {
            Box::new(pod::Pod { kubectl, name, container, node, obstacle: obstacle.as_deref() })
        }
        Runs::K3s => Box::new(distribution::Distribution::K3s),
        Runs::Rke2 => Box::new(distribution::Distribution::Rke2),
        Runs::Commands { start, stop } => Box::new(commands::Commands {
            start: start.as_deref(),
            stop: stop.as_deref(),
            is_supervisord,
        }),
        Runs::Supervised { cluster } => Box::new(local::Local { cluster }),
    }
}

/// Tells one service manager from another. An upgrade or an edited setting does not change it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    Unit(String),
    StaticPod,
    Container { engine: String, name: String },
    Pod(String),
    K3s,
    Rke2,
    Supervisord,
    UserCommands,
    PlainProcess,
    LocalNode,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unit(unit) => write!(f, "systemd unit {unit}"),
            Self::StaticPod => f.write_str("static pod"),
            Self::Container { engine, name } => write!(f, "{engine} container {name}"),
            Self::Pod(name) => write!(f, "pod {name}"),
            Self::K3s => f.write_str("part of k3s"),
            Self::Rke2 => f.write_str("static pod of RKE2"),
            Self::Supervisord => f.write_str("program of supervisord"),
            Self::UserCommands => f.write_str("your commands"),
            Self::PlainProcess => f.write_str("plain process"),
            Self::LocalNode => f.write_str("local node"),
        }
    }
}

impl Runs {
    pub fn kind(&self) -> ControlKind {
        match of(self, false).identity() {
            Identity::Unit(_) | Identity::K3s => ControlKind::Systemd,
            Identity::StaticPod | Identity::Rke2 => ControlKind::StaticPod,
            Identity::Container { .. } => ControlKind::Container,
            Identity::Pod(_) => ControlKind::Pod,
            Identity::Supervisord
            | Identity::UserCommands
            | Identity::PlainProcess
            | Identity::LocalNode => ControlKind::Commands,
        }
    }

    pub(crate) fn manager(&self, launch: &Launch) -> Box<dyn ServiceManager + '_> {
        of(self, launch.owner.is_supervisord)
    }
}

/// Only a label. The stored form has no variant for supervisord, so its command gives it away.
impl fmt::Display for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_supervisord = matches!(self, Self::Commands { start: Some(start), .. }
            if start.starts_with("supervisorctl ") && start.contains(" -s "));
        of(self, is_supervisord).identity().fmt(f)
    }
}

impl Site {
    /// Its service manager as last seen.
    pub(crate) fn manager(&self) -> Option<Box<dyn ServiceManager + '_>> {
        Some(self.runs.as_ref()?.manager(&self.launch))
    }

    /// The systemd unit that runs it, also behind the user's commands.
    pub(crate) fn unit(&self) -> Option<String> {
        match self.manager().map(|manager| manager.identity()) {
            Some(Identity::Unit(unit)) => Some(unit),
            _ => self.launch.owner.unit.clone(),
        }
    }

    pub(crate) fn first_start(&self, initial_cluster: &str) -> Option<FirstStart> {
        self.manager()?.first_start(self, initial_cluster)
    }

    /// The name of its host; empty if that is not known.
    pub fn host(&self) -> String {
        match (&self.ssh, self.manager()) {
            (Some(destination), _) => destination.to_string(),
            (None, Some(manager)) => manager.node().unwrap_or("this machine").to_owned(),
            (None, None) => String::new(),
        }
    }

    /// Whether scripts can run on its host, or in its utility pod, now.
    pub fn has_shell(&self) -> bool {
        let has_utility = self.pod.as_ref().is_some_and(|pod| pod.has_utility);
        self.known().is_ok_and(|runs| has_utility || runs.manager(&self.launch).node().is_none())
    }

    /// Equal for members whose scripts run in the same place.
    pub fn shell_name(&self) -> String {
        self.pod.as_ref().map_or_else(|| self.host(), |pod| pod.name.clone())
    }

    /// Whether it is a node of a local cluster.
    pub fn is_local(&self) -> bool {
        self.manager().is_some_and(|manager| manager.identity() == Identity::LocalNode)
    }
}

/// Which end of a log is wanted.
#[derive(Clone, Copy)]
pub enum Tail {
    /// With `follows`, all later lines too.
    Last { lines: usize, follows: bool },
    /// From these seconds since 1970 on. Its commands need the functions of `history.sh`.
    Since(u64),
}

/// The count, and the flag with which most programs follow.
fn last_arguments(lines: usize, follows: bool) -> String {
    format!("{lines}{}", if follows { " -f" } else { "" })
}

impl Tail {
    fn of_file(self, word: &str) -> String {
        match self {
            Self::Last { lines, follows } => {
                format!("tail -n {lines}{} {word}", if follows { " -F" } else { "" })
            }
            Self::Since(seconds) => format!("rotated_since {seconds} {word}"),
        }
    }
}
