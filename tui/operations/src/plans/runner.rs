//! Runs one step of a plan at a time, and enforces the rules for all of them.
//!
//! Pure: events go in, and signals for the [`Driver`](super::Driver) come out.
//!
//! # Invariants
//! - A step with intents passes the [`Gate`] before it starts, together with the intents of all later
//!   steps until the plan is committed. Each of its disruptive requests passes the gate again.
//! - A prompt ends the run, so an accepted step starts from the beginning.
//! - A plan that is to leave a working cluster ends with the [`Verification`].

use client::Failure;

use super::gate::{Agenda, Decision, Gate};
use super::preflight::{Finding, Status};
use super::rules::{Intent, Rule};
use super::step::{Check, Context, Event, Next, Plan, Situation, Step, StepId};
use super::verification::{Goal, Verification};
use crate::cluster::quorum::{Consequence, Severity};
use crate::cluster::risk::Risk;
use crate::cluster::saved_plan::{Choices, Ending, SavedPlan, SavedStep};
use crate::maintenance::{Answer, Maintenance};
use crate::time::Now;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Waiting,
    /// Since when, and what it does now.
    Running(Now, String),
    Done(String),
    Failed(String),
    /// Left out, by the user or because it cannot be done here.
    Skipped(String),
}

/// What the runner tells its driver.
#[derive(Debug)]
pub(super) enum Signal {
    /// Only the answer to the latest request is to be passed on.
    Ask(Box<Maintenance>),
    /// The step is to be started again when these risks are accepted.
    Confirm(Vec<Risk>),
}

/// What the same command does after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum WayOn {
    /// Nothing was changed.
    Unchanged,
    Finishes,
    Undoes,
    BeginsAnew,
}

impl std::fmt::Display for WayOn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unchanged => "no member was stopped or changed; run the same command to check again",
            Self::Finishes => "fix the cause, and run the same command to finish the plan",
            Self::Undoes => "run the same command to undo the work: it starts the stopped members, and compares them again",
            Self::BeginsAnew => "this plan is closed; the same command begins a new one",
        })
    }
}

#[derive(Debug)]
pub struct Row {
    pub step: Box<dyn Step>,
    pub state: State,
    /// Its commands when it last began.
    began_with: Vec<String>,
}

impl Row {
    /// The commands that do the same. For a step that is done they are those that it began with, since the
    /// pids and ids in them are others by now.
    pub fn commands(&self, seen: &Situation<'_>) -> Vec<String> {
        match self.state {
            State::Done(_) => self.began_with.clone(),
            _ => self.step.etcdctl(seen),
        }
    }

    fn saved(&self) -> SavedStep {
        let ending = match self.state.clone() {
            State::Done(text) => Some(Ending::Done(text)),
            State::Skipped(text) => Some(Ending::LeftOut(text)),
            State::Failed(text) if self.has_ended_plan() => Some(Ending::LeftOut(text)),
            State::Failed(_) | State::Waiting | State::Running(..) => None,
        };
        SavedStep { id: self.step.id(), ending }
    }

    pub(super) fn is_left(&self) -> bool {
        !matches!(self.state, State::Done(_) | State::Skipped(_))
    }

    fn has_ended_plan(&self) -> bool {
        matches!(self.state, State::Failed(_)) && self.step.ends_plan()
    }
}

fn rows_of(plan: &dyn Plan, seen: &Situation<'_>) -> Vec<Row> {
    let mut steps = plan.steps(seen);
    if plan.is_verified() {
        steps.push(Box::new(Verification::default()));
    }
    steps
        .into_iter()
        .map(|step| Row { step, state: State::Waiting, began_with: Vec::new() })
        .collect()
}

/// The step that runs.
#[derive(Debug)]
struct Run {
    index: usize,
    /// Whether a request has no answer yet.
    awaiting: bool,
    at_gate: Option<Waiter>,
}

/// What waits for the gate.
#[derive(Debug)]
enum Waiter {
    Step,
    Request(Box<(Intent, Maintenance, String)>),
}

