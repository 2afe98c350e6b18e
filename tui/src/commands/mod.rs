//! Commands: what screens, dialogs and the command palette ask of the application.
//!
//! A screen never calls another screen or the application. It puts commands and effects into an
//! [`Outbox`], and the application executes them when the screen has returned.

pub mod call_faults;
pub mod dialog;
pub mod drills;
pub mod links;
pub mod next_step;
mod node_faults;
pub mod nodes;
pub mod operation;
pub mod plans;
pub mod selector;
pub mod typed;
pub mod visit;

use crate::keymap::action::Action;
use crate::messages::access::AccessRequest;
use crate::messages::clusters::Place;
use crate::messages::effect::{AfterRestore, Effect, Outcome, Remembrance};
use crate::messages::msg::RequestId;
use crate::messages::supervisor::SupervisorCommand;
use crate::widgets::theme::Tone;
use dialog::{Confirm, Prompt};
use operation::Operation;
use operations::edits::{Comparison, EditRequest};
use operations::plans::PlanKind;
use operations::request::PlanRequest;
use protocol::Request;
use std::path::PathBuf;

/// What all common terminals accept from a program: 100,000 bytes in base64.
const COPIED_MOST: usize = 74_994;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// For the button `Cancel`.
    Nothing,
    /// Show a screen, by its title.
    Show(&'static str),
    /// Leave a page for the screen that it was opened from.
    Return,
    /// Show a screen, and do there what a key would do.
    ActOn(&'static str, Action),
    /// Do on the current screen what a key would do.
    Act(Action),
    /// Carry out an operation. If it can harm clients, the user is asked first.
    Operate(Operation),
    /// Carry out an operation that the user has confirmed.
    Perform(Operation),
    /// Show the keys under a prefix.
    ShowKeys(Vec<u8>),
    /// Show the changes of the keys with a prefix.
    ShowChanges(Vec<u8>),
    /// Show what takes the space under a prefix.
    ShowSpace(Vec<u8>),
    /// Search all keys.
    FindKeys(String),
    /// Open the editor for a new key.
    CreateKey(Vec<u8>),
    /// Revoke leases, which the user has confirmed.
    RevokeLeases(Vec<i64>),
    /// Show who can read or write a key or a range, or what a user may do.
    ShowAccess(String),
    /// Change users, roles or authentication, which the user has confirmed.
    Access(AccessRequest),
    /// Change keys that have not changed since the user saw them. A message shows the outcome.
    Edit(EditRequest),
    /// Send an edit that was held back until its name was typed.
    ConfirmEdit(RequestId, EditRequest),
    /// Perform an operation whose outage the user has accepted, while these voters were absent.
    PerformWithOutage(Operation, Vec<String>),
    /// Accept the risks of a step of the plan and start it.
    ConfirmStep(operations::plans::Prompt),
    /// Show the versions of a key.
    ShowHistory(Vec<u8>),
    /// Show the keys that were deleted under a prefix; with `since`, those that existed at this
    /// revision.
    ShowDeleted {
        prefix: Vec<u8>,
        since: i64,
    },
    /// Show all keys as they were at a revision, with the cursor on this one.
    ShowPast {
        revision: i64,
        key: Vec<u8>,
    },
    /// Show how two prefixes differ.
    Compare(Comparison),
    /// Show what is wrong with the member of this name.
    ExplainMember(String),
    /// Show the log of one node, or of all.
    ShowLogs(Option<String>),
    /// Show a drill: its report, its run or its description.
    ShowDrill(String),
    /// Show the description of a drill, and ask whether to run it.
    OfferDrill(String),
    /// Open the page of a plan.
    OpenPlan(PlanKind),
    /// Open the plans of these requests, one after the other. Missing arguments are asked for.
    Request(Vec<PlanRequest>),
    Menu(dialog::Menu),
    Assess,
    Reconnect(Remembrance),
    UseStore(PathBuf),
    /// Write a report to this file, or ask for one.
    Report(Option<String>),
    /// Allow changes, which the user has confirmed, and go on with this.
    AllowWrites(Box<Command>),
    /// Edit the bytes of a value that is not text, in the user's own editor if `outside`.
    EditBytes {
        outside: bool,
    },
    /// Replace the file to which a value is to be saved.
    ReplaceFile,
    /// Open a question.
    Ask(Confirm),
    /// Open a line to type into. The current screen receives the text.
    Prompt(Prompt),
    /// Replace the path that is being typed by a longer one, and show the names that begin with it.
    Complete {
        typed: String,
        path: String,
        names: Vec<String>,
    },
    Clusters(ClusterCommand),
    /// Draw with another theme.
    UseTheme(&'static str),
    /// Ask again before all data is deleted.
    AskPurge,
    /// Ask whether this session may change the cluster from now on.
    AskToWrite,
    /// Refuse all changes from now on.
    ReadOnly,
    /// Open a snapshot file. The session continues until the file can be shown.
    OpenFile(PathBuf),
    Quit(Outcome),
}

/// What concerns other clusters than the one that is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterCommand {
    /// Show another cluster, or the list of all.
    Visit(Place),
    /// Show a snapshot file that has been opened, and then this cluster again.
    ShowFile(PathBuf),
    ShowTime {
        at: String,
        next: AfterRestore,
    },
    /// Open the page on which a saved connection is changed, or a new one made.
    Edit(Option<String>),
    /// The same for other hosts or another login of the same cluster.
    Reroute(String),
    /// Test a saved connection.
    Test(String),
    /// Remove a saved connection, which the user has confirmed.
    Remove(String),
}

/// An entry of the command palette.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub text: String,
    pub about: String,
    pub command: Command,
    /// Why it cannot be done now.
    pub refused: Option<String>,
}

