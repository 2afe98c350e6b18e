//! Runs a plan to its end without a screen.
//!
//! Invariant: no step starts after one has failed, and a step that would stop the writes of a cluster
//! of several members starts only if it is forced.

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
    /// Makes the plan. `setting` replaces the plan's own choice.
    pub async fn new(
        observer: Observer,
        context: EditContext,
        kind: &PlanKind,
        setting: Option<&str>,
    ) -> Result<Self, Failure> {
        let seen = situation(&observer, &context.cluster);
        let mut plan = kind.build(&seen);
        // Without the answer, the plan has its defaults.
        if let Some(request) = plan.survey()
            && let Ok(answer) = context.clone().maintain(request).await
        {
            plan.surveyed(&seen, answer);
        }
        setting.map(|text| plan.set(&seen, text)).transpose().map_err(Failure::local)?;
        let runner = Runner::new(plan.steps(&seen));
        Ok(Self { observer, context, plan, runner })
    }

    /// What the plan knows of the cluster now.
    pub fn facts(&self) -> Vec<String> {
        let facts = self.plan.facts(&situation(&self.observer, &self.context.cluster));
        facts.into_iter().map(|(_, text)| text).collect()
    }

    pub fn steps(&self) -> Vec<StepReport> {
        let seen = situation(&self.observer, &self.context.cluster);
        let report = |row: &crate::plans::Row| {
            let (state, text) = match (row.state.clone(), row.step.check(&seen)) {
                (State::Done(text), _) => (StepState::Done, text),
                (State::Skipped(text), _) => (StepState::LeftOut, text),
                (State::Failed(text), _) => (StepState::Failed, text),
                (_, Check::Ready(effect)) => (StepState::Planned, effect.sentence),
                (_, Check::Done(text) | Check::Blocked(text)) => (StepState::Planned, text),
            };
            StepReport {
                title: row.step.title(&seen),
                state,
                text,
                commands: row.step.etcdctl(&seen),
            }
        };
        self.runner.rows.iter().map(report).collect()
    }

    /// Runs the next step, and returns its number; `None` after the last one or a failed one.
    pub async fn run_step(
        &mut self,
        is_forced: bool,
        mut progress: impl FnMut(&str),
    ) -> Option<usize> {
        let index =
            self.runner.next().filter(|at| self.runner.rows[*at].state == State::Waiting)?;
        let seen = situation(&self.observer, &self.context.cluster);
        let row = &mut self.runner.rows[index];
        let title = row.step.title(&seen);
        if let Check::Ready(effect) = row.step.check(&seen)
            && effect.severity >= Severity::Outage
            && seen.cluster.voters().total > 1
            && !is_forced
        {
            row.state = State::Failed(format!("{}; --force accepts that", effect.sentence));
            return Some(index);
        }
        row.is_confirmed = true;
        let mut orders = Vec::new();
        // The state of the step has the reason.
        let _ = self.runner.start(&seen, &mut orders, index, false);
        let mut asked: BoxFuture<'static, Result<Answer, Failure>> =
            Box::pin(std::future::pending());
        while let State::Running(_, text) = &self.runner.rows[index].state {
            progress(&format!("{title}: {text}"));
            for order in std::mem::take(&mut orders) {
                if let Order::Ask(request) = order {
                    asked = Box::pin(self.context.clone().maintain(request));
                }
            }
            let answer = tokio::select! {
                answer = &mut asked => Some(answer),
                () = self.observer.round() => None,
            };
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
        // The next step decides by what this one has changed.
        self.observer.follow(vec![Polling::Now]);
        self.observer.round().await;
        Some(index)
    }
}