#[derive(Debug, Default)]
pub struct Runner {
    pub rows: Vec<Row>,
    run: Option<Run>,
    gate: Gate,
    /// The goal before any intent, if the last row is the verification.
    baseline: Option<Goal>,
    /// Whether an earlier session has begun the plan, and whether any session has disrupted the cluster.
    pub is_resumed: bool,
    pub has_begun: bool,
}

impl Runner {
    /// The steps of a plan. Those that an earlier session has ended stay so, as long as their results hold.
    pub(super) fn of(plan: &dyn Plan, seen: &Situation<'_>, is_unattended: bool) -> Self {
        let saved = seen.cluster.saved_plans.iter().find(|saved| plan.resumes(&saved.choices));
        let mut rows = rows_of(plan, seen);
        for row in rows.iter_mut().filter(|row| !row.step.is_repeated()) {
            row.state = match saved.and_then(|saved| saved.ending(&row.step.id())).cloned() {
                Some(Ending::Done(_)) if !row.step.still_holds(seen) => break,
                Some(Ending::Done(text)) => State::Done(text),
                Some(Ending::LeftOut(text)) => State::Skipped(text),
                None => State::Waiting,
            };
        }
        let mut gate = Gate::default();
        (gate.scope, gate.purpose) = (plan.scope(), plan.title(seen));
        (gate.is_unattended, gate.is_saved) = (is_unattended, plan.choices().is_some());
        gate.accepted = saved.map(|saved| saved.accepted.clone()).unwrap_or_default();
        Self {
            rows,
            run: None,
            gate,
            baseline: plan.is_verified().then(|| Goal::of(seen.cluster)),
            is_resumed: saved.is_some(),
            has_begun: saved.is_some(),
        }
    }

    /// Takes the later steps from the plan again, if the check at `index` has found other members.
    pub(super) fn follow_check(&mut self, plan: &dyn Plan, seen: &Situation<'_>, index: usize) {
        let rows = rows_of(plan, seen);
        let id = |row: &Row| row.step.id();
        if !rows.iter().map(id).eq(self.rows.iter().map(id)) {
            self.rows.truncate(index + 1);
            self.rows.extend(rows.into_iter().skip(index + 1));
        }
    }

    /// What is to be saved before the next request; `None` if it is saved, or nothing has been changed.
    pub(super) fn unsaved(&self, plan: &dyn Plan, seen: &Situation<'_>) -> Option<SavedPlan> {
        let choices = plan.choices()?;
        // A new recovery also closes the one before it.
        let has_progress = self.has_begun || choices.recovery().is_some();
        if !has_progress || self.gate.is_dry || Rule::Resume.is_sabotaged() {
            return None;
        }
        let now = SavedPlan {
            title: plan.title(seen),
            unix_ms: seen.now.unix_ms,
            steps: self.rows.iter().map(Row::saved).collect(),
            accepted: self.gate.accepted.iter().filter(|kind| kind.is_saved()).cloned().collect(),
            choices,
        };
        let is_news =
            match seen.cluster.saved_plans.iter().find(|old| old.choices.is_like(&now.choices)) {
                Some(old) => {
                    (&old.choices, &old.steps, &old.accepted)
                        != (&now.choices, &now.steps, &now.accepted)
                }
                None => now.is_open(),
            };
        is_news.then_some(now)
    }

    /// `None` unless a step has failed.
    pub(super) fn way_on(&self, plan: &dyn Plan) -> Option<WayOn> {
        let failed = self.rows.iter().find(|row| matches!(row.state, State::Failed(_)))?;
        // New certificates disturb no member, but they are a change.
        let has_renewed = self.rows.iter().any(|row| {
            matches!((row.step.id(), &row.state), (StepId::InstallCertificates(_), State::Done(_)))
        });
        Some(match plan.choices() {
            _ if !self.has_begun && !has_renewed => WayOn::Unchanged,
            Some(Choices::Recover(it)) if it.is_undoing => WayOn::Undoes,
            choices
                if failed.has_ended_plan() || choices.as_ref().is_some_and(|it| !it.is_kept()) =>
            {
                WayOn::BeginsAnew
            }
            _ => WayOn::Finishes,
        })
    }

