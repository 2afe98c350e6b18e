//! `context`: lists, saves and deletes contexts.

use crate::contexts::RouteArguments;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde_json::json;
use tui::ContextColor;

use crate::client_arguments::ClientArguments;
use crate::contexts::{self, Connection, Contexts, Found, Opening, PasswordSource, SavedContext};
use crate::output;

#[derive(Debug, Args)]
pub struct Context {
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the saved contexts; the same as without a subcommand
    List,
    /// Save a cluster under a name, replacing any of that name
    Add(Box<Add>),
    /// Test the connection step by step: resolve, TCP, TLS, gRPC, login, read
    Test {
        /// Name of the context
        context: String,
    },
    /// Save what this machine knows: etcdctl's variables, and the etcd of a Kubernetes node
    Import,
    /// Delete a saved context; the cluster stays as it is
    Remove {
        /// Its name
        context: String,
    },
}

#[derive(Debug, Args)]
pub struct Add {
    /// The name
    pub context: String,
    /// Client URLs of the members, the same as --endpoints
    #[arg(value_name = "URL", value_delimiter = ',')]
    pub urls: Vec<String>,
    /// Open it writable in the UI from now on, which allows all changes: keys, users, members and their
    /// processes. Commands still need their own --write
    #[arg(long)]
    pub write: bool,
    #[command(flatten)]
    pub options: ContextOptions,
    #[command(flatten)]
    pub client: ClientArguments,
    #[command(flatten)]
    pub route: RouteArguments,
}

/// What etcdctl has no flags for.
#[derive(Clone, Debug, Args)]
pub struct ContextOptions {
    /// Where the password comes from: prompt, env:VARIABLE, file:PATH or command:COMMAND
    #[arg(long, value_name = "SOURCE", default_value = "prompt")]
    pub password_from: PasswordSource,
    /// Colour of the name in the header: red, yellow, green, cyan, blue or magenta
    #[arg(long)]
    pub color: Option<ContextColor>,
    /// Its backup store, for the terminal UI and for advice
    #[arg(long, value_name = "DIR|s3://…", value_parser = contexts::store_place)]
    pub backup_store: Option<std::path::PathBuf>,
}

impl ContextOptions {
    /// With a source for the password, all of `--user A:B` is the name, unless B is that password.
    pub async fn with_user_name(
        &self,
        mut client: ClientArguments,
    ) -> anyhow::Result<ClientArguments> {
        if client.password.as_deref().is_none_or(str::is_empty)
            && let Some((_, rest)) = client.user.as_deref().and_then(|user| user.split_once(':'))
        {
            let password = self.password_from.read_for_session().await.context(
                "--user has a colon, and only the password tells whether that is part of the name",
            )?;
            client.user_is_name = password.is_some_and(|password| password != rest);
        }
        Ok(client)
    }

    pub fn apply(&self, context: SavedContext, write: bool) -> SavedContext {
        let (password_from, color) = (self.password_from.clone(), self.color);
        SavedContext { password_from, color, write, backup: self.backup_store.clone(), ..context }
    }
}

pub async fn run(arguments: Context) -> anyhow::Result<ExitCode> {
    let contexts = Contexts::open()?;
    let mut messages = Vec::new();
    match arguments.command.unwrap_or(Command::List) {
        Command::List => return list(&contexts, arguments.json).map(|()| ExitCode::SUCCESS),
        Command::Test { context } => return test(&context, arguments.json).await,
        Command::Add(add) => {
            let client = add.route.client(add.client.clone(), add.urls.clone());
            let client = add.options.with_user_name(client).await?;
            let context = add.options.apply(SavedContext::of_arguments(&client).await?, add.write);
            (_, messages) = save(&add.context, context, &add.route, client).await?;
            messages.push(format!(
                "saved {}: {} opens it",
                add.context,
                advice::connect(&add.context)
            ));
        }
        Command::Import => {
            let imported = import(&contexts, &mut messages).await;
            output::print_messages(arguments.json, &messages)?;
            return imported.map(|()| ExitCode::SUCCESS);
        }
        Command::Remove { context } => {
            contexts.retire(&context).await?;
            messages.push(format!("removed the context {context}"));
        }
    }
    output::print_messages(arguments.json, &messages)?;
    Ok(ExitCode::SUCCESS)
}

