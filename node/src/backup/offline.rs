//! Two operations on the data directory of a stopped member: export to an etcd database file, and
//! defragmentation.
//!
//! `etcdutl snapshot restore` accepts the file. An export recovers the applied state as a start
//! does, so it needs no snapshot if that state is whole, and it accepts a log that has lost its end.
//! With one member, every entry counts as committed. With more, entries count up to the commit
//! index or the applied index, whichever is higher.
//!
//! Both operations lock the data directory. An export changes in it only what a start would change.

use std::io::{BufWriter, Write};
use std::path::Path;

use super::{Error, TemporaryDirectory, export as database};
use crate::bootstrap;
use crate::bootstrap::recover::{self, Recovery, StateAhead};
use crate::consensus::wal::{Wal, WalOptions};
use crate::context::Directories;
use crate::storage::data_dir::DataDir;
use crate::storage::files;
use crate::storage::store::{Store, StoreOptions};

/// The result of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exported {
    pub revision: i64,
    pub index: u64,
    pub size: u64,
    /// The commands at the end of the log that this member does not know to be committed.
    pub left_out: u64,
}

/// Locks the data directory of a stopped member.
fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<DataDir, Error> {
    if !data_dir.join("member").is_dir() {
        return Err(Error::NoMember(data_dir.to_owned()));
    }
    bootstrap::foreign::refuse_etcds(data_dir, wal_dir)?;
    Ok(DataDir::open(data_dir, wal_dir)?)
}

/// Defragments the applied state of a stopped member.
pub fn defragment(data_dir: &Path) -> Result<(), Error> {
    let directory = open(data_dir, None)?;
    let (store, _) = Store::open(&directory.state(), StoreOptions::default())?;
    Ok(store.defragment()?)
}

/// Exports a stopped member to the file `to`, which must not exist yet.
pub fn export(data_dir: &Path, wal_dir: Option<&Path>, to: &Path) -> Result<Exported, Error> {
    let directory = open(data_dir, wal_dir)?;
    if !Wal::exists(&directory.wal())? {
        return Err(Error::NoLog(directory.wal()));
    }
    let (mut wal, mut log) = Wal::open(&directory.wal(), WalOptions::default())?;
    let (directories, options) = (Directories::of(&directory), StoreOptions::default());
    let Recovery { store, mut state, .. } =
        recover::recover(&mut wal, &mut log, &directories, options, StateAhead::Accept)?;
    recover::replay_if_alone(&wal, &store, &mut state, &log)?;
    let later =
        recover::is_continued(&state, &log).then(|| wal.read(state.applied.index + 1, u64::MAX));
    let left_out =
        later.transpose()?.iter().flatten().filter(|it| !it.data.is_empty()).count() as u64;
    let beside = to.with_extension(format!("{:016x}.tmp", rand::random::<u64>()));
    let work = TemporaryDirectory(beside);
    files::create_directory(&work.0).map_err(Error::io("create", &work.0))?;
    let part = work.0.join("db");
    let mut file = files::create_file(&part).map_err(Error::io("create", &part))?;
    let job = database::begin(&state, store.pause_compaction());
    let backup = job.measure(state.kv.keep_at(state.kv.compacted()))?;
    let size = backup.size();
    let hash = backup.write(&mut BufWriter::with_capacity(256 << 10, &file))?;
    file.write_all(hash.as_ref())
        .and_then(|()| file.sync_all())
        .map_err(Error::io("write", &part))?;
    // Unlike `rename`, `hard_link` never replaces an existing file.
    std::fs::hard_link(&part, to).map_err(Error::io("create", to))?;
    files::sync_parent(to).map_err(Error::io("sync the directory of", to))?;
    let index = state.applied.index;
    Ok(Exported { revision: state.kv.revision(), index, size, left_out })
}
