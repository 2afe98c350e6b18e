//! What the terminal UI and the commands need to reach a remote cluster.

use super::route::{Opened, Opening};
use crate::{download, output, state_dir};
use operations::journal::Journal;
use operations::remote::Remote;
use operations::session::{ClusterSession, KnownAs, Means, OtherCluster};
use playground::PlaygroundError;
use std::sync::Arc;
use std::time::Duration;
use tui::ContextColor;

use super::{Contexts, SavedContext, password};
use crate::client_arguments::ClientArguments;

/// Flags that a saved context has values for.
const OF_CONTEXTS: [&str; 19] = [
    "backup_store",
    "ssh",
    "kube",
    "pods",
    "control",
    "start_command",
    "stop_command",
    "logs_command",
    "save",
    "endpoints",
    "cacert",
    "cert",
    "key",
    "insecure_transport",
    "insecure_skip_tls_verify",
    "discovery_srv",
    "auth_jwt_token",
    "password_from",
    "color",
];

#[derive(Clone, Debug)]
pub struct Connection {
    /// The name of the context, or the URLs.
    pub title: String,
    pub known_as: KnownAs,
    pub endpoints: Vec<String>,
    pub credentials: client::Credentials,
    /// Whether the session may change the cluster.
    pub write: bool,
    pub color: Option<ContextColor>,
    /// The character between the parts of keys, if it is not that of the settings.
    pub separator: Option<char>,
    /// The members on their hosts, if those are reached.
    pub fleet: Option<Arc<hosts::Fleet>>,
    /// Where kubectl has found the pods.
    pub kube_place: Option<hosts::KubePlace>,
    /// Why this may not be the cluster that the context was saved for. A change needs a confirmation then.
    pub doubt: Option<String>,
    /// Before anything was found on the hosts.
    pub opened_with: Option<Box<(ClientArguments, SavedContext)>>,
}

impl From<Connection> for OtherCluster {
    fn from(Connection { endpoints, credentials, known_as, .. }: Connection) -> Self {
        Self { endpoints, credentials, known_as }
    }
}

impl Connection {
    /// To a saved context. Asks for its password if necessary.
    pub async fn of_context(name: &str) -> anyhow::Result<Self> {
        let context = Contexts::open()?.load(name)?;
        let client = context.arguments();
        Self::open(Some(name), client, &context).await
    }

    /// The same with the user and the timeouts of the command line. Variables name no other user.
    pub async fn of_context_with(
        name: &str,
        given: &ClientArguments,
        route: &super::RouteArguments,
    ) -> anyhow::Result<Self> {
        Self::with_new_hosts(name, given, route, &[]).await
    }

    /// The same for a restore on these hosts, which needs none of the old ones.
    pub async fn with_new_hosts(
        name: &str,
        given: &ClientArguments,
        route: &super::RouteArguments,
        hosts: &[String],
    ) -> anyhow::Result<Self> {
        if let Some(flag) = OF_CONTEXTS.into_iter().find(|flag| given.has_typed(flag)) {
            let (flag, change) = (flag.replace('_', "-"), advice::context_add(name));
            let text =
                format!("--{flag} does not apply to the saved context {name}: {change} changes it");
            return Err(PlaygroundError::Usage(text).into());
        }
        let mut context = Contexts::open()?.load(name)?;
        let mut client = context.arguments().with_timeouts_of(given);
        context.new_hosts = hosts.to_vec();
        context.control.utility_image = route
            .utility_image
            .clone()
            .filter(|_| context.kube.is_some())
            .or(context.control.utility_image);
        context.read_key |= given.has_typed("read_key");
        if given.has_typed("user") {
            client.user.clone_from(&given.user);
            client.user_is_name = false;
            context.password_from = Default::default();
        }
        if given.has_typed("password") {
            client.password.clone_from(&given.password);
        }
        let mut connection = Self::open(Some(name), client, &context).await?;
        if given.has_typed("same_cluster") {
            connection.doubt = None;
        }
        Ok(connection)
    }

    /// Asks whether a context that is in doubt has led to the right cluster, and pins it if so.
    pub fn confirm_place(&self) -> anyhow::Result<()> {
        let (Some(doubt), Some(place)) = (&self.doubt, &self.kube_place) else { return Ok(()) };
        let question =
            format!("{}.\nType {place} to save that and continue: ", text::capitalized(doubt));
        let contexts = Contexts::open()?;
        if output::ask(&question) != Some(place.to_string()) {
            return Err(PlaygroundError::Usage(format!(
                "{doubt}, which may be another cluster: write kube = \"CONTEXT/NAMESPACE\" in {}, or add --same-cluster",
                contexts.file(&self.title)?.display()
            ))
            .into());
        }
        let mut context = contexts.load(&self.title)?;
        context.pin(place);
        contexts.save(&self.title, &context)
    }

