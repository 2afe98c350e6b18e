//! The page Connection: how a remote cluster is reached, saved under a name, and tested.
//!
//! What is typed is saved first and tested then, so that a test never concerns anything else than what
//! is opened later.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{ClusterCommand, Command, Outbox};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::{Code, Key};
use crate::messages::clusters::{ContextFields, Place};
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::text_input::TextInput;
use client::Failure;
use operations::connection_test::ConnectionTest;

/// A line to type into.
struct Field {
    label: &'static str,
    /// Shown in place of an empty text: what that means.
    empty: &'static str,
    help: &'static str,
    text: fn(&mut ContextFields) -> &mut String,
}

const FIELDS: [Field; 10] = [
    Field {
        label: "Name",
        empty: "your name for the cluster, like prod",
        help: "Letters, digits and -_.@",
        text: |it| &mut it.name,
    },
    Field {
        label: "Addresses",
        empty: "https://10.0.0.1:2379",
        help: "Client URLs of the members, separated by commas. One is enough: it names the others.",
        text: |it| &mut it.endpoints,
    },
    Field {
        label: "CA certificate",
        empty: "the CAs that this machine trusts",
        help: "File with the CA certificate that signed the members' certificates (PEM)",
        text: |it| &mut it.cacert,
    },
    Field {
        label: "Certificate",
        empty: "none",
        help: "File with a client certificate, if the members require one (PEM)",
        text: |it| &mut it.cert,
    },
    Field {
        label: "Key",
        empty: "none",
        help: "File with the private key of the client certificate (PEM)",
        text: |it| &mut it.key,
    },
    Field {
        label: "User",
        empty: "none",
        help: "The etcd user to log in as, if authentication is on",
        text: |it| &mut it.user,
    },
    Field {
        label: "Password from",
        empty: "prompt: you are prompted for it",
        help: "prompt, env:VARIABLE, file:PATH or command:COMMAND. The password is not saved.",
        text: |it| &mut it.password_from,
    },
    Field {
        label: "Colour",
        empty: "none",
        help: "Colour of the name in the header: red, yellow, green, cyan, blue or magenta",
        text: |it| &mut it.color,
    },
    Field {
        label: "May change it",
        empty: "no",
        help: "yes, or no for read-only sessions",
        text: |it| &mut it.write,
    },
    Field {
        label: "Separator",
        empty: "/",
        help: "Character between the parts of a key, which makes directories of them",
        text: |it| &mut it.separator,
    },
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Typing,
    Saving(RequestId),
    Testing(RequestId),
    Tested(Vec<ConnectionTest>),
    /// The test could not be made.
    Failed(String),
}

#[derive(Debug, Default)]
pub struct ConnectionScreen {
    /// The name under which it is saved.
    saved: Option<String>,
    inputs: [TextInput; FIELDS.len()],
    /// The field that is typed into.
    at: usize,
    /// Where the first texts come from.
    origin: String,
    problem: Option<String>,
    /// The request for the texts of the fields.
    reading: Option<RequestId>,
    stage: Stage,
}

impl ConnectionScreen {
    /// Reads a saved connection, or suggestions for a new one.
    pub fn begin(&mut self, out: &mut Outbox, name: Option<String>) {
        let id = out.next_id();
        *self = Self { saved: name.clone(), reading: Some(id), ..Self::default() };
        out.send(Effect::ReadContext(id, name));
    }

    /// Tests a saved connection.
    pub fn test(&mut self, out: &mut Outbox, name: String) {
        let id = out.next_id();
        (self.saved, self.at) = (Some(name.clone()), 0);
        self.stage = Stage::Testing(id);
        out.send(Effect::TestConnection(id, name));
    }

    /// Whether the fields can be typed into.
    fn is_ready(&self) -> bool {
        self.stage == Stage::Typing && self.reading.is_none()
    }

    fn fields(&self) -> ContextFields {
        let mut fields = ContextFields::default();
        for (field, input) in FIELDS.iter().zip(&self.inputs) {
            *(field.text)(&mut fields) = input.text().trim().to_owned();
        }
        fields
    }

    fn fill(&mut self, mut fields: ContextFields) {
        for (field, input) in FIELDS.iter().zip(&mut self.inputs) {
            *input = TextInput::line((field.text)(&mut fields));
        }
        self.origin = fields.origin;
    }

