//! The saved file of an edit: every change with the version that it replaces. It is on disk before
//! the first key is written, so that the edit can be undone even if the program is killed.
//!
//! A change is two of etcd's `KeyValue` messages, each after its length in four bytes: before and
//! after. The second one has no key for a deletion.

use super::key_change::KeyChange;
use prost::Message;
use proto::mvccpb::KeyValue;
use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// A longer message cannot have been written by this program.
const MESSAGE_MOST: usize = 1 << 30;

/// A file that is removed when this is dropped, unless it was kept.
#[derive(Debug)]
pub struct SavedFile {
    pub path: PathBuf,
    pub kept: bool,
    /// Locked while the edit is under way. The kernel releases it with the process.
    _lock: Option<File>,
}

impl SavedFile {
    pub fn new(path: PathBuf) -> Self {
        Self { path, kept: false, _lock: None }
    }
}

impl Drop for SavedFile {
    fn drop(&mut self) {
        if !self.kept {
            // Otherwise it is removed with the oldest files.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

pub struct Writer {
    out: BufWriter<File>,
    file: SavedFile,
    message: Vec<u8>,
}

impl Writer {
    pub fn create(path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        file.lock()?;
        let out = BufWriter::with_capacity(256 * 1024, file);
        Ok(Self { out, file: SavedFile::new(path), message: Vec::new() })
    }

    pub fn push(&mut self, change: &KeyChange) -> io::Result<()> {
        let deletion = KeyValue::default();
        for kv in [&change.before, change.after.as_ref().unwrap_or(&deletion)] {
            self.message.clear();
            kv.encode(&mut self.message).map_err(io::Error::other)?;
            self.out.write_all(&(self.message.len() as u32).to_le_bytes())?;
            self.out.write_all(&self.message)?;
        }
        Ok(())
    }

    /// Begins the file again. Returns what it had.
    pub fn restart(&mut self) -> io::Result<Reader> {
        self.out.flush()?;
        // A small buffer, because it is read in another order.
        let written = Reader { file: BufReader::new(File::open(&self.file.path)?), offset: 0 };
        std::fs::remove_file(&self.file.path)?;
        // The name belongs to the new file.
        self.file.kept = true;
        *self = Self::create(self.file.path.clone())?;
        Ok(written)
    }

    /// Writes everything to the disk.
    pub fn finish(self) -> io::Result<SavedFile> {
        let Self { out, mut file, .. } = self;
        let written = out.into_inner().map_err(io::IntoInnerError::into_error)?;
        written.sync_all()?;
        file._lock = Some(written);
        if let Some(directory) = file.path.parent() {
            File::open(directory)?.sync_all()?;
        }
        Ok(file)
    }
}

/// Replaces a file by one with the changes that `is_kept` accepts, given their positions.
pub fn retain(path: &Path, is_kept: impl Fn(usize, &KeyChange) -> bool) -> io::Result<()> {
    // With this ending, a draft that a crash has left is removed with the oldest files.
    let mut writer = Writer::create(path.with_extension("draft.saved"))?;
    for (index, change) in Reader::open(path)?.enumerate() {
        let change = change?;
        if is_kept(index, &change) {
            writer.push(&change)?;
        }
    }
    std::fs::rename(&writer.finish()?.path, path)
}

pub struct Reader {
    file: BufReader<File>,
    offset: u64,
}

impl Reader {
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { file: BufReader::with_capacity(256 * 1024, File::open(path)?), offset: 0 })
    }

    /// Opens the file of an edit that has ended. Fails with `WouldBlock` if it is under way.
    pub fn open_ended(path: &Path) -> io::Result<Self> {
        let reader = Self::open(path)?;
        reader.file.get_ref().try_lock_shared()?;
        Ok(reader)
    }

    /// Of the next change.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    pub fn read_at(&mut self, offset: u64) -> io::Result<KeyChange> {
        self.file.seek_relative(offset as i64 - self.offset as i64)?;
        self.offset = offset;
        self.next().unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))
    }

    /// The next message; `None` at the end.
    fn message(&mut self) -> io::Result<Option<KeyValue>> {
        let mut length = [0; 4];
        match self.file.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            read => read?,
        }
        let length = u32::from_le_bytes(length) as usize;
        if length > MESSAGE_MOST {
            return Err(io::Error::other("the saved file is damaged"));
        }
        let mut message = vec![0; length];
        self.file.read_exact(&mut message)?;
        self.offset += 4 + length as u64;
        KeyValue::decode(message.as_slice()).map(Some).map_err(io::Error::other)
    }
}

impl Iterator for Reader {
    type Item = io::Result<KeyChange>;

    fn next(&mut self) -> Option<Self::Item> {
        let before = match self.message() {
            Ok(before) => before?,
            Err(error) => return Some(Err(error)),
        };
        Some(match self.message() {
            Ok(Some(after)) => {
                let after = Some(after).filter(|after| !after.key.is_empty());
                Ok(KeyChange { before, after })
            }
            Ok(None) => Err(io::Error::other("the saved file is truncated")),
            Err(error) => Err(error),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edits::Content;

    #[test]
    fn changes_are_read_as_they_were_written_and_abandoned_files_are_removed() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("1.saved");
        let before = KeyValue {
            key: b"\0\xff".to_vec().into(),
            value: vec![7; 300_000].into(),
            mod_revision: 9,
            lease: -1,
            ..KeyValue::default()
        };
        let changes = [
            KeyChange::new(b"\0\xff", Some(before), None),
            KeyChange::new(b"b", None, Some(Content::default())),
        ];
        let write = || {
            let mut writer = Writer::create(path.clone()).expect("a file");
            changes.iter().for_each(|change| writer.push(change).expect("written"));
            writer
        };
        drop(write());
        assert!(!path.exists());
        let mut file = write().finish().expect("on disk");
        let open = Reader::open_ended(&path).map(|_| ()).expect_err("under way");
        assert_eq!(open.kind(), io::ErrorKind::WouldBlock);
        file.kept = true;
        drop(file);
        let read: io::Result<Vec<KeyChange>> = Reader::open_ended(&path).expect("a file").collect();
        assert_eq!(read.expect("whole"), changes);
        let cut = std::fs::read(&path).expect("read");
        std::fs::write(&path, &cut[..cut.len() - 1]).expect("written");
        assert!(Reader::open(&path).expect("a file").any(|change| change.is_err()));
    }
}
