//! Defragmentation beside other work.

use std::sync::atomic::AtomicBool;
use std::thread;

use super::*;

#[test]
fn writes_continue_while_a_snapshot_keeps_the_old_database() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, 20)])).unwrap();
    let snapshot = store.seal().unwrap().wait().unwrap();
    let old = snapshot.engine.dir().to_owned();
    thread::scope(|scope| {
        scope.spawn(|| store.defragment().unwrap());
        while store.shared().engine().dir() == old {
            thread::yield_now();
        }
        store.enqueue(batch(2, vec![put(3, 0, 20)])).unwrap();
        let (drained, is_drained) = crossbeam_channel::bounded(1);
        let store = &store;
        scope.spawn(move || drained.send(store.drain()));
        let written = is_drained.recv_timeout(Duration::from_secs(30));
        let was_kept = old.exists();
        drop(snapshot);
        assert!(matches!(written, Ok(Ok(()))) && was_kept);
    });
    assert!(!old.exists());
    assert_eq!(all(&store), [put(2, 0, 20), put(3, 0, 20)]);
}

#[test]
fn what_is_written_compacted_or_replaced_during_defragmentations_stays_so() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    let record = |main: i64| put(main, 0, [20, 5000, 90_000][main as usize % 3]);
    let is_written = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !is_written.load(Ordering::Relaxed) {
                    store.defragment().unwrap();
                }
            });
        }
        for main in 2..400 {
            let compaction =
                (main == 200).then(|| Compaction { revision: 150, keep: RevisionSet::default() });
            store.enqueue(Batch { compaction, ..batch(main as u64, vec![record(main)]) }).unwrap();
            store.drain().unwrap();
            if main == 100 {
                store.reset().unwrap();
            }
        }
        is_written.store(true, Ordering::Relaxed);
    });
    store.wait_compacted(150).unwrap();
    drop(store);
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    assert!(load(&store).unwrap() == (151..400).map(record).collect::<Vec<_>>());
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 2, "CURRENT and one generation");
}
