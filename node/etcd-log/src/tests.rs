use prost::Message;

use crate::record::{self, Metadata};
use crate::*;

/// Writes segments as etcd does.
#[derive(Default)]
struct Log {
    segments: Vec<(String, Vec<u8>)>,
    chain: u32,
    state: HardState,
    last: u64,
}

impl Log {
    fn new() -> Self {
        let mut log = Self::default();
        log.cut().snapshot(0, 0);
        log
    }

    fn write(&mut self, kind: i64, data: Vec<u8>) -> &mut Self {
        let frame = record::frame(kind, data, &mut self.chain);
        self.segments.last_mut().unwrap().1.extend(frame);
        self
    }

    fn cut(&mut self) -> &mut Self {
        let sequence = self.segments.len();
        let first = if sequence == 0 { 0 } else { self.last + 1 };
        self.segments.push((format!("{sequence:016x}-{first:016x}.wal"), Vec::new()));
        let HardState { term, commit, .. } = self.state;
        self.write(record::CHECKSUM, Vec::new())
            .write(record::METADATA, Metadata { member_id: 7, cluster_id: 9 }.encode_to_vec())
            .commit(term, commit)
    }

    fn entries(&mut self, term: u64, indexes: std::ops::RangeInclusive<u64>) -> &mut Self {
        for index in indexes {
            let entry = Entry { kind: 0, term, index, data: vec![b'x'; 1100].into() };
            self.write(record::ENTRY, entry.encode_to_vec()).last = index;
        }
        self
    }

    fn commit(&mut self, term: u64, commit: u64) -> &mut Self {
        self.state = HardState { term, vote: 7, commit };
        self.write(record::STATE, self.state.encode_to_vec())
    }

    fn snapshot(&mut self, term: u64, index: u64) -> &mut Self {
        self.write(record::SNAPSHOT, SnapshotMarker { index, term }.encode_to_vec())
    }

    fn read(&self) -> Summary {
        read(&self.segments)
    }
}

fn read(segments: &[(String, Vec<u8>)]) -> Summary {
    let mut reader = Reader::default();
    for (name, bytes) in segments {
        reader.read_segment(name, bytes.as_slice(), drop).unwrap();
    }
    reader.finish()
}

fn three_segments() -> Log {
    let mut log = Log::new();
    log.entries(2, 1..=3).commit(2, 2).cut().entries(2, 4..=6).cut().entries(2, 7..=8).commit(2, 6);
    log
}

#[test]
fn overwritten_entries_do_not_count() {
    let log = Log::new().entries(2, 1..=5).entries(3, 6..=9).entries(4, 4..=4).commit(4, 3).read();
    assert_eq!((log.member_id, log.cluster_id, &log.damage), (Some(7), Some(9), &None));
    assert_eq!((log.last_term, log.last_index, log.hard_state.commit), (Some(4), 4, 3));
    assert_eq!(log.terms, [TermStart { term: 2, index: 1 }, TermStart { term: 4, index: 4 }]);
}

#[test]
fn the_last_segments_give_the_same_end_and_patch() {
    let mut log = three_segments();
    let (all, last) = (log.read(), read(&log.segments[2..]));
    assert_eq!((last.last_index, last.member_id), (8, Some(7)));
    assert_eq!(last.commit_record().unwrap(), all.commit_record().unwrap());
    let empty = read(&log.cut().segments[3..]);
    assert_eq!((empty.last_index, empty.last_term, empty.damage), (8, None, None));
}

#[test]
fn a_snapshot_of_the_leader_replaces_the_log_once_it_is_committed() {
    let mut log = Log::new();
    assert_eq!(log.entries(2, 1..=3).commit(2, 3).snapshot(5, 50).read().last_index, 3);
    assert_eq!(log.commit(5, 50).read().tip().map(|tip| (tip.term, tip.index)), Some((5, 50)));
    let after = log.entries(5, 51..=52).read();
    assert_eq!((after.last_index, after.damage), (52, None));
    let stale = Log::new().entries(2, 1..=9).snapshot(3, 5).commit(3, 5).read();
    assert_eq!((stale.last_term, stale.last_index), (Some(3), 5));
}

#[test]
fn missing_entries_and_segments_are_damage() {
    let gap = Log::new().entries(2, 1..=3).entries(2, 7..=7).read();
    assert_eq!(gap.damage, Some(Damage::MissingEntries { first: 4, last: 6 }));
    let short = Log::new().entries(2, 1..=3).commit(2, 5).read();
    assert_eq!(short.damage, Some(Damage::MissingEntries { first: 4, last: 5 }));
    let mut log = three_segments();
    log.segments.remove(1);
    let before = log.segments[1].0.clone();
    assert_eq!(log.read().damage, Some(Damage::MissingSegment { before }));
    assert_eq!((log.read().last_index, log.read().commit_record()), (3, None));
}

#[test]
fn an_unwritten_sector_is_a_torn_tail_only_in_the_last_segment() {
    for (segment, usable) in [(2, true), (1, false)] {
        let mut log = three_segments();
        log.segments[segment].1[1536..2048].fill(0);
        assert_eq!(log.read().is_usable(), usable);
        assert!(matches!(log.read().damage, Some(Damage::TornTail(_) | Damage::Cut(_))));
    }
    let mut log = three_segments();
    log.segments[2].1[1600] ^= 1;
    assert!(matches!(log.read().damage, Some(Damage::Checksum(_))));
    assert_eq!(log.read().last_index, 7);
}

#[test]
fn the_patch_commits_all_entries_wherever_the_file_was_cut() {
    let whole = Log::new().commit(2, 0).entries(3, 1..=2).segments.remove(0);
    for length in 1300..=whole.1.len() {
        let mut cut = [(whole.0.clone(), whole.1[..length].to_vec())];
        let before = read(&cut);
        let patch = before.commit_record().unwrap();
        cut[0].1.truncate(patch.offset as usize);
        cut[0].1.extend(patch.bytes);
        let after = read(&cut);
        assert_eq!(after.hard_state, HardState { term: 3, vote: 0, commit: before.last_index });
        assert_eq!((after.commit_record(), after.damage), (None, None));
    }
}

#[test]
fn copies_rank_by_term_then_index_and_overwritten_entries_count_as_lacking() {
    let best = Log::new().entries(2, 1..=4).entries(4, 5..=6).read().tip().unwrap();
    let deposed = Log::new().entries(2, 1..=3).entries(3, 4..=9).read().tip().unwrap();
    let ranked = rank(&[deposed, Tip::new(4, 5), best, Tip::new(1, 2)]);
    let ranked: Vec<_> = ranked.iter().map(|it| (it.copy, it.lacks, it.exact)).collect();
    assert_eq!(ranked, [(2, 0, true), (1, 1, true), (0, 3, true), (3, 4, false)]);
    assert_eq!(rank(&[]), []);
}

#[test]
fn zeros_before_committed_entries_are_a_hole_and_the_entries_are_found() {
    for first in (1024..6000).step_by(8) {
        let mut log = Log::new();
        log.entries(2, 1..=10).commit(2, 10).segments[0].1[first..first + 1024].fill(0);
        assert!(!log.read().is_usable(), "{first}");
        let mut indexes = Vec::new();
        remains(&log.segments[0].1.clone().into(), &mut |remnant| {
            if let Remnant::Entry(entry) = remnant {
                assert_eq!(entry.data, vec![b'x'; 1100]);
                indexes.push(entry.index);
            }
        });
        assert!((7..10).contains(&indexes.len()) && indexes.ends_with(&[10]), "{indexes:?}");
    }
}
