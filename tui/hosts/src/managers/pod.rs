//! A pod of a StatefulSet. `kube::tasks` stops and starts it through the API server, so its scripts only work
//! on files.
//!
//! Invariant: the commands that are shown have the effect of those requests.

use protocol::NodeAction;
use text::shell::quote;

use super::{Identity, Operation, Preflight, ServiceManager, Tail, TrialPlan};
use crate::kube::manifests::{NO_IMAGE, utility_name};
use crate::lines::words;
use crate::owner::FirstStart;
use crate::{PodPhase, PodTask, Site, StartKind, Task};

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

    fn refusal(&self, site: &Site, operation: Operation) -> Option<&str> {
        self.obstacle.or(match (operation, site.pod.as_ref().map(|pod| &pod.phase)) {
            (Operation::Upgrade, _) => Some("its image belongs to its chart"),
            (Operation::Act(NodeAction::Pause | NodeAction::Resume), _) => {
                Some("Kubernetes cannot pause a pod: use `stop` and `start`")
            }
            (_, Some(PodPhase::Absent)) => {
                Some("its pod does not exist: `kubectl describe statefulset` says why")
            }
            (Operation::Act(NodeAction::Stop), Some(PodPhase::Unscheduled(_))) => {
                Some("its pod is Pending")
            }
            _ => None,
        })
    }

    fn preflight(&self, site: &Site, preflight: Preflight) -> Vec<String> {
        match preflight {
            Preflight::Control => vec![format!("has_room {} 1", quote(&site.work_path("")))],
            Preflight::FirstStart | Preflight::Upgrade(_) => Vec::new(),
        }
    }

    fn trial(&self, _site: &Site, _kind: &StartKind) -> TrialPlan {
        TrialPlan::Impossible("it runs in a pod, on whose host no script can run")
    }

    fn act(&self, _site: &Site, _action: NodeAction) -> Vec<String> {
        Vec::new()
    }

    fn shown(&self, site: &Site, task: &Task, mut script: Vec<String>) -> Vec<String> {
        let set_image =
            |image| format!("{} {}={image}", self.kubectl("set image"), quote(self.container));
        let first_start =
            |what: &str| format!("# etcd runs in an ephemeral container of {}, {what}", self.name);
        if !script.is_empty() {
            script.insert(0, format!("# in the pod {}", utility_name(self.name)));
        }
        match task {
            Task::Act(NodeAction::Kill) => script.push(self.kubectl("delete") + " --now"),
            Task::Act(NodeAction::Start) if site.pod.as_ref().is_some_and(|pod| pod.is_held()) => {
                let original = format!(
                    "\"$({} -o 'jsonpath={{.metadata.annotations.etcd-tui/image}}')\"",
                    self.kubectl("get")
                );
                script.push(set_image(original));
            }
            Task::Act(NodeAction::Start | NodeAction::Restart) | Task::Pod(PodTask::Release) => {
                script.push(self.kubectl("delete"))
            }
            Task::Pod(PodTask::Evict) => script.push(
                self.kubectl("delete") + "  # as an eviction, which respects disruption budgets",
            ),
            Task::Act(NodeAction::Stop) | Task::MoveAside { .. } => {
                script.insert(0, set_image(NO_IMAGE.to_owned()))
            }
            Task::Act(NodeAction::Wipe) => {
                let moving = Task::MoveAside {
                    work: "etcd-tui-wiped-TIME".to_owned(),
                    cluster: 0,
                    member: 0,
                };
                return crate::commands(site, &moving);
            }
            Task::Join { .. } => script.push(first_start("with --initial-cluster-state=existing")),
            Task::NewCluster { .. } => script.push(first_start("with the new data")),
            _ => {}
        }
        script
    }

    fn hold(&self, _site: &Site) -> Vec<String> {
        Vec::new()
    }

    fn start(&self, _site: &Site) -> Vec<String> {
        vec![r#"forget_removal "$data" "$work""#.to_owned()]
    }

    fn first_start(&self, _site: &Site, _initial_cluster: &str) -> Option<FirstStart> {
        None
    }

    fn upgrade(&self, _site: &Site, _program: &str) -> Vec<String> {
        Vec::new()
    }

    fn log(&self, _site: &Site, _tail: Tail) -> Option<String> {
        None
    }

    fn node(&self) -> Option<&str> {
        Some(self.node)
    }

    fn manages_membership(&self) -> bool {
        true
    }
}
