//! Opens the route of a context, and completes its connection with what is found on the members' hosts.
//!
//! Invariant: a private key or a password is read only with the user's consent, and is never written.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::bail;
use clap::Args;
use hosts::{
    Access, ControlKind, ControlSettings, Fleet, KubePlace, Memory, Reach, Runs, Site, Source, Way,
};
use operations::session::KnownAs;
use protocol::identity::{ClusterIdentity, History, Sameness, compare};

use super::memory::Namesakes;
use super::{SavedContext, is_name};
use crate::client_arguments::{ClientArguments, is_typed};
use crate::output;

/// The clusters whose key the user has allowed to be read since the program started.
static ALLOWED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = crate::help::ROUTE_HEADING)]
pub struct RouteArguments {
    /// Reach the members through this host, with your ssh; it finds URLs and certificates there
    #[arg(long, value_name = "[USER@]HOST,…", value_delimiter = ',', conflicts_with = "kube")]
    pub ssh: Vec<String>,
    /// Reach the members in their pods, with your kubectl
    #[arg(long, value_name = "CONTEXT[/NAMESPACE]")]
    pub kube: Option<String>,
    /// Labels of the pods, where a namespace has several etcds
    #[arg(long, value_name = "LABEL=VALUE", requires = "kube")]
    pub pods: Option<String>,
    /// Image with a shell, for the pod that works on a member's volume [default: busybox:1.37]
    #[arg(long, value_name = "IMAGE")]
    pub utility_image: Option<String>,
    /// Read the client's private key or password from the host or the secret, without a prompt
    #[arg(long)]
    pub read_key: bool,
    /// How the members run: systemd, static-pod, pod, container, commands or none [default: as
    /// found]; without a route, they run on this machine
    #[arg(long, value_name = "KIND")]
    pub control: Option<ControlKind>,
    /// Command that starts the member {name} on its host
    #[arg(long, value_name = "COMMAND")]
    pub start_command: Option<String>,
    /// Command that stops it [default: SIGTERM]
    #[arg(long, value_name = "COMMAND", requires = "start_command")]
    pub stop_command: Option<String>,
    /// Command that prints its log and follows it
    #[arg(long, value_name = "COMMAND")]
    pub logs_command: Option<String>,
    /// If in doubt, assume that the context, journal entry or backup belongs to this cluster
    #[arg(long)]
    pub same_cluster: bool,
}

impl RouteArguments {
    /// A context with nothing but this route and this control.
    pub fn context(&self) -> SavedContext {
        let Self { ssh, kube, pods, read_key, control: kind, .. } = self.clone();
        let Self { start_command: start, stop_command: stop, logs_command: logs, .. } =
            self.clone();
        let utility_image = self.utility_image.clone().filter(|_| kube.is_some());
        let control = ControlSettings { kind, start, stop, logs, utility_image };
        SavedContext { ssh, kube, pods, read_key, control, ..SavedContext::default() }
    }

    /// Whether a flag names a route or a control.
    pub fn is_set(&self) -> bool {
        self.context().way().is_some()
    }

    /// The connection flags for this route. Endpoints in a variable are those of another cluster.
    pub fn client(&self, mut client: ClientArguments, urls: Vec<String>) -> ClientArguments {
        let has_route = self.context().has_route();
        if (!urls.is_empty() || has_route || is_typed("endpoints")) && !is_typed("discovery_srv") {
            client.discovery_srv = None;
        }
        if !urls.is_empty() || has_route && !is_typed("endpoints") {
            client.endpoints = urls;
        }
        client.drop_needless_files();
        client
    }
}

impl SavedContext {
    pub fn has_route(&self) -> bool {
        !self.ssh.is_empty() || self.kube.is_some()
    }

