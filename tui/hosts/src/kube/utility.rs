//! The utility pods, in which the scripts of a plan run on the members' volumes.
//!
//! Invariant: a member's pod has at most one, which all operators share, so that their locks meet in it. The
//! last one who uses it deletes it.

use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use text::shell::quote;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Child;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::identity::Identity;
use super::kubectl::{Kubectl, Reason};
use super::manifests::{self, UTILITY_LABEL};
use super::observation::observe;
use super::status::{explained, is_on_its_way};
use super::{POLL_EVERY, Pod, list, string};
use crate::shell::{Shell, await_zero};
use crate::{Error, Ids, host_timeout};

/// A script that stays in a utility pod. A new `kubectl exec` for each inspection would take seconds.
#[derive(Debug)]
struct Session {
    member_uid: String,
    script: Child,
}

impl Session {
    async fn ask(&mut self, question: &str) -> Option<Vec<u8>> {
        let exchange = async {
            self.script.stdin.as_mut()?.write_all(format!("{question}\n").as_bytes()).await.ok()?;
            let (output, mut line) = (self.script.stdout.as_mut()?, Vec::new());
            loop {
                match output.read_u8().await.ok()? {
                    b'\n' => return Some(line),
                    byte => line.push(byte),
                }
            }
        };
        timeout(super::kubectl::answer_within(), exchange).await.ok()?
    }
}

#[derive(Debug, Default)]
struct Utility {
    is_closed: bool,
    /// Whether this program may have created or entered the pod.
    is_used: bool,
    /// With the member's pod in which it was observed.
    identity: Option<(Pod, Identity)>,
    session: Option<Session>,
}

/// The utility pods that are wanted, by the names of the members' pods.
#[derive(Debug, Default)]
pub struct Utilities(parking_lot::Mutex<HashMap<String, Arc<Mutex<Utility>>>>);

impl Utilities {
    pub fn want(&self, pod: &str) {
        self.0.lock().entry(pod.to_owned()).or_default();
    }

    pub fn wanted(&self) -> Vec<String> {
        self.0.lock().keys().cloned().collect()
    }

    /// Whose data a pod has; `None` unless its utility pod is wanted. That is started if need be.
    pub async fn data(
        &self,
        kubectl: &Kubectl,
        pod: &Pod,
        image: &str,
        deleted_claim: Option<&str>,
    ) -> Option<Result<Option<Ids>, Error>> {
        let utility = self.0.lock().get(&pod.name)?.clone();
        let mut utility = utility.lock().await;
        if utility.is_closed {
            return None;
        }
        let head = utility.head_of_log(kubectl, pod, image, deleted_claim).await;
        Some(head.map(|head| crate::inspect::ids(&STANDARD.decode(head).ok()?)))
    }

    /// Ends the use of a utility pod.
    pub async fn close(&self, kubectl: &Kubectl, pod: &str) -> Result<(), Error> {
        let Some(utility) = self.0.lock().remove(pod) else { return Ok(()) };
        let mut utility = utility.lock().await;
        utility.is_closed = true;
        if let Some(mut session) = utility.session.take()
            && session.ask("others").await.is_some_and(|others| !others.is_empty())
        {
            return Ok(());
        }
        if utility.is_used { delete(kubectl, pod).await } else { Ok(()) }
    }
}

impl Utility {
    async fn head_of_log(
        &mut self,
        kubectl: &Kubectl,
        pod: &Pod,
        image: &str,
        deleted_claim: Option<&str>,
    ) -> Result<Vec<u8>, Error> {
        // The session is taken, so that a question that is cancelled leaves no answer for the next one.
        if let Some(mut session) =
            self.session.take().filter(|session| session.member_uid == pod.uid())
            && let Some(head) = session.ask("log").await
        {
            self.session = Some(session);
            return Ok(head);
        }
        // One that exists may be another operator's, until the session in it says otherwise.
        let existing = kubectl.get(&["pod", &manifests::utility_name(&pod.name)]).await;
        self.is_used |= !existing.is_ok_and(|found| runs(&found) == Ok(true));
        let identity = self.identity(kubectl, pod, image).await?;
        start(kubectl, pod, &manifests::utility(pod, image, &identity, deleted_claim)).await?;
        let shell = Shell::in_utility_of(&kubectl.flags, &pod.name, false);
        let script = shell
            .spawn(&format!(
                "answer_questions {}",
                quote(&pod.launch.wal_dir().unwrap_or_default())
            ))
            .await?;
        let mut session = Session { member_uid: pod.uid(), script };
        if timeout(host_timeout(), await_zero(&mut session.script))
            .await
            .map_err(|_| Error::Late)?
            .is_some()
            && let Some(head) = session.ask("log").await
        {
            (self.session, self.is_used) = (Some(session), true);
            return Ok(head);
        }
        let ended = timeout(crate::SLOW_AFTER, shell.finish(session.script)).await;
        Err(ended.ok().and_then(Result::err).unwrap_or(Error::Late))
    }

