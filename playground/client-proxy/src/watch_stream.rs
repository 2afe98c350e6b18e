//! The watches of one stream, as its client knows them. Pure.
//!
//! Invariant: after a watch was ended as compacted, none of its events reaches the client.

use std::collections::{BTreeMap, VecDeque};

use node::state::mvcc::KvError;
use proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use protocol::call::{Call, CallError, KeyAction, KeyUse, WatchNote, WatchStep};
use protocol::call_fault::{CallFault, CallRule};
use protocol::clients::WatchView;
use tonic::Code;

use crate::describe::used;

/// Further watches of a stream work, and are not recorded.
const WATCHES_MAX: usize = 10_000;

#[derive(Debug)]
struct Watch {
    number: u64,
    keys: KeyUse,
    without_puts: bool,
    began_us: u64,
    revision: i64,
    is_compacted: bool,
}

#[derive(Debug, Default)]
pub struct WatchStream {
    /// Client, member and method.
    pub call: Call,
    pub is_silenced: bool,
    /// Members answer these in order.
    requested: VecDeque<Watch>,
    open: BTreeMap<i64, Watch>,
    is_full: bool,
    header: pb::ResponseHeader,
}

impl WatchStream {
    pub fn new(call: Call) -> Self {
        Self { call, ..Self::default() }
    }

    /// A message of the client. `number` is for the watch that it may create.
    pub fn request(&mut self, request: pb::WatchRequest, number: u64, now_us: u64) {
        self.is_full |= self.requested.len() + self.open.len() >= WATCHES_MAX;
        if let Some(RequestUnion::CreateRequest(it)) = request.request_union
            && !self.is_full
        {
            let revision = it.start_revision;
            self.requested.push_back(Watch {
                number,
                keys: KeyUse { revision, ..used(KeyAction::Watch, &it.key, &it.range_end) },
                without_puts: it.filters.contains(&0),
                began_us: now_us,
                revision: revision.saturating_sub(1),
                is_compacted: false,
            });
        }
    }

    /// Whether the client gets this message of the member.
    pub fn passes(&self, answer: &pb::WatchResponse) -> bool {
        let is_compacted = self.open.get(&answer.watch_id).is_some_and(|it| it.is_compacted);
        !is_compacted || answer.created || (answer.canceled && answer.compact_revision == 0)
    }

    /// A message for the client, and its record.
    pub fn answer(&mut self, answer: &pb::WatchResponse, now_us: u64) -> Option<Call> {
        self.header = answer.header.unwrap_or(self.header);
        let error = match (answer.compact_revision, &answer.cancel_reason) {
            (1.., _) => Some((Code::OutOfRange, KvError::Compacted.to_string())),
            (_, reason) if !reason.is_empty() => Some((Code::Unknown, reason.clone())),
            _ => None,
        };
        let error = error.map(|(code, text)| CallError { code: code as i32, text });
        if answer.created {
            let mut watch = self.requested.pop_front()?;
            let call = self.record(&watch, WatchStep::Created, error, now_us);
            if watch.revision < 0 {
                watch.revision = self.header.revision;
            }
            if !answer.canceled {
                self.open.insert(answer.watch_id, watch);
            }
            return Some(call);
        }
        if answer.canceled || error.is_some() {
            let watch = self.open.remove(&answer.watch_id).filter(|it| !it.is_compacted)?;
            return Some(self.record(&watch, WatchStep::Ended, error, now_us));
        }
        let revision = |event: &proto::mvccpb::Event| Some(event.kv.as_ref()?.mod_revision);
        let (first, last) = (revision(answer.events.first()?)?, revision(answer.events.last()?)?);
        self.open.get_mut(&answer.watch_id)?.revision = last;
        let step = WatchStep::Events { count: answer.events.len() as u64, first, last };
        Some(self.record(self.open.get(&answer.watch_id)?, step, None, now_us))
    }

    /// The records of the end of the stream.
    pub fn end(&mut self, error: Option<CallError>, now_us: u64) -> Vec<Call> {
        let open = std::mem::take(&mut self.open).into_values().filter(|it| !it.is_compacted);
        let waiting = std::mem::take(&mut self.requested).into_iter().filter(|_| error.is_some());
        let all =
            open.map(|it| (it, WatchStep::Ended)).chain(waiting.map(|it| (it, WatchStep::Created)));
        all.map(|(watch, step)| self.record(&watch, step, error.clone(), now_us)).collect()
    }

