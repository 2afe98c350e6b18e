//! Turns the views of a cluster and the counters of the load into one line for each incident. Pure.
//!
//! An *incident* begins with a fault, and is over when writes succeed under a leader again. Further
//! faults until then belong to it. Time is counted in views, which are a tenth of a second apart.
//!
//! Invariant: a line has only what was counted from just before its first fault on.

use std::collections::VecDeque;
use std::time::Duration;

use protocol::{ClusterView, LinkFault, NodeState, NodeView};

/// Clients may notice a fault this many views before the supervisor does.
const VIEWS_BEFORE: usize = 5;
/// Until then, calls to a member that hangs have not timed out.
const VIEWS_TO_SETTLE: u32 = 12;
/// After this many, calls have failed.
const VIEWS_TO_FAIL: u32 = 60;

/// Calls since the load began.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub succeeded: u64,
    pub written: u64,
    pub retried: u64,
    pub failed: u64,
    /// The sum of the times from the last response of a term to the first of the next.
    pub leaderless: Duration,
    /// The term of the last response.
    pub term: u64,
}

/// What is known about the acknowledged writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Kept,
    Unchecked,
    Lost,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    Wait,
    /// The incident lasts.
    Report(String),
    /// Read the writes, and then call [`Incidents::close`].
    Verify,
}

#[derive(Default)]
pub struct Incidents {
    view: ClusterView,
    /// The counts at the last views without an incident, oldest first.
    before: VecDeque<Counts>,
    now: Counts,
    faults: Vec<String>,
    /// Views since the last fault.
    age: u32,
    is_reported: bool,
}

/// What has happened to a node.
fn fault(old: &NodeView, new: &NodeView) -> Option<String> {
    let what = match new.state {
        _ if !matches!(old.state, NodeState::Running | NodeState::Paused) => return None,
        _ if new.restarts > old.restarts => "restarted".to_owned(),
        NodeState::Exited if new.faults.is_empty() => "killed".to_owned(),
        NodeState::Stopping => "stopped".to_owned(),
        state if state != old.state && state != NodeState::Running => state.as_str().to_owned(),
        _ => new.faults.iter().find(|it| !old.faults.contains(it))?.to_string(),
    };
    Some(format!("{} {what}", new.name))
}

fn faults(old: &ClusterView, new: &ClusterView) -> Vec<String> {
    if let Some(operation) = &new.operation {
        return vec![operation.title.clone()];
    }
    let was_there = |link: &protocol::LinkView| {
        old.links
            .iter()
            .any(|it| (&it.from, &it.to, it.fault) == (&link.from, &link.to, link.fault))
    };
    let is_cut = new.links.iter().any(|link| link.fault != LinkFault::Ok && !was_there(link));
    let of_nodes = new.nodes.iter().filter_map(|node| fault(old.node(&node.name)?, node));
    of_nodes.chain(is_cut.then(|| "network fault".to_owned())).collect()
}

impl Incidents {
    pub fn new(view: ClusterView) -> Self {
        Self { view, ..Self::default() }
    }

    pub fn step(&mut self, view: ClusterView, counts: Counts) -> Next {
        let mut found = faults(&self.view, &view);
        let last = std::mem::replace(&mut self.now, counts);
        self.view = view;
        if self.faults.is_empty() && found.is_empty() && counts.leaderless > last.leaderless {
            found.push("election".to_owned());
        }
        self.age = if found.is_empty() { self.age.saturating_add(1) } else { 0 };
        found.retain(|it| !self.faults.contains(it));
        self.faults.extend(found);
        if self.faults.is_empty() {
            self.before.push_back(counts);
            self.before.drain(..self.before.len().saturating_sub(VIEWS_BEFORE));
        }
        if self.faults.is_empty() || self.age < VIEWS_TO_SETTLE {
            return Next::Wait;
        }
        // The supervisor may not have seen the last election yet.
        if counts.written > last.written
            && self
                .view
                .running_leader()
                .is_some_and(|it| it.term.is_none_or(|term| term >= counts.term))
        {
            return Next::Verify;
        }
        let is_lasting = !self.view.has_quorum() || self.age >= VIEWS_TO_FAIL;
        if !is_lasting || std::mem::replace(&mut self.is_reported, true) {
            return Next::Wait;
        }
        let (faults, written) = (self.faults.join(", "), text::number(counts.written));
        Next::Report(format!(
            "{faults}: writes have stopped; the {written} acknowledged ones are checked when they resume"
        ))
    }

    /// Ends the incident, of whose `written` acknowledged writes some may be `missing`.
    pub fn close(&mut self, written: u64, missing: u64) -> (Verdict, String) {
        let (now, before) = (self.now, self.before.front().copied().unwrap_or_default());
        (self.before, self.is_reported) = ([now].into(), false);
        let faults = std::mem::take(&mut self.faults).join(", ");
        let leader = self.view.running_leader().map_or("?", |it| &it.name);
        let leads = match (now.leaderless - before.leaderless).as_micros() as u64 {
            0 => "still leads".to_owned(),
            micros => format!("leads after {}", text::latency(micros)),
        };
        let mut calls = text::count_with_commas(now.retried - before.retried, "call") + " retried";
        calls.extend(
            (now.failed > before.failed)
                .then(|| format!(", {} failed", text::number(now.failed - before.failed))),
        );
        let (verdict, writes) = match (missing, text::number(written)) {
            (0, all) => (Verdict::Kept, format!("all {all} acknowledged writes are there")),
            (_, all) => (
                Verdict::Lost,
                format!("{} of {all} acknowledged writes are MISSING", text::number(missing)),
            ),
        };
        (verdict, format!("{faults}: {leader} {leads}; {calls}; {writes}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Role;

    /// The first `dead` of three nodes were killed, and the next one leads.
    fn view(dead: usize) -> ClusterView {
        let node = |at| {
            let state = if at < dead { NodeState::Exited } else { NodeState::Running };
            NodeView::new(
                &format!("n{}", at + 1),
                state,
                if at == dead { Role::Leader } else { Role::Unknown },
            )
        };
        ClusterView {
            nodes: (0..3).map(node).collect(),
            voters: 3,
            serving: 3 - dead,
            ..Default::default()
        }
    }

    #[test]
    fn a_line_has_what_clients_noticed_even_before_the_supervisor_did() {
        let mut incidents = Incidents::new(view(0));
        let mut counts = Counts { retried: 7, ..Counts::default() };
        incidents.step(view(0), counts);
        counts.retried = 9;
        incidents.step(view(0), counts);
        counts.leaderless = Duration::from_millis(31);
        let due = (0..20).position(|written| {
            incidents.step(view(1), Counts { written, ..counts }) == Next::Verify
        });
        assert_eq!(due, Some(VIEWS_TO_SETTLE as usize));
        let line = "n1 killed: n2 leads after 31 ms; 2 calls retried; all 4,210 acknowledged writes are there";
        assert_eq!(incidents.close(4_210, 0), (Verdict::Kept, line.to_owned()));
    }

    #[test]
    fn without_a_quorum_nothing_is_said_to_be_there() {
        let mut incidents = Incidents::new(view(0));
        let said: Vec<Next> = (0..99)
            .map(|_| incidents.step(view(2), Counts::default()))
            .filter(|it| *it != Next::Wait)
            .collect();
        assert!(
            matches!(&said[..], [Next::Report(it)] if it.starts_with("n1 killed, n2 killed: writes have stopped"))
        );
        assert_eq!(
            incidents.step(view(0), Counts { written: 1, ..Counts::default() }),
            Next::Verify
        );
        assert_eq!(incidents.close(9, 1).0, Verdict::Lost);
    }
}
