//! Records leaders, events and log lines during a drill. The amount that is kept is bounded.

use super::Supervisor;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use etcd_facts::log_line;
use playground::logs::Follower;
use protocol::ClusterEvent;
use protocol::timeline::FeedLine;
use tokio::time::Instant;

use super::leaders::Leaders;
use super::reports;
use crate::workload::Clock;

/// Interval between two observations.
const PAUSE: Duration = Duration::from_millis(100);
/// Log lines that are kept of each node.
const LINES_MAX: usize = 4000;
/// Events that are kept.
const FEED_MAX: usize = 500;
/// Characters that are kept of a log line.
const LINE_CHARS_MAX: usize = 300;

/// A log line of a node, with the time at which it was read.
#[derive(Clone, Debug)]
pub struct LogLine {
    pub at_ms: u64,
    pub text: String,
}

/// Everything recorded so far.
#[derive(Debug, Default)]
pub struct Observations {
    pub leaders: Leaders,
    pub feed: Vec<FeedLine>,
    pub logs: BTreeMap<String, Vec<LogLine>>,
}

/// Records until the task is aborted. `origin` is the start of the load.
pub async fn run(
    client: Arc<dyn Supervisor>,
    clock: Clock,
    origin: Instant,
    seen: Arc<Mutex<Observations>>,
) {
    let Ok(view) = client.view().await else { return };
    let mut events = client.events(view.event_seq).await;
    let mut followers: BTreeMap<String, Follower> = BTreeMap::new();
    let mut ticks = tokio::time::interval(PAUSE);
    // After a standstill, a burst of equal reports would outvote the later ones.
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(event) = async { events.as_mut()?.recv().await } => note(&seen, origin, event),
            _ = ticks.tick() => {
                let Ok(view) = client.view().await else { return };
                reports::watch_nodes(&clock, &view);
                let at_ms = millis(origin);
                let now = view.running_leader().map(|node| node.name.clone());
                let term = view.running_leader().and_then(|node| node.term).unwrap_or_else(|| view.term());
                let mut seen = seen.lock();
                seen.leaders.see(at_ms, now, term);
                for node in &view.nodes {
                    let follower = followers
                        .entry(node.name.clone())
                        .or_insert_with(|| Follower::from_end(&node.log_path));
                    // After an error the lines are read the next time.
                    let lines = follower.poll().unwrap_or_default();
                    let kept = seen.logs.entry(node.name.clone()).or_default();
                    let room = LINES_MAX.saturating_sub(kept.len());
                    kept.extend(lines.into_iter().take(room).map(|text| LogLine {
                        at_ms,
                        text: log_line::readable(&text).chars().take(LINE_CHARS_MAX).collect(),
                    }));
                }
            }
        }
    }
}

fn note(seen: &Mutex<Observations>, origin: Instant, event: ClusterEvent) {
    let mut seen = seen.lock();
    if seen.feed.len() < FEED_MAX {
        let text = match event.node {
            Some(node) => format!("{node} {}", event.text),
            None => event.text,
        };
        seen.feed.push(FeedLine { at_ms: millis(origin), text });
    }
}

/// Milliseconds since `origin`.
pub fn millis(origin: Instant) -> u64 {
    u64::try_from(origin.elapsed().as_millis()).unwrap_or(u64::MAX)
}
