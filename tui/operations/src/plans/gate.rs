//! The gate, through which the runner sends every step and every request that can disrupt a cluster.
//!
//! One *pass* takes the lock, gathers evidence, judges the intents, makes their preflight, and compares the
//! risks with the user's consent. Pure: it returns the next request, or its decision.
//!
//! Invariant: the gate opens only in reaction to evidence, so no prompt, wait or other request lies
//! between the evidence and the disruption.

use hosts::Holder;

use super::preflight::{Findings, Preflight, Status};
use super::rules::{Intent, Objection, Rule, judge, pods};
use super::step::{Event, Situation};
use crate::cluster::risk::{self, Risk, RiskKind};
use crate::maintenance::lock::{Coverage, KeyState, LockRequest, Scope};
use crate::maintenance::member_list::Search;
use crate::maintenance::{Answer, Evidence, Maintenance};
use crate::time::Now;

/// A little longer than the lock of a dead holder lasts.
const LOCK_PATIENCE_MS: u64 = hosts::LOCK_EXPIRES_AFTER.as_millis() as u64 + 5_000;
/// For a script that has outlived its operator.
const SCRIPT_PATIENCE_MS: u64 = 10 * 60_000;
/// For an election, and for a route in the middle of a plan.
const SETTLES_WITHIN_MS: u64 = 8_000;
const RETURNS_WITHIN_MS: u64 = 60_000;

/// A rolling restart of large members takes long, and a disk can fill in that time.
const PREFLIGHT_HOLDS_FOR_MS: u64 = 5 * 60_000;

/// What a pass waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delay {
    Objection,
    OtherOperator,
    PartOfLock,
    Election,
    Route,
}

#[derive(Debug)]
pub enum Decision {
    Ask(Maintenance, String),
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
    /// Whether the plan saves its progress.
    pub is_saved: bool,
    pub accepted: Vec<RiskKind>,
    pub findings: Findings,
    /// Whether a part of the lock may be held.
    is_locked: bool,
    coverage: Coverage,
    preflight: Preflight,
    /// When the preflight was last begun, by the wall clock, which also runs while a laptop sleeps.
    preflight_unix_ms: u64,
    /// Since when this pass has been held up for each reason.
    held_up: Vec<(Delay, Now)>,
    /// Whether the last evidence has shown a quorum.
    has_quorum: bool,
}

impl Gate {
    /// Forgets the lock and what was checked under it. Returns whether it is to be released.
    pub fn unlock(&mut self) -> bool {
        self.preflight = Preflight::default();
        std::mem::take(&mut self.is_locked)
    }

    /// Before a step: forgets the results of an old preflight, so that they are found again.
    pub fn expire_preflight(&mut self, now: Now) {
        if now.unix_ms.abs_diff(self.preflight_unix_ms) > PREFLIGHT_HOLDS_FOR_MS {
            (self.preflight, self.preflight_unix_ms) = (Preflight::default(), now.unix_ms);
        }
    }

