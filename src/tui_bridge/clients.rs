//! Reports the clients of a local cluster and their calls to the terminal UI.
//!
//! Invariant: a report ends with the latest call. If more have passed than two pages hold, those in
//! between are left out.

use std::sync::Arc;
use std::time::Duration;

use playground::{Client, PlaygroundError};
use protocol::call::Call;
use protocol::clients::ClientsView;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tui::SupervisorUpdate;

const INTERVAL: Duration = Duration::from_millis(500);

/// Reports until it is dropped.
#[derive(Default)]
pub struct ClientFeed {
    _task: JoinSet<()>,
}

impl ClientFeed {
    pub fn start(client: Arc<Client>, updates: mpsc::Sender<SupervisorUpdate>) -> Self {
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut since = None;
            loop {
                let report = read(&client, &mut since).await.map_err(|error| error.to_string());
                if updates.send(SupervisorUpdate::Clients(report)).await.is_err() {
                    return;
                }
                tokio::time::sleep(INTERVAL).await;
            }
        });
        Self { _task: task }
    }
}

async fn read(
    client: &Client,
    since: &mut Option<u64>,
) -> Result<(ClientsView, Vec<Call>), PlaygroundError> {
    let page = client.calls(*since).await?;
    let mut calls = page.calls;
    if let Some(last) = calls.last().map(|call| call.seq).filter(|last| *last < page.latest) {
        calls.extend(client.calls(None).await?.calls.into_iter().filter(|call| call.seq > last));
    }
    // After the calls, so that it has the client of each.
    let view = client.clients().await?;
    *since = calls.last().map(|call| call.seq).or(*since);
    Ok((view, calls))
}
