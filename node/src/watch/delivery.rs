//! Outgoing messages of a watch stream, and their encoding as `WatchResponse`s.
//!
//! # Invariant
//! A [`Delivery`] of events holds whole revisions in order. Only a watcher created with `fragment`
//! can receive one revision in several responses; all but the last of them have `fragment` set.

use std::sync::Arc;

use prost::Message;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use smallvec::SmallVec;

use super::event::Event;
use crate::util::pieces::Pieces;

/// The watch id of responses that concern no watcher, or all watchers of a stream.
pub const NO_WATCHER: i64 = -1;

/// One message to the client of a stream.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub watch_id: i64,
    /// Revision of the store when the message was queued.
    pub revision: i64,
    pub content: Content,
}

/// The kinds of [`Delivery`].
#[derive(Clone, Debug)]
pub enum Content {
    /// The watcher was created.
    Created,
    /// The watcher was not created, for this reason.
    Refused(String),
    /// The client canceled the watcher.
    Canceled,
    /// The server canceled the watcher, for this reason.
    Ended(String),
    /// The watcher was canceled because it needed a revision that was compacted; this is the
    /// compact revision.
    Compacted(i64),
    /// A progress notification: all events up to the header's revision were delivered.
    Progress,
    Events(Events),
}

/// Events of one watcher.
#[derive(Clone, Debug)]
pub struct Events {
    pub events: SmallVec<[Arc<Event>; 1]>,
    pub prev_kv: bool,
    /// The client accepts fragmented responses.
    pub fragment: bool,
    /// Encoded size of the events in a response.
    pub size: usize,
}

impl Delivery {
    /// Approximate encoded size: the header and the fixed fields count as a constant.
    pub fn size(&self) -> usize {
        const FIXED: usize = 48;
        FIXED
            + match &self.content {
                Content::Events(events) => events.size,
                Content::Refused(reason) | Content::Ended(reason) => reason.len(),
                _ => 0,
            }
    }

    /// Approximate size of what [`Delivery::encode`] writes.
    pub fn response_size(&self, max_response_bytes: usize) -> usize {
        match &self.content {
            Content::Events(events) if events.fragment => self.size().min(max_response_bytes),
            _ => self.size(),
        }
    }

    /// Number of events.
    pub fn events(&self) -> usize {
        match &self.content {
            Content::Events(events) => events.events.len(),
            _ => 0,
        }
    }

    /// Appends one response as a gRPC message. If the watcher accepts fragments and its events
    /// exceed `max_response_bytes`, the rest is returned, and must be sent next. The header's revision
    /// is set here; the caller provides its other fields.
    #[must_use]
    pub fn encode(
        self,
        header: ResponseHeader,
        max_response_bytes: usize,
        out: &mut Pieces,
    ) -> Option<Self> {
        let mut response = WatchResponse {
            header: Some(ResponseHeader { revision: self.revision, ..header }),
            watch_id: self.watch_id,
            ..WatchResponse::default()
        };
        match self.content {
            Content::Created => response.created = true,
            Content::Canceled => response.canceled = true,
            Content::Progress => {}
            Content::Compacted(revision) => {
                response.canceled = true;
                response.compact_revision = revision;
            }
            Content::Refused(reason) => {
                response.created = true;
                response.canceled = true;
                response.cancel_reason = reason;
            }
            Content::Ended(reason) => {
                response.canceled = true;
                response.cancel_reason = reason;
            }
            Content::Events(events) => {
                let rest = events.encode(response, max_response_bytes, out)?;
                return Some(Self { content: Content::Events(rest), ..self });
            }
        }
        put_head(&response, 0, out.end());
        None
    }

    /// The responses as a client decodes them. Asserts that prost would write the same bytes.
    #[cfg(test)]
    pub fn into_proto(self, header: ResponseHeader, max_bytes: usize) -> Vec<WatchResponse> {
        let (mut rest, mut responses) = (Some(self), Vec::new());
        while let Some(delivery) = rest {
            let mut pieces = Pieces::default();
            rest = delivery.encode(header, max_bytes, &mut pieces);
            let encoded: Vec<u8> = pieces.flatten().collect();
            let response = WatchResponse::decode(&encoded[5..]).unwrap();
            let length = (response.encoded_len() as u32).to_be_bytes();
            assert_eq!(encoded, [&[0], &length[..], &response.encode_to_vec()].concat());
            responses.push(response);
        }
        responses
    }
}

