use std::path::Path;

use etcd_log::crc32c;
use proptest::prelude::*;
use sha2::{Digest, Sha256};

use super::*;
use crate::state::mvcc::{Fields, Record, RecordKind};
use crate::storage::record_codec::tests::any_record;

fn meta(index: u64, term: u64) -> SnapshotMeta {
    SnapshotMeta {
        index,
        term,
        conf_state: ConfState::from((vec![1, 2, 3], vec![4])),
        kv_revision: 90,
        compacted: 12,
        tables: vec![(1, b"leases".to_vec()), (9, Vec::new())],
    }
}

fn put(main: i64, value: Vec<u8>) -> Record {
    let kv = Fields {
        key: &b"key"[..],
        value: &value,
        create_revision: 2,
        mod_revision: main,
        version: main - 1,
        lease: 7,
    }
    .pack();
    Record { revision: Revision::new(main, 0), kind: RecordKind::Put(kv) }
}

fn write(dir: &Path, meta: &SnapshotMeta, records: &[Record]) -> SnapshotInfo {
    let mut writer = SnapshotWriter::create(dir, meta).unwrap();
    records.iter().for_each(|record| writer.push(record).unwrap());
    writer.finish().unwrap()
}

fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]
    #[test]
    fn a_written_snapshot_is_read_unchanged(
        records in prop::collection::vec(any_record(30_000), 0..12),
        tables in prop::collection::vec((any::<u8>(), prop::collection::vec(any::<u8>(), 0..9000)), 0..20),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let mut records = records;
        for (at, record) in records.iter_mut().enumerate() {
            record.revision = Revision::new(2 + at as i64 / 3, at as i64 % 3);
        }
        let meta = SnapshotMeta { tables, ..meta(7, 3) };
        let info = write(dir.path(), &meta, &records);
        let bytes = std::fs::read(&info.path).unwrap();
        prop_assert_eq!(bytes.len() as u64, info.size);
        let mut reader = SnapshotReader::open(&info.path).unwrap();
        prop_assert_eq!(reader.meta(), &meta);
        let read: Vec<Record> = reader.by_ref().map(Result::unwrap).collect();
        let whole = Fingerprint { size: info.size, sha256: Sha256::digest(&bytes).into() };
        prop_assert_eq!(reader.fingerprint(), whole);
        prop_assert_eq!(read, records);
    }
}

#[test]
fn values_larger_than_many_blocks_are_read_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let records: Vec<Record> = [3 << 20, 0, 64 << 10, (64 << 10) - 1]
        .map(|size| size as usize)
        .into_iter()
        .zip(2..)
        .map(|(size, main)| put(main, (0..size).map(|at| (at % 251) as u8).collect()))
        .collect();
    let info = write(dir.path(), &meta(5, 1), &records);
    let read: Vec<Record> = SnapshotReader::open(&info.path).unwrap().map(Result::unwrap).collect();
    assert!(read == records);
}

#[test]
fn every_flipped_byte_and_every_truncation_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let info = write(dir.path(), &meta(5, 1), &[put(2, b"value".to_vec()), put(3, vec![0; 40])]);
    let good = std::fs::read(&info.path).unwrap();
    for at in 0..good.len() {
        for flip in [0x01, 0x80, 0xff] {
            let mut bad = good.clone();
            bad[at] ^= flip;
            std::fs::write(&info.path, &bad).unwrap();
            assert!(SnapshotReader::open(&info.path).is_err(), "byte {at} flipped by {flip:#x}");
        }
        std::fs::write(&info.path, &good[..at]).unwrap();
        assert!(SnapshotReader::open(&info.path).is_err(), "cut at {at}");
    }
    let longer = [&good[..], b"x"].concat();
    std::fs::write(&info.path, longer).unwrap();
    assert!(SnapshotReader::open(&info.path).is_err(), "a byte too many");
    std::fs::write(&info.path, good).unwrap();
    assert_eq!(SnapshotReader::open(&info.path).unwrap().count(), 2);
}

#[test]
fn damage_after_opening_ends_the_records_with_one_error() {
    let dir = tempfile::tempdir().unwrap();
    let records: Vec<Record> = (2..40).map(|main| put(main, vec![main as u8; 10_000])).collect();
    let info = write(dir.path(), &meta(5, 1), &records);
    let reader = SnapshotReader::open(&info.path).unwrap();
    let mut bytes = std::fs::read(&info.path).unwrap();
    bytes[200_000] ^= 1;
    std::fs::write(&info.path, bytes).unwrap();
    let read: Vec<_> = reader.collect();
    let (last, before) = read.split_last().unwrap();
    assert!(matches!(last, Err(SnapshotError::Corrupt { .. })));
    for (read, written) in before.iter().zip(&records) {
        assert_eq!(read.as_ref().unwrap(), written);
    }
}

#[test]
fn revisions_must_increase() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = SnapshotWriter::create(dir.path(), &meta(5, 1)).unwrap();
    writer.push(&put(4, Vec::new())).unwrap();
    let error = writer.push(&put(4, Vec::new())).unwrap_err();
    assert!(matches!(error, SnapshotError::RecordOutOfOrder { .. }));
}

#[test]
fn a_newer_version_is_refused_with_both_versions() {
    let dir = tempfile::tempdir().unwrap();
    let info = write(dir.path(), &meta(5, 1), &[]);
    let mut bytes = std::fs::read(&info.path).unwrap();
    bytes[8] = 3;
    let checksum = crc32c::crc32c(&bytes[..12]).to_le_bytes();
    bytes[12..16].copy_from_slice(&checksum);
    std::fs::write(&info.path, bytes).unwrap();
    let text = SnapshotReader::open(&info.path).unwrap_err().to_string();
    assert!(text.contains("version 3") && text.contains("up to 2"), "{text}");
}

#[test]
fn an_unfinished_snapshot_leaves_no_file_even_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    drop(SnapshotWriter::create(dir.path(), &meta(5, 1)).unwrap());
    assert_eq!(names(dir.path()), Vec::<String>::new());
    std::mem::forget(SnapshotWriter::create(dir.path(), &meta(5, 1)).unwrap());
    assert_eq!(names(dir.path()).len(), 1);
    assert!(list(dir.path()).unwrap().is_empty());
    assert_eq!(sweep(dir.path()).unwrap().len(), 1);
    assert_eq!(names(dir.path()), Vec::<String>::new());
}

#[test]
fn files_are_listed_newest_first() {
    let dir = tempfile::tempdir().unwrap();
    for (index, term) in [(5, 1), (0x20, 2), (9, 1)] {
        write(dir.path(), &meta(index, term), &[]);
    }
    std::fs::write(dir.path().join("20-2.snap"), "not in the exact form").unwrap();
    let indexes: Vec<u64> = list(dir.path()).unwrap().iter().map(|name| name.index).collect();
    assert_eq!(indexes, [0x20, 9, 5]);
}
