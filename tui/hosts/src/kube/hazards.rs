//! Whether a deleted pod comes back: with its data, as the same member, and with the same version. Pure.
//!
//! Invariant: what cannot be read is a hazard itself.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::settings::{Referents, is_unresolved};
use super::{Pod, PodPhase, list, string};

/// A way in which the deletion of a pod is more than a restart. The user decides about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hazard {
    /// With kubectl's words.
    Unknown(String),
    /// The command of its preStop hook, which also runs when it is only stopped.
    Hook(String),
    ClaimDeleted(String),
    NewImage {
        old: String,
        new: String,
    },
    UnknownDataDirectory,
    HostPath,
    MovingTag(String),
    /// The template has another value for this setting.
    NewSetting(String),
    Rollout,
    NotRecreated,
    /// It is created again only when this pod is ready.
    WaitsFor(String),
    /// Unless half of all members are healthy without it, Bitnami's start script deletes its data.
    RestoresSnapshot,
}

impl Hazard {
    pub fn describe(&self, pod: &str) -> String {
        text::printable(&match self {
            Self::Unknown(why) => format!(
                "it is unknown whether {pod} comes back with its data, because its StatefulSet and claims cannot be read ({why})"
            ),
            Self::Hook(command) => format!(
                "{pod} has a preStop hook ({command}), which may remove it from the cluster and discard its data"
            ),
            Self::ClaimDeleted(claim) => format!(
                "the claim {claim} is being deleted, and only the pod keeps it: {pod} comes back with an empty volume, and its present data is lost"
            ),
            Self::NewImage { old, new } => format!(
                "the StatefulSet has changed: {pod} comes back with the image {new} instead of {old}, without the checks of `upgrade`"
            ),
            Self::UnknownDataDirectory => format!(
                "the pod of {pod} does not show its data directory: if that is not on its volume, the data is lost"
            ),
            Self::HostPath => format!(
                "the data of {pod} is on a hostPath volume, so it comes back empty if it is scheduled on another node"
            ),
            Self::MovingTag(image) => format!(
                "the image {image} names no fixed version, so {pod} may come back with another one"
            ),
            Self::NewSetting(name) => format!(
                "the StatefulSet has changed: {pod} comes back with another {name}, so perhaps not as the same member"
            ),
            Self::Rollout => format!(
                "the StatefulSet is in a rolling update, so Kubernetes may delete {pod} and other pods at any moment"
            ),
            Self::NotRecreated => format!(
                "the StatefulSet is being deleted or scaled down, so {pod} does not come back"
            ),
            Self::RestoresSnapshot => format!(
                "{pod} has ETCD_DISASTER_RECOVERY, and too few other members serve: its start script deletes its data, and restores the chart's last snapshot"
            ),
            Self::WaitsFor(other) => format!(
                "the StatefulSet creates its pods in order, so {pod} does not come back until {other} is ready"
            ),
        })
    }
}

/// What decides about a pod besides itself.
pub struct Surroundings<'a> {
    pub pods: &'a [Pod],
    /// The StatefulSets and the claims of the namespace, or why they cannot be read.
    pub objects: Result<&'a [Value], String>,
    pub referents: &'a Referents,
}

