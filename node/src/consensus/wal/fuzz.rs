//! The fuzzer's entry to the recovery of a log.

use std::path::Path;

use etcd_log::crc32c;

use super::record::{self, ALIGNMENT, Chain, Kind};
use super::segment::{self, Name};
use super::{FORMAT_VERSION, WalOptions, recover};
use crate::util::fuzz::parts;

/// Recovers a log. A part `H` is the header of a new segment, `B` is a batch, and `Z` stands for 16
/// zeros for each of its bytes. Other parts are written as they are.
pub fn log(input: &[u8]) -> bool {
    let directory = tempfile::tempdir().expect("a directory");
    for (name, bytes) in segments(input) {
        std::fs::write(directory.path().join(name.file_name()), bytes).expect("a segment");
    }
    let options = WalOptions { segment_bytes: 512, unsafe_no_fsync: true, ..WalOptions::default() };
    let open = || recover::recover(directory.path(), options);
    let Ok((resume, first)) = open() else { return false };
    if first.first_index <= first.last_index {
        let entries = resume.spans.read(directory.path(), first.first_index, u64::MAX);
        let entries = entries.expect("the entries of a log that was recovered can be read");
        assert!(entries.iter().map(|it| it.index).eq(first.first_index..=first.last_index));
    }
    let (_, second) = open().expect("a log that was recovered opens again");
    assert_eq!(second.repaired, None, "one repair is enough");
    assert_eq!((first.last_index, first.hard_state), (second.last_index, second.hard_state));
    true
}

fn segments(input: &[u8]) -> Vec<(Name, Vec<u8>)> {
    let mut segments: Vec<(Name, Vec<u8>)> = Vec::new();
    let mut chain = Chain { epoch: 0, previous: 0 };
    let unreadable = Name { sequence: 0, first_index: 0 };
    for (tag, part) in parts(input) {
        match (tag, segments.last_mut()) {
            (b'H', _) => {
                let mut bytes = [&b"ETUI-WAL"[..], &FORMAT_VERSION.to_le_bytes()].concat();
                bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
                append(&mut bytes, Kind::SegmentHeader, part, Chain { epoch: 0, previous: 0 });
                let read = segment::read_header(&bytes, Path::new("")).ok();
                chain = read.as_ref().map_or(chain, |(_, _, chain)| *chain);
                segments.push((read.map_or(unreadable, |(header, ..)| header.name), bytes));
            }
            (b'B', Some((_, bytes))) => chain = append(bytes, Kind::Batch, part, chain),
            (b'Z', Some((_, bytes))) => bytes.extend_from_slice(&vec![0; part.len() * ALIGNMENT]),
            (_, Some((_, bytes))) => bytes.extend_from_slice(part),
            (_, None) => segments.push((unreadable, part.to_vec())),
        }
    }
    segments
}

fn append(segment: &mut Vec<u8>, kind: Kind, payload: &[u8], chain: Chain) -> Chain {
    segment.resize(segment.len().next_multiple_of(ALIGNMENT), 0);
    let record = record::seal([payload], kind, segment.len(), chain);
    segment.extend(record.parts().concat());
    record.chain
}

#[test]
fn the_corpus_is_replayed() {
    crate::util::fuzz::replay("log", log);
}
