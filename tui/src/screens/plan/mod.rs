//! The page of a plan: an operation of several steps, each with its effect on clients said first.

#[cfg(test)]
pub mod member_tests;
#[cfg(test)]
mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use client::Failure;
use operations::cluster::quorum::Severity;
use operations::cluster::risk::{Risk, RiskKind};
use operations::maintenance::Answer;
use operations::plans::{MemberPlan, Order, Plan, PlanKind, Row, Runner, Situation, State};
use operations::time::Now;

/// How long a step must have been shown, without a key, before a key starts it. Keys that were typed
/// ahead start nothing.
const QUIET_MS: u64 = 200;

#[derive(Debug, Default)]
pub struct PlanScreen {
    open: Option<OpenPlan>,
}

#[derive(Debug)]
struct OpenPlan {
    kind: PlanKind,
    plan: Box<dyn Plan>,
    runner: Runner,
    /// Whether the user has changed its setting.
    is_set: bool,
    list: List,

    /// The request for what the plan needs to know.
    surveying: Option<RequestId>,
    /// The latest request of a step.
    asked: Option<RequestId>,
    /// The step that ran at the last message.
    ran: Option<usize>,
    /// The step that a key would start, and since when that has been so.
    offered: (Option<usize>, Now),
}

impl PlanScreen {
    pub fn is_running(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.runner.running().is_some())
    }

    /// All requests end when the session turns to a new cluster.
    pub fn lose_request(&mut self, shared: &Shared, out: &mut Outbox) {
        let lost = Err(Failure::new(client::FailureKind::Busy, "switching to the new cluster"));
        if let Some(open) = &mut self.open {
            open.drive(shared, out, |runner, seen, orders| runner.answered(seen, orders, lost));
        }
    }

    /// Starts a step whose risks the user has accepted.
    pub fn confirm(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        index: usize,
        all: bool,
        risks: &[Risk],
    ) {
        let Some(open) = &mut self.open else { return };
        open.runner.accept(risks);
        if let Err(why) =
            open.drive(shared, out, |runner, seen, orders| runner.start(seen, orders, index, all))
        {
            out.notify(Tone::Warn, why);
        }
    }

    /// Opens a plan. One that was left before its end continues, and one that runs is not replaced.
    pub fn open(&mut self, shared: &Shared, out: &mut Outbox, kind: PlanKind) {
        if let Some(open) = &self.open {
            if open.runner.running().is_some() && open.kind != kind {
                let title = open.plan.title(&shared.situation());
                let text = format!("this plan is still running, esc stops it: {title}");
                return out.notify(Tone::Warn, text);
            }
            if open.kind == kind && open.runner.is_unfinished() {
                return;
            }
        }
        let plan = kind.build(&shared.situation());
        let surveying = plan.survey().map(|request| {
            let id = out.next_id();
            out.send(Effect::Maintain(id, request));
            id
        });
        let is_open = |(_, value): (&str, String)| value.is_empty();
        if !shared.session.read_only && plan.setting(&shared.situation()).is_some_and(is_open) {
            // Nothing can be done before it is chosen.
            out.run(Command::Act(Action::Edit));
        }
        let runner = Runner::of(&*plan, &shared.situation());
        let offered = (None, shared.now);
        let mut list = List::default();
        list.cursor = runner.next().unwrap_or(0);
        self.open = Some(OpenPlan {
            kind,
            plan,
            runner,
            is_set: false,
            list,
            ran: None,
            offered,
            surveying,
            asked: None,
        });
    }
}

impl OpenPlan {
    /// The step that `enter` starts.
    fn target(&self) -> Option<usize> {
        if self.runner.running().is_some() {
            return None;
        }
        let is_open = |row: &Row| !matches!(row.state, State::Done(_));
        match self.plan.is_any_order() {
            true => {
                Some(self.list.cursor).filter(|at| self.runner.rows.get(*at).is_some_and(is_open))
            }
            false => self.runner.next(),
        }
    }

