//! The user's `kubectl`: finds the pods of an etcd, and forwards their ports.
//!
//! Invariant: a pod has at most one `port-forward`. One that has ended is started again by the next
//! connection. Every call names the context and the namespace that were resolved at the start.

mod pod;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::ssh::NoTunnel;
use crate::{Error, child};
pub use pod::Pod;

const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// How long a list of pods, or the failure to get one, is used.
const LISTED_FOR: Duration = Duration::from_secs(2);

type Pods = Result<Vec<Pod>, Error>;

#[derive(Debug)]
struct Forward {
    /// The run of the container that it was started for.
    run: String,
    kubectl: Child,
    /// The port here of each port of the pod.
    ports: BTreeMap<u16, u16>,
}

impl Forward {
    async fn connect(&mut self, run: &str, port: u16) -> Option<TcpStream> {
        let runs = self.run == run && matches!(self.kubectl.try_wait(), Ok(None));
        let here = *self.ports.get(&port).filter(|_| runs)?;
        TcpStream::connect(("127.0.0.1", here)).await.ok()
    }
}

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
    /// The flags that name context and namespace.
    pub flags: Vec<String>,
    /// The StatefulSet of the pods.
    group: String,
    selector: Option<String>,
    listed: parking_lot::Mutex<(Pods, Instant)>,
    listing: Mutex<()>,
    forwards: parking_lot::Mutex<HashMap<String, Arc<Mutex<Option<Forward>>>>>,
}

fn kubectl(flags: &[String], arguments: &[&str]) -> Result<Command, Error> {
    let mut kubectl = child::command("kubectl")?;
    kubectl.args(flags).args(arguments);
    Ok(kubectl)
}

fn failed(why: &str) -> Error {
    Error::Route(format!("kubectl: {}", why.trim_start_matches("error: ")))
}

async fn run(flags: &[String], arguments: &[&str]) -> Result<Vec<u8>, Error> {
    let output = timeout(ANSWER_WITHIN, kubectl(flags, arguments)?.output()).await;
    let output = output.map_err(|_| failed("the API server does not respond"))?;
    let output = output.map_err(|error| child::not_run("kubectl", &error))?;
    if output.status.success() {
        Ok(output.stdout)
    } else {
        Err(failed(&child::last_words(&output)))
    }
}

async fn list(flags: &[String], selector: Option<&str>) -> Pods {
    let selector = selector.map(|labels| format!("--selector={labels}"));
    let mut arguments = vec!["get", "pods", "--output=json", "--request-timeout=5s"];
    arguments.extend(flags.iter().map(String::as_str).chain(selector.as_deref()));
    let json = serde_json::from_slice(&run(&[], &arguments).await?);
    Ok(Pod::all_in(&json.map_err(|error| failed(&format!("its list is not JSON: {error}")))?))
}

async fn system_uid(flags: &[String]) -> Option<String> {
    let arguments = ["get", "namespace", "kube-system", "--output=json", "--request-timeout=5s"];
    let namespace: serde_json::Value =
        serde_json::from_slice(&run(flags, &arguments).await.ok()?).ok()?;
    namespace["metadata"]["uid"].as_str().map(str::to_owned)
}

