//! The journal on disk: a file of JSON lines for each cluster id, and the saved files of its edits.
//!
//! ```text
//! <state directory>/journal/
//!   <cluster id>.jsonl         entries of all clusters with this id; the last line of an entry counts
//!   <entry id>.saved           what the edit replaced
//!   lock                       held while a file is written
//!   format                     the number of the format of all these files; 1 if it is missing
//! ```
//!
//! Invariant: in a journal of a later format, nothing is read, written or removed.

mod entry;

pub use entry::{EditOutcome, JournalEntry, KeySample};
use protocol::LaterFormat;
use std::collections::{HashMap, HashSet};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use text::order::Order as _;

const FORMAT: u32 = 1;
/// A longer file of entries loses the older half of them.
const JOURNAL_BYTES_MOST: u64 = 4 * 1024 * 1024;
/// The oldest saved files are removed above this size and number. The last one always stays.
const SAVED_BYTES_MOST: u64 = 4 * 1024 * 1024 * 1024;
const SAVED_MOST: usize = 2_000;

#[derive(Clone, Debug)]
pub struct Journal {
    directory: PathBuf,
}

impl Journal {
    /// The journal in this state directory. Creates nothing.
    pub fn new(state_directory: &Path) -> Self {
        Self { directory: state_directory.join("journal") }
    }

    pub fn saved_file(&self, id: &str) -> PathBuf {
        self.directory.join(format!("{id}.saved"))
    }

    fn entries_file(&self, cluster: u64) -> PathBuf {
        self.directory.join(format!("{cluster:016x}.jsonl"))
    }

    fn format_file(&self) -> PathBuf {
        self.directory.join("format")
    }

