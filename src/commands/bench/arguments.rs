//! Arguments of `bench`.

use std::time::Duration;

use bench::{Options, Sender, Upkeep, Workload};
use clap::{Args, Subcommand, value_parser};

use crate::commands::engine_arguments::EngineArguments;
use crate::commands::target::{Fallback, Target};

const CLIENTS_MAX: u32 = 100_000;
const KEYS_MAX: u32 = 10_000_000;
const VALUE_SIZE_MAX: u32 = 1_000_000;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Put values under random keys
    Put(Run),
    /// Read single keys
    Get(Run),
    /// Read ranges of keys
    Range(Run),
    /// Put keys in transactions, on condition that they exist
    Txn(Run),
    /// Read single keys nine times for each put
    Mixed(Run),
    /// Put one key that every client watches; the calls are the events that arrive
    Watch(Run),
    /// Renew leases, one for each client
    Lease(Run),
    /// Put, and measure how long writes stop: on a local cluster the leader is killed and started again
    /// and again, on a remote one you cause the failure
    Failover(Run),
    /// Measure a local cluster of etcd-tui and one of etcd, in alternating pairs of runs
    Compare(Compare),
}

#[derive(Debug, Args)]
#[command(mut_arg("cluster", Fallback::Endpoints.describe()))]
pub struct Run {
    #[command(flatten)]
    pub load: Load,
    /// Let any member serve reads locally, without a quorum
    #[arg(long)]
    pub serializable: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Allow writing to a remote cluster: keys below etcd-tui-bench/, deleted at the end
    #[arg(long)]
    pub write: bool,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct Load {
    /// How long to send calls
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = positive_duration)]
    pub duration: Duration,
    /// Clients, each of which sends one call at a time
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    pub clients: u32,
    /// Connections that the clients share, to all endpoints in turn
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(1..=10_000))]
    pub connections: u32,
    /// Calls per second at planned times, from which latency counts; for watch, puts [default: each
    /// client sends its next call after a response]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub rate: Option<u32>,
    /// Number of keys
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u64).range(1..=u64::from(KEYS_MAX)))]
    pub keys: u64,
    /// Bytes of each value
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = value_size)]
    pub value_size: u32,
    /// Keys that a range reads
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = text::parse::positive::<u64>)]
    pub range_keys: u64,
}

#[derive(Debug, Args)]
#[command(mut_arg("duration", |it| it.default_value("3s").help("How long each run sends calls")))]
#[command(mut_arg("engine", |it| it.hide(true)))]
pub struct Compare {
    /// Workloads to compare; without --vary, put also runs with one client and get also serializable
    /// [default: all]
    #[arg(value_name = "WORKLOAD")]
    pub workloads: Vec<Workload>,
    /// Members of each cluster
    #[arg(short, long, value_name = "N", default_value_t = 3)]
    pub nodes: usize,
    /// Repeat each workload for several values of clients, keys or value-size, and draw the results:
    /// clients=1,10,100
    #[arg(long, value_name = "FLAG=N,N", value_parser = series)]
    pub vary: Option<Series>,
    /// Run 18 workloads, from one client to a thousand and from small values to large ones
    #[arg(long, conflicts_with_all = ["workloads", "vary", "clients", "connections", "value_size", "range_keys"])]
    pub table: bool,
    /// Runs on each engine for each workload
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    pub pairs: u32,
    /// Load both clusters at the same time, so that a stall of the machine hits both in the same second;
    /// needs --rate, or each would take CPU time from the other
    #[arg(long, requires = "rate")]
    pub together: bool,
    /// What sends the calls: light (writes HTTP/2 itself) or library (tonic, as an application does, and as failover always does)
    #[arg(long, value_name = "NAME", default_value = "light")]
    pub generator: Sender,
    /// Compact the history at this interval during a run
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub compact_every: Option<Duration>,
    /// Defragment the members after each compaction, one after the other; needs --compact-every
    #[arg(long, requires = "compact_every")]
    pub defragment: bool,
    #[command(flatten)]
    pub load: Load,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub engine: EngineArguments,
}

/// The values of one option that a comparison goes through.
#[derive(Clone, Debug)]
pub struct Series {
    with: fn(Options, u32) -> Options,
    values: Vec<u32>,
}