/// Saves a context. One with a route or a control is tried first, and gets the control that is found.
pub async fn save(
    name: &str,
    context: SavedContext,
    route: &RouteArguments,
    client: ClientArguments,
) -> anyhow::Result<(SavedContext, Vec<String>)> {
    let mut messages = Vec::new();
    let contexts = Contexts::open()?;
    let mut context = context.routed_like(route.context(), client.names_members());
    contexts.check_name(name)?;
    contexts.before_saving(name).await?;
    let opening = Opening { is_latest: route.same_cluster, ..Opening::new(name, &context) };
    let (known_as, connection) = if route.is_set() {
        let connection = Connection::of_opening(opening, client).await?;
        (connection.known_as.clone(), Some(connection))
    } else {
        (opening.open(&mut context.arguments()).await?.known_as, None)
    };
    // The user accepts the cluster that responds now.
    contexts::cluster_session(known_as, std::sync::Arc::new(client::Pool::new(Default::default())))
        .forget();
    if let Some(connection) = connection {
        if let Some(place) = &connection.kube_place {
            context.pin(place);
        }
        let remote = connection.supervise(Duration::from_secs(1));
        context.read_key |= contexts::is_allowed(name);
        if let Some(remote) = remote {
            remote.survey().await;
            let cluster = remote.cluster();
            let kinds: Vec<_> = cluster
                .sites
                .iter()
                .filter(|it| it.is_listed)
                .map(|it| it.known().ok().map(hosts::Runs::kind))
                .collect();
            let common =
                kinds.first().copied().filter(|first| kinds.iter().all(|it| it == first)).flatten();
            context.control.kind = context.control.kind.or(common);
            messages.extend(super::ps::nodes_table(&cluster.view).lines().map(str::to_owned));
            for site in cluster.sites.iter().filter(|it| it.is_listed) {
                if let Err(why) = site.known() {
                    messages.push(format!("how {} runs is unknown: {why}", site.name));
                }
            }
            if let Some(why) = cluster.unreachable() {
                messages.push(format!("no member responds now: {why}"));
            }
        }
    }
    contexts.save(name, &context)?;
    if context.read_key && !route.read_key {
        messages.push(
            "etcd-tui now reads this key without asking; to change that, remove `read-key` from the context's file".to_owned(),
        );
    }
    Ok((context, messages))
}

/// Prints how far the connection to each endpoint comes. It is an error if one fails.
async fn test(name: &str, as_json: bool) -> anyhow::Result<ExitCode> {
    let Connection { endpoints, credentials, .. } = Connection::of_context(name).await?;
    let tests = operations::connection_test::test_connection(endpoints, credentials).await;
    if as_json {
        let all = tests.iter().map(
            |it| json!({ "endpoint": it.endpoint, "ok": it.failed().is_none(), "text": it.text }),
        );
        output::print_json(&all.collect::<Vec<_>>())?;
    }
    for test in tests.iter().filter(|_| !as_json) {
        let steps = test.steps().into_iter().map(|(mark, step)| format!("{mark} {step}"));
        let steps = steps.collect::<Vec<String>>().join("  ");
        output::print(&format!("{}  {steps}\n  {}\n", test.endpoint, test.text))?;
    }
    let failed = tests.iter().any(|test| test.failed().is_some());
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn import(contexts: &Contexts, messages: &mut Vec<String>) -> anyhow::Result<()> {
    let found = contexts::found().await?;
    if found.is_empty() {
        bail!(
            "nothing to import: neither ETCDCTL_ENDPOINTS is set, nor is there {}",
            contexts::KUBERNETES_DIRECTORY
        );
    }
    for Found { name, origin, context } in found {
        context.check().with_context(|| {
            let who = if nix::unistd::geteuid().is_root() {
                ""
            } else {
                " for you; root may use it (sudo)"
            };
            format!("the connection from {origin} is not usable{who}")
        })?;
        if contexts.names()?.contains(&name) && contexts.load(&name)? != context {
            bail!("there is another context {name}: {} removes it", advice::context_remove(&name));
        }
        contexts.before_saving(&name).await?;
        contexts.save(&name, &context)?;
        let open = advice::connect(&name);
        messages.push(format!("saved {name} from {origin}: {open} opens it"));
    }
    Ok(())
}

fn list(contexts: &Contexts, as_json: bool) -> anyhow::Result<()> {
    let names = contexts.names()?;
    if as_json {
        let entry = |name: &String| match contexts.load(name) {
            Ok(it) => {
                json!({ "name": name, "endpoints": it.endpoints, "route": it.route_title(), "user": it.user_name(), "write": it.write, "backup": it.backup })
            }
            Err(error) => json!({ "name": name, "error": output::sentence(&error) }),
        };
        return output::print_json(&names.iter().map(entry).collect::<Vec<_>>());
    }
    if names.is_empty() {
        let add = advice::context_add("prod");
        output::print(&format!("no context is saved yet: {add} saves one\n"))?;
        return Ok(());
    }
    let heading = ["CONTEXT", "ENDPOINTS", "USER", "PASSWORD", "MODE"];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    let mut problems = Vec::new();
    for name in names {
        match contexts.load(&name) {
            Ok(context) => rows.push(row(name, &context)),
            Err(error) => problems.push(output::sentence(&error)),
        }
    }
    output::print(&text::table(&rows))?;
    output::print(&format!("\nThey are files in {}.\n", contexts.directory().display()))?;
    problems.iter().for_each(|problem| output::print_error(problem));
    Ok(())
}

fn row(name: String, context: &SavedContext) -> Vec<String> {
    let dash = || "-".to_owned();
    let password = context.user.as_ref().map(|_| context.password_from.to_string());
    vec![
        name,
        context
            .route_title()
            .into_iter()
            .chain(context.endpoints.clone())
            .collect::<Vec<_>>()
            .join(","),
        context.user_name().unwrap_or_else(dash),
        password.unwrap_or_else(dash),
        if context.write { "read and write" } else { "read-only" }.to_owned(),
    ]
}
