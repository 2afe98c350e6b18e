//! Compaction keeps up with writes and snapshots.

use std::thread;

use super::*;

fn compact(store: &Store, index: u64, revision: i64) {
    let compaction = Some(Compaction { revision, keep: RevisionSet::default() });
    store.enqueue(Batch { compaction, ..batch(index, vec![]) }).unwrap();
}

/// The number of records on disk after the batches of `enqueue`, with a writer that is never idle.
fn records_after(store: &Store, enqueue: impl FnOnce()) -> u64 {
    // The writer waits in this command until the queue is full.
    let (reply, go) = crossbeam_channel::bounded(0);
    store.shared().post(Command::Flush(reply)).unwrap();
    enqueue();
    let (reply, sealed) = crossbeam_channel::bounded(1);
    store.shared().post(Command::Seal(reply)).unwrap();
    go.recv().unwrap().unwrap();
    sealed.recv().unwrap().sums.count
}

/// The small record makes a compaction read the file.
fn file_to_read(main: i64) -> [Record; 2] {
    [put(main, 0, 20), put(main, 1, LARGE)]
}

fn with_endless_queue(home: &Path) -> Store {
    Store::open(home, StoreOptions { pending_limit: usize::MAX, ..quick() }).unwrap().0
}

#[test]
fn a_compaction_runs_behind_a_snapshot_and_never_ahead_of_it() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(&home.path().join("state"), quick()).unwrap();
    // The revision of the compaction is in the middle of the second run.
    store.enqueue(batch(1, (2..10).map(|main| put(main, 0, LARGE / 2)).collect())).unwrap();
    let (snapshot, files) = (store.seal().unwrap(), RecordFiles::of(home.path()));
    files.create_directory().unwrap();
    compact(&store, 2, 4);
    let mut shared = Vec::new();
    thread::scope(|scope| {
        let (compacted, is_compacted) = crossbeam_channel::bounded(1);
        let store = &store;
        scope.spawn(move || compacted.send(store.wait_compacted(4)));
        let share = |cell: &RunCell| {
            shared.push(cell.last.main);
            store.drain()?;
            if cell.last.main <= 5 {
                assert_eq!(all(store).len(), 8);
            } else if cell.last.main == 7 {
                is_compacted.recv_timeout(Duration::from_secs(30)).unwrap()?;
            }
            Ok::<(), StoreError>(())
        };
        assert_eq!(snapshot.share_with(&files, share).unwrap().count, 8);
    });
    assert_eq!((shared, files.ids().unwrap().len()), (vec![3, 5, 7, 9], 4));
    assert_eq!(all(&store).len(), 5);
}

#[test]
fn a_compaction_ends_before_half_as_much_is_written_again() {
    let home = tempfile::tempdir().unwrap();
    let store = with_endless_queue(home.path());
    let left = records_after(&store, || {
        for main in 2..32 {
            store.enqueue(batch(main as u64, vec![put(main, 0, LARGE)])).unwrap();
            if main == 21 {
                compact(&store, 21, 21);
            }
        }
    });
    assert_eq!(left, 10);
}

#[test]
fn files_of_large_records_are_dropped_without_being_read() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, (2..30).map(|main| put(main, 0, LARGE / 2)).collect())).unwrap();
    store.drain().unwrap();
    for file in fs::read_dir(store.shared().engine().dir().join("records")).unwrap() {
        fs::write(file.unwrap().path(), "").unwrap();
    }
    store.enqueue(batch(2, vec![put(30, 0, 20)])).unwrap();
    compact(&store, 3, 29);
    store.wait_compacted(29).unwrap();
    drop(store);
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    assert_eq!(load(&store).unwrap(), [put(30, 0, 20)]);
}

