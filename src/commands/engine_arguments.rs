//! Arguments for a new cluster: the program that its nodes run, and their settings.

use std::path::PathBuf;
use text::parse::ParseError;

use clap::{Args, ValueEnum};
use playground::spec::{EngineChoice, Failover};
use playground::{Engine, PlaygroundError, Settings};

/// What a node runs.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum EngineName {
    /// The member that is part of etcd-tui
    Builtin,
    /// An unmodified etcd, 3.4 or later
    Etcd,
}

impl From<EngineName> for Engine {
    fn from(name: EngineName) -> Self {
        match name {
            EngineName::Builtin => Self::Builtin,
            EngineName::Etcd => Self::Etcd,
        }
    }
}

/// What builtin nodes do when the leader dies.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum FailoverName {
    /// Elect another at once, and finish the writes that were in flight
    Fast,
    /// Wait for the election timeout, and let those writes time out
    Etcd,
}

impl From<FailoverName> for Failover {
    fn from(name: FailoverName) -> Self {
        match name {
            FailoverName::Fast => Self::Fast,
            FailoverName::Etcd => Self::Etcd,
        }
    }
}

#[derive(Clone, Debug, Default, Args)]
pub struct EngineArguments {
    /// Binary that the nodes of a new cluster run [default: builtin]
    #[arg(long, value_name = "ENGINE")]
    pub engine: Option<EngineName>,
    /// Path of etcd [default: $ETCD_BIN, or the first etcd on the path]
    #[arg(long, value_name = "PATH")]
    pub etcd_bin: Option<PathBuf>,
    /// Path of another etcd for one node, e.g. n3=/opt/etcd-3.5/etcd; may be repeated
    #[arg(long, value_name = "NODE=PATH")]
    pub node_bin: Vec<String>,
}

impl EngineArguments {
    pub fn choice(&self) -> Result<EngineChoice, PlaygroundError> {
        let node_bins: Result<Vec<_>, _> =
            self.node_bin.iter().map(|text| EngineChoice::node_bin(text)).collect();
        Ok(EngineChoice {
            engine: self.engine.map(Engine::from),
            etcd_bin: self.etcd_bin.clone(),
            node_bins: node_bins?,
        })
    }
}

/// Flags of the nodes of a new cluster, with etcd's names.
#[derive(Debug, Default, Args)]
pub struct SettingsArguments {
    /// Milliseconds between heartbeats
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    pub heartbeat_interval: Option<u32>,
    /// Milliseconds without a heartbeat before an election
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    pub election_timeout: Option<u32>,
    /// Applied entries after which a lagging follower needs a snapshot
    #[arg(long, value_name = "N")]
    pub snapshot_count: Option<u64>,
    /// Database size above which writes are refused, like 8GB
    #[arg(long, value_name = "BYTES", value_parser = text::parse::size)]
    pub quota_backend_bytes: Option<u64>,
    /// Run a pre-vote before an election [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub pre_vote: Option<bool>,
    /// What builtin nodes do when the leader dies [default: fast for up, etcd for run]
    #[arg(long, value_name = "KIND")]
    pub failover: Option<FailoverName>,
}

fn milliseconds(text: &str) -> Result<u32, ParseError> {
    let time = text::parse::duration_in(text, "ms")?;
    u32::try_from(time.as_millis()).map_err(|_| ParseError::TooLarge(text.to_owned()))
}

impl SettingsArguments {
    pub fn settings(&self) -> Settings {
        Settings {
            heartbeat_interval_ms: self.heartbeat_interval,
            election_timeout_ms: self.election_timeout,
            snapshot_count: self.snapshot_count,
            quota_backend_bytes: self.quota_backend_bytes,
            pre_vote: self.pre_vote,
            failover: self.failover.map(Failover::from),
            direct_links: false,
        }
    }
}
