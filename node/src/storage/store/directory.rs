//! The directory layout of a store.
//!
//! | path | contents |
//! |---|---|
//! | `<dir>/<8 digits>/` | a generation: one sled database |
//! | `<dir>/CURRENT` | the number of the current generation, replaced by rename |
//! | `<dir>/CONDEMNED` | why the current generation is corrupt and must not be used again |
//! | `<dir>.bad-<n>/` | the last generation that was set aside, for analysis |
//! | `<dir>.outdated/` | a generation in format 1, until it is rebuilt |
//!
//! # Invariants
//! A generation becomes the current one by one rename after its files are complete. All others are
//! unused, and are removed at open. sled keeps absolute paths, so a generation in use is never
//! renamed, except to set it aside for good.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};

use super::StoreError;
use super::record_files::RecordFiles;
use crate::storage::disk::{self, File};
use crate::storage::files::blames_the_machine;

const CURRENT: &str = "CURRENT";
const CONDEMNED: &str = "CONDEMNED";

/// The directory of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoreDirectory {
    dir: PathBuf,
}

impl StoreDirectory {
    /// Creates the directory if it is missing.
    pub(super) fn open(dir: &Path) -> Result<Self, StoreError> {
        let directory = Self { dir: dir.to_path_buf() };
        disk::create_dir_all(dir).map_err(|error| directory.error("create", error))?;
        Ok(directory)
    }

    /// The number of the current generation; `None` if the directory is new, or names none.
    pub(super) fn current(&self) -> Result<Option<u64>, StoreError> {
        let bytes = match disk::read(&self.dir.join(CURRENT)) {
            Err(error) if blames_the_machine(&error) => return Err(self.error("read", error)),
            bytes => bytes.unwrap_or_default(),
        };
        let number = str::from_utf8(&bytes).ok().and_then(|it| it.strip_suffix('\n')?.parse().ok());
        Ok(number.filter(|number| disk::is_dir(&self.generation(*number))))
    }

    /// The only generation, if [`StoreDirectory::current`] names none. Its own checksums tell
    /// whether it is complete.
    pub(super) fn only_generation(&self) -> Result<Option<u64>, StoreError> {
        let numbers = self.generations().map_err(|error| self.error("list", error))?;
        Ok((numbers.len() == 1).then(|| numbers[0]))
    }

    /// The directory of a generation.
    pub(super) fn generation(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{number:08}"))
    }

    /// Creates a new, empty generation that is not the current one yet.
    pub(super) fn begin(&self) -> Result<u64, StoreError> {
        let numbers = self.generations().map_err(|error| self.error("list", error))?;
        let number = numbers.into_iter().max().unwrap_or(0) + 1;
        disk::create_dir_all(&self.generation(number))
            .map_err(|error| self.error("create", error))?;
        Ok(number)
    }

    /// Makes a generation the current one.
    pub(super) fn publish(&self, number: u64) -> Result<(), StoreError> {
        let result = (|| {
            let temporary = self.dir.join("CURRENT.new");
            remove_if_there(&temporary)?;
            let file = File::create_new(&temporary)?;
            file.write_all_at(format!("{number}\n").as_bytes(), 0)?;
            file.sync_all()?;
            disk::rename(&temporary, &self.dir.join(CURRENT))?;
            remove_if_there(&self.dir.join(CONDEMNED))?;
            disk::sync_directory(&self.dir)
        })();
        result.map_err(|error| self.error("publish a generation in", error))
    }

    /// Removes every generation except `keep`; returns how many were removed.
    pub(super) fn remove_all_except(&self, keep: Option<u64>) -> Result<usize, StoreError> {
        let result = self.generations().and_then(|mut numbers| {
            numbers.retain(|number| Some(*number) != keep);
            for number in &numbers {
                disk::remove_dir_all(&self.generation(*number))?;
            }
            Ok(numbers.len())
        });
        result.map_err(|error| self.error("remove old databases in", error))
    }

    /// Moves a damaged generation to `<dir>.bad-<n>`, and removes the one that was set aside
    /// before.
    pub(super) fn set_aside(&self, number: u64) -> Result<PathBuf, StoreError> {
        let result = (|| {
            let mut newest = 0;
            for (earlier, path) in self.bad_directories()? {
                newest = newest.max(earlier);
                disk::remove_dir_all(&path)?;
            }
            let aside = self.bad_directory(newest + 1);
            disk::rename(&self.generation(number), &aside)?;
            Ok(aside)
        })();
        result.map_err(|error| self.error("set aside a damaged database from", error))
    }

    /// Moves a generation in an earlier format out of the way. An earlier release can still read
    /// it, should the rebuild fail.
    pub(super) fn outdate(&self, number: u64) -> Result<(), StoreError> {
        let moved = self.remove_outdated();
        let moved = moved.and_then(|()| disk::rename(&self.generation(number), &self.outdated()));
        moved.map_err(|error| self.error("move an outdated database from", error))
    }

    /// Removes what a complete rebuild has made needless: an outdated generation, and those files of
    /// a damaged one that are `elsewhere`, too.
    pub(super) fn remove_leftovers(&self, elsewhere: &HashSet<u64>) -> Result<(), StoreError> {
        let failed = |error| self.error("remove old databases beside", error);
        self.remove_outdated().map_err(failed)?;
        for (_, path) in self.bad_directories().map_err(failed)? {
            let files = RecordFiles::of(&path);
            files.remove_all_except(&(&files.ids()? - elsewhere))?;
        }
        Ok(())
    }

    fn outdated(&self) -> PathBuf {
        self.dir.with_extension("outdated")
    }

    fn remove_outdated(&self) -> io::Result<()> {
        let path = self.outdated();
        if disk::exists(&path) { disk::remove_dir_all(&path) } else { Ok(()) }
    }

    /// Makes the next open set the current generation aside. Errors are ignored, because this is
    /// called after another failure.
    pub(super) fn mark_corrupt(&self, why: &str) {
        let file = File::create_new(&self.dir.join(CONDEMNED));
        let _ = file.and_then(|file| file.write_all_at(why.as_bytes(), 0));
    }

    /// Why the current generation is corrupt, if it is marked as such.
    pub(super) fn corruption(&self) -> Option<String> {
        let bytes = disk::read(&self.dir.join(CONDEMNED)).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn generations(&self) -> io::Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for path in disk::list(&self.dir)? {
            let number =
                path.file_name().and_then(|name| name.to_str()).filter(|name| name.len() == 8);
            numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
        }
        Ok(numbers)
    }

    fn bad_directories(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let stem = self.bad_stem();
        let mut found = Vec::new();
        let parent = match self.dir.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        for path in disk::list(parent)? {
            let number = path.file_name().and_then(|name| name.to_str()?.strip_prefix(&stem));
            if let Some(number) = number.and_then(|number| number.parse().ok()) {
                found.push((number, path));
            }
        }
        Ok(found)
    }

    fn bad_directory(&self, number: u64) -> PathBuf {
        self.dir.with_file_name(format!("{}{number}", self.bad_stem()))
    }

    fn bad_stem(&self) -> String {
        let name = self.dir.file_name().unwrap_or_default();
        format!("{}.bad-", name.to_string_lossy())
    }

    fn error(&self, action: &'static str, source: io::Error) -> StoreError {
        StoreError::io(action, &self.dir, source)
    }
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match disk::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