#[test]
fn a_step_that_reads_a_large_file_counts_for_all_its_bytes() {
    let home = tempfile::tempdir().unwrap();
    let store = with_endless_queue(home.path());
    store.enqueue(batch(1, (2..8).flat_map(file_to_read).collect())).unwrap();
    let left = records_after(&store, || {
        compact(&store, 2, 7);
        store.enqueue(batch(3, vec![put(8, 0, 1 << 20)])).unwrap();
        store.enqueue(batch(4, vec![put(9, 0, 1 << 20)])).unwrap();
    });
    // The second write has waited for one file, not for four.
    assert_eq!(left, 12);
}

#[test]
fn writes_do_not_wait_for_a_compaction_that_is_ahead_of_them() {
    let home = tempfile::tempdir().unwrap();
    let store = with_endless_queue(home.path());
    let unread = (2..8).map(|main| put(main, 0, LARGE));
    store.enqueue(batch(1, unread.chain((8..12).flat_map(file_to_read)).collect())).unwrap();
    let left = records_after(&store, || {
        compact(&store, 2, 11);
        for main in 12..17 {
            store.enqueue(batch(main as u64, vec![put(main, 0, 1 << 20)])).unwrap();
        }
    });
    // Six files are gone, which is enough for five writes of a quarter of a file.
    assert_eq!(left, 8 + 5);
}

#[test]
fn a_file_of_large_records_after_the_compaction_is_not_read() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, LARGE), put(3, 0, LARGE)])).unwrap();
    store.drain().unwrap();
    record_files(home.path()).iter().for_each(|file| fs::write(file, "").unwrap());
    compact(&store, 2, 2);
    store.wait_compacted(2).unwrap();
    assert_eq!(records_after(&store, || ()), 1);
}

#[test]
fn of_a_file_with_few_large_records_left_only_those_are_read() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    // Four files. The second stays as it is, between files that are packed anew.
    let records: Vec<_> = (2..34).map(|main| put(main, 0, LARGE / 8)).collect();
    let kept = [3].into_iter().chain(8..16).chain([20, 26, 31]);
    let kept: Vec<_> = kept.map(|at| records[at].clone()).collect();
    store.enqueue(batch(1, records)).unwrap();
    store.drain().unwrap();
    let engine = store.shared().engine();
    for cell in engine.read_some_cells(Revision::default(), 3).unwrap().iter().step_by(2) {
        let file = engine.dir().join(format!("records/{:016x}", cell.file().unwrap().unwrap()));
        let mut bytes = fs::read(&file).unwrap();
        bytes[100] ^= 1;
        fs::write(file, bytes).unwrap();
    }
    drop(engine);
    let keep = kept.iter().map(|record| record.revision).collect();
    let compaction = Some(Compaction { revision: 32, keep });
    store.enqueue(Batch { compaction, ..batch(2, vec![]) }).unwrap();
    store.wait_compacted(32).unwrap();
    drop(store);
    assert!(load(&Store::open(home.path(), quick()).unwrap().0).unwrap() == kept);
}

#[test]
fn files_of_large_records_that_stay_are_not_read_by_compaction_or_defragmentation() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    let records = [put(2, 0, LARGE), put(3, 0, LARGE), put(4, 0, 20), put(5, 0, 20)];
    store.enqueue(batch(1, records.to_vec())).unwrap();
    store.drain().unwrap();
    let invert = || {
        for file in record_files(home.path()) {
            let mut bytes = fs::read(&file).unwrap();
            bytes[100] ^= 1;
            fs::write(file, bytes).unwrap();
        }
    };
    invert();
    let keep = RevisionSet::from_iter([records[0].revision, records[1].revision]);
    let compaction = Some(Compaction { revision: 4, keep });
    store.enqueue(Batch { compaction, ..batch(2, vec![]) }).unwrap();
    store.wait_compacted(4).unwrap();
    store.defragment().unwrap();
    invert();
    drop(store);
    let loaded = load(&Store::open(home.path(), quick()).unwrap().0).unwrap();
    assert!(loaded == [0, 1, 3].map(|at| records[at].clone()));
}
