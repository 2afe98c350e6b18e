//! Tests of the recorder, of times, and of a store whose files are written without a cluster.

use std::fs;
use std::path::Path;

use node::backup::Progress;
use node::backup::rows::{self, Row, Tables};
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::{Event, KeyValue};
use protocol::time_axis::{PointKind, Removed};

use crate::at::AtError;
use crate::follow::recorder::{Break, Recorder};
use crate::format::{self, Block, ChangesName, Position, Proof, Root};
use crate::writer::{Changes, Writer};
use crate::{At, Error, Request, Snapshot, Store};

fn pair(revision: i64, value: &'static str) -> KeyValue {
    KeyValue {
        key: "k".into(),
        value: value.into(),
        create_revision: 2,
        mod_revision: revision,
        version: revision - 1,
        lease: 0,
    }
}

fn put(revision: i64, value: &'static str) -> Event {
    Event { kv: Some(pair(revision, value)), ..Event::default() }
}

fn header(revision: i64) -> ResponseHeader {
    ResponseHeader { revision, raft_term: 3, ..ResponseHeader::default() }
}

/// Revision N is seen at N seconds, and probed 100 ms later.
struct Scene {
    directory: tempfile::TempDir,
    writer: Writer,
    recorder: Recorder,
    files: u64,
    recent: Vec<(ChangesName, Changes)>,
}

impl Scene {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let recorder =
            Recorder::new(Position { timeline: 1, revision: 2, ..Position::default() }, false);
        let scene = Self {
            writer: Writer::open(directory.path(), &[]).unwrap().0,
            directory,
            recorder,
            files: 0,
            recent: Vec::new(),
        };
        assert_eq!(scene.snapshot("v"), Proof::First);
        scene
    }

    fn snapshot(&self, value: &'static str) -> Proof {
        let (file, revision) = (
            os::Reopenable::temporary(&self.writer.room).unwrap(),
            self.recorder.position.revision,
        );
        Tables::default()
            .write::<Error>(&file, |sink| {
                sink(Row { revision, sub: 0, is_deletion: false, pair: pair(revision, value) })
            })
            .unwrap();
        let snapshot = Snapshot {
            timeline: self.recorder.position.timeline,
            revision,
            unix_ms: revision as u64 * 1000 + 200,
            first_changes: self.files + 1,
            ..Snapshot::default()
        };
        self.writer.add_snapshot(snapshot, file, &|it| panic!("{it}")).unwrap().proof
    }

    fn write(&mut self, revisions: impl IntoIterator<Item = i64>) {
        for revision in revisions {
            let events: Vec<_> =
                (self.recorder.position.revision + 1..=revision).map(|it| put(it, "v")).collect();
            self.recorder.on_events(&events, revision as u64 * 1000).unwrap();
            self.recorder.on_probe(&header(revision), revision as u64 * 1000 + 100);
            let changes = self.writer.seal(self.recorder.take().unwrap()).unwrap();
            self.files += 1;
            self.recent.push((
                self.writer.put_changes((self.files, self.files), &changes).unwrap(),
                changes,
            ));
            self.writer.merge(&mut self.recent).unwrap();
        }
        self.writer.update_root(|it| it.last_changes = self.files).unwrap();
    }

    /// The revision in the restored file.
    fn restore(&self, at: At, salvage: bool) -> Result<i64, String> {
        let (room, progress) = (self.directory.path(), &Progress::default());
        let restored = self
            .writer
            .store
            .restore(Request {
                at,
                deleted_namespace: None,
                selection: None,
                with_history: false,
                salvage,
                room,
                progress,
            })
            .map_err(|it| it.to_string())?;
        assert_eq!(restored.losses.is_empty(), !salvage);
        Ok(node::backup::verify(restored.file.path(), progress).unwrap().revision)
    }

    fn at(&self, unix_ms: u64) -> Result<i64, String> {
        self.restore(At::Time(unix_ms), false)
    }

    fn problems(&self) -> String {
        self.writer.store.status(self.directory.path()).unwrap().problems.join("\n")
    }
}

#[test]
fn a_time_has_no_later_write_and_is_refused_where_changes_came_late() {
    let mut scene = Scene::new();
    scene.write([3, 4, 20, 21]);
    assert_eq!([2200, 3999, 4001, 21_050].map(|it| scene.at(it).unwrap()), [2, 3, 4, 21]);
    let gap = scene.at(10_000).unwrap_err();
    assert!(gap.contains("revision 4 before it") && gap.contains("revision 20 after it"), "{gap}");
    assert!(scene.at(2000).unwrap_err().contains("before the beginning"));
    assert!(scene.at(22_000).unwrap_err().contains("after the end"));
    assert_eq!(scene.restore(At::Revision(10, None), false), Ok(10));
    // However short the outage is.
    scene.recorder.watch();
    scene.recorder.on_events(&[put(21, "v")], 0).unwrap();
    scene.write([22, 23]);
    assert!(scene.at(21_500).is_err() && scene.at(22_500) == Ok(22));
}

