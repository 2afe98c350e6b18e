//! `snapshot restore`: creates the data directory of a new cluster's member from a database file.
//!
//! Every member of the new cluster is restored from the same file with the same member list, so all
//! start with the same raft snapshot. It has index 2 and term 2, higher than the first snapshot of
//! an empty member (index 1, term 1). So a member that was started without a restore receives the
//! restored data from the leader, instead of being treated as up to date.
//!
//! The membership is that of the new cluster; keys, revisions, leases, alarms, users and roles come
//! from the file. Leases restart with the remaining TTL of their last checkpoint, or with their
//! full TTL.

use std::path::{Path, PathBuf};

use raft::eraftpb::HardState;

use super::file::{Backup, Extent, Hash};
use super::progress::Progress;

use super::{Error, TemporaryDirectory};
use crate::consensus::wal::{Identity, Wal, WalOptions};
use crate::state::apply::{Position, State};
use crate::state::membership::members::{cluster_id, member_id};
use crate::state::membership::{Member, Members};
use crate::state::mvcc::Kv;
use crate::storage::data_dir::{DataDir, new_directory_id};
use crate::storage::files;
use crate::storage::snapshot_file::SnapshotWriter;
use crate::storage::snapshots;

/// The log position of the first snapshot of a restored cluster.
const BEGIN_INDEX: u64 = 2;
const BEGIN_TERM: u64 = 2;

/// The file to restore, and the member and cluster to create from it.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    pub file: PathBuf,
    pub hash: Hash,
    pub data_dir: PathBuf,
    /// The directory of the WAL, if it is outside the data directory.
    pub wal_dir: Option<PathBuf>,
    pub name: String,
    /// All members: names and peer URLs.
    pub cluster: Vec<(String, Vec<String>)>,
    pub token: String,
    /// Added to the last revision, and the result is marked as compacted. Clients that have seen
    /// later revisions than the file's then get an error instead of silently missing events.
    pub bump_revision: u64,
    /// Counts the bytes read: the whole file twice, and once more to verify its hash.
    pub progress: Progress,
}

/// The result of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    pub cluster_id: u64,
    pub member_id: u64,
    pub revision: i64,
    pub records: u64,
}

/// Restores one member. If it fails, no files are left behind.
pub fn restore(options: &RestoreOptions) -> Result<Restored, Error> {
    refuse_used(&options.data_dir)?;
    if let Some(wal_dir) = options.wal_dir.as_ref().filter(|wal_dir| wal_dir.exists()) {
        return Err(Error::WalDirExists(wal_dir.clone()));
    }
    let members = initial_members(options);
    let Paths { file, data_dir, wal_dir, snap_dir } = Paths::of(options);
    tracing::info!(path = %file, %wal_dir, %data_dir, %snap_dir, "restoring snapshot");
    let own = options.cluster.iter().find(|(name, _)| *name == options.name);
    let (_, own_urls) = own.ok_or_else(|| Error::NameNotInCluster(options.name.clone()))?;
    let own_id = member_id(own_urls, &options.token, None);

    // The file is read twice: first to validate it and find its last revision, then to copy it.
    let (state, extent) = examine(options, members)?;
    let is_new = !options.data_dir.exists();
    let outcome = build(options, &state, own_id);
    if outcome.is_err() && is_new {
        // Removes the directory only if it is empty. The original error matters more than this one.
        let _ = std::fs::remove_dir(&options.data_dir);
    }
    outcome?;
    for member in state.members.voters() {
        tracing::info!(
            cluster_id = %format!("{:x}", state.members.cluster_id),
            local_member_id = "0",
            added_peer_id = %format!("{:x}", member.id),
            added_peer_peer_urls = ?member.peer_urls,
            added_peer_is_learner = false,
            "added member"
        );
    }
    tracing::info!(path = %file, %wal_dir, %data_dir, %snap_dir, "restored snapshot");
    Ok(Restored {
        cluster_id: state.members.cluster_id,
        member_id: own_id,
        revision: state.kv.revision(),
        records: extent.records,
    })
}

/// The paths of a restore, for log messages.
struct Paths {
    file: String,
    data_dir: String,
    wal_dir: String,
    snap_dir: String,
}

impl Paths {
    fn of(options: &RestoreOptions) -> Paths {
        let text = |path: &Path| path.display().to_string();
        let member = options.data_dir.join("member");
        Paths {
            file: text(&options.file),
            data_dir: text(&options.data_dir),
            wal_dir: text(options.wal_dir.as_deref().unwrap_or(&member.join("wal"))),
            snap_dir: text(&member.join("snap")),
        }
    }
}