    pub fn findings(&self) -> &[Finding] {
        &self.gate.findings.0
    }

    pub(super) fn warn(&mut self, rule: Rule, text: String) {
        self.gate.findings.report(rule, Status::Warning, text);
    }

    /// Takes the user's consent.
    pub(super) fn accept(&mut self, risks: &[Risk]) {
        self.gate.accepted.extend(risks.iter().map(|risk| risk.kind.clone()));
    }

    /// Forgets the lock. Returns whether it is to be released.
    pub(super) fn unlock(&mut self) -> bool {
        self.gate.unlock()
    }

    pub fn running(&self) -> Option<usize> {
        self.run.as_ref().map(|run| run.index)
    }

    /// Whether the step that runs waits for the user's commands.
    pub fn is_users_turn(&self, seen: &Situation<'_>) -> bool {
        self.run.as_ref().is_some_and(|run| {
            run.at_gate.is_none() && self.rows[run.index].step.is_users_turn(seen)
        })
    }

    /// Whether the step that runs still waits for the gate, so that nothing of it has happened.
    pub(super) fn is_at_gate(&self) -> bool {
        self.run.as_ref().is_some_and(|run| matches!(run.at_gate, Some(Waiter::Step)))
    }

    /// The first step that is still to be done.
    pub fn next(&self) -> Option<usize> {
        self.rows.iter().position(Row::is_left)
    }

    /// What a step would do. One that only waits for those before it is not blocked.
    pub fn outlook(&self, index: usize, seen: &Situation<'_>) -> Check {
        let step = &self.rows[index].step;
        match step.check(seen) {
            Check::Blocked(_) if Some(index) > self.next() && !step.is_optional() => {
                Check::Ready(Consequence::new(Severity::Harmless, "after the steps before it"))
            }
            check => check,
        }
    }

    /// Whether some steps are done and others are not.
    pub fn is_unfinished(&self) -> bool {
        self.next().is_some() && self.rows.iter().any(|row| row.state != State::Waiting)
    }

    /// Before a failed plan is tried again: it keeps only what a new session would keep.
    pub(super) fn rewind(&mut self, plan: &dyn Plan, seen: &Situation<'_>) {
        if !self.rows.iter().any(|row| matches!(row.state, State::Failed(_))) {
            return;
        }
        let mut holds = true;
        for row in &mut self.rows {
            holds &= !matches!(row.state, State::Done(_)) || row.step.still_holds(seen);
            if !holds || row.step.is_repeated() {
                row.state = State::Waiting;
            }
        }
        if plan.choices().is_some() {
            self.gate.accepted.retain(|kind| kind.is_saved() && seen.cluster.is_recovering());
        }
    }

    /// Starts one step. One that has nothing to do, or is blocked, ends at once.
    pub(super) fn start(&mut self, seen: &Situation<'_>, out: &mut Vec<Signal>, index: usize) {
        if let Some(goal) = self.baseline.clone()
            && index + 1 == self.rows.len()
        {
            self.rows[index].step = Box::new(Verification::new(self.promise(goal, seen)));
        }
        let row = &mut self.rows[index];
        match row.step.check(seen) {
            Check::Blocked(why) => row.state = State::Failed(why),
            Check::Done(why) => row.state = State::Done(why),
            Check::LeftOut(why) => row.state = State::Skipped(why),
            Check::Ready(_) => {
                row.began_with = row.step.etcdctl(seen);
                let at_gate = (!row.step.intents(seen).is_empty()).then_some(Waiter::Step);
                self.begin(seen, out, Run { index, awaiting: false, at_gate });
            }
        }
    }

