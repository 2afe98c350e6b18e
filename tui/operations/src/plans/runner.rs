//! Runs the steps of a plan, one after the other, and enforces the rules for all of them.
//!
//! Pure: events go in, orders come out.
//!
//! # Invariants
//! - A step with intents passes the [`Gate`] before it starts, together with the intents of all later
//!   steps until the plan is committed. Each of its disruptive requests passes the gate again.
//! - A prompt ends the run, so an accepted step starts from the beginning.
//! - A plan that is to leave a working cluster ends with the [`Verification`].

use client::Failure;

use super::gate::{Agenda, Decision, Finding, Gate, Status};
use super::rules::{Intent, Rule};
use super::step::{Check, Context, Event, Next, Plan, Situation, Step};
use super::verification::{Goal, Verification};
use crate::cluster::risk::{Risk, RiskKind};
use crate::cluster::saved_plan::{Choices, Ending, SavedPlan};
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

/// What the runner wants done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Only the answer to the latest request is to be passed on.
    Ask(Maintenance),
    PollNow,
    /// This step is to be started again when the user has accepted the risks; with `all`, those after it
    /// as well.
    Confirm {
        index: usize,
        all: bool,
        risks: Vec<Risk>,
    },
    /// The next step has not started, for this reason.
    Halted(String),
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
            Self::Unchanged => "no member was stopped or changed; the same command checks again",
            Self::Finishes => "the same command finishes the work once the cause is fixed",
            Self::Undoes => "the same command undoes the work: it starts the stopped members, and compares them again",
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

    fn is_left(&self) -> bool {
        !matches!(self.state, State::Done(_) | State::Skipped(_))
    }

    fn has_ended_plan(&self) -> bool {
        matches!(self.state, State::Failed(_)) && self.step.ends_plan()
    }
}

/// The step that runs.
#[derive(Debug)]
struct Run {
    index: usize,
    /// Whether a request has no answer yet.
    awaiting: bool,
    /// Whether the steps after it are to run as well.
    all: bool,
    /// Whether the user wants it to end after this step.
    stopping: bool,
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
    has_begun: bool,
}

impl Runner {
    /// The steps of a plan. Those that an earlier session has ended stay so, unless they are to be repeated.
    pub fn of(plan: &dyn Plan, seen: &Situation<'_>) -> Self {
        let saved =
            seen.cluster.saved_plans.iter().find(|it| Some(&it.choices) == plan.choices().as_ref());
        let baseline = plan.is_verified().then(|| Goal::of(seen.cluster));
        let last = baseline.as_ref().map(|_| Box::new(Verification::default()) as Box<dyn Step>);
        let row = |(index, step): (usize, Box<dyn Step>)| {
            let ending = saved.and_then(|it| it.steps.get(index)?.clone());
            let state = match ending.filter(|_| !step.is_repeated()) {
                Some(Ending::Done(text)) => State::Done(text),
                Some(Ending::LeftOut(text)) => State::Skipped(text),
                None => State::Waiting,
            };
            Row { step, state, began_with: Vec::new() }
        };
        let rows = plan.steps(seen).into_iter().chain(last).enumerate().map(row).collect();
        let mut gate = Gate::default();
        (gate.scope, gate.purpose) = (plan.scope(), plan.title(seen));
        gate.accepted = saved.map(|it| it.accepted.clone()).unwrap_or_default();
        Self {
            rows,
            run: None,
            gate,
            baseline,
            is_resumed: saved.is_some(),
            has_begun: saved.is_some(),
        }
    }

    /// The same for a command line.
    pub fn unattended(plan: &dyn Plan, seen: &Situation<'_>) -> Self {
        let mut runner = Self::of(plan, seen);
        runner.gate.is_unattended = true;
        runner
    }

