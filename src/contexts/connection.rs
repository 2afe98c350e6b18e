//! What the terminal UI and the commands need to reach a remote cluster.

use super::route::Opening;
use crate::{download, output, state_dir};
use operations::edits::{EditContext, Means};
use operations::journal::Journal;
use operations::remote::Remote;
use playground::PlaygroundError;
use std::sync::Arc;
use std::time::Duration;
use tui::ContextColor;

use super::{Contexts, SavedContext, password};
use crate::client_arguments::ClientArguments;

/// Flags that a saved context has values for.
const OF_CONTEXTS: [&str; 18] = [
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
    pub endpoints: Vec<String>,
    pub credentials: client::Credentials,
    /// Whether the session may change the cluster.
    pub write: bool,
    pub color: Option<ContextColor>,
    /// The character between the parts of keys, if it is not that of the settings.
    pub separator: Option<char>,
    /// The members on their hosts, if those are reached.
    pub fleet: Option<Arc<hosts::Fleet>>,
}

impl Connection {
    /// To a saved context. Asks for its password if necessary.
    pub async fn of_context(name: &str) -> anyhow::Result<Self> {
        let context = Contexts::open()?.load(name)?;
        let client = context.arguments();
        Self::open(Some(name), client, &context).await
    }

    /// The same with the user and the timeouts of the command line. Variables name no other user.
    pub async fn of_context_with(name: &str, given: &ClientArguments) -> anyhow::Result<Self> {
        if let Some(flag) = OF_CONTEXTS.into_iter().find(|flag| given.has_typed(flag)) {
            let (flag, change) = (flag.replace('_', "-"), advice::context_add(name));
            let text =
                format!("--{flag} does not apply to the saved context {name}: {change} changes it");
            return Err(PlaygroundError::Usage(text).into());
        }
        let mut context = Contexts::open()?.load(name)?;
        let mut client = context.arguments().with_timeouts_of(given);
        context.read_key |= given.has_typed("read_key");
        if given.has_typed("user") {
            client.user.clone_from(&given.user);
            client.user_is_name = false;
            context.password_from = Default::default();
        }
        if given.has_typed("password") {
            client.password.clone_from(&given.password);
        }
        Self::open(Some(name), client, &context).await
    }

    /// To a saved context, without asking the user anything. If the password is not known, the
    /// requests have no user.
    pub async fn unasked(name: &str) -> anyhow::Result<Self> {
        let context = Contexts::open()?.load(name)?;
        let mut client = context.arguments();
        let fleet =
            Opening { title: name, context: &context, may_ask: false }.open(&mut client).await?;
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
        let SavedContext { write, color, separator, .. } = context;
        Ok(Self { title: name.to_owned(), endpoints, credentials, write, color, separator, fleet })
    }

    /// Begins to watch the members' hosts, if they are reached. `every` is the time between two polls.
    pub fn supervise(&self, every: Duration) -> Option<Arc<Remote>> {
        let pool = Arc::new(client::Pool::new(self.credentials.clone()));
        let context = edit_context(&self.title, pool);
        Some(Remote::start(self.fleet.clone()?, self.endpoints.clone(), context, every))
    }

    /// With these arguments, and otherwise as the context says.
    pub async fn open(
        name: Option<&str>,
        mut client: ClientArguments,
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
        let fleet = Opening { title: &title, context, may_ask: output::can_ask() }
            .open(&mut client)
            .await?;
        let endpoints = client.urls().await?;
        if let Some(user) = client.user_without_password().map(str::to_owned)
            && let Some(password) = context.password_from.read_for_session().await?
        {
            password::remember(&user, &title, &password);
            client.password = Some(password);
        }
        password::complete(&mut client, &title, &endpoints).await?;
        let credentials = client.trust()?;
        let SavedContext { write, color, separator, .. } = *context;
        Ok(Self { title, endpoints, credentials, write, color, separator, fleet })
    }
}

/// For changes of a cluster that are recorded in the journal, if there is a state directory.
pub fn edit_context(title: &str, pool: Arc<client::Pool>) -> EditContext {
    let state_directory = state_dir::open().ok().map(|home| home.path().to_owned());
    let journal = state_directory.as_deref().map(Journal::new);
    let save_snapshot = Some(tui::snapshots_for_plans(download::for_terminal_ui()));
    let means = Means { save_snapshot, state_directory, ..Means::default() };
    EditContext { pool, journal, cluster: title.to_owned(), others: None, means }
}
