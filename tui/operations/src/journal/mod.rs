//! The journal on disk: a file of JSON lines for each cluster id, and the saved files of its edits.
//!
//! ```text
//! <state directory>/journal/
//!   <cluster id>.jsonl         entries of all clusters with this id; the last line of an entry counts
//!   <entry id>.saved           what the edit replaced
//!   <cluster id>.undo          held during an undo
//!   lock                       held while a file is written
//!   format                     the number of the format of all these files; 1 if it is missing
//! ```
//!
//! Invariant: in a journal of a later format, nothing is read, written or removed.

mod entry;
mod prune;

pub use entry::{EditOutcome, JournalEntry, KeySample};
use protocol::LaterFormat;
use std::collections::{HashMap, HashSet};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const FORMAT: u32 = 1;

#[derive(Clone, Debug)]
pub struct Journal {
    directory: PathBuf,
}

fn open_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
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

    /// Creates the directory.
    pub fn prepare(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        if !self.check_format()? {
            let mut options = OpenOptions::new();
            options.create(true).write(true).truncate(false).mode(0o600);
            options.open(self.format_file())?.write_all(format!("{FORMAT}\n").as_bytes())?;
        }
        Ok(())
    }

    /// Writes an entry to the disk. It replaces an earlier one with the same id.
    pub fn write(&self, cluster: u64, entry: &JournalEntry) -> io::Result<()> {
        self.check_format()?;
        let lock = self.directory.join("lock");
        let lock = open_private(&lock)?;
        lock.lock()?;
        let path = self.entries_file(cluster);
        let mut file = open_private(&path)?;
        // The line break comes first, because the last line may have been cut off.
        let mut line = vec![b'\n'];
        serde_json::to_writer(&mut line, entry)?;
        file.write_all(&line)?;
        file.sync_data()?;
        if self.is_pruning_due(entry, line.len() as u64, file.metadata()?.len()) {
            // The entry is written. What cannot be removed now is removed next time.
            let _ = self.prune(cluster);
        }
        Ok(())
    }

    pub fn undo_lock(&self, cluster: u64) -> io::Result<File> {
        self.prepare()?;
        open_private(&self.entries_file(cluster).with_extension("undo"))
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
        for number in 0..3 {
            fs::write(journal.saved_file(&number.to_string()), "").expect("written");
        }
        let results =
            [journal.prepare(), journal.write(7, &entry("1", None)), journal.entries(7).map(drop)];
        for result in results {
            let error = result.expect_err("refused");
            assert!(error.get_ref().is_some_and(|it| it.is::<LaterFormat>()), "{error}");
        }
        assert_eq!(fs::read_dir(&journal.directory).expect("read").count(), 4);
    }

    #[test]
    fn a_loop_of_puts_evicts_neither_a_deletion_nor_another_cluster() {
        use std::os::unix::fs::PermissionsExt as _;
        let (_directory, journal) = journal();
        let put = |id: &str, cluster: &str| JournalEntry {
            is_single_put: true,
            cluster: cluster.into(),
            ..entry(id, None)
        };
        let mut all = vec![
            put("other", "prod"),
            JournalEntry { is_single_put: false, ..put("deletion", "test") },
        ];
        all.extend((0..prune::ENTRIES_MOST + 5).map(|number| put(&number.to_string(), "test")));
        let lines: Vec<_> = all.iter().map(|entry| serde_json::to_string(entry).unwrap()).collect();
        fs::write(journal.entries_file(7), lines.join("\n")).unwrap();
        all[..8].iter().for_each(|entry| fs::write(journal.saved_file(&entry.id), "").unwrap());
        journal.prune(7).unwrap();
        let saved = journal.entries(7).unwrap().into_iter().filter(|entry| entry.saved);
        assert_eq!(saved.map(|entry| entry.id).collect::<Vec<_>>(), ["other", "deletion", "5"]);
        assert!(!journal.saved_file("4").exists());
        assert_eq!(journal.entries_file(7).metadata().unwrap().permissions().mode() & 0o077, 0);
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

        for number in 0..30 {
            let id = format!("{number:02}");
            // A sparse file.
            File::create(journal.saved_file(&id))
                .unwrap()
                .set_len(prune::SAVED_BYTES_MOST / 10)
                .unwrap();
            journal.write(7, &entry(&id, None)).expect("ok");
        }
        let entries = journal.entries(7).expect("read");
        assert!((4..12).contains(&entries.len()) && entries.iter().all(|entry| entry.saved));
        assert_eq!(entries.last().map(|entry| entry.id.as_str()), Some("29"));
        let saved = fs::read_dir(&journal.directory).expect("read");
        let saved = saved.filter(|it| it.as_ref().is_ok_and(|it| it.path().extension().is_some()));
        assert_eq!(saved.count(), entries.len() + 1, "and the file of entries");
    }
}
