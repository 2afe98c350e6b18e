//! What cannot be done to a member: the refusals of its service manager, and those that hold for all.
//!
//! Invariant: nothing is allowed for a member whose host has not responded.

use protocol::NodeAction::{self, Pause, Restart, Resume, Start, Wipe};

use super::{Identity, Operation};
use crate::Site;
use crate::launch::parsed_config;

impl Site {
    fn manager_refusal(&self, operation: Operation) -> Option<String> {
        match self.known() {
            Ok(runs) => runs.manager(&self.launch).refusal(self, operation).map(str::to_owned),
            Err(why) => Some(why),
        }
    }

    /// Why it can take no part in a recovery, all of whose steps are scripts.
    pub fn recovery_refusal(&self) -> Option<os::NeedsLinux> {
        if self.is_local() { os::require_linux("`recover` on a local cluster").err() } else { None }
    }

    /// Why an action cannot be done to a member that runs like this one.
    pub fn refusal(&self, action: NodeAction) -> Option<String> {
        if let Err(why) = self.known() {
            return Some(why);
        }
        if let Some(why) = &self.launch.owner.obstacle
            && !matches!(action, Pause | Resume)
        {
            return Some(format!(
                "{why}: stop and start it by hand, or name the commands with --stop-command and --start-command"
            ));
        }
        // The next pod takes its settings from the StatefulSet, where this one may have been removed.
        let is_changed = self
            .pod
            .iter()
            .flat_map(|pod| &pod.hazards)
            .any(|hazard| matches!(hazard, crate::Hazard::NewSetting(_)));
        if matches!(action, Start | Restart)
            && self.launch.is_set("force-new-cluster")
            && !is_changed
        {
            let why =
                "it has the setting force-new-cluster, so it would leave the others: remove that";
            return Some(why.to_owned());
        }
        // Its name and its data directory are then unknown, so it would look like a member without data.
        let is_malformed =
            self.launch.config.as_deref().is_some_and(|text| parsed_config(text).is_none());
        if matches!(action, Start | Restart)
            && is_malformed
            && self.data.is_none()
            && self.has_known_data_dir()
        {
            let why = "its configuration file is not valid YAML, or has an alias or a repeated key: correct it";
            return Some(why.to_owned());
        }
        match self.manager_refusal(Operation::Act(action)) {
            None if action == Wipe && self.pod.is_some() => self.rebuild_refusal(),
            None if action == Wipe && self.launch.data_dir().is_none() => {
                Some("its data is not on a volume".to_owned())
            }
            refusal => refusal,
        }
    }

    /// Whether its data directory is known to have no member's data.
    pub fn has_lost_data(&self) -> bool {
        if self.has_known_data_dir() {
            self.data.is_none()
        } else {
            self.process.is_none() && self.pod.as_ref().is_some_and(|pod| pod.is_emptied)
        }
    }

    /// Why a start would not bring this member back. Without its data it has forgotten its votes, and may
    /// found a second cluster.
    pub fn start_refusal(&self) -> Option<String> {
        let joins = self.member.is_learner
            && self.launch.get("initial-cluster-state").is_some_and(|it| it == "existing");
        (self.has_lost_data() && !joins).then(|| {
            format!(
                "the data of {} is gone, and a start could bootstrap a second cluster: `replace` it",
                self.name
            )
        })
    }

    /// Why it cannot be given other data: in a replacement, or in a recovery.
    pub fn rebuild_refusal(&self) -> Option<String> {
        if let Some(why) = self.manager_refusal(Operation::Rebuild) {
            return Some(why);
        }
        if let Some(pod) = &self.pod {
            return pod.rebuild_obstacle.clone();
        }
        let why = if self.launch.program.is_empty() {
            "its flags are not known: they are read while it runs"
        } else if self.launch.config_file().is_some() && self.launch.config.is_none() {
            "its configuration file cannot be read"
        } else if self.launch.owner.obstacle.is_none() && self.first_start("").is_none() {
            "the --initial-cluster flags cannot be passed through its start script"
        } else {
            return self.refusal(Wipe).or(self.refusal(Start));
        };
        Some(why.to_owned())
    }

    /// Who owns its certificates, with their way to renew them; `None` if they are plain files.
    pub fn renewal_refusal(&self) -> Option<String> {
        let is_below = |start: &str| {
            let files = ["cert-file", "peer-cert-file"].map(|flag| self.launch.get(flag));
            files.iter().flatten().any(|path| path.starts_with(start))
        };
        let why = match self.manager()?.identity() {
            Identity::K3s => {
                "k3s owns its certificates: on one server after the other, run `systemctl stop k3s && k3s certificate rotate && systemctl start k3s`"
            }
            Identity::Rke2 => {
                "RKE2 owns its certificates: on one server after the other, run `systemctl stop rke2-server && rke2 certificate rotate && systemctl start rke2-server`"
            }
            Identity::LocalNode => {
                "the certificates of a local cluster do not expire, and the key of its CA is not kept"
            }
            Identity::Pod(_) => {
                "its certificates come from a Secret: with cert-manager, run `cmctl renew CERTIFICATE` in its namespace; otherwise update that Secret"
            }
            Identity::StaticPod if is_below("/etc/kubernetes/pki/") => {
                "kubeadm owns its certificates, and those of Kubernetes expire with them: on each control plane node, run `kubeadm certs renew all` and restart its static pods"
            }
            _ if is_below("/run/credentials/") => {
                "systemd copies its certificates at each start: replace the files that LoadCredential names, and run `rolling-restart`"
            }
            _ if self.launch.tls_files().is_empty()
                && (self.launch.is_set("auto-tls") || self.launch.is_set("peer-auto-tls")) =>
            {
                "etcd has made its certificates itself: remove the directory `fixtures` from its data directory, and restart it"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }

    /// Why it cannot be given another program.
    pub fn upgrade_refusal(&self) -> Option<String> {
        match self.manager_refusal(Operation::Upgrade) {
            Some(why) => Some(why),
            None if self.launch.program.is_empty() => Some("its binary is not known".to_owned()),
            None => self.refusal(Restart),
        }
    }
}
