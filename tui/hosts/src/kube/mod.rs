//! Members in the pods of a StatefulSet, through the user's `kubectl`. This module finds and lists the pods.
//!
//! ```text
//! pure   pod, settings, status, hazards     what the objects of Kubernetes say
//!        identity                           the user and the SELinux level of a member
//!        manifests, first_start             the objects and patches that are sent
//! IO     kubectl, forward, logs, utility    the ways into a pod
//!        inspection, observation, preflight, control, tasks
//! ```
//!
//! Invariant: every call names the context and the namespace that were resolved at the start.

mod control;
mod first_start;
mod forward;
mod hazards;
mod identity;
mod inspection;
mod kubectl;
mod logs;
pub mod manifests;
mod observation;
mod pod;
mod preflight;
mod settings;
mod status;
mod tasks;
#[cfg(test)]
mod tests;
mod utility;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::Error;
use crate::ssh::NoTunnel;
pub use hazards::Hazard;
pub use kubectl::{Failure, Kubectl};
pub use pod::Pod;
use settings::Referents;
pub use status::{PodPhase, PodState};
pub use tasks::perform;

/// How long a list of pods, or the failure to get one, is used.
const LISTED_FOR: Duration = Duration::from_secs(2);
const REFERENTS_KEPT_FOR: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(700);

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn string(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// The pods of the cluster at one moment, and what they depend on.
#[derive(Debug)]
pub struct Listing {
    pub pods: Vec<Pod>,
    sets_and_claims: Result<Value, Failure>,
    /// When those were read.
    claims_read: Instant,
    referents: Referents,
}

impl Listing {
    fn surroundings(&self) -> hazards::Surroundings<'_> {
        let objects = self
            .sets_and_claims
            .as_ref()
            .map(|all| list(&all["items"]))
            .map_err(ToString::to_string);
        hazards::Surroundings { pods: &self.pods, objects, referents: &self.referents }
    }
}

type Listed = Result<Arc<Listing>, Error>;

/// What `CONTEXT[/NAMESPACE]` has resolved to.
#[derive(Clone, Debug)]
pub struct KubePlace {
    /// Empty if kubectl has no current context, as inside a pod.
    pub context: String,
    pub namespace: String,
    /// The uid of the namespace `kube-system`, if the user may read it. Names of contexts repeat.
    pub uid: Option<String>,
    /// Whether no context was named, and kubectl has several.
    pub is_one_of_several: bool,
}

impl std::fmt::Display for KubePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.context, self.namespace)
    }
}

#[derive(Debug)]
pub struct Kube {
    pub place: KubePlace,
    pub kubectl: Kubectl,
    /// The StatefulSet of the pods.
    group: String,
    selector: Option<String>,
    listed: parking_lot::Mutex<(Listed, Instant)>,
    /// Held while the pods are listed. The time is that at which the referents were first read.
    referents: Mutex<(Referents, Instant)>,
    forwards: forward::Forwards,
    utilities: utility::Utilities,
    signs: logs::SignCache,
    /// For each node that seems silent: when its kubelet was asked, and whether it has responded.
    kubelets: parking_lot::Mutex<BTreeMap<String, (Instant, bool)>>,
}

/// The keys of a ConfigMap or a Secret. Passwords and private keys are dropped at once.
async fn data_of(
    kubectl: &Kubectl,
    reference: &str,
) -> Result<Option<BTreeMap<String, String>>, Error> {
    let object = match kubectl.get(&[reference]).await {
        Ok(object) => object,
        Err(failure) if failure.reason == kubectl::Reason::NoAnswer => return Err(failure.into()),
        Err(_) => return Ok(None),
    };
    let text = |key: &str, value: &Value| match object["kind"].as_str() {
        Some("Secret") if crate::commands::is_secret(key) => String::new(),
        Some("Secret") => {
            String::from_utf8_lossy(&STANDARD.decode(string(value)).unwrap_or_default())
                .into_owned()
        }
        _ => string(value),
    };
    Ok(Some(
        object["data"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| (key.clone(), text(key, value)))
            .collect(),
    ))
}

async fn get_pods(
    kubectl: &Kubectl,
    selector: Option<&str>,
    flags: &[&str],
) -> Result<Value, Error> {
    let selector = selector.map(|labels| format!("--selector={labels}"));
    let arguments = [&["pods"], flags, selector.as_deref().as_slice()].concat();
    kubectl.get(&arguments).await.map_err(|failure| Error::Route(failure.text))
}

fn members_in(pods: &Value, referents: &mut Referents) -> Vec<Pod> {
    list(&pods["items"]).iter().filter_map(|pod| Pod::of(pod, referents)).collect()
}

