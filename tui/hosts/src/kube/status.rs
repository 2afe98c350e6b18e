//! What Kubernetes reports about a member's pod. Pure.
//!
//! Invariant: a held pod is stopped once its container has ended or failed to start. The kubelet alternates
//! between InvalidImageName and CrashLoopBackOff.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::manifests::{DATA_MOVED, ORIGINAL_IMAGE, STOPPED, TEMPORARY_PREFIX};
use super::{Hazard, Pod, list, string};
use crate::{Exit, Ids};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PodPhase {
    #[default]
    Absent,
    /// It has no node, for this reason.
    Unscheduled(String),
    Creating,
    /// The kubelet cannot start its container, for this reason.
    Blocked(String),
    Running,
    /// Its container has exited, and the kubelet will start it again.
    Crashing,
    Stopping,
    /// etcd-tui has stopped it.
    Stopped,
    /// It is stopped, and its member runs in an ephemeral container.
    Temporary,
    Terminating,
}

/// A member's pod, as last seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodState {
    pub name: String,
    pub phase: PodPhase,
    pub is_ready: bool,
    pub restarts: u32,
    /// The reason and the exit code of its container's last end.
    pub last_end: Option<(String, i64)>,
    /// From its log: why it has exited, and as which member and at which revision it has last started.
    pub exit: Option<Exit>,
    pub logged_member: Option<u64>,
    pub start_revision: Option<i64>,
    /// When its container has started, in seconds since 1970.
    pub started_at: Option<i64>,
    /// How many of the last two runs of its container have logged something, but no line of etcd.
    pub runs_without_etcd: u32,
    pub has_volatile_data: bool,
    /// In thousandths of a processor.
    pub cpu_limit_millis: Option<u64>,
    /// Where its chart keeps the password of root.
    pub root_password: Option<String>,
    /// Whether etcd-tui has moved its data aside.
    pub is_emptied: bool,
    pub hazards: Vec<Hazard>,
    /// The ids that it gives itself when it bootstraps without data.
    pub bootstrap_ids: Option<Ids>,
    pub claims: Vec<String>,
    pub(crate) rebuild_obstacle: Option<String>,
    /// Where the directories of plans are. Start scripts delete whole data directories.
    pub(crate) work_parent: Option<String>,
    /// Whether a utility pod has its volume, so that its data is known.
    pub has_utility: bool,
}

impl PodState {
    /// Whether the kubelet leaves its container alone.
    pub fn is_held(&self) -> bool {
        matches!(self.phase, PodPhase::Stopped | PodPhase::Temporary)
    }

    /// Whether its log shows that it has bootstrapped, in the place of the member with this id.
    pub fn has_bootstrapped_over(&self, member: u64) -> bool {
        let own = self.bootstrap_ids.map(|ids| ids.member);
        member != 0 && own.is_some() && self.logged_member == own && own != Some(member)
    }

    /// Whether its container has ended before etcd had logged a line, and has come no further since.
    pub fn is_stuck_in_script(&self) -> bool {
        match self.phase {
            PodPhase::Running => !self.is_ready && self.runs_without_etcd > 1,
            PodPhase::Crashing => self.restarts > 1 && self.runs_without_etcd > 0,
            _ => false,
        }
    }

    pub fn restores_snapshot(&self) -> bool {
        self.hazards.contains(&Hazard::RestoresSnapshot)
    }

    pub fn is_out_of_memory(&self) -> bool {
        self.last_end.as_ref().is_some_and(|(reason, _)| reason == "OOMKilled")
    }

    /// The claim that is deleted as soon as the pod is gone.
    pub fn deleted_claim(&self) -> Option<&str> {
        self.hazards.iter().find_map(|hazard| match hazard {
            Hazard::ClaimDeleted(claim) => Some(claim.as_str()),
            _ => None,
        })
    }

    /// Why it is not worth waiting any longer for a pod that was started this long ago.
    pub fn failure_to_start(&self, waited: Duration) -> Option<String> {
        let seconds = match self.phase {
            PodPhase::Running | PodPhase::Temporary => return None,
            PodPhase::Stopped => 10,
            // The first start may fail because its name is not in DNS yet.
            PodPhase::Crashing if self.restarts >= 2 => 30,
            PodPhase::Crashing | PodPhase::Blocked(_) | PodPhase::Absent => 60,
            // A node may have to be added, or a volume to be moved.
            PodPhase::Unscheduled(_)
            | PodPhase::Creating
            | PodPhase::Stopping
            | PodPhase::Terminating => 240,
        };
        let trouble = self.trouble().filter(|_| waited.as_secs() > seconds)?;
        Some(format!("the pod {} {trouble}", self.name))
    }

