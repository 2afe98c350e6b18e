//! The merged chunks of a range equal the response to one range request, whatever happens to the
//! store while they are read.

use proptest::prelude::*;

use super::*;
use crate::mvcc::range_reader::{Chunk, RangeReader};

/// Changes of the store between two steps of the reader.
#[derive(Clone, Debug)]
enum Meanwhile {
    Put(String, String),
    Delete(String, String),
    /// Compacts at the current revision.
    Compact,
}

fn meanwhile() -> impl Strategy<Value = Meanwhile> {
    let key = || "[a-d]{1,2}";
    prop_oneof![
        4 => (key(), "[x-z]{0,9}").prop_map(|(key, value)| Meanwhile::Put(key, value)),
        2 => (key(), prop_oneof![Just(String::new()), key().prop_map(String::from)])
            .prop_map(|(key, end)| Meanwhile::Delete(key, end)),
        1 => Just(Meanwhile::Compact),
    ]
}

fn happens(store: &mut Store, event: &Meanwhile) {
    match event {
        Meanwhile::Put(key, value) => drop(store.put(&put_of(key, value)).unwrap()),
        Meanwhile::Delete(key, end) => drop(store.delete(&delete_of(key, end)).unwrap()),
        Meanwhile::Compact => {
            let _ = store.kv.compact(store.kv.revision());
            store.kv.drop_compacted();
        }
    }
}

fn request() -> impl Strategy<Value = RangeRequest> {
    let range = prop_oneof![
        Just(everything()),
        "[a-d]".prop_map(|key| range_of(&key, "\0")),
        ("[a-d]{1,2}", "[a-d]{0,2}").prop_map(|(key, end)| range_of(&key, &end)),
    ];
    let limit = prop_oneof![2 => Just(0i64), 1 => -1i64..30];
    (range, limit, 0i64..60, prop::bool::weighted(0.2), prop::bool::weighted(0.1)).prop_map(
        |(range, limit, revision, keys_only, count_only)| RangeRequest {
            limit,
            revision,
            keys_only,
            count_only,
            ..range
        },
    )
}

/// Reads all chunks and calls `between` between two steps.
fn read_all(
    store: &mut Store,
    mut reader: RangeReader,
    mut between: impl FnMut(&mut Store),
) -> Result<Vec<Chunk>, KvError> {
    let mut chunks = Vec::new();
    loop {
        reader.look(&store.kv)?;
        between(store);
        while let Some(chunk) = reader.fill(&store.history)? {
            let is_last = chunk.is_last;
            chunks.push(chunk);
            if is_last {
                return Ok(chunks);
            }
        }
    }
}

/// Merges the chunks as protobuf does.
fn merged(chunks: &[Chunk]) -> RangeResponse {
    let mut whole = RangeResponse::default();
    for chunk in chunks {
        whole.kvs.extend(chunk.response.kvs.iter().cloned());
        whole.more |= chunk.response.more;
        whole.count = whole.count.max(chunk.response.count);
    }
    whole
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]
    #[test]
    fn merged_chunks_equal_one_range_response(
        before in prop::collection::vec(meanwhile(), 0..60),
        request in request(),
        during in prop::collection::vec(meanwhile(), 0..60),
        chunk_bytes in 1usize..200,
        look_keys in 1usize..12,
    ) {
        let mut store = Store::new();
        before.iter().for_each(|event| happens(&mut store, event));
        let expected = store.range(&request);
        let reader = match RangeReader::new(&store.kv, &request, chunk_bytes) {
            Ok(reader) => reader.looking_at(look_keys),
            Err(error) => {
                prop_assert_eq!(Err(error), expected);
                return Ok(());
            }
        };
        let mut during = during.iter();
        let chunks = read_all(&mut store, reader, |store| {
            during.by_ref().take(2).for_each(|event| happens(store, event));
        });
        let chunks = chunks.unwrap();
        prop_assert_eq!(merged(&chunks), expected.unwrap());
        prop_assert!(chunks[0].response.kvs.len() <= 10);
        let (last, others) = chunks.split_last().unwrap();
        prop_assert!(last.is_last);
        for chunk in others {
            prop_assert!(!chunk.response.kvs.is_empty());
            prop_assert_eq!((chunk.response.count, chunk.response.more), (0, false));
        }
        // Nothing is kept for a reader that has finished.
        store.kv.drop_compacted();
        let compacted = store.kv.compacted();
        let mut fresh = store.kv.clone();
        fresh.restore_marks(store.kv.revision(), compacted);
        prop_assert_eq!(fresh.index.iter().count(), store.kv.index.iter().count());
    }
}

