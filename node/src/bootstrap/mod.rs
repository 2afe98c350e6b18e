//! Bootstrap: prepares identity, WAL, store and applied state of a member from its files and flags.
//!
//! | case | condition | initial state |
//! |---|---|---|
//! | `restart` | a WAL exists | from snapshot and WAL; the `--initial-*` flags are ignored |
//! | `new_cluster` | `--initial-cluster-state new` | a first snapshot that is equal on all members |
//! | `join` | `--initial-cluster-state existing` | empty, until the leader sends a snapshot |
//!
//! [`discovery`] finds the initial members if `--initial-cluster` does not list them, and
//! [`initial_cluster`] validates that list. `force_new_cluster` turns a restarted member into a
//! cluster of one.

pub mod discovery;
mod force_new_cluster;
pub mod initial_cluster;
mod join;
mod new_cluster;
pub(crate) mod restart;

use std::path::PathBuf;

use crate::config::Config;
use crate::consensus::log_view::LogView;
use crate::consensus::wal::{Identity, Recovered, Wal, WalError, WalOptions};
use crate::context::Directories;
use crate::net::tls::TlsError;
use crate::net::{Dialer, ListenError, SecurityError};
use crate::state::apply::State;
use crate::state::membership::Members;
use crate::storage::data_dir::DataDirError;
use crate::storage::snapshot_file::{self, SnapshotError, SnapshotName};
use crate::storage::snapshots;
use crate::storage::store::{Store, StoreError, StoreOptions};
use discovery::DiscoveryError;
use initial_cluster::{InitialCluster, InitialClusterError};
pub(crate) use restart::{fits, newest_snapshot};

