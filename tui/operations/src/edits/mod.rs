//! Executes edits.
//!
//! The present contents are read and saved first, with an entry in the journal; then the keys are
//! written in transactions that are made only if none of their keys has changed since. So an edit
//! can be undone even if the program was killed while it was under way.

mod bulk;
mod compare;
mod comparison;
mod etcdctl;
mod key_change;
mod kubernetes;
mod leases;
mod origin;
mod plan;
mod put_back;
mod request;
mod saved_file;
mod transaction;
mod versions;
mod write;

use crate::journal::JournalEntry;
use crate::session::{ClusterSession, KnownAs, Means, OtherCluster, entry, header};
use client::keys::kv;
use client::{Credentials, Failure, Pool, members};
use key_change::{KeyChange, conflicts};
use plan::Planner;
use proto::etcdserverpb::{ResponseHeader, TxnRequest, TxnResponse};
use saved_file::{Reader, SavedFile, Writer};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use tokio::time::Instant;

pub use crate::journal::{EditOutcome, KeySample};
pub use comparison::*;
pub use request::*;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Time between two reports of progress.
const REPORT_EVERY: Duration = Duration::from_millis(100);

/// An edit that was planned. Its file is removed if it is not made.
struct Plan {
    cluster: u64,
    entry: JournalEntry,
    file: SavedFile,
    /// How many changes must have been made before the others: the copies of renamed keys.
    first: u64,
    schedule: Arc<write::Schedule>,
    /// Keeps a second undo from choosing the same entry.
    _undoing: Option<std::fs::File>,
}

/// An edit that waits for the user's decision, or is being made.
pub struct PlannedEdit {
    make: Arc<Notify>,
    stop: Arc<AtomicBool>,
    is_made: bool,
    task: Option<AbortHandle>,
}

impl PlannedEdit {
    pub fn with_task(self, task: AbortHandle) -> Self {
        Self { task: Some(task), ..self }
    }

    pub fn make(&mut self) {
        self.is_made = true;
        self.make.notify_one();
    }

    /// Discards the plan. If the edit is being made, the transactions under way are the last.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(task) = self.task.as_ref().filter(|_| !self.is_made) {
            task.abort();
        }
    }
}

impl ClusterSession {
    /// Makes a short edit: all changes or none.
    pub async fn edit(self, mut edit: EditRequest) -> Result<ShortEdit, Failure> {
        let restores = edit.source.restores();
        if let EditSource::Versions { versions, replace } = &edit.source {
            let edits = versions::edits(&self.pool, versions, *replace).await?;
            if edits.is_empty() {
                let text = "the keys exist again, so nothing is to be put back";
                return Err(Failure::local(text));
            }
            edit.source = EditSource::Keys(edits);
        }
        let EditSource::Keys(edits) = &edit.source else {
            return Err(Failure::local("this edit needs a preview"));
        };
        let keys = edits.iter().map(|edit| edit.key.as_slice());
        let now = client::keys::versions(&self.pool, keys.collect()).await?;
        let changed = conflicts(edits, &now);
        if !changed.is_empty() {
            return Ok(ShortEdit::Conflict(changed));
        }
        let changes = edits.iter().zip(now);
        let mut changes: Vec<KeyChange> =
            changes.map(|(edit, now)| KeyChange::new(&edit.key, now, edit.new.clone())).collect();
        let (header, mut entry, writer) = self.begin(&edit.title).await?;
        let mut planner = Planner::new(&self, writer, &edit.title, None);
        for change in &mut changes {
            if restores {
                planner.replace_expired_lease(&self.pool, change).await?;
            }
            planner.save(change)?;
        }
        entry.is_single_put = matches!(&changes[..], [KeyChange { after: Some(_), .. }]);
        let schedule = Arc::new(std::mem::take(&mut planner.schedule));
        entry.command = planner.first.command(&edit.source);
        entry.keys = changes.len() as u64;
        let (file, _) = planner.finish().await?;
        let mut plan =
            Plan { cluster: header.cluster_id, entry, file, first: 0, schedule, _undoing: None };
        self.record(&mut plan, None).await?;
        let written =
            write::write(&self.pool, changes, &plan.schedule.leases, true, write::SHORT_PATIENCE)
                .await;
        let mut outcome = EditOutcome {
            done: written.done,
            total: plan.entry.keys,
            revision: written.revision,
            unknown: written.unknown,
            failure: written.failure.as_ref().map(|failure| failure.text.clone()),
            ..EditOutcome::default()
        };
        written.changed.iter().for_each(|now| outcome.changed.add(&now.key));
        self.record(&mut plan, Some(outcome)).await?;
        match written.failure {
            Some(failure) => Err(failure),
            None if !written.changed.is_empty() => Ok(ShortEdit::Conflict(written.changed)),
            None => Ok(ShortEdit::Written { revision: written.revision }),
        }
    }

