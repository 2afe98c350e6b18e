//! The etcd of k3s, which is a part of its process, and that of RKE2, which is a static pod.
//!
//! Invariant: the distribution alone changes its members, their data and their version.

use protocol::NodeAction;

use super::{Identity, Operation, Preflight, ServiceManager, Tail, TrialPlan, process};
use crate::owner::FirstStart;
use crate::{Site, StartKind};

pub enum Distribution {
    K3s,
    Rke2,
}

impl ServiceManager for Distribution {
    fn identity(&self) -> Identity {
        match self {
            Self::K3s => Identity::K3s,
            Self::Rke2 => Identity::Rke2,
        }
    }

    fn refusal(&self, _site: &Site, operation: Operation) -> Option<&str> {
        Some(match (self, operation) {
            (_, Operation::Act(NodeAction::Restart))
            | (Self::K3s, Operation::Act(NodeAction::Start)) => return None,
            (Self::K3s, Operation::Act(_)) => {
                "etcd is a part of k3s, so this would stop the API server, too"
            }
            (Self::Rke2, Operation::Act(_)) => {
                "rke2-server starts its etcd again: only a restart is possible"
            }
            (Self::K3s, Operation::Rebuild) => {
                "k3s manages its members: `k3s server --cluster-reset` recovers them"
            }
            (Self::Rke2, Operation::Rebuild) => {
                "RKE2 manages its members: `rke2 server --cluster-reset` recovers them"
            }
            (_, Operation::Upgrade) => "its etcd comes with the distribution: upgrade that",
        })
    }

    fn preflight(&self, _site: &Site, _preflight: Preflight) -> Vec<String> {
        Vec::new()
    }

    fn trial(&self, _site: &Site, _kind: &StartKind) -> TrialPlan {
        TrialPlan::Impossible("k3s and RKE2 write the configuration of their etcd themselves")
    }

    fn act(&self, site: &Site, action: NodeAction) -> Vec<String> {
        match (self, action) {
            (Self::K3s, NodeAction::Restart) => vec!["systemctl restart k3s.service".to_owned()],
            (Self::K3s, _) => process::act(self, site, action, process::kill),
            (Self::Rke2, _) => process::terminate(site),
        }
    }

    fn hold(&self, _site: &Site) -> Vec<String> {
        Vec::new()
    }

    fn start(&self, _site: &Site) -> Vec<String> {
        match self {
            Self::K3s => vec!["systemctl start --no-block k3s.service".to_owned()],
            Self::Rke2 => Vec::new(),
        }
    }

    fn first_start(&self, _site: &Site, _initial_cluster: &str) -> Option<FirstStart> {
        None
    }

    fn upgrade(&self, _site: &Site, _program: &str) -> Vec<String> {
        Vec::new()
    }

    fn log(&self, _site: &Site, tail: Tail) -> Option<String> {
        Some(match self {
            Self::K3s => super::systemd::journal("k3s.service", tail),
            Self::Rke2 => super::static_pod::pod_log(tail),
        })
    }

    fn manages_membership(&self) -> bool {
        true
    }
}
