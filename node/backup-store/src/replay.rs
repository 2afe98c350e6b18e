//! Applies changes to a snapshot offline: each becomes the row that etcd has written for it.
//!
//! Invariant: revisions, versions and lease ids are copied and never computed, and no revision is skipped.
//! Memory holds one block, and a hash for each key.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use client::key_range::KeyRange;
use node::backup::Progress;
use node::backup::rows::{self, Row, Sink, Tables};
use node::backup::salvage::ASSUMED_TTL;
use os::Reopenable;
use prost::Message as _;
use proto::mvccpb::KeyValue;

use crate::catalog::{Catalog, Store};
use crate::format::{self, Change, ChangesName, Snapshot};
use crate::storage;
use crate::{Error, Result};

/// For a lease that had ended before its TTL was queried.
const ENDED_TTL: i64 = 60;
/// The TTL of a lease is recorded a little after its first key.
const FILES_AHEAD: usize = 3;
const ROOM_CHECKED_EVERY: u64 = 4 << 20;

/// The keys that a command needs.
#[derive(Clone, Debug)]
pub enum Selection {
    Range(KeyRange),
    /// A Kubernetes namespace and its objects.
    Namespace(String),
}

impl Selection {
    fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Range(range) => range.contains(key),
            Self::Namespace(name) => client::kubernetes::is_in_namespace(key, name),
        }
    }
}

/// Makes a snapshot of some keys of a plain one, with their history.
pub fn excerpt(
    snapshot: &Path,
    selection: &Selection,
    room: &Path,
    progress: &Progress,
) -> Result<Reopenable> {
    let file = storage::temporary(room, 0)?;
    let mut unchecked = 0;
    let mut keep = |pair: &KeyValue| {
        let is_wanted = selection.contains(&pair.key);
        if is_wanted {
            unchecked += pair.encoded_len() as u64;
        }
        if unchecked > ROOM_CHECKED_EVERY {
            storage::check_room(room, std::mem::take(&mut unchecked))?;
        }
        Ok::<_, Error>(is_wanted)
    };
    rows::excerpt(snapshot, &mut keep, &file, progress)?;
    Ok(file)
}

/// A snapshot, and a local copy of the changes after it.
pub struct Replay<'a> {
    pub base: Reopenable,
    pub base_revision: i64,
    /// The last revision that is applied.
    pub revision: i64,
    selection: Option<&'a Selection>,
    spool: Reopenable,
    blocks: Vec<Spooled>,
    leases: BTreeMap<i64, i64>,
    progress: &'a Progress,
}

struct Spooled {
    file: ChangesName,
    revision: i64,
    offset: u64,
    bytes: usize,
}

impl Store {
    pub(crate) fn replay<'a>(
        &self,
        catalog: &Catalog,
        snapshot: &Snapshot,
        revision: i64,
        room: &Path,
        progress: &'a Progress,
    ) -> Result<Replay<'a>> {
        let (mut chain, mut files, mut reached) =
            (catalog.chain(snapshot), Vec::new(), snapshot.revision);
        let cut_short = |error: Error, reached| {
            if error.is_damage() { Error::CutShort(error.into(), reached) } else { error }
        };
        while reached < revision {
            let file = chain.next().unwrap_or_else(|| {
                Err(Error::Missing(format!("the file with revision {}", reached + 1)))
            });
            let file = file.map_err(|it| cut_short(it, reached))?;
            files.push((file, reached));
            reached = reached.max(file.revision);
        }
        let ahead = chain.take(FILES_AHEAD).filter_map(|file| self.index(&file.ok()?).ok());
        let mut leases: BTreeMap<_, _> = ahead.flat_map(|it| it.leases).collect();
        let spool = storage::temporary(
            room,
            files.iter().filter_map(|it| catalog.sizes.get(&it.0.to_string())).sum(),
        )?;
        let (mut blocks, mut offset) = (Vec::new(), 0);
        // The newest first, before the writer merges them.
        for (file, before) in files.into_iter().rev().take_while(|_| !progress.is_cancelled()) {
            let index = self.blocks(&file, &mut |block, bytes| {
                if block.revision <= snapshot.revision {
                    return Ok(());
                }
                let bytes = self.plain_block(&file, block, bytes)?;
                spool
                    .write_all_at(&bytes, offset)
                    .map_err(Error::io("write to", room.display()))?;
                blocks.push(Spooled { file, revision: block.revision, offset, bytes: bytes.len() });
                offset += bytes.len() as u64;
                Ok(())
            });
            leases.extend(index.map_err(|it| cut_short(it, before))?.leases);
        }
        blocks.sort_by_key(|block| (block.file.first, block.revision));
        let base = self.plain_snapshot(snapshot, room, progress)?;
        Ok(Replay {
            base,
            base_revision: snapshot.revision,
            revision,
            selection: None,
            spool,
            blocks,
            leases,
            progress,
        })
    }
}