    /// What is to be saved before the next request; `None` if it is saved, or nothing has been changed.
    pub fn unsaved(&self, plan: &dyn Plan, seen: &Situation<'_>) -> Option<SavedPlan> {
        let choices =
            plan.choices().filter(|_| !self.gate.is_dry && !Rule::Resume.is_sabotaged())?;
        let ending = |row: &Row| match row.state.clone() {
            State::Done(text) => Some(Ending::Done(text)),
            State::Skipped(text) => Some(Ending::LeftOut(text)),
            State::Failed(text) if row.has_ended_plan() => Some(Ending::LeftOut(text)),
            _ => None,
        };
        let steps: Vec<Option<Ending>> = self.rows.iter().map(ending).collect();
        let mut accepted = self.gate.accepted.clone();
        accepted.retain(|it| matches!(it, RiskKind::StaysOff(_)));
        let is_recovery = matches!(choices, Choices::Recover(_));
        let is_news = match seen.cluster.saved_plans.iter().find(|it| it.choices.is_like(&choices))
        {
            Some(saved) => {
                (&saved.choices, &saved.steps, &saved.accepted) != (&choices, &steps, &accepted)
            }
            None => steps.contains(&None) && choices.is_kept(),
        };
        (is_news && (self.has_begun || is_recovery)).then(|| SavedPlan {
            title: plan.title(seen),
            unix_ms: seen.now.unix_ms,
            choices,
            steps,
            accepted,
        })
    }