/// Appends gRPC's prefix (no flags, and the length) and `head`, which `events_size` bytes follow.
fn put_head(head: &WatchResponse, events_size: usize, out: &mut Vec<u8>) {
    out.extend_from_slice(&[0; 5]);
    let start = out.len();
    head.encode_raw(out);
    let length = (out.len() - start + events_size) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
}

impl Events {
    pub(super) fn none(prev_kv: bool, fragment: bool) -> Self {
        Self { events: SmallVec::new(), prev_kv, fragment, size: 0 }
    }

    pub(super) fn push(&mut self, event: Arc<Event>) {
        self.size += event.size(self.prev_kv);
        self.events.push(event);
    }

    /// Appends the events of a later revision.
    pub(super) fn append(&mut self, later: Self) {
        self.size += later.size;
        self.events.extend(later.events);
    }

    /// `head` has all fields of a response except the events, which are its last field.
    fn encode(
        mut self,
        mut head: WatchResponse,
        max_bytes: usize,
        out: &mut Pieces,
    ) -> Option<Self> {
        let count = match self.fragment {
            // The `fragment` field takes two bytes.
            true => self.fitting(max_bytes.saturating_sub(head.encoded_len() + 2)),
            false => self.events.len(),
        };
        head.fragment = count < self.events.len();
        let size = self.events[..count].iter().map(|event| event.size(self.prev_kv)).sum();
        put_head(&head, size, out.end());
        self.events.drain(..count).for_each(|event| event.encode(self.prev_kv, out));
        self.size -= size;
        head.fragment.then_some(self)
    }

    /// How many of the first events fit into `room` bytes; at least one.
    fn fitting(&self, room: usize) -> usize {
        let mut used = 0;
        let fit = self.events.iter().take_while(|event| {
            used += event.size(self.prev_kv);
            used <= room
        });
        fit.count().max(1)
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::state::mvcc::{Change, Fields, Record, RecordKind, Revision};

    fn event(sub: i64, size: usize) -> Arc<Event> {
        let kv = Fields {
            key: sub.to_be_bytes().as_slice(),
            value: &vec![b'v'; size],
            create_revision: 5,
            mod_revision: 5,
            version: 1,
            lease: 0,
        }
        .pack();
        let record = Record { revision: Revision::new(5, sub), kind: RecordKind::Put(kv) };
        Arc::new(Event::new(&Change { record, previous: None }))
    }

    fn delivery(sizes: &[usize], fragment: bool) -> Delivery {
        let events: SmallVec<[_; 1]> = sizes.iter().zip(0..).map(|(s, n)| event(n, *s)).collect();
        let size = events.iter().map(|event| event.size(false)).sum();
        let events = Events { events, prev_kv: false, fragment, size };
        Delivery { watch_id: 3, revision: 9, content: Content::Events(events) }
    }

    fn header() -> ResponseHeader {
        ResponseHeader { cluster_id: u64::MAX, member_id: u64::MAX, revision: 0, raft_term: 7 }
    }

    #[test]
    fn fragments_fit_are_marked_and_lose_nothing() {
        let sizes = [100, 100, 900, 3000, 20, 20, 20, 400, 10];
        let limit = 500;
        let whole = delivery(&sizes, false).into_proto(header(), limit);
        assert_eq!(whole.len(), 1, "a watcher that did not ask gets no fragments");
        assert!(!whole[0].fragment);
        let parts = delivery(&sizes, true).into_proto(header(), limit);
        assert!(parts.len() > 1);
        let (last, others) = parts.split_last().unwrap();
        assert!(!last.fragment && others.iter().all(|part| part.fragment));
        for part in &parts {
            assert!(part.encoded_len() <= limit || part.events.len() == 1);
            assert_eq!((part.watch_id, part.header.as_ref().unwrap().revision), (3, 9));
        }
        let joined: Vec<_> = parts.into_iter().flat_map(|part| part.events).collect();
        assert_eq!(joined, whole[0].events);
    }

    #[test]
    fn a_response_that_fits_is_not_fragmented() {
        let whole = delivery(&[10, 10], true).into_proto(header(), 500);
        assert_eq!((whole.len(), whole[0].fragment), (1, false));
        let single = delivery(&[1000], true).into_proto(header(), 500);
        assert_eq!((single.len(), single[0].fragment), (1, false));
    }

    #[test]
    fn a_compaction_response_has_a_compact_revision_and_no_reason() {
        let delivery = Delivery { watch_id: 3, revision: 9, content: Content::Compacted(6) };
        let responses = delivery.into_proto(header(), 500);
        assert!(responses[0].canceled && !responses[0].created);
        assert_eq!((responses[0].compact_revision, responses[0].cancel_reason.as_str()), (6, ""));
    }
}
