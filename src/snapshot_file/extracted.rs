//! A data directory from an archive: a temporary directory of links to temporary files.
//!
//! Invariant: whatever an archive calls its files, only links below that directory are created.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, symlink};
use std::path::Path;

use node::doctor::SegmentName;
use os::Reopenable;

use super::Error;
use super::archive::Contents;

/// Each file stays open.
const FILES_MAX: usize = 500;
const DATABASE: &str = "snap/db";

pub struct Extracted {
    root: tempfile::TempDir,
    /// By their paths below `member`, with their names in the archive.
    files: BTreeMap<String, (String, Reopenable)>,
}

/// The path below `member` of a file that belongs to a member. A log may lie anywhere.
fn place(name: &str) -> Option<String> {
    let parts: Vec<&str> = name.split('/').collect();
    let at = parts.iter().rposition(|it| ["snap", "wal", "state"].contains(it));
    let below = at
        .map(|at| &parts[at..])
        .filter(|it| it.len() > 1 && !it.iter().any(|part| ["", ".", ".."].contains(part)));
    let is_in_member = at.is_some_and(|at| parts[..at].last() == Some(&"member"));
    match (*parts.last()?, below) {
        (file, _) if SegmentName::parse(file).is_some() => Some(format!("wal/{file}")),
        (file, _) if file.ends_with(".tmp") => None,
        (file, Some(below))
            if is_in_member
                || below == ["snap", "db"]
                || file.ends_with(".snap") && file.len() == 38 =>
        {
            Some(below.join("/"))
        }
        _ => None,
    }
}

pub fn is_of_member(name: &str) -> bool {
    place(name).is_some()
}

impl Extracted {
    pub fn new(room: &Path) -> io::Result<Self> {
        let root = tempfile::Builder::new()
            .prefix("etcd-tui-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(room)?;
        Ok(Self { root, files: BTreeMap::new() })
    }

    pub fn path(&self) -> &Path {
        self.root.path()
    }

    pub fn has_database(&self) -> bool {
        self.files.contains_key(DATABASE)
    }

    pub fn add(&mut self, name: &str, file: Reopenable) -> Result<(), Error> {
        let Some(place) = place(name) else { return Ok(()) };
        if let Some((first, _)) = self.files.get(&place) {
            return Err(Error::Several(first.clone(), name.to_owned()));
        }
        if self.files.len() == FILES_MAX {
            return Err(Error::Other(
                "an archive of more than 500 files of a member: extract it first",
            ));
        }
        let link = self.path().join("member").join(&place);
        let created = link
            .parent()
            .map_or(Ok(()), |it| DirBuilder::new().recursive(true).mode(0o700).create(it));
        created
            .and_then(|()| symlink(file.path(), &link))
            .map_err(|cause| Error::Write { directory: self.path().to_owned(), cause })?;
        self.files.insert(place, (name.to_owned(), file));
        Ok(())
    }

    /// Adds a hard link. The snapshots of our member share files with its store.
    pub fn link(&mut self, name: &str, target: &str) -> Result<(), Error> {
        let file =
            self.files.values().find(|(known, _)| known == target).map(|(_, file)| file.clone());
        file.map_or(Ok(()), |file| self.add(name, file))
    }

    /// A database without a log counts as a file.
    pub fn into_contents(mut self) -> Contents {
        let has_log = self.files.keys().any(|place| !place.starts_with("snap/"));
        match (!has_log).then(|| self.files.remove(DATABASE)).flatten() {
            Some((_, file)) => Contents::Database(file),
            None => Contents::Directory(self),
        }
    }
}