    /// How its hosts are reached; `None` if they are not.
    pub fn way(&self) -> Option<Way> {
        match &self.kube {
            Some(place) => Some(Way::Kube(place.clone(), self.pods.clone())),
            None if !self.ssh.is_empty() => Some(Way::Ssh(self.ssh.clone())),
            None if self.control.kind == Some(ControlKind::None) => None,
            None => (self.control != ControlSettings::default()).then_some(Way::Here),
        }
    }

    /// Makes it independent of kubectl's current context and namespace.
    pub fn pin(&mut self, place: &KubePlace) {
        self.kube = Some(place.to_string());
        self.kube_uid.clone_from(&place.uid);
    }

    /// Which cluster it stands for, with the endpoints of `client`. No member is asked.
    pub async fn identity(
        &self,
        title: &str,
        client: &ClientArguments,
    ) -> anyhow::Result<ClusterIdentity> {
        let mut identity = ClusterIdentity::of_title(title);
        self.ssh.iter().for_each(|host| identity.add_ssh_host(host));
        if let Some(place) = &self.kube {
            let labels = self.pods.as_ref().map(|labels| format!("?{labels}")).unwrap_or_default();
            identity.routes.insert(format!("kube://{place}{labels}"));
            identity.kube_uid.clone_from(&self.kube_uid);
        }
        if client.names_members() || !self.has_route() {
            identity.add_endpoints(&client.urls().await?);
        }
        Ok(identity)
    }

    /// Its route as one word, which is also the name of a connection that is not saved.
    pub fn route_title(&self) -> Option<String> {
        match self.way()? {
            Way::Ssh(hosts) => Some(format!("ssh://{}", hosts.join(","))),
            Way::Kube(place, _) => Some(format!("kube://{place}")),
            Way::Here => None,
        }
    }
}

/// Whether the user has allowed the key of this cluster to be read.
pub fn is_allowed(title: &str) -> bool {
    ALLOWED.lock().unwrap_or_else(PoisonError::into_inner).contains(title)
}

/// A route that is being opened.
pub struct Opening<'a> {
    pub title: &'a str,
    pub context: &'a SavedContext,
    /// Whether the terminal is free for questions.
    pub may_ask: bool,
    /// Whether the user has chosen it, so that its address is remembered and warned of.
    pub may_warn: bool,
    /// Whether the user has said that this is the cluster that the title stood for before.
    pub is_latest: bool,
}

/// A route that is open. [`super::Connection`] explains the fields.
pub struct Opened {
    pub known_as: KnownAs,
    pub fleet: Option<Arc<Fleet>>,
    pub kube_place: Option<KubePlace>,
    pub doubt: Option<String>,
}

/// No host of a route responds, in the words of ssh or kubectl.
#[derive(Debug, thiserror::Error)]
#[error("the route is down: {0}")]
pub struct RouteDown(String);

fn down(why: hosts::Error) -> anyhow::Error {
    match why {
        hosts::Error::Route(why) => RouteDown(why).into(),
        other => other.into(),
    }
}

/// Whether the remembered pods are in another namespace.
fn has_moved(hosts: &Memory, place: &KubePlace) -> bool {
    let flag = format!("--namespace={}", place.namespace);
    let sites: Vec<Site> = hosts.load().unwrap_or_default();
    sites.iter().any(
        |site| matches!(&site.runs, Some(Runs::Pod { kubectl, .. }) if !kubectl.contains(&flag)),
    )
}

impl<'a> Opening<'a> {
    /// For a command.
    pub fn new(title: &'a str, context: &'a SavedContext) -> Self {
        Self { title, context, may_ask: output::can_ask(), may_warn: true, is_latest: false }
    }

