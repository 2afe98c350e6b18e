//! The sums of one client's calls, and its leases. Pure.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use protocol::call::{Call, Key, KeyAction, LeaseId};
use protocol::clients::{ClientView, LeaseView, MethodView};
use text::order::Order as _;

use super::{LISTED_MAX, mistakes::Mistakes};
use crate::process::Caller;

pub const SECOND_US: u64 = 1_000_000;
/// Whole seconds over which a rate is measured.
const RATE_SECONDS: u64 = 5;
const METHODS_MAX: usize = 80;
const LEASES_MAX: usize = 10_000;
const LEASED_KEYS_MAX: usize = 1000;
const KEYS_LISTED_MAX: usize = 8;
/// A new leader renews all leases, so one may outlive its time by a while.
const LEASE_SLACK_US: u64 = 60 * SECOND_US;

#[derive(Default)]
pub struct Account {
    pub pid: Option<u32>,
    pub user: Option<String>,
    pub connections: BTreeMap<String, u64>,
    pub last_us: Option<u64>,
    program: Option<String>,
    first_us: Option<u64>,
    methods: BTreeMap<String, Method>,
    leases: BTreeMap<LeaseId, Lease>,
    leased: BTreeMap<Key, LeaseId>,
    mistakes: Mistakes,
}

#[derive(Default)]
struct Method {
    sums: MethodView,
    /// A second and its calls, at the remainder of that second.
    recent: [(u64, u64); RATE_SECONDS as usize + 1],
    latency: Option<Histogram<u64>>,
}

struct Lease {
    ttl: i64,
    ends_us: u64,
    renewed_us: Option<u64>,
}

impl Account {
    pub fn connected(&mut self, caller: Caller, member: &str, now_us: u64) {
        (self.pid, self.program) = (caller.pid, caller.program);
        self.first_us.get_or_insert(now_us);
        *self.connections.entry(member.to_owned()).or_default() += 1;
    }

    pub fn is_idle(&self) -> bool {
        self.connections.values().all(|count| *count == 0)
    }

    pub fn record(&mut self, call: &Call) {
        let now_us = call.unix_us;
        if self.last_us.is_some_and(|last_us| last_us / SECOND_US != now_us / SECOND_US) {
            self.leases.retain(|_, lease| lease.ends_us.saturating_add(LEASE_SLACK_US) > now_us);
            self.leased.retain(|_, id| self.leases.contains_key(id));
            self.mistakes.end_second(self.live_leases(now_us).count() as u64, now_us);
        }
        self.last_us = Some(now_us);
        if !self.methods.contains_key(&call.method) && self.methods.len() < METHODS_MAX {
            self.methods.insert(call.method.clone(), Method::default());
        }
        if let Some(method) = self.methods.get_mut(&call.method) {
            method.count(call);
        }
        // A call whose answer was lost has its revision.
        if call.error.is_none() || call.revision > 0 {
            self.follow_leases(call);
        }
        self.mistakes.record(call);
    }

    fn follow_leases(&mut self, call: &Call) {
        match (call.method.as_str(), call.lease, call.ttl) {
            ("LeaseGrant" | "LeaseKeepAlive", Some(id), Some(ttl @ 1..))
                if self.leases.len() < LEASES_MAX || self.leases.contains_key(&id) =>
            {
                let ends_us = call.unix_us.saturating_add((ttl as u64).saturating_mul(SECOND_US));
                let renewed_us = (call.method == "LeaseKeepAlive").then_some(call.unix_us);
                self.leases.insert(id, Lease { ttl, ends_us, renewed_us });
            }
            ("LeaseRevoke", Some(id), _) | ("LeaseKeepAlive", Some(id), Some(0)) => {
                self.leases.remove(&id);
            }
            _ => {}
        }
        for used in &call.keys {
            match (used.action, used.lease) {
                (KeyAction::Put, Some(id)) if self.leased.len() < LEASED_KEYS_MAX => {
                    self.leased.insert(used.span.key.clone(), id);
                }
                _ if used.is_write() && used.span.end.is_empty() => {
                    _ = self.leased.remove(&used.span.key)
                }
                (KeyAction::Delete, _) => self.leased.retain(|key, _| !used.span.contains(key)),
                _ => {}
            }
        }
    }

