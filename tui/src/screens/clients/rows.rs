//! The rows of the screen Clients: clients, and the calls, methods, watches and leases of one.

use crate::widgets::table::{Column, Row};
use crate::widgets::theme::Tone;
use operations::cluster::Cluster;
use protocol::LinkFault;
use protocol::call::{Call, LeaseId};
use protocol::call_fault::{CallFault, CallRule};
use protocol::clients::{ClientView, LeaseView, MethodView, WatchView};
use std::rc::Rc;

/// A count that should be zero.
fn warning(count: u64) -> (Tone, String) {
    match count {
        0 => (Tone::Dim, "0".to_owned()),
        _ => (Tone::Warn, text::number(count)),
    }
}

fn per_second(rate: f64) -> (Tone, String) {
    match rate {
        ..=0.0 => (Tone::Dim, "0".to_owned()),
        ..10.0 => (Tone::Text, format!("{rate:.1}")),
        _ => (Tone::Text, text::number(rate.round() as u64)),
    }
}

fn latency(micros: u64) -> (Tone, String) {
    match micros {
        0 => (Tone::Dim, "–".to_owned()),
        _ => (Tone::Text, text::latency(micros)),
    }
}

fn millis(micros: u64) -> Option<i64> {
    (micros > 0).then_some(micros as i64 / 1_000)
}

#[derive(Debug)]
pub struct ClientLine {
    pub client: ClientView,
    /// The faults of its calls and links.
    faults: String,
}

impl ClientLine {
    pub fn new(client: ClientView, rules: &[CallRule], cluster: &Cluster) -> Self {
        let rules = rules.iter().filter(|rule| rule.has_client(&client.name));
        let mut faults: Vec<&str> = rules.map(|rule| rule.fault.as_str()).collect();
        if client.watches.iter().any(|watch| watch.silenced) {
            faults.push(CallFault::SilenceWatch.as_str());
        }
        let links = cluster.view.client_links.iter();
        let links = links.filter(|link| link.from == client.name || link.to == client.name);
        if links.clone().any(|link| link.fault != LinkFault::Ok) {
            faults.push(if links.clone().all(|it| it.fault.is_cut()) {
                "isolated"
            } else {
                "links"
            });
        }
        Self { faults: faults.join(", "), client }
    }

    fn process(&self) -> String {
        let ClientView { program, pid, .. } = &self.client;
        let parts = program.iter().cloned().chain(pid.map(|pid| pid.to_string()));
        parts.collect::<Vec<_>>().join(" ")
    }

    fn rate(&self) -> f64 {
        self.client.total(|it| it.calls_per_second)
    }

    fn errors(&self) -> u64 {
        self.client.total(|it| it.errors)
    }

    /// That of its slowest method.
    fn p99_us(&self) -> u64 {
        self.client.methods.iter().map(|it| it.latency_p99_us).max().unwrap_or(0)
    }
}

impl Row for ClientLine {
    type Id = String;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("NAME", |it| it.client.name.as_str().into())
            .cell(|it| {
                let tone = if it.client.members().is_empty() { Tone::Dim } else { Tone::Title };
                (tone, text::printable(&it.client.name))
            })
            .flexible(14),
        Column::<Self>::text("PROCESS", |it| it.process().into()).flexible(10).priority(2),
        Column::<Self>::text("USER", |it| it.client.user.as_deref().unwrap_or("").into())
            .flexible(8)
            .priority(7),
        Column::<Self>::text("MEMBERS", |it| match it.client.members().join(",") {
            members if members.is_empty() => "none".into(),
            members => members.into(),
        })
        .flexible(8)
        .priority(1),
        Column::<Self>::number("CALLS/S", |it| Some(it.rate().round() as i64))
            .cell(|it| per_second(it.rate())),
        Column::<Self>::number("ERRORS", |it| Some(it.errors() as i64))
            .cell(|it| warning(it.errors()))
            .priority(1),
        Column::<Self>::duration("P99", |it| millis(it.p99_us()))
            .cell(|it| latency(it.p99_us()))
            .priority(3),
        Column::<Self>::size("SENT", |it| Some(it.client.total(|it| it.sent_bytes) as i64))
            .priority(6),
        Column::<Self>::size("RECEIVED", |it| Some(it.client.total(|it| it.received_bytes) as i64))
            .priority(6),
        Column::<Self>::number("WATCHES", |it| Some(it.client.watch_count as i64)).priority(5),
        Column::<Self>::number("LEASES", |it| Some(it.client.lease_count as i64)).priority(5),
        Column::<Self>::duration("IDLE", |it| Some(it.client.idle_ms? as i64)).priority(8),
        Column::<Self>::number("ADVICE", |it| Some(it.client.advice.len() as i64))
            .cell(|it| match it.client.advice.len() {
                0 => (Tone::Dim, "–".to_owned()),
                count => (Tone::Warn, format!("▲ {count}")),
            })
            .priority(1),
        Column::<Self>::text("FAULTS", |it| it.faults.as_str().into())
            .cell(|it| (Tone::Bad, it.faults.clone()))
            .flexible(11),
    ];

    fn id(&self) -> String {
        self.client.name.clone()
    }
}

