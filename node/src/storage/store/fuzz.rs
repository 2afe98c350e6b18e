//! The fuzzer's entry to record files and their indexes.

use etcd_log::crc32c;

use super::StoreError;
use super::cell::{self, Kind};
use super::record_files::{FileWrite, RecordFiles};
use super::run::{Part, RunCell};
use crate::state::mvcc::Revision;
use crate::storage::codec::{Decoder, put_number};
use crate::storage::disk::Throttle;
use crate::storage::record_codec;
use crate::util::fuzz::parts;

/// Numbers of an index before its first block, and for each block.
const HEAD_NUMBERS: usize = 2;
const BLOCK_NUMBERS: usize = 5;

/// Reads runs. A part `F` is the contents of a file, `I` is an index of that file, and `B` is a block
/// in a cell. Other parts are the value of a cell, with its checksum.
pub fn records(input: &[u8]) -> bool {
    let (mut file, mut accepted) = (&[][..], true);
    let key = cell::record_key(Revision::new(1 << 20, 0));
    for (tag, part) in parts(input) {
        let value = match tag {
            b'F' => {
                file = part;
                continue;
            }
            b'I' => cell::seal(&key, Kind::InFile, &[&with_checksums(part, file)]),
            b'B' => cell::seal(&key, Kind::Block, &[part]),
            _ => part.to_vec(),
        };
        accepted &= RunCell::unseal(&key, &value).and_then(|cell| read(&cell, file)).is_ok();
    }
    accepted
}

/// Replaces the checksum of each block that lies in `file`.
fn with_checksums(index: &[u8], file: &[u8]) -> Vec<u8> {
    let (mut decoder, mut numbers, mut used) = (Decoder::new(index), Vec::new(), 0);
    while let Ok(number) = decoder.number() {
        numbers.push(number);
        used = decoder.position();
    }
    let blocks = numbers.get_mut(HEAD_NUMBERS..).unwrap_or_default();
    for [_, _, start, length, checksum] in blocks.as_chunks_mut::<BLOCK_NUMBERS>().0 {
        let block = file.get(*start as usize..).and_then(|rest| rest.get(..*length as usize));
        *checksum = block.map_or(*checksum, |block| crc32c::crc32c(block).into());
    }
    let mut encoded = Vec::new();
    numbers.into_iter().for_each(|number| put_number(&mut encoded, number));
    [&encoded, &index[used..]].concat()
}

/// Reads all records, and then parts of the run.
fn read(cell: &RunCell, file: &[u8]) -> Result<(), StoreError> {
    let directory = tempfile::tempdir().expect("a directory");
    let files = RecordFiles::of(directory.path());
    if let Some(id) = cell.file()? {
        let write = FileWrite { id, offset: 0, bytes: file.to_vec().into(), is_last: false };
        files
            .create_directory()
            .and_then(|()| files.write(&write, &mut Throttle::off()))
            .expect("a record file");
    }
    let part = |bytes| Some(Part::From { from: Revision::new(3, 0), bytes });
    for only in [None, part(0), part(usize::MAX)] {
        for stored in cell.read(&files, only)?.records()? {
            let (record, mut encoded) = (stored.record.to_record(), Vec::new());
            record_codec::encode(&record, &mut encoded);
            assert_eq!(record_codec::decode(&encoded), Ok((record, encoded.len())));
        }
    }
    Ok(())
}

#[test]
fn the_corpus_is_replayed() {
    crate::util::fuzz::replay("records", records);
}
