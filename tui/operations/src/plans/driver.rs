//! Drives a plan. It decides which step starts when, what is saved, when the lock is released, and what
//! needs a prompt. The command line, the terminal UI and the simulation only carry out its orders.
//!
//! Pure: events go in, orders come out.
//!
//! # Invariants
//! - The order to save comes before the request that it records, and a failed save is reported.
//! - The order to release the lock comes before a prompt.
//! - No step starts by itself after one has failed.

use client::Failure;

use super::runner::{Runner, Signal, State, WayOn};
use super::{Argument, Check, Plan, PlanError, Rule, Situation};
use crate::cluster::risk::{self, Risk};
use crate::cluster::saved_plan::{Choices, SavedPlan, StepId};
use crate::maintenance::{Answer, Maintenance};

/// What the driver wants done, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Keep this in the observed cluster and write it to the disk. A failure goes to [`Driver::not_saved`].
    Save(Box<SavedPlan>),
    /// Only the answer to the latest request goes to [`Driver::answered`].
    Ask(Box<Maintenance>),
    Unlock,
    PollNow,
    /// Show these risks, which were accepted in advance.
    Announce(Vec<Risk>),
    /// The user's answer goes to [`Driver::accept`] or [`Driver::decline`].
    Confirm(Prompt),
    /// A step has not started, for this reason.
    Halted(String),
}

/// The risks that a step waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prompt {
    pub index: usize,
    /// Whether the steps after it are to run as well.
    pub all: bool,
    pub risks: Vec<Risk>,
}

/// Which risks are accepted without a prompt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Consent {
    #[default]
    None,
    /// An outage, by a user who knows these voters to be absent.
    OutageWithout(Vec<String>),
    /// None, but an optional step that is blocked is left out.
    Omissions,
    /// All of them. An optional step that is blocked is left out.
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The user may pause between two steps, so the lock is released whenever none runs.
    Screen,
    /// The lock is held until [`Driver::close`]. The members are polled only while the plan runs, so a
    /// step waits for fresh polls.
    Command,
}

/// What follows the present step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Then {
    Pause,
    /// The same, because the user has asked for it.
    Stop,
    NextStep,
    /// In a dry run: the next step that only checks, and at last the gate for all others.
    NextCheck,
}

#[derive(Debug)]
pub struct Driver {
    plan: Box<dyn Plan>,
    runner: Runner,
    mode: Mode,
    pub consent: Consent,
    then: Then,
    /// The step that starts when `polls_wanted` has reached zero.
    due: Option<usize>,
    polls_wanted: u32,
    /// The members on whose hosts a new cluster was prepared, each with the directory.
    prepared: Vec<(String, String)>,
}

impl Driver {
    pub fn new(plan: Box<dyn Plan>, seen: &Situation<'_>, mode: Mode) -> Self {
        let runner = Runner::of(&*plan, seen, mode == Mode::Command);
        Self {
            plan,
            runner,
            mode,
            consent: Consent::None,
            then: Then::Pause,
            due: None,
            polls_wanted: 0,
            prepared: Vec::new(),
        }
    }

    pub fn plan(&self) -> &dyn Plan {
        &*self.plan
    }

    pub fn runner(&self) -> &Runner {
        &self.runner
    }

    /// Whether a step runs or is about to start.
    pub fn is_busy(&self) -> bool {
        self.due.is_some() || self.runner.running().is_some()
    }

    /// Whether it stops after the step that runs.
    pub fn is_stopping(&self) -> bool {
        self.then == Then::Stop
    }

    /// The request that removes its utility pods, and what it has prepared and will not use. It is due when the plan
    /// ends or is left. A plan on a screen can go on afterwards, and then makes them again.
    pub fn clean_up(&mut self) -> Option<Maintenance> {
        let is_in_use = |work: &String| {
            matches!(self.plan.choices(), Some(Choices::Recover(recovery))
                if recovery.work == *work && recovery.has_begun && !(self.mode == Mode::Command && recovery.expects_writes()))
        };
        let (kept, unused): (Vec<_>, Vec<_>) =
            self.prepared.drain(..).partition(|(_, work)| is_in_use(work));
        self.prepared = kept;
        let is_paused = self.mode == Mode::Screen && self.next().is_some();
        let mut has_pods = false;
        for row in &mut self.runner.rows {
            let starts_pods = row.step.id() == StepId::StartUtilities;
            has_pods |= starts_pods;
            let is_undone =
                row.step.id() == StepId::Prepare && !unused.is_empty() && self.prepared.is_empty();
            if is_paused && (starts_pods || is_undone) {
                row.state = State::Waiting;
            }
        }
        if has_pods || !unused.is_empty() { Some(Maintenance::CleanUp(unused)) } else { None }
    }

    /// Reports a failure of that request.
    pub fn not_cleaned_up(&mut self, failure: &Failure) {
        self.runner.warn(Rule::Preflight, failure.text.clone());
    }

    /// Whether the cluster with this id is one that the plan has made.
    pub fn has_founded(&self, cluster: u64) -> bool {
        matches!(self.plan.choices(), Some(Choices::Recover(recovery)) if recovery.has_begun && cluster != recovery.cluster)
    }

