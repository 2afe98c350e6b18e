//! Runs a plan to its end without a screen.
//!
//! Invariant: no step starts after one has failed, and a step that would stop the writes of a cluster
//! of several members starts only if the user accepts that.

use crate::cluster::Polling;
use crate::cluster::quorum::Severity;
use crate::edits::EditContext;
use crate::maintenance::Answer;
use crate::observer::Observer;
use crate::plans::{Check, Order, Plan, PlanKind, Runner, Situation, State};
use client::Failure;
use futures::future::BoxFuture;
use serde::Serialize;

/// A plan on a cluster that is observed.
pub struct PlanRun {
    observer: Observer,
    context: EditContext,
    plan: Box<dyn Plan>,
    runner: Runner,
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
    /// Makes the plan, or takes up one that the observed cluster has saved. `setting` replaces the plan's
    /// own choice.
    pub async fn new(
        mut observer: Observer,
        context: EditContext,
        kind: &PlanKind,
        setting: Option<&str>,
    ) -> Result<Self, Failure> {
        observer.take_sites();
        let seen = situation(&observer, &context.cluster);
        let mut plan = kind.build(&seen);
        // Without the answer, the plan has its defaults.
        if let Some(request) = plan.survey()
            && let Ok(answer) = context.clone().maintain(request).await
        {
            plan.surveyed(&seen, answer);
        }
        setting.map(|text| plan.set(&seen, text)).transpose().map_err(Failure::local)?;
        let runner = Runner::of(&*plan, &seen);
        Ok(Self { observer, context, plan, runner })
    }

    /// Surveys the cluster, and makes the plan. One that was interrupted goes on, unless `is_anew`.
    pub async fn open(
        mut observer: Observer,
        context: EditContext,
        kind: &PlanKind,
        setting: Option<&str>,
        is_anew: bool,
    ) -> Result<Self, Failure> {
        observer.cluster.saved_plans =
            context.saved_plans().into_iter().filter(|_| !is_anew).collect();
        observer.survey().await;
        if let Some(failure) = observer.cluster.unreachable().filter(|_| *kind != PlanKind::Recover)
        {
            return Err(Failure::new(
                failure.kind,
                format!("cannot reach {}: {failure}", context.cluster),
            ));
        }
        let context = EditContext { pool: observer.pool.clone(), ..context };
        Self::new(observer, context, kind, setting).await
    }

    pub fn title(&self) -> String {
        self.plan.title(&situation(&self.observer, &self.context.cluster))
    }

    /// The step that runs next.
    pub fn next(&self) -> Option<usize> {
        self.runner.next().filter(|at| self.runner.rows[*at].state == State::Waiting)
    }

    /// What the user has to accept before the next step: that writes stop.
    pub fn outage(&self) -> Option<String> {
        let seen = situation(&self.observer, &self.context.cluster);
        let step = &self.runner.rows[self.next()?].step;
        let Check::Ready(effect) = step.check(&seen) else { return None };
        let said =
            step.warning(&seen).or((seen.cluster.voters().total > 1).then_some(effect.sentence));
        said.filter(|_| effect.severity >= Severity::Outage)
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

    /// Runs the next step, and returns its number; `None` after the last one or a failed one.
    /// `progress` hears what it does, and whether it waits for the user's commands.
    pub async fn run_step(
        &mut self,
        is_forced: bool,
        mut progress: impl FnMut(&str, bool),
    ) -> Option<usize> {
        let index = self.next()?;
        if let Some(outage) = self.outage().filter(|_| !is_forced) {
            let why = format!("{}; --force accepts that", outage.trim_end_matches('.'));
            self.runner.rows[index].state = State::Failed(why);
            return Some(index);
        }
        let seen = situation(&self.observer, &self.context.cluster);
        let row = &mut self.runner.rows[index];
        if let (true, Check::Blocked(why)) = (row.step.is_optional(), row.step.check(&seen)) {
            row.state = match is_forced {
                true => State::Skipped(format!("left out: {why}")),
                false => State::Failed(format!("{why}; --force leaves it out")),
            };
            return Some(index);
        }
        let title = row.step.title(&seen);
        row.is_confirmed = true;
        let mut orders = Vec::new();
        // The state of the step has the reason.
        let _ = self.runner.start(&seen, &mut orders, index, false);
        let has_run = self.runner.running().is_some();
        let mut asked: BoxFuture<'static, Result<Answer, Failure>> =
            Box::pin(std::future::pending());
        while let State::Running(_, text) = &self.runner.rows[index].state {
            let seen = situation(&self.observer, &self.context.cluster);
            progress(
                &format!("{title}: {text}"),
                self.runner.rows[index].step.is_users_turn(&seen),
            );
            self.save();
            for order in std::mem::take(&mut orders) {
                if let Order::Ask(request) = order {
                    asked = Box::pin(self.context.clone().maintain(request));
                }
            }
            let answer = tokio::select! {
                answer = &mut asked => Some(answer),
                () = self.observer.round() => None,
            };
            self.observer.take_sites();
            let seen = situation(&self.observer, &self.context.cluster);
            match (answer, &self.observer.gone) {
                (_, Some(why)) => self.runner.rows[index].state = State::Failed(why.clone()),
                (Some(answer), None) => {
                    asked = Box::pin(std::future::pending());
                    self.runner.answered(&seen, &mut orders, answer);
                }
                (None, None) => self.runner.polled(&seen, &mut orders),
            }
        }
        self.save();
        // The next step decides by what this one has changed.
        if has_run {
            self.observer.follow(vec![Polling::Now]);
            self.observer.round().await;
        }
        Some(index)
    }
}