fn series(text: &str) -> Result<Series, String> {
    let (flag, values) = text.split_once('=').unwrap_or_default();
    let (most, with): (_, fn(Options, u32) -> Options) = match flag {
        "clients" => (CLIENTS_MAX, |run, clients| Options { clients, ..run }),
        "keys" => (KEYS_MAX, |run, keys| Options { keys: keys.into(), ..run }),
        "value-size" => (VALUE_SIZE_MAX, |run, size| Options { value_size: size as usize, ..run }),
        _ => return Err("name clients, keys or value-size, as in clients=1,10,100".to_owned()),
    };
    let value = |text: &str| {
        let value = if flag == "value-size" { value_size(text).ok() } else { text.parse().ok() };
        let value = value.filter(|value| (1..=most).contains(value));
        value.ok_or_else(|| format!("`{text}` is not a number from 1 to {most}"))
    };
    Ok(Series { with, values: values.split(',').map(value).collect::<Result<_, _>>()? })
}

fn value_size(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(text::parse::size(text).map_err(|error| error.to_string())?).ok();
    let bytes = bytes.filter(|bytes| *bytes <= VALUE_SIZE_MAX);
    bytes.ok_or_else(|| format!("a value has at most {VALUE_SIZE_MAX} bytes"))
}

fn positive_duration(text: &str) -> Result<Duration, String> {
    match text::parse::duration(text).map_err(|error| error.to_string())? {
        Duration::ZERO => Err("it must be longer than 0".to_owned()),
        duration => Ok(duration),
    }
}

impl Load {
    /// The options of a run with these arguments.
    pub fn options(&self, workload: Workload, serializable: bool, timeout: Duration) -> Options {
        Options {
            workload,
            duration: self.duration,
            rate: self.rate,
            clients: self.clients,
            keys: self.keys,
            value_size: self.value_size as usize,
            range_keys: self.range_keys,
            serializable,
            timeout,
            connections: self.connections,
            sender: Sender::Library,
            upkeep: None,
        }
    }
}

impl Compare {
    /// Why these arguments would give misleading figures, if they do.
    pub fn flaw(&self) -> Option<String> {
        let Load { duration, connections, .. } = self.load;
        if self.compact_every.is_some_and(|interval| interval >= duration) {
            Some(
                "no run would be compacted: make --duration longer than --compact-every".to_owned(),
            )
        } else if self.defragment && (connections as usize) < self.nodes {
            Some(format!(
                "--defragment needs every member: use --connections {} or more",
                self.nodes
            ))
        } else {
            None
        }
    }

    /// The runs on each cluster. Puts and reads also show what is different with one client, and
    /// without a quorum.
    pub fn runs(&self, timeout: Duration) -> Vec<Options> {
        let upkeep =
            self.compact_every.map(|interval| Upkeep { interval, defragments: self.defragment });
        let of = |workload| Options { upkeep, ..self.load.options(workload, false, timeout) };
        if self.table {
            return table(of);
        }
        let mut all = Workload::ALL.to_vec();
        all.retain(|workload| *workload != Workload::Failover || self.nodes >= 3);
        let workloads = if self.workloads.is_empty() { all } else { self.workloads.clone() };
        let mut runs = Vec::new();
        for workload in workloads {
            let run = of(workload);
            if let Some(Series { with, values }) = &self.vary {
                runs.extend(values.iter().map(|value| with(run.clone(), *value)));
                continue;
            }
            if workload == Workload::Put && run.clients > 1 {
                runs.push(Options { clients: 1, ..run.clone() });
            }
            runs.push(run.clone());
            if workload == Workload::Get {
                runs.push(Options { serializable: true, ..run });
            }
        }
        runs
    }
}

/// The runs of `--table`.
fn table(of: impl Fn(Workload) -> Options) -> Vec<Options> {
    let with = |workload, clients| Options { clients, ..of(workload) };
    let mut runs = [1, 10, 100, 1000].map(|clients| with(Workload::Put, clients)).to_vec();
    runs.push(Options { connections: 500, ..with(Workload::Put, 500) });
    runs.extend([8000, 64 << 10].map(|value_size| Options { value_size, ..of(Workload::Put) }));
    runs.extend([1, 100, 1000].map(|clients| with(Workload::Get, clients)));
    runs.push(Options { serializable: true, ..of(Workload::Get) });
    runs.extend([Workload::Txn, Workload::Mixed, Workload::Lease].map(&of));
    runs.extend([1, 100, 1000].map(|clients| with(Workload::Watch, clients)));
    runs.push(Options { range_keys: 1000, ..with(Workload::Range, 10) });
    runs
}
