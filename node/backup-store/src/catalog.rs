//! Lists the files of a store, and reads them with their checksums.
//!
//! Invariant: files are numbered without holes, so a missing one is noticed and named.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek as _, Write};
use std::path::Path;

use node::backup::progress::{Counted, Progress};
use os::Reopenable;
use ring::digest::{Context, SHA256};

use crate::encryption::Keys;
use crate::format::{
    self, Block, ChangesName, FORMAT, Flaw, Index, NUMBER_MAX, ROOT, Root, Snapshot,
};
use crate::storage::{self, Storage};
use crate::{Error, Result};

const ATTEMPTS: usize = 4;

pub struct Store {
    pub(crate) storage: Box<dyn Storage>,
    pub(crate) keys: Keys,
}

#[derive(Default)]
pub struct Catalog {
    /// With the highest numbers that exist.
    pub root: Root,
    pub sizes: BTreeMap<String, u64>,
    pub snapshots: Vec<Snapshot>,
    /// In order, without those that a merged file replaces.
    pub changes: Vec<ChangesName>,
    /// Of the JSON files.
    pub problems: Vec<String>,
    /// Whether it was copied while the backup went on, and lacks the newest files of the original.
    pub is_earlier_copy: bool,
}

/// Returns the size and the SHA-256.
pub fn copy_hashed(from: &mut dyn Read, to: &mut dyn Write) -> io::Result<(u64, String)> {
    let (mut hash, mut buffer, mut bytes) = (Context::new(&SHA256), vec![0; 1 << 16], 0);
    while let count @ 1.. = from.read(&mut buffer)? {
        hash.update(&buffer[..count]);
        to.write_all(&buffer[..count])?;
        bytes += count as u64;
    }
    Ok((bytes, hash.finish().as_ref().iter().map(|it| format!("{it:02x}")).collect()))
}

