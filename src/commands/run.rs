//! `run`: a fresh cluster for as long as a command runs.
//!
//! Invariant: neither the cluster nor the command outlives this process. The cluster is tied to it
//! (`playground::lifetime`), and the command is started through the keeper. Standard output belongs to
//! the command alone.

use std::{
    ffi::OsString,
    os::{fd::AsFd as _, unix::process::ExitStatusExt as _},
    process::ExitCode,
    task::Poll,
};

use clap::Args;
use nix::{sys::signal::Signal, unistd};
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
pub const PASSED_ON: [Signal; 6] = [
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGHUP,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];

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
    for kind in PASSED_ON.into_iter().filter(|kind| !is_ignored(*kind)) {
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

/// Whether the caller ignores the signal, as `nohup` does. The command inherits that, unless this
/// process handles the signal.
fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal as i32 - 1)) != 0)
}

/// A terminal sends the signals of its keys to the command, too. Many programs take a second Ctrl-C
/// as the order to skip their cleanup.
fn comes_from_the_terminal(signal: Signal) -> bool {
    let in_front =
        |terminal: std::fs::File| unistd::tcgetpgrp(terminal.as_fd()) == Ok(unistd::getpgrp());
    matches!(signal, Signal::SIGINT | Signal::SIGQUIT)
        && std::fs::File::open("/dev/tty").is_ok_and(in_front)
}