    pub fn is_untouched(&self) -> bool {
        self.runner.rows.iter().all(|row| row.state == State::Waiting)
    }

    /// The step that a command runs next; `None` after the last one or a failed one.
    pub fn next(&self) -> Option<usize> {
        self.runner.next().filter(|at| self.runner.rows[*at].state == State::Waiting)
    }

    /// `None` unless a step has failed.
    pub fn way_on(&self) -> Option<WayOn> {
        self.runner.way_on(&*self.plan)
    }

    fn new_runner(&self, seen: &Situation<'_>) -> Runner {
        Runner::of(&*self.plan, seen, self.mode == Mode::Command)
    }

    /// Gives the plan an argument. Its steps follow from that.
    pub fn set(&mut self, seen: &Situation<'_>, argument: Argument) -> Result<(), PlanError> {
        self.plan.set(seen, argument)?;
        self.runner = self.new_runner(seen);
        Ok(())
    }

    /// Takes the answer to the plan's survey, unless a step has begun already.
    pub fn surveyed(&mut self, seen: &Situation<'_>, answer: Answer) {
        if self.is_untouched() {
            self.plan.surveyed(seen, answer);
            self.runner = self.new_runner(seen);
        }
    }

    /// Before the first step: takes the steps again, if the cluster now needs more or fewer.
    pub fn refresh(&mut self, seen: &Situation<'_>) {
        if self.is_untouched() {
            let fresh = self.new_runner(seen);
            if fresh.rows.len() != self.runner.rows.len() {
                self.runner = fresh;
            }
        }
    }

    /// Before a failed plan is tried again.
    pub fn rewind(&mut self, seen: &Situation<'_>) {
        if !self.is_busy() {
            self.runner.rewind(&*self.plan, seen);
        }
    }

    /// Starts one step, and with `all` those after it.
    pub fn start(&mut self, seen: &Situation<'_>, index: usize, all: bool) -> Vec<Order> {
        if self.is_busy() || index >= self.runner.rows.len() {
            return Vec::new();
        }
        (self.due, self.then) = (Some(index), if all { Then::NextStep } else { Then::Pause });
        self.drive(seen, |_, _| {})
    }

    /// Runs the checks of all steps, and changes nothing.
    pub fn dry_run(&mut self, seen: &Situation<'_>) -> Vec<Order> {
        self.runner.make_dry();
        (self.due, self.then) = (Some(0), Then::NextCheck);
        self.drive(seen, |_, _| {})
    }

    pub fn accept(&mut self, seen: &Situation<'_>, prompt: &Prompt) -> Vec<Order> {
        self.runner.accept(&prompt.risks);
        // The first round may have begun before the prompt.
        self.want_polls(2);
        self.start(seen, prompt.index, prompt.all)
    }

    pub fn decline(&mut self, prompt: &Prompt) {
        let texts = risk::statements(&prompt.risks);
        self.runner.rows[prompt.index].state = State::Failed(format!(
            "{}. To accept this, confirm it in a terminal or add --force",
            texts.join("; ")
        ));
    }

    /// Leaves out a step that is still to be done.
    pub fn skip(&mut self, seen: &Situation<'_>, index: usize) -> Vec<Order> {
        self.drive(seen, |runner, _| runner.skip(index))
    }

    /// Ends after the step that runs, or at once if that still waits for the gate. Asked again, it does
    /// not wait for that step any longer.
    pub fn stop(&mut self, seen: &Situation<'_>) -> Vec<Order> {
        let was_stopping = std::mem::replace(&mut self.then, Then::Stop) == Then::Stop;
        self.drive(seen, |runner, _| {
            if runner.is_at_gate() {
                runner.halt(State::Waiting);
            } else if was_stopping {
                runner.halt(State::Failed(
                    "the plan did not wait for the result, so this step may still complete"
                        .to_owned(),
                ));
            }
        })
    }

    /// Fails the present step for a cause outside the plan.
    pub fn abort(&mut self, seen: &Situation<'_>, why: String) -> Vec<Order> {
        if let Some(row) = self.due.take().and_then(|index| self.runner.rows.get_mut(index)) {
            row.state = State::Failed(why.clone());
        }
        self.drive(seen, |runner, _| runner.halt(State::Failed(why)))
    }

    /// Ends the plan's run, also in the middle of a step. Returns whether the lock is to be released.
    pub fn close(&mut self) -> bool {
        self.due = None;
        self.runner.halt(State::Waiting);
        self.runner.unlock()
    }

    /// The members were polled.
    pub fn polled(&mut self, seen: &Situation<'_>) -> Vec<Order> {
        self.polls_wanted = self.polls_wanted.saturating_sub(1);
        self.drive(seen, |runner, signals| runner.polled(seen, signals))
    }

    pub fn answered(
        &mut self,
        seen: &Situation<'_>,
        answer: Result<Answer, Failure>,
    ) -> Vec<Order> {
        self.drive(seen, |runner, signals| runner.answered(seen, signals, answer))
    }

