//! Saves snapshots to files, and opens such files.
//!
//! The program has the code for this, because it reads files with the crate `node`, which this crate
//! does not import. It is passed in as functions.

use crate::effects::files::in_home;
use crate::messages::msg::Msg;
use crate::messages::snapshot::{OpenProgress, OpenStep, SaveProgress, SaveStep, SavedSnapshot};
use client::{Pool, Wire};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Receives each step. It may be called often, from any thread.
pub type ReportStep = Arc<dyn Fn(SaveStep) + Send + Sync>;
/// Nothing is left of the file if this fails or is dropped before its end.
pub type Saving = Pin<Box<dyn Future<Output = Result<SavedSnapshot, String>> + Send>>;
/// Saves a snapshot of the member behind the connection to a new file, and reads it back.
pub type SaveSnapshot = Arc<dyn Fn(Wire, PathBuf, ReportStep) -> Saving + Send + Sync>;

/// Receives each step of opening a file.
pub type ReportOpening = Arc<dyn Fn(OpenStep) + Send + Sync>;
/// The file is ready to be shown when this succeeds. Dropped before its end, it leaves nothing behind.
pub type Opening = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;
/// Opens a snapshot file, which is shown when the session ends with `Outcome::OpenFile`.
pub type OpenSnapshot = Arc<dyn Fn(PathBuf, ReportOpening) -> Opening + Send + Sync>;

/// Time between two messages about the progress.
const REPORT_INTERVAL: Duration = Duration::from_millis(150);

/// Saves a snapshot of the member at `endpoint`, and reports how far it is. Dropping it cancels.
pub async fn save(
    pool: Arc<Pool>,
    save: Option<SaveSnapshot>,
    messages: mpsc::Sender<Msg>,
    (generation, endpoint, file): (u64, String, PathBuf),
) {
    let wire = match (pool.channel(&endpoint), save) {
        (Ok(wire), Some(save)) => Ok((wire, save)),
        (Err(failure), _) => Err(failure.text),
        (_, None) => Err("etcd-tui cannot save snapshots".to_owned()),
    };
    let outcome = match wire {
        Err(why) => Err(why),
        Ok((wire, save)) => {
            let (steps, seen) = watch::channel(SaveStep::default());
            let report = Arc::new(move |step| {
                steps.send_replace(step);
            });
            let step = |step| Msg::Saving { generation, progress: SaveProgress::Step(step) };
            follow(save(wire, file, report), &seen, &messages, step).await
        }
    };
    let progress = outcome.map_or_else(SaveProgress::Failed, SaveProgress::Saved);
    let _ = messages.send(Msg::Saving { generation, progress }).await;
}

/// Opens a file, and reports how far it is. Dropping it cancels.
pub async fn open(
    open: Option<OpenSnapshot>,
    messages: mpsc::Sender<Msg>,
    (generation, file): (u64, PathBuf),
) {
    let outcome = match open {
        None => Err("etcd-tui cannot open files".to_owned()),
        Some(open) => {
            let (steps, seen) = watch::channel(OpenStep::default());
            let report = Arc::new(move |step| {
                steps.send_replace(step);
            });
            let file = in_home(&file.to_string_lossy());
            let step = |step| Msg::OpeningFile { generation, progress: OpenProgress::Step(step) };
            follow(open(file, report), &seen, &messages, step).await
        }
    };
    let progress = outcome.map_or_else(OpenProgress::Failed, |()| OpenProgress::Ready);
    let _ = messages.send(Msg::OpeningFile { generation, progress }).await;
}

/// Waits for the end of some work, and reports its latest step now and then.
async fn follow<T, S: Copy>(
    mut work: Pin<Box<dyn Future<Output = Result<T, String>> + Send>>,
    seen: &watch::Receiver<S>,
    messages: &mpsc::Sender<Msg>,
    message: impl Fn(S) -> Msg,
) -> Result<T, String> {
    let mut interval = tokio::time::interval(REPORT_INTERVAL);
    loop {
        tokio::select! {
            outcome = &mut work => return outcome,
            _ = interval.tick() => {
                let step = *seen.borrow();
                // Fails only when the session has ended.
                let _ = messages.send(message(step)).await;
            }
        }
    }
}

/// The same for plans, which show no progress.
pub fn for_plans(save: SaveSnapshot) -> operations::session::SaveSnapshot {
    Arc::new(move |wire, file| {
        let saving = save(wire, file, Arc::new(|_| {}));
        Box::pin(async move {
            let saved = saving.await?;
            let (keys, revision) = (text::keys(saved.keys), saved.revision);
            Ok(format!("{keys} at revision {revision}, verified: {}", saved.file.display()))
        })
    })
}
