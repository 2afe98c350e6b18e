//! The load that the screen Cluster starts and stops: `bench mixed` at a moderate rate.
//!
//! It gives the charts something to show while members and links fail. It ends with the session at
//! the latest, and deletes its keys.

use std::{sync::Arc, time::Duration};

use bench::{BenchError, Options, Progress, Report, Stage, Target, Workload};
use playground::Client;
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};
use tui::SupervisorUpdate;

/// A load that is forgotten adds about 30 MB of history.
const OPTIONS: Options = Options {
    workload: Workload::Mixed,
    duration: Duration::from_secs(15 * 60),
    rate: Some(1_000),
    clients: 30,
    keys: 100,
    value_size: 256,
    range_keys: 1,
    serializable: false,
    timeout: Duration::from_secs(1),
    connections: CONNECTIONS,
    sender: bench::Sender::Library,
    upkeep: None,
};
/// At least one for each member.
const CONNECTIONS: u32 = 9;

/// The load of one session.
#[derive(Default)]
pub struct Load(Option<(watch::Sender<bool>, JoinHandle<()>)>);

impl Load {
    /// Starts the load unless it runs. Its progress and its end are sent to `updates`.
    pub fn start(&mut self, client: Arc<Client>, updates: mpsc::Sender<SupervisorUpdate>) {
        if self.0.as_ref().is_some_and(|(_, task)| !task.is_finished()) {
            return;
        }
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(async move {
            let failure = match run(&client, stopped, &updates).await {
                Ok(report) => report.keys_left.map(|(prefix, why)| {
                    format!("the keys of the load below {prefix} could not be deleted: {why}")
                }),
                Err(error) => Some(format!("the load cannot start: {error}")),
            };
            // These fail only when the UI has ended.
            if let Some(text) = failure {
                let _ = updates.send(SupervisorUpdate::CommandFailed(text)).await;
            }
            let _ = updates.send(SupervisorUpdate::Load(None)).await;
        });
        self.0 = Some((stop, task));
    }

    pub fn stop(&self) {
        if let Some((stop, _)) = &self.0 {
            stop.send_replace(true);
        }
    }

    /// Stops the load and waits until its keys are deleted.
    pub async fn close(self) {
        self.stop();
        if let Some((_stop, task)) = self.0 {
            // Fails only after a panic, which has been reported.
            let _ = task.await;
        }
    }
}

async fn run(
    client: &Client,
    mut stopped: watch::Receiver<bool>,
    updates: &mpsc::Sender<SupervisorUpdate>,
) -> Result<Report, BenchError> {
    let target = Target::local(client, CONNECTIONS).await?;
    // A full channel drops the line; the next one replaces it.
    let mut show =
        |it: Progress| drop(updates.try_send(SupervisorUpdate::Load(Some(brief(it.stage)))));
    bench::run(OPTIONS, &target, &mut stopped, &mut show).await
}

/// The progress of `bench` without its clock and its latency, which the timeline shows.
fn brief(stage: Stage) -> String {
    match stage {
        Stage::Sending { rate, errors, .. } => {
            format!("{} calls/s, {}", text::number(rate), text::count_with_commas(errors, "error"))
        }
        stage => stage.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_has_the_rate_and_the_errors() {
        let (elapsed, length) = (Duration::from_secs(6), OPTIONS.duration);
        let sending = Stage::Sending { elapsed, length, rate: 992, p99_us: 1.32e6, errors: 0 };
        assert_eq!(brief(sending), "992 calls/s, 0 errors");
        assert_eq!(brief(Stage::Preparing), "connecting, creating keys");
    }
}
