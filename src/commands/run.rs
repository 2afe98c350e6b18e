//! `run`: a fresh cluster for as long as a command runs.
//!
//! Invariant: neither the cluster nor the command outlives this process. The cluster is tied to it
//! (`playground::lifetime`), and the command is started through the keeper. Standard output belongs to
//! the command alone.

use std::{ffi::OsString, os::unix::process::ExitStatusExt as _, process::ExitCode, task::Poll};

use clap::Args;
use nix::unistd;
use os::keeper::{PASSED_ON, comes_from_the_terminal};
use playground::{
    Home, PlaygroundError,
    launch::{self, UpRequest},
    spec::ClusterSpec,
    user_program::{self, Daemons},
};
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
};

use super::{
    interrupt::Interrupted,
    new_cluster::{self, NewCluster, Order},
};
use crate::output;

/// The exit code if the cluster did not start, as with `env` and `timeout`.
const NOT_STARTED: u8 = 125;

#[derive(Debug, Args)]
#[command(
    after_help = "The command finds the cluster in ETCDCTL_ENDPOINTS, and {endpoints} in its \
    arguments stands for the same. Commands of etcd-tui inside it address that cluster.\n\n\
    Exit codes: that of the command, or 128 plus the signal that killed it; 2 wrong usage, 125 the \
    cluster did not start, 126 the command cannot be run, 127 it was not found."
)]
pub struct Run {
    #[command(flatten)]
    pub new: NewCluster,
    /// The program and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
}

pub async fn run(home: &Home, arguments: &Run) -> anyhow::Result<ExitCode> {
    // Processes in containers that share a state directory may have the same pid.
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let name = format!("run-{}-{:05x}", std::process::id(), now.subsec_micros());
    let mut order = arguments.new.order(&name)?;
    let settings = order.request.settings.for_applications();
    order.request = UpRequest { ephemeral: true, tied: true, settings, ..order.request };
    let outcome = match start(home, &order).await {
        Ok(spec) => execute(home, &spec, &arguments.command).await,
        Err(error) if error.is::<Interrupted>() => Err(error),
        Err(error) if error.downcast_ref().is_some_and(PlaygroundError::is_usage) => Err(error),
        Err(error) => {
            output::print_error(&format!("etcd-tui: {}", output::sentence(&error)));
            Ok(ExitCode::from(NOT_STARTED))
        }
    };
    match launch::down(home, &name, true, true).await {
        // The command may have deleted it.
        Ok(_) | Err(PlaygroundError::UnknownCluster(_)) => {}
        Err(error) => output::print_error(&format!("etcd-tui: {error}")),
    }
    outcome
}

async fn start(home: &Home, order: &Order) -> anyhow::Result<ClusterSpec> {
    let up = order.up(home).await?;
    new_cluster::wait_ready(&up).await?;
    Ok(ClusterSpec::load(&home.cluster(&up.client.cluster).spec())?)
}

/// Runs the command to its end, and passes signals on to it.
async fn execute(home: &Home, spec: &ClusterSpec, words: &[OsString]) -> anyhow::Result<ExitCode> {
    let mut signals = Vec::new();
    // The command inherits that a signal is ignored, unless this process handles it.
    for kind in PASSED_ON.into_iter().filter(|kind| !os::process::ignores(*kind)) {
        signals.push((kind, signal(SignalKind::from_raw(kind as i32))?));
    }
    let command =
        user_program::command(&std::env::current_exe()?, home, spec, words, Daemons::Stay);
    let mut child = Command::from(command).spawn()?;
    let status = loop {
        let received = std::future::poll_fn(|context| {
            let mut all = signals.iter_mut();
            let ready =
                all.find_map(|(kind, it)| it.poll_recv(context).is_ready().then_some(*kind));
            ready.map_or(Poll::Pending, Poll::Ready)
        });
        tokio::select! {
            status = child.wait() => break status?,
            kind = received => {
                if let Some(pid) = child.id().filter(|_| !comes_from_the_terminal(kind)) {
                    // The command may just have ended.
                    let _ = nix::sys::signal::kill(unistd::Pid::from_raw(pid.cast_signed()), kind);
                }
            }
        }
    };
    if !status.success() && !home.cluster(&spec.name).is_locked() {
        output::print_error("etcd-tui: the cluster had stopped before the command failed");
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}
