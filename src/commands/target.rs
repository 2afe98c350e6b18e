//! The cluster of a command that works on any etcd: a saved context, a local cluster, or endpoints.
//!
//! Invariant: a name that could mean two clusters is refused, and a remote cluster is changed only
//! with `--write`.

use operations::edits::{EditContext, ReachOther};
use operations::journal::Journal;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use client::{Credentials, Pool};
use operations::observer::Observer;
use playground::launch::NAME_DEFAULT;
use playground::{PlaygroundError, owner_session};
use protocol::ClusterView;

use crate::client_arguments::{ClientArguments, is_typed};
use crate::contexts::{self, Connection, Contexts, SavedContext};
use crate::state_dir;

const POLL_EVERY: Duration = Duration::from_secs(1);

/// The flags that name a cluster. A command without other arguments takes the name as one, too.
#[derive(Clone, Debug, Args)]
pub struct Target {
    /// Local cluster, saved context, or client URLs [default: the endpoints, or else the local
    /// cluster `default`]
    #[arg(long, value_name = "NAME|URL,URL…")]
    pub cluster: Option<String>,
    /// Saved context, also if a local cluster has the same name
    #[arg(long, value_name = "NAME", conflicts_with = "cluster")]
    pub context: Option<String>,
    #[command(flatten)]
    pub client: ClientArguments,
}

/// The flags of a command that changes a cluster.
#[derive(Clone, Copy, Debug, Args)]
pub struct Permission {
    /// Allow changing a remote cluster
    #[arg(long)]
    pub write: bool,
    /// Show what would be done, and change nothing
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
}

fn usage(text: String) -> anyhow::Error {
    PlaygroundError::Usage(text).into()
}

fn is_local(name: &str) -> bool {
    let names = state_dir::open().ok().and_then(|home| home.cluster_names().ok());
    names.is_some_and(|names| names.iter().any(|it| it == name))
}

impl Target {
    /// Whether a flag names a context or a local cluster.
    pub fn has_name(&self) -> bool {
        self.cluster.is_some() || self.context.is_some()
    }

    /// Finds the cluster. `argument` is its name as an argument of the command.
    pub async fn find(&self, argument: Option<&str>) -> anyhow::Result<Found> {
        if argument.is_some() && self.has_name() {
            return Err(usage("name the cluster once: as an argument, or with a flag".to_owned()));
        }
        if let Some(name) = &self.context {
            return self.saved(name).await;
        }
        let name = match argument.or(self.cluster.as_deref()) {
            Some(name) => name,
            None if !self.client.names_members() && is_local(NAME_DEFAULT) => {
                return self.local(NAME_DEFAULT).await;
            }
            None => return remote(self.client.clone()).await,
        };
        if !contexts::is_name(name) {
            let endpoints = name.split(',').map(str::to_owned).collect();
            return remote(ClientArguments { endpoints, ..self.client.clone() }).await;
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

    pub async fn saved(&self, name: &str) -> anyhow::Result<Found> {
        Connection::of_context_with(name, &self.client).await.map(Found::from)
    }

    /// As the user of the command line, or else with the rights of the cluster's owner.
    pub async fn local(&self, name: &str) -> anyhow::Result<Found> {
        if is_typed("endpoints") {
            return Err(usage(format!("--endpoints does not apply to the local cluster {name}")));
        }
        let home = state_dir::open()?;
        let view = super::supervisor(&home, name).await?.view().await?;
        let session = match is_typed("user") {
            true => self.client.session()?,
            false => owner_session::session(&home.cluster(name)),
        };
        let request_timeout = self.client.command_timeout()?;
        Ok(Found {
            title: name.to_owned(),
            endpoints: view.endpoints(),
            credentials: Credentials { session, request_timeout, ..Credentials::default() },
            separator: None,
            view: Some(view),
        })
    }
}

async fn remote(client: ClientArguments) -> anyhow::Result<Found> {
    Connection::open(None, client, &SavedContext::default()).await.map(Found::from)
}

impl From<Connection> for Found {
    fn from(Connection { title, endpoints, credentials, separator, .. }: Connection) -> Self {
        Self { title, endpoints, credentials, separator, view: None }
    }
}

impl Found {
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
        let journal = Some(Journal::new(state_dir::open()?.path()));
        Ok(EditContext { pool, journal, cluster: self.title.clone(), others: None })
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
