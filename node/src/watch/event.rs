//! The event of a change, built once and shared by all watchers.
//!
//! Its versions are those of the key index, which are encoded already. Whether `prev_kv` is included
//! depends on the watcher and is decided when the response is built.
//!
//! # Invariant
//! [`Event::encode`] writes the same bytes as prost does for an `mvccpb.Event`.

use super::buffer::put_version;
use crate::state::mvcc::{Change, Fields, KeyValue, RecordKind, field_len, put_field};
use crate::util::pieces::Pieces;

// The first byte of each field: its number and its wire type.
const EVENTS: u8 = 11 << 3 | 2;
const KV: u8 = 2 << 3 | 2;
const PREV_KV: u8 = 3 << 3 | 2;
/// The field `type` of a delete. That of a put is zero, and is left out.
const TYPE_DELETE: &[u8] = &[1 << 3, 1];

/// The event of one change of one key.
#[derive(Debug)]
pub struct Event {
    type_field: &'static [u8],
    kv: KeyValue,
    previous: Option<KeyValue>,
}

impl Event {
    pub fn new(change: &Change) -> Self {
        let (type_field, kv) = match &change.record.kind {
            RecordKind::Put(kv) => (&[][..], kv.clone()),
            RecordKind::Tombstone(key) => {
                let mod_revision = change.record.revision.main;
                (TYPE_DELETE, Fields { key, mod_revision, ..Fields::default() }.pack())
            }
        };
        Self { type_field, kv, previous: change.previous.clone() }
    }

    /// Appends the event as a field of a `WatchResponse`, in [`Event::size`] bytes.
    pub fn encode(&self, with_previous: bool, out: &mut Pieces) {
        put_field(EVENTS, self.message_len(with_previous) as u64, self.type_field, out.end());
        put_version(KV, &self.kv, out);
        if let Some(previous) = self.previous(with_previous) {
            put_version(PREV_KV, previous, out);
        }
    }

    /// Encoded size of the event in a response, including field tag and length.
    pub fn size(&self, with_previous: bool) -> usize {
        field_len(self.message_len(with_previous))
    }

    fn message_len(&self, with_previous: bool) -> usize {
        let previous = self.previous(with_previous).map_or(0, |it| field_len(it.encoded().len()));
        self.type_field.len() + field_len(self.kv.encoded().len()) + previous
    }

    fn previous(&self, is_wanted: bool) -> Option<&KeyValue> {
        self.previous.as_ref().filter(|_| is_wanted)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use proto::etcdserverpb::WatchResponse;
    use proto::mvccpb::{self, event::EventType};

    use super::*;
    use crate::state::mvcc::{Record, Revision};

    fn version(revision: i64, value: &[u8]) -> KeyValue {
        Fields {
            key: b"key".as_slice(),
            value,
            create_revision: 2,
            mod_revision: revision,
            version: revision - 1,
            lease: 77,
        }
        .pack()
    }

    fn assert_encodes_as(kind: RecordKind, r#type: EventType, kv: &mvccpb::KeyValue) {
        let record = Record { revision: Revision::new(4, 1), kind };
        let old = version(3, b"old");
        let event = Event::new(&Change { record, previous: Some(old.clone()) });
        for with_previous in [false, true] {
            let prev_kv = with_previous.then(|| old.to_proto());
            let events =
                vec![mvccpb::Event { r#type: r#type.into(), kv: Some(kv.clone()), prev_kv }];
            let mut pieces = Pieces::default();
            event.encode(with_previous, &mut pieces);
            let encoded: Vec<u8> = pieces.flatten().collect();
            assert_eq!(encoded, WatchResponse { events, ..Default::default() }.encode_to_vec());
            assert_eq!(encoded.len(), event.size(with_previous));
        }
    }

    #[test]
    fn a_delete_event_has_key_and_revision_and_the_previous_version() {
        let kv = mvccpb::KeyValue { key: "key".into(), mod_revision: 4, ..Default::default() };
        assert_encodes_as(RecordKind::Tombstone(b"key"[..].into()), EventType::Delete, &kv);
    }

    #[test]
    fn a_put_event_of_any_length_has_the_bytes_of_prost() {
        for length in (0..140).chain([2048, 20_000]) {
            let value: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let kv = version(4, &value);
            assert_encodes_as(RecordKind::Put(kv.clone()), EventType::Put, &kv.to_proto());
        }
    }
}
