//! `clients` and `client FAULT`: what the applications behind the proxies of a cluster do, and faults
//! of their calls.

pub mod print;
pub mod trace;

use std::process::ExitCode;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use playground::Home;
use protocol::call_fault::{CallFault, CallRule};
use protocol::{Request, UsageError, call::Key};

use super::arguments::{ClusterName, ClusterOption};
use super::supervisor;
use crate::output;

#[derive(Debug, Args)]
pub struct Clients {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The options that select calls.
#[derive(Debug, Args)]
pub struct Selection {
    /// Only calls of this client; a process has the name in its variable ETCD_TUI_CLIENT, or that of
    /// its binary
    #[arg(long, value_name = "NAME")]
    pub client: Option<String>,
    /// Only calls of this method, e.g. Put, Txn, LeaseKeepAlive
    #[arg(long, value_name = "NAME")]
    pub method: Option<String>,
    /// Only calls with keys that begin with this
    #[arg(long, value_name = "KEY", value_parser = |text: &str| text::unescape(text).map(Key))]
    pub prefix: Option<Key>,
}

#[derive(Debug, Args)]
#[command(
    after_help = "The cluster needs proxies: up --proxy, run --proxy. heal removes all faults."
)]
pub struct ClientFault {
    /// The fault
    #[arg(value_parser = faults())]
    pub fault: CallFault,
    #[command(flatten)]
    pub selection: Selection,
    /// Only calls to these nodes: n2 (or n1,n3), leader, followers
    #[arg(long, value_name = "NODES")]
    pub at: Option<String>,
    /// Only the next N calls [default: until heal]
    #[arg(long, value_name = "N")]
    pub times: Option<u64>,
    #[command(flatten)]
    pub of: ClusterOption,
}

fn faults() -> impl TypedValueParser<Value = CallFault> {
    let values = CallFault::ALL.map(|fault| PossibleValue::new(fault.as_str()).help(fault.about()));
    PossibleValuesParser::new(values).try_map(|name| name.parse().map_err(|UsageError(why)| why))
}

pub async fn list(home: &Home, arguments: &Clients) -> anyhow::Result<ExitCode> {
    let view = supervisor(home, arguments.cluster.name()).await?.clients().await?;
    match arguments.json {
        true => output::print_json(&view)?,
        false => output::print(&print::clients(&view))?,
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn inject(home: &Home, arguments: ClientFault) -> anyhow::Result<ExitCode> {
    let ClientFault { fault, selection: Selection { client, method, prefix }, at, times, of } =
        arguments;
    let rule = CallRule { fault, client, method, prefix, at, times };
    rule.check()?;
    super::perform(home, &of.cluster, Request::CallFault(rule), of.json).await
}
