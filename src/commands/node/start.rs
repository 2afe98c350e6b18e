//! Starts a member from its parsed flags, and stops it at a signal.

use std::time::Duration;

use anyhow::Context as _;
use node::Server;
use node::config::{self, Config};
use node::util::faults::{self, DiskFaults};
use tokio::signal::unix::{SignalKind, signal};

use super::{service_manager, settings_log};
use crate::etcd_flags::{ClusterState, HttpUrl, NodeOptions};
use crate::version::ETCD_VERSION;

/// Timeout of a graceful stop.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// Runs a member until SIGINT or SIGTERM, or until its cluster has removed it.
pub fn start(options: NodeOptions) -> anyhow::Result<()> {
    // Only for signals, start and stop: the member has runtimes of its own.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start a runtime")?;
    let outcome = runtime.block_on(run(options));
    // Open connections and blocking reads end with the process.
    runtime.shutdown_background();
    outcome
}

async fn run(options: NodeOptions) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    settings_log::log(&options);
    let faults = match &options.fault_file {
        Some(path) => Some(faults::start(path).context("cannot use the fault file")?),
        None => None,
    };
    let memory = node::watch_start(report_memory);
    // A start may wait long for other members, so signals must end it, too.
    let started = tokio::select! {
        started = Server::start(config(options, faults)) => Some(started?),
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
    };
    let Some(mut server) = started else {
        tracing::info!("received signal while starting; shutting down");
        return Ok(());
    };
    if let Some(ready) = server.take_ready() {
        tokio::spawn(async move {
            // The log is replayed until then.
            let _memory = memory;
            if ready.await.is_ok() {
                service_manager::notify_ready();
            }
        });
    }
    tokio::select! {
        why = server.ended() => anyhow::bail!(why),
        _ = terminate.recv() => tracing::info!(signal = "terminated", "received signal; shutting down"),
        _ = interrupt.recv() => tracing::info!(signal = "interrupt", "received signal; shutting down"),
    }
    if tokio::time::timeout(STOP_LIMIT, server.stop()).await.is_err() {
        tracing::warn!("stopping took too long");
    }
    Ok(())
}

/// Ends a start that must fail. That is as safe as the failed allocation that would follow.
fn report_memory(problem: node::StartOverLimit) {
    if !problem.is_certain {
        return tracing::error!("{problem}");
    }
    tracing::error!(target: crate::logging::FATAL, "{problem}");
    std::process::exit(1);
}

/// Whether to log the `:authority` of requests: Go's `GODEBUG=http2debug=2`, which etcd's tests set.
fn prints_authority() -> bool {
    std::env::var("GODEBUG").is_ok_and(|words| words.split(',').any(|word| word == "http2debug=2"))
}

fn texts(urls: &[HttpUrl]) -> Vec<String> {
    urls.iter().map(HttpUrl::to_string).collect()
}

/// A name server for DNS discovery in tests; without it the system's servers are asked.
pub fn name_server() -> Option<std::net::SocketAddr> {
    std::env::var("ETCD_TUI_DNS_SERVER").ok()?.parse().ok()
}

/// The configuration of a member with these flags.
pub fn config(options: NodeOptions, faults: Option<&'static DiskFaults>) -> Config {
    let NodeOptions { member, listen, clustering, danger, .. } = options;
    Config {
        name: member.name,
        data_dir: member.data_dir,
        wal_dir: member.wal_dir,
        listen: config::Listen {
            client: texts(&listen.client),
            client_http: texts(&listen.client_http),
            metrics: texts(&listen.metrics),
            socket: listen.socket,
            peer: texts(&listen.peer),
            advertise_client: texts(&listen.advertise_client),
            advertise_peer: texts(&listen.advertise_peer),
        },
        security: options.security,
        peer_proxy: options.peer_proxy,
        http: config::Http { print_authority: prints_authority(), ..options.http },
        bootstrap: config::Bootstrap {
            cluster: clustering
                .initial_cluster
                .iter()
                .map(|(name, urls)| (name.clone(), texts(urls)))
                .collect(),
            discovery: options.discovery,
            name_server: name_server(),
            token: clustering.token,
            existing: clustering.state == ClusterState::Existing,
            force_new_cluster: danger.force_new_cluster,
        },
        timing: member.timing,
        limits: options.limits,
        slow: options.slow,
        tracing: options.tracing,
        maintenance: options.maintenance,
        auto_compaction: options.auto_compaction,
        auth: options.auth,
        strict_reconfig: clustering.strict_reconfig,
        pre_vote: member.pre_vote,
        fast_failover: member.fast_failover,
        grpc_gateway: options.grpc_gateway,
        enable_v2: clustering.enable_v2,
        only_for_viewing: false,
        unsafe_no_fsync: danger.no_fsync,
        faults,
        version: ETCD_VERSION.to_owned(),
    }
}
