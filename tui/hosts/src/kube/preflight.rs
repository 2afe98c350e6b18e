//! The checks before a pod is deleted or rebuilt.
//!
//! Invariant: they change nothing. Each request of the plan is tried as a dry run on the API server.

use std::collections::BTreeSet;

use serde_json::Value;
use tokio::time::Instant;

use super::control::Mode::DryRun;
use super::kubectl::{Failure, Reason};
use super::settings::{Referents, is_unresolved};
use super::{Kube, Pod, first_start, list, manifests, string};
use crate::{Error, host_of};

const DRY_CREATION: [&str; 3] = ["create", "--validate=false", "--dry-run=server"];

fn not_allowed(what: &str, failure: Failure) -> Error {
    match failure.reason {
        Reason::NoAnswer => failure.into(),
        _ => Error::Refused(format!(
            "Kubernetes does not allow {what} ({failure}): ask its administrator for the Role etcd-tui-repair, or for an exception from that rule"
        )),
    }
}

/// The Secrets and ConfigMaps without which the kubelet does not start a pod.
fn required_objects(value: &Value, found: &mut BTreeSet<String>) {
    list(value).iter().for_each(|item| required_objects(item, found));
    for (key, inner) in value.as_object().into_iter().flatten() {
        let name = string(&inner["name"]) + &string(&inner["secretName"]);
        match key.as_str() {
            _ if inner["optional"] == true => {}
            "secret" | "secretRef" | "secretKeyRef" => found.extend([format!("secret/{name}")]),
            "configMap" | "configMapRef" | "configMapKeyRef" => {
                found.extend([format!("configmap/{name}")])
            }
            _ => required_objects(inner, found),
        }
    }
}

impl Kube {
    /// Fails if its successor is proven not to start. Returns what the user should know.
    pub(super) async fn check_return(&self, pod: &Pod) -> Result<Vec<String>, Error> {
        let listing = self.listing_since(Instant::now()).await?;
        let (around, mut required, mut notes) =
            (listing.surroundings(), BTreeSet::new(), Vec::new());
        let successor = around.successor(pod);
        if successor.is_some() {
            notes
                .push("its StatefulSet has changed, and the new pod gets those changes".to_owned());
        }
        required_objects(&successor.as_ref().unwrap_or(pod).json["spec"], &mut required);
        for object in required {
            match self.kubectl.run(&["get", &object, "--output=name"]).await {
                Ok(_) => {}
                Err(failure) if failure.reason == Reason::NotFound => {
                    return Err(Error::Refused(format!(
                        "{object} is gone, so a new pod would not start: restore it"
                    )));
                }
                Err(_) => notes.push(format!("a new pod needs {object}, which cannot be checked")),
            }
        }
        if let Some(request) = around.request_for_successor(pod) {
            notes.extend(self.check_admission(&request).await?);
        }
        // A changed ConfigMap does not show in the pod, whose settings are read as they are now.
        let in_pod_itself = Pod::of(&pod.json, &mut Referents::default())
            .and_then(|bare| bare.launch.get("data-dir"));
        if in_pod_itself != pod.launch.get("data-dir")
            && let Some((before, now)) =
                self.logged_data_dir(pod).await.zip(pod.launch.get("data-dir"))
            && !is_unresolved(&now)
            && pod.launch.absolute(&before) != pod.launch.absolute(&now)
            && pod.is_ready()
        {
            return Err(Error::Refused(text::printable(&format!(
                "it has started with the data directory {before}, and its settings now name {now}, so it would come back empty: correct them"
            ))));
        }
        // A Role cannot grant the right to read nodes and volumes, so this is checked only for some users.
        let node = pod.node();
        if !node.is_empty()
            && self
                .kubectl
                .get(&["node", &node])
                .await
                .is_ok_and(|node| node["spec"]["unschedulable"] == true)
        {
            for claim in
                pod.claims().iter().filter_map(|name| around.object("PersistentVolumeClaim", name))
            {
                let volume = self
                    .kubectl
                    .get(&["persistentvolume", &string(&claim["spec"]["volumeName"])])
                    .await
                    .unwrap_or_default();
                if volume["spec"]["nodeAffinity"].to_string().contains("kubernetes.io/hostname") {
                    return Err(Error::Refused(format!(
                        "its volume is on the cordoned node {node}, so a new pod would stay Pending: run `kubectl uncordon {node}` first"
                    )));
                }
            }
            notes.push(format!("the node {node} is cordoned, so the new pod needs another one"));
        }
        Ok(notes)
    }

