//! Leaving and suspending the session.
//!
//! Invariant: before a key ends the session, the user is told what is unfinished.

use operations::cluster::quorum::Severity;

use super::model::{Model, Overlay};
use crate::commands::Command;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::messages::effect::{Effect, Outcome};
use crate::widgets::theme::Tone;

/// Two ctrl-c within this time leave without a question.
const INTERRUPT_TWICE_MS: u64 = 2_000;

impl Model {
    /// Leaves the session at once, unless something is unfinished.
    pub(super) fn leave_for(&mut self, outcome: Outcome) {
        let lines = self.unfinished();
        if lines.is_empty() {
            return self.out.send(Effect::Quit(outcome));
        }
        let title = format!("Leave {}?", self.shared.session.title);
        let question = Question { title, lines, severity: Severity::Narrow };
        let leave = Command::Quit(outcome);
        let confirm = Confirm::cancel_or(Subject::Fixed(question), "Leave".to_owned(), leave);
        self.overlay = Some(Overlay::Confirm(confirm));
    }

    /// A plan goes on behind the question, which must not say that it is unfinished after its end.
    pub(super) fn update_question_to_leave(&mut self) {
        let Some(Overlay::Confirm(confirm)) = &self.overlay else { return };
        if !matches!(&confirm.buttons[..], [_, (_, Command::Quit(outcome))] if !matches!(outcome, Outcome::StopAll { .. }))
        {
            return;
        }
        let mut lines = self.unfinished();
        if lines.is_empty() {
            lines.push("Nothing is running any more.".to_owned());
        }
        if let Some(Overlay::Confirm(Confirm { subject: Subject::Fixed(question), .. })) =
            &mut self.overlay
        {
            question.lines = lines;
        }
    }

    pub(super) fn unfinished(&self) -> Vec<String> {
        let mut lines = self.screens.plan.state_if_left(&self.shared);
        lines.extend(self.screens.all().iter().filter_map(|screen| screen.unfinished()));
        lines
    }

    /// Ctrl-C asks whether to leave; pressed again, it leaves without a question.
    pub(super) fn interrupt(&mut self) {
        let now = self.shared.now;
        let again = self.interrupted.is_some_and(|at| now.since(at) < INTERRUPT_TWICE_MS);
        self.interrupted = Some(now);
        if again {
            self.out.send(Effect::Quit(Outcome::Detached));
        } else {
            self.ask_to_quit();
        }
    }

    /// Ctrl-Z. This process also carries out the steps of a drill, which must not stop half way.
    pub(super) fn suspend(&mut self) {
        if self.shared.drills.running.is_some() {
            self.out.notify(Tone::Warn, "a drill is running: ! stops it, then ctrl-z suspends");
        } else if self.screens.plan.is_running() {
            self.out.notify(Tone::Warn, "a plan is running, and would stop with this program");
        } else {
            self.out.send(Effect::Suspend);
        }
    }

    /// Leaves a remote cluster or a file at once, unless something is unfinished. For a local one, asks whether to
    /// stop it.
    pub(super) fn ask_to_quit(&mut self) {
        if self.shared.session.file.as_ref().is_some_and(|file| file.beside.is_some()) {
            return self.leave_for(Outcome::CloseFile);
        }
        if !self.shared.session.local || self.shared.cluster.supervisor_gone {
            return self.leave_for(Outcome::Detached);
        }
        if self.shared.plan.is_some() {
            return self.leave_for(Outcome::LeftRunning);
        }
        let unfinished = self.unfinished();
        let session = &self.shared.session;
        let open = if session.course { advice::learn } else { advice::attach };
        let again = open(&session.title);
        let mut lines = unfinished;
        lines.push(format!("The cluster can keep running; {again} opens it again."));
        let question = Question {
            title: format!("Leave {}?", session.title),
            lines,
            severity: Severity::Harmless,
        };
        let buttons = vec![
            ("Leave it running".to_owned(), Command::Quit(Outcome::LeftRunning)),
            ("Stop the cluster".to_owned(), Command::Quit(Outcome::StopAll { purge: false })),
            ("Stop and delete data …".to_owned(), Command::AskPurge),
            ("Cancel".to_owned(), Command::Nothing),
        ];
        self.overlay = Some(Overlay::Confirm(Confirm::new(Subject::Fixed(question), buttons)));
    }
}
