//! A pod that Kubernetes keeps running. Its commands run on this machine, through kubectl.
//!
//! Invariant: the only change is to delete the pod, which then comes back by itself.

use protocol::NodeAction;
use text::shell::quote;

use super::{Identity, Operation, Preflight, ServiceManager, Tail, TrialPlan};
use crate::lines::words;
use crate::owner::FirstStart;
use crate::{Site, StartKind};

const KEPT_RUNNING: &str =
    "Kubernetes keeps a pod running: it can be killed or restarted, and comes back by itself";

pub struct Pod<'a> {
    pub kubectl: &'a [String],
    pub name: &'a str,
    pub container: &'a str,
    pub node: &'a str,
    pub obstacle: Option<&'a str>,
}

impl Pod<'_> {
    fn kubectl(&self, verb: &str) -> String {
        format!("kubectl {} {verb} {}", words(self.kubectl), quote(&format!("pod/{}", self.name)))
    }
}

impl ServiceManager for Pod<'_> {
    fn identity(&self) -> Identity {
        Identity::Pod(self.name.to_owned())
    }

    fn refusal(&self, _site: &Site, operation: Operation) -> Option<&str> {
        match operation {
            Operation::Act(NodeAction::Kill | NodeAction::Restart) => self.obstacle,
            Operation::Act(_) => self.obstacle.or(Some(KEPT_RUNNING)),
            Operation::Rebuild => Some(
                "its chart or operator decides how a pod joins: its manual says how to replace one",
            ),
            Operation::Upgrade => {
                Some("its chart or operator would undo this: change the image there")
            }
        }
    }

    fn preflight(&self, _site: &Site, _preflight: Preflight) -> Vec<String> {
        Vec::new()
    }

    fn trial(&self, _site: &Site, _kind: &StartKind) -> TrialPlan {
        TrialPlan::Impossible("it runs in a pod, on whose host no script can run")
    }

    fn act(&self, _site: &Site, action: NodeAction) -> Vec<String> {
        let now = if action == NodeAction::Kill { " --now" } else { "" };
        vec![self.kubectl("delete") + now]
    }

    fn hold(&self, _site: &Site) -> Vec<String> {
        Vec::new()
    }

    fn start(&self, _site: &Site) -> Vec<String> {
        Vec::new()
    }

    fn first_start(&self, _site: &Site, _initial_cluster: &str) -> Option<FirstStart> {
        None
    }

    fn upgrade(&self, _site: &Site, _program: &str) -> Vec<String> {
        Vec::new()
    }

    fn log(&self, _site: &Site, tail: Tail) -> Option<String> {
        Some(format!(
            "{} -c {} --tail={}",
            self.kubectl("logs"),
            quote(self.container),
            tail.arguments()
        ))
    }

    fn node(&self) -> Option<&str> {
        Some(self.node)
    }

    fn manages_membership(&self) -> bool {
        true
    }
}