    /// Plans an edit, and makes it when the user has decided so.
    pub fn plan_and_make(
        self,
        edit: EditRequest,
        recent: Option<i64>,
        updates: mpsc::Sender<EditUpdate>,
    ) -> (PlannedEdit, impl Future<Output = ()> + Send + 'static) {
        let (make, stop) = (Arc::new(Notify::new()), Arc::new(AtomicBool::new(false)));
        let planned =
            PlannedEdit { make: make.clone(), stop: stop.clone(), is_made: false, task: None };
        let task = async move {
            let mut progress = Progress { updates, sent: Instant::now(), before: 0 };
            if let EditSource::Export(ranges, path) = &edit.source {
                let exported = bulk::export(&self.pool, ranges, path, &mut progress).await;
                return progress.send(exported.unwrap_or_else(EditUpdate::Refused)).await;
            }
            let target = match edit.source.other_cluster() {
                Some(other) => match self.elsewhere(other, true).await {
                    Ok(target) => target,
                    Err(failure) => return progress.send(EditUpdate::Refused(failure)).await,
                },
                None => self.clone(),
            };
            let plan = target.plan(&self.pool, &edit, recent, &mut progress).await;
            let (mut plan, is_watched) = match plan {
                Ok((plan, preview)) => {
                    let is_watched = preview.is_watched;
                    progress.send(EditUpdate::Planned(preview)).await;
                    (plan, is_watched)
                }
                Err(failure) => return progress.send(EditUpdate::Refused(failure)).await,
            };
            make.notified().await;
            let mut outcome = target.make(&mut plan, &stop, &mut progress).await;
            if is_watched && outcome.is_complete() && outcome.done > 0 {
                progress
                    .send(EditUpdate::Progress { done: outcome.total, total: outcome.total })
                    .await;
                match kubernetes::deleted_again(
                    &target.pool,
                    &plan.file.path,
                    outcome.revision,
                    &stop,
                )
                .await
                {
                    Ok(deleted) => outcome.deleted_again = deleted,
                    Err(failure) => outcome.unwatched = Some(failure.text),
                }
            }
            drop(plan);
            progress.send(EditUpdate::Ended(outcome)).await;
        };
        (planned, task)
    }

    /// The same for another cluster. One that the program knows is reached as it was saved. Any other URL
    /// gets the TLS files of this session, but never its password or token: it may be mistyped, or
    /// without TLS.
    async fn elsewhere(&self, cluster: &str, writes: bool) -> Result<Self, Failure> {
        let known = match &self.others {
            Some(reach) => reach(cluster.to_owned(), writes).await.map_err(Failure::local)?,
            None => None,
        };
        let OtherCluster { endpoints, credentials, known_as } = known.unwrap_or_else(|| {
            let anonymous =
                Credentials { session: Arc::default(), ..self.pool.credentials().clone() };
            OtherCluster {
                endpoints: vec![cluster.to_owned()],
                credentials: anonymous,
                known_as: KnownAs::title(cluster),
            }
        });
        let pool = Arc::new(Pool::new(credentials));
        // No polling ranks these endpoints, so the first one that answers is used.
        pool.set_endpoints(&endpoints);
        for endpoint in &endpoints {
            if members::status(&pool, endpoint).await.1.is_ok() {
                break;
            }
        }
        pool.set_readable(client::rights::readable(&pool).await);
        let means = Means { known_as, ..self.means.clone() };
        Ok(Self { pool, cluster: cluster.to_owned(), means, ..self.clone() })
    }

