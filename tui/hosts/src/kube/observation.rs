//! Finds the [`Identity`] of a member's container.
//!
//! Invariant: nothing that is started here mounts the member's volume.

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::control::Mode;
use super::identity::{Identity, PRINT_LABEL, has_fixed_level, level_in};
use super::kubectl::Kubectl;
use super::{POLL_EVERY, Pod, list, manifests, string, utility};
use crate::{Error, host_timeout};

/// Without the prefix of those in which a member runs.
const LABEL_CONTAINER: &str = "label-for-etcd-tui";

pub async fn observe(kubectl: &Kubectl, pod: &Pod, utility_image: &str) -> Result<Identity, Error> {
    let container = pod.temporary().map_or_else(|| pod.container_name(), |(name, _)| name);
    // This fails in an image without a shell.
    if pod.run().is_some()
        && let Ok(identity) = read(kubectl, &pod.name, &container, "/proc/self/status").await
    {
        return Ok(identity);
    }
    let mut identity = of_stand_in(kubectl, pod, utility_image).await?;
    if identity.level.is_some() && !has_fixed_level(pod) {
        identity.level = Some(own_level(kubectl, pod, utility_image).await?);
    }
    Ok(identity)
}

/// `status` is a word of the shell.
async fn read(
    kubectl: &Kubectl,
    pod: &str,
    container: &str,
    status: &str,
) -> Result<Identity, Error> {
    let script = format!("cat {status}; {PRINT_LABEL}");
    let container = format!("--container={container}");
    let output = kubectl.run(&["exec", pod, &container, "--", "sh", "-c", &script]).await?;
    Identity::parse(&String::from_utf8_lossy(&output)).ok_or_else(|| {
        Error::Failed(format!("the user of etcd cannot be read in the pod {pod}: name an image with BusyBox, with --utility-image"))
    })
}

/// The identity that the member's image gets in another pod on the same node.
async fn of_stand_in(kubectl: &Kubectl, pod: &Pod, utility_image: &str) -> Result<Identity, Error> {
    let manifest = manifests::stand_in(pod, utility_image);
    let name = string(&manifest["metadata"]["name"]);
    utility::start(kubectl, pod, &manifest).await?;
    let status = r#""$(grep -ls ^etcd /proc/[0-9]*/comm | sed 's/comm$/status/;q')""#;
    let identity = read(kubectl, &name, "files", status).await;
    utility::delete_named(kubectl, &name).await?;
    identity
}

/// Only a container of the pod itself can tell its level. It exits at once, and its log stays.
async fn own_level(kubectl: &Kubectl, pod: &Pod, utility_image: &str) -> Result<String, Error> {
    let is_ours = |container: &Value| container["name"] == LABEL_CONTAINER;
    if !list(&pod.json["spec"]["ephemeralContainers"]).iter().any(is_ours) {
        let container = json!({
            "name": LABEL_CONTAINER, "image": utility_image, "command": ["sh", "-c", PRINT_LABEL],
            "securityContext": Identity::admissible(pod).security_context(pod),
        });
        let url = Mode::Real.url(pod, "ephemeralcontainers");
        kubectl
            .send(&["replace", "--raw", &url], &manifests::with_ephemeral(pod, container))
            .await?;
    }
    let container = format!("--container={LABEL_CONTAINER}");
    let began = Instant::now();
    while began.elapsed() < host_timeout() {
        // It has no log before it has started.
        let log = kubectl.run(&["logs", &pod.reference(), &container]).await.unwrap_or_default();
        if let Some(level) = level_in(&String::from_utf8_lossy(&log)) {
            return Ok(level);
        }
        sleep(POLL_EVERY).await;
    }
    Err(Error::Refused(format!(
        "the SELinux level of the pod {} cannot be read, and a utility pod with another one would lock it out of its volume: set seLinuxOptions.level in its chart",
        pod.name
    )))
}