    /// Gives `client` the route, and the endpoints and certificates that it lacks.
    pub async fn open(&self, client: &mut ClientArguments) -> anyhow::Result<Opened> {
        client.drop_empty();
        let way = self.context.way();
        if way.is_some() {
            hosts::raise_timeout(client.command_timeout()?.unwrap_or_default());
        }
        // kubectl says which cluster this is, whereas ssh needs what is remembered of the cluster.
        let pods = match &way {
            Some(way @ Way::Kube(..)) => {
                Some(Reach::open(way, &[], &[], self.may_ask).await.map_err(down)?)
            }
            _ => None,
        };
        let kube_place = pods.as_ref().and_then(|reach| reach.kube_place());
        let identity = self.identity(client, kube_place.as_ref()).await?;
        let mut namesakes =
            if is_name(self.title) || way.is_some() { Namesakes::open(self.title)? } else { None };
        let (mut memory_name, mut memory, mut count_before) = (None, None, 0);
        if let Some(namesakes) = &mut namesakes {
            if let Some(place) = &kube_place
                && has_moved(&namesakes.memory("hosts", self.title), place)
            {
                namesakes.attribute_unlisted(ClusterIdentity::default());
            }
            count_before = namesakes.count();
            let name = namesakes.select(&identity, self.is_latest);
            memory = Some(namesakes.memory("hosts", &name));
            memory_name = Some(name);
        }
        let mut fleet = None;
        if let Some(way) = &way {
            let known: Vec<Site> =
                memory.as_ref().map(Memory::load).transpose()?.unwrap_or_default();
            let reach = match pods {
                Some(reach) => reach,
                None => Reach::open(way, &known, &self.context.new_hosts, self.may_ask)
                    .await
                    .map_err(down)?,
            };
            fleet = self.find_members(client, reach, memory, known).await?;
        }
        // Only now, so that a mistyped host does not count as a cluster.
        if let Some(namesakes) = &namesakes
            && self.may_warn
        {
            namesakes.save();
            if namesakes.count() > count_before {
                self.warn_of_set_aside(namesakes);
            }
        }
        let has_namesakes = namesakes.is_some_and(|namesakes| namesakes.count() > 1);
        let doubt = kube_place.as_ref().and_then(|place| self.doubt(place, has_namesakes));
        Ok(Opened {
            known_as: KnownAs { identity, memory_name, backup_store: self.context.backup_store() },
            fleet,
            kube_place,
            doubt,
        })
    }

    /// Refuses another Kubernetes than the pinned one.
    async fn identity(
        &self,
        client: &ClientArguments,
        place: Option<&KubePlace>,
    ) -> anyhow::Result<ClusterIdentity> {
        let saved = self.context.identity(self.title, client).await?;
        let Some(place) = place else { return Ok(saved) };
        let mut resolved = self.context.clone();
        resolved.pin(place);
        let present = resolved.identity(self.title, client).await?;
        if let Sameness::Other(_) = compare(&saved, &present, History::Unknown) {
            bail!(
                "{place} is in another Kubernetes cluster than when {} was saved: check KUBECONFIG, or save the context again with `context add`",
                self.title
            );
        }
        Ok(present)
    }

    /// Why a saved context that is not pinned may have led to another cluster than it was saved for.
    fn doubt(&self, place: &KubePlace, has_namesakes: bool) -> Option<String> {
        let is_pinned = self.context.kube == Some(place.to_string());
        if is_pinned || !is_name(self.title) || !(place.is_one_of_several || has_namesakes) {
            return None;
        }
        Some(format!(
            "the context {} follows kubectl's current settings, and now leads to {place}",
            self.title
        ))
    }

    fn warn_of_set_aside(&self, namesakes: &Namesakes) {
        if is_name(self.title)
            && let Some(earlier) = namesakes.set_aside()
        {
            output::print_error(&format!(
                "warning: the hosts and plans that are remembered under this name are those of {earlier}, and are not used: if this is that cluster, save it with `context add` and --same-cluster"
            ));
        }
    }

