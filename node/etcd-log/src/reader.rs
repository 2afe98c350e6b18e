//! Reads segments in order and keeps what a [`Summary`] needs.
//!
//! Invariant: a record changes the summary only after its checksum was verified.

use std::io::{self, BufReader, Read};

use prost::Message;

use crate::crc32c;
use crate::record::{self, Frame, Metadata, Record, WORD};
use crate::{
    Damage, End, Entry, Error, HardState, Remnant, SnapshotMarker, Summary, TermStart, remains,
};

/// Terms and snapshot markers that are kept; of more, the older half is forgotten.
const KEPT_MAX: usize = 1 << 14;

/// The numbers in the name of a segment. Segments are read in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    pub sequence: u64,
    /// The index after the last entry of the segment before it.
    pub first_index: u64,
}

impl SegmentName {
    /// `None` for the other files of the directory, such as `0.tmp` and `….wal.broken`.
    pub fn parse(name: &str) -> Option<Self> {
        let number = |digits: &str| {
            let plain = digits.len() == 16 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            u64::from_str_radix(digits, 16).ok().filter(|_| plain)
        };
        let (sequence, first_index) = name.strip_suffix(".wal")?.split_once('-')?;
        Some(Self { sequence: number(sequence)?, first_index: number(first_index)? })
    }
}

/// Why a record was not taken.
enum Refused {
    Checksum,
    Malformed,
    OtherMember,
}

impl From<prost::DecodeError> for Refused {
    fn from(_: prost::DecodeError) -> Self {
        Self::Malformed
    }
}

/// Reads one log.
#[derive(Debug, Default)]
pub struct Reader {
    log: Summary,
    sequence: Option<u64>,
    /// The newest jump of the indexes, from and to. A snapshot has to cover it.
    jump: Option<(u64, u64)>,
}

impl Reader {
    /// Reads the next segment to the end of `input`, also after damage. `name` is its file name.
    ///
    /// `on_entry` gets the entries as they were written: one with an index that it has seen before
    /// replaces that entry and all after it.
    pub fn read_segment(
        &mut self,
        name: &str,
        input: impl Read,
        mut on_entry: impl FnMut(Entry),
    ) -> Result<(), Error> {
        let parsed = SegmentName::parse(name).ok_or_else(|| Error::Name(name.to_owned()))?;
        let mut input = BufReader::with_capacity(1 << 16, input);
        let failed = |source| Error::Io { segment: name.to_owned(), source };
        self.begin(name, parsed);
        if self.log.damage.is_some() {
            return io::copy(&mut input, &mut io::sink()).map(drop).map_err(failed);
        }
        let mut rest = Vec::new();
        let (offset, damage) =
            self.records(name, &mut input, &mut on_entry, &mut rest).map_err(failed)?;
        record::read_rest(&mut input, &mut rest).map_err(failed)?;
        let end = End { segment: name.to_owned(), offset };
        self.log.damage = match damage {
            // etcd gives a segment its name only after it has synced the first records.
            None | Some(Damage::TornTail(_)) if offset == 0 => Some(Damage::Cut(end.clone())),
            None if rest.is_empty() => None,
            None | Some(Damage::TornTail(_)) => Some(self.tail_or_hole(end.clone(), rest)),
            damage => damage,
        };
        self.log.end = Some(end);
        Ok(())
    }

    /// An interrupted write leaves zeros too, but no later record says that it was committed.
    fn tail_or_hole(&self, end: End, rest: Vec<u8>) -> Damage {
        let mut commit = 0;
        remains(&rest.into(), &mut |remnant| {
            if let Remnant::State(state) = remnant {
                commit = commit.max(state.commit);
            }
        });
        if commit > self.log.last_index {
            Damage::Hole { end, commit }
        } else {
            Damage::TornTail(end)
        }
    }

    fn begin(&mut self, name: &str, parsed: SegmentName) {
        let log = &mut self.log;
        if let Some(Damage::TornTail(end)) = &log.damage {
            log.damage = Some(Damage::Cut(end.clone()));
        }
        match self.sequence.replace(parsed.sequence) {
            None => log.last_index = parsed.first_index.saturating_sub(1),
            Some(before) if before.checked_add(1) == Some(parsed.sequence) => {}
            Some(_) => {
                log.damage.get_or_insert(Damage::MissingSegment { before: name.to_owned() });
            }
        }
    }

