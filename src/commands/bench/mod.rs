//! `bench`: measures the calls of clients on a cluster, and compares this program with etcd.
//!
//! The crate `bench` does both. A benchmark writes, so a cluster that is named by its endpoints is
//! measured only with `--write`; a local cluster is named with `--cluster`. Ctrl-C ends the
//! measurement early; the keys and temporary clusters are still deleted.

pub mod arguments;

use super::target::{Fallback, Named};
use std::process::ExitCode;
use std::time::Duration;

use arguments::{Command, Compare, Run};
use bench::compare::CompareOptions;
use bench::{BenchError, Connection, Progress, Target, Workload};
use client::{FailureKind, Wire};
use playground::{Engine, PlaygroundError};
use tokio::sync::watch;

use super::{interrupt, supervisor};
use crate::{output, state_dir};

/// Default of `--command-timeout`, as in etcdctl.
const TIMEOUT: Duration = Duration::from_secs(5);

pub async fn dispatch(command: Command) -> anyhow::Result<ExitCode> {
    let (workload, arguments) = match command {
        Command::Put(arguments) => (Workload::Put, arguments),
        Command::Get(arguments) => (Workload::Get, arguments),
        Command::Range(arguments) => (Workload::Range, arguments),
        Command::Txn(arguments) => (Workload::Txn, arguments),
        Command::Mixed(arguments) => (Workload::Mixed, arguments),
        Command::Watch(arguments) => (Workload::Watch, arguments),
        Command::Lease(arguments) => (Workload::Lease, arguments),
        Command::Failover(arguments) => (Workload::Failover, arguments),
        Command::Compare(arguments) => return compare(arguments).await,
    };
    run(workload, &arguments).await
}

async fn run(workload: Workload, arguments: &Run) -> anyhow::Result<ExitCode> {
    let client;
    let named = arguments.target.resolve(None, Fallback::Endpoints)?;
    let target = match named {
        Named::Local(name) => {
            client = supervisor(&state_dir::open()?, name).await?;
            Target::local(&client, arguments.load.connections).await?
        }
        _ => remote(arguments, named).await?,
    };
    let timeout = arguments.target.client.command_timeout()?.unwrap_or(TIMEOUT);
    let options = arguments.load.options(workload, arguments.serializable, timeout);
    let mut meter = output::Meter::default();
    let mut tell = |progress: Progress| meter.print(&progress.to_string());
    let report = bench::run(options, &target, &mut stop(), &mut tell).await;
    drop(meter);
    let report = report.map_err(|error| match error {
        BenchError::Member { failure, .. } if failure.kind == FailureKind::NoSpace => {
            anyhow::anyhow!(full_database_advice(named))
        }
        error => explained(error),
    })?;
    let json = || serde_json::to_string_pretty(&report).map(|json| json + "\n");
    output::print(&if arguments.json { json()? } else { report.text() })?;
    if report.is_full {
        output::print_error(&format!("etcd-tui: {}", full_database_advice(named)));
    }
    Ok(match report.interrupted {
        true => ExitCode::from(130),
        false if report.calls == 0 || report.keys_left.is_some() => ExitCode::FAILURE,
        false => ExitCode::SUCCESS,
    })
}

/// Deleting the keys does not help: their history stays, and so does the alarm.
fn full_database_advice(named: Named<'_>) -> String {
    let command = match named {
        Named::Local(name) => advice::free_space(name),
        // No line to paste: without the route and the credentials, it could reach another cluster.
        _ => "the command free-space with the same connection flags and --write".to_owned(),
    };
    format!("the database is full, and the cluster refuses writes until you run {command}")
}

async fn remote(arguments: &Run, named: Named<'_>) -> anyhow::Result<Target<'static>> {
    let found = arguments.target.open(named).await?;
    let urls = &found.endpoints;
    if !arguments.write {
        let why = format!(
            "a benchmark writes to {}, below etcd-tui-bench/, and deletes these keys at the end: add \
             --write to allow it, or measure a local cluster with --cluster NAME",
            urls.join(", ")
        );
        return Err(PlaygroundError::Usage(why).into());
    }
    found.announce()?;
    let client::Credentials { connector, session, .. } = found.credentials;
    let urls = urls.iter().cycle().take(arguments.load.connections as usize);
    let connections = urls.map(|url| {
        let channel = connector
            .channel(url)
            .map_err(|why| anyhow::anyhow!("cannot connect to {url}: {why}"))?;
        Ok(Connection { endpoint: url.clone(), wire: Wire::new(channel, session.clone()) })
    });
    let connections = connections.collect::<anyhow::Result<_>>()?;
    Ok(Target { connections, ..Target::default() })
}

async fn compare(arguments: Compare) -> anyhow::Result<ExitCode> {
    if let Some(why) = arguments.flaw() {
        return Err(PlaygroundError::Usage(why).into());
    }
    let mut other = arguments.engine.choice()?;
    if other.engine == Some(Engine::Builtin) {
        let why = "--engine names the engine to compare with etcd-tui: omit it, or use etcd";
        return Err(PlaygroundError::Usage(why.to_owned()).into());
    }
    other.engine = Some(Engine::Etcd);
    let options = CompareOptions {
        home: state_dir::open()?,
        program: std::env::current_exe()?,
        other,
        nodes: arguments.nodes,
        pairs: arguments.pairs,
        together: arguments.together,
        sender: arguments.generator,
        runs: arguments.runs(TIMEOUT),
    };
    let mut meter = output::Meter::default();
    let mut tell = |line: &str| meter.print(line);
    let comparison = bench::compare(&options, &mut stop(), &mut tell).await;
    drop(meter);
    let comparison = comparison.map_err(explained)?;
    let json = || serde_json::to_string_pretty(&comparison).map(|json| json + "\n");
    let width = output::width(&std::io::stdout());
    output::print(&if arguments.json { json()? } else { comparison.text(width) })?;
    if arguments.vary.is_some() && !arguments.json {
        output::print(&format!("\n{}", comparison.picture()))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Becomes true at Ctrl-C or SIGTERM. Later signals have no effect, so that the deletion completes.
fn stop() -> watch::Receiver<bool> {
    let (stopped, stop) = watch::channel(false);
    tokio::spawn(async move {
        interrupt::stop_signal().await;
        // Fails if the work is done; then there is nothing to stop.
        let _ = stopped.send(true);
    });
    stop
}

/// The error with the step of the connection that failed, or with the exit status that belongs to it.
fn explained(error: BenchError) -> anyhow::Error {
    match error {
        BenchError::Member { endpoint, failure } => {
            anyhow::Error::from(failure).context(format!("cannot measure {endpoint}"))
        }
        BenchError::Playground(error) => error.into(),
        BenchError::Interrupted => {
            interrupt::Interrupted("the temporary clusters are deleted".to_owned()).into()
        }
        error => error.into(),
    }
}
