//! Times small requests at one member, at a fixed pace. So a stall counts for as long as it lasts.
//!
//! Invariant: no request changes a key, a lease or the revision.

use std::convert::Infallible;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::keys::{PROBE_KEY, kv};
use client::{Failure, FailureKind, Session, Wire, in_time, within};
use futures::future::join_all;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{AlarmRequest, LeaseRevokeRequest, MemberListRequest, RangeRequest};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

/// A request that takes longer has failed.
pub const RESPONDS_WITHIN: Duration = Duration::from_secs(3);
const PAUSE_MIN: Duration = Duration::from_millis(211);
const ROUNDS_MAX: u32 = 150;
const TICK: Duration = Duration::from_millis(10);

/// The time of a request in microseconds, or `None` if it has failed.
pub type Took = Option<u64>;

/// The requests of one round leave together. A list is empty if the member refuses such requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timings {
    /// The member answers these from its memory, so they show the route and whether its process runs.
    pub echoes: Vec<Took>,
    /// Linearizable ones.
    pub reads: Vec<Took>,
    /// These go through the log, and wait for the disks of a majority.
    pub writes: Vec<Took>,
}

/// The member has refused a request without doing its work.
struct Refused;

/// A request on the clock of this machine.
struct Timed {
    span: Range<Instant>,
    has_failed: bool,
}

fn outcome(
    began: Instant,
    result: Result<(), Failure>,
    is_done: fn(FailureKind) -> bool,
) -> Result<Timed, Refused> {
    let span = began..Instant::now();
    match result.map_err(|failure| failure.kind) {
        Err(kind) if kind.is_temporary() || kind == FailureKind::Unclear => {
            Ok(Timed { span, has_failed: true })
        }
        Err(kind) if !is_done(kind) => Err(Refused),
        _ => Ok(Timed { span, has_failed: false }),
    }
}

impl Timed {
    /// Without a pause of this program that has held up the request, or its response. One in between has not
    /// prolonged it. A timeout that is mostly such a pause is no failure.
    fn took(&self, pauses: &[Range<Instant>]) -> Took {
        let Range { start, end } = self.span;
        let at_an_end =
            pauses.iter().filter(|pause| pause.start <= start + TICK || pause.end + TICK >= end);
        let paused: Duration = at_an_end
            .map(|pause| pause.end.min(end).saturating_duration_since(pause.start.max(start)))
            .sum();
        let own = (end - start).saturating_sub(paused);
        (!self.has_failed || paused > own).then_some(own.as_micros() as u64)
    }
}

/// Notes when this program does not get to run, as on a busy laptop.
async fn note_pauses(pauses: &mut Vec<Range<Instant>>) -> Infallible {
    loop {
        let due = Instant::now() + TICK;
        sleep_until(due).await;
        if due.elapsed() > TICK {
            pauses.push(due..Instant::now());
        }
    }
}

/// Without a login, because checking a token can wait for the log.
async fn echo(wire: &Wire, limit: Duration) -> Result<Timed, Refused> {
    let began = Instant::now();
    let mut client = ClusterClient::new(wire.within(Session::new(None)));
    let result = within(limit, client.member_list(MemberListRequest { linearizable: false })).await;
    outcome(began, result.map(drop), FailureKind::is_about_rights)
}

async fn read(wire: &Wire, limit: Duration) -> Result<Timed, Refused> {
    let began = Instant::now();
    let request = RangeRequest { key: PROBE_KEY.into(), count_only: true, ..Default::default() };
    let result = within(limit, kv(wire.within(Session::new(None))).range(request)).await;
    outcome(began, result.map(drop), FailureKind::proves_quorum)
}

/// etcd sends the request for its alarms through the log, and unlike a transaction it cannot raise NOSPACE.
/// Our node only reads them, so it is asked to revoke lease 0, which never exists.
async fn write(wire: &Wire, limit: Duration, is_ours: bool) -> Result<Timed, Refused> {
    let began = Instant::now();
    let result = if is_ours {
        let mut client = LeaseClient::new(wire.clone());
        within(limit, client.lease_revoke(LeaseRevokeRequest { id: 0 })).await.map(drop)
    } else {
        let mut client = MaintenanceClient::new(wire.clone());
        within(limit, client.alarm(AlarmRequest::default())).await.map(drop)
    };
    outcome(began, result, |kind| kind == FailureKind::NoSuchLease)
}

/// Opens the connection and logs in, which is no part of a request's time.
pub async fn prepare(wire: &Wire, limit: Duration) {
    let login = in_time(limit, async { Ok(wire.ready().await?) });
    // The timed requests meet the same failure.
    let _ = tokio::join!(echo(wire, limit), login);
}

/// `route` is the time that the way to the member is known to take.
pub async fn measure(
    wire: &Wire,
    began: Instant,
    period: Duration,
    route: Duration,
    is_ours: &AtomicBool,
) -> Timings {
    let limit = RESPONDS_WITHIN + route;
    let pause = PAUSE_MIN.max(period / ROUNDS_MAX);
    let round = async |number: u32| {
        sleep_until(began + pause * number).await;
        tokio::join!(
            echo(wire, limit),
            read(wire, limit),
            write(wire, limit, is_ours.load(Ordering::Relaxed))
        )
    };
    let rounds = (period.as_millis() / pause.as_millis()) as u32;
    let mut pauses = Vec::new();
    let all = tokio::select! {
        biased;
        never = note_pauses(&mut pauses) => match never {},
        all = join_all(Vec::from_iter((0..=rounds).map(round))) => all,
    };
    let (mut echoes, mut reads, mut writes) = (Vec::new(), Vec::new(), Vec::new());
    for (echo, read, write) in all {
        echoes.push(echo);
        reads.push(read);
        writes.push(write);
    }
    let unless_refused = |all: Vec<Result<Timed, Refused>>| {
        let times = all.into_iter().map(|timed| Ok(timed?.took(&pauses)));
        times.collect::<Result<_, Refused>>().unwrap_or_default()
    };
    Timings {
        echoes: unless_refused(echoes),
        reads: unless_refused(reads),
        writes: unless_refused(writes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_of_this_program_is_no_time_of_the_member() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let took = |end, has_failed| {
            Timed { span: at(100)..at(end), has_failed }.took(&[at(0)..at(2_000)])
        };
        assert_eq!(took(2_005, false), Some(5_000));
        assert_eq!(took(3_100, true), Some(1_100_000));
        assert_eq!(took(5_000, true), None);
        let waiting = Timed { span: at(0)..at(900), has_failed: false };
        assert_eq!(waiting.took(&[at(100)..at(800)]), Some(900_000));
    }
}
