//! Finds the cluster of a command: a local cluster, a saved context, or endpoints and a route.
//!
//! [`Target::resolve`] alone decides what a name means. Commands differ only in their [`Fallback`].
//!
//! Invariant: a name of both a local cluster and a context never chooses one silently, and a remote
//! cluster is changed only with `--write`, after it was named on standard error.

use crate::contexts::RouteArguments;
use crate::output::{self, Meter};
use operations::remote::Remote;
use operations::session::{ClusterSession, KnownAs, OtherCluster, ReachOther};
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

/// The cluster of a command that names none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// For commands about processes. They ignore `ETCDCTL_ENDPOINTS`, which `env` sets for a local cluster.
    Local,
    Any,
    /// As in etcdctl.
    Endpoints,
}

impl Fallback {
    /// The help of `--cluster`.
    fn help(self) -> String {
        let default = match self {
            Self::Local => {
                "the local cluster $ETCD_TUI_CLUSTER, or `default`; $ETCDCTL_ENDPOINTS is ignored"
            }
            Self::Any => {
                "$ETCDCTL_ENDPOINTS, then the local cluster $ETCD_TUI_CLUSTER or `default`, then 127.0.0.1:2379"
            }
            Self::Endpoints => "$ETCDCTL_ENDPOINTS, then 127.0.0.1:2379",
        };
        format!("Local cluster, saved context, or client URLs [default: {default}]")
    }

    /// For `mut_arg("cluster", …)`.
    pub fn describe(self) -> impl FnOnce(clap::Arg) -> clap::Arg {
        move |flag| flag.help(self.help())
    }
}

