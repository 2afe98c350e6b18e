//! Measures the members for a moment, and again for longer if something is amiss.
//!
//! Invariant: measuring stops after two seconds if the cluster is healthy or cannot have a quorum.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::metrics::MetricsPage;
use client::{Failure, Pool};
use etcd_facts::event::EventKind;
use futures::future::{OptionFuture, join_all};
use hosts::{Outcome, RecentLog, Task, Usage};
use tokio::time::{Instant, sleep_until};

use super::super::{ByMember, Check, Depth, Fact, Inventory, Metrics, PolledMember, metrics};
use super::{
    Activity, HEAVY_READ_BYTES, HEAVY_WRITE_BYTES, MemberPerformance, Performance, RECENT_MS,
    timings, written,
};
use crate::maintenance::{Contact, Witness};
use crate::session::ClusterSession;
use crate::time::{Clock, unix_ms};

const FIRST_LOOK: Duration = Duration::from_secs(2);
const LONG_LOOK: Duration = Duration::from_secs(10);
const CONNECTS_WITHIN: Duration = Duration::from_secs(1);
const LOG_WITHIN: Duration = Duration::from_secs(4);
/// A stall, an election or a start of this age may be one of a series.
const STILL_UNSETTLED_MS: u64 = 60_000;
/// The events of one member that are kept, of requests and of all other kinds.
const EVENTS_MAX: usize = 100;

/// A member that is measured.
struct Subject<'a> {
    polled: &'a PolledMember,
    witness: Option<&'a Witness>,
    /// As its host was last seen, which may be later than the evidence.
    has_process: bool,
    /// Whether it is our own node. Without its host, that is known once its first page has come.
    is_ours: AtomicBool,
}

impl Subject<'_> {
    /// A member that is busy times out, but one whose host is dead is not waited for again.
    fn endpoint(&self) -> Option<&str> {
        let responds =
            self.polled.status.known().is_some() || self.witness.is_some_and(Witness::responds);
        let may_run = match self.witness.and_then(|witness| witness.site.as_ref()) {
            Some(site) if site.known().is_ok() || site.is_unreachable => self.has_process,
            _ => {
                matches!(&self.polled.status, Fact::Failed(failure) if failure.kind == client::FailureKind::Timeout)
            }
        };
        self.polled.endpoint.as_deref().filter(|_| responds || may_run)
    }

    fn name(&self) -> String {
        self.witness.map_or(&self.polled.name, |witness| &witness.name).clone()
    }
}

fn subjects<'a>(session: &ClusterSession, inventory: &'a Inventory) -> Vec<Subject<'a>> {
    let sites = session.means.control.as_ref().map(|control| control.sites()).unwrap_or_default();
    let mut subjects = Vec::new();
    for polled in &inventory.polls.members {
        let witness = polled.id.and_then(|id| inventory.evidence.member(id));
        let is_ours = witness.and_then(Witness::host).is_some_and(|site| site.launch.is_ours());
        let site =
            sites.iter().find(|site| witness.is_some_and(|witness| witness.name == site.name));
        let has_process = site.is_some_and(|site| site.known().is_ok() && site.process.is_some());
        subjects.push(Subject { polled, witness, has_process, is_ours: is_ours.into() });
    }
    subjects
}

/// The metrics of the members that respond come from the same pages.
pub async fn first_look(
    session: &ClusterSession,
    inventory: &Inventory,
) -> (Fact<Performance>, ByMember<Metrics>) {
    if inventory.depth < Depth::Full || !inventory.wants(Check::Metrics) {
        return Default::default();
    }
    let (performance, metrics) = look(session, inventory, FIRST_LOOK).await;
    (Fact::Known(performance), metrics)
}

/// For an inventory whose evidence is complete.
pub async fn look_longer(session: &ClusterSession, inventory: &mut Inventory) {
    let asked = session.means.measure_for;
    let Fact::Known(mut performance) = std::mem::take(&mut inventory.performance) else { return };
    if asked.is_none() && !is_amiss(inventory, &performance) {
        read_logs(session, inventory, &mut performance).await;
    }
    if let Some(period) = asked.or(is_amiss(inventory, &performance).then_some(LONG_LOOK)) {
        let (longer, metrics) = tokio::select! {
            found = look(session, inventory, period) => found,
            never = show_progress(session, period) => match never {},
        };
        performance = Performance { is_long: true, ..longer };
        inventory.metrics.extend(metrics);
        read_logs(session, inventory, &mut performance).await;
    }
    let activities = performance.members.iter().filter_map(|member| member.activity.known());
    if activities.map(|activity| activity.per_second(activity.received)).sum::<u64>()
        >= HEAVY_WRITE_BYTES
    {
        performance.written_prefix = written::main_prefix(&session.pool).await;
    }
    inventory.performance = Fact::Known(performance);
}