    /// One word, as far as possible that of `kubectl get pods`.
    pub fn status(&self) -> &str {
        match &self.phase {
            PodPhase::Absent => "Absent",
            PodPhase::Unscheduled(_) => "Pending",
            PodPhase::Creating => "ContainerCreating",
            PodPhase::Blocked(why) => why.split(": ").next().unwrap_or(why),
            PodPhase::Running => "Running",
            PodPhase::Crashing => "CrashLoopBackOff",
            PodPhase::Stopping => "Stopping",
            PodPhase::Stopped => "Stopped",
            PodPhase::Temporary => "Repairing",
            PodPhase::Terminating => "Terminating",
        }
    }

    /// What is wrong with it, as words that follow its name; `None` if it is ready.
    pub fn trouble(&self) -> Option<String> {
        let mut history = String::new();
        if let Some((reason, code)) = &self.last_end {
            history = format!(
                " after {} (last exit: {reason}, code {code})",
                text::count(self.restarts as usize, "restart")
            );
        }
        let cause = self.exit.as_ref().map(|exit| format!(": {}", exit.line)).unwrap_or_default();
        Some(match &self.phase {
            PodPhase::Running if self.is_ready => return None,
            PodPhase::Running => format!("is not ready{history}{cause}"),
            PodPhase::Crashing => format!("is in CrashLoopBackOff{history}{cause}"),
            PodPhase::Absent => "does not exist".to_owned(),
            PodPhase::Unscheduled(why) => format!("is Pending ({why})"),
            PodPhase::Creating => "is being created".to_owned(),
            PodPhase::Blocked(why) => format!("cannot start ({why})"),
            PodPhase::Stopping => "is being stopped".to_owned(),
            PodPhase::Stopped if self.is_emptied => {
                "was stopped by etcd-tui, and its data was moved aside".to_owned()
            }
            PodPhase::Stopped => format!("was stopped by etcd-tui{cause}"),
            PodPhase::Temporary => {
                "runs its member in an ephemeral container until a repair has finished".to_owned()
            }
            PodPhase::Terminating => "is Terminating".to_owned(),
        })
    }
}

/// The reason of a state or a condition, with its message.
pub fn explained(state: &Value) -> String {
    let whole = format!("{}: {}", string(&state["reason"]), string(&state["message"]));
    text::fit(&text::printable(&whole), 300).trim_matches([':', ' ', '.']).to_owned()
}

/// Whether a waiting container is only on its way.
pub fn is_on_its_way(waiting: &Value) -> bool {
    matches!(waiting["reason"].as_str(), None | Some("ContainerCreating" | "PodInitializing"))
}

impl Pod {
    fn condition(&self, kind: &str) -> &Value {
        list(&self.json["status"]["conditions"])
            .iter()
            .find(|condition| condition["type"] == kind)
            .unwrap_or(&Value::Null)
    }

    fn status_among(&self, statuses: &str, name: &Value) -> &Value {
        list(&self.json["status"][statuses])
            .iter()
            .find(|status| status["name"] == *name)
            .unwrap_or(&Value::Null)
    }

    pub fn container_status(&self) -> &Value {
        self.status_among("containerStatuses", &self.container["name"])
    }

    /// The name and the state of the last ephemeral container in which its member was started.
    pub fn temporary(&self) -> Option<(String, &Value)> {
        let mut names = list(&self.json["spec"]["ephemeralContainers"])
            .iter()
            .map(|container| &container["name"]);
        let name =
            names.rfind(|name| self.has_hold() && string(name).starts_with(TEMPORARY_PREFIX))?;
        Some((string(name), &self.status_among("ephemeralContainerStatuses", name)["state"]))
    }

    pub fn annotation(&self, name: &str) -> Option<&str> {
        self.json["metadata"]["annotations"][name].as_str()
    }

    /// Whether it was told to stop. Someone may have put its image back by hand.
    pub fn has_hold(&self) -> bool {
        self.annotation(STOPPED).is_some()
            && string(&self.container["image"]).contains(super::manifests::NO_IMAGE)
    }

    /// Whether the kubelet knows of the hold; `None` if the status does not show that, as before Kubernetes 1.34.
    pub fn is_hold_noticed(&self) -> Option<bool> {
        if self.container_status()["state"]["waiting"]["reason"] == "InvalidImageName" {
            return Some(true);
        }
        Some(
            self.json["status"]["observedGeneration"].as_u64()?
                >= self.json["metadata"]["generation"].as_u64()?,
        )
    }

    /// The image of its member, also while it is stopped.
    pub fn image(&self) -> String {
        match self.annotation(ORIGINAL_IMAGE) {
            Some(image) if self.has_hold() => image.to_owned(),
            _ => string(&self.container["image"]),
        }
    }

    pub fn is_ready(&self) -> bool {
        self.condition("Ready")["status"] == "True" && self.phase() == PodPhase::Running
    }