/// Why a server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Load(#[from] snapshots::Error),
    #[error(transparent)]
    Directory(#[from] DataDirError),
    #[error(transparent)]
    InitialCluster(#[from] InitialClusterError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(
        "member {0:x} has already been bootstrapped; its data directory is gone: remove the member from the cluster, add it again and start it with --initial-cluster-state existing"
    )]
    AlreadyBootstrapped(u64),
    #[error(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs ({0})"
    )]
    NoPeers(String),
    #[error(
        "error validating peerURLs: unmatched member while checking PeerURLs; add this member to the cluster first (member add), with peer URLs {0}"
    )]
    NotAMember(String),
    #[error(
        "error validating peerURLs: the member count is unequal: --initial-cluster names {flags} members, the cluster has {cluster}"
    )]
    CountUnequal { flags: usize, cluster: usize },
    #[error(
        "the member has been permanently removed from the cluster; data-dir used by this member must be removed"
    )]
    Removed,
    #[error(
        "the log's snapshot at index {0} is gone: restore the data directory, or remove the member and add it again"
    )]
    SnapshotLost(u64),
    #[error(
        "the write-ahead log of this member is not in {}, but its snapshots or its applied state are there: start it with the --wal-dir it had; if the log is lost, remove the member from the cluster and add it again with an empty data directory",
        .0.display()
    )]
    LogLost(PathBuf),
    #[error("the log ends at {last} but the state before {first} is missing")]
    Gap { first: u64, last: u64 },
    #[error(transparent)]
    Login(#[from] crate::authn::LoginError),
    #[error("the initial corruption check failed: {0}")]
    Inconsistent(String),
    #[error("cannot export traces: {0}: check --distributed-tracing-address")]
    Tracing(String),
    #[error("cannot start a runtime: {0}")]
    Runtime(std::io::Error),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Security(#[from] SecurityError),
    #[error("raft: {0}")]
    Raft(#[from] crate::consensus::core::RaftError),
}

/// The result of the bootstrap: all a server needs to start its threads.
pub struct Bootstrapped {
    pub identity: Identity,
    pub wal: Wal,
    pub store: Store,
    pub state: State,
    pub log: LogView,
    /// The known members; for a joining member, as reported by the running members.
    pub members: Members,
    /// Size of the newest snapshot file.
    pub snapshot_bytes: u64,
    /// The only voter of its cluster: it campaigns at once, without an election timeout.
    pub alone: bool,
}

/// Opens the files of an existing member, or creates those of a new one.
pub async fn boot(
    config: &Config,
    directories: &Directories,
    directory_id: [u8; 16],
    store_options: StoreOptions,
    dialer: &Dialer,
) -> Result<Bootstrapped, Error> {
    snapshot_file::sweep(&directories.snapshots)?;
    if Wal::exists(&directories.wal)? {
        let (wal, recovered) = Wal::open_recent(&directories.wal, wal_options(config))?;
        if let Some(repaired) = &recovered.repaired {
            tracing::warn!("{repaired}");
        }
        if !recovered.markers.is_empty() {
            return restart::restart(config, directories, wal, recovered, store_options);
        }
        // Stopped during its first start, before it had any state. It has acknowledged no write,
        // but a joining member may have voted, so its WAL is kept.
        let wal = Some((wal, recovered));
        return first_start(config, directories, wal, directory_id, store_options, dialer).await;
    }
    if has_data_without_wal(directories)? {
        return Err(Error::LogLost(directories.wal.clone()));
    }
    first_start(config, directories, None, directory_id, store_options, dialer).await
}

/// Whether the directory of a member without a WAL holds applied state, or a snapshot later than
/// the first one. The WAL was then lost, and a new start would lose acknowledged writes and votes.
fn has_data_without_wal(directories: &Directories) -> Result<bool, Error> {
    let founding = |name: &SnapshotName| name.index <= 1;
    if !snapshot_file::list(&directories.snapshots)?.iter().all(founding) {
        return Ok(true);
    }
    let mut entries = std::fs::read_dir(&directories.state).map_err(|source| StoreError::Io {
        action: "read",
        path: directories.state.clone(),
        source,
    })?;
    Ok(entries.next().is_some())
}

/// The first start of a member: resolves the list of members, then founds or joins the cluster.
async fn first_start(
    config: &Config,
    directories: &Directories,
    wal: Option<(Wal, Recovered)>,
    directory_id: [u8; 16],
    store_options: StoreOptions,
    dialer: &Dialer,
) -> Result<Bootstrapped, Error> {
    let options = wal_options(config);
    let config = &discovery::resolved(config).await?;
    if config.bootstrap.existing {
        InitialCluster::of(config).check_joining()?;
        return join::join(config, directories, wal, options, directory_id, store_options, dialer)
            .await;
    }
    InitialCluster::of(config).check(config.bootstrap.name_server).await?;
    let wal = wal.map(|(wal, recovered)| (wal, recovered.identity));
    new_cluster::new_cluster(config, directories, wal, options, directory_id, store_options, dialer)
        .await
}

fn wal_options(config: &Config) -> WalOptions {
    WalOptions {
        unsafe_no_fsync: config.unsafe_no_fsync,
        faults: config.faults,
        ..WalOptions::default()
    }
}

/// The WAL of a new member: the one of an interrupted first start if it has the same identity, or a
/// new one.
fn open_new(
    existing: Option<(Wal, Identity)>,
    directories: &Directories,
    cluster_id: u64,
    member_id: u64,
    directory_id: [u8; 16],
    options: WalOptions,
) -> Result<(Wal, Identity), Error> {
    let wanted = Identity { cluster_id, member_id, directory_id };
    let (wal, made) = match existing {
        Some((wal, found)) if (found.cluster_id, found.member_id) == (cluster_id, member_id) => {
            (wal, found)
        }
        other => {
            drop(other);
            if directories.wal.exists() && Wal::exists(&directories.wal)? {
                std::fs::remove_dir_all(&directories.wal).map_err(|source| WalError::Io {
                    op: "remove",
                    path: directories.wal.clone(),
                    source,
                })?;
            }
            (Wal::create(&directories.wal, &wanted, options)?, wanted)
        }
    };
    Ok((wal, made))
}