    fn begin(&mut self, seen: &Situation<'_>, out: &mut Vec<Signal>, run: Run) {
        self.rows[run.index].state = State::Running(seen.now, String::new());
        self.run = Some(run);
        self.gate.expire_preflight(seen.now);
        self.event(seen, out, Event::Started);
    }

    fn promise(&self, mut goal: Goal, seen: &Situation<'_>) -> Goal {
        for row in &self.rows[..self.rows.len() - 1] {
            match row.state {
                State::Done(_) => row.step.intents(seen).iter().for_each(|it| goal.amend(it)),
                _ => goal.is_partial = true,
            }
        }
        goal
    }

    pub(super) fn make_dry(&mut self) {
        self.gate.is_dry = true;
    }

    /// In a dry run: turns the result of a step into a finding. Returns whether it has passed.
    pub(super) fn take_result(&mut self, seen: &Situation<'_>, index: usize) -> bool {
        let (status, text) = match std::mem::replace(&mut self.rows[index].state, State::Waiting) {
            State::Done(text) | State::Skipped(text) => (Status::Passed, text),
            State::Failed(text) => (Status::Failed, text),
            State::Waiting | State::Running(..) => return true,
        };
        self.gate.findings.report(
            Rule::Preflight,
            status,
            format!("{}: {text}", self.rows[index].step.title(seen)),
        );
        status == Status::Passed
    }

    /// In a dry run: passes the gate with the intents of all steps, and starts none.
    pub(super) fn rehearse(&mut self, seen: &Situation<'_>, out: &mut Vec<Signal>) {
        if let Some(index) = self.next() {
            self.begin(seen, out, Run { index, awaiting: false, at_gate: Some(Waiter::Step) });
        }
    }

    /// Ends the run, and leaves its step in this state.
    pub(super) fn halt(&mut self, state: State) {
        if let Some(run) = self.run.take() {
            self.rows[run.index].state = state;
        }
    }

    /// Leaves out a step that is still to be done.
    pub(super) fn skip(&mut self, index: usize) {
        let running = self.running() == Some(index);
        if let Some(row) = self.rows.get_mut(index).filter(|_| !running)
            && !matches!(row.state, State::Done(_))
        {
            row.state = State::Skipped("left out".to_owned());
        }
    }

    pub(super) fn polled(&mut self, seen: &Situation<'_>, out: &mut Vec<Signal>) {
        for site in seen.cluster.sites.iter().filter(|site| site.is_slow && self.run.is_some()) {
            self.gate.findings.report(
                Rule::Evidence,
                Status::Warning,
                format!("the host of {} is slow: waiting for it", site.name),
            );
        }
        self.event(seen, out, Event::Polled);
    }

    /// Takes the answer to the latest request.
    pub(super) fn answered(
        &mut self,
        seen: &Situation<'_>,
        out: &mut Vec<Signal>,
        answer: Result<Answer, Failure>,
    ) {
        if self.run.as_mut().is_some_and(|run| std::mem::take(&mut run.awaiting)) {
            self.event(seen, out, Event::Answered(answer));
        }
    }

    fn event(&mut self, seen: &Situation<'_>, out: &mut Vec<Signal>, event: Event) {
        let Some(run) = &self.run else { return };
        let (index, has_begun) = (run.index, self.has_begun);
        let agenda = match &run.at_gate {
            None => return self.step(seen, out, event, false),
            Some(_) if run.awaiting => return,
            Some(Waiter::Step) => self.agenda(seen, index),
            Some(Waiter::Request(held)) => {
                Agenda { now: vec![held.0.clone()], later: Vec::new(), has_begun }
            }
        };
        match self.gate.next(seen, &agenda, event) {
            Decision::Ask(request, text) => self.proceed(out, Some(request), text),
            Decision::Wait(text) => self.proceed(out, None, text),
            _ if self.gate.is_dry => self.halt(State::Waiting),
            Decision::Refuse(objection) => self.halt(State::Failed(objection.text)),
            Decision::Confirm(risks) => {
                self.halt(State::Waiting);
                out.push(Signal::Confirm(risks));
            }
            Decision::Open => self.admit(seen, out, index, &agenda),
        }
    }

