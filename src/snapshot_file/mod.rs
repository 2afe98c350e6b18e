//! The reader of data at rest: a snapshot, a data directory with its log, an archive of either, or a backup store.
//! Every command that reads one begins here, and gets a plain database file.
//!
//! # Invariants
//! - The source is only read.
//! - What a result is known to lack is in [`SnapshotFile::losses`].

pub mod archive;
mod directory;
mod extracted;
pub mod kind;
#[cfg(test)]
mod tests;
pub mod zstd;

use std::io;

use std::path::{Path, PathBuf};

use backup_store::{At, Selection, Store};
use client::key_range::KeyRange;
use node::backup::{self, Progress, file::Hash};
use os::Reopenable;

pub use archive::free_bytes;
use archive::{Contents, DEPTH_MAX, UNPACKED_BYTES_MAX};

/// Why a file is no snapshot that can be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Read(io::Error),
    #[error("it is {0}")]
    Other(&'static str),
    #[error(
        "it is compressed with {packing}, and is damaged or truncated ({cause}): copy it again"
    )]
    Damaged { packing: &'static str, cause: String },
    #[error("it is a zip file that cannot be read here ({0}): extract it with `unzip`")]
    Unsupported(String),
    #[error("it is a {0} file that contains no etcd snapshot")]
    NoSnapshot(&'static str),
    #[error("it contains several snapshots, {0} and {1}: extract the one that you want")]
    Several(String, String),
    #[error("it is compressed more than {DEPTH_MAX} times: extract it first")]
    TooDeep,
    #[error("extracted, it is larger than {} GiB: extract it first", UNPACKED_BYTES_MAX >> 30)]
    TooLarge,
    #[error("it cannot be extracted in {} ({cause}): free some space there, or extract it first", directory.display())]
    Write { directory: PathBuf, cause: io::Error },
    #[error("cancelled")]
    Cancelled,
    #[error(transparent)]
    Database(#[from] backup::Error),
    #[error(transparent)]
    Directory(#[from] node::doctor::Problem),
    #[error(transparent)]
    Store(#[from] backup_store::Error),
    #[error("only a backup store knows times: give --at a revision")]
    NoTimes,
    #[error("a running member writes to it; save a snapshot of that member instead")]
    Changing,
    #[error("{0}; {advice} accepts that", advice = advice::salvage(.1))]
    Incomplete(String, String),
}

/// What to read.
#[derive(Clone, Debug, Default)]
pub struct Source {
    pub named: PathBuf,
    /// The member's `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
    /// Whether damaged data is read as far as possible.
    pub salvage: bool,
    pub at: At,
    pub identity: Option<PathBuf>,
    /// Whether a state from a backup store is for the terminal UI, with its earlier revisions and the time axis.
    pub with_history: bool,
    /// The keys that are needed; `None` for all.
    pub selection: Option<Selection>,
    /// Without a time, a backup store gives the last state before this namespace was deleted.
    pub deleted_namespace: Option<String>,
}

impl Source {
    pub fn of(named: &Path) -> Self {
        Self { named: named.to_owned(), ..Self::default() }
    }

    /// The same for a command that needs only these keys.
    pub fn only(self, range: KeyRange) -> Self {
        let selection =
            if range.prefix() == Some(&[]) { None } else { Some(Selection::Range(range)) };
        Self { selection, ..self }
    }

    pub fn store(&self) -> Result<Option<Store>, Error> {
        let of_variable =
            std::env::var_os("ETCD_TUI_IDENTITY").filter(|it| !it.is_empty()).map(PathBuf::from);
        let open = || Store::open(&self.named, self.identity.as_deref().or(of_variable.as_deref()));
        Ok(backup_store::is_store(&self.named).then(open).transpose()?)
    }

    /// An error of reading it, with the command that helps if the data is damaged.
    pub fn explain(&self, error: impl Into<anyhow::Error>) -> anyhow::Error {
        let (error, named) = (error.into(), self.named.to_string_lossy());
        let cause = match error.downcast_ref() {
            Some(Error::Database(cause)) => Some(cause),
            _ => error.downcast_ref(),
        };
        match cause {
            Some(cause) if cause.is_damage() && !self.salvage => {
                anyhow::anyhow!(
                    "cannot read {named}: {error}; {} saves what is readable",
                    advice::salvage(&named)
                )
            }
            _ => error.context(format!("cannot read {named}")),
        }
    }
}

/// A database of etcd, ready to be read.
#[derive(Debug, Default)]
pub struct SnapshotFile {
    /// Other programs of this user can open it as well, while this value exists.
    pub path: PathBuf,
    unpacked: Option<Reopenable>,
    /// The revision, if the file was made from a directory or by a salvage.
    pub revision: Option<i64>,
    /// What the log of a directory has added and left out.
    pub log: tui::LogTail,
    pub losses: Vec<String>,
    /// The parts in which damage would not have shown.
    pub unconfirmed: Vec<String>,
    /// Whether it is from a directory of our member.
    is_ours: bool,
    /// The timeline and the time of a state from a backup store.
    pub in_store: Option<(u64, u64)>,
    /// The cluster of such a state.
    pub origin: Option<backup_store::Origin>,
    pub axis: Vec<protocol::time_axis::Point>,
    /// Why a state from a backup store may not be the one that the user means.
    pub warnings: Vec<String>,
    remarks: Vec<String>,
}

/// The data directory in an archive.
pub fn directory_in(named: &Path, room: &Path) -> Result<extracted::Extracted, Error> {
    match archive::contents(named, room, &|| false)? {
        Contents::Directory(directory) => Ok(directory),
        _ => Err(Error::Other("not a data directory: `snapshot status` checks a snapshot")),
    }
}

impl SnapshotFile {
    /// Copies are made on the disk of the directory `room`.
    pub fn open(source: &Source, room: &Path, progress: &Progress) -> Result<Self, Error> {
        let Source { at, with_history, salvage, .. } = *source;
        if let Some(store) = source.store()? {
            let it = store.restore(backup_store::Request {
                at,
                selection: source.selection.as_ref(),
                deleted_namespace: source.deleted_namespace.as_deref(),
                with_history,
                salvage,
                room,
                progress,
            })?;
            let log = tui::LogTail { has_gap: !it.losses.is_empty(), ..Default::default() };
            let (revision, in_store) = (Some(it.revision), Some((it.timeline, it.unix_ms)));
            return Ok(Self {
                revision,
                in_store,
                axis: if with_history {
                    store.axis((it.timeline, it.revision))?
                } else {
                    Vec::new()
                },
                origin: Some(it.origin),
                log,
                losses: it.losses,
                remarks: it.notes,
                warnings: it.warnings,
                ..Self::of_copy(it.file)
            });
        }
        let mut latest = Self::open_latest(source, room, progress)?;
        if let Some(selection) = &source.selection {
            latest = latest.into_stable(room)?.into_excerpt(selection, room, progress)?;
        }
        let (latest, revision) = match at {
            At::Latest => return Ok(latest),
            At::Time(_) => return Err(Error::NoTimes),
            At::Revision(revision, _) => (latest.into_stable(room)?, revision),
        };
        backup::file::Backup::open(&latest.path, latest.hash()?, progress)?;
        let (file, remark) = backup_store::rewind(&latest.path, revision, room, progress)?;
        Ok(Self {
            path: file.path().to_owned(),
            unpacked: Some(file),
            revision: Some(revision),
            remarks: Vec::from_iter(remark),
            ..latest
        })
    }

    fn into_excerpt(
        self,
        selection: &Selection,
        room: &Path,
        progress: &Progress,
    ) -> Result<Self, Error> {
        let (hash, bytes) = (self.hash()?, self.path.metadata().map_err(Error::Read)?.len());
        progress.expect(bytes * (1 + u64::from(hash == Hash::Check)));
        backup::file::Backup::open(&self.path, hash, progress)?;
        let file =
            backup_store::excerpt(&self.path, selection, room, progress).map_err(|error| {
                match error {
                    backup_store::Error::Database(error) => Error::Database(error),
                    error => error.into(),
                }
            })?;
        Ok(Self { path: file.path().to_owned(), unpacked: Some(file), ..self })
    }

    fn open_latest(source: &Source, room: &Path, progress: &Progress) -> Result<Self, Error> {
        let reading = directory::Reading { source, room, progress };
        if source.named.is_dir() {
            return reading.directory(&source.named);
        }
        let file = match archive::contents(&source.named, room, &|| progress.is_cancelled())? {
            Contents::Directory(extracted) => return reading.directory(extracted.path()),
            Contents::Database(file) => Self::of_copy(file),
            Contents::Itself => Self { path: source.named.clone(), ..Self::default() },
        };
        if source.salvage { reading.salvage_file(&file.path) } else { Ok(file) }
    }

    /// For a command that makes a cluster or a snapshot of it: only a salvage may lack data. Prints the notes.
    pub fn open_whole(source: &Source, room: &Path) -> anyhow::Result<Self> {
        let file =
            Self::open(source, room, &Progress::default()).map_err(|it| source.explain(it))?;
        if let Some(loss) = file.losses.first().filter(|_| !source.salvage) {
            return Err(
                source.explain(Error::Incomplete(loss.clone(), source.named.display().to_string()))
            );
        }
        file.notes(source).iter().for_each(|note| crate::output::print_error(note));
        Ok(file)
    }

    fn of_copy(file: Reopenable) -> Self {
        Self { path: file.path().to_owned(), unpacked: Some(file), ..Self::default() }
    }

    /// What the user must know about the contents.
    pub fn notes(&self, source: &Source) -> Vec<String> {
        let fix = match self.is_ours {
            true => {
                "start and stop a copy of the directory with --force-new-cluster, and read that"
            }
            false => "use `snapshot export --salvage`",
        };
        let left_out = self
            .log
            .left_out()
            .map(|it| format!("{it}, which may hold acknowledged writes: to keep them, {fix}"));
        let effect = (!self.losses.is_empty()).then(|| {
            "so a key may be missing, have an old value, or be back from its deletion".to_owned()
        });
        let notes =
            self.log.added().into_iter().chain(left_out).chain(self.losses.clone()).chain(effect);
        self.remarks
            .iter()
            .cloned()
            .chain(self.warnings.iter().map(|warning| format!("warning: {warning}")))
            .chain(notes)
            .chain(self.unconfirmed.clone())
            .map(|note| format!("{}: {note}", source.named.display()))
            .collect()
    }

    /// Whether the database ends with a SHA-256. Fails if it is cut off, or no database.
    pub fn hash(&self) -> Result<Hash, Error> {
        Ok(Hash::of(&self.path)?)
    }

    /// Whether this is a copy, to which no member can write.
    pub fn is_unpacked(&self) -> bool {
        self.unpacked.is_some()
    }

    /// Rewrites a database that has no SHA-256.
    pub fn into_hashed(self, source: &Source, room: &Path) -> Result<Self, Error> {
        if self.hash()? == Hash::Check {
            return Ok(self);
        }
        let (stable, progress) = (self.into_stable(room)?, &Progress::default());
        directory::Reading { source, room, progress }
            .write(backup::rebuild::rebuild(&stable.path, None, progress)?, Vec::new())
    }

    /// Copies a database that a member may have open.
    pub fn into_stable(self, room: &Path) -> Result<Self, Error> {
        match self.is_unpacked() || self.hash()? == Hash::Check {
            true => Ok(self),
            false => directory::stable_copy(&self.path, room).map(Self::of_copy),
        }
    }
}
