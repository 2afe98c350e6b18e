//! Recovery: reads and verifies a log at startup.
//!
//! Everything is verified before anything is changed: the sequence of segments (names, numbers,
//! identity, chain of checksums), every record, and the order of entries. Only then is a torn tail,
//! if there is one, saved to a copy and overwritten with zeros. Finally the end of the log is
//! synced. A process that was killed may have left a record in the page cache that never became
//! durable, and from now on the member relies on it.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use text::order::Order as _;

use super::batch::{self, Item};
use super::record::{self, Chain, Kind, RecordError, is_zero};
use super::segment::{self, FullSegment, Header, Name, Segment};
use super::spans::{RecordAt, Spans, Written};
use super::state::LogState;
use super::tail::{self, Ending};
use super::{Identity, Recovered, SnapshotMarker, WalError, WalOptions};
use crate::storage::disk::{self, File};

/// Size of one read.
const PIECE_BYTES: usize = 256 << 10;

/// The result of recovery, from which the writer continues.
pub(super) struct Resume {
    pub identity: Identity,
    pub active: Segment,
    pub full: VecDeque<FullSegment>,
    pub state: LogState,
    pub spans: Spans,
    pub bytes_since_snapshot: u64,
}

/// The segments in `dir`, oldest first.
pub(super) fn list(dir: &Path) -> Result<Vec<(Name, PathBuf)>, WalError> {
    let mut segments = Vec::new();
    for path in file_paths(dir)? {
        let Some(file_name) = path.file_name().and_then(|name| name.to_str()) else { continue };
        if !file_name.ends_with(".wal") {
            continue;
        }
        let name = Name::parse(file_name).ok_or_else(|| {
            WalError::corrupt(&path, 0, "the file name is not a valid segment name")
        })?;
        segments.push((name, path));
    }
    segments.order_by_key(|(name, _)| name.sequence);
    Ok(segments)
}

/// Whether a segment in `dir` begins like one of ours. Those of etcd have the same names.
pub(crate) fn is_ours(dir: &Path) -> bool {
    list(dir).unwrap_or_default().iter().any(|(_, path)| {
        let mut start = [0; segment::MAGIC.len()];
        let read =
            std::fs::File::open(path).and_then(|mut it| io::Read::read_exact(&mut it, &mut start));
        read.is_ok() && start == *segment::MAGIC
    })
}

/// Removes unfinished segments that a crash has left.
pub(super) fn remove_temporary_files(dir: &Path) -> Result<(), WalError> {
    for path in file_paths(dir)? {
        if path.extension().is_some_and(|extension| extension == "tmp") {
            disk::remove_file(&path).map_err(WalError::io("remove", &path))?;
        }
    }
    Ok(())
}

fn file_paths(dir: &Path) -> Result<Vec<PathBuf>, WalError> {
    match disk::list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        paths => paths.map_err(WalError::io("list directory", dir)),
    }
}

/// Reads the whole log, and makes it ready for appending.
pub(super) fn recover(dir: &Path, options: WalOptions) -> Result<(Resume, Recovered), WalError> {
    let mut replay = Replay::new();
    let Verified { full, name, path, bytes, offset, torn } = verify(dir, &mut replay)?;
    remove_temporary_files(dir)?;
    let repaired = match torn {
        None => None,
        Some(why) => Some(cut_tail(dir, name, &path, &bytes, offset, why, options)?),
    };
    let active = reopen(dir, name, path, offset, replay.chain, options)?;
    replay.finish(active, full, repaired).ok_or_else(|| WalError::Missing { dir: dir.to_owned() })
}

/// Reads the log and changes nothing: what it holds before the first error, and that error.
/// `repaired` is set if it has a torn tail.
pub(crate) fn inspect(dir: &Path) -> (Option<Recovered>, Option<WalError>) {
    let mut replay = Replay::new();
    match verify(dir, &mut replay) {
        Ok(verified) => (replay.recovered(verified.torn.map(str::to_owned)), None),
        Err(error) => (replay.recovered(None), Some(error)),
    }
}

/// The earlier segments of a whole log, and its last one.
struct Verified {
    full: VecDeque<FullSegment>,
    name: Name,
    path: PathBuf,
    bytes: Vec<u8>,
    /// Where its valid records end.
    offset: usize,
    torn: Option<&'static str>,
}

