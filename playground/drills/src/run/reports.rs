//! Waits until the supervisor's view is fit to judge by.
//!
//! # Invariant
//! Only late reports are awaited, never a state of the cluster: a view that is late for too long is
//! returned as it is.

use std::time::{Duration, Instant};

use protocol::{ClusterView, NodeState};

use super::Supervisor;
use super::context::InitialState;
use crate::workload::Clock;

/// Time limit for late reports. The supervisor asks each node a few times a second.
const TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(50);
/// A missing report is late if [`BUSY`] was lost in this time.
const LATELY: Duration = Duration::from_secs(3);
const BUSY: Duration = Duration::from_millis(750);

/// The current state of the cluster. The clock watches its nodes from then on.
pub async fn view(
    client: &dyn Supervisor,
    clock: &Clock,
    beginning: &InitialState,
) -> Result<ClusterView, String> {
    let began = Instant::now();
    loop {
        let view = client.view().await?;
        watch_nodes(clock, &view);
        let is_busy = || clock.lost(began.checked_sub(LATELY).unwrap_or(began)) >= BUSY;
        let is_late = has_old_term(&view, beginning) || (lacks_reports(&view) && is_busy());
        if !is_late || clock.is_over(began, TIMEOUT) {
            return Ok(view);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The state of the cluster before a drill, when no clock has measured yet.
pub async fn first_view(client: &dyn Supervisor) -> Result<ClusterView, String> {
    let (clock, began) = (Clock::start(), Instant::now());
    loop {
        let view = client.view().await?;
        watch_nodes(&clock, &view);
        let is_late = view.all_running() && (lacks_reports(&view) || view.leader().is_none());
        if !is_late || clock.is_over(began, TIMEOUT) {
            return Ok(view);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Lets the clock count the waits of local nodes, and of their supervisor.
pub fn watch_nodes(clock: &Clock, view: &ClusterView) {
    let local = view.nodes.iter().filter(|node| node.host.is_none());
    local.filter_map(|node| node.pid).for_each(|pid| clock.watch(pid));
}

/// Whether a new leader is shown in the term of the first one, which raft rules out. etcd names a new
/// leader at once, but its term only when it has applied an entry of that term.
fn has_old_term(view: &ClusterView, beginning: &InitialState) -> bool {
    view.running_leader().zip(beginning.leader.as_ref()).is_some_and(|(now, first)| {
        now.name != *first
            && now.term == Some(beginning.term)
            && now.cluster_id == beginning.cluster_id
    })
}

fn lacks_reports(view: &ClusterView) -> bool {
    view.nodes.iter().any(|node| node.state == NodeState::Running && node.applied_index.is_none())
}