/// A call in words.
#[derive(Debug)]
pub struct CallLine {
    seq: u64,
    time: String,
    member: String,
    method: String,
    pub subject: String,
    pub result: (Tone, String),
    took_us: u64,
    bytes: u64,
}

impl CallLine {
    pub fn new(call: &Call, offset_s: i32) -> Self {
        let unix_ms = call.unix_us / 1_000;
        let tone = match (&call.error, call.fault, call.ttl) {
            (Some(_), ..) | (_, _, Some(..=0)) => Tone::Bad,
            (_, Some(_), _) => Tone::Warn,
            _ => Tone::Text,
        };
        Self {
            seq: call.seq,
            time: format!("{}.{:03}", text::clock(unix_ms, offset_s), unix_ms % 1_000),
            member: call.member.clone(),
            method: call.method.clone(),
            subject: call.subject(),
            result: (tone, call.result()),
            took_us: if call.is_request() { call.took_us } else { 0 },
            bytes: call.sent_bytes + call.received_bytes,
        }
    }
}

impl Row for Rc<CallLine> {
    type Id = u64;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("TIME", |it| it.time.as_str().into())
            .cell(|it| (Tone::Dim, it.time.clone()))
            .priority(1),
        Column::<Self>::text("MEMBER", |it| it.member.as_str().into()).priority(3),
        Column::<Self>::duration("TOOK", |it| millis(it.took_us))
            .cell(|it| latency(it.took_us))
            .priority(2),
        Column::<Self>::size("SIZE", |it| Some(it.bytes as i64)).priority(4),
        Column::<Self>::text("METHOD", |it| it.method.as_str().into()).flexible(14),
        Column::<Self>::text("KEYS", |it| it.subject.as_str().into()).flexible(18).keeping_end(),
        Column::<Self>::text("RESULT", |it| it.result.1.as_str().into())
            .cell(|it| it.result.clone())
            .flexible(24),
    ];

    fn id(&self) -> u64 {
        self.seq
    }
}

impl Row for MethodView {
    type Id = String;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("METHOD", |it| it.method.as_str().into()).flexible(14),
        Column::<Self>::number("CALLS/S", |it| Some(it.calls_per_second.round() as i64))
            .cell(|it| per_second(it.calls_per_second)),
        Column::<Self>::number("CALLS", |it| Some(it.calls as i64)).priority(4),
        Column::<Self>::number("ERRORS", |it| Some(it.errors as i64)).cell(|it| warning(it.errors)),
        Column::<Self>::duration("P50", |it| millis(it.latency_p50_us))
            .cell(|it| latency(it.latency_p50_us))
            .priority(3),
        Column::<Self>::duration("P99", |it| millis(it.latency_p99_us))
            .cell(|it| latency(it.latency_p99_us))
            .priority(1),
        Column::<Self>::size("SENT", |it| Some(it.sent_bytes as i64)).priority(2),
        Column::<Self>::size("RECEIVED", |it| Some(it.received_bytes as i64)).priority(2),
    ];

    fn id(&self) -> String {
        self.method.clone()
    }
}

/// An item without an id, with its place in the list.
#[derive(Debug)]
pub struct Numbered<T>(pub usize, pub T);

impl Row for Numbered<WatchView> {
    type Id = usize;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("KEYS", |it| it.1.span.to_string().into()).flexible(16).keeping_end(),
        Column::<Self>::text("MEMBER", |it| it.1.member.as_str().into()).priority(1),
        Column::<Self>::number("REVISION", |it| Some(it.1.revision)).priority(2),
        Column::<Self>::number("BEHIND", |it| Some(it.1.behind as i64))
            .cell(|it| warning(it.1.behind)),
        Column::<Self>::text("FAULT", |it| if it.1.silenced { "silenced" } else { "" }.into())
            .cell(|it| (Tone::Bad, if it.1.silenced { "silenced" } else { "" }.to_owned())),
        Column::<Self>::text("NEEDS LEADER", |it| {
            if it.1.require_leader { "yes" } else { "no" }.into()
        })
        .priority(3),
    ];

    fn id(&self) -> usize {
        self.0
    }
}

impl Row for LeaseView {
    type Id = LeaseId;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("LEASE", |it| it.id.to_string().into()),
        Column::<Self>::duration("TTL", |it| Some(it.ttl.saturating_mul(1_000))),
        Column::<Self>::duration("RENEWED", |it| {
            Some(it.renewed_ms_ago.map_or(i64::MAX, |ms| ms as i64))
        })
        .cell(renewed),
        Column::<Self>::text("KEYS", |it| {
            it.keys.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ").into()
        })
        .flexible(12),
    ];

    fn id(&self) -> LeaseId {
        self.id
    }
}

/// Clients renew after a third of the time to live, so half of it is late.
fn renewed(lease: &LeaseView) -> (Tone, String) {
    let Some(ms) = lease.renewed_ms_ago else { return (Tone::Dim, "never".to_owned()) };
    let ago = format!("{} ago", text::duration(ms / 1_000));
    match ms as i64 > lease.ttl.saturating_mul(500) {
        true => (Tone::Warn, format!("▲ {ago}")),
        false => (Tone::Text, ago),
    }
}