/// Reads the whole log, with memory for one segment.
fn verify(dir: &Path, replay: &mut Replay) -> Result<Verified, WalError> {
    let mut names = list(dir)?;
    let Some((last_name, last_path)) = names.pop() else {
        return Err(WalError::Missing { dir: dir.to_owned() });
    };
    let mut bytes = Vec::new();
    let mut full = VecDeque::new();
    for (name, path) in names {
        bytes = read(&path, bytes)?;
        let (offset, error) = replay.segment(name, &path, &bytes)?;
        if let Ending::Corrupt(why) | Ending::Torn(why) =
            tail::classify_end_of_full_segment(&bytes, offset, error)
        {
            return Err(WalError::corrupt(&path, offset, why));
        }
        full.push_back(FullSegment { path, name, used: offset as u64 });
    }

    let bytes = read(&last_path, bytes)?;
    let (offset, error) = replay.segment(last_name, &last_path, &bytes)?;
    let torn = match tail::classify_end(&bytes, offset, replay.chain, error) {
        Ending::Clean => None,
        Ending::Torn(why) => Some(why),
        Ending::Corrupt(why) => return Err(WalError::corrupt(&last_path, offset, why)),
    };
    Ok(Verified { full, name: last_name, path: last_path, bytes, offset, torn })
}

/// State while reading the log.
struct Replay {
    identity: Option<Identity>,
    /// Sequence number of the last segment that was read.
    sequence: u64,
    chain: Chain,
    state: LogState,
    spans: Spans,
    markers: Vec<SnapshotMarker>,
    bytes_since_snapshot: u64,
}

impl Replay {
    fn new() -> Self {
        Self {
            identity: None,
            sequence: 0,
            chain: Chain { epoch: 0, previous: 0 },
            state: LogState::default(),
            spans: Spans::default(),
            markers: Vec::new(),
            bytes_since_snapshot: 0,
        }
    }

    /// Reads one segment up to the end of its valid records.
    fn segment(
        &mut self,
        name: Name,
        path: &Path,
        bytes: &[u8],
    ) -> Result<(usize, RecordError), WalError> {
        let (header, mut offset, chain) = segment::read_header(bytes, path)?;
        self.check_continuity(name, path, header)?;
        self.chain = chain;
        loop {
            let framed = match record::parse(bytes, offset, self.chain) {
                Ok(framed) => framed,
                Err(error) => return Ok((offset, error)),
            };
            let bad = |why: String| WalError::corrupt(path, offset, why);
            if framed.kind != Kind::Batch {
                return Err(bad("there is a second segment header between the records".into()));
            }
            let items = batch::decode(framed.payload)
                .map_err(|error| bad(format!("the record cannot be decoded: {error}")))?;
            let (mut has_marker, mut written) = (false, Written::default());
            for item in items {
                has_marker |= matches!(item, Item::Snapshot { .. });
                self.apply(item, &mut written).map_err(bad)?;
            }
            let range = offset..framed.end;
            self.spans.add(written, RecordAt { segment: name, range, chain: self.chain });
            let record_bytes = (framed.end - offset) as u64;
            let since = &mut self.bytes_since_snapshot;
            *since = if has_marker { 0 } else { *since + record_bytes };
            self.chain = framed.chain;
            offset = framed.end;
        }
    }

    /// Checks that a segment continues where the previous one ended.
    fn check_continuity(
        &mut self,
        name: Name,
        path: &Path,
        header: Header,
    ) -> Result<(), WalError> {
        let bad = |why: String| Err(WalError::corrupt(path, segment::PREAMBLE_BYTES, why));
        if header.name != name {
            return bad(format!("its header belongs to {}", header.name.file_name()));
        }
        let Some(expected) = self.identity else {
            self.identity = Some(header.identity);
            self.sequence = name.sequence;
            self.markers.extend(header.marker.clone());
            let state = LogState::resumed(name.first_index, header.hard_state, header.marker);
            self.state = state;
            return Ok(());
        };
        if header.identity != expected {
            return Err(WalError::WrongIdentity {
                file: path.to_owned(),
                expected: Box::new(expected),
                found: Box::new(header.identity),
            });
        }
        if name.sequence != self.sequence + 1 {
            return bad(format!("segment {} before it is missing", name.sequence - 1));
        }
        if header.previous != self.chain.previous {
            return bad("it does not continue the segment before it".into());
        }
        let agrees = name.first_index == self.state.last() + 1
            && header.hard_state == self.state.hard_state
            && header.marker.as_ref() == self.state.marker.as_deref();
        if !agrees {
            return bad("its header contradicts the segments before it".into());
        }
        self.sequence = name.sequence;
        Ok(())
    }

