//! The screen Access: users, roles and permissions, who may do what and why, and authentication.
//!
//! Every change says first who gains or loses what. Users and roles are read again when the auth
//! revision has changed; old versions of etcd write each such question to their log, so it is asked
//! only while the screen is visible.

mod answer;
mod authentication;
mod effect;
mod matrix;
mod prompts;
mod rights;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::{READ_ONLY, Shared};
use crate::commands::dialog::{Confirm, Subject};
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::access::{AccessRequest, AuthChange, AuthFacts, ROOT};
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use answer::Answer;
use client::key_range::KeyRange;
use client::{Failure, FailureKind};
use matrix::{Matrix, Row};
use operations::time::Now;
use prompts::{PasswordFor, PromptFor};
use protocol::Request;

const READ_EVERY_MS: u64 = 5_000;
const ONLY_ROOT: &str =
    "only a user with the role root may do that: press L to log in as another user";

#[derive(Debug, Default)]
pub struct AccessScreen {
    facts: Option<AuthFacts>,
    failure: Option<Failure>,
    reading: Option<RequestId>,
    read_at: Option<Now>,
    matrix: Matrix,
    /// What was typed: a key, a range of keys, or a user.
    question: Option<String>,
    /// Whether the answer fills the screen.
    is_opened: bool,
    /// Lines of the answer above the first visible one.
    scroll: usize,
    prompt: PromptFor,
    /// The request under way, and what undoes it.
    running: Option<(RequestId, AccessRequest, Option<Vec<AuthChange>>)>,
    /// What undoes the changes that were made, the last one last.
    undo: Vec<(String, Vec<AuthChange>)>,
    /// Whether the cluster was asked who this is.
    is_identified: bool,
    is_shown: bool,
}

impl AccessScreen {
    fn read(&mut self, out: &mut Outbox, known: Option<(bool, u64)>) {
        if self.reading.is_none() {
            let id = out.next_id();
            self.reading = Some(id);
            out.send(Effect::Access(id, AccessRequest::Read { known }));
        }
    }

    fn on_read(&mut self, now: Now, outcome: Result<Reply, Failure>) {
        self.reading = None;
        self.read_at = Some(now);
        match outcome {
            Ok(Reply::Access(facts)) => {
                self.matrix.fill(&facts);
                self.facts = Some(facts);
                self.failure = None;
            }
            Ok(_) => self.failure = None,
            Err(failure) => self.failure = Some(failure),
        }
    }

    /// Shows who may read or write a key.
    pub fn ask_about(&mut self, question: &str) {
        self.question = Some(question.to_owned()).filter(|text| !text.trim().is_empty());
        self.scroll = 0;
    }

    /// The answer to the question or, without one, what is known of the row under the cursor.
    fn answer(&self, facts: &AuthFacts) -> Answer {
        if let Some(question) = &self.question {
            return answer::about(facts, question);
        }
        match self.matrix.row() {
            Some(Row::User(user)) => answer::about_user(facts, user),
            Some(Row::Keys(permission)) => answer::about_keys(facts, &permission.range()),
            Some(Row::Heading) | None => answer::about_keys(facts, &KeyRange::all()),
        }
    }

    fn filter(&mut self, text: &str) {
        self.matrix.list.filter = text.to_owned();
        if let Some(facts) = &self.facts {
            self.matrix.fill(facts);
        }
    }

