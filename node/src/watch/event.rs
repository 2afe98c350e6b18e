//! The event of a change, built and encoded once and shared by all watchers.
//!
//! # Invariant
//! An [`Event`] is immutable. Whether `prev_kv` is included depends on the watcher and is decided
//! when the response is built. Keys and values are reference-counted, not copied.

use std::sync::OnceLock;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{encoded_len_varint, message};
use proto::mvccpb;

use crate::state::mvcc::{Change, KeyValue, RecordKind};

/// The number of the field `WatchResponse.events`.
const EVENTS: u32 = 11;
/// The encoding of a larger event is not kept: nearly all of the work is to copy the value.
const KEPT_BYTES_MAX: usize = 2 << 10;

/// The event of one change of one key, with and without `prev_kv`.
#[derive(Debug)]
pub struct Event {
    plain: mvccpb::Event,
    previous: Option<mvccpb::KeyValue>,
    plain_size: usize,
    full_size: usize,
    /// The encodings without and with `prev_kv`, each made on first use.
    encoded: [OnceLock<Vec<u8>>; 2],
}

impl Event {
    pub fn new(change: &Change) -> Self {
        let (kind, kv) = match &change.record.kind {
            RecordKind::Put(kv) => (mvccpb::event::EventType::Put, kv.to_proto()),
            RecordKind::Tombstone(key) => {
                let mod_revision = change.record.revision.main;
                let key = Bytes::copy_from_slice(key);
                let kv = mvccpb::KeyValue { key, mod_revision, ..Default::default() };
                (mvccpb::event::EventType::Delete, kv)
            }
        };
        let previous = change.previous.as_ref().map(KeyValue::to_proto);
        let plain = mvccpb::Event { r#type: kind.into(), kv: Some(kv), prev_kv: None };
        let plain_size = plain.encoded_len();
        let full_size = plain_size + previous.as_ref().map_or(0, embedded_size);
        Self { plain, previous, plain_size, full_size, encoded: Default::default() }
    }

    pub fn revision(&self) -> i64 {
        self.plain.kv.as_ref().map_or(0, |kv| kv.mod_revision)
    }

    /// The protobuf event.
    pub fn to_proto(&self, with_previous: bool) -> mvccpb::Event {
        let mut event = self.plain.clone();
        if with_previous {
            event.prev_kv.clone_from(&self.previous);
        }
        event
    }

    /// Appends the event as a field of a `WatchResponse`, in [`Event::size`] bytes.
    pub fn encode(&self, with_previous: bool, out: &mut Vec<u8>) {
        let encode =
            |out: &mut Vec<u8>| message::encode(EVENTS, &self.to_proto(with_previous), out);
        let size = self.size(with_previous);
        if size > KEPT_BYTES_MAX {
            return encode(out);
        }
        out.extend_from_slice(self.encoded[usize::from(with_previous)].get_or_init(|| {
            let mut encoded = Vec::with_capacity(size);
            encode(&mut encoded);
            encoded
        }));
    }

    /// Encoded size of the event in a response, including field tag and length.
    pub fn size(&self, with_previous: bool) -> usize {
        let size = if with_previous { self.full_size } else { self.plain_size };
        1 + encoded_len_varint(size as u64) + size
    }
}

fn embedded_size(kv: &mvccpb::KeyValue) -> usize {
    let size = kv.encoded_len();
    1 + encoded_len_varint(size as u64) + size
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::etcdserverpb::WatchResponse;

    use super::*;
    use crate::state::mvcc::{Fields, Record, Revision};

    fn version(revision: i64, value: &'static [u8]) -> KeyValue {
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

    #[test]
    fn a_delete_event_has_key_and_revision_and_the_previous_version() {
        let record = Record {
            revision: Revision::new(4, 1),
            kind: RecordKind::Tombstone(Arc::from(b"key".as_slice())),
        };
        let event = Event::new(&Change { record, previous: Some(version(3, b"old")) });
        let kv =
            mvccpb::KeyValue { key: "key".into(), mod_revision: 4, ..mvccpb::KeyValue::default() };
        let delete = mvccpb::event::EventType::Delete.into();
        let plain = mvccpb::Event { r#type: delete, kv: Some(kv), prev_kv: None };
        assert_eq!(event.to_proto(false), plain);
        assert_eq!(event.to_proto(true).prev_kv, Some(version(3, b"old").to_proto()));
        assert_eq!(event.revision(), 4);
    }

    #[test]
    fn sizes_are_those_of_the_encoding() {
        let value: &'static [u8] = &[7; 300];
        let record =
            Record { revision: Revision::new(3, 0), kind: RecordKind::Put(version(3, value)) };
        let event = Event::new(&Change { record, previous: Some(version(2, value)) });
        for with_previous in [false, true] {
            let events = vec![event.to_proto(with_previous); 2];
            let response = WatchResponse { events, ..WatchResponse::default() };
            assert_eq!(response.encoded_len(), 2 * event.size(with_previous));
        }
    }
}
