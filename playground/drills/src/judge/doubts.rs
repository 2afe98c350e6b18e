//! Decides which failures the load of the machine can explain. Pure; times are those of the load.
//!
//! # Invariants
//! - A doubt turns a failure into UNKNOWN, never into a success.
//! - Every doubt rests on measured lost time. On an idle machine there is none.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use history::record::Nanos;
use protocol::NodeAction;
use protocol::timeline::LeaderSpan;

use crate::format::Drill;
use crate::format::action::Action;
use crate::format::condition::Condition;
use crate::state_machine::StepRecord;
use crate::workload::LostTime;

const MS: Nanos = 1_000_000;
/// The shortest time limit of nodes and supervisor, about.
const SECOND: Nanos = 1000 * MS;
/// How long the supervisor's view shows the effect of a slow moment.
const AFTERMATH: Nanos = 3 * SECOND;

/// What was observed about the machine during a drill.
pub struct Circumstances<'a> {
    pub drill: &'a Drill,
    pub records: &'a [StepRecord],
    /// When the load began, on the clock of the records.
    pub load_began: Duration,
    pub aliases: &'a BTreeMap<String, Vec<String>>,
    pub leaders: &'a [LeaderSpan],
    pub lost: &'a LostTime,
    pub standstills: &'a LostTime,
}

/// What the load of the machine explains.
#[derive(Debug, Default)]
pub struct Doubts {
    /// Failed steps that prove nothing, with the reason.
    pub steps: BTreeMap<usize, String>,
    /// Time in which the drill or a node did not run at all: it is no outage.
    pub standstills: LostTime,
    /// Time that may be no outage: all lost time, and the elections that it caused.
    pub disturbed: LostTime,
}

/// Says how much of this time was lost.
pub fn too_slow(lost: &LostTime, from: Nanos, to: Nanos) -> String {
    let (lost, all) = (lost.within(from, to) / MS, to.saturating_sub(from) / MS);
    format!("the machine was too busy: processes waited for it in {lost} of {all} ms")
}

impl Circumstances<'_> {
    pub fn doubts(&self) -> Doubts {
        let elections = self.elections();
        let mut disturbed = self.lost.clone();
        elections.iter().for_each(|election| disturbed.add(election.clone()));
        let mut steps = BTreeMap::new();
        // Later steps build on what a step did or waited for.
        let mut unreached = None;
        for record in self.records.iter().filter(|record| !record.ok) {
            let Some(step) = self.drill.steps.get(record.step) else { continue };
            let doubt = unreached.clone().or_else(|| self.doubt(&step.action, record, &elections));
            if !matches!(step.action, Action::Check(_)) {
                unreached.clone_from(&doubt);
            }
            steps.extend(doubt.map(|why| (record.step, why)));
        }
        Doubts { steps, standstills: self.standstills.clone(), disturbed }
    }

    fn nanos(&self, at: Duration) -> Nanos {
        at.saturating_sub(self.load_began).as_nanos() as Nanos
    }

    fn doubt(
        &self,
        action: &Action,
        record: &StepRecord,
        elections: &[Range<Nanos>],
    ) -> Option<String> {
        let (from, to) = (self.nanos(record.started), self.nanos(record.finished));
        let condition = match action {
            Action::Check(condition) | Action::Await { condition, .. } => Some(condition),
            _ => None,
        };
        let election = elections.iter().find(|election| election.start <= to);
        if let Some(election) = election.filter(|_| condition.is_none_or(depends_on_roles)) {
            let at = election.end / MS;
            return Some(format!("the machine was too busy, and caused an election at {at} ms"));
        }
        let slow_since = |from: Nanos| {
            let was_slow = self.lost.was_too_slow_for(SECOND, from, to);
            was_slow.then(|| too_slow(self.lost, from, to))
        };
        match (action, condition) {
            // Its leases may have expired at any time.
            (Action::Check(_), Some(Condition::Application { .. })) => slow_since(0),
            (Action::Check(condition), _) if is_fact(condition) && self.was_led(from, to) => None,
            // Their time limits have not counted the lost time.
            (Action::Await { .. } | Action::Wait(_), _) => {
                self.lost.is_too_slow(from, to).then(|| too_slow(self.lost, from, to))
            }
            _ => slow_since(from.saturating_sub(AFTERMATH)),
        }
    }

    /// Whether a leader was known at the end of this time, and the step did not wait for an answer.
    fn was_led(&self, from: Nanos, to: Nanos) -> bool {
        let last = self.leaders.iter().rfind(|span| span.from_ms * MS <= to);
        last.is_some_and(|span| span.node.is_some()) && to - from < AFTERMATH
    }

    /// The elections that no step explains, before which the machine was too slow for an election
    /// timeout. Each lasts from the earliest moment at which the leader may have been missed.
    fn elections(&self) -> Vec<Range<Nanos>> {
        let timeout = self.drill.cluster.settings.election_timeout_ms;
        let timeout = timeout.map_or(SECOND, |millis| Nanos::from(millis) * MS);
        let mut elections = Vec::new();
        // The last leader, since when it leads, and the first report after it.
        let mut last: Option<(&LeaderSpan, Option<Nanos>)> = None;
        for span in self.leaders {
            let seen = span.from_ms * MS;
            match (&mut last, &span.node) {
                (None, None) => {}
                (Some((_, missed)), None) => *missed = missed.or(Some(seen)),
                (Some((former, missed)), _) if span.term == former.term => *missed = None,
                (Some((former, missed)), _) => {
                    let missed = missed.unwrap_or(seen);
                    let from = missed.saturating_sub(2 * timeout + SECOND);
                    let was_slow = self.lost.was_too_slow_for(timeout, from, missed);
                    if was_slow && !self.deposed(former, seen) {
                        // A longer time without a leader has another cause.
                        elections.push(from..seen.min(missed + 2 * timeout));
                    }
                    last = Some((span, None));
                }
                (None, _) => last = Some((span, None)),
            }
        }
        elections
    }

    /// Whether a step before `until` must have ended this leadership.
    fn deposed(&self, leader: &LeaderSpan, until: Nanos) -> bool {
        let hits = |nodes: &str| {
            let is_leader = |name: &str| Some(name) == leader.node.as_deref();
            nodes.split(',').any(|word| match self.aliases.get(word.trim_matches(['{', '}'])) {
                Some(names) => names.iter().any(|name| is_leader(name)),
                None => is_leader(word) || matches!(word, "leader" | "majority" | "all"),
            })
        };
        // The first leader was there before its first report.
        let first = self.leaders.iter().find(|span| span.node.is_some());
        let since = if first == Some(leader) { 0 } else { leader.from_ms * MS };
        let during = |record: &&StepRecord| {
            self.nanos(record.finished) >= since && self.nanos(record.started) <= until
        };
        let steps = self.records.iter().filter(during);
        steps.filter_map(|record| self.drill.steps.get(record.step)).any(|step| {
            match &step.action {
                Action::MoveLeader => true,
                Action::Act { action: NodeAction::Start | NodeAction::Resume, .. } => false,
                Action::Act { nodes, .. }
                | Action::Isolate(nodes)
                | Action::MemberRemove(nodes)
                | Action::Replace(nodes) => hits(nodes),
                _ => false,
            }
        })
    }
}

