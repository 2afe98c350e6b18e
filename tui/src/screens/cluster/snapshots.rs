//! Finds out to which members the leader is sending a snapshot. Its page `/metrics` says that.
//!
//! Invariant: the page is read only while the screen is shown and a member may need a snapshot, and a
//! snapshot is shown only while a recent page of the present leader reports it.

use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use client::FailureKind;
use health::rules::LAG_HIGH;
use operations::cluster::member_row::MemberRow;
use operations::time::Now;
use protocol::{NodeState, Role};
use std::collections::HashMap;

/// Polls are a second apart, and a little more or less.
const READ_EVERY_MS: u64 = 1_900;
const AFTER_FAILURE_MS: u64 = 30_000;
const VALID_FOR_MS: u64 = 5_000;

#[derive(Debug, Default)]
struct Source {
    asking: Option<RequestId>,
    due: Now,
    /// The member whose page it is.
    member: Option<u64>,
    receivers: Vec<u64>,
    answered: Now,
}

/// The pages, by URL.
#[derive(Debug, Default)]
pub struct Snapshots(HashMap<String, Source>);

/// Whether a member is far behind, or may run without answering, as a new etcd does until it has the data.
fn may_need_one(row: &MemberRow) -> bool {
    match (row.lag, &row.status, &row.node) {
        _ if row.role == Role::Leader || row.id.is_none() => false,
        (Some(lag), Some(status), _) => lag >= LAG_HIGH || lag > status.progress(),
        (.., Some(node)) => node.state.is_live() && node.state != NodeState::Paused,
        _ => row.failure.as_ref().is_none_or(|failure| failure.kind != FailureKind::Refused),
    }
}

impl Snapshots {
    /// Whether the leader is sending a snapshot to this member.
    pub fn is_sent_to(&self, shared: &Shared, row: &MemberRow) -> bool {
        let reports = |source: &Source| {
            row.id.is_some_and(|id| source.receivers.contains(&id))
                && shared.now.since(source.answered) < VALID_FOR_MS
                && source.member == shared.cluster.leader().map(|(id, _)| id)
        };
        may_need_one(row) && self.0.values().any(reports)
    }

    /// Reads the leader's page if that is due.
    pub fn read(&mut self, shared: &Shared, out: &mut Outbox) {
        let cluster = &shared.cluster;
        let is_needed = !cluster.is_connecting() && cluster.rows().iter().any(may_need_one);
        let Some((leader, _)) = cluster.leader().filter(|_| is_needed) else { return };
        let mut urls = shared.session.metrics_urls.clone();
        urls.extend(cluster.leader_endpoint());
        self.0.retain(|url, _| urls.contains(url));
        for url in urls {
            let is_named = shared.session.metrics_urls.contains(&url);
            let source = self.0.entry(url.clone()).or_default();
            let is_of_other = is_named && source.member.is_some_and(|id| id != leader);
            if source.asking.is_none() && source.due.mono_ms <= shared.now.mono_ms && !is_of_other {
                let id = out.next_id();
                (source.asking, source.due) = (Some(id), shared.now.plus_ms(READ_EVERY_MS));
                out.send(Effect::ReadMetrics(id, url));
            }
        }
    }

    /// Takes a page that it has asked for; returns any other message.
    pub fn receive(&mut self, now: Now, msg: Msg) -> Option<Msg> {
        let Msg::Reply(id, outcome) = &msg else { return Some(msg) };
        let Some(source) = self.0.values_mut().find(|it| it.asking == Some(*id)) else {
            return Some(msg);
        };
        *source = match outcome {
            Ok(Reply::Metrics(page)) => Source {
                asking: None,
                due: source.due,
                member: page.member,
                receivers: page.snapshots_to.clone(),
                answered: now,
            },
            _ => Source { due: now.plus_ms(AFTER_FAILURE_MS), ..Source::default() },
        };
        None
    }
}
