//! Whether the program still sends calls on a connection that passes nothing.
//!
//! The proxy does not see such calls, but their bytes pile up in its socket.
//!
//! Invariant: this alone never fails a drill, since a retry elsewhere may hide the timeouts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::habits::Habit;
use super::record::{Moment, Response};
use super::rule::{Met, Rule, Ruling, Stretch, Unmet, Wait, then};
use super::{Case, Objection, Order};

/// A client that takes three members in turn has met each after so many calls.
pub const ROUND: usize = 4;

/// A round of regular calls. It begins anew whenever bytes pile up.
struct Round {
    habits: Vec<Habit>,
    length: Duration,
    began: Moment,
    calls_before: usize,
    /// As of the last look.
    unread: BTreeMap<(u16, u16), u32>,
}

impl Case {
    /// Waits for a round of its regular calls in which no bytes pile up.
    pub(super) fn leaves_silent_connections(&self, limit: Duration) -> Ruling {
        if !self.hangs() {
            return Ok(Met::Silently);
        }
        let habits: Vec<_> = self.habits().into_iter().filter(|habit| habit.is_steady).collect();
        let Some(gap) = habits.iter().map(|habit| habit.gap).max() else {
            return Ok(Met::Silently);
        };
        let mut round = Round {
            habits,
            length: gap * ROUND as u32,
            began: self.now,
            calls_before: self.calls().len(),
            unread: BTreeMap::new(),
        };
        then([Rule::new(move |case, wait| case.completes(&mut round, limit, wait))])
    }

    fn completes(&mut self, round: &mut Round, limit: Duration, wait: &Wait) -> Ruling {
        let Some(Response::Unread(unread)) = self.response.take() else {
            return Err(Unmet::Needs(Order::Unread));
        };
        let before = std::mem::take(&mut round.unread);
        for (socket, bytes) in unread {
            // A socket that works is empty most of the time.
            if before.get(&socket).is_some_and(|old| (1..bytes).contains(old)) {
                (round.calls_before, round.began) = (self.calls().len(), self.now);
            }
            round.unread.insert(socket, bytes);
        }
        let calls = &self.calls()[round.calls_before..];
        let has_round =
            |habit: &Habit| calls.iter().filter(|call| habit.includes(call)).count() >= ROUND;
        // Calls that have waited for an election end together, and are no round.
        if self.time_since(round.began, Stretch::Observation) >= round.length
            && round.habits.iter().all(has_round)
        {
            return Ok(Met::Silently);
        }
        wait.allow(limit + round.length)?;
        let what = format!(
            "after {} s the program still sends calls on a silent connection, which keepalive pings would close",
            wait.passed.as_secs()
        );
        Err(Objection::undecided(what, "counts the requests that failed").into())
    }
}