impl Surroundings<'_> {
    pub fn object(&self, kind: &str, name: &str) -> Option<&Value> {
        self.objects
            .as_ref()
            .ok()?
            .iter()
            .find(|object| object["kind"] == kind && object["metadata"]["name"] == name)
    }

    fn stateful_set(&self, pod: &Pod) -> Option<&Value> {
        self.object("StatefulSet", &string(&pod.owner()["name"]))
    }

    /// The pod that its StatefulSet would create, if that has changed since this one was created.
    pub fn successor(&self, pod: &Pod) -> Option<Pod> {
        let set = self.stateful_set(pod)?;
        let partition = set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_u64();
        let is_current = set["status"]["updateRevision"]
            == pod.json["metadata"]["labels"]["controller-revision-hash"];
        if is_current || pod.ordinal() < partition {
            return None;
        }
        let (mut json, template) = (pod.json.clone(), &set["spec"]["template"]);
        json["spec"]["containers"] = template["spec"]["containers"].clone();
        json["metadata"]["annotations"] = template["metadata"]["annotations"].clone();
        let claims = list(&pod.json["spec"]["volumes"])
            .iter()
            .filter(|volume| volume.get("persistentVolumeClaim").is_some());
        json["spec"]["volumes"] =
            claims.chain(list(&template["spec"]["volumes"])).cloned().collect();
        Pod::of(&json, &mut self.referents.clone())
    }

    /// The pod that its StatefulSet would ask the API server for.
    pub fn request_for_successor(&self, pod: &Pod) -> Option<Value> {
        let set = self.stateful_set(pod)?;
        let mut next = set["spec"]["template"].clone();
        let metadata = next.get_mut("metadata")?;
        (metadata["name"], metadata["generateName"]) =
            (pod.name.clone().into(), pod.json["metadata"]["generateName"].clone());
        let is_claimed = |volume: &&Value| {
            list(&set["spec"]["volumeClaimTemplates"])
                .iter()
                .any(|claim| claim["metadata"]["name"] == volume["name"])
        };
        let others = list(&next["spec"]["volumes"]).iter().filter(|volume| !is_claimed(volume));
        next["spec"]["volumes"] = list(&pod.json["spec"]["volumes"])
            .iter()
            .filter(is_claimed)
            .chain(others)
            .cloned()
            .collect();
        (next["apiVersion"], next["kind"]) = ("v1".into(), "Pod".into());
        Some(next)
    }

    /// The pod that must be ready before the one with this name is created.
    pub fn waits_for(&self, pod: &str) -> Option<Hazard> {
        let (name, ordinal) = pod.rsplit_once('-')?;
        let set = self
            .object("StatefulSet", name)
            .filter(|set| set["spec"]["podManagementPolicy"] != "Parallel")?;
        let (first, ordinal) =
            (set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0), ordinal.parse().ok()?);
        if ordinal >= first + set["spec"]["replicas"].as_u64().unwrap_or(1) {
            return None;
        }
        let is_ready =
            |name: &String| self.pods.iter().any(|other| other.name == *name && other.is_ready());
        (first..ordinal)
            .map(|number| format!("{name}-{number}"))
            .find(|name| !is_ready(name))
            .map(Hazard::WaitsFor)
    }

    pub fn hazards(&self, pod: &Pod) -> Vec<Hazard> {
        let mut hazards = Vec::from_iter(hook(pod).map(Hazard::Hook));
        if restores_snapshot(
            self.successor(pod).as_ref().filter(|_| !pod.has_hold()).unwrap_or(pod),
        ) {
            hazards.push(Hazard::RestoresSnapshot);
        }
        if has_moving_tag(&pod.image()) {
            hazards.push(Hazard::MovingTag(pod.image()));
        }
        if pod.launch.get("data-dir").is_none_or(|path| is_unresolved(&path)) {
            hazards.push(Hazard::UnknownDataDirectory);
        }
        let is_pinned = pod.json["spec"]["nodeSelector"].get("kubernetes.io/hostname").is_some();
        if !is_pinned
            && pod.data_mounts().iter().any(|(_, volume)| volume.get("hostPath").is_some())
        {
            hazards.push(Hazard::HostPath);
        }
        if let Err(why) = &self.objects {
            hazards.push(Hazard::Unknown(why.clone()));
            return hazards;
        }
        for name in pod.claims() {
            match self.object("PersistentVolumeClaim", &name) {
                Some(claim) if !is_deleted(claim) => {}
                None if pod.node().is_empty() => {}
                _ => hazards.push(Hazard::ClaimDeleted(name)),
            }
        }
        let Some(set) = self.stateful_set(pod).filter(|set| !is_deleted(set)) else {
            hazards.push(Hazard::NotRecreated);
            return hazards;
        };
        let (first, ordinal) =
            (set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0), pod.ordinal().unwrap_or(0));
        if ordinal >= first + set["spec"]["replicas"].as_u64().unwrap_or(1) {
            hazards.push(Hazard::NotRecreated);
        }
        hazards.extend(self.waits_for(&pod.name));
        if let Some(next) = self.successor(pod) {
            hazards.extend(differences(pod, &next));
            if set["spec"]["updateStrategy"]["type"] != "OnDelete" {
                hazards.push(Hazard::Rollout);
            }
        }
        hazards
    }

    /// Why it must be neither deleted nor stopped.
    pub fn obstacle(&self, pod: &Pod) -> Option<String> {
        if pod.owner()["kind"] == "Node" {
            return Some(
                "it is a static pod, which the API server cannot stop: use --ssh".to_owned(),
            );
        }
        if let Some(refusal) = self.operator(pod) {
            return Some(refusal);
        }
        if pod.owner()["kind"] != "StatefulSet" {
            return Some("no StatefulSet would create its pod again".to_owned());
        }
        if pod.has_volatile_data() {
            return Some(
                "its data is on no persistent volume, and would be deleted with its pod".to_owned(),
            );
        }
        None
    }

    /// The refusal for a pod that an operator manages, with the procedure of that operator.
    fn operator(&self, pod: &Pod) -> Option<String> {
        let top = self.stateful_set(pod).unwrap_or(&pod.json);
        let is_custom = |owner: &&Value| string(&owner["apiVersion"]).contains('.');
        let owner = list(&top["metadata"]["ownerReferences"]).iter().find(is_custom);
        let label = string(&pod.json["metadata"]["labels"]["app.kubernetes.io/managed-by"]);
        let (kind, manager) = match owner {
            Some(owner) => (
                string(&owner["kind"]),
                format!(
                    "the operator of the {} {}",
                    string(&owner["kind"]),
                    string(&owner["name"])
                ),
            ),
            None if label == "etcd-druid" => {
                ("Etcd".to_owned(), "the operator etcd-druid".to_owned())
            }
            None if label.contains("operator") => (String::new(), format!("the operator {label}")),
            None => return None,
        };
        let procedure = match kind.as_str() {
            "Etcd" => {
                "etcd-druid rebuilds one member when its claim and its pod are deleted; without a quorum, follow \"Recovery from Quorum Loss\" in its manual"
            }
            "HostedControlPlane" => {
                "HyperShift rebuilds one member when its claim and its pod are deleted; without a quorum, follow \"Etcd Recovery\" in its manual"
            }
            "EtcdCluster" => {
                "change the members and the version in that EtcdCluster; for a repair, save a snapshot, and follow the operator's manual for a restore"
            }
            _ => "make the change in the operator's own resource, as its manual describes",
        };
        Some(text::printable(&format!(
            "{manager} manages it, and would undo the change: {procedure}"
        )))
    }

    /// Why it cannot be given other data.
    pub fn rebuild_obstacle(&self, pod: &Pod) -> Option<String> {
        if let PodPhase::Unscheduled(why) = pod.phase() {
            return Some(format!("its pod is Pending ({why})"));
        }
        let is_exclusive = |name: &String| {
            self.object("PersistentVolumeClaim", name)
                .is_some_and(|claim| claim["spec"]["accessModes"][0] == "ReadWriteOncePod")
        };
        let why = if let Some(claim) = pod.claims().into_iter().find(is_exclusive) {
            format!("the claim {claim} is ReadWriteOncePod, so no utility pod can mount it")
        } else {
            super::first_start::obstacle(pod)?
        };
        Some(format!(
            "{}. Only while the other members have a quorum and all data, you can replace it by hand: remove the member and add it again with etcdctl, set initial-cluster-state=existing in its chart, and delete its claim and its pod",
            text::printable(&why)
        ))
    }
}