    /// The field that has to do with the step at which the test failed.
    fn field_to_change(&self) -> usize {
        let Stage::Tested(tests) = &self.stage else { return 0 };
        let failed = tests.iter().filter(|test| !test.waits).find_map(ConnectionTest::failed);
        let label = match failed {
            None => return 0,
            Some("TLS") => "CA certificate",
            Some("login" | "read") => "User",
            Some(_) => "Addresses",
        };
        FIELDS.iter().position(|field| field.label == label).unwrap_or(0)
    }

    fn save(&mut self, out: &mut Outbox) {
        // Without these two there is no connection.
        if let Some(at) = (0..2).find(|at| self.inputs[*at].text().trim().is_empty()) {
            self.at = at;
            self.problem = Some(format!("{} is missing", FIELDS[at].label));
            return;
        }
        let id = out.next_id();
        self.stage = Stage::Saving(id);
        let replaces = self.saved.clone();
        out.send(Effect::SaveContext { id, fields: Box::new(self.fields()), replaces });
    }

    fn on_reply(&mut self, out: &mut Outbox, outcome: Result<Reply, Failure>) {
        match (std::mem::take(&mut self.stage), outcome) {
            (_, Ok(Reply::ContextSaved)) => self.test(out, self.fields().name),
            (_, Ok(Reply::ConnectionTests(tests))) => self.stage = Stage::Tested(tests),
            (Stage::Testing(_), Err(failure)) => self.stage = Stage::Failed(failure.text),
            (_, Err(failure)) => self.problem = Some(failure.text),
            _ => {}
        }
    }
}

impl Screen for ConnectionScreen {
    fn title(&self) -> &'static str {
        "Connection"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "how a remote cluster is reached"
    }

    fn needs_cluster(&self) -> bool {
        false
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        match self.editing() {
            Some(_) => vec![Action::Save, Action::NextField, Action::Cancel],
            None => {
                vec![Action::Open, Action::ClusterSession, Action::TestConnection, Action::Back]
            }
        }
    }

    fn act(&mut self, _shared: &Shared, out: &mut Outbox, action: Action) {
        match (action, self.saved.clone()) {
            (Action::Open, Some(name)) => {
                out.run(Command::Clusters(ClusterCommand::Visit(Place::Context(name))))
            }
            (Action::ClusterSession, name) => {
                let at = self.field_to_change();
                self.begin(out, name);
                self.at = at;
            }
            (Action::TestConnection | Action::Refresh, Some(name)) => self.test(out, name),
            (Action::Back, _) => out.run(Command::Return),
            _ => {}
        }
    }

    fn editing(&self) -> Option<Mode> {
        matches!(self.stage, Stage::Typing | Stage::Saving(_)).then_some(Mode::Editor)
    }

    fn edit(&mut self, _shared: &Shared, out: &mut Outbox, key: Key, action: Option<Action>) {
        let last = FIELDS.len() - 1;
        match (action, key.code) {
            (Some(Action::Cancel), _) => out.run(Command::Return),
            // What is typed while a file is read or written would be lost or not saved.
            _ if !self.is_ready() => {}
            (Some(Action::Save), _) => self.save(out),
            (None, Code::Enter) if self.at == last => self.save(out),
            (Some(Action::NextField), _) => self.at = (self.at + 1) % FIELDS.len(),
            (None, Code::Enter | Code::Down) => self.at = (self.at + 1).min(last),
            (None, Code::Up | Code::BackTab) => self.at = self.at.saturating_sub(1),
            (None, _) => {
                self.problem = None;
                self.inputs[self.at].press(key);
            }
            _ => {}
        }
    }

    fn paste(&mut self, text: &str) {
        if self.is_ready() {
            self.problem = None;
            self.inputs[self.at].paste(text);
        }
    }

    fn receive(&mut self, _shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let waits_for = match &self.stage {
            Stage::Saving(id) | Stage::Testing(id) => Some(*id),
            _ => None,
        };
        match msg {
            Msg::Reply(id, outcome) if self.reading == Some(id) => {
                self.reading = None;
                match outcome {
                    Ok(Reply::Context(fields)) => self.fill(*fields),
                    Ok(_) => {}
                    Err(failure) => self.problem = Some(failure.text),
                }
                None
            }
            Msg::Reply(id, outcome) if waits_for == Some(id) => {
                self.on_reply(out, outcome);
                None
            }
            other => Some(other),
        }
    }
}
