//! What the record has shown so far, and the findings that follow from it.
//!
//! Invariant: a failure that a made-up value can explain is no finding.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::call::{Call, KeySpan};
use protocol::clients::Mistake;

use super::record::{Exit, Moment, Outage, Question, Response, Setup, StoredKey};
use super::rule::{Stretch, Unmet};
use super::traffic::{self, Traffic, Watch};
use super::{Answer, Change, Objection, Order, Watched};
use super::{fixes, habits, leadership, lost_answers, reach};
use crate::format::program::Conduct;
use crate::report::program::{Bug, Finding, ProgramReport};

/// Calls that a finding shows: the first ones, and the last ones.
const SHOWN: (usize, usize) = (5, 3);

/// The first keys of some spans, as the cluster has them.
pub type Stored = BTreeMap<KeySpan, Vec<StoredKey>>;

#[derive(Default)]
pub struct Case {
    pub(super) setup: Setup,
    /// The time of the last entry.
    pub(super) now: Moment,
    pub(super) traffic: Traffic,
    pub(super) outage: Outage,
    pub(super) reach: reach::Reach,
    pub(super) notes: Notes,
    pub(super) report: ProgramReport,
    /// The response to the last order, until a rule takes it.
    pub(super) response: Option<Response>,
    /// The calls that have arrived during a read. They are held back, so that the rule asks for the same
    /// keys when it is checked again.
    calls_during_read: Option<Vec<Call>>,
}

/// What earlier steps have found out.
#[derive(Default)]
pub(super) struct Notes {
    pub step_began: Moment,
    /// When the first fault began, in microseconds since 1970.
    pub first_fault_us: Option<u64>,
    /// How long the program has needed to begin all that it does.
    pub start_up: Duration,
    /// The ranges that it watched at the first fault.
    pub ranges_before: Vec<Watched>,
    /// The ranges in which the drill makes changes.
    pub watched: Vec<Watched>,
    pub changes: Vec<Change>,
    /// The ranges that had several watches at the first fault, with their numbers.
    pub twins: BTreeMap<Watched, Vec<u64>>,
    pub awaits_restore: bool,
    /// Set if the program was given a made-up value: which, and how to do without it.
    pub invented: Option<String>,
    /// Whether it still ran a while after that value was deleted.
    pub has_survived_value: bool,
    /// A habit that has stopped while calls got no response.
    pub stalled: Option<habits::Habit>,
    pub has_rival: bool,
    pub lost: Vec<lost_answers::Lost>,
    pub leader: Option<leadership::Leader>,
    pub time_to_recover: Duration,
    /// Whether an expectation has applied to the program, or it has regained something.
    pub was_judged: bool,
}

fn has_failed(call: &Call) -> bool {
    call.error.is_some() || call.ttl == Some(0)
}

impl Case {
    pub(super) fn new(setup: Setup) -> Self {
        let awaits_restore = setup.conducts.contains(&Conduct::HasListed);
        Self { setup, notes: Notes { awaits_restore, ..Notes::default() }, ..Self::default() }
    }

    pub fn calls(&self) -> &[Call] {
        &self.traffic.calls
    }

    pub fn outage(&self) -> &Outage {
        &self.outage
    }

    pub fn has_logged_in(&self) -> bool {
        self.calls().iter().any(traffic::is_login)
    }

    pub fn has_rival(&self) -> bool {
        self.notes.has_rival
    }

    /// The report without the program's output and the advice of the proxies, which decide nothing.
    pub fn report(&self) -> ProgramReport {
        let (instances, calls) = (self.setup.instances.len(), self.calls().len());
        ProgramReport { instances, calls, ..self.report.clone() }
    }

    pub(super) fn scaled(&self, time: Duration) -> Duration {
        self.setup.scaled(time)
    }

    pub(super) fn time_since(&self, since: Moment, stretch: Stretch) -> Duration {
        self.now.counted_since(since, stretch, &self.setup)
    }

    pub(super) fn note_calls(&mut self, calls: Vec<Call>) {
        match &mut self.calls_during_read {
            Some(held_back) => held_back.extend(calls),
            None => calls.into_iter().for_each(|call| self.traffic.push(call)),
        }
    }

    pub(super) fn begin_read(&mut self) {
        self.calls_during_read.get_or_insert_default();
    }

    pub(super) fn end_read(&mut self) {
        if let Some(calls) = self.calls_during_read.take() {
            self.note_calls(calls);
        }
    }

    /// A probe of the cluster. The result has each of the spans.
    pub(super) fn read(&mut self, spans: Vec<KeySpan>) -> Result<Stored, Unmet> {
        let mut stored = Stored::new();
        if let Some(Response::Keys(keys)) = self.response.take() {
            stored.extend(keys);
        }
        if spans.iter().any(|span| !stored.contains_key(span)) {
            return Err(Unmet::Needs(Order::Read(spans)));
        }
        self.end_read();
        Ok(stored)
    }

