//! Arguments of `get`, `put`, `del` and `watch`, with etcdctl's names.
//!
//! Invariant: keys and values are the bytes of their arguments, without escapes.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum, value_parser};

use crate::commands::open;
use crate::commands::target::{Permission, Target};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Read a key, or list the keys of a prefix
    #[command(args_override_self = true)]
    Get(Get),
    /// Write a key
    #[command(args_override_self = true)]
    Put(Put),
    /// Delete a key or a prefix
    #[command(args_override_self = true)]
    Del(Del),
    /// Print the changes of a key or a prefix as they happen
    #[command(args_override_self = true)]
    Watch(Watch),
}

#[derive(Debug, Args)]
pub struct Range {
    /// The key, the prefix, or the start of the range
    #[arg(value_name = "KEY")]
    pub start: OsString,
    /// The first key after the range
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    pub range_end: Option<OsString>,
    /// All keys that begin with KEY; '' selects every key
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub prefix: bool,
    /// All keys from KEY on
    #[arg(long, conflicts_with = "prefix", value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub from_key: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum WriteOut {
    Simple,
    Json,
}

#[derive(Debug, Args)]
pub struct Output {
    /// Output format; also $ETCDCTL_WRITE_OUT
    #[arg(short, long, value_name = "FORMAT", default_value = "simple")]
    pub write_out: WriteOut,
    /// The same as -w json
    #[arg(long, conflicts_with = "write_out")]
    pub json: bool,
    /// Print keys and values in hexadecimal; also $ETCDCTL_HEX
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub hex: bool,
    /// Print values as the UI shows them: decompressed, and Kubernetes objects as YAML; secrets are not masked
    #[arg(long, conflicts_with = "hex")]
    pub decode: bool,
}

/// In the order of etcd's `SortTarget`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SortBy {
    Key,
    Version,
    Create,
    Modify,
    Value,
}

/// With the numbers of etcd's `SortOrder`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Order {
    Ascend = 1,
    Descend,
}

#[derive(Debug, Args)]
#[command(mut_arg("at", |it| it.requires("snapshot").conflicts_with_all(["rev", "cluster", "context", "ssh", "kube"])))]
pub struct Get {
    #[command(flatten)]
    pub range: Range,
    /// Print no values
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub keys_only: bool,
    /// Print no keys
    #[arg(long, conflicts_with = "json", value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub print_value_only: bool,
    /// Print the number of keys
    #[arg(long, conflicts_with = "keys_only", value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub count_only: bool,
    /// Read at most N keys
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    pub limit: Option<i64>,
    /// Read the keys as they were at this revision
    #[arg(long, alias = "revision", value_parser = value_parser!(i64).range(0..))]
    pub rev: Option<i64>,
    /// Linearizable, or serializable: works without a quorum, but may be stale
    #[arg(long, default_value = "l", value_parser = ["l", "s"])]
    pub consistency: String,
    /// Sort the keys; etcd then loads the whole range into memory
    #[arg(long, ignore_case = true)]
    pub sort_by: Option<SortBy>,
    /// Direction of the sort
    #[arg(long, ignore_case = true)]
    pub order: Option<Order>,
    /// Only keys that were last modified at this revision or later
    #[arg(long, value_name = "REV", hide_short_help = true)]
    pub min_mod_rev: Option<i64>,
    /// Only keys that were last modified at this revision or earlier
    #[arg(long, value_name = "REV", hide_short_help = true)]
    pub max_mod_rev: Option<i64>,
    /// Only keys that were created at this revision or later
    #[arg(long, value_name = "REV", hide_short_help = true)]
    pub min_create_rev: Option<i64>,
    /// Only keys that were created at this revision or earlier
    #[arg(long, value_name = "REV", hide_short_help = true)]
    pub max_create_rev: Option<i64>,
    /// Read a snapshot file, data directory or backup store instead of a cluster
    #[arg(long, value_name = "FILE", conflicts_with_all = ["cluster", "context", "ssh", "kube"])]
    pub snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub reading: open::Reading,
    #[command(flatten)]
    pub output: Output,
    #[command(flatten)]
    pub target: Target,
}

/// What `put` and `del` share.
#[derive(Debug, Args)]
pub struct Change {
    /// Also print the old keys and values
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub prev_kv: bool,
    /// Do not prompt before changing Kubernetes' keys, all keys, or more than 100
    #[arg(long)]
    pub force: bool,
    /// Keep the old and the new values out of the journal; the change cannot be undone
    #[arg(long)]
    pub no_journal: bool,
    #[command(flatten)]
    pub permission: Permission,
    #[command(flatten)]
    pub output: Output,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct Put {
    /// The key
    #[arg(value_name = "KEY")]
    pub start: OsString,
    /// The value [default: standard input]
    #[arg(allow_negative_numbers = true)]
    pub value: Option<OsString>,
    /// Attach the key to the lease with this hexadecimal ID
    #[arg(long, value_name = "ID", value_parser = |text: &str| i64::from_str_radix(text, 16).map_err(|_| "a lease ID is hexadecimal"))]
    pub lease: Option<i64>,
    /// Keep the key's value
    #[arg(long, conflicts_with = "value", value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub ignore_value: bool,
    /// Keep the key's lease
    #[arg(long, conflicts_with = "lease", value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub ignore_lease: bool,
    #[command(flatten)]
    pub change: Change,
}

#[derive(Debug, Args)]
pub struct Del {
    #[command(flatten)]
    pub range: Range,
    /// Confirm that two arguments mean a range, and not two keys
    #[arg(long = "range", value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub is_range: bool,
    #[command(flatten)]
    pub change: Change,
}

#[derive(Debug, Args)]
pub struct Watch {
    #[command(flatten)]
    pub range: Range,
    /// Start at this revision [default: now]
    #[arg(long, alias = "revision", value_parser = value_parser!(i64).range(0..))]
    pub rev: Option<i64>,
    /// Also print the old keys and values
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub prev_kv: bool,
    /// Print the server's periodic progress notifications
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, hide_possible_values = true, hide_default_value = true)]
    pub progress_notify: bool,
    #[command(flatten)]
    pub output: Output,
    #[command(flatten)]
    pub target: Target,
}
