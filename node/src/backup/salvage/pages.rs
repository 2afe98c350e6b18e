//! The rows that can still be read from a damaged database.
//!
//! Invariant: a stray page only adds records inside a hole. Elsewhere it could bring back a key whose
//! deletion was compacted.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, ErrorKind};
use std::path::Path;

use super::{Evidence, Loss};
use crate::backup::buckets::{self, Rows};
use crate::backup::overlap::Compared;
use crate::backup::progress::Counted;
use crate::backup::{Error, Progress};
use crate::state::apply::State;
use crate::state::mvcc::{Record, Revision};

/// Records may be missing between these two. `before` is `None` at the end of the history.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hole {
    pub after: Revision,
    pub before: Option<Revision>,
}

#[derive(Default)]
pub struct Pages {
    pub records: BTreeMap<Revision, Record>,
    /// In the order of their revisions.
    pub holes: Vec<Hole>,
    /// The index of the last entry that the database had; 0 if it is not known.
    pub applied: u64,
    tables: BTreeMap<&'static str, Rows>,
    has_lost_auth: bool,
    has_lost_leases: bool,
    /// Records with zeros where a disk leaves them. They are damaged unless the log confirms them.
    suspects: Vec<Revision>,
    /// Whether damage was found, even if it is repaired.
    pub is_damaged: bool,
}

fn record((key, value): (Vec<u8>, Vec<u8>)) -> Result<Option<Record>, Error> {
    let (revision, is_tombstone) = buckets::parse_revision_key(&key)?;
    buckets::record(revision, is_tombstone, &value)
}

/// A sector that was never written reads as zeros, and inside a value nothing else shows it.
fn has_empty_sector(record: &Record) -> bool {
    buckets::record_row(record).1.split(|byte| *byte != 0).any(|zeros| zeros.len() >= 512)
}

/// Whether a state can be made with this row.
fn is_valid(bucket: &str, row: &(Vec<u8>, Vec<u8>)) -> bool {
    buckets::state(&mut |name| Ok(Rows::from_iter((name == bucket).then(|| row.clone())))).is_ok()
}

impl Pages {
    pub fn read(path: &Path, evidence: Evidence<'_>, progress: &Progress) -> Result<Self, Error> {
        let file = match path.metadata() {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(file) if file.is_file() => File::open(path),
            _ => {
                return Ok(Self {
                    holes: vec![Hole::default()],
                    has_lost_auth: true,
                    ..Self::default()
                });
            }
        };
        let file =
            Counted { file: file.map_err(Error::io("open", path))?, progress: progress.clone() };
        let (mut file, mut pages) = (bbolt::Salvaged::open(BufReader::new(file))?, Self::default());
        file.search_root(|file| {
            buckets::applied_index(&file.entries(buckets::META.as_bytes()).flatten().collect())
        });
        pages.is_damaged = !file.has_both_metas;
        let tables = buckets::state(&mut |bucket| {
            let mut rows = Rows::new();
            for row in file.entries(bucket.as_bytes()) {
                let row = row.ok().filter(|row| is_valid(bucket, row));
                pages.has_lost_auth |= row.is_none() && bucket.starts_with(buckets::AUTH);
                pages.is_damaged |= row.is_none();
                pages.has_lost_leases |= row.is_none() && bucket == buckets::LEASE;
                rows.extend(row);
            }
            Ok(pages.tables.entry(bucket).or_insert(rows).clone())
        })?;
        pages.applied = tables.applied.index;
        let is_end_in_doubt = file.is_older
            || match evidence {
                Evidence::Log(_) => pages.is_damaged && pages.applied == 0,
                // The lost meta page may be that of the last transaction.
                Evidence::Hash | Evidence::Nothing => !file.has_both_metas,
            };
        let rows = file.entries(buckets::KEY.as_bytes()).map(|row| record(row?));
        pages.take(rows, tables.kv.compacted(), is_end_in_doubt);
        if !matches!(evidence, Evidence::Hash) {
            let zeroed =
                file.ending_in_zeros.iter().flat_map(|key| buckets::parse_revision_key(key));
            pages.suspects.extend(zeroed.map(|(revision, _)| revision));
        }
        for stray in file.strays().filter_map(|row| record(row).ok()?) {
            let hole =
                pages.holes[..pages.holes.partition_point(|it| it.after < stray.revision)].last();
            if hole.is_some_and(|it| it.before.is_none_or(|before| stray.revision < before)) {
                pages.records.entry(stray.revision).or_insert(stray);
            }
        }
        Ok(pages)
    }

    /// Above the compact revision, a jump of the numbers is a hole too.
    fn take(
        &mut self,
        rows: impl Iterator<Item = Result<Option<Record>, Error>>,
        compacted: i64,
        is_end_in_doubt: bool,
    ) {
        let (mut after, mut is_broken) = (Revision::default(), false);
        for row in rows {
            is_broken |= row.is_err();
            let Ok(Some(record)) = row else { continue };
            let at = record.revision;
            let follows = match at.sub {
                0 => at.main - 1 <= after.main.max(compacted).max(1),
                sub => at.main <= compacted || after == Revision::new(at.main, sub - 1),
            };
            if std::mem::take(&mut is_broken) || !follows {
                self.holes.push(Hole { after, before: Some(at) });
            }
            if has_empty_sector(&record) {
                self.suspects.push(at);
            }
            after = at;
            self.records.insert(at, record);
        }
        self.holes.extend((is_broken || is_end_in_doubt).then_some(Hole { after, before: None }));
    }

    /// Adds a hole after each record that cannot be trusted.
    pub fn doubt(&mut self, compared: &Compared) {
        let is_unconfirmed =
            |suspect: &&Revision| compared.confirmed.binary_search(suspect).is_err();
        let mut places: Vec<Revision> =
            self.suspects.iter().filter(is_unconfirmed).copied().collect();
        places.extend(&compared.different);
        if compared.lost_write.is_some() {
            places.extend(self.records.keys().next_back());
        }
        for after in places {
            let position = self.holes.partition_point(|hole| hole.after <= after);
            let is_in_hole = self.holes[..position]
                .last()
                .is_some_and(|hole| hole.before.is_none_or(|before| after < before));
            if !is_in_hole {
                let before = self.records.range(after..).nth(1).map(|(revision, _)| *revision);
                self.holes.insert(position, Hole { after, before });
            }
        }
        self.is_damaged |= !self.holes.is_empty();
    }

    /// The state without its keys.
    pub fn tables(&self) -> Result<State, Error> {
        let mut state =
            buckets::state(&mut |bucket| Ok(self.tables.get(bucket).cloned().unwrap_or_default()))?;
        state.applied.index = self.applied;
        Ok(state)
    }

    /// A revision may have several records, so the one before a hole is in doubt too.
    pub fn losses(&self) -> Vec<Loss> {
        let loss = |Hole { after, before }: &Hole| match (after.main.max(1), before) {
            (first, Some(before)) => {
                Loss::Revisions(first, before.main - i64::from(before.sub == 0))
            }
            (first, None) => Loss::LastRevisions(first),
        };
        let mut losses: Vec<Loss> = self.holes.iter().map(loss).collect();
        if self.has_lost_auth {
            losses.push(Loss::Auth);
        }
        if self.has_lost_leases {
            losses.push(Loss::UnusedLeases);
        }
        losses
    }
}
