//! The watch stream that is open during a whole run.
//!
//! The arrival time of events varies, but not the events themselves. So the events of a watch are
//! collected, and compared as one list when all watches have caught up: each watch gets a last
//! write in its range, and has caught up when that event arrives. How events are divided into
//! messages is not compared, only that no revision is split.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::mvccpb::Event;
use tokio::sync::mpsc::{Sender, channel};
use tokio_stream::wrappers::ReceiverStream;

use crate::differential::normalize::Names;
use crate::support::TIMEOUT;
use crate::support::client::Client;

/// A stream and its watches.
pub struct Watching {
    requests: Sender<pb::WatchRequest>,
    responses: tonic::Streaming<pb::WatchResponse>,
    watches: BTreeMap<i64, Watch>,
    /// Whether the watch that opened the stream still exists. It has id 0 and is not in `watches`.
    has_first_watch: bool,
    /// Responses that belong to no watch, in order.
    answers: Vec<pb::WatchResponse>,
}

/// The state of a watch.
#[derive(Default)]
struct Watch {
    request: pb::WatchCreateRequest,
    events: Vec<Event>,
    /// Why it was cancelled.
    ended: Option<String>,
    /// A revision was split into two messages that are not marked as fragments.
    split: bool,
    /// The last message was a fragment.
    continued: bool,
}

impl Watching {
    pub fn open(client: &Client) -> Watching {
        let (requests, receiver) = channel(64);
        let mut watches =
            WatchClient::new(client.channel()).max_decoding_message_size(256 * 1024 * 1024);
        // etcd answers the call only with its first message, so the request must be sent before.
        let first = pb::WatchCreateRequest { key: "unused".into(), ..Default::default() };
        let union = RequestUnion::CreateRequest(first);
        requests.try_send(pb::WatchRequest { request_union: Some(union) }).expect("room");
        let call = watches.watch(ReceiverStream::new(receiver));
        let responses = client.block_on(call).expect("a watch stream").into_inner();
        let (watches, answers) = Default::default();
        let mut watching =
            Watching { requests, responses, watches, has_first_watch: true, answers };
        let created = watching.answer(client, "the first watch");
        assert!(created.created && created.watch_id == 0, "{created:?}");
        watching
    }

    fn send(&self, client: &Client, union: RequestUnion) {
        let request = pb::WatchRequest { request_union: Some(union) };
        client.block_on(self.requests.send(request)).expect("an open stream");
    }

    /// Reads one message; false if none arrives within `limit`.
    fn read(&mut self, client: &Client, limit: Duration) -> bool {
        let message =
            client.block_on(async { tokio::time::timeout(limit, self.responses.message()).await });
        let Ok(message) = message else { return false };
        self.take(message.expect("an open stream").expect("not the end"));
        true
    }

    /// Adds a message to its watch, or to the other responses.
    fn take(&mut self, message: pb::WatchResponse) {
        let is_answer = message.created || message.watch_id == -1;
        let Some(watch) = self.watches.get_mut(&message.watch_id).filter(|_| !is_answer) else {
            // Late events of a cancelled watch are ignored.
            if is_answer {
                self.answers.push(message);
            }
            return;
        };
        if message.canceled {
            let reason = format!("{} {:?}", message.compact_revision, message.cancel_reason);
            watch.ended = Some(reason);
        }
        let before = watch.events.last().map(revision);
        let first = message.events.first().map(revision);
        watch.split |= before.is_some() && before == first && !watch.continued;
        watch.continued = message.fragment;
        watch.events.extend(message.events);
    }

    /// The next message that belongs to no watch.
    fn answer(&mut self, client: &Client, what: &str) -> pb::WatchResponse {
        while self.answers.is_empty() {
            assert!(self.read(client, TIMEOUT), "{what}: no answer");
        }
        self.answers.remove(0)
    }

    pub fn create(&mut self, client: &Client, request: &pb::WatchCreateRequest) -> String {
        self.answers.clear();
        self.send(client, RequestUnion::CreateRequest(request.clone()));
        let answer = loop {
            let answer = self.answer(client, "a new watch");
            if answer.created {
                break answer;
            }
        };
        let response = format!(
            "created, watch {}, revision {:?}, canceled {} {:?}, compacted {}, {} events",
            answer.watch_id,
            answer.header.map(|header| header.revision),
            answer.canceled,
            answer.cancel_reason,
            answer.compact_revision,
            answer.events.len(),
        );
        if !answer.canceled {
            let watch = Watch { request: request.clone(), ..Default::default() };
            self.watches.insert(answer.watch_id, watch);
        }
        response
    }

    pub fn cancel(&mut self, client: &Client, id: i64) -> String {
        let request = pb::WatchCancelRequest { watch_id: id };
        self.send(client, RequestUnion::CancelRequest(request));
        self.has_first_watch &= id != 0;
        let Some(watch) = self.watches.get(&id) else { return "no such watch".into() };
        let had_ended = watch.ended.is_some();
        while self.watches[&id].ended.is_none() {
            assert!(self.read(client, TIMEOUT), "the end of watch {id} does not come");
        }
        // Whether events arrive before the cancellation depends on timing.
        let watch = self.watches.remove(&id).unwrap_or_default();
        format!("watch {id} ended, before: {had_ended}, {:?}", watch.ended)
    }