    /// A plan that has begun goes on without its record: stopping halfway would be worse. Before it
    /// begins, the preflight asks for consent.
    pub fn not_saved(&mut self, cause: &dyn std::fmt::Display) {
        self.runner.warn(Rule::Resume, cause.to_string());
    }

    fn want_polls(&mut self, count: u32) {
        if self.mode == Mode::Command {
            self.polls_wanted = count;
        }
    }

    /// Lets the runner act, and then starts the steps that have become due.
    fn drive(
        &mut self,
        seen: &Situation<'_>,
        act: impl FnOnce(&mut Runner, &mut Vec<Signal>),
    ) -> Vec<Order> {
        let (mut orders, mut signals, running) = (Vec::new(), Vec::new(), self.runner.running());
        act(&mut self.runner, &mut signals);
        if let Some(index) = running {
            if self.runner.running().is_none() && self.runner.rows[index].state != State::Waiting {
                // The next step decides by what this one has changed.
                orders.push(Order::PollNow);
                self.want_polls(1);
            }
            self.follow(seen, index, signals, &mut orders);
        }
        while self.polls_wanted == 0
            && let Some(index) = self.due.take()
        {
            self.begin(seen, index, &mut orders);
        }
        if self.mode == Mode::Screen && !self.is_busy() && self.runner.unlock() {
            orders.push(Order::Unlock);
        }
        if let Some(progress) = self.runner.unsaved(&*self.plan, seen) {
            orders.insert(0, Order::Save(Box::new(progress)));
        }
        orders
    }

    fn begin(&mut self, seen: &Situation<'_>, mut index: usize, orders: &mut Vec<Order>) {
        let (rows, mut signals) = (&self.runner.rows, Vec::new());
        if self.then == Then::NextCheck {
            let is_check = |at: &usize| rows[*at].is_left() && rows[*at].step.is_check();
            let Some(check) = (index..rows.len()).find(is_check) else {
                self.then = Then::Pause;
                self.runner.rehearse(seen, &mut signals);
                return self.pass_on(index, signals, orders);
            };
            index = check;
        }
        let row = &mut self.runner.rows[index];
        if let Some(refusal) = seen.write_refusal
            && row.step.writes()
        {
            return orders.push(Order::Halted(refusal.to_owned()));
        }
        match row.step.check(seen) {
            Check::Blocked(why) if row.step.is_optional() => {
                row.state = match self.mode {
                    _ if matches!(self.consent, Consent::All | Consent::Omissions) => {
                        State::Skipped(format!("left out: {why}"))
                    }
                    Mode::Screen => State::Failed(format!("{why}; s skips it")),
                    Mode::Command => State::Failed(format!("{why}; --force skips it")),
                };
            }
            _ => self.runner.start(seen, &mut signals, index),
        }
        if let State::Failed(why) = &self.runner.rows[index].state {
            orders.push(Order::Halted(why.clone()));
        }
        self.follow(seen, index, signals, orders);
    }

    /// Takes the signals of the step at `index`, and chooses the next step if it has ended.
    fn follow(
        &mut self,
        seen: &Situation<'_>,
        index: usize,
        signals: Vec<Signal>,
        orders: &mut Vec<Order>,
    ) {
        self.pass_on(index, signals, orders);
        if self.is_busy() {
            return;
        }
        let has_ended = !self.runner.rows[index].is_left();
        if has_ended && self.runner.rows[index].step.is_check() {
            self.runner.follow_check(&*self.plan, seen, index);
        }
        let rows = &self.runner.rows;
        self.due = match self.then {
            Then::NextStep if has_ended => (index + 1..rows.len()).find(|at| rows[*at].is_left()),
            Then::NextCheck => self.runner.take_result(seen, index).then_some(index + 1),
            Then::NextStep | Then::Pause | Then::Stop => None,
        };
    }

    fn pass_on(&mut self, index: usize, signals: Vec<Signal>, orders: &mut Vec<Order>) {
        for signal in signals {
            match signal {
                Signal::Ask(request) => {
                    if let Maintenance::Host(name, hosts::Task::Prepare { work, .. }) = &*request {
                        self.prepared.push((name.clone(), work.clone()));
                        self.prepared.dedup();
                    }
                    orders.push(Order::Ask(request));
                }
                Signal::Confirm(risks) if self.consent.covers(&risks) => {
                    self.runner.accept(&risks);
                    self.due = Some(index);
                    orders.push(Order::Announce(risks));
                }
                Signal::Confirm(risks) => {
                    if self.runner.unlock() {
                        orders.push(Order::Unlock);
                    }
                    orders.push(Order::Confirm(Prompt {
                        index,
                        all: self.then == Then::NextStep,
                        risks,
                    }));
                }
            }
        }
    }
}

impl Consent {
    fn covers(&self, risks: &[Risk]) -> bool {
        match self {
            Self::None | Self::Omissions => false,
            Self::OutageWithout(absent) => {
                risks.iter().all(|risk| risk.kind.is_outage_without(absent))
            }
            Self::All => true,
        }
    }
}