/// What a command line names. A name that is unknown counts as local.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Named<'a> {
    Local(&'a str),
    Context(&'a str),
    /// These URLs, or else those of the connection flags and the route.
    Endpoints(Option<&'a str>),
}

/// The flags that name a cluster. A command without other arguments takes the name as one, too.
#[derive(Clone, Debug, Args)]
pub struct Target {
    #[arg(long, value_name = "NAME|URL,URL…", help = Fallback::Any.help())]
    pub cluster: Option<String>,
    /// Saved context, even if a local cluster has the same name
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
    /// The flags that name it in a command that is recommended.
    pub naming: Vec<String>,
}

pub fn usage(text: String) -> anyhow::Error {
    PlaygroundError::Usage(text).into()
}

pub fn is_saved(name: &str) -> bool {
    Contexts::open().and_then(|it| it.names()).is_ok_and(|all| all.iter().any(|it| it == name))
}

pub fn is_local(name: &str) -> bool {
    let names = state_dir::open().ok().and_then(|home| home.cluster_names().ok());
    names.is_some_and(|names| names.iter().any(|it| it == name))
}

impl Target {
    /// Whether a flag names a context, a local cluster or a route.
    pub fn has_name(&self) -> bool {
        self.cluster.is_some() || self.context.is_some() || self.route.is_set()
    }

    /// Only `--cluster` and `--context`, without connection flags and variables.
    pub fn of_names(cluster: Option<String>, context: Option<String>) -> Self {
        let client =
            ClientArguments { is_second: true, ..ClientArguments::of_endpoints(Vec::new()) };
        Self { cluster, context, client, route: RouteArguments::default() }
    }

    /// Takes the argument of a command as `--cluster`, so that a local cluster has precedence.
    pub fn with_cluster(&self, argument: Option<&str>) -> anyhow::Result<Self> {
        self.check_once(argument)?;
        Ok(Self { cluster: argument.map(str::to_owned).or(self.cluster.clone()), ..self.clone() })
    }

    pub fn check_once(&self, argument: Option<&str>) -> anyhow::Result<()> {
        match argument.is_some() && (self.cluster.is_some() || self.context.is_some()) {
            true => Err(usage(NAMED_TWICE.to_owned())),
            false => Ok(()),
        }
    }

    fn has_typed_address(&self) -> bool {
        self.route.is_set()
            || self.client.has_typed("endpoints")
            || self.client.has_typed("discovery_srv")
    }

    /// `argument` is the name of the cluster as an argument of the command.
    pub fn resolve<'a>(
        &'a self,
        argument: Option<&'a str>,
        fallback: Fallback,
    ) -> anyhow::Result<Named<'a>> {
        self.check_once(argument)?;
        if let Some(name) = &self.context {
            return Ok(Named::Context(name));
        }
        let Some(name) = argument.or(self.cluster.as_deref()) else {
            let local = match fallback {
                _ if self.has_typed_address() => None,
                Fallback::Local => Some(launch::default_name()),
                Fallback::Any => self.unnamed_local(),
                Fallback::Endpoints => None,
            };
            return Ok(local.map_or(Named::Endpoints(None), Named::Local));
        };
        if name.contains(':') {
            return Ok(Named::Endpoints(Some(name)));
        }
        let both = format!("{name} is a local cluster and a context");
        match (is_local(name), is_saved(name)) {
            (true, true) if argument.is_some() => {
                Err(usage(format!("{both}: write --cluster {name} or --context {name}")))
            }
            (true, true) => {
                output::print_error(&format!(
                    "warning: {both}: using the local one; --context {name} selects the other"
                ));
                Ok(Named::Local(name))
            }
            (false, true) => Ok(Named::Context(name)),
            (_, false) => Ok(Named::Local(name)),
        }
    }

    /// For commands about processes: the name of the local cluster, unless a remote one is named.
    pub fn local_name<'a>(&'a self, argument: Option<&'a str>) -> anyhow::Result<Option<&'a str>> {
        match self.resolve(argument, Fallback::Local)? {
            Named::Local(name) => self.check_no_address(name).map(|()| Some(name)),
            _ => Ok(None),
        }
    }

    fn check_no_address(&self, name: &str) -> anyhow::Result<()> {
        match self.has_typed_address() {
            true => Err(usage(format!(
                "--endpoints and routes do not apply to the local cluster {name}"
            ))),
            false => Ok(()),
        }
    }

    /// Finds the cluster of a command that falls back to [`Fallback::Any`].
    pub async fn find(&self, argument: Option<&str>) -> anyhow::Result<Found> {
        match self.resolve(argument, Fallback::Any)? {
            Named::Local(name)
                if !is_local(name) && (argument.is_some() || self.cluster.is_some()) =>
            {
                Err(usage(format!(
                    "there is no local cluster and no context {name}; a URL has a port, like http://{name}:2379"
                )))
            }
            named => self.open(named).await,
        }
    }

    pub async fn open(&self, named: Named<'_>) -> anyhow::Result<Found> {
        match named {
            Named::Local(name) => self.local(name).await,
            Named::Context(name) => self.saved(name).await,
            Named::Endpoints(urls) => {
                let connection =
                    Connection::open(None, self.client_for(urls), &self.route.context()).await?;
                Ok(Found { naming: self.address_flags(urls), ..connection.into() })
            }
        }
    }

    /// The connection flags for [`Named::Endpoints`].
    pub fn client_for(&self, urls: Option<&str>) -> ClientArguments {
        let urls = urls.into_iter().flat_map(|it| it.split(',')).map(str::to_owned);
        self.route.client(self.client.clone(), urls.collect())
    }

    /// The local cluster of a command that names none. Inside `run` the variable with the endpoints
    /// names that cluster, too, unless the command has changed it.
    fn unnamed_local(&self) -> Option<&'static str> {
        if !self.client.names_members() {
            return launch::name_in_variable().or(Some(NAME_DEFAULT).filter(|it| is_local(it)));
        }
        let name = launch::name_in_variable().filter(|name| is_local(name))?;
        let spec = ClusterSpec::load(&state_dir::open().ok()?.cluster(name).spec()).ok()?;
        spec.endpoints().iter().any(|url| self.client.endpoints.contains(url)).then_some(name)
    }

    pub async fn saved(&self, name: &str) -> anyhow::Result<Found> {
        let mut found =
            Found::from(Connection::of_context_with(name, &self.client, &self.route).await?);
        found.naming.extend(self.login_flags());
        Ok(found)
    }

    /// As the user of the command line, or else with the rights of the cluster's owner.
    pub async fn local(&self, name: &str) -> anyhow::Result<Found> {
        self.check_no_address(name)?;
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
        let naming = vec!["--context".to_owned(), title.clone()];
        Self {
            title,
            naming,
            endpoints,
            credentials,
            separator,
            view: None,
            connection: Some(connection),
        }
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
            naming: vec!["--cluster".to_owned(), view.cluster.clone()],
            view: Some(view),
            connection: None,
        }
    }

    pub fn known_as(&self) -> KnownAs {
        match (&self.connection, &self.view) {
            (Some(connection), _) => connection.known_as.clone(),
            (None, Some(view)) => KnownAs::local(view),
            (None, None) => KnownAs::title(&self.title),
        }
    }

    /// For the terminal UI. The connection to a local cluster is writable.
    pub fn into_connection(self) -> Connection {
        let known_as = self.known_as();
        let Self { title, endpoints, credentials, separator, connection, .. } = self;
        connection.unwrap_or(Connection {
            title,
            known_as,
            endpoints,
            credentials,
            separator,
            write: true,
            color: None,
            fleet: None,
            kube_place: None,
            doubt: None,
            opened_with: None,
        })
    }

    /// Refuses a change of a remote cluster that was not allowed.
    pub fn permits(&self, permission: Permission) -> anyhow::Result<()> {
        if self.view.is_some() || permission.dry_run {
            return Ok(());
        }
        if permission.write {
            return self.announce();
        }
        let title = &self.title;
        Err(usage(format!(
            "this would change {title}: add --write to run it, or --dry-run to see the plan"
        )))
    }

    /// Names a remote cluster that is about to be changed. Asks if its context may mean another one.
    pub fn announce(&self) -> anyhow::Result<()> {
        let (title, endpoints) = (&self.title, self.endpoints.join(","));
        let at =
            if title.ends_with(&endpoints) { String::new() } else { format!(" ({endpoints})") };
        output::print_error(&format!("cluster: {title}{at}"));
        self.connection.as_ref().map_or(Ok(()), Connection::confirm_place)
    }

    /// Begins to poll the members.
    pub fn observer(&self) -> Observer {
        Observer::start(self.endpoints.clone(), self.credentials.clone(), POLL_EVERY)
    }

    /// For changes that are recorded in the journal.
    pub fn edits(&self, pool: Arc<Pool>) -> anyhow::Result<ClusterSession> {
        state_dir::open()?;
        Ok(contexts::cluster_session(self.known_as(), pool))
    }

    /// What controls the members of a remote cluster, once they and their hosts were asked. `None` if
    /// their hosts are not reached.
    pub async fn supervisor(&self, every: Duration) -> Option<Arc<Remote>> {
        let remote = self.connection.as_ref()?.supervise(every)?;
        let mut meter = Meter::default();
        meter.print("querying the members and their hosts …");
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
        let found = OtherCluster {
            endpoints: self.endpoints.clone(),
            credentials: self.credentials.clone(),
            known_as: self.known_as(),
        };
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