    /// Plans an edit of this cluster. Copied keys come from `source`.
    async fn plan(
        &self,
        source: &Pool,
        edit: &EditRequest,
        recent: Option<i64>,
        progress: &mut Progress,
    ) -> Result<(Plan, EditPreview), Failure> {
        let undoing = if let EditSource::Undo(_) = edit.source {
            Some(self.wait_for_other_undo().await?)
        } else {
            None
        };
        let (header, mut entry, writer) = self.begin(&edit.title).await?;
        let undone = match (&edit.source, &self.journal) {
            (EditSource::Undo(id), Some(journal)) => {
                let entries = journal.entries(header.cluster_id);
                let entries = entries.map_err(|error| disk_failure("read", &error))?;
                let undone = self.entry_to_undo(&entries, &header, id.as_deref()).await?;
                entry.text = undo_text(&entries, &undone);
                entry.undoes = Some(undone.id.clone());
                Some((journal, undone, entries))
            }
            _ => None,
        };
        let mut planner = Planner::new(self, writer, &entry.text, recent);
        let mut first = 0;
        if let Some((journal, undone, entries)) = undone {
            planner.undo(journal, (&undone, &entries), progress).await?;
            let (cluster, doubt) = (undone.origin().to_string(), undone.doubt());
            planner.preview.undoes = Some(Box::new(Undone { id: undone.id, cluster, doubt }));
        } else {
            first = planner.add_all(source, &edit.source, progress).await?;
        }
        if edit.source.restores() && planner.preview.of_kubernetes > 0 {
            planner
                .arrange_for_controllers(matches!(edit.source, EditSource::Namespace { .. }))
                .await?;
        }
        let schedule = Arc::new(std::mem::take(&mut planner.schedule));
        entry.command = planner.first.command(&edit.source);
        let (file, mut preview) = planner.finish().await?;
        preview.entry.clone_from(&entry.id);
        (entry.keys, entry.text) = (preview.total(), preview.title.clone());
        Ok((
            Plan { cluster: header.cluster_id, entry, file, first, schedule, _undoing: undoing },
            preview,
        ))
    }

    async fn make(
        &self,
        plan: &mut Plan,
        stop: &Arc<AtomicBool>,
        progress: &mut Progress,
    ) -> EditOutcome {
        let total = plan.entry.keys;
        let failed =
            |text: String| EditOutcome { total, failure: Some(text), ..EditOutcome::default() };
        let open = || Reader::open(&plan.file.path);
        let (first, rest) = match open().and_then(|first| Ok((first, open()?))) {
            Ok(readers) => readers,
            Err(error) => return failed(disk_failure("read", &error).text),
        };
        if let Err(failure) = self.record(plan, None).await {
            return failed(failure.text);
        }
        let count = plan.first as usize;
        let mut outcome = EditOutcome { total, ..EditOutcome::default() };
        let mut attempts = write::Attempts::default();
        if count > 0 {
            let first = first.take(count);
            outcome = write::write_all(
                &self.pool,
                first,
                (total, &plan.schedule),
                stop,
                progress,
                &mut attempts,
            )
            .await;
        }
        if outcome.done == plan.first {
            let rest = rest.skip(count);
            progress.before = outcome.done;
            let rest = write::write_all(
                &self.pool,
                rest,
                (total, &plan.schedule),
                stop,
                progress,
                &mut attempts,
            )
            .await;
            outcome = EditOutcome { done: outcome.done + rest.done, ..rest };
        } else if outcome.failure.is_none() && !stop.load(Ordering::Relaxed) {
            let text = "not every key could be copied, so no old key was deleted";
            outcome.failure = Some(text.to_owned());
        }
        outcome.stopped = outcome.failure.is_none() && !outcome.is_complete();
        if !outcome.is_clean() {
            // Otherwise an undo would take the same change by another client for its own. If this
            // fails, the whole file stays, as after a crash.
            let path = plan.file.path.clone();
            let was_made = move |index, change: &KeyChange| {
                index < attempts.sent && !attempts.unmade.contains(&change.before.key[..])
            };
            let _ = tokio::task::spawn_blocking(move || saved_file::retain(&path, was_made)).await;
        }
        if let Err(failure) = self.record(plan, Some(outcome.clone())).await {
            // What was done is known all the same, and can be undone.
            return EditOutcome { failure: Some(failure.text), ..outcome };
        }
        outcome
    }

    /// Begins the entry and the saved file of an edit.
    async fn begin(&self, title: &str) -> Result<(ResponseHeader, JournalEntry, Writer), Failure> {
        let journal = self.journal.as_ref().ok_or_else(no_directory)?;
        let (header, entry) = entry(self, title).await?;
        let writer = journal.prepare().and_then(|()| Writer::create(journal.saved_file(&entry.id)));
        Ok((header, entry, writer.map_err(|error| disk_failure("write", &error))?))
    }

