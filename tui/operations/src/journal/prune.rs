//! Removes the oldest entries of the journal, with what they have saved. It runs under the lock.
//!
//! Invariant: each cluster has the limits twice, for single puts and for all other changes. So a loop
//! evicts neither the entries of another cluster, nor the undo of a deletion.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::time::Duration;

use super::{Journal, JournalEntry};

pub const ENTRIES_MOST: usize = 10_000;
const TEXT_BYTES_MOST: usize = 8 << 20;
pub const SAVED_BYTES_MOST: u64 = 4 << 30;
/// The limits are checked after so many bytes of entries, and after a saved file of this size.
const CHECKED_EVERY: u64 = 512 << 10;
/// A saved file without an entry is from a process that was killed.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

impl Journal {
    fn saved_bytes(&self, entry: &JournalEntry) -> u64 {
        self.saved_file(&entry.id).metadata().map_or(0, |file| file.len())
    }

    pub(super) fn is_pruning_due(
        &self,
        entry: &JournalEntry,
        line_bytes: u64,
        file_bytes: u64,
    ) -> bool {
        file_bytes % CHECKED_EVERY < line_bytes
            || entry.outcome.is_some() && self.saved_bytes(entry) > CHECKED_EVERY
    }

    pub(super) fn prune(&self, cluster: u64) -> io::Result<()> {
        let entries = self.entries(cluster)?;
        let (mut used, mut kept, mut old) = (HashMap::new(), Vec::new(), Vec::new());
        let mut undone_by_old = HashSet::new();
        for entry in entries.iter().rev() {
            let (count, text, saved) =
                used.entry((entry.origin().to_string(), entry.is_single_put)).or_insert((0, 0, 0));
            *count += 1;
            *text += entry.text.len() + entry.command.len();
            *saved += self.saved_bytes(entry);
            let is_over =
                *count > ENTRIES_MOST || *text > TEXT_BYTES_MOST || *saved > SAVED_BYTES_MOST;
            // Without its undo, an entry would be offered again.
            if is_over && *count > 1 || entry.undone && undone_by_old.contains(&entry.id) {
                undone_by_old.extend(&entry.undoes);
                old.push(entry);
            } else {
                kept.push(entry);
            }
        }
        if !old.is_empty() {
            let mut draft = BufWriter::new(tempfile::NamedTempFile::new_in(&self.directory)?);
            for entry in kept.iter().rev() {
                draft.write_all(b"\n")?;
                serde_json::to_writer(&mut draft, entry)?;
            }
            let draft = draft.into_inner()?;
            draft.as_file().sync_all()?;
            draft.persist(self.entries_file(cluster))?;
            File::open(&self.directory)?.sync_all()?;
        }
        for entry in old.iter().filter(|entry| entry.saved) {
            fs::remove_file(self.saved_file(&entry.id))?;
        }
        self.remove_abandoned()
    }

    fn remove_abandoned(&self) -> io::Result<()> {
        let (mut saved, mut clusters) = (HashSet::new(), Vec::new());
        for file in fs::read_dir(&self.directory)? {
            let file = file?;
            let is_old =
                || Some(file.metadata().ok()?.modified().ok()?.elapsed().ok()? > ABANDONED_AFTER);
            match file.file_name().to_str().and_then(|name| name.rsplit_once('.')) {
                Some((id, "saved")) if is_old() == Some(true) => drop(saved.insert(id.to_owned())),
                Some((cluster, "jsonl")) => clusters.extend(u64::from_str_radix(cluster, 16)),
                _ => {}
            }
        }
        while !saved.is_empty()
            && let Some(cluster) = clusters.pop()
        {
            // `entries` takes an unreadable file for an empty one.
            File::open(self.entries_file(cluster))?;
            for entry in self.entries(cluster)? {
                saved.remove(&entry.id);
            }
        }
        for path in saved.iter().map(|id| self.saved_file(id)) {
            if File::open(&path)?.try_lock().is_ok() {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}