    /// To a saved context, without asking the user anything. If the password is not known, the
    /// requests have no user.
    pub async fn unasked(name: &str) -> anyhow::Result<Self> {
        let context = Contexts::open()?.load(name)?;
        let mut client = context.arguments();
        let opening = Opening { may_ask: false, may_warn: false, ..Opening::new(name, &context) };
        let opened = opening.open(&mut client).await?;
        let mut later = None;
        if let Some(user) = client.user_without_password().map(str::to_owned) {
            client.password = match password::known(&user, name) {
                None => context.password_from.read_unasked().await?,
                known => known,
            };
            if let Some(password) = &client.password {
                password::remember(&user, name, password);
            }
            if client.password.is_none() {
                later = client.user.take();
            }
        }
        let endpoints = client.urls().await?;
        let credentials = client.trust()?;
        let credentials = client::Credentials { user_without_password: later, ..credentials };
        Ok(Self::new(&context, opened, endpoints, credentials))
    }

    fn new(
        context: &SavedContext,
        opened: Opened,
        endpoints: Vec<String>,
        credentials: client::Credentials,
    ) -> Self {
        let SavedContext { write, color, separator, .. } = *context;
        let Opened { known_as, fleet, kube_place, doubt } = opened;
        let title = known_as.identity.name.clone();
        Self {
            title,
            known_as,
            endpoints,
            credentials,
            write,
            color,
            separator,
            fleet,
            kube_place,
            doubt,
            opened_with: None,
        }
    }

    /// Begins to watch the members' hosts, if they are reached. `every` is the time between two polls.
    pub fn supervise(&self, every: Duration) -> Option<Arc<Remote>> {
        let pool = Arc::new(client::Pool::new(self.credentials.clone()));
        let context = cluster_session(self.known_as.clone(), pool);
        Some(Remote::start(self.fleet.clone()?, self.endpoints.clone(), context, every))
    }

    /// With these arguments, and otherwise as the context says.
    pub async fn open(
        name: Option<&str>,
        client: ClientArguments,
        context: &SavedContext,
    ) -> anyhow::Result<Self> {
        let title = match name.map(str::to_owned).or_else(|| context.route_title()) {
            // Several clusters may be behind one host.
            Some(route) if name.is_none() && client.names_members() => {
                format!("{route},{}", client.urls().await?.join(","))
            }
            Some(title) => title,
            None => client.urls().await?.join(","),
        };
        Self::of_opening(Opening::new(&title, context), client).await
    }

    pub async fn of_opening(
        opening: Opening<'_>,
        mut client: ClientArguments,
    ) -> anyhow::Result<Self> {
        let Opening { title, context, .. } = opening;
        let opened_with = Some(Box::new((client.clone(), context.clone())));
        let opened = opening.open(&mut client).await?;
        let endpoints = client.urls().await?;
        if let Some(user) = client.user_without_password().map(str::to_owned)
            && let Some(password) = context.password_from.read_for_session().await?
        {
            password::remember(&user, title, &password);
            client.password = Some(password);
        }
        password::complete(&mut client, title, &endpoints).await?;
        Ok(Self { opened_with, ..Self::new(context, opened, endpoints, client.trust()?) })
    }

    /// Finds its hosts, endpoints and certificates again. It keeps the login, and asks nothing.
    pub async fn again(self) -> anyhow::Result<Self> {
        let Some((mut client, mut context)) = self.opened_with.as_deref().cloned() else {
            return Ok(self);
        };
        if self.known_as.identity.is_saved_context() {
            // A plan may have moved the cluster.
            let saved = Contexts::open()?.load(&self.title)?;
            client.endpoints = saved.endpoints;
            context.ssh = saved.ssh;
        }
        context.backup.clone_from(&self.known_as.backup_store);
        let opened =
            Opening { may_ask: false, may_warn: false, ..Opening::new(&self.title, &context) }
                .open(&mut client)
                .await?;
        anyhow::ensure!(
            opened.known_as.memory_name == self.known_as.memory_name,
            "{} now leads to another cluster: open it from the list of all clusters",
            self.title
        );
        client.user = None;
        client.password = None;
        let client::Credentials { session, metrics_urls, .. } = self.credentials;
        // Another cluster may respond now.
        session.forget_token();
        let credentials = client::Credentials { session, metrics_urls, ..client.trust()? };
        Ok(Self {
            opened_with: self.opened_with,
            write: self.write,
            ..Self::new(&context, opened, client.urls().await?, credentials)
        })
    }
}

/// For changes of a cluster that are recorded in the journal, if there is a state directory.
pub fn cluster_session(known_as: KnownAs, pool: Arc<client::Pool>) -> ClusterSession {
    let state_directory = state_dir::open().ok().map(|home| home.path().to_owned());
    let journal = state_directory.as_deref().map(Journal::new);
    let save_snapshot = Some(tui::snapshots_for_plans(download::for_terminal_ui()));
    let cluster = known_as.identity.name.clone();
    let means = Means { known_as, save_snapshot, state_directory, ..Means::default() };
    ClusterSession { pool, journal, cluster, others: None, means }
}
