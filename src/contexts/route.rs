//! Opens the route of a context, and completes its connection with what is found on the members' hosts.
//!
//! Invariant: a private key or a password is read only with the user's consent, and is never written.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::bail;
use clap::Args;
use hosts::{Access, ControlKind, ControlSettings, Fleet, Memory, Reach, Site, Source, Way};

use super::SavedContext;
use crate::client_arguments::{ClientArguments, is_typed};
use crate::{output, state_dir};

/// The clusters whose key the user has allowed to be read since the program started.
static ALLOWED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Route and control")]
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
}

impl RouteArguments {
    /// A context with nothing but this route and this control.
    pub fn context(&self) -> SavedContext {
        let Self { ssh, kube, pods, read_key, control: kind, .. } = self.clone();
        let Self { start_command: start, stop_command: stop, logs_command: logs, .. } =
            self.clone();
        let control = ControlSettings { kind, start, stop, logs };
        SavedContext { ssh, kube, pods, read_key, control, ..SavedContext::default() }
    }

    /// Whether a flag names a route or a control.
    pub fn is_set(&self) -> bool {
        self.context().way().is_some()
    }

    /// The connection flags for this route. Endpoints in a variable are those of another cluster.
    pub fn client(&self, mut client: ClientArguments, urls: Vec<String>) -> ClientArguments {
        if !urls.is_empty() || self.context().has_route() && !is_typed("endpoints") {
            client.endpoints = urls;
        }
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
}

impl Opening<'_> {
    /// Gives `client` the route, and the endpoints and certificates that it lacks. Returns what controls
    /// the members, if anything does.
    pub async fn open(&self, client: &mut ClientArguments) -> anyhow::Result<Option<Arc<Fleet>>> {
        client.drop_empty();
        let Some(way) = self.context.way() else { return Ok(None) };
        hosts::raise_timeout(client.command_timeout()?.unwrap_or_default());
        let memory =
            state_dir::open().ok().map(|home| Memory::new(home.path(), "hosts", self.title));
        let known: Vec<Site> = memory.as_ref().map(Memory::load).transpose()?.unwrap_or_default();
        let down = |why| match why {
            hosts::Error::Route(why) => anyhow::anyhow!("the route is down: {why}"),
            other => other.into(),
        };
        let reach = Reach::open(&way, &known, self.may_ask).await.map_err(down)?;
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
        Ok((settings.kind != Some(ControlKind::None))
            .then(|| Fleet::new(reach, settings, memory, known)))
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
            client.cert = hold(file);
            client.key = hold((key.clone(), reach.read(&key).await?));
        }
        client.in_memory.0 = held;
        if let Some(source) = root_password.filter(|_| client.user.is_none()) {
            self.ask("password of root", &source, "--user")?;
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
