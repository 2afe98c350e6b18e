//! Carries out the orders of a plan's [`Driver`] without a screen.
//!
//! Invariant: it decides nothing, and carries out the orders in their order.

use crate::assessment::{self, Fault};
use crate::cluster::risk::Risk;
use crate::cluster::{Cluster, Polling};
use crate::maintenance::Answer;
use crate::observer::Observer;
use crate::plans::{
    Argument, Check, Consent, Driver, Finding, Mode, Order, PlanError, PlanKind, Situation, State,
    Status, WayOn,
};
use crate::session::ClusterSession;
use client::Failure;
use futures::future::BoxFuture;
use serde::Serialize;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The round under way has asked too early, and a response may arrive after its round has ended.
const ALARM_ROUNDS: usize = 3;
const ALARMS_WITHIN: Duration = Duration::from_secs(5);

/// A plan on a cluster that is observed.
pub struct PlanRun {
    observer: Observer,
    context: ClusterSession,
    driver: Driver,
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
    pub id: String,
    pub title: String,
    /// The title for people, which may change.
    pub label: String,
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
    /// The risks that are accepted in advance.
    fn consent(&self) -> Consent {
        Consent::None
    }

    /// Shows what the plan knows, before these risks are taken or prompted for.
    fn explain(&mut self, _plan: &PlanRun, _risks: &[Risk]) {}

