//! Turns records in the order of revisions into keys in the order of their names.
//!
//! Invariant: memory holds a bounded number of keys. The others wait in temporary files, each of them
//! sorted and older than the next. The versions of a key are added up early, so a hot key is one entry.

use super::found::Usage;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fs::{DirBuilder, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// What an entry of the map takes besides its key.
const ENTRY_BYTES: usize = 128;

type Run = Box<dyn Iterator<Item = io::Result<(Vec<u8>, Usage)>>>;

pub struct Sorter {
    directory: PathBuf,
    bytes_max: usize,
    bytes: usize,
    keys: BTreeMap<Vec<u8>, Usage>,
    runs: Vec<Run>,
}

/// A file without a name. The state directory of a new user does not exist yet.
pub fn temporary_file(directory: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    tempfile::tempfile_in(directory)
}

/// Takes later versions of the same key, which make the present one history.
fn follow(earlier: &mut Usage, later: &Usage) {
    earlier.old_versions += std::mem::take(&mut earlier.keys);
    earlier.history_bytes += std::mem::take(&mut earlier.bytes);
    earlier.add(later);
}

impl Sorter {
    pub fn new(directory: PathBuf, bytes_max: usize) -> Self {
        Self { directory, bytes_max, bytes: 0, keys: BTreeMap::new(), runs: Vec::new() }
    }

    /// Takes the next record: a version, or the mark of a deletion.
    pub fn add(&mut self, key: &[u8], bytes: u64, is_deletion: bool) -> io::Result<()> {
        let record = match is_deletion {
            true => Usage { old_versions: 1, history_bytes: bytes, ..Usage::default() },
            false => Usage { keys: 1, bytes, ..Usage::default() },
        };
        let usage = self.keys.entry(key.to_vec()).or_insert_with(|| {
            self.bytes += key.len() + ENTRY_BYTES;
            Usage::default()
        });
        follow(usage, &record);
        if self.bytes >= self.bytes_max { self.spill() } else { Ok(()) }
    }

    fn spill(&mut self) -> io::Result<()> {
        let mut file = BufWriter::new(temporary_file(&self.directory)?);
        for (key, it) in std::mem::take(&mut self.keys) {
            let numbers = [key.len() as u64, it.keys, it.bytes, it.old_versions, it.history_bytes];
            file.write_all(numbers.map(u64::to_le_bytes).as_flattened())?;
            file.write_all(&key)?;
        }
        let mut file = file.into_inner()?;
        file.rewind()?;
        let mut file = BufReader::new(file);
        self.runs.push(Box::new(std::iter::from_fn(move || read(&mut file).transpose())));
        self.bytes = 0;
        Ok(())
    }

    /// Passes each key to `give`, in order.
    pub fn finish(self, mut give: impl FnMut(&[u8], Usage) -> io::Result<()>) -> io::Result<()> {
        let mut runs = self.runs;
        runs.push(Box::new(self.keys.into_iter().map(Ok)));
        // The next key of each run. Of equal keys the older run comes first.
        let mut heads = BinaryHeap::new();
        let mut usages = vec![Usage::default(); runs.len()];
        let mut unread: Vec<usize> = (0..runs.len()).collect();
        loop {
            for run in unread.drain(..) {
                if let Some((key, usage)) = runs[run].next().transpose()? {
                    usages[run] = usage;
                    heads.push(Reverse((key, run)));
                }
            }
            let Some(Reverse((key, run))) = heads.pop() else { return Ok(()) };
            let mut usage = usages[run];
            unread.push(run);
            while heads.peek().is_some_and(|Reverse((next, _))| *next == key)
                && let Some(Reverse((_, run))) = heads.pop()
            {
                follow(&mut usage, &usages[run]);
                unread.push(run);
            }
            give(&key, usage)?;
        }
    }
}

fn read(file: &mut BufReader<File>) -> io::Result<Option<(Vec<u8>, Usage)>> {
    if file.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut numbers = [[0; 8]; 5];
    file.read_exact(numbers.as_flattened_mut())?;
    let [length, keys, bytes, old_versions, history_bytes] = numbers.map(u64::from_le_bytes);
    let mut key = vec![0; length as usize];
    file.read_exact(&mut key)?;
    Ok(Some((key, Usage { keys, bytes, old_versions, history_bytes })))
}