    /// `Started` begins a pass, and `Polled` repeats one that waits.
    pub fn next(&mut self, seen: &Situation<'_>, agenda: &Agenda, event: Event) -> Decision {
        let mut wanted = seen.cluster.witnesses();
        wanted.search = match self.scope {
            Scope::Disruption
                if wanted.quorum().is_none()
                    && agenda.now.iter().chain(&agenda.later).any(Intent::disturbs) =>
            {
                Search::Data
            }
            // Once it has begun, the hosts have the data of two clusters.
            Scope::Recovery if !seen.cluster.is_recovering() => Search::Data,
            Scope::Start(_) | Scope::Disruption | Scope::Recovery => Search::None,
        };
        let inspect =
            || Decision::Ask(Maintenance::Inspect(wanted), "inspecting the members".to_owned());
        if event == Event::Started {
            self.held_up.clear();
            self.findings.0.retain(|it| it.status != Status::Failed && it.rule != Rule::Lock);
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
                pods::one_cluster(seen.cluster, &agenda.now)
                    .and_then(|()| self.decide(seen.now, agenda, &evidence))
            }
            Event::Answered(answer) => self
                .preflight
                .take(answer, &mut self.findings)
                .map(|()| self.next_check().unwrap_or_else(inspect)),
        };
        let patience = if agenda.has_begun { RETURNS_WITHIN_MS } else { SETTLES_WITHIN_MS };
        decided.unwrap_or_else(|objection| {
            if objection.is_transient && self.may_wait(Delay::Objection, seen.now, patience) {
                return Decision::Wait(objection.text);
            }
            self.findings.report(objection.rule, Status::Failed, objection.text.clone());
            Decision::Refuse(objection)
        })
    }

    fn lock(&mut self, seen: &Situation<'_>) -> Decision {
        self.is_locked = true;
        let has_quorum = self.has_quorum || seen.cluster.has_quorum();
        let request =
            LockRequest { scope: self.scope.clone(), purpose: self.purpose.clone(), has_quorum };
        Decision::Ask(Maintenance::Lock(request), "taking the lock".to_owned())
    }

    fn may_wait(&mut self, delay: Delay, now: Now, patience_ms: u64) -> bool {
        if let Some((_, since)) = self.held_up.iter().find(|(known, _)| *known == delay) {
            return now.since(*since) < patience_ms;
        }
        self.held_up.push((delay, now));
        true
    }

    fn await_holder(&mut self, now: Now, holder: &Holder) -> Result<Decision, Objection> {
        self.preflight = Preflight::default();
        let patience = if holder.is_finishing { SCRIPT_PATIENCE_MS } else { LOCK_PATIENCE_MS };
        if !self.may_wait(Delay::OtherOperator, now, patience) {
            return Err(Rule::Lock.refuses(format!("{holder}: try again when that has finished")));
        }
        self.findings.report(Rule::Lock, Status::Warning, format!("waiting: {holder}"));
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
        let intents: Vec<&Intent> = agenda.now.iter().chain(later).collect();
        let (mut projected, mut found) = (evidence.clone(), Vec::new());
        for (index, intent) in intents.iter().enumerate() {
            let is_due = index < agenda.now.len() || self.is_dry;
            let risks = judge(intent, &projected)?.into_iter();
            found.extend(risks.filter(|risk| is_due || risk.kind.is_asked_early()));
            intent.project(&mut projected);
        }
        self.preflight.schedule(&intents, agenda.now.len(), evidence, &mut self.findings);
        let begins = !agenda.has_begun && intents.iter().any(|intent| intent.disturbs());
        if self.is_saved && begins && !self.is_dry {
            self.preflight.schedule_saving();
        }
        if let Some(check) = self.next_check() {
            return Ok(check);
        }
        found.extend(self.preflight.judge(&intents, evidence)?);
        let risks = self.unaccepted(found);
        if self.is_dry {
            let serving = evidence.voters().filter(|it| it.serves()).count();
            let state = match serving {
                0 => "no linearizable read succeeds".to_owned(),
                _ => format!("{serving} of {} voters serve", evidence.voters().count()),
            };
            let text = format!("{state}, and the quorum and membership rules allow each step");
            self.findings.report(Rule::Evidence, Status::Passed, text);
            risk::statements(&risks).into_iter().for_each(|text| {
                self.findings.report(
                    Rule::Consent,
                    Status::Warning,
                    format!("needs your confirmation: {text}"),
                )
            });
            return Ok(Decision::Open);
        }
        self.weigh_coverage(now, evidence)?;
        let is_outage = risks.iter().any(|it| matches!(it.kind, RiskKind::Outage { .. }));
        if is_outage
            && evidence.is_unsettled()
            && self.may_wait(Delay::Election, now, SETTLES_WITHIN_MS)
        {
            return Ok(Decision::Wait("waiting for all running voters to serve".to_owned()));
        }
        let is_dead = risks.iter().any(|risk| matches!(risk.kind, RiskKind::DeadAddress(_)));
        if is_dead && agenda.has_begun && self.may_wait(Delay::Route, now, SETTLES_WITHIN_MS) {
            return Ok(Decision::Wait("waiting for the host of the new member".to_owned()));
        }
        Ok(if risks.is_empty() { Decision::Open } else { Decision::Confirm(risks) })
    }

    /// All parts of the lock that the evidence shows to be within reach must be held.
    fn weigh_coverage(&mut self, now: Now, evidence: &Evidence) -> Result<(), Objection> {
        if matches!(self.scope, Scope::Start(_)) || Rule::Lock.is_sabotaged() {
            return Ok(());
        }
        let Coverage { hosts, key } = self.coverage.clone();
        let locked = evidence.voters().filter(|it| hosts.contains(&it.name)).count();
        let has_majority = evidence.quorum().is_some_and(|quorum| quorum.is_met_by(locked));
        let lacks_key = key == KeyState::Missing && evidence.has_quorum();
        let lacks_host = evidence
            .listed()
            .any(|it| it.host().is_some_and(hosts::Site::has_shell) && !hosts.contains(&it.name));
        if (lacks_key || lacks_host)
            && (!has_majority || self.may_wait(Delay::PartOfLock, now, SETTLES_WITHIN_MS / 2))
        {
            return Err(Rule::Lock.awaits(
                "the lock cannot be taken, because members or hosts do not respond: try again",
            ));
        }
        if key != KeyState::Held
            && !has_majority
            && (hosts.is_empty()
                || locked < evidence.voters().filter(|voter| !voter.member.name.is_empty()).count())
        {
            let text = "neither the cluster nor a majority of its hosts can be locked: make sure that no other operator works on it";
            self.findings.report(Rule::Lock, Status::Warning, text.to_owned());
        }
        Ok(())
    }

    fn next_check(&self) -> Option<Decision> {
        self.preflight.request().map(|(request, text)| Decision::Ask(request, text))
    }

    /// The risks that need consent, each once.
    fn unaccepted(&self, found: Vec<Risk>) -> Vec<Risk> {
        let mut risks: Vec<Risk> = Vec::new();
        for risk in found {
            let is_accepted =
                self.accepted.contains(&risk.kind) || self.is_unattended && risk.kind.is_implied();
            if !is_accepted && risks.iter().all(|other| other.kind != risk.kind) {
                risks.push(risk);
            }
        }
        risks
    }
}
