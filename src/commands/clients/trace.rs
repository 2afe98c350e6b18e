//! `trace`: prints the calls of clients as they happen, on a local cluster or before a remote one.
//!
//! Invariant: calls that were too many to be printed are counted in the output, never left out
//! silently.

use std::{net::TcpListener, process::ExitCode, time::Duration};

use clap::Args;
use client_proxy::{Members, Proxies};
use playground::{Home, PlaygroundError, client_proxies::ClientProxies as _, spec::ClusterSpec};
use protocol::call::{Call, CallPage};

use super::{Selection, print};
use crate::commands::{
    interrupt, supervisor,
    target::{Fallback, Target},
};
use crate::output;

const POLL_EVERY: Duration = Duration::from_millis(50);

#[derive(Debug, Args)]
#[command(
    after_help = "A local cluster needs proxies: up --proxy, run --proxy. Ctrl-C stops the trace."
)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Trace {
    /// The same as --cluster
    #[arg(conflicts_with = "to")]
    pub name: Option<String>,
    /// Listen on loopback, and forward to this saved context or these client URLs
    #[arg(long, value_name = "CONTEXT|URL,URL…", conflicts_with_all = ["cluster", "context"])]
    pub to: Option<String>,
    /// First port to listen on for a remote cluster, one for each endpoint [default: free ports]
    #[arg(long, value_name = "P")]
    pub port: Option<u16>,
    /// Print the latest calls of a local cluster, and exit
    #[arg(long, conflicts_with = "to")]
    pub recent: bool,
    /// Print a line of JSON for each call
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub selection: Selection,
    #[command(flatten)]
    pub target: Target,
}

pub async fn run(home: &Home, arguments: &Trace) -> anyhow::Result<ExitCode> {
    // Only a warning: requests outside the API have their path as the name.
    if let Some(Err(why)) = arguments.selection.method.as_deref().map(client_proxy::check_method) {
        output::print_error(&format!("etcd-tui: {why}"));
    }
    let target = arguments.target.with_cluster(arguments.name.as_deref())?;
    let found = match (&arguments.to, target.local_name(None)?) {
        (None, Some(name)) => return local(home, name, arguments).await,
        (Some(to), _) if !to.contains(':') => target.saved(to).await?,
        (to, _) => target.find(to.as_deref()).await?,
    };
    // Mistakes in the address or the certificates are named now, not at the application's first call.
    if let Err(failure) = found.observer().connect().await {
        anyhow::bail!("cannot reach {}: {failure}", found.title);
    }
    let (grpc, pages) = found.credentials.connector.dialers();
    let proxies = Proxies::remote(Members { grpc, pages })?;
    let mut endpoints = Vec::new();
    for (at, url) in (0..).zip(&found.endpoints) {
        let port = arguments.port.map_or(Some(0), |first| first.checked_add(at));
        let port = port.ok_or_else(|| PlaygroundError::Usage("--port is too high".to_owned()))?;
        let address = TcpListener::bind(("127.0.0.1", port)).and_then(|it| it.local_addr());
        let address =
            address.map_err(|why| anyhow::anyhow!("cannot listen on port {port}: {why}"))?;
        let member = url.split_once("://").map_or(url.as_str(), |(_, address)| address);
        proxies.open(member, &format!("http://{address}"), url)?;
        endpoints.push(format!("http://{address}"));
    }
    output::print_error(&format!(
        "forwarding to {}; every program on this machine can call it here, with your certificate:\n\
         ETCDCTL_ENDPOINTS={}",
        found.title,
        endpoints.join(",")
    ));
    follow(arguments, Some(0), async |since| Ok(proxies.calls(since))).await?;
    output::print_error(format!("\n{}", print::clients(&proxies.view())).trim_end());
    Ok(ExitCode::SUCCESS)
}

async fn local(home: &Home, name: &str, arguments: &Trace) -> anyhow::Result<ExitCode> {
    ClusterSpec::check_name(name)?;
    let supervisor = supervisor(home, name).await?;
    let since = arguments.recent.then_some(0);
    follow(arguments, since, async |since| supervisor.calls(since).await).await?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the calls after `since`, until the user interrupts it.
async fn follow(
    arguments: &Trace,
    mut since: Option<u64>,
    page: impl AsyncFn(Option<u64>) -> Result<CallPage, PlaygroundError>,
) -> anyhow::Result<()> {
    let mut stop = std::pin::pin!(interrupt::stop_signal());
    let (mut end, zone) = (None, jiff::tz::TimeZone::system());
    loop {
        let CallPage { calls, latest } = page(since).await?;
        let missed = calls
            .first()
            .zip(since)
            .map_or(0, |(first, since)| first.seq.saturating_sub(since + 1));
        if missed > 0 {
            output::print_error(&format!(
                "etcd-tui: {} came too fast to be shown",
                text::count(missed as usize, "call")
            ));
        }
        let seen = calls.last().map_or(latest, |call| call.seq);
        since = Some(seen);
        let Selection { client, method, prefix } = &arguments.selection;
        let selected = calls
            .iter()
            .filter(|call| call.is_of(client.as_deref(), method.as_deref(), prefix.as_ref()));
        let lines = selected.map(|call| match arguments.json {
            true => serde_json::to_string(call),
            false => Ok(line(call, &zone)),
        });
        output::print_lines(&lines.collect::<Result<Vec<_>, _>>()?)?;
        if arguments.recent {
            end.get_or_insert(latest);
        }
        if end.is_some_and(|end| seen >= end) {
            return Ok(());
        }
        tokio::select! {
            _ = &mut stop, if end.is_none() => end = Some(page(since).await?.latest),
            () = tokio::time::sleep(if seen < latest { Duration::ZERO } else { POLL_EVERY }) => {}
        }
    }
}

fn line(call: &Call, zone: &jiff::tz::TimeZone) -> String {
    let time = jiff::Timestamp::from_microsecond(call.unix_us.cast_signed()).unwrap_or_default();
    let time = time.to_zoned_datetime(zone.clone()).strftime("%H:%M:%S%.3f").to_string();
    let took = if call.is_request() { text::latency(call.took_us) } else { String::new() };
    format!("{time} {:<12} {} {took:>8}  {}", call.client, call.member, call.summary())
}