/// Notes damage, and fails for any other error.
pub fn noting<T>(problems: &mut Vec<String>, outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.is_damage() => {
            problems.extend(Some(error.to_string()).filter(|it| !problems.contains(it)));
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}

/// A copy has the files that were listed when it began, and a later `store.json`. Makes that fit them,
/// and returns whether it named newer ones.
fn shorten(root: &mut Root, sizes: &BTreeMap<String, u64>, changes: &[ChangesName]) -> bool {
    let (named, was_following) =
        ((root.last_snapshot, root.last_changes), root.snapshot_every_ms.is_some());
    let files = sizes.keys().filter(|name| !was_following || name.ends_with(".json"));
    if let Some(last) = files.filter_map(|name| Snapshot::number_in(name)).max() {
        root.last_snapshot = root.last_snapshot.min(last);
        root.first_snapshot = root.first_snapshot.min(last);
    }
    if was_following {
        root.last_changes = root.last_changes.min(changes.last().map_or(0, |file| file.last));
    }
    named != (root.last_snapshot, root.last_changes)
}

impl Store {
    /// For reading, with the file of a private key.
    pub fn open(place: &Path, identity: Option<&Path>) -> Result<Self> {
        Ok(Self {
            storage: storage::open(place)?,
            keys: identity.map(Keys::for_reading).transpose()?.unwrap_or_default(),
        })
    }

    fn json<T: serde::de::DeserializeOwned>(&self, name: &str) -> Result<T> {
        format::decode_json(&mut self.storage.get(name)?).map_err(Error::of_file(name))
    }

    pub(crate) fn catalog(&self) -> Result<Catalog> {
        let mut problems = Vec::new();
        let mut root: Root = noting(&mut problems, self.json(ROOT))?.unwrap_or_default();
        if root.format > FORMAT {
            return Err(Error::LaterFormat(root.format));
        }
        let mut sizes = self.storage.list()?;
        // A listing during a merge can miss both the old files and the new one.
        sizes.extend(self.storage.list()?);
        let mut changes: Vec<_> = sizes.keys().filter_map(|it| ChangesName::parse(it)).collect();
        // A late upload of a former writer has the number of another file. The one that reaches further
        // leaves no gap.
        changes.sort_by_key(|it| (it.first, Reverse((it.last, it.timeline, it.revision))));
        changes.dedup_by(|later, kept| later.last <= kept.last);
        let is_copy = ![0, self.storage.place_id()].contains(&root.written_in);
        let is_earlier_copy = is_copy && shorten(&mut root, &sizes, &changes);
        root.last_changes =
            changes.iter().map(|it| it.last).fold(root.last_changes.min(NUMBER_MAX), u64::max);
        let described = sizes.keys().filter(|it| it.ends_with(".json"));
        let mut numbers: BTreeSet<u64> =
            described.filter_map(|it| Snapshot::number_in(it)).collect();
        root.last_snapshot =
            numbers.iter().copied().fold(root.last_snapshot.min(NUMBER_MAX), u64::max);
        if root.first_snapshot == 0 {
            root.first_snapshot = numbers.first().copied().unwrap_or(1);
        }
        // The first number of each hole.
        numbers.extend(numbers.clone().iter().map(|it| it + 1).chain([root.first_snapshot]));
        let mut snapshots: Vec<Snapshot> = Vec::new();
        for number in
            numbers.into_iter().filter(|it| (root.first_snapshot..=root.last_snapshot).contains(it))
        {
            let name = Snapshot::description_name(number);
            let fits = |it: &Snapshot| {
                it.number == number
                    && it.unix_ms.max(it.timeline).max(it.first_changes) < NUMBER_MAX
            };
            let read = self.json(&name).and_then(|it| {
                Some(it).filter(fits).ok_or_else(|| Error::of_file(&name)(Flaw::Malformed))
            });
            snapshots.extend(noting(&mut problems, read)?);
        }
        if !is_earlier_copy {
            root.last_changes = snapshots
                .iter()
                .map(|it| it.first_changes.saturating_sub(1))
                .fold(root.last_changes, u64::max);
        }
        Ok(Catalog { root, sizes, snapshots, changes, problems, is_earlier_copy })
    }

    /// The writer may merge or prune files during `read`. If it did, a result that is not `clean` is retried.
    pub(crate) fn reading<T>(
        &self,
        clean: fn(&T) -> bool,
        read: impl Fn(&Catalog) -> Result<T>,
    ) -> Result<T> {
        let mut catalog = self.catalog()?;
        if catalog.snapshots.is_empty() {
            let problem = catalog.problems.pop().filter(|_| catalog.root.last_snapshot > 0);
            return Err(problem.map_or(Error::Empty, Error::Refused));
        }
        for _ in 1..ATTEMPTS {
            let outcome = read(&catalog);
            if outcome.as_ref().is_ok_and(clean) {
                return outcome;
            }
            let old = std::mem::replace(&mut catalog, self.catalog()?);
            if old.sizes.keys().all(|it| it.starts_with('.') || catalog.sizes.contains_key(it)) {
                return outcome;
            }
        }
        read(&catalog)
    }

    fn head(&self, file: &ChangesName) -> Result<(Index, Box<dyn Read>)> {
        let name = file.to_string();
        let mut contents = self.storage.get(&name)?;
        let index = Index::read(&mut contents).map_err(Error::of_file(&name))?;
        match (index.end.timeline, index.end.revision) == (file.timeline, file.revision) {
            true => Ok((index, contents)),
            false => Err(Error::Damaged(name, "it has the contents of another file".to_owned())),
        }
    }

    pub(crate) fn index(&self, file: &ChangesName) -> Result<Index> {
        Ok(self.head(file)?.0)
    }

    /// Passes the verified blocks to `take`.
    pub(crate) fn blocks(
        &self,
        file: &ChangesName,
        take: &mut dyn FnMut(&Block, Vec<u8>) -> Result<()>,
    ) -> Result<Index> {
        let ((index, mut contents), name) = (self.head(file)?, file.to_string());
        for block in &index.blocks {
            take(block, block.read(&mut contents).map_err(Error::of_file(&name))?)?;
        }
        match contents.read(&mut [0]).map_err(Error::io("read", &name))? {
            0 => Ok(index),
            _ => Err(Error::Damaged(name, "bytes follow its last block".to_owned())),
        }
    }

    pub(crate) fn plain_block(
        &self,
        file: &ChangesName,
        block: &Block,
        bytes: Vec<u8>,
    ) -> Result<Vec<u8>> {
        if !block.is_encrypted {
            return Ok(bytes);
        }
        let mut plain = Vec::new();
        self.keys.decrypt(&file.to_string(), &mut &bytes[..], &mut plain)?;
        Ok(plain)
    }

    /// Verifies the stored bytes while it copies them.
    pub(crate) fn copy_snapshot(
        &self,
        snapshot: &Snapshot,
        to: &mut dyn Write,
        progress: &Progress,
    ) -> Result<()> {
        let name = snapshot.name();
        let mut stored = Counted { file: self.storage.get(&name)?, progress: progress.clone() };
        match copy_hashed(&mut stored, to).map_err(Error::io("copy", &name))? {
            (_, hash) if hash == snapshot.sha256 => Ok(()),
            (bytes, _) => Err(Error::of_file(&name)(if bytes < snapshot.bytes {
                Flaw::Truncated
            } else {
                Flaw::Checksum
            })),
        }
    }

    pub(crate) fn verify_snapshot(&self, snapshot: &Snapshot) -> Result<()> {
        self.copy_snapshot(snapshot, &mut io::sink(), &Progress::default())
    }

    /// The verified and decrypted snapshot.
    pub(crate) fn plain_snapshot(
        &self,
        snapshot: &Snapshot,
        room: &Path,
        progress: &Progress,
    ) -> Result<Reopenable> {
        let name = snapshot.name();
        let mut stored = match self.storage.directory() {
            Some(directory) => {
                self.copy_snapshot(snapshot, &mut io::sink(), progress)?;
                Reopenable::open(&directory.join(&name)).map_err(Error::io("read", &name))?
            }
            None => {
                let mut copy = storage::temporary(room, snapshot.bytes)?;
                self.copy_snapshot(snapshot, &mut copy, progress)?;
                copy.rewind().map(|()| copy).map_err(Error::io("copy", &name))?
            }
        };
        if snapshot.recipients.is_empty() {
            return Ok(stored);
        }
        let mut plain = storage::temporary(room, snapshot.bytes)?;
        self.keys.decrypt(&name, &mut stored, &mut plain).map(|()| plain)
    }
}

impl Catalog {
    pub fn copy_warning(&self) -> Option<String> {
        let revision = self.end_of(self.snapshots.last()?.timeline);
        if !self.is_earlier_copy {
            return None;
        }
        Some(format!(
            "this copy of a store ends at revision {revision}, and the original has later files"
        ))
    }

    /// The files of changes after a snapshot in its timeline, with an error in the place of missing ones.
    pub fn chain<'a>(
        &'a self,
        snapshot: &'a Snapshot,
    ) -> impl Iterator<Item = Result<ChangesName>> + 'a {
        let later = self.snapshots.iter().find(|it| it.timeline > snapshot.timeline);
        let end = later.map_or(u64::MAX, |it| it.first_changes).min(self.root.last_changes + 1);
        let start = self.changes.partition_point(|it| it.last < snapshot.first_changes);
        let (mut files, mut next) =
            (self.changes[start..].iter().peekable(), snapshot.first_changes);
        let all = std::iter::from_fn(move || {
            let own = files.peek().copied().filter(|it| it.timeline <= snapshot.timeline);
            let present =
                own.map_or(files.peek().map_or(end, |it| it.first.min(end)), |it| it.first);
            if next < present {
                let first = std::mem::replace(&mut next, present);
                return Some(Err(Error::Missing(format!(
                    "changes-{first:010}-{:010}-*",
                    present - 1
                ))));
            }
            next = own?.last + 1;
            files.next().copied().map(Ok)
        });
        all.filter(|it| !it.as_ref().is_ok_and(|it| it.timeline < snapshot.timeline))
    }

    pub fn next_in_timeline(&self, snapshot: &Snapshot) -> Option<&Snapshot> {
        self.snapshots
            .iter()
            .find(|it| it.number > snapshot.number && it.timeline == snapshot.timeline)
    }
}