fn refuse_used(data_dir: &Path) -> Result<(), Error> {
    let used = match std::fs::read_dir(data_dir) {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) => error.kind() != std::io::ErrorKind::NotFound,
    };
    if used { Err(Error::DataDirNotEmpty(data_dir.to_owned())) } else { Ok(()) }
}

fn initial_members(options: &RestoreOptions) -> Members {
    let member = |(_, urls): &(String, Vec<String>)| Member {
        id: member_id(urls, &options.token, None),
        peer_urls: urls.clone(),
        ..Member::default()
    };
    let members: Vec<Member> = options.cluster.iter().map(member).collect();
    Members::new(cluster_id(members.iter().map(|member| member.id)), members)
}

/// Reads and validates the whole file.
pub(super) fn examine(
    options: &RestoreOptions,
    members: Members,
) -> Result<(State, Extent), Error> {
    let (mut state, extent) =
        Backup::open(&options.file, options.hash, &options.progress)?.load()?;
    let (mut revision, mut compacted) = (state.kv.revision(), state.kv.compacted());
    state.kv = Kv::new();
    // The new cluster decides on its own.
    state.cluster_version.clear();
    if options.bump_revision > 0 {
        let too_large = Error::BumpTooLarge { revision, by: options.bump_revision };
        let bumped = revision.checked_add_unsigned(options.bump_revision).ok_or(too_large)?;
        tracing::info!(
            latest_revision = revision,
            bump_amount = options.bump_revision,
            new_latest_revision = bumped,
            "bumping latest revision"
        );
        revision = bumped;
        tracing::info!(revision, "marking revision compacted");
        compacted = revision;
    }
    state.kv.restore_marks(revision, compacted);
    let voters = members.voters().map(|member| member.id).collect();
    state.applied = Position { index: BEGIN_INDEX, term: BEGIN_TERM, voters, learners: Vec::new() };
    state.members = members;
    Ok((state, extent))
}

/// A temporary directory next to `path`, on the same file system, so that it can be renamed.
fn temporary_beside(path: &Path) -> TemporaryDirectory {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".restoring-{:016x}", rand::random::<u64>()));
    TemporaryDirectory(name.into())
}

/// Builds the directories under temporary names and renames them when they are complete.
fn build(options: &RestoreOptions, state: &State, member_id: u64) -> Result<(), Error> {
    let data_dir = &options.data_dir;
    DataDir::create_or_check(data_dir)?;
    let work = data_dir.join(format!("restoring-{:016x}", rand::random::<u64>()));
    let work = TemporaryDirectory(work);
    let wal_work = options.wal_dir.as_deref().map(temporary_beside);
    let made = DataDir::open(&work.0, wal_work.as_ref().map(|wal| wal.0.as_path()))?;
    write_snapshot(options, state, &made.snap())?;
    write_log(state, member_id, &made.wal())?;
    drop(made);
    if let (Some(from), Some(to)) = (&wal_work, &options.wal_dir) {
        publish(&from.0, to)?;
    }
    publish(&work.0.join("member"), &data_dir.join("member"))?;
    files::sync_parent(data_dir).map_err(Error::io("sync the directory of", data_dir))
}

fn publish(from: &Path, to: &Path) -> Result<(), Error> {
    std::fs::rename(from, to).map_err(Error::io("rename", from))?;
    files::sync_parent(to).map_err(Error::io("sync the directory of", to))
}

fn write_snapshot(options: &RestoreOptions, state: &State, to: &Path) -> Result<(), Error> {
    // `examine` has verified the SHA-256 if requested; the reader validates the format again.
    let mut backup = Backup::open(&options.file, Hash::Ignore, &options.progress)?;
    let mut writer = SnapshotWriter::create(to, &snapshots::header(state))?;
    backup.records(&mut |record| Ok(writer.push(&record)?))?;

    writer.finish()?;
    Ok(())
}

fn write_log(state: &State, member_id: u64, to: &Path) -> Result<(), Error> {
    let meta = snapshots::raft_meta(&snapshots::header(state));
    let identity = Identity {
        cluster_id: state.members.cluster_id,
        member_id,
        directory_id: new_directory_id(),
    };
    let mut wal = Wal::create(to, &identity, WalOptions::default())?;
    wal.mark_snapshot(&(&meta).into())?;
    let mut hard_state = HardState::default();
    hard_state.term = meta.term;
    hard_state.commit = meta.index;
    wal.append(&[], Some(&hard_state))?;
    Ok(wal.sync()?)
}