    /// Tells this run of its member from others; `None` if it does not run.
    pub fn run(&self) -> Option<String> {
        if let Some((name, state)) = self.temporary()
            && state.get("running").is_some()
        {
            return Some(format!("{}/{name}", self.uid()));
        }
        let status = self.container_status();
        status["state"].get("running")?;
        Some(format!("{}/{}", self.uid(), status["restartCount"]))
    }

    /// When a node is silent, its controller marks the pods as not ready, and leaves the rest of their status.
    /// That mark can outlast the silence (Kubernetes' issue 120256).
    pub fn is_on_silent_node(&self) -> bool {
        if self.has_live_node {
            return false;
        }
        // Five minutes later it deletes them, which only the node could finish.
        self.condition("DisruptionTarget")["reason"] == "DeletionByTaintManager"
            || self.condition("Ready")["status"] == "False"
                && self.condition("ContainersReady")["status"] == "True"
                && list(&self.json["spec"]["readinessGates"]).is_empty()
    }

    pub fn phase(&self) -> PodPhase {
        let state = &self.container_status()["state"];
        let waiting = &state["waiting"];
        if self.json["metadata"]["deletionTimestamp"].is_string() {
            return PodPhase::Terminating;
        }
        if self.condition("PodScheduled")["status"] == "False" {
            return PodPhase::Unscheduled(explained(self.condition("PodScheduled")));
        }
        let failed_init = list(&self.json["status"]["initContainerStatuses"]).iter().find(|init| {
            !is_on_its_way(&init["state"]["waiting"])
                || init["state"]["terminated"]["exitCode"].as_i64().is_some_and(|code| code != 0)
        });
        if self.has_hold() {
            return match self.temporary() {
                Some((_, state)) if state.get("terminated").is_none() => PodPhase::Temporary,
                _ if state.get("running").is_some() => PodPhase::Stopping,
                // The kubelet may still be creating the container from the original image.
                _ if state.get("terminated").is_none()
                    && is_on_its_way(waiting)
                    && failed_init.is_none() =>
                {
                    PodPhase::Stopping
                }
                _ => PodPhase::Stopped,
            };
        }
        if state.get("running").is_some() {
            PodPhase::Running
        } else if state.get("terminated").is_some() || waiting["reason"] == "CrashLoopBackOff" {
            PodPhase::Crashing
        } else if let Some(init) = failed_init {
            PodPhase::Blocked(format!(
                "Init:Error: its init container {} fails",
                string(&init["name"])
            ))
        } else if is_on_its_way(waiting) {
            PodPhase::Creating
        } else {
            PodPhase::Blocked(explained(waiting))
        }
    }

    /// What the pod itself shows.
    pub fn state(&self) -> PodState {
        let status = self.container_status();
        let ended = status["state"].get("terminated").or(status["lastState"].get("terminated"));
        let data = self.launch.data_dir().unwrap_or_default();
        let parent = data.rsplit_once('/').map(|(parent, _)| parent.to_owned());
        PodState {
            name: self.name.clone(),
            phase: self.phase(),
            is_ready: self.is_ready(),
            restarts: status["restartCount"].as_u64().unwrap_or(0) as u32,
            last_end: ended.map(|end| {
                (text::printable(&string(&end["reason"])), end["exitCode"].as_i64().unwrap_or(0))
            }),
            started_at: string(&status["state"]["running"]["startedAt"])
                .parse()
                .ok()
                .map(jiff::Timestamp::as_second),
            has_volatile_data: self.has_volatile_data(),
            cpu_limit_millis: self.cpu_limit_millis(),
            root_password: self.root_password().map(|source| source.to_string()),
            is_emptied: self.has_hold() && self.annotation(DATA_MOVED).is_some(),
            bootstrap_ids: Some(self.bootstrap_ids()),
            claims: self.claims(),
            work_parent: parent
                .filter(|parent| !parent.is_empty() && self.mount(parent) == self.mount(&data)),
            ..PodState::default()
        }
    }

    /// The API server writes such a quantity as `500m` or `2`. While a resize is pending, only the status has
    /// the limit that is in force.
    fn cpu_limit_millis(&self) -> Option<u64> {
        let resources =
            self.container_status().get("resources").unwrap_or(&self.container["resources"]);
        let limit = resources["limits"]["cpu"].as_str()?;
        match limit.strip_suffix('m') {
            Some(millis) => millis.parse().ok(),
            None => limit.parse::<u64>().ok()?.checked_mul(1_000),
        }
    }

    /// The claims of its data. If its data directory is not known, that may be any of its claims.
    pub fn claims(&self) -> Vec<String> {
        let mut volumes: Vec<&Value> =
            self.data_mounts().into_iter().map(|(_, volume)| volume).collect();
        if volumes.is_empty() {
            volumes.extend(list(&self.json["spec"]["volumes"]));
        }
        volumes
            .iter()
            .filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
            .map(Into::into)
            .collect()
    }
}