    /// Prompts for risks that are not accepted in advance.
    fn confirms(&mut self, _risks: &[Risk]) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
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
        mut context: ClusterSession,
        kind: &PlanKind,
        argument: Option<Argument>,
    ) -> Result<Self, PlanError> {
        // Two plans of one session exclude each other, too.
        context.means.lock = Default::default();
        observer.take_sites();
        let seen = situation(&observer, &context.cluster);
        let mut driver = Driver::new(kind.build(&seen), &seen, Mode::Command);
        // Without the answer, the plan has its defaults.
        if let Some(request) = driver.plan().survey()
            && let Ok(answer) = context.clone().maintain(request).await
        {
            observer.take_sites();
            driver.surveyed(&situation(&observer, &context.cluster), answer);
        }
        if let Some(argument) = argument {
            driver.set(&situation(&observer, &context.cluster), argument)?;
        }
        Ok(Self { observer, context, driver, warned: BTreeSet::new() })
    }

    /// Surveys the cluster, and makes the plan. One that was interrupted goes on, unless `is_anew`.
    pub async fn open(
        mut observer: Observer,
        context: ClusterSession,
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
        let context = ClusterSession { pool: observer.pool.clone(), ..context };
        Self::new(observer, context, kind, argument).await
    }

    pub fn title(&self) -> String {
        self.driver.plan().title(&situation(&self.observer, &self.context.cluster))
    }

    /// The step that runs next.
    pub fn next(&self) -> Option<usize> {
        self.driver.next()
    }

    pub fn is_needless(&self) -> bool {
        self.driver.plan().is_needless(&situation(&self.observer, &self.context.cluster))
    }

    pub fn is_resumed(&self) -> bool {
        self.driver.runner().is_resumed
    }

    pub fn findings(&self) -> &[Finding] {
        self.driver.runner().findings()
    }

    /// `None` unless a step has failed.
    pub fn way_on(&self) -> Option<WayOn> {
        self.driver.way_on()
    }

    /// The step that has failed, or else the first one that was left out.
    pub fn shortfall(&self) -> Option<StepReport> {
        let steps = self.steps();
        [StepState::Failed, StepState::LeftOut]
            .iter()
            .find_map(|state| steps.iter().find(|it| it.state == *state))
            .cloned()
    }

    pub fn cluster(&self) -> &Cluster {
        &self.observer.cluster
    }

    /// The faults of the cluster as it is now.
    pub async fn diagnose(&self) -> Vec<Fault> {
        assessment::quick_look(&self.context, self.cluster()).await.faults
    }

    /// What the plan knows of the cluster now.
    pub fn facts(&self) -> Vec<String> {
        let facts = self.driver.plan().facts(&situation(&self.observer, &self.context.cluster));
        facts.into_iter().map(|(_, text)| text).collect()
    }

    /// How things stand after the steps.
    pub fn result(&self) -> Vec<String> {
        self.driver.plan().result(&situation(&self.observer, &self.context.cluster))
    }

    pub fn json_fields(&self) -> Vec<(&'static str, serde_json::Value)> {
        self.driver.plan().json_fields()
    }

    pub fn steps(&self) -> Vec<StepReport> {
        let seen = situation(&self.observer, &self.context.cluster);
        let report = |(index, row): (usize, &crate::plans::Row)| {
            let (state, text) =
                match (row.state.clone(), self.driver.runner().outlook(index, &seen)) {
                    (State::Done(text), _) => (StepState::Done, text),
                    (State::Skipped(text), _) => (StepState::LeftOut, text),
                    (State::Failed(text), _) => (StepState::Failed, text),
                    (_, Check::Ready(effect)) => (StepState::Planned, effect.sentence),
                    (_, Check::Done(text) | Check::Blocked(text) | Check::LeftOut(text)) => {
                        (StepState::Planned, text)
                    }
                };
            StepReport {
                id: row.step.id().to_string(),
                title: row.step.title(&seen),
                label: row.step.label(&seen),
                state,
                text,
                commands: row.commands(&seen),
                needs_user: row.step.needs_user(&seen)
                    && matches!(row.step.check(&seen), Check::Ready(_)),
            }
        };
        self.driver.runner().rows.iter().enumerate().map(report).collect()
    }

    /// Runs the checks of all steps, and changes nothing.
    pub async fn dry_run(&mut self, operator: &mut dyn Operator) {
        let orders = self.driver.dry_run(&situation(&self.observer, &self.context.cluster));
        self.carry_out(orders, operator).await;
    }

    /// Runs all steps, and releases the lock.
    pub async fn run(&mut self, operator: &mut dyn Operator) {
        while self.run_step(operator).await.is_some() {}
        self.close().await;
    }

    /// Releases the lock, also in the middle of a step, and remembers what the plan has made of the cluster.
    pub async fn close(&mut self) {
        if self.driver.close() {
            self.unlock().await;
        }
        self.clean_up().await;
        let is_recovered = self.driver.has_founded(self.observer.pool.cluster_id());
        self.context.remember(&self.observer.cluster, is_recovered);
    }

    /// A dry run starts utility pods, too. A failure becomes a warning among the findings.
    pub async fn clean_up(&mut self) {
        if let Some(request) = self.driver.clean_up()
            && let Err(failure) = self.context.clone().maintain(request).await
        {
            self.driver.not_cleaned_up(&failure);
        }
    }

    async fn unlock(&mut self) {
        self.context.means.lock.release(&self.context.pool).await;
    }

    /// Runs the next step, and returns its number; `None` after the last one or a failed one.
    pub async fn run_step(&mut self, operator: &mut dyn Operator) -> Option<usize> {
        let index = self.next()?;
        self.driver.consent = operator.consent();
        let orders =
            self.driver.start(&situation(&self.observer, &self.context.cluster), index, false);
        self.carry_out(orders, operator).await;
        if self.next().is_none() && self.way_on().is_none() {
            self.poll_alarms_again().await;
        }
        Some(index)
    }

    /// The last step may have cleared an alarm since the last poll, and the result must not name that.
    async fn poll_alarms_again(&mut self) {
        let polls = async {
            for _ in 0..ALARM_ROUNDS {
                if self.observer.cluster.alarms.is_empty() {
                    break;
                }
                self.observer.follow(vec![Polling::Now]);
                self.observer.round().await;
            }
        };
        let _ = tokio::time::timeout(ALARMS_WITHIN, polls).await;
    }

    /// Carries out orders, and passes answers and polls to the driver, until that is idle.
    async fn carry_out(&mut self, orders: Vec<Order>, operator: &mut dyn Operator) {
        let mut asked: BoxFuture<'static, Result<Answer, Failure>> =
            Box::pin(std::future::pending());
        let mut orders = VecDeque::from(orders);
        loop {
            self.show_progress(operator);
            match orders.pop_front() {
                Some(Order::Save(plan)) => {
                    self.observer.cluster.keep_plan((*plan).clone());
                    if let Err(cause) = self.context.save_plan(*plan) {
                        self.driver.not_saved(&cause);
                    }
                }
                Some(Order::Ask(request)) => {
                    asked = Box::pin(self.context.clone().maintain(*request))
                }
                Some(Order::Unlock) => self.unlock().await,
                Some(Order::PollNow) => self.observer.follow(vec![Polling::Now]),
                Some(Order::Announce(risks)) => operator.explain(self, &risks),
                Some(Order::Confirm(prompt)) => {
                    operator.explain(self, &prompt.risks);
                    if operator.confirms(&prompt.risks).await {
                        let seen = situation(&self.observer, &self.context.cluster);
                        orders.extend(self.driver.accept(&seen, &prompt));
                    } else {
                        self.driver.decline(&prompt);
                    }
                }
                // The state of the step has the reason.
                Some(Order::Halted(_)) => {}
                None if self.driver.is_busy() => orders.extend(self.next_event(&mut asked).await),
                None => return,
            }
        }
    }

    async fn next_event(
        &mut self,
        asked: &mut BoxFuture<'static, Result<Answer, Failure>>,
    ) -> Vec<Order> {
        let answer = tokio::select! {
            answer = &mut *asked => Some(answer),
            () = self.observer.round() => None,
        };
        if answer.is_some() {
            *asked = Box::pin(std::future::pending());
        }
        self.observer.take_sites();
        let seen = situation(&self.observer, &self.context.cluster);
        match (answer, &self.observer.gone) {
            (_, Some(why)) => self.driver.abort(&seen, why.clone()),
            (Some(answer), None) => self.driver.answered(&seen, answer),
            (None, None) => self.driver.polled(&seen),
        }
    }

    pub fn show_progress(&mut self, operator: &mut dyn Operator) {
        let (runner, seen) =
            (self.driver.runner(), situation(&self.observer, &self.context.cluster));
        for finding in runner.findings().iter().filter(|finding| finding.status == Status::Warning)
        {
            if self.warned.insert(finding.text.clone()) {
                operator.warn(&finding.text);
            }
        }
        if let Some(row) = runner.running().map(|index| &runner.rows[index])
            && let State::Running(_, text) = &row.state
        {
            operator.progress(
                &format!("{}: {text}", row.step.label(&seen)),
                runner.is_users_turn(&seen),
            );
        }
    }
}

/// An operator who accepts no risk and sees no progress.
struct Unattended;

impl Operator for Unattended {}

/// Makes a member the leader, under the lock and the rules of all plans.
pub async fn move_leader(context: ClusterSession, member: u64) -> Result<(), Failure> {
    let (endpoints, credentials) = (context.pool.endpoints(), context.pool.credentials().clone());
    let mut observer = Observer::start(endpoints, credentials, Duration::from_millis(200));
    if let Some(control) = context.means.control.clone() {
        observer.control_by(control, &context.cluster);
    }
    let opened = PlanRun::open(observer, context, &PlanKind::MoveLeader(member), None, true).await;
    let mut plan = opened.map_err(|error| Failure::local(error.to_string()))?;
    plan.run(&mut Unattended).await;
    plan.shortfall().map_or(Ok(()), |step| Err(Failure::local(step.text)))
}
