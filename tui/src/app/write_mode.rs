//! Whether this session may change the cluster: a read-only session can be made writable, and back.

use super::model::{Model, Overlay};
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::operation::Operation;
use crate::commands::{Command, Entry};
use crate::widgets::theme::Tone;
use operations::cluster::quorum::{MemberAction, Severity};

/// The command of the palette that applies now. The nodes of a local cluster are for experiments, and
/// a file never changes.
pub fn entry(model: &Model) -> Option<Entry> {
    let session = &model.shared.session;
    if session.local || session.file.is_some() || !session.has_cluster() {
        return None;
    }
    let title = &session.title;
    Some(match session.read_only {
        true => Entry::new(
            "write",
            format!("allow changes of {title} in this read-only session"),
            Command::AskToWrite,
        ),
        false => Entry::new(
            "read-only",
            format!("refuse all changes of {title} from now on"),
            Command::ReadOnly,
        ),
    })
}

impl Model {
    pub(super) fn lacks_write_access(&self, command: &Command) -> bool {
        let session = &self.shared.session;
        session.can_allow_writes()
            && match command {
                Command::Act(action) => self.screen().writes(*action),
                Command::Operate(Operation::Member(MemberAction::MoveLeader, _))
                | Command::CreateKey(_) => true,
                Command::Operate(_) => session.has_hosts,
                Command::Edit(edit) => edit.writes(),
                _ => false,
            }
    }

    pub(super) fn allow_writes(&mut self, then: Command) {
        self.set_read_only(false);
        // The header says so, and a message would cover what follows.
        if then != Command::Nothing {
            self.out.notice = None;
        }
        self.out.run(then);
    }

    /// Asks before the first change can be made. The name of a cluster that was saved as read-only must
    /// be typed.
    pub(super) fn ask_to_write(&mut self, then: Command) {
        let session = &self.shared.session;
        let title = &session.title;
        let user = match self.shared.user() {
            Some(user) => format!("as {}", text::escape(user.as_bytes())),
            None => "without a user".to_owned(),
        };
        let question = Question {
            title: format!("Allow changes of {title}?"),
            lines: vec![
                format!(
                    "This session is read-only. You are connected {user} to {}.",
                    session.endpoints.join(", ")
                ),
                "Keys, members and users can be changed then, until you leave or choose read-only."
                    .to_owned(),
            ],
            severity: Severity::Narrow,
        };
        let allow = Command::AllowWrites(Box::new(then));
        let label = "Allow changes".to_owned();
        let mut confirm = Confirm::cancel_or(Subject::Fixed(question), label, allow);
        if session.guarded {
            confirm = confirm.typing(session.typed_name());
        }
        self.overlay = Some(Overlay::Confirm(confirm));
    }

    pub(super) fn set_read_only(&mut self, read_only: bool) {
        if read_only && (self.screens.plan.is_running() || self.screens.plan.is_cleaning_up()) {
            return self.out.notify(Tone::Warn, "a plan is running: let it end or stop it first");
        }
        self.shared.session.read_only = read_only;
        let title = &self.shared.session.title;
        let (tone, text) = match read_only {
            true => (Tone::Good, format!("{title} cannot be changed from here any more")),
            false => (Tone::Warn, format!("{title} can be changed now: `:read-only` ends that")),
        };
        self.out.notify(tone, text);
    }
}
