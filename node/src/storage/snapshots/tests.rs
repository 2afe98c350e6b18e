//! Snapshots of real stores in temporary directories.

use std::collections::HashMap;
use std::fs;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt as _;

use tempfile::TempDir;

use super::*;
use crate::state::mvcc::{Fields, Record, RecordKind, Revision};
use crate::storage::disk::{Clock, Job, SimulatedDisk, Throttle};
use crate::storage::record_codec::RecordView;
use crate::storage::snapshot_file::SnapshotWriter;
use crate::storage::store::{Batch, Compaction, Store};

const VALUE_BYTES: usize = 480_000;

/// The files of a member, and its state. Each put is one entry, with its revision as index.
struct Member {
    home: TempDir,
    snapshots: Snapshots,
    store: Store,
    state: State,
}

impl Member {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("snap")).unwrap();
        let snapshots = Snapshots::new(&home.path().join("snap"));
        let (store, _) = Store::open(&home.path().join("state"), Default::default()).unwrap();
        Self { home, snapshots, store, state: State::default() }
    }

    fn with_puts(count: usize) -> Self {
        let mut member = Self::new();
        member.put(count);
        member
    }

    fn put(&mut self, count: usize) {
        for _ in 0..count {
            let main = self.state.kv.revision() + 1;
            let (key, value) = ([main as u8 % 4], vec![main as u8; VALUE_BYTES]);
            let kv = Fields { key: &key, value: &value, mod_revision: main, ..Fields::default() };
            let record =
                Record { revision: Revision::new(main, 0), kind: RecordKind::Put(kv.pack()) };
            self.state.kv.restore_record(&record);
            (self.state.applied.index, self.state.applied.term) = (main as u64, 1);
            let batch =
                Batch { mark: mark(&self.state), records: vec![record], ..Batch::default() };
            self.store.enqueue(batch).unwrap();
        }
    }

    fn compact(&mut self, revision: i64) {
        self.state.kv.compact(revision).unwrap();
        let compaction = Some(Compaction::of(&self.state.kv));
        self.store
            .enqueue(Batch { mark: mark(&self.state), compaction, ..Batch::default() })
            .unwrap();
        self.store.wait_compacted(revision).unwrap();
    }

    fn take(&self) -> Place {
        let (meta, _) = self.snapshots.begin(&self.store, &self.state).unwrap().write().unwrap();
        (meta.index, meta.term)
    }

    fn stream(&self, place: Place) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        self.snapshots.open(place)?.send(&mut bytes).map(|_| bytes)
    }

    fn load(&mut self, place: Place) {
        self.state = self.snapshots.open(place).unwrap().load_into(&self.store).unwrap();
    }

    fn records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        let mut keep = |record: RecordView<'_>| {
            records.push(record.to_record());
            ControlFlow::Continue(())
        };
        self.store.scan(Revision::default(), i64::MAX, &mut keep).unwrap();
        records
    }

    /// The size of the files beside sled's own, in values. Hard links count once.
    fn values_on_disk(&self) -> usize {
        let (mut sizes, mut dirs) = (HashMap::new(), vec![self.home.path().to_owned()]);
        while let Some(dir) = dirs.pop() {
            for path in fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path()) {
                let metadata = path.metadata().unwrap();
                if metadata.is_dir() {
                    dirs.push(path);
                } else if dir.ends_with("records") || dir.ends_with("snap") {
                    sizes.insert(metadata.ino(), metadata.len());
                }
            }
        }
        sizes.values().sum::<u64>() as usize / VALUE_BYTES
    }

    fn damage_a_shared_file(&self) {
        let mut files = fs::read_dir(self.home.path().join("snap/records")).unwrap();
        let path = files.next().unwrap().unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        bytes[100] ^= 1;
        fs::write(path, bytes).unwrap();
    }
}

#[test]
fn a_snapshot_and_a_rebuild_from_it_make_no_copy_of_the_records() {
    let mut member = Member::with_puts(40);
    let job = member.snapshots.begin(&member.store, &member.state).unwrap();
    let records = member.records();
    member.put(5);
    let (meta, size) = job.write().unwrap();
    member.store.drain().unwrap();
    assert!(size < 2000, "{size}");
    assert_eq!(member.values_on_disk(), 45);
    member.store.defragment().unwrap();
    assert!(member.values_on_disk() <= 49);
    member.load((meta.index, meta.term));
    assert!(member.records() == records);
    assert_eq!((member.state.kv.revision(), member.values_on_disk()), (41, 40));
}

#[test]
fn compacted_records_leave_the_disk_with_the_last_snapshot_that_has_them() {
    let mut member = Member::with_puts(40);
    let old = member.take();
    member.put(1);
    member.compact(42);
    assert!(member.store.dropped_bytes() >= 36 * VALUE_BYTES as u64);
    let (new, open) = (member.take(), member.snapshots.open(old).unwrap());
    assert!(!member.snapshots.prune(new, 1, &mut Throttle::off()).unwrap());
    open.send(std::io::sink()).expect("an open snapshot keeps its files");
    assert!(member.snapshots.prune(new, 1, &mut Throttle::off()).unwrap());
    assert_eq!((member.snapshots.places().unwrap(), member.values_on_disk()), (vec![new], 4));
}

