//! Decides when a snapshot is due, takes it from the watched member, and prunes the store.
//!
//! Invariant: except for one retry, a member spends at most a tenth of its time sending snapshots, whatever triggers them.

use std::sync::Arc;
use std::time::Duration;

use client::snapshot::{Download, PART_WITHIN};
use client::{Failure, FailureKind};
use node::backup::{self, Progress, rows::Tables};
use os::Reopenable;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::CONNECT_WITHIN;
use super::{Backup, Event, NOT_RUNNING, Source, on_thread};
use crate::at::now_ms;
use crate::catalog::Catalog;
use crate::format::{Position, Proof, Snapshot};
use crate::storage;
use crate::{Error, Latest, Result, origin};

const TICK: Duration = Duration::from_millis(250);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
const PRUNE_EVERY: Duration = Duration::from_secs(600);
const AUTH_METRIC_EVERY: Duration = Duration::from_secs(5);
const AUTH_STATUS_EVERY: Duration = Duration::from_secs(60);
const STORED_WITHIN: Duration = Duration::from_secs(60);
/// Changes beyond this and the size of the database take a snapshot, which bounds the time of a replay.
const CHANGED_BYTES: u64 = 512 << 20;

pub fn explained(error: Error) -> Error {
    match error {
        Error::Cluster(it) if it.kind == FailureKind::Denied => {
            Error::Refused("permission denied: a backup needs a user with the role root".to_owned())
        }
        error => error,
    }
}

pub async fn take_one(backup: &Arc<Backup>, timeline: u64) -> Result<()> {
    let (url, _, header) =
        backup.cluster.connect("").await.map_err(|failure| match failure.kind {
            FailureKind::Timeout | FailureKind::NoLeader => {
                Error::Refused(format!("{failure}; `snapshot save` works without a quorum"))
            }
            _ => explained(failure.into()),
        })?;
    backup.check_origin(&url, &header).await?;
    let source = Source {
        url,
        start: Position { timeline, cluster_id: header.cluster_id, ..Position::default() },
    };
    let taken = async { store(backup, download(backup, &source, NOT_RUNNING).await?).await }.await;
    if let Err(error) = &taken {
        note_failure(backup, error).await;
    }
    // Also after a failure, which may be a full disk.
    taken.map_err(explained).and(prune(backup).await)
}

/// Lets `check` and the metrics know.
async fn note_failure(backup: &Arc<Backup>, error: &Error) {
    backup.metrics.lock().is_snapshot_failing = true;
    let (backup, text) = (backup.clone(), error.to_string());
    // If this fails, the next write of that file has it, or else the store grows old.
    drop(
        on_thread(move || backup.writer.update_root(|root| root.snapshot_failure = Some(text)))
            .await,
    );
}

async fn download(
    backup: &Backup,
    source: &Source,
    reason: &str,
) -> Result<(Snapshot, Reopenable)> {
    let (writer, first_changes) = (&backup.writer, backup.stored.borrow().0.last + 1);
    // A connection of its own, so that the watch does not wait behind it.
    let wire = backup.cluster.pool.own_wire(&source.url)?;
    let revision = backup.cluster.probe(wire.clone(), CONNECT_WITHIN).await?.revision;
    // Without a sample, the cluster is later recognised by its address alone.
    let sample =
        origin::sample(&backup.cluster.pool, wire.clone(), 0, writer.store.keys.encrypts())
            .await
            .ok();
    let (file, mut unix_ms) = (storage::temporary(&writer.room, 0)?, 0);
    let mut on_part = |_, size: u64| {
        if unix_ms == 0 {
            unix_ms = now_ms();
            storage::check_room(&writer.room, size.saturating_mul(2))?;
            writer.store.storage.directory().map_or(Ok(()), |it| storage::check_room(it, size))?;
        }
        Ok::<_, Error>(())
    };
    Download::start(wire, PART_WITHIN).await?.write_to(&file, &mut on_part).await?;
    let (timeline, cluster_id) = (source.start.timeline, text::member_id(source.start.cluster_id));
    Ok((
        Snapshot {
            timeline,
            cluster_id,
            unix_ms,
            revision,
            first_changes,
            reason: reason.to_owned(),
            cluster: Some(backup.options.cluster.clone()),
            sample,
            clock_step_ms: source.start.clock_step_ms,
            ..Snapshot::default()
        },
        file,
    ))
}

