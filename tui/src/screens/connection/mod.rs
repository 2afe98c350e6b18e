//! The page Connection: how a remote cluster is reached, saved under a name, and tested.
//!
//! What is typed is saved first and tested then, so that a test never concerns anything else than what
//! is opened later.

mod fields;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{ClusterCommand, Command, Outbox};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::{Code, Key};
use crate::messages::clusters::{ContextFields, Place, ReachBy};
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::text_input::TextInput;
use client::Failure;
use fields::{FIELDS, Kind, WAYS};
use operations::connection_test::ConnectionTest;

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
    /// As they were read, with the suggestions.
    first: ContextFields,
    reach_by: ReachBy,
    /// Whether it was opened to give the same cluster other addresses.
    is_rerouting: bool,
    /// The files that begin with what is typed.
    files: Vec<String>,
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
        let mut fields = ContextFields { reach_by: self.reach_by, ..ContextFields::default() };
        for (field, input) in FIELDS.iter().zip(&self.inputs) {
            *(field.text)(&mut fields) = input.text().trim().to_owned();
        }
        fields
    }

    fn fill(&mut self, mut fields: ContextFields) {
        self.reach_by = fields.reach_by;
        if self.is_rerouting {
            fields.same_cluster = "yes".to_owned();
            self.step(2);
        }
        for (field, input) in FIELDS.iter().zip(&mut self.inputs) {
            *input = TextInput::line((field.text)(&mut fields));
        }
        self.first = fields;
    }

    pub fn reroute(&mut self, out: &mut Outbox, name: String) {
        self.begin(out, Some(name));
        self.is_rerouting = true;
    }

    /// The numbers of the fields that are shown.
    fn shown(&self) -> Vec<usize> {
        let is_shown = |at: &usize| {
            FIELDS[*at].ways.contains(&self.reach_by)
                && (FIELDS[*at].kind != Kind::SameCluster || self.saved.is_some())
        };
        (0..FIELDS.len()).filter(is_shown).collect()
    }

    fn step(&mut self, by: isize) {
        let shown = self.shown();
        let place = shown.iter().position(|at| *at == self.at).unwrap_or(0);
        self.at = shown[place.saturating_add_signed(by).min(shown.len() - 1)];
        self.files.clear();
    }

    /// The text before the last name in the field, and what that name could be instead.
    fn suggestions(&self) -> (String, Vec<String>) {
        let text = self.inputs[self.at].text();
        let (mut names, last) = match FIELDS[self.at].kind {
            Kind::SshHosts => (
                self.first.ssh_names.clone(),
                text.rsplit([',', ' ', '@']).next().unwrap_or_default(),
            ),
            Kind::KubeContext => (self.first.kube_names.clone(), text.as_str()),
            Kind::YesOrNo | Kind::SameCluster => {
                (vec!["yes".to_owned(), "no".to_owned()], text.as_str())
            }
            _ => (Vec::new(), ""),
        };
        match names.iter().position(|name| name == last) {
            Some(taken) => {
                names.rotate_left(taken + 1);
                names.pop();
            }
            None => names.retain(|name| name.starts_with(last)),
        }
        (text[..text.len() - last.len()].to_owned(), names)
    }

    fn type_key(&mut self, out: &mut Outbox, key: Key) {
        self.problem = None;
        let input = &self.inputs[self.at];
        let is_at_end = input.column == input.text().chars().count();
        let way = WAYS.iter().position(|way| *way == self.reach_by).unwrap_or(0);
        match (FIELDS[self.at].kind, key.code) {
            (Kind::Way, Code::Right | Code::Char(' ')) => {
                self.reach_by = WAYS[(way + 1) % WAYS.len()]
            }
            (Kind::Way, Code::Left) => self.reach_by = WAYS[(way + WAYS.len() - 1) % WAYS.len()],
            (Kind::Pem | Kind::Store, Code::Right) if is_at_end => {
                out.send(Effect::CompleteFile(input.text()))
            }
            (_, Code::Right) if is_at_end => {
                let (before, names) = self.suggestions();
                if let Some(name) = names.first() {
                    self.inputs[self.at] = TextInput::line(&(before + name));
                }
            }
            _ => {
                self.input().press(key);
            }
        }
    }

    /// Text that is typed at the choice is for the field after it.
    fn input(&mut self) -> &mut TextInput {
        if FIELDS[self.at].kind == Kind::Way {
            self.step(1);
        }
        &mut self.inputs[self.at]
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
        let is_needed = |at: &usize| match FIELDS[*at].kind {
            Kind::Name | Kind::SshHosts | Kind::KubeContext => true,
            Kind::Urls => self.reach_by == ReachBy::Urls,
            _ => false,
        };
        if let Some(at) = self
            .shown()
            .into_iter()
            .filter(is_needed)
            .find(|at| self.inputs[*at].text().trim().is_empty())
        {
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
                vec![Action::Open, Action::EditConnection, Action::TestConnection, Action::Back]
            }
        }
    }

    fn act(&mut self, _shared: &Shared, out: &mut Outbox, action: Action) {
        match (action, self.saved.clone()) {
            (Action::Open, Some(name)) => {
                out.run(Command::Clusters(ClusterCommand::Visit(Place::Context(name))))
            }
            (Action::EditConnection, name) => {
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
        let last = self.shown().pop().unwrap_or(0);
        match (action, key.code) {
            (Some(Action::Cancel), _) => out.run(Command::Return),
            // What is typed while a file is read or written would be lost or not saved.
            _ if !self.is_ready() => {}
            (Some(Action::Save), _) => self.save(out),
            (None, Code::Enter) if self.at == last => self.save(out),
            (Some(Action::NextField), _) if self.at == last => self.at = 0,
            (Some(Action::NextField), _) | (None, Code::Enter | Code::Down) => self.step(1),
            (None, Code::Up | Code::BackTab) => self.step(-1),
            (None, _) => self.type_key(out, key),
            _ => {}
        }
    }

    fn paste(&mut self, text: &str) {
        if self.is_ready() {
            self.problem = None;
            self.input().paste(text);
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
            Msg::Files { typed, path, names }
                if self.inputs[self.at].text() == typed
                    && matches!(FIELDS[self.at].kind, Kind::Pem | Kind::Store) =>
            {
                self.inputs[self.at] = TextInput::line(&path);
                self.files = names;
                None
            }
            other => Some(other),
        }
    }
}