impl Kube {
    /// `place` is `CONTEXT[/NAMESPACE]`. Without a namespace, the context's own is tried before all.
    pub async fn open(place: &str, selector: Option<&str>) -> Result<Self, Error> {
        let contexts = run(&[], &["config", "get-contexts", "--output=name"]).await?;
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
            && let Ok(current) = run(&[], &["config", "current-context"]).await
        {
            context = String::from_utf8_lossy(&current).trim().to_owned();
        }
        let flag =
            |name: &str, value: &str| (!value.is_empty()).then(|| format!("--{name}={value}"));
        let with = |scope: Option<String>| -> Vec<String> {
            flag("context", &context).into_iter().chain(scope).collect()
        };
        let named = with(flag("namespace", namespace));
        let (pods, uid) = tokio::join!(list(&named, selector), system_uid(&named));
        let mut pods = pods?;
        if pods.is_empty() && namespace.is_empty() {
            pods = list(&with(Some("--all-namespaces".to_owned())), selector).await?;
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
        Ok(Self {
            flags: with(flag("namespace", &first.namespace)),
            place: KubePlace {
                context,
                namespace: first.namespace.clone(),
                uid,
                is_one_of_several,
            },
            group: first.group(),
            selector: selector.map(str::to_owned),
            listed: parking_lot::Mutex::new((Ok(pods), Instant::now())),
            listing: Mutex::default(),
            forwards: parking_lot::Mutex::default(),
        })
    }

    pub async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>, Error> {
        run(&self.flags, arguments).await
    }

    /// The pods, as they were after this moment.
    pub async fn pods_since(&self, since: Instant) -> Pods {
        let _turn = self.listing.lock().await;
        if self.listed.lock().1 < since {
            let began = Instant::now();
            let mut pods = list(&self.flags, self.selector.as_deref()).await;
            pods.iter_mut().for_each(|pods| pods.retain(|pod| pod.group() == self.group));
            let at = if pods.is_ok() { began } else { Instant::now() };
            *self.listed.lock() = (pods, at);
        }
        self.listed.lock().0.clone()
    }

    /// The pods of the last moments. After a failure, the next attempt is not waited for.
    pub async fn pods(self: &Arc<Self>) -> Pods {
        let (kube, before) = (self.clone(), self.listed.lock().0.clone());
        let recent =
            tokio::spawn(async move { kube.pods_since(Instant::now() - LISTED_FOR).await });
        before?;
        recent.await.unwrap_or_else(|error| Err(failed(&error.to_string())))
    }

    /// Starts the forward of each pod, which may take longer than a client waits for a connection.
    pub async fn forward_all(&self) {
        let pods = self.listed.lock().0.clone().unwrap_or_default();
        let starts: Vec<_> = pods.iter().map(|pod| self.forward_first(pod)).collect();
        futures::future::join_all(starts).await;
    }

    /// After a failure, the first connection tries again and tells why.
    async fn forward_first(&self, pod: &Pod) {
        let Some(run) = pod.run() else { return };
        let port = pod.client_url().rsplit(':').next().and_then(|port| port.parse().ok());
        let wanted: BTreeSet<u16> = pod.ports().into_iter().chain(port).collect();
        let started = timeout(ANSWER_WITHIN, self.forward(&pod.name, run, &wanted)).await;
        *self.slot(pod).lock().await = started.ok().and_then(Result::ok);
    }

    fn slot(&self, pod: &Pod) -> Arc<Mutex<Option<Forward>>> {
        self.forwards.lock().entry(pod.name.clone()).or_default().clone()
    }

    /// A connection through a forward that runs. It does not wait for a new list of the pods.
    async fn reuse(&self, host: &str, port: u16) -> Option<TcpStream> {
        let pod = self.listed.lock().0.as_ref().ok()?.iter().find(|pod| pod.has(host))?.clone();
        self.slot(&pod).lock().await.as_mut()?.connect(&pod.run()?, port).await
    }

    pub async fn tunnel(self: Arc<Self>, host: String, port: u16) -> Result<TcpStream, NoTunnel> {
        if let Some(stream) = self.reuse(&host, port).await {
            return Ok(stream);
        }
        let pods = self.pods().await.map_err(NoTunnel::Route)?;
        // The name of a service stands for any of them.
        let any = || pods.iter().find(|pod| pod.run().is_some() && !pod.is_sibling(&host));
        let pod = pods.iter().find(|pod| pod.has(&host)).or_else(any);
        let pod = pod.ok_or_else(|| NoTunnel::Target(format!("there is no pod for {host}")))?;
        let run =
            pod.run().ok_or_else(|| NoTunnel::Target(format!("pod {} does not run", pod.name)))?;
        let slot = self.slot(pod);
        let mut slot = slot.lock().await;
        let mut wanted: BTreeSet<u16> = pod.ports().into_iter().chain([port]).collect();
        if let Some(forward) = slot.as_mut().filter(|forward| forward.run == run) {
            wanted.extend(forward.ports.keys());
            if let Some(stream) = forward.connect(&run, port).await {
                return Ok(stream);
            }
        }
        *slot = None;
        let started = timeout(ANSWER_WITHIN, self.forward(&pod.name, run, &wanted)).await;
        let started = started.unwrap_or_else(|_| Err(failed("port-forward does not respond")));
        let here = slot.insert(started.map_err(NoTunnel::Route)?).ports[&port];
        let stream = TcpStream::connect(("127.0.0.1", here)).await;
        stream.map_err(|error| NoTunnel::Route(failed(&error.to_string())))
    }

    async fn forward(
        &self,
        pod: &str,
        run: String,
        wanted: &BTreeSet<u16>,
    ) -> Result<Forward, Error> {
        let mut command =
            kubectl(&self.flags, &["port-forward", "--address=127.0.0.1", &format!("pod/{pod}")])?;
        command.args(wanted.iter().map(|port| format!(":{port}")));
        let mut kubectl = command.spawn().map_err(|error| child::not_run("kubectl", &error))?;
        let mut lines = kubectl.stdout.take().map(|pipe| BufReader::new(pipe).lines());
        let mut ports = BTreeMap::new();
        while !wanted.iter().all(|port| ports.contains_key(port)) {
            let line = match &mut lines {
                Some(lines) => lines.next_line().await.ok().flatten(),
                None => None,
            };
            let Some(line) = line else {
                let output = kubectl.wait_with_output().await;
                return Err(failed(
                    &output.map_or_else(|it| it.to_string(), |it| child::last_words(&it)),
                ));
            };
            // `Forwarding from 127.0.0.1:40123 -> 2379`
            let pair = line.rsplit_once(':').and_then(|(_, ports)| ports.split_once(" -> "));
            ports.extend(
                pair.and_then(|(here, there)| {
                    there.parse::<u16>().ok().zip(here.parse::<u16>().ok())
                }),
            );
        }
        // It writes a line for each connection, and would block on a full pipe.
        if let (Some(lines), Some(mut errors)) = (lines, kubectl.stderr.take()) {
            tokio::spawn(async move {
                tokio::io::copy(&mut lines.into_inner(), &mut tokio::io::sink()).await
            });
            tokio::spawn(async move { tokio::io::copy(&mut errors, &mut tokio::io::sink()).await });
        }
        Ok(Forward { run, kubectl, ports })
    }
}
