//! A node of a local cluster.
//!
//! Invariant: only its supervisor stops and starts it, so the commands here are shown and never run.

use protocol::NodeAction;
use text::shell::quote;

use super::{
    Definition, Identity, Launcher, Operation, Preflight, ServiceManager, Tail, TrialPlan, process,
};
use crate::owner::FirstStart;
use crate::{Site, StartKind};

pub struct Local<'a> {
    pub cluster: &'a str,
}

impl ServiceManager for Local<'_> {
    fn identity(&self) -> Identity {
        Identity::LocalNode
    }

    fn refusal(&self, _site: &Site, _operation: Operation) -> Option<&str> {
        None
    }

    fn preflight(&self, _site: &Site, _preflight: Preflight) -> Vec<String> {
        Vec::new()
    }

    fn trial(&self, _site: &Site, _kind: &StartKind) -> TrialPlan {
        TrialPlan::Run(Definition::Process, Launcher::Detached)
    }

    fn act(&self, site: &Site, action: NodeAction) -> Vec<String> {
        vec![format!(
            "etcd-tui {} {} --cluster {}",
            action.as_str(),
            quote(&site.name),
            quote(self.cluster)
        )]
    }

    fn hold(&self, _site: &Site) -> Vec<String> {
        Vec::new()
    }

    fn start(&self, _site: &Site) -> Vec<String> {
        Vec::new()
    }

    fn first_start(&self, _site: &Site, _initial_cluster: &str) -> Option<FirstStart> {
        Some(FirstStart::OneOff)
    }

    fn upgrade(&self, _site: &Site, _program: &str) -> Vec<String> {
        Vec::new()
    }

    fn log(&self, site: &Site, tail: Tail) -> Option<String> {
        process::log(site, tail)
    }
}
