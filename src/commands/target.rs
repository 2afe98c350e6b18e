//! The cluster of a command that works on any etcd: a saved context, a local cluster, or endpoints.
//!
//! Invariant: a name that could mean two clusters is refused, and a remote cluster is changed only
//! with `--write`.

use crate::contexts::RouteArguments;
use crate::output::Meter;
use operations::edits::{EditContext, ReachOther};
use operations::remote::Remote;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use client::{Credentials, Pool};
use operations::observer::Observer;
use playground::certificates::Certificates;
use playground::launch::{self, NAME_DEFAULT};
use playground::spec::ClusterSpec;
use playground::{Home, PlaygroundError, owner_session};
use protocol::ClusterView;

use crate::client_arguments::ClientArguments;
use crate::contexts::{self, Connection, Contexts};
use crate::state_dir;

pub const POLL_EVERY: Duration = Duration::from_secs(1);
const NAMED_TWICE: &str = "name the cluster once: as an argument, or with a flag";

/// The flags that name a cluster. A command without other arguments takes the name as one, too.
#[derive(Clone, Debug, Args)]
pub struct Target {
    /// Local cluster, saved context, or client URLs [default: the endpoints, or else the local
    /// cluster `default`; commands about processes ignore ETCDCTL_ENDPOINTS]
    #[arg(long, value_name = "NAME|URL,URL…")]
    pub cluster: Option<String>,
    /// Saved context, also if a local cluster has the same name
    #[arg(long, value_name = "NAME", conflicts_with = "cluster")]
    pub context: Option<String>,
    #[command(flatten)]
    pub client: ClientArguments,
    #[command(flatten)]
    pub route: RouteArguments,
}

/// The flags of a command that changes a cluster.
#[derive(Clone, Copy, Debug, Args)]
pub struct Permission {
    /// Allow this command to change a remote cluster; needed even if its context was saved with --write
    #[arg(long)]
    pub write: bool,
    /// Show what would be done, run its checks, and change nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// A cluster that was found. No member has been asked yet.
#[derive(Clone, Debug)]
pub struct Found {
    /// Its name, or its URLs.
    pub title: String,
    pub endpoints: Vec<String>,
    pub credentials: Credentials,
    /// The character between the parts of keys, if its context has one.
    pub separator: Option<char>,
    /// What the supervisor says, if it is a local cluster.
    pub view: Option<ClusterView>,
    /// The connection to a remote one.
    pub connection: Option<Connection>,
}

fn usage(text: String) -> anyhow::Error {
    PlaygroundError::Usage(text).into()
}

fn is_local(name: &str) -> bool {
    let names = state_dir::open().ok().and_then(|home| home.cluster_names().ok());
    names.is_some_and(|names| names.iter().any(|it| it == name))
}

impl Target {
    /// Whether a flag names a context, a local cluster or a route.
    pub fn has_name(&self) -> bool {
        self.cluster.is_some() || self.context.is_some() || self.route.is_set()
    }

    /// For commands about processes: the name of the local cluster, unless a remote one is named.
    /// Endpoints in a variable do not name one, since `env` sets them for a local cluster.
    pub fn local_name<'a>(&'a self, argument: Option<&'a str>) -> anyhow::Result<Option<&'a str>> {
        if argument.is_some() && self.cluster.is_some() {
            return Err(usage(NAMED_TWICE.to_owned()));
        }
        let name = argument.or(self.cluster.as_deref());
        let is_saved = |name: &str| {
            Contexts::open()
                .and_then(|it| it.names())
                .is_ok_and(|all| all.iter().any(|it| it == name))
        };
        let is_remote = self.context.is_some()
            || self.route.is_set()
            || self.client.has_typed("endpoints")
            || name.is_some_and(|name| !is_local(name) && (name.contains("://") || is_saved(name)));
        Ok((!is_remote).then(|| name.unwrap_or(launch::default_name())))
    }

    /// Finds the cluster. `argument` is its name as an argument of the command.
    pub async fn find(&self, argument: Option<&str>) -> anyhow::Result<Found> {
        if argument.is_some() && (self.cluster.is_some() || self.context.is_some()) {
            return Err(usage(NAMED_TWICE.to_owned()));
        }
        if let Some(name) = &self.context {
            return self.saved(name).await;
        }
        let name = match argument.or(self.cluster.as_deref()) {
            Some(name) => name,
            None => match self.unnamed_local() {
                Some(name) => return self.local(name).await,
                None => return self.remote(Vec::new()).await,
            },
        };
        if !contexts::is_name(name) {
            return self.remote(name.split(',').map(str::to_owned).collect()).await;
        }
        let is_saved = Contexts::open()?.names()?.iter().any(|it| it == name);
        match (is_local(name), is_saved) {
            (true, true) if argument.is_some() => Err(usage(format!(
                "{name} is a local cluster and a context: write --cluster {name} or --context {name}"
            ))),
            (true, _) => self.local(name).await,
            (false, true) => self.saved(name).await,
            (false, false) => Err(usage(format!(
                "there is no local cluster and no context {name}; a URL has a port, like \
                 http://{name}:2379"
            ))),
        }
    }