async fn store(backup: &Arc<Backup>, (snapshot, file): (Snapshot, Reopenable)) -> Result<Snapshot> {
    let (snapshot, file) = on_thread(move || {
        let (status, tables) =
            (backup::verify(file.path(), &Progress::default())?, Tables::read(file.path())?);
        let (revision, (auth_enabled, auth_revision)) =
            (status.revision.max(tables.compacted()).max(1), tables.auth());
        if revision < snapshot.revision {
            return Err(Failure::local("the member has sent an old snapshot").into());
        }
        Ok((
            Snapshot {
                revision,
                auth_enabled,
                auth_revision,
                keys: status.total_keys as u64,
                bytes: status.total_size,
                ..snapshot
            },
            file,
        ))
    })
    .await?;
    if backup.options.follow {
        let mut stored = backup.stored.subscribe();
        let reached = stored.wait_for(|(it, _)| {
            (it.timeline, it.revision) >= (snapshot.timeline, snapshot.revision)
        });
        // Without the changes it is stored all the same, as not compared.
        drop(timeout(STORED_WITHIN, reached).await);
    }
    let backup = backup.clone();
    on_thread(move || {
        let snapshot = backup.writer.add_snapshot(snapshot, file, &|it| backup.warn(format!("cannot compare the snapshot: {it}")))?;
        backup.report(Event::Snapshot(Box::new(snapshot.for_printing())));
        if snapshot.proof == Proof::Different {
            backup.warn("the times since the previous snapshot are not reliable; `check` compares the data of the members".to_owned());
        }
        if let Ok(catalog) = backup.writer.store.catalog() {
            backup.metrics.lock().is_data_lost = catalog.before_loss().is_some();
            catalog.emptied_warning().into_iter().for_each(|warning| backup.warn(warning));
        }
        Ok(snapshot)
    })
    .await
}

async fn prune(backup: &Arc<Backup>) -> Result<()> {
    let (Some(keep), shared) = (backup.options.keep, backup.clone()) else { return Ok(()) };
    let snapshots =
        on_thread(move || shared.writer.prune(now_ms(), keep.as_millis() as u64)).await?;
    if snapshots > 0 {
        backup.report(Event::Pruned { snapshots });
    }
    Ok(())
}

struct Schedule {
    last: Option<Snapshot>,
    /// The bytes of changes that were stored before it.
    bytes: u64,
    wanted: Option<String>,
    auth_due: Instant,
    /// What the member said last. Each value takes at most one snapshot.
    auth: Option<(bool, u64)>,
    warning: String,
}

impl Schedule {
    async fn new(backup: &Arc<Backup>, catalog: &Catalog) -> Self {
        let shared = backup.clone();
        let latest = on_thread(move || {
            shared.writer.store.reading(
                |it: &Latest| it.problems.is_empty(),
                |it| shared.writer.store.latest_in(it),
            )
        });
        let mut wanted = latest
            .await
            .ok()
            .and_then(|mut it| it.problems.pop())
            .inspect(|it| backup.warn(it.clone()));
        // A new snapshot shows whether these warnings still hold.
        if catalog.root.snapshot_failure.is_some() || catalog.emptied_warning().is_some() {
            wanted.get_or_insert("the backup was started again".to_owned());
        }
        Self {
            last: catalog.snapshots.last().cloned(),
            bytes: 0,
            wanted,
            auth_due: Instant::now(),
            auth: None,
            warning: String::new(),
        }
    }

