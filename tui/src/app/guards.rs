//! What stands between a key press and a change that hurts.
//!
//! Invariant: whichever screen it comes from, no edit of a key of Kubernetes leaves the reducer
//! before the user has typed its name, and none at all in a read-only session.

use super::model::{Model, Overlay};
use crate::commands::Command;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::operation::Operation;
use crate::messages::access::{AccessRequest, AuthChange};
use crate::messages::effect::{Effect, Outcome};
use crate::widgets::theme::Tone;
use operations::cluster::quorum::Severity;

impl Model {
    /// Opens a question. The name of the cluster is typed for what cannot be undone. An edit of
    /// Kubernetes' keys gets its own, and needs no second one.
    pub(super) fn ask(&mut self, mut confirm: Confirm) {
        if let Some((_, command)) = confirm.buttons.last_mut()
            && let Command::Perform(operation) = command
            && self.costs_remote_quorum(operation)
        {
            let absent =
                self.shared.cluster.rows().into_iter().filter(|row| row.voter && !row.serves(true));
            *command =
                Command::PerformWithOutage(operation.clone(), absent.map(|row| row.name).collect());
        }
        match confirm.buttons.last() {
            Some((_, Command::Edit(edit))) if edit.key_of_kubernetes().is_some() => {
                self.out.run(Command::Edit(edit.clone()))
            }
            Some((_, command)) if is_final(command) => {
                let name = self.shared.session.typed_name();
                self.overlay = Some(Overlay::Confirm(confirm.typing(name)));
            }
            _ => self.overlay = Some(Overlay::Confirm(confirm)),
        }
    }

    fn costs_remote_quorum(&self, operation: &Operation) -> bool {
        !self.shared.session.local && operation.question(&self.shared).severity >= Severity::Outage
    }

    /// Holds back an edit of Kubernetes' keys and asks for its name. Adds the one that was confirmed.
    pub(super) fn without_unconfirmed(&mut self, mut effects: Vec<Effect>) -> Vec<Effect> {
        effects.retain(|effect| {
            let Effect::Edit(id, edit) = effect else { return true };
            let Some(key) = edit.key_of_kubernetes().filter(|_| !self.shared.session.read_only)
            else {
                return true;
            };
            let question = Question {
                title: "Change an object of Kubernetes?".to_owned(),
                lines: vec![
                    text::capitalized(&edit.title),
                    "The API server does not check this change, and its controllers act on it."
                        .to_owned(),
                ],
                severity: Severity::Narrow,
            };
            let name = key.rsplit(|byte| *byte == b'/').find(|part| !part.is_empty());
            let command = Command::ConfirmEdit(*id, edit.clone());
            let mut confirm = Confirm::cancel_or(Subject::Fixed(question), String::new(), command)
                .typing(text::escape(name.unwrap_or(key)));
            confirm.holds = Some(*id);
            self.overlay = Some(Overlay::Confirm(confirm));
            false
        });
        effects.extend(self.confirmed.take());
        effects
    }

    /// Drops the effects that write if the session is read-only.
    pub(super) fn without_writes(&mut self, effects: Vec<Effect>) -> Vec<Effect> {
        let Some(refusal) = self.shared.session.write_refusal() else { return effects };
        let before = effects.len();
        let allowed: Vec<Effect> = effects.into_iter().filter(|effect| !effect.writes()).collect();
        if allowed.len() < before {
            self.notify(Tone::Warn, refusal);
        }
        allowed
    }

    pub(super) fn ask_to_purge(&mut self) {
        let question = Question {
            title: format!("Delete the cluster {}?", self.shared.session.title),
            lines: vec![
                "All nodes are stopped.".to_owned(),
                "All keys and logs of all nodes are deleted. This cannot be undone.".to_owned(),
            ],
            severity: Severity::Outage,
        };
        let purge = Command::Quit(Outcome::StopAll { purge: true });
        let label = "Delete everything".to_owned();
        let confirm = Confirm::cancel_or(Subject::Fixed(question), label, purge);
        self.ask(confirm);
    }

    pub(super) fn toggle_secrets(&mut self) {
        self.shared.shows_secrets ^= true;
        match self.shared.shows_secrets {
            true => self.out.notify(Tone::Warn, "secrets are shown"),
            false => self.out.notify(Tone::Text, "secrets are masked"),
        }
    }
}

/// Whether a command destroys something that cannot be brought back.
fn is_final(command: &Command) -> bool {
    match command {
        Command::Access(AccessRequest::Change { changes, .. }) => changes
            .iter()
            .any(|it| matches!(it, AuthChange::DeleteUser { .. } | AuthChange::DeleteRole { .. })),
        Command::ConfirmStep(_)
        | Command::PerformWithOutage(..)
        | Command::RevokeLeases(_)
        | Command::Perform(Operation::Restore)
        | Command::Quit(Outcome::StopAll { purge: true }) => true,
        _ => false,
    }
}