#[test]
fn merging_and_pruning_keep_what_a_kept_time_needs() {
    let mut scene = Scene::new();
    for revisions in [3..=30, 31..=66, 67..=70] {
        scene.write(revisions);
        assert_eq!(scene.snapshot("v"), Proof::Equal);
    }
    assert_eq!(scene.writer.store.catalog().unwrap().changes.len(), 9);
    // A damaged snapshot replaces nothing.
    let third = scene.directory.path().join("snapshot-000003.db");
    let whole = fs::read(&third).unwrap();
    fs::write(&third, "").unwrap();
    assert_eq!(scene.writer.prune(70_200, 2_200).unwrap(), 1);
    assert_eq!((scene.at(31_500), scene.restore(At::Time(68_500), true)), (Ok(31), Ok(68)));
    fs::write(&third, whole).unwrap();
    assert_eq!((scene.writer.prune(70_200, 2_200).unwrap(), scene.at(67_999)), (1, Ok(67)));
    assert_eq!(
        (scene.writer.prune(80_000, 0).unwrap(), scene.restore(At::Latest, false)),
        (1, Ok(70))
    );
    assert_eq!(
        (scene.problems(), scene.writer.store.catalog().unwrap().sizes.len()),
        (String::new(), 4)
    );
}

#[test]
fn a_snapshot_that_differs_discredits_the_changes_and_prunes_nothing() {
    let mut scene = Scene::new();
    scene.write(3..=5);
    assert_eq!(scene.snapshot("other"), Proof::Different);
    assert!(scene.at(4500).unwrap_err().contains("snapshot-000002.db differs"));
    assert!(
        scene.problems().contains("differs")
            && !scene.writer.store.latest().unwrap().problems.is_empty()
    );
    assert_eq!(scene.writer.prune(80_000, 0).unwrap(), 0);
}

#[test]
fn every_damaged_or_missing_file_is_named_and_never_changes_a_result() {
    let mut scene = Scene::new();
    scene.write(3..=4);
    scene.snapshot("v");
    scene.write(5..=6);
    for name in scene.writer.store.catalog().unwrap().sizes.keys().filter(|it| *it != "lock") {
        let (path, stem) = (scene.directory.path().join(name), name.split("-t").next().unwrap());
        let whole = fs::read(&path).unwrap();
        let flipped = (0..whole.len())
            .step_by(whole.len() / 20)
            .map(|at| [&whole[..at], &[whole[at] ^ 1], &whole[at + 1..]].concat());
        for damaged in flipped
            .chain([vec![], whole[..whole.len() - 1].to_vec(), whole.repeat(2)])
            .map(Some)
            .chain([None])
        {
            damaged.map_or_else(|| fs::remove_file(&path), |it| fs::write(&path, it)).unwrap();
            assert!(scene.problems().contains(stem), "{name}: {}", scene.problems());
            for (at, revision) in [(At::Latest, 6), (At::Time(3500), 3), (At::Revision(5, None), 5)]
            {
                let restored = scene.restore(at, false);
                assert!(
                    restored.as_ref().map_or_else(|it| it.contains(stem), |it| *it == revision),
                    "{name}: {restored:?}"
                );
            }
        }
        fs::write(&path, whole).unwrap();
    }
}

#[test]
fn a_copy_of_a_running_store_is_valid_wherever_a_merge_or_a_snapshot_falls() {
    for (listed, copied) in [(10, 12), (58, 63), (70, 190)] {
        let (mut scene, copy) = (Scene::new(), tempfile::tempdir().unwrap());
        scene.writer.update_root(|root| root.snapshot_every_ms = Some(1)).unwrap();
        scene.write(3..=listed);
        let names = scene.writer.store.catalog().unwrap().sizes;
        scene.write(listed + 1..=copied);
        scene.snapshot("v");
        for name in names.keys() {
            let _vanished = fs::copy(scene.directory.path().join(name), copy.path().join(name));
        }
        scene.writer.store = Store::open(copy.path(), None).unwrap();
        assert_eq!(scene.problems(), "");
        assert_eq!(scene.restore(At::Latest, false), Ok(listed.min(62)));
        assert!(scene.writer.store.catalog().unwrap().copy_warning().is_some());
    }
}

