//! Adds files to a store, merges small ones, and prunes old ones.
//!
//! Invariant: a file is deleted only after what replaces it is stored, so a kill at any point loses nothing.

use std::io::{self, Read as _, Seek as _};
use std::path::{Path, PathBuf};

use os::Reopenable;
use parking_lot::Mutex;
use prost::Message as _;

use crate::catalog::{Catalog, Store, copy_hashed};
use crate::encryption::{Keys, Recipient};
use crate::format::{self, Block, ChangesName, FORMAT, Index, Proof, ROOT, Root, Snapshot};
use crate::storage;
use crate::{Error, Result, clock, emptied};

/// So many files of one length become one: seconds a minute, and minutes an hour.
const MERGED_FILES: usize = 60;
const MERGED_BYTES: usize = 8 << 20;

pub struct Writer {
    pub store: Store,
    root: Mutex<Root>,
    /// Files that the last merge has replaced. They stay until the next, for readers that have listed them.
    replaced: Mutex<Vec<ChangesName>>,
    /// What the storage service lacks.
    pub warnings: Vec<String>,
    /// For temporary files. Plain data is never written beside an encrypted store.
    pub room: PathBuf,
}

/// The contents of a file of changes.
#[derive(Default)]
pub struct Changes {
    pub index: Index,
    pub blocks: Vec<u8>,
}

impl Changes {
    pub fn append(&mut self, later: &Self) {
        self.index.append(&later.index);
        self.blocks.extend(&later.blocks);
    }
}

impl Writer {
    pub fn open(place: &Path, recipients: &[Recipient]) -> Result<(Self, Catalog)> {
        let mut store =
            Store { storage: storage::open(place)?, keys: Keys::for_writing(recipients)? };
        let warnings = store.storage.lock()?;
        let catalog = store.catalog()?;
        let is_new =
            catalog.root.format == 0 && catalog.snapshots.is_empty() && catalog.changes.is_empty();
        if let Some(name) = catalog
            .sizes
            .keys()
            .find(|it| is_new && (*it == ROOT || Snapshot::number_in(it).is_some()))
        {
            return Err(Error::Refused(format!(
                "its file {name} would be overwritten: choose an empty place"
            )));
        }
        if !store.keys.encrypts()
            && catalog.snapshots.last().is_some_and(|it| !it.recipients.is_empty())
        {
            return Err(Error::Refused(
                "it is encrypted: add --encrypt-to, or choose another place".to_owned(),
            ));
        }
        let room = store
            .storage
            .directory()
            .filter(|_| !store.keys.encrypts())
            .map_or_else(std::env::temp_dir, Path::to_owned);
        let written_in = store.storage.place_id();
        let root = Mutex::new(Root { format: FORMAT, written_in, ..catalog.root.clone() });
        let replaced = Mutex::default();
        let writer = Self { store, root, replaced, warnings, room };
        if catalog.root.format == 0 {
            writer.update_root(|_| {})?;
        }
        Ok((writer, catalog))
    }

    fn put_json(&self, name: &str, value: &impl serde::Serialize) -> Result<()> {
        let bytes = format::encode_json(value).map_err(Error::io("encode", name))?;
        self.store.storage.put(name, &mut &bytes[..], bytes.len() as u64)
    }

    pub fn update_root(&self, change: impl FnOnce(&mut Root)) -> Result<()> {
        let mut root = self.root.lock();
        change(&mut root);
        self.put_json(ROOT, &*root)
    }

    /// Compresses and encrypts the plain changes of at most one block.
    pub fn seal(&self, Changes { mut index, mut blocks }: Changes) -> Result<Changes> {
        if let Some(block) = index.blocks.first_mut() {
            let (failed, is_encrypted) =
                (Error::io("encode", "changes"), self.store.keys.encrypts());
            blocks = format::compress(&blocks).map_err(&failed)?;
            if is_encrypted {
                self.store
                    .keys
                    .encrypt(&mut &std::mem::take(&mut blocks)[..], &mut blocks)
                    .map_err(failed)?;
            }
            *block = Block {
                bytes: blocks.len() as u32,
                crc: format::crc(&blocks),
                is_encrypted,
                ..*block
            };
        }
        Ok(Changes { index, blocks })
    }

    pub fn put_changes(&self, (first, last): (u64, u64), changes: &Changes) -> Result<ChangesName> {
        let name = ChangesName {
            first,
            last,
            timeline: changes.index.end.timeline,
            revision: changes.index.end.revision,
        };
        let head = format::encode_head(&changes.index.encode_to_vec())
            .map_err(Error::io("encode", name))?;
        let bytes = (head.len() + changes.blocks.len()) as u64;
        self.store
            .storage
            .put(&name.to_string(), &mut head.chain(&changes.blocks[..]), bytes)
            .map(|()| name)
    }

