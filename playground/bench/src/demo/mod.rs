//! The load of the terminal UI. Unlike a benchmark, it behaves like an application: it retries, and
//! fails over to another member. After each fault it reports what its clients have noticed.
//!
//! Invariant: writes are said to be there only after each was found by a linearizable read.

mod callers;
mod incident;

use std::time::Duration;

use client::Failure;
use futures::future::{BoxFuture, join_all};
use playground::{Client, PlaygroundError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use callers::{CALLERS, Callers};
pub use incident::Verdict;
use incident::{Incidents, Next};

/// A load that is forgotten writes 90,000 small keys.
const DURATION: Duration = Duration::from_secs(15 * 60);
const VIEW_EVERY: Duration = Duration::from_millis(100);

/// A line for the user.
#[derive(Debug)]
pub enum Update {
    Progress(String),
    Result(Verdict, String),
}

#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    #[error("the load cannot run: {0}")]
    Supervisor(#[from] PlaygroundError),
    #[error("the keys of the load below {0} could not be deleted: {1}")]
    KeysLeft(String, Failure),
}

/// Runs until `stop` is set, and then deletes its keys.
pub fn run<'a>(
    supervisor: &'a Client,
    mut stop: watch::Receiver<bool>,
    tell: &'a (dyn Fn(Update) + Sync),
) -> BoxFuture<'a, Result<(), DemoError>> {
    Box::pin(async move {
        // Refuses a cluster that is down or needs a login.
        crate::Target::local(supervisor, 1).await?;
        let (callers, view) = (Callers::new(supervisor.session()), supervisor.view().await?);
        callers.set_members(&view);
        let observed = async {
            let outcome = tokio::select! {
                            outcome = observe(supervisor, &callers, Incidents::new(view), tell) => outcome,
                            () = progress(&callers, tell) => Ok(()),
                            () = callers.probe() => Ok(()),
                            _ = stop.wait_for(|stop| *stop) => Ok(()),
            };
            callers.stop();
            outcome
        };
        // A write that is under way could outlive the deletion, so the callers finish first.
        let (outcome, _) = tokio::join!(observed, join_all((0..CALLERS).map(|it| callers.run(it))));
        outcome?;
        callers
            .delete_keys()
            .await
            .map_err(|why| DemoError::KeysLeft(callers.keys.prefix.clone(), why))
    })
}

/// Returns when the time is up.
async fn progress(callers: &Callers, tell: &(dyn Fn(Update) + Sync)) {
    tell(Update::Progress("starting".to_owned()));
    for _ in 0..DURATION.as_secs() {
        let (began, before) = (Instant::now(), callers.counts());
        sleep(Duration::from_secs(1)).await;
        let now = callers.counts();
        let rate =
            ((now.succeeded - before.succeeded) as f64 / began.elapsed().as_secs_f64()).round();
        let [rate, retried, failed] = [rate as u64, now.retried, now.failed].map(text::number);
        tell(Update::Progress(format!("{rate} calls/s, {retried} retried, {failed} failed")));
    }
}

async fn observe(
    supervisor: &Client,
    callers: &Callers,
    mut incidents: Incidents,
    tell: &(dyn Fn(Update) + Sync),
) -> Result<(), PlaygroundError> {
    loop {
        sleep(VIEW_EVERY).await;
        let view = supervisor.view().await?;
        callers.set_members(&view);
        match incidents.step(view, callers.counts()) {
            Next::Wait => {}
            Next::Report(text) => tell(Update::Result(Verdict::Unchecked, text)),
            // If the read fails, the next step asks for it again.
            Next::Verify => {
                if let Ok((written, missing)) = callers.verify().await {
                    let (verdict, text) = incidents.close(written, missing);
                    tell(Update::Result(verdict, text));
                }
            }
        }
    }
}