    /// A probe of what the proxies have noticed.
    pub(super) fn no_storm(&mut self) -> Result<(), Unmet> {
        let Some(Response::Advice(advice)) = self.response.take() else {
            return Err(Unmet::Needs(Order::Advice));
        };
        match advice.iter().find(|advice| advice.mistake == Mistake::RetriesWithoutPause) {
            None => Ok(()),
            Some(storm) => {
                let what = storm.seen.trim_end_matches('.').replacen("It", "the program", 1);
                Err(self.fail(Bug::RetryStorm, what, has_failed).into())
            }
        }
    }

    /// Objects to an instance that has ended, unless it was deposed or will be started again.
    pub(super) fn runs(&self, exits: &[Exit]) -> Result<(), Objection> {
        for Exit { instance, ending, was_deposed } in exits {
            if *was_deposed || (self.setup.restarts && !ending.cannot_run) {
                continue;
            }
            let what = match self.setup.instances.len() {
                1 => format!("the program exited with {}", ending.how),
                _ => format!("instance {instance} exited with {}", ending.how),
            };
            return Err(self.fail(Bug::Ends, what, has_failed));
        }
        Ok(())
    }

    pub(super) fn note_check(&mut self, passed: bool, said: &str) {
        if !passed {
            let when = if self.has_rival() { "while the rival led, " } else { "" };
            let what = format!("{when}the check failed with {said}");
            self.note(self.finding(Bug::CheckFails, what, &|call| call.fault.is_some()));
        }
    }

    /// Completes an answer, and adds it to the report.
    pub(super) fn conclude(&mut self, question: Question, mut answer: Answer) -> Answer {
        self.notes.was_judged |= match question {
            Question::Expect { .. } => !matches!(answer, Err(Objection::Skip(_))),
            Question::KeysAreBack | Question::WatchesAreBack | Question::CallsAreBack => {
                answer.is_ok()
            }
            _ => false,
        };
        match &mut answer {
            Err(Objection::Fail(finding)) => {
                if finding.bug.is_omission() {
                    let waited = self.now.passed_since(self.notes.step_began);
                    finding.what += &format!(" (waited {} s)", waited.as_secs());
                }
                self.note(finding.clone());
            }
            Err(doubt @ Objection::Undecided { .. }) => {
                if !self.setup.has_check {
                    self.report.undecided.push(doubt.to_string());
                }
            }
            Ok(_) | Err(Objection::Skip(_) | Objection::Broken(_)) => {}
        }
        answer
    }

    /// Adds a finding to the report, unless it has this bug already.
    fn note(&mut self, finding: Finding) {
        let is_its_own = match finding.bug {
            Bug::StaleLeader | Bug::CheckFails => true,
            Bug::Ends => self.notes.has_survived_value,
            // A program that watches again has got over the value.
            Bug::RestoreUnnoticed => self.traffic.open_watches().any(Watch::has_puts),
            _ => false,
        };
        if !is_its_own && let Some(doubt) = &self.notes.invented {
            self.report.undecided.push(format!("{}, but {doubt}", finding.what));
        } else if self.report.findings.iter().all(|known| known.bug != finding.bug) {
            self.report.findings.push(finding);
        }
    }

    /// A finding with those calls since the first fault that are about it.
    fn finding(&self, bug: Bug, what: String, is_about: &dyn Fn(&Call) -> bool) -> Finding {
        let traffic = &self.traffic;
        let first_call_us = traffic.calls.first().map(|call| call.unix_us);
        let origin = self.notes.first_fault_us.or(first_call_us).unwrap_or_default();
        let line = |call: &&Call| {
            let seconds = (call.unix_us as f64 - origin as f64) / 1e6;
            format!("{seconds:+6.2}s {} > {}  {}", call.client, call.member, call.summary())
        };
        let last_before = traffic.before().iter().rfind(|call| is_about(call));
        let all: Vec<&Call> = last_before
            .into_iter()
            .chain(traffic.since_first().iter().filter(|call| is_about(call)))
            .collect();
        let calls = match all.len().saturating_sub(SHOWN.0 + SHOWN.1) {
            0 | 1 => all.iter().map(line).collect(),
            between => {
                let (first, last) = (all[..SHOWN.0].iter(), all[SHOWN.0 + between..].iter());
                first.map(line).chain([format!("… {between} more")]).chain(last.map(line)).collect()
            }
        };
        let fix = fixes::fix(bug, &all, traffic.since_first(), self.hangs(), self.now.unix_us);
        Finding { bug, what, calls, fix: fix.to_owned() }
    }

    pub(super) fn fail(
        &self,
        bug: Bug,
        what: String,
        is_about: impl Fn(&Call) -> bool,
    ) -> Objection {
        Objection::Fail(self.finding(bug, what, &is_about))
    }
}
