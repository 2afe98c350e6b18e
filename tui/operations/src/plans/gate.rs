//! The gate, through which the runner sends every step and every request that can disrupt a cluster.
//!
//! One *pass* takes the lock, gathers evidence, judges the intents, checks their hosts, and compares the
//! risks with the user's consent. Pure: it returns the next request, or its decision.
//!
//! Invariant: the gate opens only in reaction to evidence, so no prompt, wait or other request lies
//! between the evidence and the disruption.

use std::mem::{Discriminant, discriminant};

use hosts::{Holder, Need, Outcome, Task};
use serde::Serialize;

use super::rules::{Intent, Objection, Rule, judge};
use super::step::{Event, Situation};
use crate::cluster::risk::{Risk, RiskKind};
use crate::maintenance::lock::{Coverage, KeyState, LockRequest, Scope};
use crate::maintenance::{Answer, Evidence, Maintenance};
use crate::time::Now;

/// A little longer than the lock of a dead holder lasts.
const LOCK_PATIENCE_MS: u64 = hosts::LOCK_EXPIRES_AFTER.as_millis() as u64 + 5_000;
/// For a script that has outlived its operator.
const SCRIPT_PATIENCE_MS: u64 = 10 * 60_000;
/// For an election, and for a route in the middle of a plan.
const SETTLES_WITHIN_MS: u64 = 8_000;
const RETURNS_WITHIN_MS: u64 = 60_000;

/// One result of the preflight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub rule: Rule,
    pub status: Status,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Passed,
    Warning,
    Failed,
}

#[derive(Debug)]
pub enum Decision {
    Ask(Maintenance, &'static str),
    Wait(String),
    Open,
    Confirm(Vec<Risk>),
    Refuse(Objection),
}

/// The intents of one pass, in the order in which they happen.
#[derive(Debug, Default)]
pub struct Agenda {
    /// Those that begin when the gate opens.
    pub now: Vec<Intent>,
    /// Those of later steps, which are only checked.
    pub later: Vec<Intent>,
    /// Whether the plan has changed the cluster already.
    pub has_begun: bool,
}

#[derive(Debug, Default)]
pub struct Gate {
    pub scope: Scope,
    pub purpose: String,
    /// A dry run takes no lock, and reports the risks.
    pub is_dry: bool,
    /// Whether a command line runs the plan: see [`RiskKind::is_implied`].
    pub is_unattended: bool,
    pub accepted: Vec<RiskKind>,
    pub findings: Vec<Finding>,
    /// Whether a part of the lock may be held.
    is_locked: bool,
    coverage: Coverage,
    checked: Vec<(String, Discriminant<Need>)>,
    checking: Vec<(String, Need)>,
    /// Since when this pass has been held up by each rule.
    held_up: Vec<(Rule, Now)>,
    /// Whether the last evidence has shown a quorum.
    has_quorum: bool,
}

impl Gate {
    /// Forgets the lock and what was checked under it. Returns whether it is to be released.
    pub fn unlock(&mut self) -> bool {
        self.checked.clear();
        std::mem::take(&mut self.is_locked)
    }