fn restores_snapshot(pod: &Pod) -> bool {
    let value = pod.launch.variable("ETCD_DISASTER_RECOVERY").unwrap_or_default().to_lowercase();
    ["yes", "true", "1"].contains(&value.as_str())
        && crate::access::initial_members(&pod.launch).len() > 1
}

fn is_deleted(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

/// Its preStop hook, unless that only waits.
pub fn hook(pod: &Pod) -> Option<String> {
    let hook =
        pod.container["lifecycle"].get("preStop").filter(|hook| hook.get("sleep").is_none())?;
    let command = Vec::from_iter(list(&hook["exec"]["command"]).iter().map(string)).join(" ");
    let words: Vec<&str> = command.split_whitespace().collect();
    match words[..] {
        [] => Some("an HTTP request".to_owned()),
        [program, _] | [_, "-c", program, _] if program.rsplit('/').next() == Some("sleep") => None,
        _ => Some(text::fit(&words.join(" "), 80).trim_end().to_owned()),
    }
}

fn has_moving_tag(image: &str) -> bool {
    image
        .rsplit('/')
        .next()
        .and_then(|name| name.split_once(':'))
        .is_none_or(|(_, tag)| tag == "latest")
}

fn differences(pod: &Pod, next: &Pod) -> Vec<Hazard> {
    let mut hazards = Vec::new();
    if pod.image() != next.image() {
        hazards.push(Hazard::NewImage { old: pod.image(), new: next.image() });
    }
    for name in ["name", "data-dir", "wal-dir", "initial-advertise-peer-urls", "force-new-cluster"]
    {
        if pod.launch.get(name) != next.launch.get(name) {
            hazards.push(Hazard::NewSetting(format!("--{name}")));
        }
    }
    if pod.data_mounts() != next.data_mounts() {
        hazards.push(Hazard::NewSetting("mount of its data".to_owned()));
    }
    hazards
}
