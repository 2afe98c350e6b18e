//! Arguments of `snapshot`, shared by `etcd-tui` and `etcdutl`.
//!
//! Names, defaults and syntax are etcdutl's; boolean flags take an optional value
//! (`--skip-hash-check=false`).

use crate::commands::engine_arguments::EngineName;
use crate::commands::target::{Fallback, Target};
use std::path::PathBuf;

use clap::{ArgAction, Args, Subcommand, ValueEnum};

/// Commands that need only a file; etcdutl has the same.
#[derive(Debug, Subcommand)]
pub enum FileCommand {
    /// Print hash, revision, number of keys and size of a snapshot file, or verify a backup store
    Status(Status),
    /// Create the data directory of a member of a new cluster from a snapshot file
    Restore(Box<Restore>),
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Save a snapshot of a running member, of any etcd, to a file
    Save(Box<Save>),
    #[command(flatten)]
    File(FileCommand),
    /// Make a snapshot from a backup store, or from a data directory, even a damaged one
    Export(Export),
}

#[derive(Debug, Args)]
#[command(mut_arg("cluster", Fallback::Endpoints.describe()))]
pub struct Save {
    /// Snapshot file, which replaces an existing one once it is verified; - or a pipe for a stream
    pub file: PathBuf,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub target: Target,
}

/// Output formats of `status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Simple,
    Fields,
    Json,
    Table,
}

#[derive(Debug, Args)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev")))]
pub struct Status {
    /// Snapshot file or data directory (also in zip, gzip, zstd or tar), or backup store
    pub file: PathBuf,
    #[command(flatten)]
    pub moment: crate::commands::open::Moment,
    /// Output format
    #[arg(short, long, value_enum, default_value = "simple")]
    pub write_out: Format,
    /// The same as -w json
    #[arg(long, conflicts_with = "write_out")]
    pub json: bool,
}

#[derive(Debug, Args)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev")))]
pub struct Restore {
    /// Snapshot file or data directory (also in zip, gzip, zstd or tar), or backup store
    pub file: PathBuf,
    #[command(flatten)]
    pub moment: crate::commands::open::Moment,
    /// Data directory to create; it must be empty or missing [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Directory for the write-ahead log; it must not exist [default: in the data directory]
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// Name of the member
    #[arg(long, default_value = "default")]
    pub name: String,
    /// Members of the new cluster
    #[arg(long, value_name = "NAME=URL,…", default_value = "default=http://localhost:2380")]
    pub initial_cluster: String,
    /// Token of the new cluster, which makes its ids unique
    #[arg(long, value_name = "TOKEN", default_value = "etcd-cluster")]
    pub initial_cluster_token: String,
    /// Peer URLs of the member
    #[arg(long, value_name = "URL,…", default_value = "http://localhost:2380")]
    pub initial_advertise_peer_urls: String,
    /// Accept a file without a SHA-256 at its end, such as a copy of a database file
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1,
          require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub skip_hash_check: bool,
    /// Raise the revision by N, so that clients never see one twice
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub bump_revision: u64,
    /// Mark all revisions up to the raised one as compacted; required with --bump-revision
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1,
          require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub mark_compacted: bool,
    /// Engine that will run on the directory; `etcd` needs etcdutl [default: builtin]
    #[arg(long, value_name = "ENGINE")]
    pub engine: Option<EngineName>,
    /// Path of etcd's etcdutl; implies --engine etcd [default: the first on the path]
    #[arg(long, value_name = "PATH")]
    pub etcdutl: Option<PathBuf>,
    /// Accept a file without a SHA-256, but verify one that is there
    #[arg(long)]
    pub allow_missing_hash: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Accepted for compatibility, without effect
    #[arg(long, hide = true)]
    pub initial_memory_map_size: Option<u64>,
}

/// File formats of `export`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ExportFormat {
    Etcd,
}

#[derive(Debug, Args)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev")))]
pub struct Export {
    /// Snapshot file to write; it must not exist
    pub file: PathBuf,
    /// Data directory of etcd or of etcd-tui, snapshot, archive of either, or backup store; it is only read
    #[arg(long, visible_alias = "snapshot", value_name = "DIR")]
    pub data_dir: PathBuf,
    #[command(flatten)]
    pub reading: crate::commands::open::Reading,
    /// Directory of its write-ahead log, if not in the data directory
    #[arg(long, value_name = "DIR")]
    pub wal_dir: Option<PathBuf>,
    /// File format
    #[arg(long, value_enum, default_value = "etcd")]
    pub format: ExportFormat,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}
