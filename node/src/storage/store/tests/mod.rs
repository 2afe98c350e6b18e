//! Helpers for the store's tests, and tests of normal operation.

mod compaction;
mod damage;
mod defragmentation;
mod model;

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;
use proptest::sample::Index;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;

use super::directory::StoreDirectory;
use super::engine::Engine;
use super::*;
use crate::state::mvcc::{Fields, KeyValue, RecordKind};

/// A record of this size fills a file.
const LARGE: usize = run::LARGE_FILE_BYTES;

fn put(main: i64, sub: i64, size: usize) -> Record {
    let key: Arc<[u8]> = format!("key/{:03}", (main * 7 + sub) % 50).into_bytes().into();
    let value: Vec<u8> = (0..size).map(|i| (i as i64 * 31 + main * 17 + sub) as u8).collect();
    let kv = Fields {
        key: &key,
        value: &value,
        create_revision: main,
        mod_revision: main,
        version: 1,
        lease: sub,
    }
    .pack();
    Record { revision: Revision { main, sub }, kind: RecordKind::Put(kv) }
}

fn tombstone(main: i64, sub: i64) -> Record {
    let key: Arc<[u8]> = format!("key/{main}").into_bytes().into();
    Record { revision: Revision { main, sub }, kind: RecordKind::Tombstone(key) }
}

fn quick() -> StoreOptions {
    StoreOptions { linger: Duration::ZERO, batch_bytes: 8 << 10, ..StoreOptions::default() }
}

fn batch(index: u64, records: Vec<Record>) -> Batch {
    let kv_revision = records.last().map_or(0, |record| record.revision.main);
    let mark = AppliedMark { index, term: 1, kv_revision, ..AppliedMark::default() };
    Batch { mark, records, ..Batch::default() }
}

fn all(store: &Store) -> Vec<Record> {
    let mut records = Vec::new();
    store
        .scan(Revision::default(), i64::MAX, &mut |record| {
            records.push(record.to_record());
            ControlFlow::Continue(())
        })
        .unwrap();
    records
}

fn load(store: &Store) -> Result<Vec<Record>, StoreError> {
    let mut records = Vec::new();
    store.load_records(&mut |record| records.push(record))?;
    Ok(records)
}

fn value_at(store: &Store, main: i64, sub: i64) -> Option<KeyValue> {
    store.put_at(Revision { main, sub }).unwrap()
}

fn kv_of(record: &Record) -> Option<KeyValue> {
    match &record.kind {
        RecordKind::Put(kv) => Some(kv.clone()),
        RecordKind::Tombstone(_) => None,
    }
}

/// Every file below `dir`, in a fixed order.
fn files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut dirs = vec![dir.to_path_buf()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { dirs.push(path) } else { found.push(path) }
        }
    }
    found.sort();
    found
}

fn record_files(dir: &Path) -> Vec<PathBuf> {
    files(dir).into_iter().filter(|path| path.parent().unwrap().ends_with("records")).collect()
}

fn blob_count(dir: &Path) -> usize {
    files(dir).iter().filter(|path| path.parent().unwrap().ends_with("blobs")).count()
}

#[test]
fn a_scan_respects_its_bounds() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    for main in 2..60 {
        store
            .enqueue(batch(main, vec![put(main as i64, 0, 300), put(main as i64, 1, 9000)]))
            .unwrap();
        if main == 40 {
            store.drain().unwrap();
        }
    }
    let scan = |from: Revision, to: i64, count: usize| {
        let mut found = Vec::new();
        store
            .scan(from, to, &mut |record| {
                found.push((record.revision.main, record.revision.sub));
                if found.len() == count {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })
            .unwrap();
        found
    };
    assert_eq!(scan(Revision::new(38, 1), 42, 99).len(), 9);
    assert_eq!(scan(Revision::new(38, 1), 42, 99)[0], (38, 1));
    assert_eq!(scan(Revision::new(38, 1), 42, 99)[8], (42, 1));
    assert_eq!(scan(Revision::new(3, 0), 99, 2), [(3, 0), (3, 1)]);
    assert_eq!(scan(Revision::new(58, 7), 99, 9), [(59, 0), (59, 1)]);
    assert_eq!(scan(Revision::new(60, 0), 99, 9), []);
    assert_eq!(scan(Revision::new(5, 0), 4, 9), []);
}

#[test]
fn slow_writes_share_a_file_and_survive_a_restart_at_any_size() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    let records: Vec<_> =
        (2..202).map(|main| put(main, 0, if main < 9 { 900 } else { 50_000 })).collect();
    for (count, record) in records.iter().enumerate() {
        store.enqueue(batch(count as u64 + 1, vec![record.clone()])).unwrap();
        store.drain().unwrap();
        assert_eq!(value_at(&store, record.revision.main, 0), kv_of(record));
    }
    assert_eq!(record_files(home.path()).len(), 3);
    assert!(all(&store) == records);
    drop(store);
    assert!(load(&Store::open(home.path(), quick()).unwrap().0).unwrap() == records);
}

