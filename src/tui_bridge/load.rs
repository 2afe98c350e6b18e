//! The load that the screen Cluster starts and stops: [`bench::demo`].
//!
//! It ends with the session at the latest, and deletes its keys.

use std::sync::Arc;

use bench::demo::{self, Update, Verdict};
use operations::level::Level;
use playground::Client;
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};
use tui::SupervisorUpdate;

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
            // The channel is full only while the UI is suspended.
            let tell = |update| drop(updates.try_send(shown(update)));
            let failure = demo::run(&client, stopped, &tell).await.err().map(|it| it.to_string());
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

fn shown(update: Update) -> SupervisorUpdate {
    match update {
        Update::Progress(text) => SupervisorUpdate::Load(Some(text)),
        Update::Result(Verdict::Kept, text) => SupervisorUpdate::LoadResult(Level::Good, text),
        Update::Result(Verdict::Unchecked, text) => SupervisorUpdate::LoadResult(Level::Warn, text),
        Update::Result(Verdict::Lost, text) => SupervisorUpdate::LoadResult(Level::Bad, text),
    }
}