#[test]
fn chunks_are_bounded_whatever_the_range() {
    let mut store = Store::new();
    let value = "v".repeat(1000);
    for number in 0..500 {
        store.set(&format!("{number:03}"), &value);
    }
    let reader = RangeReader::new(&store.kv, &everything(), 10_000).unwrap();
    let chunks = read_all(&mut store, reader, |_| {}).unwrap();
    let keys: Vec<_> = chunks.iter().map(|chunk| chunk.response.kvs.len()).collect();
    assert_eq!(keys[0], 10);
    assert!(keys[1..].iter().all(|keys| *keys <= 10), "{keys:?}");
    assert_eq!(keys.iter().sum::<usize>(), 500);
}

#[test]
fn compaction_ends_a_reader_without_a_pin() {
    let mut store = Store::new();
    for number in 0..50 {
        store.set(&format!("{number:02}"), "v");
    }
    let mut reader = RangeReader::new(&store.kv, &everything(), 100).unwrap();
    reader.look(&store.kv).unwrap();
    assert!(reader.fill(&store.history).unwrap().is_some());
    reader.unpin();
    reader.look(&store.kv).unwrap();
    store.set("00", "w");
    store.kv.compact(store.kv.revision()).unwrap();
    assert_eq!(reader.look(&store.kv), Err(KvError::Compacted));
}

#[test]
fn a_pin_does_not_apply_to_the_key_space_of_a_later_snapshot() {
    let mut store = Store::new();
    let old = store.set("a", "1");
    let request = RangeRequest { revision: old, ..everything() };
    let mut reader = RangeReader::new(&store.kv, &request, 100).unwrap();
    store.set("a", "2");
    let records = store.records.split_off(1);
    let installed =
        Store::restored(records, store.kv.revision(), store.kv.revision(), store.leases);
    assert_eq!(reader.look(&installed.kv), Err(KvError::Compacted));
}

proptest! {
    #[test]
    fn a_sweep_finds_the_same_changes_whatever_is_written_meanwhile(
        before in prop::collection::vec(meanwhile(), 0..60),
        during in prop::collection::vec(meanwhile(), 0..60),
        compacts: bool,
    ) {
        let mut store = Store::new();
        before.iter().for_each(|event| happens(&mut store, event));
        let revision = store.set("a", "");
        store.kv.compact(revision).unwrap();
        let expected = store.kv.keep_at(revision);
        let mut sweep = store.kv.due_sweep().unwrap();
        let mut during = during.iter().filter(|event| !matches!(event, Meanwhile::Compact));
        while !sweep.is_done() {
            if compacts { sweep.compact(&mut store.kv) } else { sweep.list(&store.kv) }
            during.by_ref().take(5).for_each(|event| happens(&mut store, event));
        }
        prop_assert_eq!(&sweep.into_kept(), &expected);
        prop_assert_eq!(store.kv.keep_at(revision), expected);
        prop_assert_eq!(store.kv.due_sweep().is_none(), compacts);
    }
}

#[test]
fn the_keys_of_an_old_revision_need_no_disk() {
    let mut store = Store::new();
    let [_, revision, ..] = ["1", "2", "3", "4"].map(|value| store.set("a", value));
    let request = RangeRequest { revision, keys_only: true, ..everything() };
    let response = store.kv.range(&request, &NoHistory).unwrap();
    assert_eq!((response.kvs[0].version, response.kvs[0].mod_revision), (2, revision));
    let mut reader = RangeReader::new(&store.kv, &request, 100).unwrap();
    reader.look(&store.kv).unwrap();
    assert_eq!(reader.fill(&NoHistory).unwrap().unwrap().response, response);
}