    /// Only an SELinux level changes when a pod is created again as it was.
    async fn identity(
        &mut self,
        kubectl: &Kubectl,
        pod: &Pod,
        image: &str,
    ) -> Result<Identity, Error> {
        let shape = |pod: &Pod| (pod.node(), pod.json["metadata"]["labels"].clone(), pod.image());
        if let Some((before, identity)) = &self.identity
            && (before.uid() == pod.uid()
                || identity.level.is_none() && shape(before) == shape(pod))
        {
            return Ok(identity.clone());
        }
        let identity = observe(kubectl, pod, image).await?;
        self.identity = Some((pod.clone(), identity.clone()));
        Ok(identity)
    }
}

/// Returns when the pod of the manifest runs.
pub async fn start(kubectl: &Kubectl, pod: &Pod, manifest: &Value) -> Result<(), Error> {
    let name = string(&manifest["metadata"]["name"]);
    let user = |pod: &Value| pod["spec"]["containers"][0]["securityContext"]["runAsUser"].clone();
    let (began, mut is_new) = (Instant::now(), false);
    while began.elapsed() < host_timeout() {
        match kubectl.get(&["pod", &name]).await {
            Err(failure) if failure.reason == Reason::NotFound && is_new => {
                return Err(Error::Route(format!("the pod {name} was deleted while it started")));
            }
            Err(failure) if failure.reason == Reason::NotFound => {
                match kubectl.send(&["create", "--validate=false"], manifest).await {
                    Ok(()) => is_new = true,
                    Err(failure) if failure.reason == Reason::AlreadyExists => {}
                    Err(failure) => return Err(failure.into()),
                }
            }
            Err(failure) => return Err(failure.into()),
            Ok(found) if found["metadata"]["labels"][UTILITY_LABEL] != pod.name.as_str() => {
                return Err(Error::Refused(format!(
                    "the name {name} is needed for the utility pod, and another pod has it: remove that one"
                )));
            }
            Ok(found) if found["metadata"]["deletionTimestamp"].is_string() => {}
            Ok(found) if found["metadata"]["ownerReferences"][0]["uid"] != pod.uid() => {
                delete_named(kubectl, &name).await?
            }
            // Release 0.4.0 may have left one with another user.
            Ok(found) if !is_new && user(&found) != user(manifest) => {
                delete_named(kubectl, &name).await?
            }
            Ok(found) => match runs(&found) {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(why) if is_new => {
                    return Err(Error::Failed(format!(
                        "the utility pod {name} does not start: {why}"
                    )));
                }
                Err(_) => delete_named(kubectl, &name).await?,
            },
        }
        sleep(POLL_EVERY).await;
    }
    Err(Error::Failed(format!(
        "the utility pod {name} has not started in {} s: `kubectl -n {} events` says why, and --command-timeout allows more time. If the volume's driver refuses a second mount, allow that, as with `shared: \"yes\"` in the LVMVolume or ZFSVolume of OpenEBS",
        host_timeout().as_secs(),
        pod.namespace
    )))
}

/// Whether all its containers run, or why they never will.
fn runs(utility: &Value) -> Result<bool, String> {
    let statuses = list(&utility["status"]["containerStatuses"]);
    if utility["status"]["reason"].is_string() {
        return Err(explained(&utility["status"]));
    }
    for status in statuses {
        let stuck = status["state"].get("waiting").filter(|waiting| !is_on_its_way(waiting));
        if let Some(state) = stuck.or(status["state"].get("terminated")) {
            let (image, why) = (text::printable(&string(&status["image"])), explained(state));
            return Err(if status["name"] == "files" {
                format!(
                    "the image {image} does not run ({why}); name one with BusyBox that this cluster can pull, with --utility-image"
                )
            } else {
                format!("etcd does not run from the member's image {image} ({why})")
            });
        }
    }
    Ok(!statuses.is_empty()
        && statuses.iter().all(|status| status["state"].get("running").is_some()))
}

pub async fn delete(kubectl: &Kubectl, member_pod: &str) -> Result<(), Error> {
    let selector = format!("--selector={UTILITY_LABEL}={member_pod}");
    kubectl.run(&["delete", "pods", &selector, "--ignore-not-found", "--wait=false"]).await?;
    Ok(())
}

pub async fn delete_named(kubectl: &Kubectl, name: &str) -> Result<(), Error> {
    kubectl.run(&["delete", "pod", name, "--ignore-not-found", "--wait=false"]).await?;
    Ok(())
}
