//! What the terminal UI and the commands need to reach a remote cluster.

use crate::client_arguments::is_typed;
use playground::PlaygroundError;
use tui::ContextColor;

use super::{Contexts, SavedContext, password};
use crate::client_arguments::ClientArguments;

/// Flags that a saved context has values for.
const OF_CONTEXTS: [&str; 11] = [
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
        if let Some(flag) = OF_CONTEXTS.into_iter().find(|flag| is_typed(flag)) {
            let (flag, change) = (flag.replace('_', "-"), advice::context_add(name));
            let text =
                format!("--{flag} does not apply to the saved context {name}: {change} changes it");
            return Err(PlaygroundError::Usage(text).into());
        }
        let mut context = Contexts::open()?.load(name)?;
        let mut client = context.arguments().with_timeouts_of(given);
        if is_typed("user") {
            client.user.clone_from(&given.user);
            context.password_from = Default::default();
        }
        if is_typed("password") {
            client.password.clone_from(&given.password);
        }
        Self::open(Some(name), client, &context).await
    }

    /// To a saved context, without asking the user anything. If the password is not known, the
    /// requests have no user.
    pub async fn unasked(name: &str) -> anyhow::Result<Self> {
        let context = Contexts::open()?.load(name)?;
        let mut client = context.arguments();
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
        Ok(Self { title: name.to_owned(), endpoints, credentials, write, color, separator })
    }

    /// With these arguments, and otherwise as the context says.
    pub async fn open(
        name: Option<&str>,
        mut client: ClientArguments,
        context: &SavedContext,
    ) -> anyhow::Result<Self> {
        let endpoints = client.urls().await?;
        let title = name.map_or_else(|| endpoints.join(","), str::to_owned);
        if let Some(user) = client.user_without_password().map(str::to_owned)
            && let Some(password) = context.password_from.read_for_session().await?
        {
            password::remember(&user, &title, &password);
            client.password = Some(password);
        }
        password::complete(&mut client, &title, &endpoints).await?;
        let credentials = client.trust()?;
        let SavedContext { write, color, separator, .. } = *context;
        Ok(Self { title, endpoints, credentials, write, color, separator })
    }
}
