//! Reads the versions of keys in a snapshot, and writes a snapshot with other versions.
//!
//! Invariant: rows are streamed, so memory does not grow with their number.

use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use prost::Message as _;
use proto::mvccpb::KeyValue;
use ring::digest::{Context, SHA256};

use super::export::Hashed;
use super::file::{Backup, Hash};
use super::{Error, Progress, buckets, rebuild};
use crate::state::apply::State;
use crate::state::mvcc::Revision;

/// One version of a key. That of a deletion has only the key.
pub struct Row {
    pub revision: i64,
    /// The position in its transaction.
    pub sub: i64,
    pub is_deletion: bool,
    pub pair: KeyValue,
}

impl Row {
    /// It only raises the revision, as with `etcdutl snapshot restore --bump-revision`.
    pub fn without_key(revision: i64) -> Self {
        Self { revision, sub: 0, is_deletion: false, pair: KeyValue::default() }
    }
}

pub type Sink<'a, E> = &'a mut dyn FnMut(Row) -> Result<(), E>;

/// Passes the rows of a snapshot to `sink` in order, and returns the revision of the last.
pub fn read<E: From<Error>>(path: &Path, progress: &Progress, sink: Sink<'_, E>) -> Result<i64, E> {
    let mut last = 1;
    for entry in
        Backup::open(path, Hash::Ignore, progress)?.reader().entries(buckets::KEY.as_bytes())
    {
        let (key, value) = entry.map_err(Error::from)?;
        let (revision, is_deletion) = buckets::parse_revision_key(&key)?;
        let pair = KeyValue::decode(bytes::Bytes::from(value)).map_err(|_| Error::Entry {
            bucket: buckets::KEY,
            why: "its value is not a key-value pair",
        })?;
        last = revision.main;
        if !pair.key.is_empty() {
            sink(Row { revision: last, sub: revision.sub, is_deletion, pair })?;
        }
    }
    Ok(last)
}

/// Writes a snapshot that has only the versions of some keys, and the revision of the whole.
pub fn excerpt<E: From<Error>>(
    path: &Path,
    is_wanted: &mut dyn FnMut(&KeyValue) -> Result<bool, E>,
    to: &File,
    progress: &Progress,
) -> Result<(), E> {
    Tables::read(path)?.write(to, |sink| {
        let mut written = 1;
        let last = read::<E>(path, progress, &mut |row| {
            if !is_wanted(&row.pair)? {
                return Ok(());
            }
            written = row.revision;
            sink(row)
        })?;
        if written < last { sink(Row::without_key(last)) } else { Ok(()) }
    })
}

/// Everything in a snapshot except its rows.
#[derive(Default)]
pub struct Tables(State);

impl Tables {
    pub fn read(path: &Path) -> Result<Self, Error> {
        let mut backup = Backup::open(path, Hash::Ignore, &Progress::default())?;
        buckets::state(&mut |bucket| backup.rows(bucket)).map(Self)
    }

    pub fn compacted(&self) -> i64 {
        self.0.kv.compacted()
    }

    pub fn set_compacted(&mut self, revision: i64) {
        self.0.kv.restore_marks(revision, revision);
    }

    /// Whether authentication is on, and the revision of users and roles.
    pub fn auth(&self) -> (bool, u64) {
        (self.0.auth.enabled(), self.0.auth.revision())
    }

    /// Returns whether the lease was missing.
    pub fn add_lease(&mut self, id: i64, ttl: i64) -> bool {
        self.0.leases.grant(id, ttl).is_ok()
    }

    /// Writes a snapshot with its SHA-256 to an empty file.
    pub fn write<E: From<Error>>(
        mut self,
        mut file: &File,
        rows: impl FnOnce(Sink<'_, E>) -> Result<(), E>,
    ) -> Result<(), E> {
        let failed = |error| Error::from(bbolt::Error::Io("write", error));
        file.seek(io::SeekFrom::Start(bbolt::Head::BYTES)).map_err(failed)?;
        let mut out = BufWriter::with_capacity(1 << 20, file);
        let mut writer = bbolt::Writer::new(&mut out as &mut dyn io::Write);
        let mut keys = writer.begin(buckets::KEY.as_bytes());
        rows(&mut |row| {
            let key = buckets::revision_key(Revision::new(row.revision, row.sub), row.is_deletion);
            Ok(keys.put(&key, &row.pair.encode_to_vec()).map_err(Error::from)?)
        })?;
        keys.finish().map_err(Error::from)?;
        let head = rebuild::finish(writer, &mut self.0)?;
        out.flush().and_then(|()| file.write_all_at(&head.pages, 0)).map_err(failed)?;
        let mut hashed = Hashed { out: &mut io::sink(), hash: Context::new(&SHA256) };
        file.rewind().and_then(|()| io::copy(&mut file, &mut hashed)).map_err(failed)?;
        Ok(file.write_all(hashed.hash.finish().as_ref()).map_err(failed)?)
    }
}