#[test]
fn a_snapshot_can_begin_while_old_files_are_freed() {
    let mut member = Member::with_puts(20);
    member.take();
    member.put(1);
    member.compact(22);
    let (users, (send, was_locked)) = (member.snapshots.users.clone(), std::sync::mpsc::channel());
    let mut throttle =
        Throttle::new(Job::WRITER, Clock::Real, move || send.send(users.is_locked()).is_ok());
    assert!(member.snapshots.prune(member.take(), 1, &mut throttle).unwrap());
    assert_eq!((was_locked.try_iter().max(), member.values_on_disk()), (Some(false), 4));
}

#[test]
fn old_files_are_freed_slowly_only_with_room_for_writes_and_a_backup() {
    const GIB: u64 = 1 << 30;
    for (free, is_slow) in [(GIB, false), (2 * GIB + VALUE_BYTES as u64, false), (3 * GIB, true)] {
        let (mut member, disk) = (Member::new(), SimulatedDisk::new());
        disk.set_capacity(Some(free));
        let snapshots = Snapshots::new(disk.root());
        // A write counts only for a moment, which a busy machine can miss.
        let has_steps = (0..10).any(|_| {
            member.store.drain().unwrap();
            member.put(1);
            snapshots.prune_throttle(&member.store).is_active()
        });
        assert_eq!(has_steps, is_slow, "{free} bytes free");
    }
}

#[test]
fn a_small_snapshot_with_its_own_records_stays_while_the_log_continues_it() {
    let member = Member::with_puts(1);
    let first = SnapshotMeta { index: 1, term: 1, ..SnapshotMeta::default() };
    SnapshotWriter::create(member.snapshots.dir(), &first).unwrap().finish().unwrap();
    let newest = member.take();
    for (log_first, left) in [(2, vec![newest, (1, 1)]), (3, vec![newest])] {
        assert!(member.snapshots.prune(newest, log_first, &mut Throttle::off()).unwrap());
        assert_eq!(member.snapshots.places().unwrap(), left);
    }
}

#[test]
fn a_receiver_writes_only_the_records_that_it_lacks() {
    for (compacted, written_max) in [(None, 10), (Some(13), 19)] {
        let (mut sender, mut receiver) = (Member::with_puts(50), Member::with_puts(40));
        compacted.into_iter().for_each(|revision| sender.compact(revision));
        receiver.take();
        let place = sender.take();
        receiver.snapshots.receive(&sender.stream(place).unwrap()[..], |_, _| true).unwrap();
        assert!(receiver.values_on_disk() <= 40 + written_max, "{}", receiver.values_on_disk());
        receiver.load(place);
        assert!(receiver.records() == sender.records());
        assert!(receiver.stream(place).unwrap() == sender.stream(place).unwrap());
    }
}

#[test]
fn a_transfer_that_is_cut_changed_or_not_the_announced_one_leaves_no_file() {
    let (sender, receiver) = (Member::with_puts(30), Member::new());
    let good = sender.stream(sender.take()).unwrap();
    let mut changed = good.clone();
    changed[good.len() - 100] ^= 1;
    let receive = |bytes: &[u8], size: usize| {
        receiver.snapshots.receive(bytes, |_, whole| whole.is_none_or(|it| it.size == size as u64))
    };
    for (bytes, size) in [(&good[..good.len() - 1], good.len()), (&changed, good.len()), (&good, 7)]
    {
        assert!(receive(bytes, size).is_err());
        assert_eq!((receiver.snapshots.places().unwrap(), receiver.values_on_disk()), (vec![], 0));
    }
    assert_eq!(receive(&good, good.len()).unwrap().index, 31);
}

#[test]
fn a_damaged_record_file_is_not_sent_is_reported_and_is_replaced_by_a_transfer() {
    let (whole, mut damaged) = (Member::with_puts(30), Member::with_puts(30));
    let place = damaged.take();
    damaged.damage_a_shared_file();
    assert!(damaged.stream(place).unwrap_err().is_damage());
    let again = damaged.snapshots.begin(&damaged.store, &damaged.state).unwrap().write();
    assert!(again.unwrap_err().is_damage());
    assert!(futures::FutureExt::now_or_never(damaged.store.corruption()).is_some());
    damaged.snapshots.receive(&whole.stream(whole.take()).unwrap()[..], |_, _| true).unwrap();
    damaged.load(place);
    assert!(damaged.records() == whole.records());
}

#[test]
fn compacted_records_in_a_snapshot_are_removed_after_loading_it() {
    let mut member = Member::with_puts(12);
    member.state.kv.compact(13).unwrap();
    let place = member.take();
    let stream = member.stream(place).unwrap();
    for holds_records in [false, true] {
        if holds_records {
            fs::write(snapshot_file::path(member.snapshots.dir(), 13, 1), &stream).unwrap();
        }
        member.load(place);
        member.store.wait_compacted(13).unwrap();
        assert_eq!(member.store.logical_bytes() as usize / VALUE_BYTES, 4);
    }
}
