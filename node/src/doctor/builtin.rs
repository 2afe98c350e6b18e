//! Examines a directory of ours: reads the log in place, and runs the recovery of a start on a copy.
//!
//! Invariant: the copy shares no file with the directory, because the store appends to its files.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use etcd_log::{TermStart, Tip};

use super::{Problem, Report, Room, is_locked};
use crate::bootstrap::recover::{self, Recovery, StateAhead};
use crate::bootstrap::{self, Start, foreign};
use crate::consensus::wal::{self, Recovered, WalError, WalOptions};
use crate::context::Directories;
use crate::storage::data_dir::{self, DataDir};
use crate::storage::files;
use crate::storage::store::{Store, StoreError, StoreOptions};

/// Our directories nest less deeply. Only links that form a circle reach this.
const DEPTH_MAX: usize = 6;

pub(super) fn examine(
    member: &Path,
    wal: &Path,
    room: Room<'_>,
    report: &mut Report,
) -> Result<(), Problem> {
    let (root, is_used) = root(member)?;
    let (log, error) = wal::inspect(wal);
    report.member_id = log.as_ref().map(|log| log.identity.member_id);
    report.cluster_id = log.as_ref().map(|log| log.identity.cluster_id);
    if is_used {
        return Err(Problem::InUse);
    }
    if let Some(log) = &log {
        note_log(log, report);
        report.problems.extend(log.repaired.as_ref().map(|_| Problem::TornTail));
    }
    let is_whole = error.is_none();
    let has_no_data = ["snap", "state"].iter().all(|name| foreign::is_empty(&member.join(name)));
    report.problems.extend(error.map(|error| match error {
        WalError::Io { path, source, .. } => Problem::Unreadable { path, source },
        WalError::Missing { .. } if has_no_data => Problem::Empty,
        WalError::Missing { dir } => Problem::NoLog(dir),
        WalError::UnsupportedVersion { .. } => Problem::LaterFormat(error),
        error => Problem::Log(error),
    }));
    let parts = parts(member, wal);
    let mut own =
        root.as_deref().into_iter().chain([member]).chain(parts.iter().map(|(_, path)| &**path));
    report
        .problems
        .extend(own.find_map(|path| data_dir::check_mode(path).err()).map(Problem::Mode));

    let copy = private_copy(member, wal, room)?;
    start(&Directories::of(&copy), is_whole, report).map_err(|error| match error {
        bootstrap::Error::Wal(WalError::Io { .. })
        | bootstrap::Error::Store(
            StoreError::Io { .. }
            | StoreError::Inaccessible(_)
            | StoreError::WriteFailed(_)
            | StoreError::OtherFormat(_),
        ) => Problem::NoCopy(error.into()),
        error => Problem::Start(error),
    })
}

/// The data directory around `member`, and whether a running member has locked it.
fn root(member: &Path) -> Result<(Option<PathBuf>, bool), Problem> {
    let member = member.canonicalize().map_err(Problem::unreadable(member))?;
    let root = member.parent().filter(|_| member.ends_with("member"));
    Ok((
        root.map(Path::to_owned),
        root.map_or(Ok(false), |root| is_locked(&root.join(data_dir::LOCK)))?,
    ))
}

