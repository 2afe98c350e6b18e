//! The plan that is open: carries out the orders of its driver, and takes the user's keys.
//!
//! Invariant: a key that was typed ahead starts no step.

use operations::cluster::quorum::Severity;
use operations::cluster::risk::{self, RiskKind};
use operations::maintenance::Maintenance;
use operations::opening::Opening;
use operations::plans::{
    Argument, Consent, Driver, Mode, Order, PlanError, PlanKind, Prompt, Row, Situation, State,
};
use operations::request::PlanRequest;
use operations::time::Now;

use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::{Effect, Remembrance};
use crate::messages::msg::RequestId;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;

/// How long a step must have been shown, without a key, before a key starts it. Keys that were typed
/// ahead start nothing.
const QUIET_MS: u64 = 200;

#[derive(Debug)]
pub struct OpenPlan {
    pub request: Option<PlanRequest>,
    /// It is given to the plan after the survey.
    argument: Option<Argument>,
    /// It waits for the page to be shown.
    pub prompt: Option<Prompt>,
    /// The requests that release its lock, and undo its preparations.
    pub cleaning_up: Vec<RequestId>,
    /// Whether the session was told that it is done.
    pub has_ended: bool,
    pub kind: PlanKind,
    pub driver: Driver,
    /// Whether the user has changed its setting.
    pub is_set: bool,
    pub list: List,

    /// The request for what the plan needs to know.
    pub surveying: Option<RequestId>,
    /// The latest request of a step.
    pub asked: Option<RequestId>,
    /// The step that ran at the last message.
    pub ran: Option<usize>,
    /// The step that a key would start, and since when that has been so.
    pub offered: (Option<usize>, Now),
}

impl OpenPlan {
    pub fn new(
        shared: &Shared,
        out: &mut Outbox,
        (kind, argument): Opening,
        request: Option<PlanRequest>,
    ) -> Self {
        let seen = shared.situation();
        let plan = kind.build(&seen);
        let surveying = plan.survey().map(|request| {
            let id = out.next_id();
            out.send(Effect::Maintain(id, request));
            id
        });
        if argument.is_none() && plan.setting(&seen).is_some_and(|(_, value)| value.is_empty()) {
            // Nothing can be done before it is chosen.
            out.run(Command::Act(Action::Edit));
        }
        let mut driver = Driver::new(plan, &seen, Mode::Screen);
        if matches!(request, Some(PlanRequest::FreeSpace { force: true, .. })) {
            driver.consent = Consent::Omissions;
        }
        let mut list = List::default();
        list.cursor = driver.runner().next().unwrap_or(0);
        Self {
            request,
            is_set: argument.is_some(),
            argument,
            prompt: None,
            cleaning_up: Vec::new(),
            has_ended: false,
            kind,
            driver,
            list,
            surveying,
            asked: None,
            ran: None,
            offered: (None, shared.now),
        }
    }

    pub fn take_argument(&mut self, shared: &Shared) -> Result<(), PlanError> {
        match self.argument.take_if(|_| self.surveying.is_none()) {
            Some(argument) => self.driver.set(&shared.situation(), argument),
            None => Ok(()),
        }
    }

    pub fn is_done(&self) -> bool {
        !self.driver.is_busy() && self.driver.runner().next().is_none()
    }

    fn clean_up(&mut self, out: &mut Outbox, request: Maintenance) {
        let id = out.next_id();
        self.cleaning_up.push(id);
        out.send(Effect::Maintain(id, request));
    }

    /// Members, hosts and certificates may be others now.
    fn renew_session(&self, shared: &Shared, out: &mut Outbox) {
        let is_founded =
            shared.cluster.answers().any(|status| self.driver.has_founded(status.cluster_id));
        out.run(match self.kind {
            PlanKind::FreeSpace
            | PlanKind::Compact(_)
            | PlanKind::Defragment(_)
            | PlanKind::Disarm
            | PlanKind::CompareHashes
            | PlanKind::MoveLeader(_)
            | PlanKind::Act(..) => Command::Assess,
            _ if is_founded => Command::Reconnect(Remembrance::Replace),
            _ => Command::Reconnect(Remembrance::Keep),
        });
    }