    /// Lets the runner act, and carries out its orders.
    fn drive<T>(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        act: impl FnOnce(&mut Runner, &Situation<'_>, &mut Vec<Order>) -> T,
    ) -> T {
        let mut orders = Vec::new();
        let outcome = act(&mut self.runner, &shared.situation(), &mut orders);
        if let Some(progress) = self.runner.unsaved(&*self.plan, &shared.situation()) {
            out.send(Effect::SavePlan(Box::new(progress)));
        }
        for order in orders {
            match order {
                Order::Ask(request) => {
                    let id = *self.asked.insert(out.next_id());
                    out.send(Effect::Maintain(id, request));
                }
                Order::Confirm { index, all, risks } => {
                    let title = self.runner.rows[index].step.title(&shared.situation());
                    let mut lines: Vec<String> = risks
                        .iter()
                        .map(|it| text::capitalized(&format!("{}.", it.text)))
                        .collect();
                    let is_final =
                        risks.iter().any(|it| !matches!(it.kind, RiskKind::Outage { .. }));
                    lines.extend(is_final.then(|| "This cannot be undone.".to_owned()));
                    let question = Question {
                        title: format!("{}?", text::capitalized(&title)),
                        lines,
                        severity: Severity::Narrow,
                    };
                    let start = Command::ConfirmStep { index, all, risks };
                    out.run(Command::Ask(Confirm::cancel_or(
                        Subject::Fixed(question),
                        String::new(),
                        start,
                    )));
                }
                Order::PollNow => out.send(Effect::PollNow),
                Order::Halted(why) => out.notify(Tone::Warn, why),
            }
        }
        if let Some(request) = self.runner.unlock() {
            let id = out.next_id();
            out.send(Effect::Maintain(id, request));
        }
        outcome
    }

    /// Whether a key may start a step now.
    fn accepts(&mut self, now: Now) -> bool {
        let quiet = now.since(self.offered.1) >= QUIET_MS;
        if !quiet {
            self.offered.1 = now;
        }
        quiet && self.runner.running().is_none()
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        if matches!(action, Action::RunStep | Action::RunAll) {
            self.runner.rewind();
        }
        let started = match action {
            Action::RunStep | Action::RunAll if !self.accepts(shared.now) => Ok(()),

            Action::RunStep => match self.target() {
                Some(index) => self.drive(shared, out, |runner, seen, orders| {
                    runner.start(seen, orders, index, false)
                }),
                None => Ok(()),
            },
            Action::RunAll => self.drive(shared, out, Runner::start_all),
            Action::Skip => {
                if let Some(index) = self.target() {
                    self.runner.skip(index);
                    self.list.cursor = self.runner.next().unwrap_or(index);
                }
                Ok(())
            }
            Action::Back if self.runner.running().is_some() => {
                self.drive(shared, out, |runner, _, _| runner.stop());
                Ok(())
            }
            Action::Back => {
                out.run(Command::Return);
                Ok(())
            }
            Action::CopyCommand => {
                self.copy_command(shared, out);
                Ok(())
            }
            Action::Edit => {
                self.ask_for_setting(shared, out);
                Ok(())
            }
            _ => {
                self.list.act(action, self.runner.rows.len(), 5);
                Ok(())
            }
        };
        if let Err(why) = started {
            out.notify(Tone::Warn, why);
        }
    }

    fn copy_command(&self, shared: &Shared, out: &mut Outbox) {
        let row = self.runner.rows.get(self.list.cursor);
        match row
            .map(|row| row.commands(&shared.situation()))
            .filter(|commands| !commands.is_empty())
        {
            Some(commands) => out.copy("the command", commands.join("\n").into_bytes()),
            None => out.notify(Tone::Text, "this step has no command"),
        }
    }

    fn ask_for_setting(&self, shared: &Shared, out: &mut Outbox) {
        match self.plan.setting(&shared.situation()) {
            Some(_) if self.runner.running().is_some() => {
                out.notify(Tone::Warn, "a step is running: wait for it to finish");
            }
            Some((name, value)) => out.prompt(format!(" {name}: "), &value),
            None => out.notify(Tone::Text, "this plan has nothing to choose"),
        }
    }

    fn is_untouched(&self) -> bool {
        self.runner.rows.iter().all(|row| row.state == State::Waiting)
    }

    /// What the cluster needs may have changed since the plan was opened.
    fn refresh(&mut self, shared: &Shared) {
        let is_for_hosts = matches!(
            self.kind,
            PlanKind::Members(MemberPlan::Replace(_))
                | PlanKind::Recover
                | PlanKind::RollingRestart
        );
        if is_for_hosts && self.is_untouched() && !self.is_set {
            // The hosts may have answered only now.
            self.plan = self.kind.build(&shared.situation());
            self.runner = Runner::of(&*self.plan, &shared.situation());
        }
        let fresh = self.is_untouched().then(|| Runner::of(&*self.plan, &shared.situation()));
        if let Some(fresh) = fresh.filter(|it| it.rows.len() != self.runner.rows.len()) {
            self.runner = fresh;
        }
    }

    /// The steps follow from what the plan has found out, unless one has begun already.
    fn surveyed(&mut self, shared: &Shared, answer: Result<Answer, Failure>) {
        self.surveying = None;
        if let (Ok(answer), true) = (answer, self.is_untouched()) {
            self.plan.surveyed(&shared.situation(), answer);
            self.runner = Runner::of(&*self.plan, &shared.situation());
        }
    }

    /// Keeps the cursor on the step that runs, and then on the one to do next.
    fn follow(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        let running = self.runner.running();
        let before = std::mem::replace(&mut self.ran, running);
        if before == running {
            return;
        }
        let failed = |at: &usize| matches!(self.runner.rows[*at].state, State::Failed(_));
        let failed = before.filter(|at| *at < self.runner.rows.len()).filter(failed);
        if let Some(next) = running.or(failed).or_else(|| self.runner.next()) {
            self.list.cursor = next;
        }
        if running.is_none() && !is_shown {
            let title = self.plan.title(&shared.situation());
            match self.runner.next() {
                Some(_) => out.notify(Tone::Warn, format!("{title}: stopped early")),
                None => out.notify(Tone::Good, format!("{title}: done")),
            }
        }
    }
}

impl Screen for PlanScreen {
    fn title(&self) -> &'static str {
        "Plan"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "the steps of an operation"
    }