    /// Whether the journal names its format. A later one is an error that contains [`LaterFormat`].
    fn check_format(&self) -> io::Result<bool> {
        let file = self.format_file();
        let text = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text?,
        };
        // A crash may leave the file empty.
        if text.trim().is_empty() {
            return Ok(false);
        }
        let no_number = |_| io::Error::other(format!("{} has no number", file.display()));
        let format = text.trim().parse().map_err(no_number)?;
        LaterFormat::check(&self.directory, format, FORMAT).map_err(io::Error::other)?;
        Ok(true)
    }

    /// Creates the directory, and removes the oldest saved files if there are too many.
    pub fn prepare(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        if !self.check_format()? {
            let mut options = OpenOptions::new();
            options.create(true).write(true).truncate(false).mode(0o600);
            options.open(self.format_file())?.write_all(format!("{FORMAT}\n").as_bytes())?;
        }
        let mut files: Vec<(PathBuf, u64)> = fs::read_dir(&self.directory)?
            .filter_map(|entry| entry.ok())
            .filter(|entry| entry.path().extension().is_some_and(|it| it == "saved"))
            .filter_map(|entry| Some((entry.path(), entry.metadata().ok()?.len())))
            .collect();
        files.order();
        let mut size = 0;
        for (index, (path, length)) in files.into_iter().rev().enumerate() {
            size += length;
            if index > 0 && (size > SAVED_BYTES_MOST || index >= SAVED_MOST) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Writes an entry to the disk. It replaces an earlier one with the same id.
    pub fn write(&self, cluster: u64, entry: &JournalEntry) -> io::Result<()> {
        self.check_format()?;
        let lock = self.directory.join("lock");
        let lock = OpenOptions::new().create(true).append(true).mode(0o600).open(lock)?;
        lock.lock()?;
        let path = self.entries_file(cluster);
        let mut file = OpenOptions::new().create(true).append(true).mode(0o600).open(&path)?;
        // The line break comes first, because the last line may have been cut off.
        let mut line = vec![b'\n'];
        serde_json::to_writer(&mut line, entry)?;
        file.write_all(&line)?;
        file.sync_data()?;
        if file.metadata()?.len() > JOURNAL_BYTES_MOST {
            self.forget_older_half(cluster)?;
        }
        Ok(())
    }

    fn forget_older_half(&self, cluster: u64) -> io::Result<()> {
        let entries = self.entries(cluster)?;
        let (old, kept) = entries.split_at(entries.len() / 2);
        let path = self.entries_file(cluster);
        let draft = path.with_extension("tmp");
        let mut text = Vec::new();
        for entry in kept {
            text.push(b'\n');
            serde_json::to_writer(&mut text, entry)?;
        }
        let mut file = File::create(&draft)?;
        file.write_all(&text)?;
        file.sync_all()?;
        fs::rename(&draft, &path)?;
        for entry in old.iter().filter(|entry| entry.saved) {
            fs::remove_file(self.saved_file(&entry.id))?;
        }
        Ok(())
    }

    /// The entries of a cluster, oldest first. Lines that cannot be read are left out.
    pub fn entries(&self, cluster: u64) -> io::Result<Vec<JournalEntry>> {
        self.check_format()?;
        let text = fs::read(self.entries_file(cluster)).unwrap_or_default();
        let mut entries: Vec<JournalEntry> = Vec::new();
        let mut places: HashMap<String, usize> = HashMap::new();
        for line in text.split(|byte| *byte == b'\n') {
            let Ok(entry) = serde_json::from_slice::<JournalEntry>(line) else { continue };
            if entry.id.is_empty() {
                continue;
            }
            match places.get(&entry.id) {
                Some(place) => entries[*place] = entry,
                None => {
                    places.insert(entry.id.clone(), entries.len());
                    entries.push(entry);
                }
            }
        }
        let mut undone = HashSet::new();
        for entry in entries.iter_mut().rev() {
            entry.saved = entry.keys > 0 && self.saved_file(&entry.id).exists();
            entry.undone = undone.contains(&entry.id);
            let complete = entry.outcome.as_ref().is_some_and(|it| it.is_complete());
            if let (false, true, Some(id)) = (entry.undone, complete, &entry.undoes) {
                undone.insert(id.clone());
            }
        }
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edits::EditOutcome;

    fn entry(id: &str, undoes: Option<&str>) -> JournalEntry {
        let outcome = Some(EditOutcome { done: 1, total: 1, ..EditOutcome::default() });
        let undoes = undoes.map(str::to_owned);
        JournalEntry { id: id.into(), keys: 1, undoes, outcome, ..JournalEntry::default() }
    }

    fn journal() -> (tempfile::TempDir, Journal) {
        let directory = tempfile::tempdir().expect("a directory");
        let journal = Journal::new(directory.path());
        journal.prepare().expect("created");
        (directory, journal)
    }

    #[test]
    fn damaged_lines_are_left_out_and_the_last_line_of_an_entry_counts() {
        let (_directory, journal) = journal();
        journal.write(7, &JournalEntry { outcome: None, ..entry("1", None) }).expect("written");
        let mut file = OpenOptions::new().append(true).open(journal.entries_file(7)).expect("it");
        file.write_all(b"\n\xff{\n[]\n{\"id\":\"2\",\"unix").expect("written");
        journal.write(7, &entry("1", None)).expect("written");
        journal.write(8, &entry("9", None)).expect("written");
        assert_eq!(journal.entries(7).expect("read"), [entry("1", None)]);
        assert_eq!(journal.entries(9).expect("read"), []);
    }

    #[test]
    fn a_journal_of_a_later_format_is_refused_and_left_as_it_is() {
        let (_directory, journal) = journal();
        assert_eq!(fs::read_to_string(journal.format_file()).expect("a format"), "1\n");
        fs::write(journal.format_file(), "2\n").expect("written");
        for number in 0..=SAVED_MOST {
            fs::write(journal.saved_file(&number.to_string()), "").expect("written");
        }
        let results =
            [journal.prepare(), journal.write(7, &entry("1", None)), journal.entries(7).map(drop)];
        for result in results {
            let error = result.expect_err("refused");
            assert!(error.get_ref().is_some_and(|it| it.is::<LaterFormat>()), "{error}");
        }
        assert_eq!(fs::read_dir(&journal.directory).expect("read").count(), SAVED_MOST + 2);
    }

    #[test]
    fn an_undone_undo_undoes_nothing() {
        let (_directory, journal) = journal();
        let undone = |entries: &[(&str, Option<&str>)]| -> Vec<bool> {
            entries.iter().for_each(|(id, of)| journal.write(7, &entry(id, *of)).expect("written"));
            journal.entries(7).expect("read").iter().map(|entry| entry.undone).collect()
        };
        assert_eq!(undone(&[("1", None), ("2", None), ("3", Some("1"))]), [true, false, false]);
        assert_eq!(undone(&[("4", Some("3"))]), [false, false, true, false]);
    }

    #[test]
    fn a_long_journal_loses_old_entries_with_what_they_saved() {
        let (_directory, journal) = journal();
        let text = "x".repeat(JOURNAL_BYTES_MOST as usize / 10);
        for number in 0..30 {
            let id = format!("{number:02}");
            fs::write(journal.saved_file(&id), "").expect("written");
            journal.write(7, &JournalEntry { text: text.clone(), ..entry(&id, None) }).expect("ok");
        }
        let entries = journal.entries(7).expect("read");
        assert!((4..12).contains(&entries.len()) && entries.iter().all(|entry| entry.saved));
        assert_eq!(entries.last().map(|entry| entry.id.as_str()), Some("29"));
        let saved = fs::read_dir(&journal.directory).expect("read");
        let saved = saved.filter(|it| it.as_ref().is_ok_and(|it| it.path().extension().is_some()));
        assert_eq!(saved.count(), entries.len() + 1, "and the file of entries");
    }
}