#[test]
fn a_late_file_of_a_former_writer_changes_no_result() {
    for late in 3..=9 {
        let (mut former, mut scene) = (Scene::new(), Scene::new());
        former.write([late]);
        scene.write([5, 7, 9]);
        scene.writer.put_changes((1, 1), &former.recent[0].1).unwrap();
        for revision in 3..=9 {
            assert_eq!(scene.restore(At::Revision(revision, None), false), Ok(revision));
        }
        assert_eq!((scene.restore(At::Latest, false), scene.snapshot("v")), (Ok(9), Proof::Equal));
    }
}

#[test]
fn a_time_that_occurred_twice_is_refused_and_lost_data_is_pointed_to() {
    let mut scene = Scene::new();
    scene.write(3..=12);
    scene.recorder =
        Recorder::new(Position { timeline: 2, revision: 4, ..Position::default() }, false);
    scene.snapshot("v");
    scene.write(5..=7);
    let refusal = scene.at(5_500).unwrap_err();
    assert!(refusal.contains("--at 5@1 for the first time, or --at 5@2"), "{refusal}");
    assert_eq!([3_500, 9_500].map(|time| scene.at(time)), [Ok(3), Ok(9)]);
    assert!(
        scene.writer.store.latest().unwrap().warnings[0].contains("--at 12@1 has the earlier data")
    );
    scene.snapshot("v");
    assert_eq!((scene.writer.prune(60_000, 1).unwrap(), scene.at(9_500)), (0, Ok(9)));
}

#[test]
fn a_second_writer_a_later_format_and_foreign_files_are_refused() {
    let Scene { directory, writer, .. } = Scene::new();
    assert!(matches!(Writer::open(directory.path(), &[]), Err(Error::Locked)));
    drop(writer);
    fs::write(
        directory.path().join(format::ROOT),
        format::encode_json(&Root { format: 2, ..Root::default() }).unwrap(),
    )
    .unwrap();
    assert!(matches!(Writer::open(directory.path(), &[]), Err(Error::LaterFormat(2))));
    let foreign = tempfile::tempdir().unwrap();
    fs::write(foreign.path().join("snapshot-000001.db"), "mine").unwrap();
    assert!(matches!(Writer::open(foreign.path(), &[]), Err(Error::Refused(_))));
}

#[test]
fn changes_are_encrypted() {
    let (directory, key) = (tempfile::tempdir().unwrap(), age::pq::Identity::generate());
    let (writer, _) =
        Writer::open(directory.path(), &[key.to_public().to_string().parse().unwrap()]).unwrap();
    let mut recorder = Recorder::default();
    recorder.on_events(&[put(1, "secret")], 0).unwrap();
    let block = age::decrypt(&key, &writer.seal(recorder.take().unwrap()).unwrap().blocks).unwrap();
    assert_eq!(format::changes(&block).unwrap().next().unwrap().unwrap().pair.value, "secret");
}

#[test]
fn a_timeline_ends_where_the_history_may_be_another() {
    let resumed = || {
        let mut recorder = Recorder::new(Position { revision: 4, ..Position::default() }, false);
        recorder.on_events(&[put(5, "a")], 9000).unwrap();
        recorder.take();
        assert_eq!(recorder.watch(), 5);
        recorder.on_probe(&header(5), 9000);
        assert!(!recorder.is_due());
        recorder
    };
    assert_eq!(resumed().on_events(&[put(5, "a"), put(6, "a")], 0), Ok(()));
    assert_eq!(resumed().on_events(&[put(5, "b"), put(6, "a")], 0), Err(Break::Restored));
    assert_eq!(resumed().on_events(&[put(6, "a")], 0), Err(Break::Restored));
    assert_eq!(resumed().on_events(&[put(5, "a"), put(7, "a")], 0), Err(Break::Skipped));
    let large =
        Recorder::new(Position { database_bytes: 1000 << 20, ..Position::default() }, false);
    assert_eq!(
        [(900, 1100), (900, 1300), (9, 1300)]
            .map(|(revision, mib)| large.check_growth(revision, mib << 20).is_ok()),
        [true, false, true]
    );
    for (header, now, why) in [
        (header(4), 9000, Break::Restored),
        (ResponseHeader { raft_term: 2, ..header(9) }, 9000, Break::Restored),
        (ResponseHeader { cluster_id: 7, ..header(9) }, 9000, Break::OtherCluster),
        (header(30_000), 9000, Break::TooFar),
        (header(9), 1000, Break::Clock(-8000)),
    ] {
        assert_eq!(resumed().check(&header, 5, now), Err(why));
    }
}

