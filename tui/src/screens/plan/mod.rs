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
use operations::cluster::risk::RiskKind;
use operations::maintenance::Maintenance;
use operations::plans::{Driver, Mode, Order, PlanKind, Prompt, Row, Situation, State};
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
    driver: Driver,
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
        self.open.as_ref().is_some_and(|open| open.driver.is_busy())
    }

    /// All requests end when the session turns to a new cluster.
    pub fn lose_request(&mut self, shared: &Shared, out: &mut Outbox) {
        let lost = Err(Failure::new(client::FailureKind::Busy, "switching to the new cluster"));
        if let Some(open) = &mut self.open {
            open.drive(shared, out, |driver, seen| driver.answered(seen, lost));
        }
    }

    /// Starts a step whose risks the user has accepted.
    pub fn confirm(&mut self, shared: &Shared, out: &mut Outbox, prompt: &Prompt) {
        if let Some(open) = &mut self.open {
            open.drive(shared, out, |driver, seen| driver.accept(seen, prompt));
        }
    }

    pub fn not_saved(&mut self, cause: &str) {
        if let Some(open) = &mut self.open {
            open.driver.not_saved(&cause);
        }
    }

    /// Opens a plan. One that was left before its end continues, and one that runs is not replaced.
    pub fn open(&mut self, shared: &Shared, out: &mut Outbox, kind: PlanKind) {
        if let Some(open) = &self.open {
            if open.driver.is_busy() && open.kind != kind {
                let title = open.driver.plan().title(&shared.situation());
                let text = format!("this plan is still running, esc stops it: {title}");
                return out.notify(Tone::Warn, text);
            }
            if open.kind == kind && open.driver.runner().is_unfinished() {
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
        let driver = Driver::new(plan, &shared.situation(), Mode::Screen);
        let offered = (None, shared.now);
        let mut list = List::default();
        list.cursor = driver.runner().next().unwrap_or(0);
        self.open = Some(OpenPlan {
            kind,
            driver,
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
        if self.driver.is_busy() {
            return None;
        }
        let is_open = |row: &Row| !matches!(row.state, State::Done(_));
        match self.driver.plan().is_any_order() {
            true => Some(self.list.cursor)
                .filter(|at| self.driver.runner().rows.get(*at).is_some_and(is_open)),
            false => self.driver.runner().next(),
        }
    }

    /// Lets the driver act, and carries out its orders.
    fn drive(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        act: impl FnOnce(&mut Driver, &Situation<'_>) -> Vec<Order>,
    ) {
        for order in act(&mut self.driver, &shared.situation()) {
            match order {
                Order::Save(progress) => out.send(Effect::SavePlan(progress)),
                Order::Ask(request) => {
                    let id = *self.asked.insert(out.next_id());
                    out.send(Effect::Maintain(id, *request));
                }
                Order::Unlock => {
                    let id = out.next_id();
                    out.send(Effect::Maintain(id, Maintenance::Unlock));
                }
                Order::PollNow => out.send(Effect::PollNow),
                Order::Announce(risks) => {
                    out.notify(Tone::Warn, operations::cluster::risk::describe(&risks))
                }
                Order::Confirm(prompt) => out.run(Command::Ask(self.dialog(shared, prompt))),
                Order::Halted(why) => out.notify(Tone::Warn, why),
            }
        }
    }

    fn dialog(&self, shared: &Shared, prompt: Prompt) -> Confirm {
        let title = self.driver.runner().rows[prompt.index].step.title(&shared.situation());
        let mut lines: Vec<String> =
            prompt.risks.iter().map(|risk| text::capitalized(&format!("{}.", risk.text))).collect();
        let is_passing =
            |kind: &RiskKind| matches!(kind, RiskKind::Outage { .. } | RiskKind::NotSaved);
        if !prompt.risks.iter().all(|risk| is_passing(&risk.kind)) {
            lines.push("This cannot be undone.".to_owned());
        }
        let title = format!("{}?", text::capitalized(&title));
        let question = Question { title, lines, severity: Severity::Narrow };
        Confirm::cancel_or(Subject::Fixed(question), String::new(), Command::ConfirmStep(prompt))
    }

    /// Whether a key may start a step now.
    fn accepts(&mut self, now: Now) -> bool {
        let quiet = now.since(self.offered.1) >= QUIET_MS;
        if !quiet {
            self.offered.1 = now;
        }
        quiet && self.driver.runner().running().is_none()
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::RunStep | Action::RunAll => {
                self.driver.rewind(&shared.situation());
                let all = action == Action::RunAll;
                let first = if all { self.driver.runner().next() } else { self.target() };
                if self.accepts(shared.now)
                    && let Some(index) = first
                {
                    self.drive(shared, out, |driver, seen| driver.start(seen, index, all));
                }
            }
            Action::Skip => {
                if let Some(index) = self.target() {
                    self.drive(shared, out, |driver, seen| driver.skip(seen, index));
                    self.list.cursor = self.driver.runner().next().unwrap_or(index);
                }
            }
            Action::Back if self.driver.is_busy() => self.drive(shared, out, Driver::stop),
            Action::Back => {
                self.remove_utility_pods(out);
                out.run(Command::Return);
            }
            Action::CopyCommand => self.copy_command(shared, out),
            Action::Edit => self.ask_for_setting(shared, out),
            _ => {
                self.list.act(action, self.driver.runner().rows.len(), 5);
            }
        }
    }

    fn remove_utility_pods(&mut self, out: &mut Outbox) {
        if self.driver.has_utility_pods() {
            self.driver.forget_utility_pods();
            let id = out.next_id();
            out.send(Effect::Maintain(id, Maintenance::RemoveUtilityPods));
        }
    }

    fn copy_command(&self, shared: &Shared, out: &mut Outbox) {
        let row = self.driver.runner().rows.get(self.list.cursor);
        match row
            .map(|row| row.commands(&shared.situation()))
            .filter(|commands| !commands.is_empty())
        {
            Some(commands) => out.copy("the command", commands.join("\n").into_bytes()),
            None => out.notify(Tone::Text, "this step has no command"),
        }
    }

    fn ask_for_setting(&self, shared: &Shared, out: &mut Outbox) {
        match self.driver.plan().setting(&shared.situation()) {
            Some(_) if self.driver.is_busy() => {
                out.notify(Tone::Warn, "a step is running: wait for it to finish");
            }
            Some((name, value)) => out.prompt(format!(" {name}: "), &value),
            None => out.notify(Tone::Text, "this plan has nothing to choose"),
        }
    }

    /// What the cluster needs may have changed since the plan was opened.
    fn refresh(&mut self, shared: &Shared) {
        let is_for_hosts = matches!(
            self.kind,
            PlanKind::Replace(_) | PlanKind::Recover | PlanKind::RollingRestart
        );
        let seen = shared.situation();
        if is_for_hosts && self.driver.is_untouched() && !self.is_set {
            // The hosts may have answered only now.
            self.driver = Driver::new(self.kind.build(&seen), &seen, Mode::Screen);
        }
        self.driver.refresh(&seen);
    }

    /// Keeps the cursor on the step that runs, and then on the one to do next.
    fn follow(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        let running = self.driver.runner().running();
        let before = std::mem::replace(&mut self.ran, running);
        if before == running {
            return;
        }
        let failed = |at: &usize| matches!(self.driver.runner().rows[*at].state, State::Failed(_));
        let failed = before.filter(|at| *at < self.driver.runner().rows.len()).filter(failed);
        if let Some(next) = running.or(failed).or_else(|| self.driver.runner().next()) {
            self.list.cursor = next;
        }
        if running.is_none() && self.driver.next().is_none() {
            self.remove_utility_pods(out);
        }
        if running.is_none() && !is_shown {
            let title = self.driver.plan().title(&shared.situation());
            match self.driver.runner().next() {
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
        if open.driver.is_busy() {
            return vec![Action::CopyCommand, Action::Back];
        }
        let mut hints = Vec::new();
        if !shared.session.read_only && open.driver.runner().next().is_some() {
            hints.extend([Action::RunStep, Action::RunAll, Action::Skip]);
        }
        if open.driver.plan().setting(&shared.situation()).is_some() {
            hints.push(Action::Edit);
        }
        hints.extend([Action::CopyCommand, Action::Back]);
        if open.kind == PlanKind::FreeSpace {
            hints.push(Action::DiskUsage);
        }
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
            open.list.step(i64::from(lines.signum()), open.driver.runner().rows.len());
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
            open.surveying = None;
            // Without the answer, the plan has its defaults.
            if let Ok(answer) = answer {
                open.driver.surveyed(&shared.situation(), answer);
            }
        } else if open.asked == id {
            open.drive(shared, out, |driver, seen| driver.answered(seen, answer));
        }
        None
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if let Some(open) = &mut self.open {
            open.refresh(shared);
            open.drive(shared, out, Driver::polled);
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
        open.driver
            .plan()
            .parse(text)
            .and_then(|it| open.driver.set(&shared.situation(), it))
            .map_err(|why| why.to_string())?;
        open.is_set = true;
        open.list.cursor = open.driver.runner().next().unwrap_or(0);
        Ok(())
    }

    fn ages(&self) -> bool {
        self.is_running()
    }
}