    /// The local cluster of a command that names none. Inside `run` the variable with the endpoints
    /// names that cluster, too, unless the command has changed it.
    fn unnamed_local(&self) -> Option<&'static str> {
        if self.route.is_set() || self.client.has_typed("endpoints") {
            return None;
        }
        if !self.client.names_members() {
            return launch::name_in_variable().or(Some(NAME_DEFAULT).filter(|it| is_local(it)));
        }
        let name = launch::name_in_variable().filter(|name| is_local(name))?;
        let spec = ClusterSpec::load(&state_dir::open().ok()?.cluster(name).spec()).ok()?;
        spec.endpoints().iter().any(|url| self.client.endpoints.contains(url)).then_some(name)
    }

    async fn remote(&self, urls: Vec<String>) -> anyhow::Result<Found> {
        let client = self.route.client(self.client.clone(), urls);
        Connection::open(None, client, &self.route.context()).await.map(Found::from)
    }

    pub async fn saved(&self, name: &str) -> anyhow::Result<Found> {
        Connection::of_context_with(name, &self.client).await.map(Found::from)
    }

    /// As the user of the command line, or else with the rights of the cluster's owner.
    pub async fn local(&self, name: &str) -> anyhow::Result<Found> {
        if self.client.has_typed("endpoints") || self.route.is_set() {
            return Err(usage(format!(
                "--endpoints and routes do not apply to the local cluster {name}"
            )));
        }
        let home = state_dir::open()?;
        let mut found =
            Found::as_owner(&home, super::unwarned_supervisor(&home, name).await?.view().await?);
        if self.client.has_typed("user") {
            found.credentials.session = self.client.session()?;
        }
        found.credentials.request_timeout = self.client.command_timeout()?;
        Ok(found)
    }
}

impl From<Connection> for Found {
    fn from(connection: Connection) -> Self {
        let Connection { title, endpoints, credentials, separator, .. } = connection.clone();
        Self { title, endpoints, credentials, separator, view: None, connection: Some(connection) }
    }
}

impl Found {
    /// A local cluster, with the rights of its owner.
    pub fn as_owner(home: &Home, view: ClusterView) -> Self {
        let dirs = home.cluster(&view.cluster);
        let (session, connector) =
            (owner_session::session(&dirs), Certificates::of(&dirs).connector());
        Self {
            title: view.cluster.clone(),
            endpoints: view.endpoints(),
            credentials: Credentials { session, connector, ..Credentials::default() },
            separator: None,
            view: Some(view),
            connection: None,
        }
    }

    /// Refuses a change of a remote cluster that was not allowed.
    pub fn permits(&self, permission: Permission) -> anyhow::Result<()> {
        if self.view.is_some() || permission.write || permission.dry_run {
            return Ok(());
        }
        let title = &self.title;
        Err(usage(format!("this changes {title}: --write allows it, --dry-run shows the plan")))
    }

    /// Begins to poll the members.
    pub fn observer(&self) -> Observer {
        Observer::start(self.endpoints.clone(), self.credentials.clone(), POLL_EVERY)
    }

    /// For changes that are recorded in the journal.
    pub fn edits(&self, pool: Arc<Pool>) -> anyhow::Result<EditContext> {
        state_dir::open()?;
        Ok(contexts::edit_context(&self.title, pool))
    }

    /// What controls the members of a remote cluster, once they and their hosts were asked. `None` if
    /// their hosts are not reached.
    pub async fn supervisor(&self, every: Duration) -> Option<Arc<Remote>> {
        let remote = self.connection.as_ref()?.supervise(every)?;
        let mut meter = Meter::default();
        meter.print("asking the members and their hosts …");
        remote.survey().await;
        Some(remote)
    }

    /// The same for commands that can do nothing without.
    pub async fn controlled(&self, every: Duration) -> anyhow::Result<Arc<Remote>> {
        let title = &self.title;
        let Some(remote) = self.supervisor(every).await else {
            bail!(
                "the hosts of {title} are not known: reach them with --ssh or --kube, or with --control on this machine"
            );
        };
        let cluster = remote.cluster();
        if cluster.nodes().is_empty() {
            bail!(
                "the members of {title} are not known: {}",
                cluster.unreachable().map_or(cluster.health().reason, ToString::to_string)
            );
        }
        Ok(remote)
    }

    /// Makes this the other cluster of an edit or a comparison, under any name.
    pub fn as_other(&self) -> ReachOther {
        let found = (self.endpoints.clone(), self.credentials.clone());
        Arc::new(move |_, _| Box::pin(std::future::ready(Ok(Some(found.clone())))))
    }

    /// The connections, as soon as a member answers. The members are polled from then on, so that
    /// calls go to one that works.
    pub async fn pool(&self) -> anyhow::Result<Arc<Pool>> {
        let mut observer = self.observer();
        if let Err(failure) = observer.connect().await {
            bail!("cannot reach {}: {failure}", self.title);
        }
        let pool = observer.pool.clone();
        tokio::spawn(async move {
            loop {
                observer.next().await;
            }
        });
        pool.set_readable(client::rights::readable(&pool).await);
        Ok(pool)
    }
}

/// A prefix of keys, in which `\xNN` stands for a byte.
#[derive(Clone, Debug, Default)]
pub struct Prefix(pub Vec<u8>);

impl std::str::FromStr for Prefix {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text::unescape(text).map(Self)
    }
}

impl std::fmt::Display for Prefix {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0.is_empty() {
            true => f.write_str("all keys"),
            false => write!(f, "all keys under {}", text::escape(&self.0)),
        }
    }
}
