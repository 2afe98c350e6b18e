//! Runs a plan to its end without a screen.
//!
//! Invariant: no step starts after one has failed, and the lock is released before a prompt.

use crate::cluster::Polling;
use crate::cluster::risk::Risk;
use crate::cluster::saved_plan::Choices;
use crate::edits::EditContext;
use crate::maintenance::Answer;
use crate::observer::Observer;
use crate::plans::{
    Argument, Check, Finding, Order, Plan, PlanError, PlanKind, Runner, Situation, State, Status,
    WayOn,
};
use client::Failure;
use futures::future::BoxFuture;
use serde::Serialize;
use std::collections::BTreeSet;

/// A plan on a cluster that is observed.
pub struct PlanRun {
    observer: Observer,
    context: EditContext,
    plan: Box<dyn Plan>,
    runner: Runner,
    /// Whether the last step has sent requests.
    has_run: bool,
    warned: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepState {
    Planned,
    Done,
    LeftOut,
    Failed,
}

#[derive(Clone, Debug, Serialize)]
pub struct StepReport {
    pub title: String,
    pub state: StepState,
    /// Its effect on clients before it has run, and its result afterwards.
    pub text: String,
    /// The commands that do the same.
    pub commands: Vec<String>,
    /// Whether it waits for the user to run them.
    #[serde(skip)]
    pub needs_user: bool,
}

/// Whoever runs a plan: a command line, a drill, or the supervisor of a local cluster.
pub trait Operator: Send {
    /// Whether these risks are accepted in advance.
    fn accepts(&mut self, plan: &PlanRun, risks: &[Risk]) -> bool;

    /// Prompts for them otherwise.
    fn confirms(&mut self, _risks: &[Risk]) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }

    /// Whether an optional step that is blocked is left out.
    fn is_forced(&self) -> bool {
        false
    }

    /// What a step does now, and whether it waits for the user's commands.
    fn progress(&mut self, _text: &str, _is_users_turn: bool) {}

    /// A warning of the preflight.
    fn warn(&mut self, _text: &str) {}
}

fn situation<'a>(observer: &'a Observer, title: &'a str) -> Situation<'a> {
    let with_certificate = observer.pool.credentials().with_certificate;
    Situation {
        title,
        cluster: &observer.cluster,
        now: observer.now(),
        write_refusal: None,
        with_certificate,
    }
}

impl PlanRun {
    /// Makes the plan, or takes up one that the observed cluster has saved. `argument` replaces the plan's
    /// own choice.
    pub async fn new(
        mut observer: Observer,
        mut context: EditContext,
        kind: &PlanKind,
        argument: Option<Argument>,
    ) -> Result<Self, PlanError> {
        // Two plans of one session exclude each other, too.
        context.means.lock = Default::default();
        observer.take_sites();
        let seen = situation(&observer, &context.cluster);
        let mut plan = kind.build(&seen);
        // Without the answer, the plan has its defaults.
        if let Some(request) = plan.survey()
            && let Ok(answer) = context.clone().maintain(request).await
        {
            plan.surveyed(&seen, answer);
        }
        argument.map(|it| plan.set(&seen, it)).transpose()?;
        let runner = Runner::unattended(&*plan, &seen);
        Ok(Self { observer, context, plan, runner, has_run: false, warned: BTreeSet::new() })
    }

    /// Surveys the cluster, and makes the plan. One that was interrupted goes on, unless `is_anew`.
    pub async fn open(
        mut observer: Observer,
        context: EditContext,
        kind: &PlanKind,
        argument: Option<Argument>,
        is_anew: bool,
    ) -> Result<Self, PlanError> {
        observer.cluster.saved_plans =
            context.saved_plans().into_iter().filter(|_| !is_anew).collect();
        observer.survey().await;
        if let Some(failure) = kind.obstacle(&observer.cluster) {
            return Err(PlanError::Unreachable {
                cluster: context.cluster,
                failure: failure.clone(),
            });
        }
        let context = EditContext { pool: observer.pool.clone(), ..context };
        Self::new(observer, context, kind, argument).await
    }

