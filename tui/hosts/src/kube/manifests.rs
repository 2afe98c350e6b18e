//! The utility pod, and the patches that stop and start a member's pod. Pure.
//!
//! A pod is *held* by an image name that is not valid: the kubelet stops the container, asks no registry,
//! and keeps the pod with its address and its volumes.
//!
//! Invariant: a patch applies only to the pod with the uid that was seen, and no label of a member is copied.

use serde_json::{Value, json};

use super::identity::{Identity, has_fixed_level};
use super::settings::mount_sub_path;
use super::{Pod, list, string};

pub const DEFAULT_UTILITY_IMAGE: &str = "busybox:1.37";
pub const NO_IMAGE: &str = "STOPPED-BY-ETCD-TUI";
/// The annotations of a held pod.
pub const STOPPED: &str = "etcd-tui/stopped";
pub const ORIGINAL_IMAGE: &str = "etcd-tui/image";
pub const DATA_MOVED: &str = "etcd-tui/data-moved";
pub const UTILITY_LABEL: &str = "etcd-tui/utility-of";
pub const TEMPORARY_PREFIX: &str = "etcd-tui-";
/// The member's etcd in the utility pod: see `utility.sh`.
pub const UTILITY_ETCD: &str = "/tmp/bin/etcd";

/// The utility pod's main script. It exits after 10 to 20 idle minutes, so a forgotten pod frees the volume.
const UNTIL_UNUSED: &str = "trap exit TERM
while sleep 600 & wait $!; rm /tmp/used || grep -qs 'etcd-tui-[l]ock' /proc/[0-9]*/cmdline; do :; done
kill -KILL $(grep -ls ^etcd /proc/[0-9]*/comm | cut -d/ -f3)";

pub fn utility_name(pod: &str) -> String {
    format!("{pod}-utility")
}

fn patch(pod: &Pod, image: &str, annotations: Value) -> Value {
    json!({
        "metadata": {"uid": pod.uid(), "annotations": annotations},
        "spec": {"containers": [{"name": pod.container_name(), "image": image}]},
    })
}

pub fn hold(pod: &Pod, holder: &str) -> Value {
    let (namespace, name, container, image) =
        (&pod.namespace, &pod.name, pod.container_name(), pod.image());
    let note = format!(
        "Stopped by {holder}. To start it with kubectl alone: kubectl -n {namespace} set image pod/{name} {container}={image}. \
         If an ephemeral container runs in it, use this instead: kubectl -n {namespace} delete pod/{name}"
    );
    patch(pod, NO_IMAGE, json!({STOPPED: note, ORIGINAL_IMAGE: image, DATA_MOVED: null}))
}

pub fn end_of_hold(pod: &Pod) -> Value {
    patch(pod, &pod.image(), json!({STOPPED: null, ORIGINAL_IMAGE: null, DATA_MOVED: null}))
}

/// Says where the data of a held pod has gone, or that it has data again.
pub fn data_note(pod: &Pod, moved_to: Option<&str>) -> Value {
    let note = moved_to.map(|place| format!("Its data was moved to {place}. It cannot start until etcd-tui has replaced it, or that data is moved back."));
    json!({"metadata": {"uid": pod.uid(), "annotations": {DATA_MOVED: note}}})
}

pub fn eviction(pod: &Pod) -> Value {
    json!({
        "apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": {"name": pod.name, "namespace": pod.namespace},
        "deleteOptions": {"preconditions": {"uid": pod.uid()}},
    })
}

/// The pod with a further ephemeral container.
pub fn with_ephemeral(pod: &Pod, container: Value) -> Value {
    let mut changed = pod.json.clone();
    changed["spec"]["ephemeralContainers"] =
        [list(&pod.json["spec"]["ephemeralContainers"]), &[container]].concat().into();
    // The uid is the only precondition, because the kubelet keeps changing the status.
    changed["metadata"]["resourceVersion"] = Value::Null;
    changed
}