    /// The offset at which the valid records end, and why if that is not the regular end. `rest` gets
    /// the bytes that were read beyond them.
    fn records(
        &mut self,
        name: &str,
        input: &mut impl Read,
        on_entry: &mut dyn FnMut(Entry),
        rest: &mut Vec<u8>,
    ) -> io::Result<(u64, Option<Damage>)> {
        let mut offset = 0;
        let damage: fn(End) -> Damage = loop {
            let (padded, length) = match record::read_frame(input)? {
                Frame::End => return Ok((offset, None)),
                Frame::Cut(bytes) => {
                    *rest = bytes;
                    break Damage::TornTail;
                }
                Frame::TooLong => break Damage::Malformed,
                Frame::Whole { padded, length } => (padded, length),
            };
            let decoded = Record::decode(padded.slice(..length)).map_err(Refused::from);
            match decoded.and_then(|record| self.take(record, on_entry)) {
                Ok(()) => offset += (WORD + padded.len()) as u64,
                Err(Refused::OtherMember) => break Damage::OtherMember,
                Err(_) if record::has_unwritten_sector(&padded, offset + WORD as u64) => {
                    *rest = padded.into();
                    break Damage::TornTail;
                }
                Err(Refused::Checksum) => break Damage::Checksum,
                Err(Refused::Malformed) => break Damage::Malformed,
            }
        };
        Ok((offset, Some(damage(End { segment: name.to_owned(), offset }))))
    }

    fn take(&mut self, record: Record, on_entry: &mut dyn FnMut(Entry)) -> Result<(), Refused> {
        let chain = match (record.kind, self.log.chain) {
            (record::CHECKSUM, 0) => record.checksum,
            (record::CHECKSUM, chain) => chain,
            (_, chain) => crc32c::crc32c_append(chain, &record.data),
        };
        if chain != record.checksum {
            return Err(Refused::Checksum);
        }
        match record.kind {
            record::CHECKSUM => {}
            record::METADATA => {
                let Metadata { member_id, cluster_id } = Metadata::decode(record.data)?;
                if *self.log.member_id.get_or_insert(member_id) != member_id
                    || *self.log.cluster_id.get_or_insert(cluster_id) != cluster_id
                {
                    return Err(Refused::OtherMember);
                }
            }
            record::STATE => self.log.hard_state = HardState::decode(record.data)?,
            record::SNAPSHOT => {
                let marker = SnapshotMarker::decode(record.data)?;
                // One from the leader replaces entries that may never have been committed.
                if marker.index > self.log.hard_state.commit {
                    self.log.trail = Default::default();
                }
                keep(&mut self.log.snapshots, marker);
            }
            record::ENTRY => {
                let entry = Entry::decode(record.data)?;
                self.append(entry.index.checked_sub(1).ok_or(Refused::Malformed)?, entry.term);
                self.log.trail.push(&entry);
                on_entry(entry);
            }
            _ => return Err(Refused::Malformed),
        }
        self.log.chain = chain;
        Ok(())
    }

    /// Notes an entry of `term` that follows the index `before`.
    fn append(&mut self, before: u64, term: u64) {
        let (log, index) = (&mut self.log, before + 1);
        if before > log.last_index {
            if !log.terms.is_empty() {
                self.jump = Some((log.last_index, index));
            }
            log.terms.clear();
        }
        while log.terms.pop_if(|start| start.index >= index).is_some() {}
        if log.terms.last().is_none_or(|start| start.term != term) {
            keep(&mut log.terms, TermStart { term, index });
        }
        (log.last_index, log.last_term) = (index, Some(term));
    }

    /// What the segments so far amount to.
    pub fn finish(self) -> Summary {
        let mut log = self.log;
        let snapshot = log.snapshot().unwrap_or_default();
        // A snapshot from the leader replaces a log that is shorter or that contradicts it.
        let term_there = log.terms.iter().rfind(|start| start.index <= snapshot.index);
        let contradicted = term_there.is_some_and(|start| start.term != snapshot.term)
            && log.last_term < Some(snapshot.term);
        if !log.snapshots.is_empty() && snapshot.index > log.last_index || contradicted {
            log.trail = Default::default();
            log.terms = vec![TermStart { term: snapshot.term, index: snapshot.index }];
            (log.last_index, log.last_term) = (snapshot.index, Some(snapshot.term));
        } else if log.snapshot().is_some() && snapshot.index == log.last_index {
            log.last_term.get_or_insert(snapshot.term);
        }
        log.trail.end_before(log.hard_state.commit.saturating_add(1));
        let missing = match self.jump {
            Some((from, to)) if to - 1 > snapshot.index => Some((from.max(snapshot.index), to - 1)),
            _ if log.hard_state.commit > log.last_index => {
                Some((log.last_index, log.hard_state.commit))
            }
            _ => None,
        };
        if let Some((before, last)) = missing.filter(|_| log.is_usable()) {
            log.damage = Some(Damage::MissingEntries { first: before + 1, last });
        }
        log
    }
}

fn keep<T>(list: &mut Vec<T>, item: T) {
    if list.len() == KEPT_MAX {
        list.drain(..KEPT_MAX / 2);
    }
    list.push(item);
}
