//! Watches all keys on one member, probes it every second, and moves to another one when it fails.
//!
//! Invariant: the watch is read without pause, or closed. etcd never buffers for a backup that cannot keep up.

use std::convert::Infallible;
use std::time::Duration;

use client::key_range::KeyRange;
use client::watch::{self, Watch};
use client::{Failure, FailureKind, Wire};
use futures::future::join_all;
use proto::etcdserverpb::ResponseHeader;
use protocol::identity::{Reason, Sameness};
use tokio::time::{Instant, MissedTickBehavior, sleep};

use super::cluster::{CONNECT_WITHIN, RESPONSE_WITHIN};
use super::queue::Queue;
use super::recorder::{Break, Recorder};
use super::{Backup, Event, Source};
use crate::Error;
use crate::at::now_ms;
use crate::coverage::PROBES_APART_MAX_MS;
use crate::format::Position;

const PROBE_EVERY: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_millis(100);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
/// Of a watch that is behind.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// At most 200 queries a second.
const LEASES_AT_ONCE: usize = 20;
const LEASES_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
enum End {
    #[error(transparent)]
    Timeline(#[from] Break),
    #[error(transparent)]
    Watch(#[from] Failure),
    #[error("the store does not keep up, so the watch is closed")]
    Backlog,
    #[error(transparent)]
    Refused(#[from] Error),
}

/// Detects steps of the wall clock by comparing it with the monotonic clock.
struct Clock(Instant, u64);

impl Clock {
    fn new() -> Self {
        Self(Instant::now(), now_ms())
    }

    /// Fails once for each step.
    fn now_ms(&mut self) -> Result<u64, Break> {
        let last = std::mem::replace(self, Self::new());
        let step_ms = self.1 as i64 - last.1 as i64 - (self.0 - last.0).as_millis() as i64;
        if step_ms.unsigned_abs() > PROBES_APART_MAX_MS {
            Err(Break::Clock(step_ms))
        } else {
            Ok(self.1)
        }
    }
}

pub struct Follower<'a> {
    clock: Clock,
    clock_step_ms: Option<i64>,
    backup: &'a Backup,
    queue: Queue,
    recorder: Recorder,
    /// Why a new timeline must begin.
    ended: Option<String>,
    url: String,
    warning: String,
    has_watched: bool,
    has_checked_origin: bool,
}

impl<'a> Follower<'a> {
    pub fn new(
        backup: &'a Backup,
        queue: Queue,
        position: Position,
        ended: Option<String>,
    ) -> Self {
        let recorder = Recorder::new(position, backup.writer.store.keys.encrypts());
        Self {
            clock: Clock::new(),
            clock_step_ms: None,
            backup,
            queue,
            recorder,
            ended,
            url: String::new(),
            warning: String::new(),
            has_watched: false,
            has_checked_origin: false,
        }
    }

    /// Returns only an error of the configuration, before the first watch.
    pub async fn run(&mut self) -> Error {
        let mut pause = RETRY_AFTER;
        loop {
            self.queue.drained().await;
            let (began, probed) = (Instant::now(), *self.backup.probed_ms.borrow());
            let Err(end) = self.session().await;
            self.flush();
            let had_watch = self.backup.source.send_replace(None).is_some();
            match end {
                End::Timeline(why) => {
                    if let Break::Clock(step_ms) = why {
                        self.clock_step_ms = Some(step_ms);
                    }
                    self.ended = Some(why.to_string());
                }
                End::Watch(failure) => match failure.kind {
                    FailureKind::Compacted => self.ended = Some(Break::Compacted.to_string()),
                    FailureKind::AnswerTooLarge => self.ended = Some(Break::TooFar.to_string()),
                    kind if !self.has_watched && !kind.is_temporary() => {
                        return super::snapshots::explained(failure.into());
                    }
                    kind => {
                        if kind == FailureKind::TokenRefused {
                            self.backup.options.credentials.session.forget_token();
                        }
                        let member =
                            if had_watch { format!("{}: ", self.url) } else { String::new() };
                        self.backup.warn_once(
                            &mut self.warning,
                            format!("retrying after: {member}{failure}"),
                        );
                    }
                },
                End::Refused(error) => return error,
                End::Backlog => self.backup.warn(end.to_string()),
            }
            // A watch that never catches up costs the member more than a failed connection.
            pause = match (*self.backup.probed_ms.borrow() > probed, had_watch) {
                (true, _) if began.elapsed() > PROBE_EVERY => RETRY_AFTER,
                (_, true) => RETRY_AFTER_MAX.min(pause * 2),
                (_, false) => PROBE_EVERY.min(pause * 2),
            };
            sleep(pause).await;
        }
    }

    pub fn flush(&mut self) {
        if let Some(changes) = self.recorder.take() {
            changes.index.probes.last().map(|it| self.backup.probed_ms.send_replace(it.unix_ms));
            self.queue.push(changes);
        }
    }

    fn begin_timeline(&mut self, header: &ResponseHeader, reason: String) {
        let Position { timeline, revision, .. } = self.recorder.position;
        if revision > 0 {
            self.backup.report(Event::Gap { after_revision: revision, reason: reason.clone() });
        }
        let position = Position {
            timeline: timeline + 1,
            cluster_id: header.cluster_id,
            revision: header.revision,
            reason,
            clock_step_ms: self.clock_step_ms.take(),
            ..Position::default()
        };
        self.recorder = Recorder::new(position, self.backup.writer.store.keys.encrypts());
    }

    async fn session(&mut self) -> Result<Infallible, End> {
        let cluster = &self.backup.cluster;
        let (url, wire, mut header) = cluster.connect(&self.url).await?;
        self.url = url;
        if !std::mem::replace(&mut self.has_checked_origin, true) {
            match self.backup.check_origin(&self.url, &header).await? {
                Sameness::Other(_) => return Err(Break::OtherCluster.into()),
                Sameness::CannotTell(Reason::History) => return Err(Break::Restored.into()),
                // The time of a probe is taken when it arrives, and the comparison has taken some.
                Sameness::Same | Sameness::CannotTell(_) => {
                    header = cluster.probe(wire.clone(), CONNECT_WITHIN).await?
                }
            }
        }
        match self.ended.take() {
            Some(reason) => self.begin_timeline(&header, reason),
            None => self.recorder.check(
                &header,
                self.recorder.position.revision,
                self.clock.now_ms()?,
            )?,
        }
        let (revision, limit) = (self.recorder.watch(), cluster.pool.limit(CONNECT_WITHIN));
        self.recorder.on_probe(&header, self.clock.now_ms()?);
        if let Some(bytes) = cluster.database_bytes(wire.clone()).await {
            self.recorder.check_growth(header.revision, bytes)?;
            self.recorder.position.database_bytes = bytes;
        }
        let mut watch = Watch::open(
            wire.clone(),
            vec![watch::create(&KeyRange::of_prefix(b""), revision)],
            limit,
        )
        .await?;
        watch::cancelled(&client::in_time(limit, watch.next()).await?).map_or(Ok(()), Err)?;
        (self.has_watched, self.warning) = (true, String::new());
        self.backup.report(Event::Following { endpoint: self.url.clone(), revision });
        self.backup.source.send_replace(Some(Source {
            url: self.url.clone(),
            start: self.recorder.position.clone(),
        }));
        let url = self.url.clone();
        let members = async {
            loop {
                cluster.learn_members(&url).await;
                sleep(RETRY_AFTER_MAX).await;
            }
        };
        tokio::select! {
            end = self.receive(watch, wire) => end,
            never = members => never,
        }
    }

    async fn receive(&mut self, mut watch: Watch, wire: Wire) -> Result<Infallible, End> {
        let cluster = &self.backup.cluster;
        let probe = async |known: i64, at: Instant| {
            tokio::time::sleep_until(at).await;
            (
                known,
                Instant::now(),
                tokio::join!(
                    cluster.probe(wire.clone(), RESPONSE_WITHIN),
                    cluster.database_bytes(wire.clone())
                ),
            )
        };
        let query = async |ids: Vec<i64>| {
            sleep(LEASES_EVERY).await;
            join_all(
                ids.into_iter().map(async |id| (id, cluster.granted_ttl(wire.clone(), id).await)),
            )
            .await
        };
        let mut probing =
            Box::pin(probe(self.recorder.position.revision, Instant::now() + PROBE_EVERY));
        let (mut querying, mut progressed) = (Box::pin(query(Vec::new())), Instant::now());
        let mut overdue = tokio::time::interval(PROBE_EVERY * 6 / 5);
        overdue.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                response = watch.next() => {
                    let response = response?;
                    watch::cancelled(&response).map_or(Ok(()), Err)?;
                    self.recorder.on_events(&response.events, self.clock.now_ms()?)?;
                    progressed = Instant::now();
                }
                (known, sent, (header, bytes)) = &mut probing => {
                    let header = header?;
                    self.recorder.check(&header, known, self.clock.now_ms()?)?;
                    if !self.recorder.is_behind() {
                        self.recorder.position.database_bytes = bytes.unwrap_or(0);
                        progressed = Instant::now();
                    } else if progressed.elapsed() > SILENCE_MAX {
                        return Err(Failure::new(FailureKind::Timeout, "the watch has stalled").into());
                    }
                    // If this process was suspended, the response is old.
                    if sent.elapsed() < RESPONSE_WITHIN {
                        self.recorder.on_probe(&header, self.clock.now_ms()?);
                    }
                    probing.set(probe(self.recorder.position.revision, sent + PROBE_EVERY));
                }
                ttls = &mut querying => {
                    for (id, ttl) in ttls {
                        self.recorder.on_lease(id, ttl.ok());
                    }
                    querying.set(query(self.recorder.new_leases.iter().take(LEASES_AT_ONCE).copied().collect()));
                }
                _ = overdue.tick() => self.flush(),
            }
            if self.recorder.is_due() {
                self.flush();
                overdue.reset();
            }
            if self.queue.is_full() {
                return Err(End::Backlog);
            }
        }
    }
}