    /// A quota or a policy may be newer than the pod that runs.
    async fn check_admission(&self, successor: &Value) -> Result<Option<String>, Error> {
        let Err(failure) = self.kubectl.send(&DRY_CREATION, successor).await else {
            return Ok(None);
        };
        match failure.reason {
            // The name is checked last, and the present pod still counts against the quota.
            Reason::AlreadyExists | Reason::QuotaExceeded => Ok(None),
            Reason::NoAnswer => Err(failure.into()),
            _ if self.kubectl.run(&["auth", "can-i", "create", "pods"]).await.is_err() => {
                Ok(Some("whether Kubernetes admits its new pod is untested, because you may not create pods".to_owned()))
            }
            _ => Err(Error::Refused(format!("Kubernetes would refuse its new pod ({failure}): correct the chart or that rule first"))),
        }
    }

    pub(super) async fn check_restart(&self, pod: &Pod) -> Result<Vec<String>, Error> {
        let mut notes = self.check_return(pod).await?;
        match self.request_eviction(pod, DryRun).await {
            Ok(()) => {}
            Err(failure) if failure.reason == Reason::TooManyRequests => {
                notes.push("its disruption budget allows no eviction at the moment".to_owned())
            }
            Err(failure) => {
                self.request_deletion(pod, &[], DryRun)
                    .await
                    .map_err(|failure| not_allowed("deleting its pod", failure))?;
                notes.push(format!(
                    "it cannot be evicted, and a deletion ignores disruption budgets ({failure})"
                ));
            }
        }
        Ok(notes)
    }

    pub(super) async fn check_rebuild(&self, pod: &Pod, utility: &Value) -> Result<(), Error> {
        let (hold, launch) = (manifests::hold(pod, "a dry run"), first_start::launch(pod, "", ""));
        let (creation, stop, start, deletion, name, comeback) = tokio::join!(
            self.kubectl.send(&DRY_CREATION, utility),
            self.patch(pod, &hold, DryRun),
            self.add_container(pod, &launch, DryRun),
            self.request_deletion(pod, &[], DryRun),
            self.check_name(pod),
            self.check_return(pod),
        );
        if let Err(failure) = creation
            && failure.reason != Reason::AlreadyExists
        {
            return Err(not_allowed("a utility pod", failure));
        }
        stop.map_err(|failure| not_allowed("stopping its pod by a change of the image", failure))?;
        start.map_err(|failure| not_allowed("an ephemeral container in its pod", failure))?;
        deletion.map_err(|failure| not_allowed("deleting its pod", failure))?;
        name.and(comeback).map(drop)
    }

    /// A held pod is not ready, and its peers must find it nevertheless.
    async fn check_name(&self, pod: &Pod) -> Result<(), Error> {
        let subdomain = string(&pod.json["spec"]["subdomain"]);
        for host in pod.member().peer_urls.iter().filter_map(|url| host_of(url)) {
            // The name is that of the pod in its headless Service, or that of a Service for this pod alone.
            let name = match host.split('.').collect::<Vec<_>>()[..] {
                [_, second, ..] if second == subdomain => second,
                [first, ..] => first,
                [] => continue,
            };
            match self.kubectl.get(&["service", name]).await {
                Ok(service) if service["spec"]["publishNotReadyAddresses"] != true => {
                    return Err(Error::Refused(format!(
                        "the Service {name} hides pods that are not ready, so the new member could not join: run `kubectl -n {} patch service {name} -p '{{\"spec\":{{\"publishNotReadyAddresses\":true}}}}'`",
                        pod.namespace
                    )));
                }
                Err(failure) if failure.reason != Reason::NotFound => {
                    return Err(not_allowed("reading its Service", failure));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