fn parts(member: &Path, wal: &Path) -> [(&'static str, PathBuf); 3] {
    [("snap", member.join("snap")), ("state", member.join("state")), ("wal", wal.to_owned())]
}

/// Copies the directory of a stopped member of ours, with its log.
pub fn private_copy(member: &Path, wal: &Path, room: Room<'_>) -> Result<DataDir, Problem> {
    if root(member)?.1 {
        return Err(Problem::InUse);
    }
    let mut wanted = Vec::new();
    for (name, path) in parts(member, wal).iter().filter(|(_, path)| path.is_dir()) {
        list(path, Path::new(name), &mut wanted)?;
    }
    copy(&wanted, room)
}

fn note_log(log: &Recovered, report: &mut Report) {
    let terms = log.terms.iter().map(|&(index, term)| TermStart { term, index }).collect();
    let term = log.term_at(log.last_index).or((log.last_index == 0).then_some(0));
    report.tip = term.map(|term| Tip { terms, ..Tip::new(term, log.last_index) });
    report.commit = Some(log.hard_state.commit);
}

/// Does on the copy what a start does. Of a directory without a whole log it reads only the store.
fn start(copy: &Directories, has_log: bool, report: &mut Report) -> Result<(), bootstrap::Error> {
    let options = StoreOptions::default;
    let (store, loaded) = Store::open(&copy.state, options())?;
    let mark = match loaded.map(|loaded| store.load_records(&mut drop).map(|()| loaded.mark)) {
        None | Some(Err(StoreError::Damaged(_))) => None,
        Some(mark) => Some(mark?),
    };
    drop(store);
    report.applied = mark.as_ref().map(|mark| mark.index);
    report.database_revision = mark.as_ref().map(|mark| mark.kv_revision);
    if !has_log {
        return Ok(());
    }
    let unsynced = WalOptions { unsafe_no_fsync: true, ..WalOptions::default() };
    let Start::Again((mut wal, mut log)) = bootstrap::examine(copy, unsynced, &options())? else {
        report.problems.push(Problem::Empty);
        return Ok(());
    };
    let is_whole = |place| copy.snapshots.open(place).and_then(|it| it.send(io::sink())).is_ok();
    let damage = log.markers.last().filter(|it| !is_whole((it.index, it.term))).map(|it| it.index);
    let Recovery { store, mut state, .. } =
        recover::recover(&mut wal, &mut log, copy, options(), StateAhead::Accept)?;
    report.problems.extend(damage.map(Problem::Snapshot));
    report.problems.extend(mark.is_none().then_some(Problem::Rebuilt));
    if !recover::is_continued(&state, &log) {
        let (log, state) = (log.last_index, state.applied.index);
        report.problems.push(Problem::Start(bootstrap::Error::LogBehindState { log, state }));
    }
    recover::replay_if_alone(&wal, &store, &mut state, &log)?;
    // A snapshot may have replaced the log.
    note_log(&log, report);
    report.revision = Some(state.kv.revision());
    report.note(&state);
    Ok(())
}

/// A file to copy.
struct Wanted {
    from: PathBuf,
    /// Below `member`.
    to: PathBuf,
    /// Device and inode: snapshots share files with the store.
    identity: (u64, u64),
    bytes: u64,
}

fn list(directory: &Path, to: &Path, wanted: &mut Vec<Wanted>) -> Result<(), Problem> {
    for entry in std::fs::read_dir(directory).map_err(Problem::unreadable(directory))? {
        let entry = entry.map_err(Problem::unreadable(directory))?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        let file = from.metadata().map_err(Problem::unreadable(&from))?;
        if file.is_dir() && to.iter().count() < DEPTH_MAX {
            list(&from, &to, wanted)?;
        } else if file.is_file() && from.extension().is_none_or(|extension| extension != "tmp") {
            wanted.push(Wanted { from, to, identity: (file.dev(), file.ino()), bytes: file.len() });
        }
    }
    Ok(())
}

fn copy(wanted: &[Wanted], room: Room<'_>) -> Result<DataDir, Problem> {
    let failed = |error: io::Error| Problem::NoCopy(error.into());
    let sizes: HashMap<_, _> = wanted.iter().map(|file| (file.identity, file.bytes)).collect();
    let root =
        room(sizes.values().fold(0, |sum, bytes| bytes.saturating_add(sum))).map_err(failed)?;
    let directory = DataDir::open(&root, None).map_err(|error| Problem::NoCopy(error.into()))?;
    let mut copied = HashMap::new();
    for Wanted { from, to, identity, .. } in wanted {
        let to = root.join("member").join(to);
        to.parent().map_or(Ok(()), std::fs::create_dir_all).map_err(failed)?;
        if let Some(first) = copied.insert(identity, to.clone()) {
            std::fs::hard_link(first, &to).map_err(failed)?;
            continue;
        }
        let mut source = File::open(from).map_err(Problem::unreadable(from))?;
        files::create_file(&to)
            .and_then(|mut copy| io::copy(&mut source, &mut copy))
            .map_err(failed)?;
    }
    Ok(directory)
}