    /// Why this session can change nothing here; `None` if it can.
    fn refusal(&self, shared: &Shared) -> Option<&'static str> {
        match &self.facts {
            _ if shared.session.read_only => Some(READ_ONLY),
            None => Some("users and roles have not been read yet"),
            Some(facts) if !facts.is_complete => Some(ONLY_ROOT),
            Some(_) => None,
        }
    }

    /// Asks whether to make changes, after saying who gains or loses what.
    fn propose(&mut self, shared: &Shared, out: &mut Outbox, changes: Vec<AuthChange>) {
        let title = changes.first().map(ToString::to_string).unwrap_or_default();
        self.propose_as(shared, out, title, changes);
    }

    fn propose_as(
        &self,
        shared: &Shared,
        out: &mut Outbox,
        title: String,
        changes: Vec<AuthChange>,
    ) {
        if let Some(reason) = self.refusal(shared) {
            return out.notify(Tone::Warn, reason);
        }
        let facts = self.facts.clone().unwrap_or_default();
        let question = effect::question(&facts, &title, &changes);
        let label = text::capitalized(title.split([' ', ':']).next().unwrap_or("ok"));
        let request = AccessRequest::Change { title, changes };
        let confirm = Confirm::cancel_or(Subject::Fixed(question), label, Command::Access(request));
        out.run(Command::Ask(confirm));
    }

    /// Sends a request that the user has confirmed.
    pub fn request(&mut self, out: &mut Outbox, request: AccessRequest) {
        if let Some((_, running, _)) = &self.running {
            return out.notify(Tone::Warn, format!("wait: {} is in progress", running.title()));
        }
        let undo = match (&request, &self.facts) {
            (AccessRequest::Change { changes, .. }, Some(facts)) => effect::undo(facts, changes),
            _ => None,
        };
        let id = out.next_id();
        out.notify(Tone::Text, format!("{} …", request.title()));
        out.send(Effect::Access(id, request.clone()));
        self.running = Some((id, request, undo));
    }

    fn on_done(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        request: AccessRequest,
        undo: Option<Vec<AuthChange>>,
        outcome: Result<Reply, Failure>,
    ) {
        let title = request.title();
        // What was read before the change is out of date.
        self.reading = None;
        self.read(out, None);
        if let Err(failure) = outcome {
            let text = match failure.kind {
                kind if kind.may_have_applied() => {
                    format!("no response: it may or may not be done: {title}")
                }
                FailureKind::Denied => format!("not done: {title}: {ONLY_ROOT}"),
                _ => format!("not done: {title}: {}", failure.text),
            };
            return out.notify(Tone::Bad, text);
        }
        let text = match (request, undo) {
            (AccessRequest::Change { changes, .. }, undo) => {
                self.show_result(&changes);
                let undone = self.undo.pop_if(|(_, undo)| *undo == changes).is_some();
                match undo.filter(|_| !undone) {
                    Some(undo) => {
                        self.undo.push((format!("undo: {title}"), undo));
                        format!("done: {title}; press U to undo it")
                    }
                    None => format!("done: {title}"),
                }
            }
            (AccessRequest::Enable(password), _) => {
                let (name, title) = (ROOT.to_owned(), shared.session.title.clone());
                if !shared.session.local {
                    out.send(Effect::KeepLogin { cluster: title, user: name, password });
                } else if shared.cluster.view.engine == "etcd" {
                    // The supervisor asks etcd for changes of members, and our own nodes need no user.
                    out.request(vec![Request::Login { name, password: password.0 }]);
                }
                "authentication is on, and you are root; the next session asks for this password"
                    .to_owned()
            }
            (AccessRequest::Disable, _) => "authentication is off".to_owned(),
            (AccessRequest::LogIn { user, .. }, _) => format!("you are {user}"),
            _ => return,
        };
        out.notify(Tone::Good, text);
    }

    /// Puts the cursor on what was added, as soon as it has been read.
    fn show_result(&mut self, changes: &[AuthChange]) {
        let Some(facts) = &mut self.facts else { return };
        changes.iter().for_each(|change| effect::apply(facts, change));
        self.matrix.fill(facts);
        match changes {
            [AuthChange::AddUser { user, .. }] => self.matrix.select(&Row::User(user.clone())),
            [AuthChange::AddRole(role)] => self.matrix.select_role(role),
            [AuthChange::GrantPermission { permission, .. }] => {
                self.matrix.select(&Row::Keys(permission.clone()));
            }
            _ => {}
        }
    }

    /// Grants or revokes what the cell under the cursor stands for.
    fn toggle(&mut self, shared: &Shared, out: &mut Outbox) {
        let (Some(row), Some(role), Some(facts)) =
            (self.matrix.row().cloned(), self.matrix.role().map(str::to_owned), &self.facts)
        else {
            return;
        };
        let change = match row {
            Row::Heading => return,
            Row::User(user) => match facts.users.get(&user).is_some_and(|it| it.contains(&role)) {
                true => AuthChange::RevokeRole { user, role },
                false => AuthChange::GrantRole { user, role },
            },
            Row::Keys(like) => match facts.permission(&role, &like).cloned() {
                Some(permission) => AuthChange::RevokePermission { role, permission },
                None => return self.ask_for_permission(shared, out),
            },
        };
        self.propose(shared, out, vec![change]);
    }

    /// Asks what the role under the cursor is to permit.
    fn ask_for_permission(&mut self, shared: &Shared, out: &mut Outbox) {
        let role = self.matrix.role().map(str::to_owned);
        match (self.refusal(shared), role) {
            (Some(reason), _) => out.notify(Tone::Warn, reason),
            (None, Some(role)) if role != ROOT => {
                let text = match self.matrix.row() {
                    Some(Row::Keys(permission)) => {
                        format!("{} {}", permission.kind.as_str(), permission.range())
                    }
                    _ => "readwrite ".to_owned(),
                };
                self.ask_with(out, PromptFor::Permission(role), &text);
            }
            (None, _) => {
                let text =
                    "the role root permits everything: press r to add a role, or ← → to choose one";
                out.notify(Tone::Text, text);
            }
        }
    }

    /// What a key does that changes something.
    fn change(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        if let Some(reason) = self.refusal(shared) {
            return out.notify(Tone::Warn, reason);
        }
        let user = match self.matrix.row() {
            Some(Row::User(user)) => Some(user.clone()),
            _ => None,
        };
        let role = self.matrix.role().map(str::to_owned);
        match (action, user) {
            (Action::AddUser, _) => self.ask(out, PromptFor::NewUser),
            (Action::AddRole, _) => self.ask(out, PromptFor::NewRole),
            (Action::ToggleGrant, _) => self.toggle(shared, out),
            (Action::Grant, _) => self.ask_for_permission(shared, out),
            (Action::DeleteUser, Some(user)) => {
                self.propose(shared, out, vec![AuthChange::DeleteUser(user)]);
            }
            (Action::SetPassword, Some(user)) => {
                self.ask(out, PromptFor::Password(PasswordFor::User(user)));
            }
            (Action::DeleteRole, _) => match role.filter(|role| {
                self.facts.as_ref().is_some_and(|facts| facts.roles.contains_key(role))
            }) {
                Some(role) => self.propose(shared, out, vec![AuthChange::DeleteRole(role)]),
                None => out.notify(Tone::Text, "← → choose the role to delete"),
            },
            (Action::UndoAccess, _) => match self.undo.last().cloned() {
                Some((title, changes)) => self.propose_as(shared, out, title, changes),
                None => out.notify(Tone::Text, "nothing that was done here can be undone"),
            },
            (Action::Authentication, _) => {
                let enabled = self.facts.as_ref().and_then(|facts| facts.identity.enabled);
                match enabled {
                    Some(true) => out.run(Command::Ask(authentication::disable())),
                    _ => self.ask(out, PromptFor::Password(PasswordFor::Root)),
                }
            }
            _ => out.notify(Tone::Text, "put the cursor on a user first"),
        }
    }

    fn go_back(&mut self) {
        if self.is_opened {
            self.is_opened = false;
        } else if self.question.is_some() {
            self.question = None;
        } else if !self.matrix.list.filter.is_empty() {
            self.filter("");
        }
        self.scroll = 0;
    }

    /// Scrolls the answer.
    fn scroll_by(&mut self, shared: &Shared, lines: i64) {
        let Some(facts) = &self.facts else { return };
        let room = layout::inner_rows(view::parts(self, shared).answer);
        let most = self.answer(facts).lines.len().saturating_sub(room) as i64;
        self.scroll = (self.scroll as i64).saturating_add(lines).clamp(0, most) as usize;
    }
}