    /// Writes the entry of an edit to the journal, when it begins and when it has ended.
    async fn record(&self, plan: &mut Plan, outcome: Option<EditOutcome>) -> Result<(), Failure> {
        let journal = self.journal.clone().ok_or_else(no_directory)?;
        plan.file.kept = outcome.as_ref().is_none_or(|it| it.done + it.unknown > 0);
        plan.entry.outcome = outcome;
        let (cluster, entry) = (plan.cluster, plan.entry.clone());
        let written = tokio::task::spawn_blocking(move || journal.write(cluster, &entry)).await;
        let written = written.unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| disk_failure("write", &error))
    }

    /// Records a change that is not one of keys.
    pub async fn note(self, text: String, command: String) {
        let Some(journal) = self.journal.clone() else { return };
        // Of a cluster that does not answer, the last known id.
        let cluster = match self.pool.cluster_id() {
            0 => header(&self.pool).await.map_or(0, |header| header.cluster_id),
            id => id,
        };
        let entry = JournalEntry { command, ..self.new_entry(&text) };
        let write = move || journal.prepare().and_then(|()| journal.write(cluster, &entry));
        // The change itself does not depend on the journal.
        let _ = tokio::task::spawn_blocking(write).await;
    }

    /// The versions that the edit with this entry has replaced.
    pub fn replaced(
        &self,
        entry: &str,
    ) -> io::Result<impl Iterator<Item = io::Result<proto::mvccpb::KeyValue>> + use<>> {
        let journal = self.journal.as_ref().ok_or(io::ErrorKind::NotFound)?;
        Ok(Reader::open(&journal.saved_file(entry))?.map(|change| Ok(change?.before)))
    }

    /// The entries with this cluster's id, oldest first. Each says whether it is of this cluster.
    pub async fn entries(self) -> Result<Vec<JournalEntry>, Failure> {
        let journal = self.journal.as_ref().ok_or_else(no_directory)?;
        let header = header(&self.pool).await?;
        let entries = journal.entries(header.cluster_id);
        let mut entries = entries.map_err(|error| disk_failure("read", &error))?;
        self.mark_origins(&mut entries, &header).await;
        Ok(entries)
    }
}

/// What undoing an entry is called: after the change that it all began with.
fn undo_text(entries: &[JournalEntry], undone: &JournalEntry) -> String {
    let earlier =
        |entry: &&JournalEntry| entries.iter().find(|it| Some(&it.id) == entry.undoes.as_ref());
    let chain: Vec<_> =
        std::iter::successors(Some(undone), earlier).take(entries.len() + 1).collect();
    let verb = if chain.len() % 2 == 1 { "undo" } else { "redo" };
    format!("{verb}: {}", chain.last().unwrap_or(&undone).text)
}

/// Reports the progress of an edit to the user.
pub struct Progress {
    updates: mpsc::Sender<EditUpdate>,
    sent: Instant,
    /// What was done before the present part.
    before: u64,
}

impl Progress {
    async fn report(&mut self, done: u64, total: u64) {
        if self.sent.elapsed() >= REPORT_EVERY {
            self.sent = Instant::now();
            self.send(EditUpdate::Progress { done: self.before + done, total }).await;
        }
    }

    async fn send(&self, update: EditUpdate) {
        // Fails only when the session has ended.
        let _ = self.updates.send(update).await;
    }
}

async fn send(pool: &Pool, request: TxnRequest) -> Result<TxnResponse, Failure> {
    let channel = pool.any()?;
    pool.within(ANSWER_WITHIN, kv(channel).txn(request)).await
}

fn no_directory() -> Failure {
    let text = "there is no directory to save the present contents in: set ETCD_TUI_HOME";
    Failure::local(text)
}

fn disk_failure(what: &str, error: &io::Error) -> Failure {
    if error.get_ref().is_some_and(|cause| cause.is::<protocol::LaterFormat>()) {
        return Failure::local(error.to_string());
    }
    let text = format!(
        "cannot {what} the saved contents: {error}; is there space in the state directory? \
         ETCD_TUI_HOME names another one"
    );
    Failure::local(text)
}