    pub fn title(&self) -> String {
        self.plan.title(&situation(&self.observer, &self.context.cluster))
    }

    /// The step that runs next.
    pub fn next(&self) -> Option<usize> {
        self.runner.next().filter(|at| self.runner.rows[*at].state == State::Waiting)
    }

    pub fn is_needless(&self) -> bool {
        self.plan.is_needless(&situation(&self.observer, &self.context.cluster))
    }

    pub fn is_resumed(&self) -> bool {
        self.runner.is_resumed
    }

    pub fn findings(&self) -> &[Finding] {
        self.runner.findings()
    }

    /// `None` unless a step has failed.
    pub fn way_on(&self) -> Option<WayOn> {
        self.runner.way_on(&*self.plan)
    }

    /// The step that has failed, or else the first one that was left out.
    pub fn shortfall(&self) -> Option<StepReport> {
        let steps = self.steps();
        [StepState::Failed, StepState::LeftOut]
            .iter()
            .find_map(|state| steps.iter().find(|it| it.state == *state))
            .cloned()
    }

    /// Saves the progress. Without that, the plan goes on nevertheless.
    fn save(&mut self) {
        let seen = situation(&self.observer, &self.context.cluster);
        if let Some(plan) = self.runner.unsaved(&*self.plan, &seen) {
            let _ = self.context.save_plan(plan.clone());
            self.observer.cluster.keep_plan(plan);
        }
    }

    /// What the plan knows of the cluster now.
    pub fn facts(&self) -> Vec<String> {
        let facts = self.plan.facts(&situation(&self.observer, &self.context.cluster));
        facts.into_iter().map(|(_, text)| text).collect()
    }

    /// How things stand after the steps.
    pub fn result(&self) -> Vec<String> {
        self.plan.result(&situation(&self.observer, &self.context.cluster))
    }

    pub fn steps(&self) -> Vec<StepReport> {
        let seen = situation(&self.observer, &self.context.cluster);
        let report = |(index, row): (usize, &crate::plans::Row)| {
            let (state, text) = match (row.state.clone(), row.step.check(&seen)) {
                (State::Done(text), _) => (StepState::Done, text),
                (State::Skipped(text), _) => (StepState::LeftOut, text),
                (State::Failed(text), _) => (StepState::Failed, text),
                (_, Check::Ready(effect)) => (StepState::Planned, effect.sentence),
                (_, Check::Blocked(_))
                    if Some(index) > self.runner.next() && !row.step.is_optional() =>
                {
                    (StepState::Planned, "after the steps before it".to_owned())
                }
                (_, Check::Done(text) | Check::Blocked(text) | Check::LeftOut(text)) => {
                    (StepState::Planned, text)
                }
            };
            StepReport {
                title: row.step.title(&seen),
                state,
                text,
                commands: row.commands(&seen),
                needs_user: row.step.needs_user(&seen)
                    && matches!(row.step.check(&seen), Check::Ready(_)),
            }
        };
        self.runner.rows.iter().enumerate().map(report).collect()
    }

    /// Runs the checks of all steps, and changes nothing.
    pub async fn dry_run(&mut self, operator: &mut dyn Operator) {
        for index in self.runner.dry_run() {
            self.attempt(index, operator).await;
            if !self.runner.take_result(&situation(&self.observer, &self.context.cluster), index) {
                return;
            }
        }
        let mut orders = Vec::new();
        self.runner.rehearse(&situation(&self.observer, &self.context.cluster), &mut orders);
        self.drive(orders, operator).await;
    }

    /// Runs all steps, and releases the lock.
    pub async fn run(&mut self, operator: &mut dyn Operator) {
        while self.run_step(operator).await.is_some() {}
        self.close().await;
    }

