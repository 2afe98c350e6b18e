//! Stops, starts, deletes and evicts a member's pod, and waits until the kubelet has done so.
//!
//! Invariant: the StatefulSet is never changed, and a deletion is never forced: the pod of a silent node may
//! still run.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::kubectl::{Failure, Reason};
use super::{Kube, POLL_EVERY, Pod, PodPhase, first_start, manifests};
use crate::{Error, Launch, Outcome};

/// How long the kubelet may take to act on a patch.
const NOTICED_WITHIN: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Real,
    /// The API server checks permissions and admission rules, and changes nothing.
    DryRun,
}

impl Mode {
    fn on<'a>(self, arguments: &[&'a str]) -> Vec<&'a str> {
        match self {
            Self::Real => arguments.to_vec(),
            Self::DryRun => [arguments, &["--dry-run=server"]].concat(),
        }
    }

    /// Older kubectl has no other way to these subresources.
    pub fn url(self, pod: &Pod, subresource: &str) -> String {
        let query = if self == Self::DryRun { "?dryRun=All" } else { "" };
        format!("/api/v1/namespaces/{}/pods/{}/{subresource}{query}", pod.namespace, pod.name)
    }
}

impl Kube {
    pub(super) async fn patch(&self, pod: &Pod, patch: &Value, mode: Mode) -> Result<(), Failure> {
        self.kubectl
            .run(&mode.on(&["patch", &pod.reference(), &format!("--patch={patch}")]))
            .await
            .map(drop)
    }

    pub(super) async fn request_deletion(
        &self,
        pod: &Pod,
        flags: &[&str],
        mode: Mode,
    ) -> Result<(), Failure> {
        self.kubectl
            .run(&mode.on(&[&["delete", &pod.reference(), "--wait=false"], flags].concat()))
            .await
            .map(drop)
    }

    pub(super) async fn request_eviction(&self, pod: &Pod, mode: Mode) -> Result<(), Failure> {
        self.kubectl
            .send(&["create", "--raw", &mode.url(pod, "eviction")], &manifests::eviction(pod))
            .await
    }

    pub(super) async fn add_container(
        &self,
        pod: &Pod,
        launch: &Launch,
        mode: Mode,
    ) -> Result<(), Failure> {
        let arguments = ["replace", "--raw", &mode.url(pod, "ephemeralcontainers")];
        self.kubectl.send(&arguments, &first_start::with_container(pod, launch)).await
    }

    /// The pod with this name, as it is now.
    pub(super) async fn pod(&self, name: &str) -> Result<Option<Pod>, Error> {
        Ok(self
            .listing_since(Instant::now())
            .await?
            .pods
            .iter()
            .find(|pod| pod.name == name)
            .cloned())
    }

    /// Waits until `outcome` has one for the pod that has the name of this one.
    pub(super) async fn wait<T>(
        &self,
        pod: &Pod,
        goal: &str,
        outcome: impl Fn(Option<Pod>) -> Option<T>,
    ) -> Result<T, Error> {
        let grace = pod.json["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or(30);
        let (began, limit) = (Instant::now(), crate::host_timeout() + Duration::from_secs(grace));
        loop {
            let found = self.pod(&pod.name).await;
            if let Some(outcome) = found.clone().ok().and_then(&outcome) {
                return Ok(outcome);
            }
            if began.elapsed() > limit {
                let state = found?.as_ref().map(Pod::state).unwrap_or_default().trouble();
                return Err(Error::Failed(format!(
                    "the pod {} has not {goal} in {} s, and {}: check it and its node with `kubectl describe`",
                    pod.name,
                    limit.as_secs(),
                    state.as_deref().unwrap_or("still runs")
                )));
            }
            sleep(POLL_EVERY).await;
        }
    }

    async fn await_deletion(&self, pod: &Pod) -> Result<(), Error> {
        self.wait(pod, "ended", |found| {
            found.is_none_or(|found| found.uid() != pod.uid()).then_some(())
        })
        .await
    }

    pub(super) async fn delete(&self, pod: &Pod, flags: &[&str]) -> Result<(), Error> {
        self.request_deletion(pod, flags, Mode::Real).await?;
        if self.utilities.wanted().contains(&pod.name) {
            super::utility::delete(&self.kubectl, &pod.name).await?;
        }
        self.await_deletion(pod).await
    }

    /// Deletes it, and returns its successor when that has a node.
    pub(super) async fn recreate(&self, pod: &Pod) -> Result<Pod, Error> {
        self.delete(pod, &[]).await?;
        self.wait(pod, "come back", |found| found.filter(|new| !new.node().is_empty())).await
    }

    /// Deletes it, and holds its successor as early as possible: a start script would add an empty member.
    pub(super) async fn recreate_held(&self, pod: &Pod, holder: &str) -> Result<Pod, Error> {
        self.delete(pod, &[]).await?;
        self.hold(self.wait(pod, "come back", |found| found).await?, holder).await
    }

    pub(super) async fn evict(&self, pod: &Pod) -> Result<Outcome, Error> {
        match self.request_eviction(pod, Mode::Real).await {
            Ok(()) => self.await_deletion(pod).await?,
            Err(failure) if failure.reason == Reason::TooManyRequests => {
                return Ok(Outcome::OverBudget);
            }
            // Release 0.3.0 needed only the permission to delete. The preflight has warned.
            Err(failure) if failure.reason == Reason::Forbidden && !self.may_evict().await => {
                self.delete(pod, &[]).await?
            }
            Err(failure) => return Err(failure.into()),
        }
        Ok(Outcome::Done)
    }

    /// Tells a missing permission from the refusal of an admission rule.
    pub(super) async fn may_evict(&self) -> bool {
        self.kubectl
            .run(&["auth", "can-i", "create", "pods", "--subresource=eviction"])
            .await
            .is_ok()
    }

    /// Stops its container, and keeps the pod.
    pub(super) async fn hold(&self, pod: Pod, holder: &str) -> Result<Pod, Error> {
        if pod.phase() == PodPhase::Stopped && pod.is_hold_noticed() != Some(false) {
            return Ok(pod);
        }
        if !pod.has_hold() {
            self.patch(&pod, &manifests::hold(&pod, holder), Mode::Real).await?;
        }
        let began = Instant::now();
        // A container that has crashed may just be starting again.
        let is_noticed =
            |held: &Pod| held.is_hold_noticed().unwrap_or(began.elapsed() > NOTICED_WITHIN);
        let outcome = |found: Option<Pod>| match found.filter(Pod::has_hold) {
            Some(held) if held.phase() == PodPhase::Stopped && is_noticed(&held) => Some(Ok(held)),
            Some(_) => None,
            None => Some(Err(Error::Failed(format!(
                "something else has deleted or changed the pod {} while it was being stopped",
                pod.name
            )))),
        };
        self.wait(&pod, "stopped", outcome).await?
    }

    /// Starts a held pod in its place, so that nothing but its container changes.
    pub(super) async fn end_hold(&self, pod: &Pod) -> Result<(), Error> {
        self.patch(pod, &manifests::end_of_hold(pod), Mode::Real).await?;
        let began = Instant::now();
        let is_noticed = |found: &Pod| found.run().is_some() || began.elapsed() > NOTICED_WITHIN;
        self.wait(pod, "started", |found| found.filter(is_noticed).map(drop)).await
    }
}
