//! Connects the terminal UI to what controls the members of a remote cluster.

use std::sync::Arc;

use operations::remote::Remote;
use operations::time::unix_ms;
use protocol::{ClusterEvent, EventKind, Request};
use tokio::sync::mpsc;
use tui::{SupervisorCommand, SupervisorPort, SupervisorUpdate};

use super::VIEW_INTERVAL;

/// Passes commands and updates on until the UI has ended.
pub async fn bridge(remote: Arc<Remote>, port: SupervisorPort) {
    let SupervisorPort { mut commands, updates } = port;
    let mut changes = remote.fleet.changes();
    let mut interval = tokio::time::interval(VIEW_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    remote.mirror_logs();
    let mut outage = None;
    loop {
        tokio::select! {
            command = commands.recv() => match command {
                Some(SupervisorCommand::Perform(requests)) => {
                    tokio::spawn(perform(remote.clone(), requests, outage.take(), updates.clone()));
                }
                Some(SupervisorCommand::AcceptOutage(absent)) => outage = Some(absent),
                // The UI offers the others only for a local cluster.
                Some(_) => {}
                None => return,
            },
            _ = changes.changed() => {}
            _ = interval.tick() => {}
        }
        let cluster = remote.cluster();
        for update in
            [SupervisorUpdate::Sites(cluster.sites), SupervisorUpdate::View(Box::new(cluster.view))]
        {
            if updates.send(update).await.is_err() {
                return;
            }
        }
    }
}

async fn perform(
    remote: Arc<Remote>,
    requests: Vec<Request>,
    outage: Option<Vec<String>>,
    updates: mpsc::Sender<SupervisorUpdate>,
) {
    // Sending fails only when the UI has ended.
    for request in requests {
        let sentences = match remote.perform(request, outage.as_deref()).await {
            Ok(sentences) => sentences,
            Err(refusal) => {
                return drop(updates.send(SupervisorUpdate::CommandFailed(refusal.text)).await);
            }
        };
        for text in sentences {
            let event = ClusterEvent {
                seq: 0,
                unix_ms: unix_ms(),
                node: None,
                text,
                kind: EventKind::Plain,
            };
            let _ = updates.send(SupervisorUpdate::Event(event)).await;
        }
    }
}
