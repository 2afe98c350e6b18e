//! The workload `failover`: kills the leader of a local cluster while clients put, measures how long
//! no put is acknowledged, and starts the member again.
//!
//! # Invariant
//! At most one member is down at a time, and it is started again also if the run is stopped.

use std::time::Duration;

use playground::{Client, PlaygroundError, launch};
use protocol::NodeAction;
use tokio::time::sleep;

use crate::measurement::Measurement;

/// Time between the return of a member and the next kill, in which its clients reconnect.
const CALM: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(50);

/// Refuses a cluster that would have no quorum without its leader.
pub async fn check(supervisor: &Client) -> Result<(), PlaygroundError> {
    let view = supervisor.view().await?;
    if view.nodes.len() >= 3 && view.all_running() {
        return Ok(());
    }
    let why = "failover kills the leader: it needs three or more members, all of them running";
    Err(PlaygroundError::Refused(why.to_owned()))
}

/// Kills one leader after the other until the end of the run. The clients use the URLs `called`.
pub async fn kill_leaders(
    run: &Measurement,
    supervisor: &Client,
    called: &[&str],
) -> Result<(), PlaygroundError> {
    loop {
        sleep(CALM).await;
        if !run.pacer.is_running() {
            return Ok(());
        }
        let view = supervisor.view().await?;
        let Some(leader) = view.running_leader().filter(|_| view.is_whole()) else { continue };
        run.recorder.lock().reset_gap();
        supervisor.act(NodeAction::Kill, &leader.name).await?;
        let gap = match called.iter().all(|url| *url == leader.client_url) {
            // No client can tell when the others take writes again.
            true => Ok(None),
            false => write_gap(run, supervisor, view.term()).await,
        };
        supervisor.act(NodeAction::Start, &leader.name).await?;
        run.recorder.lock().failovers.extend(gap?);
        launch::wait_ready(supervisor).await?;
    }
}

/// Waits until a put is acknowledged under the leader of a term after `term`. `None` if the run
/// ends before that.
async fn write_gap(
    run: &Measurement,
    supervisor: &Client,
    term: u64,
) -> Result<Option<Duration>, PlaygroundError> {
    while run.pacer.is_running() {
        let view = supervisor.view().await?;
        let is_replaced = view.running_leader().is_some_and(|leader| leader.term > Some(term));
        let calls = run.recorder.lock().calls();
        sleep(POLL).await;
        let recorder = run.recorder.lock();
        if is_replaced && recorder.calls() > calls {
            return Ok(Some(recorder.gap(recorder.last.min(run.pacer.sending_time()))));
        }
    }
    Ok(None)
}