    pub fn report(&mut self, rule: Rule, status: Status, text: String) {
        let finding = Finding { rule, status, text };
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    /// `Started` begins a pass, and `Polled` repeats one that waits.
    pub fn next(&mut self, seen: &Situation<'_>, agenda: &Agenda, event: Event) -> Decision {
        let inspect = || {
            Decision::Ask(Maintenance::Inspect(seen.cluster.witnesses()), "inspecting the members")
        };
        if event == Event::Started {
            self.held_up.clear();
            self.findings.retain(|it| it.status != Status::Failed && it.rule != Rule::Lock);
        }
        let decided = match event {
            Event::Started if Rule::Consent.is_sabotaged() && !self.accepted.is_empty() => {
                Ok(Decision::Open)
            }
            Event::Started | Event::Polled if self.is_dry || Rule::Lock.is_sabotaged() => {
                Ok(inspect())
            }
            Event::Started | Event::Polled => Ok(self.lock(seen)),
            Event::Answered(Ok(Answer::Lock(Ok(coverage)))) => {
                self.coverage = coverage;
                Ok(inspect())
            }
            Event::Answered(Ok(Answer::Lock(Err(holder)))) => self.await_holder(seen.now, &holder),
            Event::Answered(Ok(Answer::Evidence(evidence))) => {
                self.decide(seen.now, agenda, &evidence)
            }
            Event::Answered(answer) => {
                self.take_check(answer).map(|()| self.next_check().unwrap_or_else(inspect))
            }
        };
        let patience = if agenda.has_begun { RETURNS_WITHIN_MS } else { SETTLES_WITHIN_MS };
        decided.unwrap_or_else(|objection| {
            if objection.is_transient && self.may_wait(Rule::Evidence, seen.now, patience) {
                return Decision::Wait(objection.text);
            }
            self.report(objection.rule, Status::Failed, objection.text.clone());
            Decision::Refuse(objection)
        })
    }

    fn lock(&mut self, seen: &Situation<'_>) -> Decision {
        self.is_locked = true;
        let has_quorum = self.has_quorum || seen.cluster.has_quorum();
        let request =
            LockRequest { scope: self.scope.clone(), purpose: self.purpose.clone(), has_quorum };
        Decision::Ask(Maintenance::Lock(request), "taking the lock")
    }

    fn may_wait(&mut self, rule: Rule, now: Now, patience_ms: u64) -> bool {
        let since = self.held_up.iter().find(|it| it.0 == rule).map(|it| it.1);
        self.held_up.extend(since.is_none().then_some((rule, now)));
        now.since(since.unwrap_or(now)) < patience_ms
    }

    fn await_holder(&mut self, now: Now, holder: &Holder) -> Result<Decision, Objection> {
        self.checked.clear();
        let patience = if holder.is_finishing { SCRIPT_PATIENCE_MS } else { LOCK_PATIENCE_MS };
        if !self.may_wait(Rule::Lock, now, patience) {
            return Err(Rule::Lock.refuses(format!("{holder}: try again when that has finished")));
        }
        self.report(Rule::Lock, Status::Warning, format!("waiting: {holder}"));
        Ok(Decision::Wait(holder.to_string()))
    }

    fn decide(
        &mut self,
        now: Now,
        agenda: &Agenda,
        evidence: &Evidence,
    ) -> Result<Decision, Objection> {
        self.has_quorum = evidence.has_quorum();
        if evidence.is_outdated() {
            return Err(Rule::Evidence.awaits("the member list is changing: try again"));
        }
        let later = if Rule::Preflight.is_sabotaged() { &[] } else { &agenda.later[..] };
        let (mut projected, mut risks) = (evidence.clone(), Vec::<Risk>::new());
        self.checking.clear();
        for (index, intent) in agenda.now.iter().chain(later).enumerate() {
            let is_next = index < agenda.now.len();
            for risk in judge(intent, &projected)?.into_iter().filter(|_| is_next || self.is_dry) {
                let is_accepted = self.accepted.contains(&risk.kind)
                    || self.is_unattended && risk.kind.is_implied();
                if !is_accepted && risks.iter().all(|it| it.kind != risk.kind) {
                    risks.push(risk);
                }
            }
            let is_new = |(name, need): &(String, Need)| {
                !self.checked.contains(&(name.clone(), discriminant(need)))
            };
            self.checking.extend(intent.need(evidence, is_next).filter(is_new));
            self.checking.extend(intent.trials(evidence).into_iter().filter(is_new));
            intent.project(&mut projected);
        }
        if let Some(check) = self.next_check() {
            return Ok(check);
        }
        if self.is_dry {
            let serving = evidence.voters().filter(|it| it.serves()).count();
            let state = match serving {
                0 => "no linearizable read succeeds".to_owned(),
                _ => format!("{serving} of {} voters serve", evidence.voters().count()),
            };
            let text = format!("{state}, and the quorum and membership rules allow each step");
            self.report(Rule::Evidence, Status::Passed, text);
            risks.into_iter().for_each(|it| {
                self.report(Rule::Consent, Status::Warning, format!("needs consent: {}", it.text))
            });
            return Ok(Decision::Open);
        }
        self.weigh_coverage(now, evidence)?;
        let is_outage = risks.iter().any(|it| matches!(it.kind, RiskKind::Outage { .. }));
        if is_outage
            && evidence.is_unsettled()
            && self.may_wait(Rule::Consent, now, SETTLES_WITHIN_MS)
        {
            return Ok(Decision::Wait("waiting for all running voters to serve".to_owned()));
        }
        Ok(if risks.is_empty() { Decision::Open } else { Decision::Confirm(risks) })
    }

    /// All parts of the lock that the evidence shows to be within reach must be held.
    fn weigh_coverage(&mut self, now: Now, evidence: &Evidence) -> Result<(), Objection> {
        if matches!(self.scope, Scope::Start(_)) || Rule::Lock.is_sabotaged() {
            return Ok(());
        }
        let Coverage { hosts, key } = self.coverage.clone();
        let has_majority =
            evidence.voters().filter(|it| hosts.contains(&it.name)).count() >= evidence.quorum();
        let lacks_key = key == KeyState::Missing && evidence.has_quorum();
        let lacks_host = evidence
            .listed()
            .any(|it| it.host().is_some_and(hosts::Site::has_shell) && !hosts.contains(&it.name));
        if (lacks_key || lacks_host)
            && (!has_majority || self.may_wait(Rule::Preflight, now, SETTLES_WITHIN_MS / 2))
        {
            return Err(Rule::Lock.awaits(
                "the lock cannot be taken, because members or hosts do not respond: try again",
            ));
        }
        if key != KeyState::Held && !has_majority {
            let text = "neither the cluster nor a majority of its hosts can be locked: make sure that no other operator works on it";
            self.report(Rule::Lock, Status::Warning, text.to_owned());
        }
        Ok(())
    }

    fn next_check(&self) -> Option<Decision> {
        let (name, need) = self.checking.first()?.clone();
        Some(Decision::Ask(Maintenance::Host(name, Task::Check(need)), "checking the hosts"))
    }

    fn take_check(&mut self, answer: Result<Answer, client::Failure>) -> Result<(), Objection> {
        let checked = (!self.checking.is_empty()).then(|| self.checking.remove(0));
        match (answer, checked) {
            (Ok(Answer::Host(Outcome::Checked { notes, .. })), Some((name, need))) => {
                let what = match need {
                    Need::Start => "can be started again",
                    Need::Defragment { .. } => "has free space for a copy of its database",
                    Need::Rebuild { .. } => "has the tools and the free space for new data",
                    Need::Upgrade { .. } => "can take the new version",
                    Need::NewCluster { .. } => "has the tools and the free space for a new cluster",
                    Need::TrialStart(_) => "has passed a trial start",
                    Need::PeerConnections { .. } => "can open new connections with its peers",
                };
                self.report(Rule::Preflight, Status::Passed, format!("{name} {what}"));
                notes.iter().for_each(|note| {
                    self.report(Rule::Preflight, Status::Warning, format!("{name}: {note}"))
                });
                self.checked.push((name, discriminant(&need)));
                Ok(())
            }
            (Ok(Answer::Host(Outcome::Untested(why))), Some((name, need))) => {
                self.report(Rule::Preflight, Status::Warning, format!("{name} is untested: {why}"));
                self.checked.push((name, discriminant(&need)));
                Ok(())
            }
            (Err(failure), checked) => {
                let text =
                    checked.map_or(failure.text.clone(), |(name, _)| format!("{name}: {failure}"));
                Err(Objection {
                    rule: Rule::Preflight,
                    text,
                    is_transient: failure.kind.is_temporary(),
                })
            }
            (Ok(_), _) => Err(Rule::Preflight.refuses("the response to a check cannot be read")),
        }
    }
}