/// Reads what the pods refer to. A variable may name a configuration file, so that can take two rounds.
async fn resolve(
    kubectl: &Kubectl,
    pods: &Value,
    referents: &mut Referents,
) -> Result<Vec<Pod>, Error> {
    loop {
        let members = members_in(pods, referents);
        if referents.wanted.is_empty() {
            return Ok(members);
        }
        for reference in std::mem::take(&mut referents.wanted) {
            let data = data_of(kubectl, &reference).await?;
            referents.read.insert(reference, data);
        }
    }
}

async fn system_uid(kubectl: &Kubectl) -> Option<String> {
    let namespace = kubectl.get(&["namespace", "kube-system"]).await.ok()?;
    namespace["metadata"]["uid"].as_str().map(str::to_owned)
}

impl Kube {
    /// `place` is `CONTEXT[/NAMESPACE]`. Without a namespace, the context's own is tried before all.
    pub async fn open(place: &str, selector: Option<&str>) -> Result<Self, Error> {
        let contexts = Kubectl::default().run(&["config", "get-contexts", "--output=name"]).await?;
        // The name of a context may have a slash.
        let exists = |it: &str| String::from_utf8_lossy(&contexts).lines().any(|name| name == it);
        let (context, namespace) =
            place.rsplit_once('/').filter(|_| !exists(place)).unwrap_or((place, ""));
        if !context.is_empty() && !exists(context) {
            return Err(Error::Refused(format!(
                "kubectl has no context {context}: write --kube CONTEXT/NAMESPACE, or --kube /NAMESPACE for the current one"
            )));
        }
        let context_count = String::from_utf8_lossy(&contexts).lines().count();
        let is_one_of_several = context.is_empty() && context_count > 1;
        let mut context = context.to_owned();
        // kubectl fails if no context is current.
        if context.is_empty()
            && let Ok(current) = Kubectl::default().run(&["config", "current-context"]).await
        {
            context = String::from_utf8_lossy(&current).trim().to_owned();
        }
        let flag =
            |name: &str, value: &str| (!value.is_empty()).then(|| format!("--{name}={value}"));
        let within = |namespace: &str| Kubectl {
            flags: flag("context", &context)
                .into_iter()
                .chain(flag("namespace", namespace))
                .collect(),
        };
        let (named, mut referents) = (within(namespace), Referents::default());
        let (pods, uid) = tokio::join!(get_pods(&named, selector, &[]), system_uid(&named));
        let mut pods = resolve(&named, &pods?, &mut referents).await?;
        if pods.is_empty() && namespace.is_empty() {
            referents = Referents::default();
            pods = members_in(
                &get_pods(&named, selector, &["--all-namespaces"]).await?,
                &mut Referents::default(),
            );
        }
        let groups: BTreeSet<String> = pods.iter().map(Pod::group).collect();
        let (Some(first), 1) = (pods.first(), groups.len()) else {
            let groups: Vec<&str> = groups.iter().map(|it| it.trim_end_matches('/')).collect();
            return Err(Error::Refused(match groups.is_empty() {
                true => format!("no pod in {place} runs etcd: write --kube CONTEXT/NAMESPACE"),
                false => format!(
                    "{place} has several etcds ({}): choose one by its namespace, or with --pods LABEL=VALUE",
                    groups.join(", ")
                ),
            }));
        };
        let kube = Self {
            kubectl: within(&first.namespace),
            place: KubePlace {
                context,
                namespace: first.namespace.clone(),
                uid,
                is_one_of_several,
            },
            group: first.group(),
            selector: selector.map(str::to_owned),
            listed: parking_lot::Mutex::new((Err(Error::Late), Instant::now())),
            referents: Mutex::new((referents, Instant::now())),
            forwards: Default::default(),
            utilities: Default::default(),
            signs: Default::default(),
            kubelets: Default::default(),
        };
        kube.listing_since(Instant::now() + LISTED_FOR).await?;
        Ok(kube)
    }