    async fn reason(&mut self, backup: &Backup, source: &Source) -> Option<String> {
        let Some(last) = self.last.clone().filter(|it| it.timeline == source.start.timeline) else {
            return Some(source.start.reason.clone());
        };
        if now_ms().abs_diff(last.unix_ms) >= backup.options.snapshot_every.as_millis() as u64 {
            return Some("it was scheduled".to_owned());
        }
        if backup.stored.borrow().1 - self.bytes > CHANGED_BYTES.max(last.bytes) {
            return Some("many keys have changed".to_owned());
        }
        if self.auth_due <= Instant::now() {
            let revision =
                self.auth_revision(backup, &source.url).await.unwrap_or(last.auth_revision);
            let auth =
                (last.auth_enabled || backup.cluster.needs_user(&source.url).await, revision);
            if self.auth.replace(auth) != Some(auth)
                && (auth.0 != last.auth_enabled || revision > last.auth_revision)
            {
                self.wanted = Some("users or roles have changed".to_owned());
            }
        }
        self.wanted.clone()
    }

    async fn auth_revision(&mut self, backup: &Backup, url: &str) -> Option<u64> {
        self.auth_due = Instant::now() + AUTH_METRIC_EVERY;
        if let Some(revision) = backup.cluster.auth_metric(url).await {
            return Some(revision);
        }
        let status = backup.cluster.auth_status(url).await;
        match &status {
            Err(failure) if failure.kind.is_temporary() => return None,
            Err(_) => backup.warn_once(&mut self.warning, "the member serves neither its auth revision in /metrics nor AuthStatus, so changes of users wait for the next snapshot".to_owned()),
            Ok(_) => {}
        }
        self.auth_due = Instant::now() + AUTH_STATUS_EVERY;
        status.ok()
    }
}

/// Returns only an error that no retry can help.
pub async fn keep_taking(backup: &Arc<Backup>, catalog: &Catalog) -> Error {
    let mut schedule = Schedule::new(backup, catalog).await;
    let (mut sources, mut pause, mut prune_due) =
        (backup.source.subscribe(), TICK, Instant::now() + PRUNE_EVERY);
    loop {
        let (source, mut next) = (sources.borrow_and_update().clone(), Instant::now());
        if let Some(source) = source
            && let Some(reason) = schedule.reason(backup, &source).await
        {
            let (began, bytes) = (Instant::now(), backup.stored.borrow().1);
            let downloaded = tokio::select! {
                biased;
                // The member may hang, or belong to another history by now.
                _ = sources.changed() => Err(Failure::new(FailureKind::Broken, "the watch was interrupted").into()),
                downloaded = download(backup, &source, &reason) => downloaded,
            };
            let took = began.elapsed();
            match async { store(backup, downloaded?).await }.await.map_err(explained) {
                Ok(snapshot) => {
                    (schedule.last, schedule.bytes, schedule.wanted, pause) =
                        (Some(snapshot), bytes, None, TICK)
                }
                Err(error @ Error::Refused(_)) if schedule.last.is_none() => return error,
                Err(error) => {
                    note_failure(backup, &error).await;
                    schedule.wanted = Some(reason);
                    pause = RETRY_AFTER_MAX.min(pause * 2);
                    backup.warn(format!(
                        "cannot take a snapshot of {}: {error}; retrying",
                        source.url
                    ));
                }
            }
            let is_first_failure = pause == TICK * 2;
            (next, prune_due) = (
                (began + took * if is_first_failure { 1 } else { 10 }).max(Instant::now() + pause),
                began,
            );
        }
        if prune_due <= Instant::now() {
            prune(backup)
                .await
                .unwrap_or_else(|error| backup.warn(format!("cannot prune: {error}")));
            prune_due = Instant::now() + PRUNE_EVERY;
        }
        sleep(TICK.max(next.saturating_duration_since(Instant::now()))).await;
    }
}