    /// `None` unless a step has failed.
    pub fn way_on(&self, plan: &dyn Plan) -> Option<WayOn> {
        let failed = self.rows.iter().find(|row| matches!(row.state, State::Failed(_)))?;
        Some(match plan.choices() {
            _ if !self.has_begun => WayOn::Unchanged,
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
        &self.gate.findings
    }

    /// Takes the user's consent.
    pub fn accept(&mut self, risks: &[Risk]) {
        self.gate.accepted.extend(risks.iter().map(|risk| risk.kind.clone()));
    }

    /// The request that releases the lock, if that is held and no step runs.
    pub fn unlock(&mut self) -> Option<Maintenance> {
        (self.run.is_none() && self.gate.unlock()).then_some(Maintenance::Unlock)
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

    /// Whether it stops after the step that runs.
    pub fn is_stopping(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.stopping)
    }

    /// The first step that is still to be done.
    pub fn next(&self) -> Option<usize> {
        self.rows.iter().position(Row::is_left)
    }

    /// Whether some steps are done and others are not.
    pub fn is_unfinished(&self) -> bool {
        self.next().is_some() && self.rows.iter().any(|row| row.state != State::Waiting)
    }

    /// Before a failed plan is tried again: the steps whose results may be outdated are to be repeated.
    pub fn rewind(&mut self) {
        if self.run.is_none() && self.rows.iter().any(|row| matches!(row.state, State::Failed(_))) {
            self.rows
                .iter_mut()
                .filter(|row| row.step.is_repeated())
                .for_each(|row| row.state = State::Waiting);
        }
    }

    /// Starts one step, and with `all` those after it. The error says why it cannot start.
    pub fn start(
        &mut self,
        seen: &Situation<'_>,
        out: &mut Vec<Order>,
        index: usize,
        all: bool,
    ) -> Result<(), String> {
        let Some(row) = self.rows.get(index).filter(|_| self.run.is_none()) else { return Ok(()) };
        if let Some(refusal) = seen.write_refusal.filter(|_| row.step.writes()) {
            return Err(refusal.to_owned());
        }
        if let Some(goal) = self.baseline.clone().filter(|_| index + 1 == self.rows.len()) {
            self.rows[index].step = Box::new(Verification::new(self.promise(goal, seen)));
        }
        let row = &mut self.rows[index];
        row.state = match row.step.check(seen) {
            Check::Blocked(mut why) => {
                why.extend(row.step.is_optional().then_some("; s skips it"));
                row.state = State::Failed(why.clone());
                return Err(why);
            }
            Check::Done(why) => State::Done(why),
            Check::LeftOut(why) => State::Skipped(why),
            Check::Ready(_) => {
                row.began_with = row.step.etcdctl(seen);
                let at_gate = (!row.step.intents(seen).is_empty()).then_some(Waiter::Step);
                self.begin(
                    seen,
                    out,
                    Run { index, awaiting: false, all, stopping: false, at_gate },
                );
                return Ok(());
            }
        };
        if all { self.go_on(seen, out, index + 1) } else { Ok(()) }
    }

    fn begin(&mut self, seen: &Situation<'_>, out: &mut Vec<Order>, run: Run) {
        self.rows[run.index].state = State::Running(seen.now, String::new());
        self.run = Some(run);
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

    /// Makes this a dry run, and returns the steps that only check. They precede [`Self::rehearse`].
    pub fn dry_run(&mut self) -> Vec<usize> {
        self.gate.is_dry = true;
        (0..self.rows.len())
            .filter(|at| self.rows[*at].is_left() && self.rows[*at].step.is_check())
            .collect()
    }

    /// In a dry run: turns the result of a step into a finding. Returns whether it has passed.
    pub fn take_result(&mut self, seen: &Situation<'_>, index: usize) -> bool {
        let (status, text) = match std::mem::replace(&mut self.rows[index].state, State::Waiting) {
            State::Done(text) | State::Skipped(text) => (Status::Passed, text),
            State::Failed(text) => (Status::Failed, text),
            State::Waiting | State::Running(..) => return true,
        };
        self.gate.report(
            Rule::Preflight,
            status,
            format!("{}: {text}", self.rows[index].step.title(seen)),
        );
        status == Status::Passed
    }

    /// In a dry run: passes the gate with the intents of all steps, and starts none.
    pub fn rehearse(&mut self, seen: &Situation<'_>, out: &mut Vec<Order>) {
        if let Some(index) = self.next().filter(|_| self.gate.is_dry) {
            self.begin(
                seen,
                out,
                Run {
                    index,
                    awaiting: false,
                    all: false,
                    stopping: false,
                    at_gate: Some(Waiter::Step),
                },
            );
        }
    }

    /// Starts all steps that are left, one after the other. The error says why the next one cannot start.
    pub fn start_all(&mut self, seen: &Situation<'_>, out: &mut Vec<Order>) -> Result<(), String> {
        self.go_on(seen, out, 0)
    }

    /// Starts the first step from `index` on that is left.
    fn go_on(
        &mut self,
        seen: &Situation<'_>,
        out: &mut Vec<Order>,
        index: usize,
    ) -> Result<(), String> {
        let next = (index..self.rows.len()).find(|index| self.rows[*index].is_left());
        next.map_or(Ok(()), |next| self.start(seen, out, next, true))
    }

    /// Ends after the step that runs, or at once if that still waits for the gate. Asked again, it does
    /// not wait for that step any longer.
    pub fn stop(&mut self) {
        let Some(run) = &mut self.run else { return };
        run.all = false;
        if matches!(run.at_gate, Some(Waiter::Step)) {
            self.halt(State::Waiting);
        } else if std::mem::replace(&mut run.stopping, true) {
            self.halt(State::Failed("not waited for: it may still be carried out".to_owned()));
        }
    }

    /// Ends the run, and leaves its step in this state.
    pub fn halt(&mut self, state: State) {
        if let Some(run) = self.run.take() {
            self.rows[run.index].state = state;
        }
    }

    /// Leaves out a step that is still to be done.
    pub fn skip(&mut self, index: usize) {
        let running = self.running() == Some(index);
        if let Some(row) = self.rows.get_mut(index).filter(|_| !running)
            && !matches!(row.state, State::Done(_))
        {
            row.state = State::Skipped("left out".to_owned());
        }
    }

    pub fn polled(&mut self, seen: &Situation<'_>, out: &mut Vec<Order>) {
        for site in seen.cluster.sites.iter().filter(|site| site.is_slow && self.run.is_some()) {
            self.gate.report(
                Rule::Evidence,
                Status::Warning,
                format!("the host of {} is slow: waiting for it", site.name),
            );
        }
        self.event(seen, out, Event::Polled);
    }

    /// Takes the answer to the latest request.
    pub fn answered(
        &mut self,
        seen: &Situation<'_>,
        out: &mut Vec<Order>,
        answer: Result<Answer, Failure>,
    ) {
        if self.run.as_mut().is_some_and(|run| std::mem::take(&mut run.awaiting)) {
            self.event(seen, out, Event::Answered(answer));
        }
    }

    fn event(&mut self, seen: &Situation<'_>, out: &mut Vec<Order>, event: Event) {
        let Some(run) = &self.run else { return };
        let (index, all, has_begun) = (run.index, run.all, self.has_begun);
        let agenda = match &run.at_gate {
            None => return self.step(seen, out, event, false),
            Some(_) if run.awaiting => return,
            Some(Waiter::Step) => self.agenda(seen, index),
            Some(Waiter::Request(held)) => {
                Agenda { now: vec![held.0.clone()], later: Vec::new(), has_begun }
            }
        };
        match self.gate.next(seen, &agenda, event) {
            Decision::Ask(request, text) => self.proceed(out, Some(request), text.to_owned()),
            Decision::Wait(text) => self.proceed(out, None, text),
            _ if self.gate.is_dry => self.halt(State::Waiting),
            Decision::Refuse(objection) => self.halt(State::Failed(objection.text)),
            Decision::Confirm(risks) => {
                self.halt(State::Waiting);
                out.push(Order::Confirm { index, all, risks });
            }
            Decision::Open => self.admit(seen, out, index, &agenda),
        }
    }

    fn agenda(&self, seen: &Situation<'_>, index: usize) -> Agenda {
        let has_committed = |row: &Row| {
            row.step.intents(seen).iter().any(|intent| match intent {
                Intent::Dissolve(recovery) => recovery.has_begun,
                _ => intent.commits() && matches!(row.state, State::Done(_)),
            })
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

    fn admit(&mut self, seen: &Situation<'_>, out: &mut Vec<Order>, index: usize, agenda: &Agenda) {
        if let Some(Waiter::Request(held)) = self.run.as_mut().and_then(|run| run.at_gate.take()) {
            return self.proceed(out, Some(held.1), held.2);
        }
        // The holder of the lock before may have changed the cluster.
        if let Some(baseline) = self.baseline.as_mut().filter(|_| !self.has_begun) {
            *baseline = Goal::of(seen.cluster);
        }
        match self.rows[index].step.check(seen) {
            Check::Done(text) => return self.end(seen, out, State::Done(text)),
            Check::LeftOut(text) => return self.end(seen, out, State::Skipped(text)),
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
        out: &mut Vec<Order>,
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
            Next::Failed(why) => {
                self.halt(State::Failed(why));
                out.push(Order::PollNow);
            }
            Next::Done(result) => self.end(seen, out, State::Done(result)),
            Next::LeftOut(why) => self.end(seen, out, State::Skipped(why)),
        }
    }

    fn proceed(&mut self, out: &mut Vec<Order>, request: Option<Maintenance>, text: String) {
        let Some(run) = &mut self.run else { return };
        run.awaiting |= request.is_some();
        out.extend(request.map(Order::Ask));
        if let State::Running(_, progress) = &mut self.rows[run.index].state {
            *progress = text;
        }
    }

    fn end(&mut self, seen: &Situation<'_>, out: &mut Vec<Order>, state: State) {
        let Some(Run { index, all, .. }) = self.run.take() else { return };
        self.rows[index].state = state;
        out.push(Order::PollNow);
        if all && let Err(why) = self.go_on(seen, out, index + 1) {
            out.push(Order::Halted(why));
        }
    }
}
