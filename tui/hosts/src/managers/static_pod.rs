//! A static pod, which the kubelet runs while its manifest is in place.
//!
//! Invariant: the manifest is edited only while it is parked outside the kubelet's directory.

use protocol::NodeAction;
use text::shell::quote;

use super::{
    Definition, Identity, Launcher, Operation, Preflight, ServiceManager, Tail, TrialPlan, process,
};
use crate::lines::{block, words};
use crate::owner::FirstStart;
use crate::site::parked;
use crate::{Site, StartKind};

pub struct StaticPod<'a> {
    pub manifest: &'a str,
    pub image: &'a str,
    pub is_editable: bool,
}

impl StaticPod<'_> {
    fn park(&self) -> String {
        format!("park {} {}", quote(self.manifest), quote(&parked(self.manifest)))
    }

    fn set_image(&self, from: &str, to: &str) -> Vec<String> {
        vec![format!("set_image {}", words(&[parked(self.manifest), from.into(), to.into()]))]
    }
}

impl ServiceManager for StaticPod<'_> {
    fn identity(&self) -> Identity {
        Identity::StaticPod
    }

    fn refusal(&self, _site: &Site, operation: Operation) -> Option<&str> {
        match operation {
            Operation::Rebuild if !self.is_editable => {
                Some("its manifest does not have a line for each flag")
            }
            Operation::Act(_) | Operation::Rebuild | Operation::Upgrade => None,
        }
    }

    fn preflight(&self, _site: &Site, preflight: Preflight) -> Vec<String> {
        vec![match preflight {
            Preflight::Control => format!("has_kubelet {}", quote(self.manifest)),
            Preflight::FirstStart => format!("has_room {} 1024", quote(self.manifest)),
            Preflight::Upgrade(image) => format!("has_image {}", quote(image)),
        }]
    }

    fn trial(&self, _site: &Site, kind: &StartKind) -> TrialPlan {
        let launcher = match kind {
            StartKind::Upgrade(image) => Launcher::Image(image.clone()),
            StartKind::Restart | StartKind::Join => Launcher::SameContainer,
        };
        TrialPlan::Run(Definition::Manifest(self.manifest.to_owned()), launcher)
    }

    fn act(&self, site: &Site, action: NodeAction) -> Vec<String> {
        process::act(self, site, action, |pid| vec![format!("kill_held {pid} {}", self.park())])
    }

    fn hold(&self, site: &Site) -> Vec<String> {
        let wait = site.launch.wal_dir().map(|wal| format!("await_unused {}", quote(&wal)));
        [self.park()].into_iter().chain(wait).collect()
    }

    fn start(&self, _site: &Site) -> Vec<String> {
        vec![format!(
            "[ -e {0} ] || mv {1} {0}",
            quote(self.manifest),
            quote(&parked(self.manifest))
        )]
    }

    fn first_start(&self, _site: &Site, _initial_cluster: &str) -> Option<FirstStart> {
        Some(FirstStart::Manifest(self.manifest.to_owned()))
    }

    fn upgrade(&self, site: &Site, program: &str) -> Vec<String> {
        let image = self.image;
        let mut lines =
            [self.act(site, NodeAction::Stop), self.set_image(image, program), self.start(site)]
                .concat();
        if let Some(wal) = site.launch.wal_dir() {
            let why = format!("{program} has not started in 3 minutes, so {image} is restored");
            let undo = [
                self.hold(site),
                self.set_image(program, image),
                self.start(site),
                vec![format!("fail {}", quote(&why))],
            ];
            lines.extend(block(&format!("! is_opened {} 180", quote(&wal)), undo.concat()));
        }
        lines
    }

    fn log(&self, _site: &Site, tail: Tail) -> Option<String> {
        Some(pod_log(tail))
    }

    fn image(&self) -> Option<&str> {
        Some(self.image)
    }
}

pub fn pod_log(tail: Tail) -> String {
    match tail {
        Tail::Last { .. } => tail.of_file(r#""$(pod_log)""#),
        Tail::Since(seconds) => format!("pod_logs_since {seconds}"),
    }
}