    /// Takes the files that were written last, and leaves those that may be merged later.
    pub fn merge(&self, recent: &mut Vec<(ChangesName, Changes)>) -> Result<()> {
        let Some(&(newest, _)) = recent.last() else { return Ok(()) };
        recent.retain(|it| it.0.timeline == newest.timeline);
        let bytes: usize =
            recent.iter().map(|it| it.1.blocks.len() + 32 * it.1.index.leases.len()).sum();
        let is_final = bytes >= MERGED_BYTES
            || newest.last - recent[0].0.first + 1 >= MERGED_FILES.pow(2) as u64;
        let from = if is_final { 0 } else { recent.partition_point(|it| it.0.first != it.0.last) };
        if !is_final && recent.len() - from < MERGED_FILES {
            return Ok(());
        }
        // After a failure the files stay as they are.
        let mut earlier = std::mem::take(recent);
        let (parts, mut merged) = (earlier.split_off(from), Changes::default());
        if parts.len() > 1 {
            parts.iter().for_each(|it| merged.append(&it.1));
            earlier.push((self.put_changes((parts[0].0.first, newest.last), &merged)?, merged));
            let deleted = self.delete_replaced();
            self.replaced.lock().extend(parts.iter().map(|(name, _)| *name));
            deleted?;
        }
        *recent = if is_final { Vec::new() } else { earlier };
        Ok(())
    }

    /// The newest first, so that a copy in the order of the names gets no hole.
    pub fn delete_replaced(&self) -> Result<()> {
        let replaced = std::mem::take(&mut *self.replaced.lock());
        replaced.iter().rev().try_for_each(|name| self.store.storage.delete(&name.to_string()))
    }

    /// Proves a verified download, stores it, and reads it back. `warn` gets what has prevented the proof.
    pub fn add_snapshot(
        &self,
        mut snapshot: Snapshot,
        mut file: Reopenable,
        warn: &dyn Fn(Error),
    ) -> Result<Snapshot> {
        let failed = Error::io("write to", self.room.display());
        snapshot.number = self.root.lock().last_snapshot + 1;
        snapshot.recipients.clone_from(&self.store.keys.names);
        snapshot.proof = self
            .store
            .prove(&snapshot, file.path(), &self.room)
            .map_err(warn)
            .unwrap_or(Proof::NotCompared);
        snapshot.axis = self.store.coarse_axis(&snapshot);
        if self.store.keys.encrypts() {
            let mut encrypted = storage::temporary(&self.room, snapshot.bytes)?;
            file.rewind()
                .and_then(|()| self.store.keys.encrypt(&mut file, &mut encrypted))
                .map_err(&failed)?;
            file = encrypted;
        }
        (snapshot.bytes, snapshot.sha256) = file
            .rewind()
            .and_then(|()| copy_hashed(&mut file, &mut io::sink()))
            .map_err(&failed)?;
        file.rewind().map_err(failed)?;
        self.store.storage.put(&snapshot.name(), &mut file, snapshot.bytes)?;
        self.store.verify_snapshot(&snapshot)?;
        self.put_json(&Snapshot::description_name(snapshot.number), &snapshot)?;
        self.update_root(|root| {
            (root.last_snapshot, root.snapshot_failure) = (snapshot.number, None)
        })
        .map(|()| snapshot)
    }

    /// Deletes what precedes the last intact snapshot before the kept period. Returns the number of deleted snapshots.
    pub fn prune(&self, now_ms: u64, keep_ms: u64) -> Result<usize> {
        let catalog = self.store.catalog()?;
        let times: Vec<u64> = catalog.snapshots.iter().map(|snapshot| snapshot.unix_ms).collect();
        let mut old = clock::count_old(&times, now_ms, keep_ms);
        if let Some(last_good) = catalog.before_loss()
            && clock::count_old(&times, now_ms, keep_ms.saturating_add(emptied::GRACE_MS))
                <= last_good + 1
        {
            old = old.min(last_good + 1);
        }
        let is_good =
            |it: &Snapshot| it.proof != Proof::Different && self.store.verify_snapshot(it).is_ok();
        let Some(at) = (1..old).rfind(|at| is_good(&catalog.snapshots[*at])) else { return Ok(0) };
        let base = &catalog.snapshots[at];
        let is_old = |name: &&String| {
            Snapshot::number_in(name).is_some_and(|it| it < base.number)
                || ChangesName::parse(name).is_some_and(|it| it.last < base.first_changes)
        };
        // On a full disk it succeeds only afterwards.
        let announced = self.update_root(|root| root.first_snapshot = base.number);
        catalog.sizes.keys().filter(is_old).try_for_each(|it| self.store.storage.delete(it))?;
        announced.or_else(|_| self.update_root(|_| {})).map(|()| at)
    }
}
