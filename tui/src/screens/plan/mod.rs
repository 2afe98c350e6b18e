//! The page of a plan: an operation of several steps, each with its effect on clients said first.
//!
//! Invariant: a plan goes on while another screen is shown, and asks only on its own page.

#[cfg(test)]
pub mod member_tests;
mod open;
mod progress;
mod queue;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::access::Secret;
use crate::messages::msg::{Msg, Reply};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use client::Failure;
use open::OpenPlan;
use operations::plans::{Driver, PlanKind, Prompt};
use operations::request::PlanRequest;
use queue::Queue;

#[derive(Debug, Default)]
pub struct PlanScreen {
    open: Option<OpenPlan>,
    queue: Queue,
    shows_commands: bool,
}

impl PlanScreen {
    pub fn is_running(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.driver.is_busy())
    }

    /// All requests end when the session turns to a new cluster.
    pub fn lose_request(&mut self, shared: &Shared, out: &mut Outbox) {
        let lost = Err(Failure::new(client::FailureKind::Busy, "switching to the new cluster"));
        if let Some(open) = &mut self.open {
            open.cleaning_up.clear();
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

    /// The request that undoes the preparations of a plan that is left with the session.
    pub fn last_request(&mut self) -> Option<operations::maintenance::Maintenance> {
        self.open.as_mut()?.driver.clean_up()
    }

    pub fn is_cleaning_up(&self) -> bool {
        self.open.as_ref().is_some_and(|open| !open.cleaning_up.is_empty())
    }

    /// Opens a plan. One that was left before its end continues.
    pub fn open(&mut self, shared: &Shared, out: &mut Outbox, kind: PlanKind) {
        if !self
            .open
            .as_ref()
            .is_some_and(|open| open.kind == kind && open.driver.runner().is_unfinished())
        {
            self.begin(shared, out, Queue::of_plan(kind));
        }
    }

    pub fn request(&mut self, shared: &Shared, out: &mut Outbox, requests: Vec<PlanRequest>) {
        self.begin(shared, out, Queue::of_requests(requests));
    }

    /// A plan that runs is not replaced.
    fn begin(&mut self, shared: &Shared, out: &mut Outbox, queue: Queue) {
        if let Some(open) = self.open.as_ref().filter(|open| open.driver.is_busy()) {
            return out.notify(
                Tone::Warn,
                format!(
                    "this plan is still running: {}",
                    open.driver.plan().title(&shared.situation())
                ),
            );
        }
        self.close_unfinished(out);
        self.open = None;
        self.queue = queue;
    }

    /// What it has found out about the hosts ends with the connection. Its saved progress stays.
    pub fn close_unfinished(&mut self, out: &mut Outbox) {
        if let Some(mut open) = self.open.take_if(|open| !open.is_done()) {
            open.undo_preparations(out);
            self.queue = Queue::default();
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
        (self.open.is_none() && self.queue.is_empty()).then(|| "no plan is open".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        if self.queue.encrypted_key().is_some() {
            return vec![Action::RunAll, Action::Back];
        }
        let Some(open) = &self.open else { return vec![Action::Back] };
        if open.driver.is_busy() {
            return vec![Action::Back, Action::StopPlan, Action::ShowCommands, Action::CopyCommand];
        }
        let mut hints = Vec::new();
        if !open.is_done() && open.surveying.is_none() {
            hints.extend([Action::RunAll, Action::RunStep]);
        }
        hints.extend([Action::Back, Action::ShowCommands]);
        if !open.is_done() {
            hints.push(Action::Skip);
        }
        if !open.is_done() && open.driver.plan().setting(&shared.situation()).is_some() {
            hints.push(Action::Edit);
        }
        hints.push(Action::CopyCommand);
        if open.kind == PlanKind::FreeSpace {
            hints.push(Action::DiskUsage);
        }
        hints
    }

    fn writes(&self, action: Action) -> bool {
        let Some(open) = self.open.as_ref().filter(|open| !open.is_done()) else { return false };
        let rows = &open.driver.runner().rows;
        match action {
            Action::RunAll => rows.iter().any(|row| row.step.writes()),
            Action::RunStep => open.target().is_some_and(|index| rows[index].step.writes()),
            _ => false,
        }
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match &mut self.open {
            _ if action == Action::DiskUsage => out.run(Command::ShowSpace(Vec::new())),
            _ if action == Action::ShowCommands => self.shows_commands ^= true,
            Some(open) => open.act(shared, out, action),
            None if action == Action::Back => {
                self.queue = Queue::default();
                out.run(Command::Return);
            }
            None if action == Action::RunAll => self.queue.ask_for_passphrase(None),
            None => {}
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
        let msg = self.queue.receive(shared, msg)?;
        let Some(open) = &mut self.open else { return Some(msg) };
        if let Msg::Reply(id, outcome) = &msg {
            if let Err(failure) = outcome
                && open.cleaning_up.contains(id)
            {
                out.notify(Tone::Warn, failure.text.clone());
            }
            open.cleaning_up.retain(|own| own != id);
        }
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
        if is_shown
            && self.open.as_ref().is_none_or(|open| open.has_ended)
            && let Some(opening) = self.queue.next(shared, out)
        {
            self.open = Some(OpenPlan::new(shared, out, opening, self.queue.request.clone()));
        }
        if let Some(Err(error)) = self.open.as_mut().map(|open| open.take_argument(shared)) {
            self.queue.failure = Some(error.to_string());
        }
        if self.queue.failure.is_some() || self.queue.encrypted_key().is_some() {
            self.open = None;
        }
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
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        if self.queue.encrypted_key().is_some() {
            self.queue.decrypt(out, Secret(text.to_owned()));
            return Ok(());
        }
        let Some(open) = &mut self.open else { return Ok(()) };
        open.driver
            .plan()
            .parse(text)
            .and_then(|it| open.driver.set(&shared.situation(), it))
            .map_err(|why| why.to_string())?;
        open.is_set = true;
        open.has_ended = false;
        open.list.cursor = open.driver.runner().next().unwrap_or(0);
        Ok(())
    }

    fn ages(&self) -> bool {
        self.is_running()
    }
}