/// Whether another leader than the drill expects can make it false.
fn depends_on_roles(condition: &Condition) -> bool {
    use Condition::*;
    matches!(
        condition,
        Health(_) | Leader { .. } | LeaderSame(_) | TermSame(true) | Probe { at: Some(_), .. }
    )
}

/// Whether late answers cannot make it false, as long as a leader is known.
fn is_fact(condition: &Condition) -> bool {
    use Condition::*;
    matches!(
        condition,
        LeaderSame(_)
            | TermSame(_)
            | Voters(_)
            | State { .. }
            | Alarm(_)
            | Value { .. }
            | Logged { .. }
            | Probe { works: false, .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The doubted steps. Each step takes a second, from second 5 on; n1 is first reported after the
    /// first step, and n2 follows it in second 6.
    fn doubted(steps: &[(&str, bool)], lost_seconds: Range<Nanos>) -> Vec<usize> {
        let text: String = steps.iter().map(|it| format!("[[step]]\ndo = {:?}\n", it.0)).collect();
        let head = "id = 'x'\ntitle = 'X'\nlevel = 'basic'\nhypothesis = 'h'\nteaches = 't'\n";
        let record = |(step, (_, ok)): (usize, &(&str, bool))| StepRecord {
            step,
            started: Duration::from_secs(5 + step as u64),
            finished: Duration::from_secs(6 + step as u64),
            ok: *ok,
            said: String::new(),
        };
        let span = |from_ms, node: Option<&str>, term| LeaderSpan {
            from_ms,
            node: node.map(str::to_owned),
            term,
        };
        let lost = lost_seconds.start * SECOND..lost_seconds.end * SECOND;
        let circumstances = Circumstances {
            drill: &Drill::parse("x", &format!("{head}{text}")).unwrap(),
            records: &steps.iter().enumerate().map(record).collect::<Vec<_>>(),
            load_began: Duration::ZERO,
            aliases: &BTreeMap::new(),
            leaders: &[span(6050, Some("n1"), 2), span(6100, None, 2), span(6500, Some("n2"), 3)],
            standstills: &LostTime::default(),
            lost: &std::iter::once(lost).collect(),
        };
        circumstances.doubts().steps.into_keys().collect()
    }

    #[test]
    fn an_election_that_only_the_load_explains_is_no_failure_of_the_cluster() {
        let after = |fault, lost| doubted(&[(fault, true), ("check leader same", false)], lost);
        assert_eq!(after("isolate follower", 4..6), [1]);
        assert_eq!(after("isolate follower", 0..0), [0; 0]);
        assert_eq!(after("isolate follower", 0..2), [0; 0], "that was long before");
        for fault in ["kill leader", "isolate n1", "move-leader"] {
            assert_eq!(after(fault, 4..6), [0; 0], "{fault} explains the election");
        }
    }

    #[test]
    fn a_slow_machine_explains_missing_answers_but_no_wrong_ones() {
        let after = |step, lost| doubted(&[("kill leader", true), (step, false)], lost);
        for step in ["check put works", "check healthy", "await healthy within 1s", "start n1"] {
            assert_eq!(after(step, 0..9), [1], "{step}");
            assert_eq!(after(step, 0..2), [0; 0], "{step}");
        }
        assert_eq!(after("await healthy within 1s", 4..6), [0; 0], "it has had its time");
        for step in ["check voters 5", "check put fails", "check value a b"] {
            assert_eq!(after(step, 0..9), [0; 0], "{step}");
        }
    }

    #[test]
    fn steps_after_an_undecided_wait_are_undecided() {
        let then = |step| [("kill leader", true), (step, false), ("check voters 5", false)];
        assert_eq!(doubted(&then("await healthy within 1s"), 6..7), [1, 2]);
        assert_eq!(doubted(&then("check healthy"), 6..7), [1]);
    }
}