impl Screen for AccessScreen {
    fn title(&self) -> &'static str {
        "Access"
    }

    fn number(&self) -> Option<u8> {
        Some(5)
    }

    fn about(&self) -> &'static str {
        "users, roles, and who may read and write which keys"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let file = shared.session.file.is_some();
        file.then(|| "users and roles of a snapshot file are not shown".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let mut hints = vec![Action::WhoMay];
        if self.is_opened || self.question.is_some() {
            hints.push(Action::Back);
        }
        match self.refusal(shared) {
            None => hints.extend([
                Action::Authentication,
                Action::ToggleGrant,
                Action::AddUser,
                Action::AddRole,
                Action::Grant,
                Action::SetPassword,
                Action::DeleteUser,
            ]),
            Some(_) => hints.extend([Action::LogIn, Action::Filter, Action::Open]),
        }
        hints
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let height = usize::from(view::parts(self, shared).matrix.height.saturating_sub(3)).max(1);
        match action {
            Action::WhoMay => self.ask(out, PromptFor::Question),
            Action::Filter => self.ask(out, PromptFor::Filter),
            Action::LogIn => self.ask(out, PromptFor::LogIn),
            Action::Open => self.is_opened = true,
            Action::Back => self.go_back(),
            Action::Refresh => self.read(out, None),
            Action::AddUser
            | Action::AddRole
            | Action::ToggleGrant
            | Action::Grant
            | Action::DeleteUser
            | Action::DeleteRole
            | Action::SetPassword
            | Action::Authentication
            | Action::UndoAccess => self.change(shared, out, action),
            Action::Up if self.is_opened => self.scroll_by(shared, -1),
            Action::Down if self.is_opened => self.scroll_by(shared, 1),
            Action::PageUp if self.is_opened => self.scroll_by(shared, -10),
            Action::PageDown if self.is_opened => self.scroll_by(shared, 10),
            _ => {
                self.matrix.act(action, height);
                // The answer is about what is under the cursor again.
                self.question = None;
                self.scroll = 0;
            }
        }
    }

    fn click(&mut self, _shared: &Shared, _out: &mut Outbox, hit: Hit) {
        match hit {
            Hit::Row(index) => {
                self.matrix.list.cursor = index;
                self.question = None;
            }
            Hit::Column(index) => self.matrix.column = index,
            Hit::Pane => self.is_opened = true,
            _ => {}
        }
    }

    fn wheel(&mut self, shared: &Shared, hit: Hit, lines: i32) {
        match hit {
            Hit::Pane => self.scroll_by(shared, i64::from(lines)),
            _ => self.matrix.step(i64::from(lines)),
        }
    }

    fn opened(&mut self, _shared: &Shared, out: &mut Outbox) {
        self.read(out, None);
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let Msg::Reply(id, outcome) = msg else { return Some(msg) };
        if self.reading == Some(id) {
            self.on_read(shared.now, outcome);
        } else if let Some((_, request, undo)) = self.running.take_if(|(it, ..)| *it == id) {
            self.on_done(shared, out, request, undo, outcome);
        } else {
            return Some(Msg::Reply(id, outcome));
        }
        None
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        let refused = |failure: &Failure| failure.kind.is_about_rights();
        let mut endpoints = shared.cluster.endpoints.iter();
        let answers = endpoints.any(|it| it.answers() || it.failure.as_ref().is_some_and(refused));
        if !self.is_identified && answers && shared.session.file.is_none() {
            self.is_identified = true;
            let id = out.next_id();
            out.send(Effect::Access(id, AccessRequest::Identify));
        }
        let is_due = self.read_at.is_none_or(|at| shared.now.since(at) >= READ_EVERY_MS);
        if self.is_shown && is_due && self.running.is_none() {
            let facts = self.facts.as_ref().filter(|_| self.failure.is_none());
            self.read(out, facts.and_then(|it| Some((it.identity.enabled?, it.revision?))));
        }
    }

    fn updated(&mut self, shared: &Shared, _out: &mut Outbox, is_shown: bool) {
        self.is_shown = is_shown;
        if is_shown {
            let height = view::parts(self, shared).matrix.height.saturating_sub(3);
            self.matrix.list.follow_cursor(self.matrix.rows.len(), usize::from(height).max(1));
        }
    }

    fn entries(&self, _shared: &Shared) -> Vec<Entry> {
        let ask = Command::ActOn("Access", Action::WhoMay);
        let users = Command::Show("Access");
        vec![
            Entry::new("who KEY", "show who can read or write a key", ask),
            Entry::new("users", "show users and roles, and what each may do", users.clone()),
            Entry::new("auth", "show whether authentication is on, and change it", users),
        ]
    }

    fn typed(&self, _shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
        (word == "who").then(|| {
            let ask = Command::ShowAccess(argument.to_owned());
            Entry::new(format!("who {argument}"), "show who can read or write it", ask)
        })
    }

    fn prompt_changed(&mut self, text: &str) {
        match self.prompt {
            // The answer follows what is typed.
            PromptFor::Question => self.ask_about(text),
            PromptFor::Filter => self.filter(text),
            _ => {}
        }
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        self.entered(shared, out, text)
    }

    fn complete(&mut self, _: &Shared, out: &mut Outbox, word: &str, text: &str) -> bool {
        let completes = word == "who" || (word.is_empty() && self.prompt == PromptFor::Question);
        if completes {
            self.complete_question(out, text);
        }
        completes
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        self.facts.is_some() || self.failure.is_some()
    }
}

/// Why users and roles cannot be shown.
fn failure_text(failure: &Failure) -> String {
    match failure.kind {
        FailureKind::Login => format!("✗ {}; press L to log in as another user", failure.text),
        _ => format!("✗ cannot read users and roles: {}; trying again", failure.text),
    }
}
