//! Home: the program without arguments, and the way from one cluster to the next.
//!
//! Each cluster is a session of the terminal UI of its own. One leaves its terminal to the next, which
//! receives what was typed meanwhile. If a password is asked for or nodes start, the terminal is that of the
//! shell in between.

use std::process::ExitCode;

use operations::request::{PlanRequest, Restoration};
use tui::Place;

use super::target::Target;
use super::{connect, interrupt::or_interrupted, learn, open, up};
use crate::contexts::Connection;
use crate::tui_bridge::{self, UiExit};
use crate::{output, state_dir};

/// Shows all clusters, and those that the user opens.
pub async fn run() -> anyhow::Result<ExitCode> {
    follow(UiExit::Visit(Place::Home)).await
}

/// Goes where the user went, until that is the shell. What cannot be opened leads back to the list of
/// all clusters, which says why.
pub async fn follow(mut left: UiExit) -> anyhow::Result<ExitCode> {
    let mut notice = None;
    loop {
        let place = match left {
            UiExit::Shell(status) => return Ok(status),
            UiExit::Visit(place) => place,
            // The sessions have shown it already.
            UiExit::OpenFile(_) | UiExit::CloseFile | UiExit::ShowTime { .. } => Place::Home,
        };
        left = match visit(&place, notice.take()).await {
            Err(error) if place != Place::Home => {
                notice = Some(output::sentence(&error));
                UiExit::Visit(Place::Home)
            }
            left => left?,
        };
    }
}

async fn visit(place: &Place, notice: Option<String>) -> anyhow::Result<UiExit> {
    match place {
        Place::Home => {
            let mut notice = notice;
            open::with_files(
                &state_dir::open()?,
                "all clusters",
                || None,
                async |open_snapshot| tui_bridge::open_home(notice.take(), open_snapshot).await,
            )
            .await
        }
        Place::Context(name) => {
            let stays = || format!("{name} was not opened");
            let connection = or_interrupted(Connection::of_context(name), stays).await?;
            connect::open(connection, None, None).await
        }
        Place::NewHosts { context, hosts } => {
            let given = Target::of_names(None, None);
            let opening = Connection::with_new_hosts(context, &given.client, &given.route, hosts);
            let connection =
                or_interrupted(opening, || format!("{context} was not opened")).await?;
            let restoration = Restoration { on: hosts.clone(), ..Restoration::default() };
            connect::open(connection, None, Some(PlanRequest::Restore(restoration))).await
        }
        Place::Local(name) => up::visit(&state_dir::open()?, name, None).await,
        Place::New { name, nodes } => up::visit(&state_dir::open()?, name, Some(*nodes)).await,
        Place::WithProxies => up::visit_with_proxies(&state_dir::open()?).await,
        Place::Learn => learn::visit(&state_dir::open()?, learn::CLUSTER).await,
    }
}