/// A pod without the member's data, whose etcd has the user that the member's own container gets.
pub fn stand_in(pod: &Pod, image: &str) -> Value {
    let mut manifest = beside(pod, image, &Identity::admissible(pod), Vec::new(), Vec::new());
    manifest["metadata"]["name"] = json!(format!("{}-stand-in", pod.name));
    manifest["spec"]["containers"][1]["securityContext"] = pod.container["securityContext"].clone();
    // Its shell may not be allowed to end that etcd.
    manifest["spec"]["activeDeadlineSeconds"] = json!(1200);
    manifest
}

/// A pod with the member's data. The kubelet mounts no `deleted_claim`, so an empty directory stands in for that.
pub fn utility(pod: &Pod, image: &str, identity: &Identity, deleted_claim: Option<&str>) -> Value {
    let mut volumes = vec![json!({"name": "etcd-tui", "emptyDir": {}})];
    let mut mounts = vec![json!({"name": "etcd-tui", "mountPath": "/tmp"})];
    for (mount, volume) in pod.data_mounts() {
        mounts.push(json!({"name": mount["name"], "mountPath": mount["mountPath"], "subPath": mount_sub_path(mount, &pod.variables)}));
        if deleted_claim == Some(&string(&volume["persistentVolumeClaim"]["claimName"])) {
            volumes.push(json!({"name": volume["name"], "emptyDir": {}}));
        } else {
            volumes.push(volume.clone());
        }
    }
    volumes.dedup();
    beside(pod, image, identity, volumes, mounts)
}

/// A pod on the member's node. The container `files` has the shell. The container `etcd` only waits for its input,
/// so that the shell can use the programs of the member's image.
fn beside(
    pod: &Pod,
    image: &str,
    identity: &Identity,
    volumes: Vec<Value>,
    mounts: Vec<Value>,
) -> Value {
    let mut waiting = vec![pod.launch.program.as_str()];
    if pod.launch.is_ours() {
        waiting.push("node");
    }
    waiting.push("--config-file=/dev/stdin");
    let (spec, requests) = (&pod.json["spec"], json!({"cpu": "1m", "memory": "16Mi"}));
    let mut pod_context = spec["securityContext"].clone();
    // Otherwise the kubelet changes the modes of all files under the running member.
    pod_context["fsGroupChangePolicy"] = json!("OnRootMismatch");
    if let Some(level) = identity.level.as_ref().filter(|_| !has_fixed_level(pod)) {
        pod_context["seLinuxOptions"]["level"] = json!(level);
        // With a known level, the kubelet might otherwise want other mount options than the member's.
        pod_context["seLinuxChangePolicy"] = json!("Recursive");
    }
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": utility_name(&pod.name),
            "labels": {UTILITY_LABEL: pod.name, "sidecar.istio.io/inject": "false"},
            "annotations": {
                "kubernetes.io/description": format!("etcd-tui works on the volume of {} here. It can be deleted when no repair runs.", pod.name),
                "linkerd.io/inject": "disabled",
            },
            // It goes with the member's pod, whose volume may then be needed on another node.
            "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": pod.name, "uid": pod.uid()}],
        },
        "spec": {
            "nodeName": spec["nodeName"], "tolerations": spec["tolerations"], "priorityClassName": spec["priorityClassName"],
            "serviceAccountName": spec["serviceAccountName"], "imagePullSecrets": spec["imagePullSecrets"],
            "automountServiceAccountToken": false, "enableServiceLinks": false, "shareProcessNamespace": true,
            "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
            "securityContext": pod_context, "volumes": volumes,
            "containers": [
                {
                    "name": "files", "image": image, "command": ["sh", "-c", UNTIL_UNUSED], "volumeMounts": mounts,
                    "securityContext": identity.security_context(pod),
                    "resources": {"requests": requests, "limits": pod.container["resources"]["limits"]},
                },
                {
                    "name": "etcd", "image": pod.image(), "imagePullPolicy": "IfNotPresent", "command": waiting, "stdin": true,
                    "securityContext": identity.security_context(pod),
                    "resources": {"requests": requests, "limits": {"cpu": "100m", "memory": "128Mi"}},
                },
            ],
        },
    })
}