impl<'a> Replay<'a> {
    /// Leaves all other keys out.
    pub fn select(&mut self, selection: &'a Selection, room: &Path) -> Result<()> {
        self.base = excerpt(self.base.path(), selection, room, self.progress)?;
        self.selection = Some(selection);
        Ok(())
    }

    /// Passes the changes after the revision `last` to `take`.
    pub fn changes(&self, mut last: i64, take: &mut dyn FnMut(Change) -> Result<()>) -> Result<()> {
        let after = last;
        for block in self
            .blocks
            .iter()
            .filter(|it| it.revision > after)
            .take_while(|_| !self.progress.is_cancelled())
        {
            if last >= self.revision {
                break;
            }
            let (name, mut bytes) = (block.file.to_string(), vec![0; block.bytes]);
            self.spool.read_exact_at(&mut bytes, block.offset).map_err(Error::io("read", &name))?;
            // The file of a former writer may overlap with the next one.
            let after = last;
            for change in format::changes(&bytes).map_err(Error::of_file(&name))? {
                let change = change.map_err(Error::of_file(&name))?;
                match change.pair.mod_revision {
                    revision if revision <= after || revision > self.revision => continue,
                    revision if revision == last || revision - 1 == last => last = revision,
                    revision => {
                        return Err(Error::Damaged(
                            name,
                            format!("revision {revision} follows {last}"),
                        ));
                    }
                }
                take(change)?;
            }
        }
        if last < self.revision {
            Err(Error::Missing(format!("revision {}", last + 1)))
        } else {
            Ok(())
        }
    }

    fn rows(&self, sink: Sink<'_, Error>) -> Result<()> {
        rows::read(self.base.path(), self.progress, &mut |row| {
            if row.revision <= self.revision { sink(row) } else { Ok(()) }
        })?;
        let (mut revision, mut sub) = (0, 0);
        self.changes(self.base_revision, &mut |Change { is_deletion, pair, .. }| {
            (sub, revision) =
                (if revision == pair.mod_revision { sub + 1 } else { 0 }, pair.mod_revision);
            if self.selection.is_some_and(|selection| !selection.contains(&pair.key)) {
                return Ok(());
            }
            let pair =
                if is_deletion { KeyValue { key: pair.key, ..KeyValue::default() } } else { pair };
            sink(Row { revision, sub, is_deletion, pair })
        })
    }

    /// Whether the result has the same keys as a snapshot, in every field.
    pub fn equals(&self, snapshot: &Path) -> Result<bool> {
        let hasher = RandomState::new();
        let mut live = HashMap::new();
        let note = |live: &mut HashMap<u64, u64>, Row { pair, is_deletion, .. }| {
            let key = hasher.hash_one(&pair.key);
            let fields = (
                key,
                pair.value,
                pair.create_revision,
                pair.mod_revision,
                pair.version,
                pair.lease,
            );
            if is_deletion {
                live.remove(&key)
            } else {
                live.insert(key, hasher.hash_one(fields))
            };
            Ok::<_, Error>(())
        };
        self.rows(&mut |row| note(&mut live, row))?;
        let replayed = live.drain().fold(0, |all, (_, hash)| all ^ hash);
        rows::read(snapshot, self.progress, &mut |row| note(&mut live, row))?;
        Ok(replayed == live.drain().fold(0, |all, (_, hash)| all ^ hash))
    }

