//! `connect`: opens the terminal UI on any etcd cluster: a saved context, or one whose URLs are given.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use client::User;
use operations::request::PlanRequest;
use playground::PlaygroundError;

use super::arguments::Frame;
use super::context::ContextOptions;
use super::open_cluster::OpenCluster;
use super::target::{self, Fallback, Named, Target};
use super::{home, open};
use crate::client_arguments;
use crate::contexts::{self, Connection, SavedContext};
use crate::state_dir;
use crate::tui_bridge::{self, UiExit};

#[derive(Debug, Args)]
#[command(mut_arg("cluster", Fallback::Endpoints.describe()))]
pub struct Connect {
    /// Saved context, or client URLs of the members
    #[arg(value_name = "NAME|URL,URL…", value_delimiter = ',')]
    pub names: Vec<String>,
    /// Save the connection under a name; connect NAME opens it again
    #[arg(long, value_name = "NAME")]
    pub save: Option<String>,
    /// Allow all changes: keys, leases, users, authentication, members and, with a route, their processes
    /// and data. A context that is saved with --write always opens writable
    #[arg(long)]
    pub write: bool,
    /// Where members serve /metrics, if not at their client URLs (their --listen-metrics-urls)
    #[arg(long, value_name = "URL,URL…", value_delimiter = ',')]
    pub metrics_urls: Vec<String>,
    #[command(flatten)]
    pub options: ContextOptions,
    #[command(flatten)]
    pub frame: Frame,
    #[command(flatten)]
    pub target: Target,
}

pub async fn run(arguments: Connect) -> anyhow::Result<ExitCode> {
    let frame = tui_bridge::Frame::parse(arguments.frame.frame.as_deref())?;
    let metrics_urls = arguments.metrics_urls.clone();
    let mut connection = connection(arguments).await?;
    connection.credentials.metrics_urls = metrics_urls;
    home::follow(open(connection, frame.as_ref(), None).await?).await
}

/// Opens the terminal UI, or prints one frame.
pub async fn open(
    connection: Connection,
    frame: Option<&tui_bridge::Frame>,
    mut first_request: Option<PlanRequest>,
) -> anyhow::Result<UiExit> {
    let home = state_dir::open()?;
    let title = connection.title.clone();
    let cluster = OpenCluster::new(connection);
    let mut first_screen = None;
    let mut backup_time = None;
    let mut notice = None;
    open::with_files(
        &home,
        &title,
        || Some(cluster.connection()),
        async |open_snapshot| {
            let session = tui::Session {
                open_snapshot: Some(open_snapshot),
                open_cluster: Some(Arc::new(cluster.clone())),
                first_request: first_request.take(),
                first_screen: first_screen.take(),
                backup_time,
                notice: notice.take(),
                ..tui::Session::default()
            };
            let left = tui_bridge::open_remote(cluster.connection(), frame, session).await?;
            let UiExit::ShowTime { at, next } = left else { return Ok(left) };
            first_screen = Some("Backups");
            Ok(open::store_of(&home, cluster.connection(), &at, next, &mut backup_time)
                .await
                .unwrap_or_else(|error| {
                    notice = Some(crate::output::sentence(&error));
                    UiExit::CloseFile
                }))
        },
    )
    .await
}

async fn connection(arguments: Connect) -> anyhow::Result<Connection> {
    let Connect { names, save, write, options, target, .. } = arguments;
    let argument = Some(names.join(",")).filter(|_| !names.is_empty());
    target.check_once(argument.as_deref())?;
    let named = match argument.as_deref() {
        // `attach` is the command for local clusters, so a context has precedence here.
        Some(name)
            if contexts::is_name(name) && (target::is_saved(name) || !target::is_local(name)) =>
        {
            Named::Context(name)
        }
        argument => target.resolve(argument, Fallback::Endpoints)?,
    };
    if matches!(named, Named::Local(_)) && save.is_some() {
        return Err(PlaygroundError::Usage(
            "a local cluster has a name already: omit --save".to_owned(),
        )
        .into());
    }
    let Named::Endpoints(urls) = named else {
        let found = target.open(named).await?;
        return Ok(match found.connection {
            Some(saved) => Connection { write: saved.write || write, ..saved },
            None => Connection { write, color: options.color, ..found.into_connection() },
        });
    };
    let (client, route) = (options.with_user_name(target.client_for(urls)).await?, &target.route);
    let Some(name) = save else {
        return Connection::open(None, client, &options.apply(route.context(), write)).await;
    };
    let context = options.apply(SavedContext::of_arguments(&client).await?, write);
    let (context, messages) = super::context::save(&name, context, route, client.clone()).await?;
    crate::output::print_lines(&messages)?;
    Connection::open(Some(&name), client, &context).await
}

/// The `--user` of commands for local clusters. The password may be in `ETCDCTL_PASSWORD`, which
/// other users cannot see in the process list.
pub fn user(text: &str) -> Result<User, PlaygroundError> {
    let password = std::env::var("ETCDCTL_PASSWORD").ok().filter(|password| !password.is_empty());
    client_arguments::user(text, password.as_deref())
}