async fn show_progress(session: &ClusterSession, period: Duration) -> std::convert::Infallible {
    let began = Instant::now();
    loop {
        if let Some(show) = &session.means.show_progress {
            let (done, all) = (began.elapsed().min(period).as_secs(), period.as_secs());
            show(&format!("timing requests at the members: {done} of {all} s …"));
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn is_amiss(inventory: &Inventory, performance: &Performance) -> bool {
    let evidence = &inventory.evidence;
    let running =
        evidence.voters().filter(|voter| voter.runs_etcd() || voter.status.is_some()).count();
    if !inventory.has_quorum() && evidence.quorum().is_none_or(|quorum| !quorum.is_met_by(running))
    {
        return false;
    }
    let is_unsettled = |member: &MemberPerformance| {
        let is_late = |times: Vec<u64>, least: usize| {
            times.len() >= least
                && times
                    .last()
                    .is_some_and(|last| last + STILL_UNSETTLED_MS > performance.ended_unix_ms)
        };
        member
            .activity
            .known()
            .is_some_and(|activity| activity.leader_changes > 0 || activity.has_restarted)
            || is_late(member.times_of(|kind| matches!(kind, EventKind::SlowSync { .. })), 1)
            || is_late(member.times_of(|kind| *kind == EventKind::Started), 3)
    };
    performance.members.iter().any(|member| {
        let witness = member.id.and_then(|id| evidence.member(id));
        // Its log or its host has the cause.
        let has_exited =
            inventory.condition(&member.name).is_some_and(|condition| condition.exit.is_some());
        let is_silent = witness.is_some_and(|witness| {
            witness.is_voter() && witness.runs_etcd() && witness.contact == Contact::Silent
        });
        let suffers = performance.delay(member).is_some_and(|delay| delay.is_harmful());
        let was_stopped = member.usage.known().is_some_and(|usage| usage.looks.stopped > 0);
        let is_cut_off =
            witness.is_some_and(|witness| witness.has_moved || !witness.cut_from.is_empty());
        !member.is_paused()
            && !is_cut_off
            && (suffers || was_stopped || !has_exited && (is_silent || is_unsettled(member)))
    })
}

async fn look(
    session: &ClusterSession,
    inventory: &Inventory,
    period: Duration,
) -> (Performance, ByMember<Metrics>) {
    let (pool, subjects) = (&*session.pool, subjects(session, inventory));
    let wires =
        Vec::from_iter(subjects.iter().map(|subject| pool.channel(subject.endpoint()?).ok()));
    let route = pool.round_trip().min(timings::RESPONDS_WITHIN);
    let prepared = Vec::from_iter(
        wires.iter().flatten().map(|wire| timings::prepare(wire, CONNECTS_WITHIN + route * 4)),
    );
    let pages = Vec::from_iter(subjects.iter().map(|subject| pages(pool, subject, period)));
    let usages =
        Vec::from_iter(subjects.iter().map(|subject| usage(session, inventory, subject, period)));
    let timings = async {
        join_all(prepared).await;
        let began = Instant::now();
        let mut measured = Vec::new();
        for (subject, wire) in subjects.iter().zip(&wires) {
            let wire = wire.as_ref().filter(|_| subject.witness.is_none_or(Witness::is_voter));
            measured.push(OptionFuture::from(
                wire.map(|wire| timings::measure(wire, began, period, route, &subject.is_ours)),
            ));
        }
        join_all(measured).await
    };
    let (timings, pages, usages) = tokio::join!(timings, join_all(pages), join_all(usages));
    let mut performance = Performance {
        period_ms: period.as_millis() as u64,
        ended_unix_ms: unix_ms(),
        ..Performance::default()
    };
    let mut all_metrics = ByMember::new();
    for (((subject, timings), pages), usage) in subjects.iter().zip(timings).zip(pages).zip(usages)
    {
        let (activity, metrics) = match pages {
            Fact::Known((activity, metrics)) => (Fact::Known(activity), Fact::Known(metrics)),
            Fact::Failed(failure) => (Fact::Failed(failure.clone()), Fact::Failed(failure)),
            Fact::NotAsked => Default::default(),
        };
        if subject.polled.status.known().is_some() && metrics != Fact::NotAsked {
            all_metrics.insert(subject.polled.name.clone(), metrics);
        }
        performance.members.push(MemberPerformance {
            name: subject.name(),
            id: subject.polled.id,
            timings: timings.unwrap_or_default(),
            activity,
            usage,
            log: Fact::NotAsked,
        });
    }
    (performance, all_metrics)
}

async fn pages(pool: &Pool, subject: &Subject<'_>, period: Duration) -> Fact<(Activity, Metrics)> {
    let Some(endpoint) = subject.endpoint() else { return Fact::NotAsked };
    let read = async {
        let (clock, until) = (Clock::default(), Instant::now() + period);
        let (url, first): (_, MetricsPage) =
            metrics::page(pool, subject.polled.id, endpoint).await?;
        let began = clock.now();
        subject.is_ours.fetch_or(first.is_ours, Ordering::Relaxed);
        sleep_until(until.max(Instant::now() + period / 2)).await;
        let last = client::metrics::read(pool, url).await?;
        let ended = clock.now();
        let activity = Activity::between(&first, &last, Duration::from_millis(ended.since(began)));
        Ok((activity, Metrics::between((began, first), (ended, last))))
    };
    read.await.into()
}

async fn on_host(session: &ClusterSession, name: String, task: Task) -> Fact<Outcome> {
    let Some(control) = session.means.control.clone() else { return Fact::NotAsked };
    let outcome = control.perform(name, task, None).await.outcome;
    outcome.map_err(|error| Failure::local(error.to_string())).into()
}

async fn usage(
    session: &ClusterSession,
    inventory: &Inventory,
    subject: &Subject<'_>,
    period: Duration,
) -> Fact<Usage> {
    if !subject.has_process || subject.witness.and_then(Witness::pod).is_some() {
        return Fact::NotAsked;
    }
    let members = inventory.evidence.listed();
    let peer_urls = members.flat_map(|witness| witness.member.peer_urls.clone()).collect();
    match on_host(session, subject.name(), Task::ReadUsage { period, peer_urls }).await {
        Fact::Known(Outcome::Usage(usage)) => Fact::Known(*usage),
        Fact::Failed(failure) => Fact::Failed(failure),
        _ => Fact::NotAsked,
    }
}

/// The counters of a member say whether its log can have anything of interest, but not when it was.
fn has_news(performance: &Performance, member: &MemberPerformance) -> bool {
    let Some(activity) = member.activity.known() else { return true };
    performance.is_long
        || activity.stalls_ever > 0
        || activity.leader_changes_ever > 3
        || activity.per_second(activity.sent) >= HEAVY_READ_BYTES
        || activity
            .started_unix_s
            .is_none_or(|started| started * 1_000 + RECENT_MS > performance.ended_unix_ms)
}

async fn read_logs(session: &ClusterSession, inventory: &Inventory, performance: &mut Performance) {
    let read = performance.members.iter().map(|member| {
        let has_host = inventory.evidence.named(&member.name).and_then(Witness::host).is_some();
        let log = recent_log(session, inventory, &member.name);
        OptionFuture::from((has_host && has_news(performance, member)).then_some(log))
    });
    let logs = join_all(Vec::from_iter(read)).await;
    for (member, log) in performance.members.iter_mut().zip(logs) {
        member.log = log.unwrap_or_default();
    }
}

async fn recent_log(
    session: &ClusterSession,
    inventory: &Inventory,
    name: &str,
) -> Fact<RecentLog> {
    let read = on_host(session, name.to_owned(), Task::ReadRecentLog);
    let mut log = match tokio::time::timeout(session.pool.limit(LOG_WITHIN), read).await {
        Ok(Fact::Known(Outcome::RecentLog(log))) => log,
        Ok(Fact::Failed(failure)) => return Fact::Failed(failure),
        Ok(_) => return Fact::NotAsked,
        Err(_) => return Fact::Failed(Failure::local("it did not arrive in time")),
    };
    let ahead_ms = inventory.condition(name).map_or(0, |condition| {
        let zone_s = if log.is_in_local_time { condition.utc_offset_s } else { 0 };
        (i64::from(condition.clock_ahead_s) + i64::from(zone_s)) * 1_000
    });
    let now = unix_ms();
    let (mut requests, mut others) = (0, 0);
    log.events.reverse();
    log.events.retain_mut(|event| {
        event.unix_ms = event.unix_ms.saturating_add_signed(-ahead_ms);
        let count = match event.kind {
            EventKind::SlowRequest(_) | EventKind::RequestStats(_) if is_small(&event.kind) => {
                return false;
            }
            EventKind::SlowRequest(_) | EventKind::RequestStats(_) => &mut requests,
            EventKind::LateHeartbeat { .. }
            | EventKind::LateReadIndex
            | EventKind::Campaign
            | EventKind::Closing
            | EventKind::RefusedForSpace
            | EventKind::PeerUnreachable { .. }
            | EventKind::PeerInactive { .. } => return false,
            _ => &mut others,
        };
        *count += 1;
        *count <= EVENTS_MAX
            && (now.saturating_sub(RECENT_MS)..now + 5_000).contains(&event.unix_ms)
    });
    log.events.reverse();
    Fact::Known(log)
}

/// A small request that was slow has only waited.
fn is_small(kind: &EventKind) -> bool {
    let bytes = match kind {
        EventKind::SlowRequest(request) => request.response_bytes,
        EventKind::RequestStats(stats) => stats.response_bytes.max(stats.request_bytes),
        _ => None,
    };
    bytes < Some(100_000)
}