#[test]
fn large_records_share_a_large_file_of_which_a_scan_reads_only_its_part() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    let records: Vec<Record> = (2..32).map(|main| put(main, 0, 100_000)).collect();
    for (index, some) in (1..).zip(records.chunks(7)) {
        store.enqueue(batch(index, some.to_vec())).unwrap();
        store.drain().unwrap();
    }
    assert!(all(&store) == records);
    let [file] = &record_files(home.path())[..] else { panic!("not one file") };
    let mut bytes = fs::read(file).unwrap();
    bytes[..1_000_000].fill(0);
    bytes[2_000_000..].fill(0);
    fs::write(file, bytes).unwrap();
    let mut found = Vec::new();
    let keep = &mut |record: RecordView<'_>| {
        found.push(record.to_record());
        ControlFlow::Continue(())
    };
    store.scan(Revision::new(13, 0), 17, keep).unwrap();
    assert!(found == records[11..16]);
}

#[test]
fn a_scan_during_or_across_a_replacement_fails() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, 20)])).unwrap();
    let is_refused = |scanned| matches!(scanned, Err(StoreError::Replaced));
    let go_on = &mut |_: RecordView<'_>| ControlFlow::Continue(());
    let before = store.pause_compaction();
    let replacement = store.begin_replacement();
    let during = store.pause_compaction();
    assert!(is_refused(store.scan(Revision::default(), 9, go_on)));
    drop(replacement);
    assert!(is_refused(before.scan(9, go_on)) && is_refused(during.scan(9, go_on)));
    store.pause_compaction().scan(9, go_on).unwrap();
    assert!(is_refused(store.scan(Revision::default(), 9, &mut |_| {
        drop(store.begin_replacement());
        ControlFlow::Continue(())
    })));
}

#[test]
fn values_of_a_mebibyte_need_no_blob_files() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    for main in 2..12 {
        let mut records = vec![put(main, 0, 1 << 20)];
        records.extend((1..40).map(|sub| put(main, sub, 5000)));
        store.enqueue(batch(main as u64, records)).unwrap();
    }
    let keep: RevisionSet =
        (2..8).flat_map(|main| [Revision::new(main, 0), Revision::new(main, 9)]).collect();
    let compaction = Some(Compaction { revision: 8, keep: keep.clone() });
    store.enqueue(Batch { compaction, ..batch(12, vec![]) }).unwrap();
    store.wait_compacted(8).unwrap();
    let size: u64 = record_files(&dir).iter().map(|it| it.metadata().unwrap().len()).sum();
    assert!(size < 11 << 20, "the value of revision 8 is removed: {size}");
    store.defragment().unwrap();
    drop(store);
    assert_eq!(blob_count(home.path()), 0);

    let (store, loaded) = Store::open(&dir, quick()).unwrap();
    assert_eq!(loaded.unwrap().mark.index, 12);
    let found: Vec<_> = load(&store).unwrap();
    assert_eq!(found.len(), keep.iter().len() + 3 * 40);
    for record in found {
        let Revision { main, sub } = record.revision;
        assert_eq!(record, put(main, sub, if sub == 0 { 1 << 20 } else { 5000 }));
        assert_eq!(value_at(&store, main, sub), kv_of(&record));
    }
}

#[test]
fn a_batch_written_in_pieces_is_complete_before_and_after_a_restart() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("kv");
    let few = vec![put(1, 0, 100)];
    let many: Vec<Record> = (0..10_000).map(|sub| put(2, sub, 1000)).collect();
    let mut expected = few.clone();
    expected.extend(many.iter().cloned());
    {
        let store = Store::open(&path, quick()).unwrap().0;
        store.enqueue(batch(1, few)).unwrap();
        store.enqueue(batch(2, many)).unwrap();
        // This read most likely happens while the pieces are written.
        assert_eq!(all(&store), expected);
        store.flush().unwrap();
        assert_eq!(all(&store), expected);
    }
    let (store, loaded) = Store::open(&path, quick()).unwrap();
    assert_eq!(loaded.unwrap().mark.index, 2);
    assert_eq!(load(&store).unwrap(), expected);
}