    fn selected<'a>(&'a self, rule: &'a CallRule) -> impl Iterator<Item = (&'a i64, &'a Watch)> {
        let is_meant = rule.has_client(&self.call.client) && rule.has_member(&self.call.member);
        self.open.iter().filter(move |(_, watch)| {
            let has_prefix = rule.prefix.as_ref().is_none_or(|it| watch.keys.span.meets(it));
            is_meant && has_prefix && !watch.is_compacted
        })
    }

    /// How many of its watches a rule selects.
    pub fn count(&self, rule: &CallRule) -> usize {
        self.selected(rule).count()
    }

    /// Ends the watches that are behind a compacted revision, as etcd ends those of a slow client.
    pub fn compact(
        &mut self,
        rule: &CallRule,
        revision: i64,
        now_us: u64,
    ) -> Vec<(pb::WatchResponse, Call)> {
        let behind = self.selected(rule).filter(|(_, watch)| watch.revision + 1 < revision);
        let ids: Vec<i64> = behind.map(|(id, _)| *id).collect();
        let end = |watch_id: i64| {
            // etcd sends no revision in this header.
            let header = Some(pb::ResponseHeader { revision: 0, ..self.header });
            let answer = pb::WatchResponse {
                header,
                watch_id,
                canceled: true,
                compact_revision: revision,
                ..Default::default()
            };
            let text = KvError::Compacted.to_string();
            let error = Some(CallError { code: Code::OutOfRange as i32, text });
            let call = self.record(self.open.get(&watch_id)?, WatchStep::Ended, error, now_us);
            self.open.get_mut(&watch_id)?.is_compacted = true;
            Some((answer, Call { fault: Some(CallFault::CompactWatch), ..call }))
        };
        ids.into_iter().filter_map(end).collect()
    }

    /// The open watches, each with its number.
    pub fn views(&self) -> impl Iterator<Item = (u64, WatchView)> {
        self.open.values().filter(|watch| !watch.is_compacted).map(|watch| {
            let view = WatchView {
                span: watch.keys.span.clone(),
                member: self.call.member.clone(),
                require_leader: self.call.require_leader,
                without_puts: watch.without_puts,
                revision: watch.revision,
                behind: 0,
                silenced: self.is_silenced,
            };
            (watch.number, view)
        })
    }

    fn record(
        &self,
        watch: &Watch,
        step: WatchStep,
        error: Option<CallError>,
        now_us: u64,
    ) -> Call {
        let is_events = matches!(step, WatchStep::Events { .. });
        Call {
            unix_us: now_us,
            took_us: if is_events { 0 } else { now_us.saturating_sub(watch.began_us) },
            keys: vec![watch.keys.clone()],
            watch: Some(WatchNote { number: watch.number, step, without_puts: watch.without_puts }),
            revision: self.header.revision,
            error,
            ..self.call.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::mvccpb::{Event, KeyValue};

    use super::*;

    fn events(watch_id: i64, mod_revision: i64) -> pb::WatchResponse {
        let kv = Some(KeyValue { mod_revision, ..Default::default() });
        let events = vec![Event { kv, ..Default::default() }];
        pb::WatchResponse { watch_id, events, ..Default::default() }
    }

    #[test]
    fn a_compaction_ends_only_the_selected_watches_that_are_behind_it() {
        let mut stream = WatchStream::new(Call { method: "Watch".into(), ..Call::default() });
        for (watch_id, key) in [(0, "/a/1"), (1, "/a/2"), (2, "/b")] {
            let create =
                pb::WatchCreateRequest { key: key.into(), start_revision: 5, ..Default::default() };
            let request_union = Some(RequestUnion::CreateRequest(create));
            stream.request(pb::WatchRequest { request_union }, watch_id as u64, 0);
            let created = pb::WatchResponse { watch_id, created: true, ..Default::default() };
            let call = stream.answer(&created, 0).unwrap();
            assert_eq!(call.summary(), format!("Watch {key} from revision 5: created"));
        }
        stream.answer(&events(1, 9), 0).unwrap();
        let ended = stream.compact(&"compact-watch --prefix /a/".parse().unwrap(), 10, 0);
        assert_eq!(ended.iter().map(|(it, _)| it.watch_id).collect::<Vec<_>>(), [0]);
        assert_eq!([0, 1, 2].map(|id| stream.passes(&events(id, 11))), [false, true, true]);
        assert_eq!(stream.end(None, 0).len(), 2);
    }
}
