//! Tests of the measurement, beside a naive count.

use super::ranges::{Version, estimate, readings};
use super::tally::{ENTRIES_MAX, Tally, shortened};
use super::*;
use proptest::prelude::*;
use prost::Message as _;
use proto::mvccpb::KeyValue;

/// A key with the size of its new value, or `None` if it is deleted.
type Write = (Vec<u8>, Option<usize>);

fn database_file(writes: &[Write]) -> File {
    let row = |(revision, (key, size)): (i64, &Write)| {
        let mark: &[u8] = if size.is_none() { b"t" } else { b"" };
        let value = vec![b'v'; size.unwrap_or(0)].into();
        let record = KeyValue { key: key.clone().into(), value, ..KeyValue::default() };
        ([&revision.to_be_bytes()[..], b"_", &[0; 8], mark].concat(), record.encode_to_vec())
    };
    let mut writer = bbolt::Writer::new(Vec::new());
    writer.bucket(b"key", (2..).zip(writes).map(row)).expect("written");
    let (head, rest) = writer.finish().expect("written");
    let mut file = tempfile::tempfile().expect("a file");
    std::io::Write::write_all(&mut file, &[head.pages, rest].concat()).expect("written");
    file
}

fn naive(writes: &[Write], is_counted: impl Fn(&[u8]) -> bool) -> Usage {
    let mut usage = Usage::default();
    for (at, (key, size)) in writes.iter().enumerate().filter(|(_, it)| is_counted(&it.0)) {
        let bytes = (key.len() + size.unwrap_or(0)) as u64;
        usage.add(&match size.is_some() && writes[at + 1..].iter().all(|it| it.0 != *key) {
            true => Usage { keys: 1, bytes, ..Usage::default() },
            false => Usage { old_versions: 1, history_bytes: bytes, ..Usage::default() },
        });
    }
    usage
}

fn request(prefix: &[u8]) -> SpaceRequest {
    let directory = std::env::temp_dir();
    SpaceRequest { prefix: prefix.to_vec(), separator: b'/', estimate: false, directory }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_entry_of_a_file_has_what_a_naive_count_finds(
        writes in prop::collection::vec(("[ab/]{1,4}", prop::option::weighted(0.8, 0..50usize)), 0..80),
        prefix in "[a/]{0,2}",
        memory in 1..4_000usize,
    ) {
        let writes: Vec<Write> = writes.into_iter().map(|(key, size)| (key.into(), size)).collect();
        let (progress, _receiver) = watch::channel(Progress::default());
        let file = database_file(&writes);
        let space = database::count(file, &request(prefix.as_bytes()), memory, &progress)?;
        prop_assert_eq!(space.revision, writes.len() as i64 + 1);
        prop_assert_eq!(space.root.usage, naive(&writes, |key| key.starts_with(prefix.as_bytes())));
        for (_, entry) in space.root.outline(9, CHILDREN_MAX) {
            prop_assert_ne!(entry.kind, EntryKind::Rest);
            let is_in = |key: &[u8]| match entry.kind {
                EntryKind::Key => key == entry.name,
                _ => key.starts_with(&entry.name),
            };
            prop_assert_eq!(entry.usage, naive(&writes, is_in));
        }
    }
}

fn tally(keys: impl Iterator<Item = (String, u64)>) -> Space {
    let mut tally = Tally::new(b"", b'/');
    for (key, bytes) in keys {
        tally.add(&shortened(key.as_bytes()), Usage { keys: 1, bytes, ..Usage::default() });
    }
    tally.finish()
}

#[test]
fn whatever_the_shape_of_the_keys_few_entries_are_kept_and_the_large_one_is_among_them() {
    let shapes: [fn(u64) -> String; 3] = [
        |n| format!("/a/{n:06}"),
        |n| format!("/a/{n:06}/name"),
        |n| format!("/a/{:03}/{:02}/{n:06}", n / 100, n / 10 % 10),
    ];
    for shape in shapes {
        let keys = (0..60_000).map(|n| (shape(n), if n == 41_234 { 1 << 20 } else { 100 + n % 7 }));
        let space = tally(keys.chain([("/b/small/key".to_owned(), 1)]));
        let all = space.root.outline(9, usize::MAX);
        assert!(all.iter().filter(|(_, it)| it.kind != EntryKind::Rest).count() <= ENTRIES_MAX);
        let leaves = all.iter().filter(|(_, it)| it.kind != EntryKind::Prefix);
        assert_eq!(leaves.map(|(_, it)| it.usage.keys).sum::<u64>(), 60_001);
        let large = shape(41_234).into_bytes();
        assert_eq!(space.largest[0].name, large);
        assert_eq!(space.root.path_to(&large).pop().expect("a directory").children[0].name, large);
        assert_eq!(space.root.children[1].name, b"/b/");
    }
}

#[test]
fn long_and_deep_keys_are_cut_and_still_counted_apart() {
    let long = |end: &str| ("/".repeat(100_000) + end, 5);
    let space = tally([long("a"), long("b")].into_iter());
    assert_eq!((space.root.usage.keys, space.largest.len()), (2, 2));
    assert_ne!(space.largest[0].name, space.largest[1].name);
    assert!(space.largest[0].is_cut() && space.largest[0].text(0).ends_with("/…"));
    assert!(space.root.outline(usize::MAX, 9).len() < 40);
}

#[test]
fn history_is_estimated_from_version_numbers() {
    let at = |created, number, bytes| Some(Version { created, number, bytes });
    let of = |seen: &[Option<Version>]| {
        let usage = estimate(seen, 3);
        (usage.keys, usage.bytes, usage.old_versions, usage.history_bytes)
    };
    assert_eq!(of(&[at(2, 7, 10)]), (1, 10, 0, 0), "earlier versions are compacted");
    assert_eq!(of(&[at(2, 7, 10), at(2, 7, 10)]), (1, 10, 0, 0));
    assert_eq!(of(&[at(2, 7, 10), at(2, 107, 10)]), (1, 10, 100, 1_000));
    assert_eq!(of(&[None, at(5, 3, 10), None]), (0, 0, 4, 33));
    assert_eq!(of(&[at(2, 1, 10), at(9, 1, 20)]), (1, 20, 2, 13), "deleted and created again");
    assert_eq!(readings(5, None, 5), [5]);
    assert_eq!(readings(1, Some(2), 3), [1, 2, 3]);
    assert!(readings(1, Some(9), i64::MAX).is_sorted());
}

#[test]
fn unknown_history_is_not_zero() {
    let space = tally([("/registry/pods/a/b".to_owned(), 5)].into_iter());
    let json = space.json(2, 10);
    assert_eq!((&json["bytes"], &json["history_bytes"]), (&5.into(), &serde_json::Value::Null));
    assert_eq!(json["resources"][0]["name"], "pods");
    assert!(space.summary()[0].1.ends_with("history: unknown."));
}

#[test]
fn the_work_ends_when_nobody_waits_for_it() {
    let (progress, _) = watch::channel(Progress::default());
    let file = database_file(&[(b"a".to_vec(), Some(1))]);
    assert!(database::count(file, &request(b""), 1_000, &progress).is_err());
}

#[test]
fn a_directory_for_temporary_files_is_created_and_stays_empty() {
    let parent = tempfile::tempdir().expect("a directory");
    let directory = parent.path().join("new/state");
    let _file = sorter::temporary_file(&directory).expect("a file");
    assert_eq!(std::fs::read_dir(directory).expect("created").count(), 0);
}