#[test]
fn pages_that_writes_replace_are_freed_soon() {
    const WRITES: usize = 40;
    let home = tempfile::tempdir().unwrap();
    let engine = Engine::open(home.path(), 1 << 20).unwrap();
    let freed = Arc::new(AtomicUsize::new(0));
    for write in 0..WRITES as u32 {
        let cells = (0..2000_u32).map(|number| {
            let key = [&[cell::ROWS][..], &number.to_be_bytes(), &write.to_be_bytes()].concat();
            (key, Some(vec![7; 30]))
        });
        engine.write(Vec::from_iter(cells).into(), None).unwrap();
        // It is freed after the pages of this write.
        let freed = freed.clone();
        sled::pin().defer(move || freed.fetch_add(1, Ordering::Relaxed));
    }
    let freed = freed.load(Ordering::Relaxed);
    assert!(freed >= WRITES / 2, "the pages of {freed} of {WRITES} writes were freed");
}

#[test]
fn many_meta_rows_are_written_in_pieces_and_complete_after_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let rows = |value: fn(u32) -> Vec<u8>| -> Vec<MetaRow> {
        let row = |number: u32| MetaRow {
            table: (number % 3) as u8,
            key: number.to_be_bytes().into(),
            value: Some(value(number)),
        };
        (0..20_000).map(row).collect()
    };
    let small = |number: u32| vec![7; number as usize % 40];
    // Every thousandth row takes several cells.
    let large = |number: u32| vec![8; if number.is_multiple_of(1000) { 20_000 } else { 3 }];
    let expected = |mut rows: Vec<MetaRow>| {
        rows.sort();
        rows
    };
    for value in [small, large] {
        let (store, _) = Store::open(home.path(), quick()).unwrap();
        load(&store).unwrap();
        let largest = || store.handle.shared.engine().largest_write();
        store.enqueue(Batch { meta_rows: rows(value), ..batch(3, vec![]) }).unwrap();
        store.drain().unwrap();
        assert!((1..6000).contains(&largest()), "{} cells at once", largest());
        store.defragment().unwrap();
        assert!((1..6000).contains(&largest()), "{} cells at once", largest());
        drop(store);
        let (store, loaded) = Store::open(home.path(), quick()).unwrap();
        load(&store).unwrap();
        let loaded = loaded.unwrap();
        assert_eq!(loaded.mark.index, 3);
        assert!(loaded.meta_rows == expected(rows(value)));
    }
}

#[test]
fn compaction_frees_logical_bytes_and_defragment_frees_files() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    for main in 2..2000 {
        store.enqueue(batch(main as u64, vec![put(main, 0, 3000)])).unwrap();
    }
    store.drain().unwrap();
    let (full, full_files) = (store.logical_bytes(), store.size_on_disk());
    assert!(full > 1998 * 3000);
    let compaction = Some(Compaction { revision: 1900, keep: RevisionSet::default() });
    store.enqueue(Batch { compaction, ..batch(2000, vec![]) }).unwrap();
    store.wait_compacted(1900).unwrap();
    assert!((99 * 3000..99 * 3050).contains(&store.logical_bytes()), "{}", store.logical_bytes());
    store.defragment().unwrap();
    assert!(store.size_on_disk() * 4 < full_files, "{} of {full_files}", store.size_on_disk());
    assert_eq!(all(&store).len(), 99);
    assert_eq!(
        fs::read_dir(&dir).unwrap().filter(|e| e.as_ref().unwrap().path().is_dir()).count(),
        1
    );
}

#[test]
fn compaction_rewrites_a_file_only_when_it_is_a_fifth_empty_or_has_many_gaps() {
    // The records that stay, and whether their file does.
    let few_gaps: fn(i64) -> bool = |main| main % 100 != 0;
    for (stays, is_kept) in [(few_gaps, true), (|it| it % 3 != 0, false), (|it| it < 800, false)] {
        let home = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(home.path(), quick()).unwrap();
        let mut records: Vec<_> = (2..=2000).map(|main| put(main, 0, 200)).collect();
        store.enqueue(batch(1, records.clone())).unwrap();
        store.drain().unwrap();
        let before = record_files(home.path());
        records.retain(|record| stays(record.revision.main));
        let keep = records.iter().map(|record| record.revision).collect();
        let compaction = Some(Compaction { revision: 2000, keep });
        store.enqueue(Batch { compaction, ..batch(2, vec![]) }).unwrap();
        store.wait_compacted(2000).unwrap();
        let after = record_files(home.path());
        assert_eq!((after.len(), after == before), (1, is_kept));
        for main in 2..=2000 {
            assert_eq!(value_at(&store, main, 0).is_some(), stays(main), "{main}");
        }
        drop(store);
        assert!(load(&Store::open(home.path(), quick()).unwrap().0).unwrap() == records);
    }
}

#[test]
fn the_index_of_a_file_fits_into_a_cell_with_the_largest_numbers() {
    let (mut blocks, mut end) = (run::Blocks::default(), 0);
    while !blocks.is_full() {
        blocks.push(Revision::new(i64::MAX, i32::MAX.into()), end, &[&[7; 20_000]]);
        end += 20_000;
    }
    let mut changes = run::Changes::default();
    changes.put_index(u64::MAX, end, &blocks);
    assert!(changes.cells[0].1.as_ref().unwrap().len() <= cell::CELL_LIMIT);
}

