//! The directory layout of a store.
//!
//! | path | contents |
//! |---|---|
//! | `<dir>/<8 digits>/` | a generation: one sled database |
//! | `<dir>/CURRENT` | the number of the current generation, replaced by rename |
//! | `<dir>/STARTING` | one byte for each startup that did not finish loading |
//! | `<dir>/CONDEMNED` | why the current generation is corrupt and must not be used again |
//! | `<dir>.bad-<n>/` | the last generation that was set aside, for analysis |
//!
//! # Invariants
//! A generation becomes the current one by one rename after its files are complete. All others are
//! unused, and are removed at open. sled keeps absolute paths, so a generation in use is never
//! renamed, except to set it aside for good.
//!
//! `STARTING` exists because release builds abort on a panic: a database that crashes the process
//! while it is loaded would crash every later startup too. After [`FAILED_STARTS_MAX`] such
//! startups it is set aside, like one that returns an error.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::StoreError;

const CURRENT: &str = "CURRENT";
const STARTING: &str = "STARTING";
const CONDEMNED: &str = "CONDEMNED";

/// Startups that may end while loading before the database is considered damaged. A single one may
/// be due to a `kill`.
const FAILED_STARTS_MAX: u64 = 2;

/// The directory of a store.
#[derive(Clone, Debug)]
pub(super) struct StoreDirectory {
    dir: PathBuf,
}

impl StoreDirectory {
    /// Creates the directory if it is missing.
    pub(super) fn open(dir: &Path) -> Result<Self, StoreError> {
        let directory = Self { dir: dir.to_path_buf() };
        fs::create_dir_all(dir).map_err(|error| directory.error("create", error))?;
        Ok(directory)
    }

    /// The number of the current generation; `None` if the directory is new or unreadable.
    pub(super) fn current(&self) -> Option<u64> {
        let text = fs::read_to_string(self.dir.join(CURRENT)).ok()?;
        let number = text.strip_suffix('\n')?.parse().ok()?;
        self.generation(number).is_dir().then_some(number)
    }

    /// The directory of a generation.
    pub(super) fn generation(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{number:08}"))
    }

    /// Creates a new, empty generation that is not the current one yet.
    pub(super) fn begin(&self) -> Result<u64, StoreError> {
        let numbers = self.generations().map_err(|error| self.error("list", error))?;
        let number = numbers.into_iter().max().unwrap_or(0) + 1;
        fs::create_dir(self.generation(number)).map_err(|error| self.error("create", error))?;
        Ok(number)
    }

    /// Makes a generation the current one.
    pub(super) fn publish(&self, number: u64) -> Result<(), StoreError> {
        let result = (|| {
            let temporary = self.dir.join("CURRENT.new");
            let mut file = File::create(&temporary)?;
            writeln!(file, "{number}")?;
            file.sync_all()?;
            fs::rename(&temporary, self.dir.join(CURRENT))?;
            remove_if_there(&self.dir.join(CONDEMNED))?;
            File::open(&self.dir)?.sync_all()
        })();
        result.map_err(|error| self.error("publish a generation in", error))
    }

    /// Removes every generation except `keep`; returns how many were removed.
    pub(super) fn remove_all_except(&self, keep: Option<u64>) -> Result<usize, StoreError> {
        let result = self.generations().and_then(|mut numbers| {
            numbers.retain(|number| Some(*number) != keep);
            for number in &numbers {
                fs::remove_dir_all(self.generation(*number))?;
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
                fs::remove_dir_all(path)?;
            }
            let aside = self.bad_directory(newest + 1);
            fs::rename(self.generation(number), &aside)?;
            Ok(aside)
        })();
        result.map_err(|error| self.error("set aside a damaged database from", error))
    }

    /// Records that a startup begins to load; returns how many earlier ones did not finish.
    pub(super) fn begin_loading(&self) -> Result<u64, StoreError> {
        let path = self.dir.join(STARTING);
        let before = fs::metadata(&path).map_or(0, |metadata| metadata.len());
        let result = OpenOptions::new().create(true).append(true).open(path);
        result
            .and_then(|mut file| file.write_all(b"."))
            .map_err(|error| self.error("note a start in", error))?;
        Ok(before)
    }

    /// Whether the database has to be set aside after so many unfinished startups.
    pub(super) fn too_many_failed_starts(before: u64) -> bool {
        before >= FAILED_STARTS_MAX
    }

    /// Records that loading has finished.
    pub(super) fn loading_finished(&self) -> Result<(), StoreError> {
        remove_if_there(&self.dir.join(STARTING))
            .map_err(|error| self.error("remove a file in", error))
    }

    /// Makes the next open set the current generation aside. Errors are ignored, because this is
    /// called after another failure.
    pub(super) fn mark_corrupt(&self, why: &str) {
        let _ = fs::write(self.dir.join(CONDEMNED), why);
    }

    /// Why the current generation is corrupt, if it is marked as such.
    pub(super) fn corruption(&self) -> Option<String> {
        let bytes = fs::read(self.dir.join(CONDEMNED)).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn generations(&self) -> io::Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name();
            let number = name.to_str().filter(|name| name.len() == 8);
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
        for entry in fs::read_dir(parent)? {
            let entry = entry?;
            let name = entry.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix(&stem));
            if let Some(number) = number.and_then(|number| number.parse().ok()) {
                found.push((number, entry.path()));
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
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