    fn absence(&self, _shared: &Shared) -> Option<String> {
        self.open.is_none().then(|| "no plan is open: A on screen 1 opens one".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        if let Some(open) = &self.open {
            view::draw(open, shared, canvas);
        }
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let Some(open) = &self.open else { return vec![Action::Back] };
        if open.runner.running().is_some() {
            return vec![Action::CopyCommand, Action::Back];
        }
        let mut hints = Vec::new();
        if !shared.session.read_only && open.runner.next().is_some() {
            hints.extend([Action::RunStep, Action::RunAll, Action::Skip]);
        }
        if open.plan.setting(&shared.situation()).is_some() {
            hints.push(Action::Edit);
        }
        hints.extend([Action::CopyCommand, Action::Back]);
        hints
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match &mut self.open {
            _ if action == Action::DiskUsage => out.run(Command::ShowSpace(Vec::new())),
            Some(open) => open.act(shared, out, action),
            None => out.run(Command::Return),
        }
    }

    fn click(&mut self, _shared: &Shared, _out: &mut Outbox, hit: Hit) {
        if let (Some(open), Hit::Row(index)) = (&mut self.open, hit) {
            open.list.cursor = index;
        }
    }

    fn wheel(&mut self, _shared: &Shared, _hit: Hit, lines: i32) {
        if let Some(open) = &mut self.open {
            open.list.step(i64::from(lines.signum()), open.runner.rows.len());
        }
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let Some(open) = &mut self.open else { return Some(msg) };
        let (id, answer) = match msg {
            Msg::Reply(id, Ok(Reply::Maintenance(answer))) => (Some(id), Ok(answer)),
            Msg::Reply(id, Err(failure)) if [open.surveying, open.asked].contains(&Some(id)) => {
                (Some(id), Err(failure))
            }
            other => return Some(other),
        };
        if open.surveying == id {
            open.surveyed(shared, answer);
        } else if open.asked == id {
            open.drive(shared, out, |runner, seen, orders| runner.answered(seen, orders, answer));
        }
        None
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if let Some(open) = &mut self.open {
            open.refresh(shared);
            open.drive(shared, out, Runner::polled);
        }
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        let Some(open) = &mut self.open else { return };
        open.follow(shared, out, is_shown);
        let target = open.target();
        if open.offered.0 != target {
            open.offered = (target, shared.now);
        }
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        _out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        let Some(open) = &mut self.open else { return Ok(()) };
        open.plan
            .parse(text)
            .and_then(|it| open.plan.set(&shared.situation(), it))
            .map_err(|why| why.to_string())?;
        (open.runner, open.is_set) = (Runner::of(&*open.plan, &shared.situation()), true);
        open.list.cursor = open.runner.next().unwrap_or(0);
        Ok(())
    }

    fn ages(&self) -> bool {
        self.is_running()
    }
}