    /// Waits until every watch has the latest event of its range; returns all events since the last
    /// time. Previous values that are compacted are not compared: etcd reads them when it sends the
    /// event and may not find them, while our node has them as long as the event is in memory.
    pub fn catch_up(&mut self, client: &Client, names: &Names, compacted: i64) -> String {
        let ids: Vec<i64> = self.watches.keys().copied().collect();
        let mut kvs = KvClient::new(client.channel());
        let mut last = BTreeMap::new();
        for id in ids {
            let key = self.watches[&id].request.key.clone();
            let key = if key.is_empty() { vec![0].into() } else { key };
            let put =
                pb::PutRequest { key: key.clone(), value: "last".into(), ..Default::default() };
            client.wait(kvs.put(put)).expect("a last write");
            let delete = pb::DeleteRangeRequest { key, ..Default::default() };
            let deleted = client.wait(kvs.delete_range(delete)).expect("a last delete");
            last.insert(id, deleted.header.expect("a header").revision);
        }
        let mut response = Vec::new();
        for (id, last) in last {
            self.wait_for(client, id, last);
            let watch = self.watches.get_mut(&id).expect("a watch");
            // The following events are last writes for other watches; any number of them may have
            // arrived.
            let later = watch.events.iter().position(|event| revision(event) > last);
            let later = watch.events.split_off(later.unwrap_or(watch.events.len()));
            let mut events = std::mem::replace(&mut watch.events, later);
            for event in &mut events {
                if revision(event) <= compacted {
                    event.prev_kv = None;
                }
                for kv in [&mut event.kv, &mut event.prev_kv].into_iter().flatten() {
                    names.kv(kv);
                }
            }
            response.push(format!(
                "watch {id}: split {}, ended {:?}, events {events:?}",
                watch.split, watch.ended
            ));
        }
        let ended: Vec<i64> = self
            .watches
            .iter()
            .filter(|(_, watch)| watch.ended.is_some())
            .map(|(id, _)| *id)
            .collect();
        for id in ended {
            // etcd counts a watch that it has cancelled as one that never catches up, until the
            // client cancels it too. That request has no response.
            let request = pb::WatchCancelRequest { watch_id: id };
            self.send(client, RequestUnion::CancelRequest(request));
            self.watches.remove(&id);
        }
        response.join("\n")
    }

    /// Waits until the watch with this id has the events up to revision `last`: the put before it
    /// and the delete at it, unless it filters them.
    fn wait_for(&mut self, client: &Client, id: i64, last: i64) {
        let request = self.watches[&id].request.clone();
        let Some(expected) = last_revision(&request, last) else { return };
        if request.start_revision > expected {
            return;
        }
        loop {
            let watch = &self.watches[&id];
            let is_there = watch.events.last().is_some_and(|event| revision(event) >= expected);
            if watch.ended.is_some() || is_there && !watch.continued {
                return;
            }
            assert!(self.read(client, TIMEOUT), "watch {id} gets no event of {expected}");
        }
    }

    /// Repeats a progress request until there is a response, because etcd drops the request while a
    /// watch has not caught up. A watch that starts in the future, at `revision`, never catches up.
    /// A stream without watches gets no response either. Only etcd 3.5.1 responds in these cases.
    pub fn progress(
        &mut self,
        client: &Client,
        names: &Names,
        (revision, compacted): (i64, i64),
    ) -> String {
        let caught_up = self.catch_up(client, names, compacted);
        let future =
            |watch: &Watch| watch.ended.is_none() && watch.request.start_revision > revision;
        let is_empty = self.watches.is_empty() && !self.has_first_watch;
        if is_empty || self.watches.values().any(future) {
            return caught_up;
        }
        self.answers.clear();
        let request = || RequestUnion::ProgressRequest(pb::WatchProgressRequest::default());
        for _ in 0..200 {
            self.send(client, request());
            while self.answers.is_empty() && self.read(client, Duration::from_millis(300)) {}
            if !self.answers.is_empty() {
                break;
            }
        }
        let answer = self.answer(client, "the progress of the stream");
        let revision = answer.header.as_ref().map(|header| header.revision);
        let events = answer.events.len();
        format!("{caught_up}\nprogress of {}: {revision:?}, {events} events", answer.watch_id)
    }
}

/// There was a put, and then a delete at `last`: the revision of the later one that passes the
/// watch's filters.
pub fn last_revision(request: &pb::WatchCreateRequest, last: i64) -> Option<i64> {
    use pb::watch_create_request::FilterType::{Nodelete, Noput};
    let without = |kind| request.filters.contains(&(kind as i32));
    match (without(Noput), without(Nodelete)) {
        (true, true) => None,
        (false, true) => Some(last - 1),
        _ => Some(last),
    }
}

pub fn revision(event: &Event) -> i64 {
    event.kv.as_ref().expect("a key").mod_revision
}