    async fn read_listing(&self, referents: &mut Referents) -> Listed {
        let pods = get_pods(&self.kubectl, self.selector.as_deref(), &[]).await?;
        let mut pods = resolve(&self.kubectl, &pods, referents).await?;
        // While a StatefulSet is made anew, as for larger volumes, its pods have no owner.
        let is_orphan = |pod: &Pod| {
            pod.owner().is_null()
                && pod
                    .name
                    .rsplit_once('-')
                    .is_some_and(|(set, _)| self.group == format!("{}/{set}", pod.namespace))
        };
        pods.retain(|pod| pod.group() == self.group || is_orphan(pod));
        let doubted = pods.iter_mut().filter(|pod| pod.is_on_silent_node());
        join_all(Vec::from_iter(doubted.map(|pod| self.ask_kubelet(pod)))).await;
        // The claims are never older than a pod, which would then seem to have the claim of its predecessor.
        let place = |pod: &Pod| (pod.uid(), pod.node());
        let (claims_read, sets_and_claims) = match self.last_listing() {
            Some(last)
                if last.claims_read.elapsed() < LISTED_FOR
                    && last.pods.iter().map(place).eq(pods.iter().map(place)) =>
            {
                (last.claims_read, last.sets_and_claims.clone())
            }
            _ => (Instant::now(), self.kubectl.get(&["statefulsets,persistentvolumeclaims"]).await),
        };
        if let Err(failure) = &sets_and_claims
            && failure.reason == kubectl::Reason::NoAnswer
        {
            return Err(failure.clone().into());
        }
        Ok(Arc::new(Listing { pods, sets_and_claims, claims_read, referents: referents.clone() }))
    }

    /// The pods, as they were after this moment.
    async fn listing_since(&self, since: Instant) -> Listed {
        let mut referents = self.referents.lock().await;
        if self.listed.lock().1 < since {
            let began = Instant::now();
            if referents.1.elapsed() > REFERENTS_KEPT_FOR {
                *referents = (Referents::default(), began);
            }
            let listing = self.read_listing(&mut referents.0).await;
            let at = if listing.is_ok() { began } else { Instant::now() };
            *self.listed.lock() = (listing, at);
        }
        self.listed.lock().0.clone()
    }

    fn last_listing(&self) -> Option<Arc<Listing>> {
        self.listed.lock().0.clone().ok()
    }

    /// The pods of the last moments. After a failure, the next attempt is not waited for.
    pub async fn listing(self: &Arc<Self>) -> Listed {
        let (kube, before) = (self.clone(), self.listed.lock().0.clone());
        let recent =
            tokio::spawn(async move { kube.listing_since(Instant::now() - LISTED_FOR).await });
        before?;
        recent.await.unwrap_or_else(|error| Err(Error::Route(error.to_string())))
    }

    /// Starts the forward of each pod, which may take longer than a client waits for a connection. After
    /// a failure, the first connection tries again and tells why.
    pub async fn forward_all(&self) {
        let Some(listing) = self.last_listing() else { return };
        let mut starts = Vec::new();
        for pod in listing.pods.iter().filter(|pod| pod.run().is_some() && !pod.is_on_silent_node())
        {
            starts.extend(
                pod::port_of(&pod.client_url())
                    .map(|port| self.forwards.start(&self.kubectl, pod, port)),
            );
        }
        // The forward to a node that has just died does not fail soon.
        let _ = tokio::time::timeout(3 * crate::SLOW_AFTER, join_all(starts)).await;
    }

    pub async fn tunnel(self: Arc<Self>, host: String, port: u16) -> Result<UnixStream, NoTunnel> {
        // A forward that works does not wait for a new list of the pods.
        if let Some(listing) = self.last_listing()
            && let Some(pod) = listing.pods.iter().find(|pod| pod.has(&host))
            && let Some(stream) = self.forwards.connect(pod, port).await
        {
            return Ok(stream);
        }
        let listing = self.listing().await.map_err(NoTunnel::Route)?;
        // The name of a service stands for any of them.
        let any = || {
            listing
                .pods
                .iter()
                .filter(|pod| pod.run().is_some() && !pod.is_sibling(&host))
                .min_by_key(|pod| !pod.is_ready())
        };
        let pod = listing.pods.iter().find(|pod| pod.has(&host)).or_else(any);
        let pod = pod.ok_or_else(|| NoTunnel::Target(format!("there is no pod for {host}")))?;
        if pod.is_on_silent_node() {
            return Err(NoTunnel::Target(format!(
                "the node {} does not report to Kubernetes",
                pod.node()
            )));
        }
        if pod.run().is_none() {
            return Err(NoTunnel::Target(format!(
                "the pod {} {}",
                pod.name,
                pod.state().trouble().unwrap_or_default()
            )));
        }
        self.forwards.start(&self.kubectl, pod, port).await.map_err(NoTunnel::Route)?;
        let stream = self.forwards.connect(pod, port).await;
        stream.ok_or_else(|| NoTunnel::Target(format!("the pod {} refuses connections", pod.name)))
    }

    /// Returns the names of the pods that had one.
    pub async fn remove_utility_pods(&self) -> Vec<String> {
        let wanted = self.utilities.wanted();
        let closings: Vec<_> =
            wanted.iter().map(|pod| self.utilities.close(&self.kubectl, pod)).collect();
        // One that cannot be deleted now ends by itself, and goes with the pod of its member.
        join_all(closings).await;
        wanted
    }
}
