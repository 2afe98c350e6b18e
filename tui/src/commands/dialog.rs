//! Dialogs that a screen can open: a question with buttons, a menu, and a line to type into.

use super::operation::Operation;
use super::{Command, Entry};
use crate::cluster::shared::Shared;
use crate::messages::msg::RequestId;
use crate::widgets::canvas::Piece;
use crate::widgets::list::List;
use crate::widgets::text_input::TextInput;
use operations::cluster::quorum::Severity;
use operations::time::Now;

/// The text of a question: what happens, and last what that means for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    pub title: String,
    pub lines: Vec<String>,
    pub severity: Severity,
}

/// What a question is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The text is derived from the cluster whenever it is drawn, so that it stays true while the
    /// question is open.
    Operation(Operation),
    Fixed(Question),
}

impl Subject {
    pub fn question(&self, shared: &Shared) -> Question {
        match self {
            Self::Operation(operation) => {
                let mut question = operation.question(shared);
                if let Some(plan) = &shared.plan {
                    question
                        .lines
                        .insert(0, format!("The plan \"{}\" is not finished.", plan.title));
                }
                question
            }
            Self::Fixed(question) => question.clone(),
        }
    }
}

/// A question with buttons. The first button has the focus; it must be harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirm {
    pub subject: Subject,
    pub buttons: Vec<(String, Command)>,
    pub focus: usize,
    /// The name that must be typed, if a button is not enough.
    pub typed: Option<TypedName>,
    /// The request that waits for the answer. It fails if the question is cancelled.
    pub holds: Option<RequestId>,
    /// The first line that is shown of a long text.
    pub scroll: usize,
    readiness: Readiness,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedName {
    pub name: String,
    pub input: TextInput,
    /// Whether something else was entered.
    pub is_mistyped: bool,
}

/// Whether a question accepts an answer yet.
///
/// Input that was sent before the question could be read is not an answer to it: keys typed ahead,
/// a paste, or the rest of the burst that opened the question.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Readiness {
    #[default]
    NotDrawn,
    /// On the screen, without any input since then.
    Quiet(Now),
    Ready,
}

/// How long the question must be on the screen without input. A person needs longer to read it.
const QUIET_MS: u64 = 200;

impl Confirm {
    pub fn new(subject: Subject, buttons: Vec<(String, Command)>) -> Self {
        Self {
            subject,
            buttons,
            focus: 0,
            typed: None,
            holds: None,
            scroll: 0,
            readiness: Readiness::default(),
        }
    }

    /// A question with the buttons `Cancel` and `label`.
    pub fn cancel_or(subject: Subject, label: String, command: Command) -> Self {
        Self::new(subject, vec![("Cancel".to_owned(), Command::Nothing), (label, command)])
    }

    /// The same question, confirmed by typing a name: for what cannot be undone, and for the keys of
    /// Kubernetes.
    pub fn typing(self, name: String) -> Self {
        Self {
            typed: Some(TypedName { name, input: TextInput::default(), is_mistyped: false }),
            ..self
        }
    }

    /// The question is on the screen.
    pub fn drawn(&mut self, now: Now) {
        if self.readiness == Readiness::NotDrawn {
            self.readiness = Readiness::Quiet(now);
        }
    }

    /// Registers an input; returns whether it may answer the question.
    pub fn accepts_answer(&mut self, now: Now) -> bool {
        self.readiness = match self.readiness {
            Readiness::Quiet(since) if now.since(since) < QUIET_MS => Readiness::Quiet(now),
            Readiness::Quiet(_) => Readiness::Ready,
            other => other,
        };
        self.readiness == Readiness::Ready
    }
}

/// Some paragraphs, and what can be done about them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Menu {
    pub title: String,
    pub paragraphs: Vec<Piece>,
    pub entries: Vec<Entry>,
    pub list: List,
}

/// What the text of a prompt is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// The current screen receives it.
    #[default]
    Screen,
    /// It filters the screen's list while it is typed.
    Filter,
    /// The argument that a request lacks.
    Argument,
    ReportFile,
}

/// A line to type into, at the bottom of the screen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prompt {
    pub label: String,
    pub input: TextInput,
    /// Why the text was not accepted.
    pub problem: Option<String>,
    /// What can be typed, shown while nothing is.
    pub hint: String,
    pub purpose: Purpose,
    /// Whether the text is a password, which is not shown.
    pub is_secret: bool,
}

impl Prompt {
    /// With a text that is replaced by what is typed, unless the cursor is moved first.
    pub fn replacing(label: impl Into<String>, text: &str) -> Self {
        Self { input: TextInput::selected(text), ..Self::new(label, "") }
    }

    pub fn new(label: impl Into<String>, text: &str) -> Self {
        Self {
            label: label.into(),
            input: TextInput::line(text),
            problem: None,
            hint: String::new(),
            purpose: Purpose::default(),
            is_secret: false,
        }
    }
}
