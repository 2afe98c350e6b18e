//! What is stored about a member's service manager, the outermost program that starts its process.
//!
//! A new member needs the flags of joining for its *first start*. These are the ways to pass them. Pure.
//!
//! Invariant: a first start is planned only if the definitions show that these flags reach etcd. With
//! its founding flags, an empty member could found a second cluster.

use serde::{Deserialize, Serialize};

use crate::Launch;
use crate::inspect::Wanted;
use crate::launch::{FOUNDING, variable_of};

/// What [`crate::Runs`] does not say.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Owner {
    /// Why the member must not be stopped.
    pub obstacle: Option<String>,
    /// The unit behind the user's commands.
    pub unit: Option<String>,
    /// Set if the unit runs something else than etcd itself.
    pub wrapper: Option<Wrapper>,
    /// Engine and name of the container that the unit runs.
    pub container: Option<(String, String)>,
    /// The options and the image with which `docker run` makes a container like its own.
    pub run_options: Vec<String>,
    /// Whether its commands are those of supervisord.
    pub is_supervisord: bool,
    /// The files that describe it, so that the next inspection takes one round.
    pub(crate) sources: Vec<Wanted>,
    /// Whether the owner is working on a start.
    #[serde(skip)]
    pub is_starting: bool,
}

/// What a script, a shell or a container engine passes on to etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Wrapper {
    /// Further arguments of the unit become etcd's last ones.
    pub passes_flags: bool,
    /// The unit's variables reach etcd unchanged.
    pub passes_variables: bool,
    /// The file that has the last word on the container's variables.
    pub env_file: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum FirstStart {
    /// As after `kubeadm join`, the flags stay in the manifest.
    Manifest(String),
    /// This configuration file is edited for the start, and then restored.
    ConfigFile(String),
    /// A drop-in adds flags. The variables go to `env_file`, or else to the drop-in too.
    DropIn { flags: Vec<String>, variables: Vec<String>, env_file: Option<String> },
    /// Nothing can change its flags, so a process or container like it runs once.
    OneOff,
}

/// The settings of a member that joins.
pub fn joining(initial_cluster: &str) -> Vec<(&'static str, String)> {
    vec![("initial-cluster", initial_cluster.into()), ("initial-cluster-state", "existing".into())]
}

impl FirstStart {
    /// `None` if the file is only in its container.
    pub fn in_config_file(launch: &Launch) -> Option<Self> {
        launch.on_host(&launch.config_file()?).map(Self::ConfigFile)
    }

    /// etcd refuses a setting that is both a flag and a variable, so each keeps its form. The last
    /// flag of a name wins, and an empty variable counts as unset.
    pub fn drop_in(launch: &Launch, initial_cluster: &str) -> Option<Self> {
        let wrapper = launch.owner.wrapper.as_ref();
        let env_file = wrapper.and_then(|wrapper| wrapper.env_file.clone());
        let passes_variables = env_file.is_some() || wrapper.is_none_or(|it| it.passes_variables);
        let discovery = FOUNDING
            .into_iter()
            .filter(|name| *name != "force-new-cluster" && launch.get(name).is_some());
        let (mut flags, mut variables) = (Vec::new(), Vec::new());
        for (name, value) in
            joining(initial_cluster).into_iter().chain(discovery.map(|name| (name, String::new())))
        {
            let variable = variable_of(name);
            if passes_variables && !launch.has_flag(name) {
                variables.push(format!("{variable}={value}"));
            } else if wrapper.is_none_or(|it| it.passes_flags)
                && launch.variable(&variable).is_none()
                && name != "discovery-endpoints"
            {
                flags.push(format!("--{name}={value}"));
            } else {
                return None;
            }
        }
        Some(FirstStart::DropIn { flags, variables, env_file })
    }
}