#[test]
fn a_deletion_stands_out_from_the_usual_ones_and_may_take_seconds() {
    let block = |(second, deletions): (u64, u32)| {
        let revision = second as i64 * 1000;
        (
            1,
            Block {
                deletions,
                deletion_revision: revision,
                revision: revision + 999,
                deletion_ms: second * 1000,
                unix_ms: second * 1000 + 999,
                ..Block::default()
            },
        )
    };
    let blocks: Vec<_> = (0..).zip([3, 4, 3, 40, 900, 700, 3, 2, 4, 50, 3]).map(block).collect();
    let found: Vec<_> = crate::axis::large_deletions(&blocks, 11)
        .into_iter()
        .map(|it| (it.revision, it.kind))
        .collect();
    assert_eq!(
        found,
        [
            (2999, PointKind::BeforeDeletion { keys: 1640, removed: Removed::Unknown }),
            (8999, PointKind::BeforeDeletion { keys: 50, removed: Removed::Unknown })
        ]
    );
}

#[test]
fn times_are_read_in_the_local_zone() {
    let time = |text: &str| text.parse::<jiff::Timestamp>().unwrap();
    let now = time("2026-12-31T09:00Z")
        .to_zoned_datetime(jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap());
    for (text, utc) in [
        ("3:12", "12-31T02:12"),
        ("23:00:05", "12-30T22:00:05"),
        ("03:12 UTC", "12-31T03:12"),
        ("03:12+02:00", "12-31T01:12"),
        ("yesterday 03:12", "12-30T02:12"),
        ("Yesterday at 3pm", "12-30T14:00"),
        ("2026-12-30 3:12", "12-30T02:12"),
        ("2026-12-30 03:12:00 +0300 MSK", "12-30T00:12"),
        ("Dec 30 03:12:00.5", "12-30T02:12:00.5"),
        ("Sun 2026-10-25 02:30:00 CEST", "10-25T00:30"),
        ("Wed Dec 30 12:12:00 AM UTC 2026", "12-30T00:12"),
        ("Wed, 30 Dec 2026 03:12:00 -0100", "12-30T04:12"),
        ("monday 9:00", "12-28T08:00"),
        ("@1798600000", "12-30T03:06:40"),
        ("an hour ago", "12-31T08:00"),
        ("-10min", "12-31T08:50"),
        ("2026-12-30T03:12", "12-30T02:12"),
        ("10 min ago", "12-31T08:50"),
        ("1d 2h ago", "12-30T07:00"),
        ("2026-07-01 03:12", "07-01T01:12"),
        ("2026-12-31T03:12:00-05:00", "12-31T08:12"),
    ] {
        assert_eq!(
            At::parse(text, &now),
            Ok(At::Time(time(&format!("2026-{utc}Z")).as_millisecond() as u64)),
            "{text}"
        );
    }
    assert_eq!(At::parse("03:12 PST", &now), Err(AtError::Zone("PST".into())));
    assert_eq!(At::parse("Mon 2026-12-30 03:12", &now), Err(AtError::Weekday));
    assert_eq!(At::parse("17@2", &now), Ok(At::Revision(17, Some(2))));
    assert_eq!(At::parse("2026-10-25 02:30", &now), Err(AtError::Ambiguous));
    for text in [
        "",
        "0",
        "0312",
        "-5",
        "10m",
        "25:00",
        "3:12 4:12",
        "13:00 pm",
        "12/11/2026 03:12",
        "2026-12-31",
        "9999 years ago",
    ] {
        assert_eq!(At::parse(text, &now), Err(AtError::Syntax), "{text}");
    }
}

/// The corpus is a store of format 1.
#[test]
fn the_fuzz_corpus_is_accepted_and_restored() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/corpus/backup-store");
    let store = Store::open(&corpus, None).unwrap();
    for name in store.catalog().unwrap().sizes.keys().filter(|it| crate::is_store_file(it)) {
        assert!(crate::fuzz::store_file(&fs::read(corpus.join(name)).unwrap()), "{name}");
    }
    let (room, progress, mut keys) = (&std::env::temp_dir(), &Progress::default(), Vec::new());
    let restored = store
        .restore(Request {
            at: At::Latest,
            deleted_namespace: None,
            selection: None,
            with_history: true,
            salvage: false,
            room,
            progress,
        })
        .unwrap();
    rows::read::<Error>(restored.file.path(), progress, &mut |it| {
        keys.push((it.revision, it.pair.key[0], it.is_deletion, it.pair.lease != 0));
        Ok(())
    })
    .unwrap();
    assert_eq!(keys, [(2, b'a', false, false), (3, b'b', false, true), (4, b'a', true, false)]);
}
