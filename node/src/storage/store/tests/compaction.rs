//! Compaction keeps up with writes and snapshots.

use std::thread;

use super::*;

fn compact(store: &Store, index: u64, revision: i64) {
    let compaction = Some(Compaction { revision, keep: HashSet::new() });
    store.enqueue(Batch { compaction, ..batch(index, vec![]) }).unwrap();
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
    let options = StoreOptions { pending_limit: usize::MAX, ..quick() };
    let (store, _) = Store::open(home.path(), options).unwrap();
    // The writer waits in this command until the queue is full, so it is never idle.
    let (reply, go) = crossbeam_channel::bounded(0);
    store.shared().post(Command::Flush(reply)).unwrap();
    for main in 2..32 {
        store.enqueue(batch(main as u64, vec![put(main, 0, LARGE)])).unwrap();
        if main == 21 {
            compact(&store, 21, 21);
        }
    }
    let (reply, sealed) = crossbeam_channel::bounded(1);
    store.shared().post(Command::Seal(reply)).unwrap();
    go.recv().unwrap().unwrap();
    assert_eq!(sealed.recv().unwrap().sums.count, 10);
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
    let options = StoreOptions { pending_limit: usize::MAX, ..quick() };
    let (store, _) = Store::open(home.path(), options).unwrap();
    // The small record in each file makes the compaction read it.
    let file = |main| vec![put(main, 0, 20), put(main, 1, LARGE)];
    store.enqueue(batch(1, (2..8).flat_map(file).collect())).unwrap();
    let (reply, go) = crossbeam_channel::bounded(0);
    store.shared().post(Command::Flush(reply)).unwrap();
    compact(&store, 2, 7);
    store.enqueue(batch(3, vec![put(8, 0, 1 << 20)])).unwrap();
    store.enqueue(batch(4, vec![put(9, 0, 1 << 20)])).unwrap();
    let (reply, sealed) = crossbeam_channel::bounded(1);
    store.shared().post(Command::Seal(reply)).unwrap();
    go.recv().unwrap().unwrap();
    // The second write has waited for one file, not for four.
    assert_eq!(sealed.recv().unwrap().sums.count, 12);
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
    let keep = HashSet::from([records[0].revision, records[1].revision]);
    let compaction = Some(Compaction { revision: 4, keep });
    store.enqueue(Batch { compaction, ..batch(2, vec![]) }).unwrap();
    store.wait_compacted(4).unwrap();
    store.defragment().unwrap();
    invert();
    drop(store);
    let loaded = load(&Store::open(home.path(), quick()).unwrap().0).unwrap();
    assert!(loaded == [0, 1, 3].map(|at| records[at].clone()));
}