    fn apply(&mut self, item: Item<'_>, written: &mut Written) -> Result<(), String> {
        match item {
            Item::HardState(hard_state) => self.state.hard_state = hard_state,
            Item::Entries { first, entries } => {
                if !self.state.accepts(first) {
                    let (last, snapshot) = (self.state.last(), self.state.snapshot_index());
                    return Err(format!(
                        "an entry with index {first} follows entry {last} and snapshot {snapshot}"
                    ));
                }
                written.entries(first, self.state.last());
                self.state.extend(first, entries.iter().map(|entry| entry.term));
            }
            Item::Snapshot { marker, installed } => {
                if installed {
                    written.install();
                }
                self.markers.push(marker.clone());
                self.state.note_snapshot(marker, installed);
            }
        }
        Ok(())
    }

    /// `None` if no segment was read.
    fn recovered(&self, repaired: Option<String>) -> Option<Recovered> {
        Some(Recovered {
            identity: self.identity?,
            hard_state: self.state.hard_state.clone(),
            terms: self.state.terms(),
            first_index: self.state.base() + 1,
            last_index: self.state.last(),
            markers: self.markers.clone(),
            repaired,
        })
    }

    fn finish(
        self,
        active: Segment,
        full: VecDeque<FullSegment>,
        repaired: Option<String>,
    ) -> Option<(Resume, Recovered)> {
        let recovered = self.recovered(repaired)?;
        let identity = recovered.identity;
        let Self { state, spans, bytes_since_snapshot, .. } = self;
        let resume = Resume { identity, active, full, state, spans, bytes_since_snapshot };
        Some((resume, recovered))
    }
}

/// Reads the whole file, into the buffer `previous` if that has the right size.
fn read(path: &Path, mut previous: Vec<u8>) -> Result<Vec<u8>, WalError> {
    let io = || WalError::io("read", path);
    let file = File::open(path).map_err(io())?;
    let length = file.size().map_err(io())?;
    if previous.len() as u64 == length {
        file.read_exact_at(&mut previous, 0).map_err(io())?;
        return Ok(previous);
    }
    drop(previous);
    // Most of a new segment is zeros, which take no memory as long as they are not copied.
    let mut bytes = vec![0; usize::try_from(length).unwrap_or(usize::MAX)];
    let mut piece = vec![0; PIECE_BYTES.min(bytes.len())];
    let mut offset = 0;
    while offset < bytes.len() {
        let wanted = piece.len().min(bytes.len() - offset);
        file.read_exact_at(&mut piece[..wanted], offset as u64).map_err(io())?;
        if !is_zero(&piece[..wanted]) {
            bytes[offset..offset + wanted].copy_from_slice(&piece[..wanted]);
        }
        offset += wanted;
    }
    Ok(bytes)
}

/// Saves a copy of a torn record and overwrites it with zeros.
fn cut_tail(
    dir: &Path,
    name: Name,
    path: &Path,
    bytes: &[u8],
    offset: usize,
    why: &str,
    options: WalOptions,
) -> Result<String, WalError> {
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(offset, |last| last + 1);
    let torn = &bytes[offset..end.max(offset)];
    let copy = segment::save_damaged_copy(dir, name, torn, options)?;
    let file = File::open_rw(path).map_err(WalError::io("open", path))?;
    file.write_all_at(&vec![0; torn.len()], offset as u64)
        .map_err(WalError::io("write to", path))?;
    if !options.unsafe_no_fsync {
        file.sync_data().map_err(WalError::io("sync", path))?;
    }
    Ok(format!(
        "{} ends in a record torn by a crash: at offset {offset}, the last record {why}; its {} \
         bytes were cut off and kept as {}",
        path.display(),
        torn.len(),
        copy.display()
    ))
}

/// Opens the last segment for appending, and makes sure that the data read from it is durable.
fn reopen(
    dir: &Path,
    name: Name,
    path: PathBuf,
    offset: usize,
    chain: Chain,
    options: WalOptions,
) -> Result<Segment, WalError> {
    let file = File::open_rw(&path).map_err(WalError::io("open", &path))?;
    let mut bytes = file.size().map_err(WalError::io("look at", &path))?;
    let nominal = options.segment_bytes.max(offset as u64);
    if bytes < nominal {
        file.set_len(nominal).map_err(WalError::io("enlarge", &path))?;
        bytes = nominal;
    }
    if !options.unsafe_no_fsync {
        file.sync_all().map_err(WalError::io("sync", &path))?;
    }
    segment::sync_directory(dir, options)?;
    let segment = Segment { file, path, name, offset, bytes, chain };
    segment.note_synced(options)?;
    Ok(segment)
}
