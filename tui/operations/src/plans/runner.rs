//! Runs the steps of a plan, one after the other.
//!
//! Pure: events go in, orders come out. The condition of a step is checked right before it
//! starts. One that cannot be undone is confirmed first, and any other that would stop writes is started
//! by its own key only.

use super::step::{Check, Context, Event, Next, Plan, Step};
use crate::cluster::quorum::Severity;
use crate::cluster::saved_plan::{Ending, SavedPlan};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::Situation;
use crate::time::Now;
use client::Failure;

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
    /// This step starts when the user has accepted its warning; with `all`, those after it as well.
    Confirm {
        index: usize,
        all: bool,
        warning: String,
    },
    /// The next step has not started, for this reason.
    Halted(String),
}

#[derive(Debug)]
pub struct Row {
    pub step: Box<dyn Step>,
    pub state: State,
    /// Whether the user has accepted its warning.
    pub is_confirmed: bool,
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
}

#[derive(Debug, Default)]
pub struct Runner {
    pub rows: Vec<Row>,
    run: Option<Run>,
}

impl Runner {
    pub fn new(steps: Vec<Box<dyn Step>>) -> Self {
        let rows = steps
            .into_iter()
            .map(|step| Row {
                step,
                state: State::Waiting,
                is_confirmed: false,
                began_with: Vec::new(),
            })
            .collect();
        Self { rows, run: None }
    }

    /// The steps of a plan. Those that an earlier session has ended stay so, unless they are to be repeated.
    pub fn of(plan: &dyn Plan, seen: &Situation<'_>) -> Self {
        let mut runner = Self::new(plan.steps(seen));
        let saved =
            seen.cluster.saved_plans.iter().find(|it| Some(&it.choices) == plan.choices().as_ref());
        for (row, ending) in runner.rows.iter_mut().zip(saved.iter().flat_map(|saved| &saved.steps))
        {
            row.state = match ending.clone().filter(|_| !row.step.is_repeated()) {
                Some(Ending::Done(text)) => State::Done(text),
                Some(Ending::LeftOut(text)) => State::Skipped(text),
                None => State::Waiting,
            };
        }
        runner
    }

    /// What is to be saved before the next request; `None` if it is saved, or nothing has been changed.
    pub fn unsaved(&self, plan: &dyn Plan, seen: &Situation<'_>) -> Option<SavedPlan> {
        let choices = plan.choices()?;
        let ending = |row: &Row| match row.state.clone() {
            State::Done(text) => Some(Ending::Done(text)),
            State::Skipped(text) => Some(Ending::LeftOut(text)),
            _ => None,
        };
        let steps: Vec<Option<Ending>> = self.rows.iter().map(ending).collect();
        let is_news = match seen.cluster.saved_plans.iter().find(|it| it.choices.is_like(&choices))
        {
            Some(saved) => saved.choices != choices || saved.steps != steps,
            None => steps.contains(&None) && choices.is_kept(),
        };
        let has_begun =
            self.rows.iter().any(|row| row.state != State::Waiting && row.step.writes());
        (is_news && has_begun).then(|| SavedPlan {
            title: plan.title(seen),
            unix_ms: seen.now.unix_ms,
            choices,
            steps,
        })
    }

    pub fn running(&self) -> Option<usize> {
        self.run.as_ref().map(|run| run.index)
    }

    /// Whether it stops after the step that runs.
    pub fn is_stopping(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.stopping)
    }

    /// The first step that is still to be done.
    pub fn next(&self) -> Option<usize> {
        self.rows.iter().position(|row| !matches!(row.state, State::Done(_) | State::Skipped(_)))
    }

    /// Whether some steps are done and others are not.
    pub fn is_unfinished(&self) -> bool {
        self.next().is_some() && self.rows.iter().any(|row| row.state != State::Waiting)
    }

    /// Starts one step, and with `all` those after it. The error says why it cannot start.
    pub fn start(
        &mut self,
        seen: &Situation<'_>,
        out: &mut Vec<Order>,
        index: usize,
        all: bool,
    ) -> Result<(), String> {
        let Some(row) = self.rows.get_mut(index).filter(|_| self.run.is_none()) else {
            return Ok(());
        };
        if let Some(refusal) = seen.write_refusal.filter(|_| row.step.writes()) {
            return Err(refusal.to_owned());
        }
        row.state = match row.step.check(seen) {
            Check::Blocked(mut why) => {
                why.extend(row.step.is_optional().then_some("; s leaves it out"));
                row.state = State::Failed(why.clone());
                return Err(why);
            }
            Check::Done(why) => State::Done(why),
            Check::LeftOut(why) => State::Skipped(why),
            Check::Ready(_) => {
                if let Some(warning) = row.step.warning(seen).filter(|_| !row.is_confirmed) {
                    out.push(Order::Confirm { index, all, warning });
                    return Ok(());
                }
                row.began_with = row.step.etcdctl(seen);
                row.state = State::Running(seen.now, String::new());
                self.run = Some(Run { index, awaiting: false, all, stopping: false });
                self.event(seen, out, Event::Started);
                return Ok(());
            }
        };
        if all {
            return self.go_on(seen, out, index + 1);
        }
        Ok(())
    }

    /// Starts all steps that are left, one after the other. One that would stop writes needs a key of
    /// its own. The error says why the next one cannot start.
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
        let is_left = |row: &Row| matches!(row.state, State::Waiting | State::Failed(_));
        let next = (index..self.rows.len()).find(|index| is_left(&self.rows[*index]));
        let Some(next) = next else { return Ok(()) };
        match self.rows[next].step.check(seen) {
            Check::Ready(effect)
                if effect.severity >= Severity::Outage
                    && self.rows[next].step.warning(seen).is_none() =>
            {
                Err(format!("enter runs step {}: {}", next + 1, effect.sentence))
            }
            _ => self.start(seen, out, next, true),
        }
    }

    /// Ends after the step that runs. Asked again, it does not wait for that step any longer.
    pub fn stop(&mut self) {
        let Some(run) = &mut self.run else { return };
        run.all = false;
        if std::mem::replace(&mut run.stopping, true) {
            let index = run.index;
            let text = "not waited for: it may still be carried out".to_owned();
            self.rows[index].state = State::Failed(text);
            self.run = None;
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
        let Some(run) = &mut self.run else { return };
        let row = &mut self.rows[run.index];
        let State::Running(since, progress) = &mut row.state else { return };
        let running_ms = seen.now.since(*since);
        let context = Context { seen, running_ms, awaiting: run.awaiting };
        match row.step.next(&context, event) {
            Next::Ask(request, text) => {
                out.push(Order::Ask(request));
                run.awaiting = true;
                *progress = text;
            }
            Next::Wait(text) => *progress = text,
            Next::Failed(why) => {
                row.state = State::Failed(why);
                self.run = None;
                out.push(Order::PollNow);
            }
            Next::Done(result) => self.end(seen, out, State::Done(result)),
            Next::LeftOut(why) => self.end(seen, out, State::Skipped(why)),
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