    fn ask_to_leave(&self, shared: &Shared, out: &mut Outbox) {
        let question = Question {
            title: "Let the plan run, and leave its page?".to_owned(),
            lines: vec![format!(
                "It goes on, and {} shows it again. A plan that is stopped leaves the cluster as it is after this step.",
                shared.key("Plan", Action::ShowPlan)
            )],
            severity: Severity::Harmless,
        };
        let buttons = vec![
            ("Let it run".to_owned(), Command::Return),
            ("Stop the plan".to_owned(), Command::Act(Action::StopPlan)),
        ];
        out.run(Command::Ask(Confirm::new(Subject::Fixed(question), buttons)));
    }

    /// The step that `enter` starts.
    pub fn target(&self) -> Option<usize> {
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
    pub fn drive(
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
                Order::Unlock => self.clean_up(out, Maintenance::Unlock),
                Order::PollNow => out.send(Effect::PollNow),
                Order::Announce(risks) => out.notify(Tone::Warn, risk::describe(&risks)),
                Order::Confirm(prompt) => self.prompt = Some(prompt),
                Order::Halted(why) => out.notify(Tone::Warn, why),
            }
        }
    }

    fn dialog(&self, shared: &Shared, prompt: Prompt) -> Confirm {
        // The step that asks may be a harmless one before the loss.
        let title = self.driver.plan().title(&shared.situation());
        let mut lines = Vec::from_iter(
            risk::statements(&prompt.risks)
                .into_iter()
                .map(|text| text::capitalized(&format!("{text}."))),
        );
        if let PlanKind::Restore { backup, .. } = &self.kind {
            lines.extend(backup.notes.clone());
        }
        let is_passing = |kind: &RiskKind| {
            matches!(kind, RiskKind::Outage { .. } | RiskKind::NotSaved | RiskKind::StaysOff(_))
        };
        // A restore keeps what it replaces.
        if !matches!(self.kind, PlanKind::Restore { .. })
            && !prompt.risks.iter().all(|risk| is_passing(&risk.kind))
        {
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
        // A step that fails for lack of the survey would keep its answer out.
        let is_surveyed = self.surveying.is_none()
            || !matches!(self.kind, PlanKind::Restore { .. } | PlanKind::Resize { .. });
        quiet && is_surveyed && self.argument.is_none() && self.driver.runner().running().is_none()
    }

    pub fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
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
            Action::StopPlan if self.driver.is_busy() => self.drive(shared, out, Driver::stop),
            Action::Back if self.driver.is_busy() => self.ask_to_leave(shared, out),
            Action::Back => {
                self.undo_preparations(out);
                out.run(Command::Return);
            }
            Action::CopyCommand => self.copy_command(shared, out),
            Action::Edit => self.ask_for_setting(shared, out),
            _ => {
                self.list.act(action, self.driver.runner().rows.len(), 5);
            }
        }
    }

    pub fn undo_preparations(&mut self, out: &mut Outbox) {
        if let Some(request) = self.driver.clean_up() {
            self.clean_up(out, request);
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
    pub fn refresh(&mut self, shared: &Shared) {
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
    pub fn follow(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if is_shown && let Some(prompt) = self.prompt.take() {
            out.run(Command::Ask(self.dialog(shared, prompt)));
        }
        if self.is_done() && !std::mem::replace(&mut self.has_ended, true) {
            self.renew_session(shared, out);
        }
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
            self.undo_preparations(out);
        }
        if running.is_none() && !is_shown && self.prompt.is_none() {
            let title = self.driver.plan().title(&shared.situation());
            match self.driver.runner().next() {
                Some(_) => out.notify(Tone::Warn, format!("{title}: stopped early")),
                None => out.notify(Tone::Good, format!("{title}: done")),
            }
        }
    }
}