impl Command {
    /// Shows a time of the backup store, and plans to put this namespace back.
    pub fn restore_namespace(name: &str, at: String) -> Command {
        Command::Clusters(ClusterCommand::ShowTime {
            at,
            next: AfterRestore::PutBack(name.to_owned()),
        })
    }
}

impl Entry {
    pub fn new(text: impl Into<String>, about: impl Into<String>, command: Command) -> Self {
        Self { text: text.into(), about: about.into(), command, refused: None }
    }

    pub fn refused(self, refused: Option<String>) -> Self {
        Self { refused, ..self }
    }
}

/// Collects what a screen asks for.
#[derive(Debug, Default)]
pub struct Outbox {
    last_id: RequestId,
    pub effects: Vec<Effect>,
    pub commands: Vec<Command>,
    /// The latest message for the user.
    pub notice: Option<(Tone, String)>,
}

impl Outbox {
    /// A number that no request has had.
    pub fn next_id(&mut self) -> RequestId {
        self.last_id += 1;
        self.last_id
    }

    /// Has an effect executed.
    pub fn send(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Has requests sent to the supervisor.
    pub fn request(&mut self, requests: Vec<Request>) {
        self.send(Effect::Supervisor(SupervisorCommand::Perform(requests)));
    }

    /// Has a command executed.
    pub fn run(&mut self, command: Command) {
        self.commands.push(command);
    }

    /// Shows a message for a few seconds.
    pub fn notify(&mut self, tone: Tone, text: impl Into<String>) {
        self.notice = Some((tone, text.into()));
    }

    /// Copies a text to the clipboard, and says so.
    pub fn copy(&mut self, what: &str, text: Vec<u8>) {
        let size = text::size(text.len() as i64);
        if text.len() > COPIED_MOST {
            let most = text::size(COPIED_MOST as i64);
            let text = format!(
                "not copied: {size}, and terminals accept {most}; press S to save it to a file"
            );
            return self.notify(Tone::Warn, text);
        }
        self.notify(Tone::Good, format!("copied {what}, {size}"));
        self.send(Effect::Copy(text));
    }

    /// Opens a line to type into. What is typed replaces the text.
    pub fn prompt_replacing(&mut self, label: impl Into<String>, text: &str) {
        self.run(Command::Prompt(Prompt::replacing(label, text)));
    }

    /// Opens a line to type into, behind the text.
    pub fn prompt(&mut self, label: impl Into<String>, text: &str) {
        self.run(Command::Prompt(Prompt::new(label, text)));
    }
}
