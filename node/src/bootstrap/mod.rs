//! Bootstrap: prepares identity, WAL, store and applied state of a member from its files and flags.
//!
//! | case | condition | initial state |
//! |---|---|---|
//! | `restart` | a WAL exists | from the applied state, or a snapshot, and the WAL; the `--initial-*` flags are ignored |
//! | `new_cluster` | `--initial-cluster-state new` | a first snapshot that is equal on all members |
//! | `join` | `--initial-cluster-state existing` | empty, until the leader sends a snapshot |
//!
//! [`discovery`] finds the initial members if `--initial-cluster` does not list them, and
//! [`initial_cluster`] validates that list. `force_new_cluster` turns a restarted member into a
//! cluster of one. `recover` decides which files a restart uses, and `repair` gets a snapshot from
//! other members if none is whole. [`foreign`] recognises a directory of etcd.

pub mod discovery;
mod force_new_cluster;
pub mod foreign;
pub mod initial_cluster;
pub(crate) mod join;
pub(crate) mod new_cluster;
pub(crate) mod recover;
pub(crate) mod repair;
pub(crate) mod restart;

use std::path::PathBuf;

use crate::config::Config;
use crate::consensus::log_keeper::BaseSnapshot;
use crate::consensus::log_view::LogView;
use crate::consensus::wal::{Identity, Recovered, Wal, WalError, WalOptions};
use crate::context::Directories;
use crate::net::tls::TlsError;
use crate::net::{Dialer, ListenError, SecurityError};
use crate::state::apply::State;
use crate::state::membership::Members;
use crate::storage::data_dir::DataDirError;
use crate::storage::snapshot_file::{self, SnapshotError};
use crate::storage::store::{Store, StoreError, StoreOptions};
use crate::storage::{disk, snapshots};
use discovery::DiscoveryError;
use initial_cluster::{InitialCluster, InitialClusterError};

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
    #[error(
        "{} is a data directory of etcd, which an etcd-tui member cannot use: save a snapshot with etcd, and restore it into a new directory with `snapshot restore`",
        .0.display()
    )]
    OfEtcd(PathBuf),
    #[error(transparent)]
    InitialCluster(#[from] InitialClusterError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(
        "member {0:x} has already been bootstrapped; its data directory is gone: remove the member from the cluster, add it again and start it with --initial-cluster-state existing"
    )]
    AlreadyBootstrapped(u64),
    #[error(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs ({0}); a member of the cluster must run there, and it must be an etcd-tui member, because etcd speaks another protocol"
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
        "the log begins at index {first}, and neither the applied state nor a snapshot has all that came before: restore the damaged files or a backup, or remove the member and add it again"
    )]
    DataLost { first: u64 },
    #[error(
        "this member's applied state and snapshot are damaged, and no other member has sent a snapshot ({0}): start it again while the others run, or remove it and add it again"
    )]
    NotRepaired(String),
    #[error(
        "the write-ahead log has lost its end: it ends at index {log}, but the applied state is at {state}; restore the log, or remove the member and add it again, or keep this state with --force-new-cluster if no other member is left"
    )]
    LogBehindState { log: u64, state: u64 },
    #[error(
        "the write-ahead log of this member is not in {}, but its snapshots or its applied state are there: start it with the --wal-dir it had; if the log is lost, remove the member from the cluster and add it again with an empty data directory",
        .0.display()
    )]
    LogLost(PathBuf),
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
    pub base: BaseSnapshot,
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
    match examine(directories, wal_options(config), &store_options)? {
        Start::Again(log) => {
            restart_or_repair(config, directories, log, store_options, dialer).await
        }
        Start::First(log) => {
            first_start(config, directories, log, directory_id, store_options, dialer).await
        }
    }
}

/// How a member starts, with its open log.
pub(crate) enum Start {
    Again((Wal, Recovered)),
    /// It has a log if it was stopped during its first start, before it had any state. It has
    /// acknowledged no write, but a joining member may have voted, so that log is kept.
    First(Option<(Wal, Recovered)>),
}

/// Decides by a member's files how it starts, and removes unfinished ones.
pub(crate) fn examine(
    directories: &Directories,
    wal_options: WalOptions,
    store_options: &StoreOptions,
) -> Result<Start, Error> {
    snapshot_file::sweep(directories.snapshots.dir())?;
    let mut log = None;
    if Wal::exists(&directories.wal)? {
        let (wal, recovered) = Wal::open(&directories.wal, wal_options)?;
        if let Some(repaired) = &recovered.repaired {
            tracing::warn!("{repaired}");
        }
        if !recovered.markers.is_empty() || has_applied_entries(directories, store_options)? {
            return Ok(Start::Again((wal, recovered)));
        }
        log = Some((wal, recovered));
    } else if has_data_without_wal(directories)? {
        return Err(Error::LogLost(directories.wal.clone()));
    }
    directories.snapshots.remove_unnamed_files()?;
    Ok(Start::First(log))
}

/// Whether the directory of a member without a WAL holds applied state, or a snapshot later than
/// the first one. The WAL was then lost, and a new start would lose acknowledged writes and votes.
fn has_data_without_wal(directories: &Directories) -> Result<bool, Error> {
    let failed =
        |source| StoreError::Io { action: "read", path: directories.state.clone(), source };
    Ok(has_later_snapshot(directories)?
        || !disk::list(&directories.state).map_err(failed)?.is_empty())
}

fn has_later_snapshot(directories: &Directories) -> Result<bool, Error> {
    Ok(directories.snapshots.places()?.iter().any(|(index, _)| *index > 1))
}

/// Whether a member whose log has no marker holds data all the same, which a first start would
/// delete.
pub(crate) fn has_applied_entries(
    directories: &Directories,
    options: &StoreOptions,
) -> Result<bool, Error> {
    Ok(has_later_snapshot(directories)?
        || Store::open(&directories.state, options.clone())?.1.is_some_and(|it| it.mark.index > 1))
}

/// Restarts from this member's files, with a snapshot of another member if they are not enough.
async fn restart_or_repair(
    config: &Config,
    directories: &Directories,
    (wal, recovered): (Wal, Recovered),
    options: StoreOptions,
    dialer: &Dialer,
) -> Result<Bootstrapped, Error> {
    if config.bootstrap.discovery.is_some() {
        tracing::warn!(
            wal_dir = %directories.wal.display(),
            "discovery token is ignored since cluster already initialized; valid logs are found"
        );
    }
    let force = config.bootstrap.force_new_cluster;
    match restart::restart(directories, wal, recovered, options.clone(), force) {
        Err(Error::DataLost { .. }) if !force => {}
        restarted => return restarted,
    }
    let (mut wal, mut recovered) = Wal::open(&directories.wal, wal_options(config))?;
    let meta = repair::fetch_snapshot(config, &directories.snapshots, &recovered, dialer).await?;
    wal.adopt(&(&meta).into(), &mut recovered)?;
    restart::restart(directories, wal, recovered, options, force)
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
pub(crate) fn open_new(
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
            if Wal::exists(&directories.wal)? {
                disk::remove_dir_all(&directories.wal).map_err(|source| WalError::Io {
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