    fn agenda(&self, seen: &Situation<'_>, index: usize) -> Agenda {
        let has_committed = |row: &Row| {
            let is_done = matches!(row.state, State::Done(_));
            row.step.intents(seen).iter().any(|intent| intent.has_committed(is_done))
        };
        let is_due = |row: &&Row| {
            row.is_left() && !matches!(row.step.check(seen), Check::Done(_) | Check::LeftOut(_))
        };
        let later = if self.rows.iter().any(has_committed) && !self.gate.is_dry {
            &[]
        } else {
            &self.rows[index + 1..]
        };
        // The steps after a check depend on its result.
        let is_known = |row: &&Row| self.gate.is_dry || !row.step.is_check();
        let later = later
            .iter()
            .filter(is_due)
            .take_while(is_known)
            .flat_map(|row| row.step.intents(seen))
            .collect();
        Agenda { now: self.rows[index].step.intents(seen), later, has_begun: self.has_begun }
    }

    fn admit(
        &mut self,
        seen: &Situation<'_>,
        out: &mut Vec<Signal>,
        index: usize,
        agenda: &Agenda,
    ) {
        if let Some(Waiter::Request(held)) = self.run.as_mut().and_then(|run| run.at_gate.take()) {
            return self.proceed(out, Some(held.1), held.2);
        }
        // The holder of the lock before may have changed the cluster.
        if let Some(baseline) = self.baseline.as_mut().filter(|_| !self.has_begun) {
            *baseline = Goal::of(seen.cluster);
        }
        match self.rows[index].step.check(seen) {
            Check::Done(text) => return self.halt(State::Done(text)),
            Check::LeftOut(text) => return self.halt(State::Skipped(text)),
            Check::Ready(_) | Check::Blocked(_) => {}
        }
        self.has_begun |= agenda.now.iter().any(Intent::disturbs);
        self.rows[index].state = State::Running(seen.now, String::new());
        self.step(seen, out, Event::Started, true);
    }

    /// `is_admitted` if the gate has opened for the step in this very event.
    fn step(
        &mut self,
        seen: &Situation<'_>,
        out: &mut Vec<Signal>,
        event: Event,
        is_admitted: bool,
    ) {
        let Some(run) = &mut self.run else { return };
        let row = &mut self.rows[run.index];
        let State::Running(since, _) = &row.state else { return };
        let context = Context { seen, running_ms: seen.now.since(*since), awaiting: run.awaiting };
        match row.step.next(&context, event) {
            Next::Ask(request, text) if request.disrupts() => {
                let mut intents = row.step.intents(seen);
                match intents.iter().position(|intent| intent.covers(&request)) {
                    // Later intents were judged by projected evidence.
                    Some(0) if is_admitted => self.proceed(out, Some(request), text),
                    Some(at) => {
                        run.at_gate = Some(Waiter::Request(Box::new((
                            intents.swap_remove(at),
                            request,
                            text,
                        ))));
                        run.awaiting = false;
                        self.event(seen, out, Event::Started);
                    }
                    None => self.halt(State::Failed(format!(
                        "the plan does not cover `{}`, so it was not sent",
                        request.etcdctl()
                    ))),
                }
            }
            Next::Ask(request, text) => self.proceed(out, Some(request), text),
            Next::Wait(text) => self.proceed(out, None, text),
            Next::Failed(why) => self.halt(State::Failed(why)),
            Next::Done(result) => self.halt(State::Done(result)),
            Next::LeftOut(why) => self.halt(State::Skipped(why)),
        }
    }

    fn proceed(&mut self, out: &mut Vec<Signal>, request: Option<Maintenance>, text: String) {
        let Some(run) = &mut self.run else { return };
        run.awaiting |= request.is_some();
        out.extend(request.map(Box::new).map(Signal::Ask));
        if let State::Running(_, progress) = &mut self.rows[run.index].state {
            *progress = text;
        }
    }
}