#[test]
fn a_paused_compaction_removes_nothing() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    let pause = store.pause_compaction();
    let compaction = Some(Compaction { revision: 3, keep: RevisionSet::default() });
    store.enqueue(batch(1, vec![put(2, 0, 20), put(3, 0, 20), put(4, 0, 20)])).unwrap();
    store.enqueue(Batch { compaction, ..batch(2, vec![]) }).unwrap();
    // Commands and batches after the compaction are still processed.
    store.defragment().unwrap();
    store.enqueue(batch(3, vec![put(5, 0, 20)])).unwrap();
    store.flush().unwrap();
    assert_eq!(all(&store).len(), 4);
    drop(pause);
    store.wait_compacted(3).unwrap();
    assert_eq!(all(&store), [put(4, 0, 20), put(5, 0, 20)]);
}

#[test]
fn waiting_for_an_unscheduled_compaction_returns() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.wait_compacted(77).unwrap();
}

#[test]
fn after_a_failed_write_every_call_reports_it_and_reads_continue() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, 20)])).unwrap();
    store.drain().unwrap();
    store.handle.shared.fail("no space left on device".into());
    let results = [
        store.enqueue(batch(2, vec![put(3, 0, 20)])),
        store.drain(),
        store.flush(),
        store.defragment(),
        store.reset(),
        store.wait_compacted(1),
    ];
    for result in results {
        let error = result.unwrap_err().to_string();
        assert!(error.contains("no space left on device"), "{error}");
    }
    assert_eq!(store.is_failed().as_deref(), Some("no space left on device"));
    assert_eq!(value_at(&store, 2, 0), kv_of(&put(2, 0, 20)));
}

#[test]
fn records_out_of_order_and_long_row_keys_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, vec![put(5, 0, 20)])).unwrap();
    for wrong in [put(5, 0, 20), put(4, 9, 20)] {
        let error = store.enqueue(batch(2, vec![wrong])).unwrap_err();
        assert!(matches!(error, StoreError::OutOfOrder { .. }), "{error}");
    }
    let meta_rows = vec![MetaRow { table: 1, key: vec![0; 1025], value: None }];
    let error = store.enqueue(Batch { meta_rows, ..batch(2, vec![]) }).unwrap_err();
    assert!(matches!(error, StoreError::RowKeyTooLong(1025)), "{error}");
    assert_eq!(all(&store).len(), 1);
}

#[test]
fn a_store_that_was_being_filled_opens_as_new() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    store.enqueue(batch(0, vec![put(2, 0, 20)])).unwrap();
    drop(store);
    let (store, loaded) = Store::open(&dir, quick()).unwrap();
    assert_eq!(loaded, None);
    assert_eq!(all(&store), []);
    store.enqueue(batch(9, vec![put(2, 0, 20)])).unwrap();
}

#[test]
fn readers_see_every_record_while_it_is_written_compacted_and_copied() {
    let mixed = |main| put(main, 0, if main % 10 == 2 { 20_000 } else { 900 });
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    let keep: RevisionSet = (2..300).step_by(3).map(|main| Revision::new(main, 0)).collect();
    let reader = {
        let (store, keep) = (store.clone(), keep.clone());
        std::thread::spawn(move || {
            let mut newest = 1;
            while newest < 599 {
                let found: Vec<i64> = all(&store).iter().map(|r| r.revision.main).collect();
                assert!(found.is_sorted());
                assert!(found.last().copied().unwrap_or(1) >= newest, "went back");
                newest = found.last().copied().unwrap_or(1);
                let expected = keep.iter().filter(|at| at.main <= newest).count();
                assert_eq!(
                    found.iter().filter(|m| keep.contains(&Revision::new(**m, 0))).count(),
                    expected
                );
                if newest >= 2 {
                    assert_eq!(value_at(&store, newest, 0), kv_of(&mixed(newest)));
                    assert_eq!(value_at(&store, 2, 0), kv_of(&mixed(2)));
                }
            }
        })
    };
    for main in 2..600 {
        store.enqueue(batch(main as u64, vec![mixed(main)])).unwrap();
        if main == 310 {
            let compaction = Some(Compaction { revision: 299, keep: keep.clone() });
            store.enqueue(Batch { compaction, ..batch(310, vec![]) }).unwrap();
        }
        if main % 150 == 0 {
            store.defragment().unwrap();
        }
    }
    reader.join().unwrap();
    store.wait_compacted(299).unwrap();
    assert_eq!(all(&store).len(), keep.iter().len() + 300);
}