    /// Returns what controls the members, if anything does.
    async fn find_members(
        &self,
        client: &mut ClientArguments,
        reach: Arc<Reach>,
        memory: Option<Memory>,
        known: Vec<Site>,
    ) -> anyhow::Result<Option<Arc<Fleet>>> {
        client.route = reach.route();
        let is_plain = |url: &String| url.starts_with("http://");
        let lacks_files = client.cert.is_none()
            && !(client.names_members() && client.endpoints.iter().all(is_plain));
        if !client.names_members() || lacks_files && self.context.has_route() {
            let endpoints = if client.names_members() { client.urls().await? } else { Vec::new() };
            let mut discovery = Box::pin(reach.discover(&endpoints, &known, lacks_files));
            let found = match tokio::time::timeout(hosts::SLOW_AFTER, &mut discovery).await {
                Ok(found) => found,
                Err(_) => {
                    if self.may_ask {
                        crate::output::print_error("! a host is slow: waiting for it");
                    }
                    discovery.await
                }
            };
            match found {
                Ok(access) => self.complete(client, &reach, access, &known).await?,
                // The members may want no certificate.
                Err(hosts::Error::Refused(_)) if client.names_members() => {}
                Err(why) if client.names_members() && client.cacert.is_some() => drop(why),
                Err(why) => return Err(down(why)),
            }
        }
        let settings = self.context.control.clone();
        if settings.kind == Some(ControlKind::None) {
            return Ok(None);
        }
        let fleet = Fleet::new(reach, settings, memory, known);
        if is_name(self.title) {
            fleet.context.get_or_init(|| (self.title.to_owned(), super::members::update));
        }
        Ok(Some(fleet))
    }

    async fn complete(
        &self,
        client: &mut ClientArguments,
        reach: &Reach,
        access: Access,
        known: &[Site],
    ) -> anyhow::Result<()> {
        let Access { mut endpoints, runs, id, authority, certificate, root_password, .. } = access;
        if !client.names_members() {
            // A host that comes back after a recovery still runs a member of the old cluster.
            let is_former = known.iter().any(|site| !site.is_listed && Some(site.member.id) == id);
            endpoints.retain(|_| !is_former);
            let others = known.iter().filter(|site| site.is_listed && (is_former || !runs));
            for url in others.filter_map(|site| site.member.client_urls.first()) {
                if !endpoints.contains(url) {
                    endpoints.push(url.clone());
                }
            }
            client.endpoints = endpoints;
        }
        let mut held = Vec::new();
        let mut hold = |(source, pem): (Source, Vec<u8>)| {
            held.push((PathBuf::from(source.to_string()), pem));
            Some(PathBuf::from(source.to_string()))
        };
        if let Some(file) = authority.filter(|_| client.cacert.is_none()) {
            client.cacert = hold(file);
        }
        if let Some((file, key)) = certificate {
            self.ask("private key", &key, "--cert and --key")?;
            client.origins.certificate = Some(file.0.to_string());
            client.cert = hold(file);
            client.key = hold((key.clone(), reach.read(&key).await?));
        }
        client.in_memory.0 = held;
        if let Some(source) = root_password.filter(|_| client.user.is_none()) {
            self.ask("password of root", &source, "--user")?;
            client.origins.password = Some(source.to_string());
            let password =
                String::from_utf8_lossy(&reach.read(&source).await?).trim_end().to_owned();
            (client.user, client.password) = (Some("root".to_owned()), Some(password));
        }
        Ok(())
    }

    fn ask(&self, what: &str, source: &Source, instead: &str) -> anyhow::Result<()> {
        if self.context.read_key || is_allowed(self.title) {
            return Ok(());
        }
        let question = format!("Read the {what} from {source}? It stays in memory. [y/N] ");
        let answer = if self.may_ask { output::ask(&question) } else { None };
        if !answer.is_some_and(|answer| ["y", "yes"].contains(&answer.to_lowercase().as_str())) {
            bail!(
                "{} needs the {what} in {source}: --read-key allows reading it, or give {instead}",
                self.title
            );
        }
        ALLOWED.lock().unwrap_or_else(PoisonError::into_inner).insert(self.title.to_owned());
        Ok(())
    }
}