    /// Releases the lock, also in the middle of a step, and remembers what the plan has made of the cluster.
    pub async fn close(&mut self) {
        self.runner.halt(State::Waiting);
        self.unlock().await;
        let is_recovered = matches!(self.plan.choices(), Some(Choices::Recover(it)) if it.has_begun && self.observer.pool.cluster_id() != it.cluster);
        self.context.remember(&self.observer.cluster, is_recovered);
    }

    async fn unlock(&mut self) {
        if let Some(request) = self.runner.unlock() {
            // It cannot fail: what is not released expires.
            let _ = self.context.clone().maintain(request).await;
        }
    }

    /// Runs the next step, and returns its number; `None` after the last one or a failed one.
    pub async fn run_step(&mut self, operator: &mut dyn Operator) -> Option<usize> {
        let index = self.next()?;
        // It decides by what the step before it has changed.
        if std::mem::take(&mut self.has_run) {
            self.observer.follow(vec![Polling::Now]);
            self.observer.round().await;
        }
        let seen = situation(&self.observer, &self.context.cluster);
        let row = &mut self.runner.rows[index];
        if let (true, Check::Blocked(why)) = (row.step.is_optional(), row.step.check(&seen)) {
            row.state = match operator.is_forced() {
                true => State::Skipped(format!("left out: {why}")),
                false => State::Failed(format!("{why}; --force skips it")),
            };
            return Some(index);
        }
        while let Some(risks) = self.attempt(index, operator).await {
            if !operator.accepts(self, &risks) {
                self.unlock().await;
                if !operator.confirms(&risks).await {
                    let texts: Vec<&str> = risks.iter().map(|it| it.text.as_str()).collect();
                    self.runner.rows[index].state =
                        State::Failed(format!("{}; --force accepts that", texts.join("; ")));
                    break;
                }
                // The first round may have begun before the prompt.
                self.observer.round().await;
                self.observer.round().await;
            }
            self.runner.accept(&risks);
        }
        Some(index)
    }

    /// Runs a step until it ends, or returns the risks that it waits for.
    async fn attempt(&mut self, index: usize, operator: &mut dyn Operator) -> Option<Vec<Risk>> {
        let mut orders = Vec::new();
        // The state of the step has the reason.
        let _ = self.runner.start(
            &situation(&self.observer, &self.context.cluster),
            &mut orders,
            index,
            false,
        );
        self.has_run = self.runner.running().is_some();
        self.drive(orders, operator).await
    }

    async fn drive(
        &mut self,
        mut orders: Vec<Order>,
        operator: &mut dyn Operator,
    ) -> Option<Vec<Risk>> {
        let mut asked: BoxFuture<'static, Result<Answer, Failure>> =
            Box::pin(std::future::pending());
        loop {
            self.save();
            for finding in self.runner.findings().iter().filter(|it| it.status == Status::Warning) {
                if self.warned.insert(finding.text.clone()) {
                    operator.warn(&finding.text);
                }
            }
            for order in std::mem::take(&mut orders) {
                match order {
                    Order::Ask(request) => asked = Box::pin(self.context.clone().maintain(request)),
                    Order::Confirm { risks, .. } => return Some(risks),
                    Order::PollNow | Order::Halted(_) => {}
                }
            }
            let (row, seen) = (
                &self.runner.rows[self.runner.running()?],
                situation(&self.observer, &self.context.cluster),
            );
            if let State::Running(_, text) = &row.state {
                operator.progress(
                    &format!("{}: {text}", row.step.title(&seen)),
                    self.runner.is_users_turn(&seen),
                );
            }
            let answer = tokio::select! {
                answer = &mut asked => Some(answer),
                () = self.observer.round() => None,
            };
            self.observer.take_sites();
            let seen = situation(&self.observer, &self.context.cluster);
            match (answer, &self.observer.gone) {
                (_, Some(why)) => self.runner.halt(State::Failed(why.clone())),
                (Some(answer), None) => {
                    asked = Box::pin(std::future::pending());
                    self.runner.answered(&seen, &mut orders, answer);
                }
                (None, None) => self.runner.polled(&seen, &mut orders),
            }
        }
    }
}