    /// Writes the result as a snapshot; returns a note about leases too. The history can exceed etcd's quota,
    /// so it is kept only for viewing.
    pub fn write(self, with_history: bool, room: &Path) -> Result<(Reopenable, Option<String>)> {
        let (hashers, mut live) = ([RandomState::new(), RandomState::new()], HashMap::new());
        let (mut count, mut all_bytes) = (0_usize, 0);
        self.rows(&mut |row| {
            let (key, bytes) = (
                hashers.each_ref().map(|it| it.hash_one(&row.pair.key)),
                row.pair.encoded_len() as u64 + 34,
            );
            if row.is_deletion {
                live.remove(&key)
            } else {
                live.insert(key, (count, row.pair.lease, bytes))
            };
            (count, all_bytes) = (count + 1, all_bytes + bytes);
            Ok(())
        })?;
        let (mut kept, mut leases, mut live_bytes) =
            (vec![with_history; count], BTreeSet::new(), 0);
        for (row, lease, bytes) in live.into_values() {
            kept[row] = true;
            leases.extend((lease != 0).then_some(lease));
            live_bytes += bytes;
        }
        let (mut tables, mut assumed) = (Tables::read(self.base.path())?, 0);
        for lease in leases {
            let ttl = self.leases.get(&lease).map(|ttl| if *ttl > 0 { *ttl } else { ENDED_TTL });
            assumed +=
                usize::from(tables.add_lease(lease, ttl.unwrap_or(ASSUMED_TTL)) && ttl.is_none());
        }
        if !with_history {
            tables.set_compacted(self.revision);
        }
        // Pages are at least half full.
        let file = storage::temporary(room, 2 * if with_history { all_bytes } else { live_bytes })?;
        let mut kept = kept.into_iter();
        // etcdutl takes the revision from the last row, which may be a deletion.
        tables.write(&file, |sink| {
            let mut last = 1;
            self.rows(&mut |row| {
                last = row.revision;
                if kept.next() == Some(true) || row.revision == self.revision {
                    sink(row)
                } else {
                    Ok(())
                }
            })?;
            if last < self.revision {
                sink(Row::without_key(self.revision))?;
            }
            Ok(())
        })?;
        Ok((
            file,
            (assumed > 0).then(|| {
                format!(
                    "the TTL of {} is not known, and is set to {ASSUMED_TTL} s",
                    text::count(assumed, "lease")
                )
            }),
        ))
    }
}

/// Makes a snapshot of an earlier revision of a plain one; returns a note about leases too.
pub fn rewind(
    snapshot: &Path,
    revision: i64,
    room: &Path,
    progress: &Progress,
) -> Result<(Reopenable, Option<String>)> {
    let first = Tables::read(snapshot)?.compacted().max(1);
    let last = rows::read::<Error>(snapshot, progress, &mut |_| Ok(()))?.max(first);
    if !(first..=last).contains(&revision) {
        return Err(Error::Refused(format!(
            "it has no revision {revision}: choose one from {first} to {last}"
        )));
    }
    let (base, spool) = (
        Reopenable::open(snapshot).map_err(Error::io("read", snapshot.display()))?,
        storage::temporary(room, 0)?,
    );
    Replay {
        base,
        base_revision: last,
        revision,
        selection: None,
        spool,
        blocks: Vec::new(),
        leases: BTreeMap::new(),
        progress,
    }
    .write(true, room)
}