    fn live_leases(&self, now_us: u64) -> impl Iterator<Item = (&LeaseId, &Lease)> {
        self.leases.iter().filter(move |(_, lease)| lease.ends_us > now_us)
    }

    /// Its leases, or those of the keys with a prefix.
    pub fn leases(&self, prefix: Option<&Key>) -> Vec<LeaseId> {
        let Some(prefix) = prefix else { return self.leases.keys().copied().collect() };
        let leased = self.leased.iter().filter(|(key, _)| key.0.starts_with(&prefix.0));
        leased.map(|(_, id)| *id).collect()
    }

    /// All but its watches.
    pub fn view(&self, name: &str, members: usize, now_us: u64) -> ClientView {
        let ago_ms = |then_us: u64| now_us.saturating_sub(then_us) / 1000;
        let mut leases: Vec<_> = self.live_leases(now_us).collect();
        leases.order_by_key(|(_, lease)| lease.renewed_us.is_none());
        let lease = |(id, lease): &(&LeaseId, &Lease)| {
            let keys = self.leased.iter().filter(|(_, of)| of == id).map(|(key, _)| key.clone());
            let (keys, renewed_ms_ago) =
                (keys.take(KEYS_LISTED_MAX).collect(), lease.renewed_us.map(ago_ms));
            LeaseView { id: **id, ttl: lease.ttl, renewed_ms_ago, keys }
        };
        let first_us = self.first_us.unwrap_or(now_us);
        let stays = self.last_us.is_some_and(|last_us| last_us > first_us + 2 * SECOND_US)
            || !self.is_idle();
        let alone = self.connections.keys().next().filter(|_| {
            members > 1
                && self.connections.len() == 1
                && stays
                && !self.methods.contains_key("MemberList")
        });
        ClientView {
            name: name.to_owned(),
            pid: self.pid,
            program: self.program.clone(),
            user: self.user.clone(),
            connections: self.connections.clone(),
            idle_ms: self.last_us.map(ago_ms),
            methods: self
                .methods
                .iter()
                .map(|(name, it)| it.view(name, first_us, now_us))
                .collect(),
            lease_count: leases.len() as u64,
            leases: leases.iter().take(LISTED_MAX).map(lease).collect(),
            advice: self.mistakes.advice(alone.map(String::as_str), now_us),
            ..ClientView::default()
        }
    }
}

impl Method {
    fn count(&mut self, call: &Call) {
        self.sums.errors += u64::from(call.error.is_some());
        self.sums.sent_bytes += call.sent_bytes;
        self.sums.received_bytes += call.received_bytes;
        if !call.is_request() {
            return;
        }
        self.sums.calls += 1;
        let second = call.unix_us / SECOND_US;
        let slot = &mut self.recent[(second % (RATE_SECONDS + 1)) as usize];
        *slot = (second, if slot.0 == second { slot.1 + 1 } else { 1 });
        if self.latency.is_none() {
            self.latency = Histogram::new_with_max(3600 * SECOND_US, 1).ok();
        }
        if let Some(latency) = &mut self.latency {
            latency.saturating_record(call.took_us);
        }
    }

    fn view(&self, name: &str, first_us: u64, now_us: u64) -> MethodView {
        let from = (now_us / SECOND_US).saturating_sub(RATE_SECONDS);
        let calls: u64 = self.recent.iter().filter(|(at, _)| *at >= from).map(|it| it.1).sum();
        let span_us = now_us.saturating_sub(first_us.max(from * SECOND_US)).max(SECOND_US);
        let latency = |share| self.latency.as_ref().map_or(0, |it| it.value_at_quantile(share));
        MethodView {
            method: name.to_owned(),
            calls_per_second: (calls as f64 * 1e7 / span_us as f64).round() / 10.0,
            latency_p50_us: latency(0.5),
            latency_p99_us: latency(0.99),
            ..self.sums.clone()
        }
    }
}
