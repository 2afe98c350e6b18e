//! The page Backup: saves a snapshot of a member to a file, and offers to look into it.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::messages::snapshot::{SaveProgress, SaveStep, SavedSnapshot};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use operations::cluster::member_row::MemberRow;
use operations::time::{self, Now};
use protocol::Role;
use std::path::PathBuf;

const NAME_LENGTH_MAX: usize = 60;

#[derive(Debug, Default)]
pub struct BackupScreen {
    /// The member to ask.
    members: List,
    file: String,
    state: State,
    /// Messages of earlier runs have another number.
    generation: u64,
    /// The result, until the user has been informed of it.
    news: Option<(Tone, String)>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Ready,
    Saving(Now, SaveStep),
    Saved(SavedSnapshot),
    Failed(String),
}

/// The members that can be asked for a snapshot. Learners of etcd before 3.6 refuse, so they are asked
/// only if no voter answers. A member that is cut off from the leader has old data.
fn sources(shared: &Shared) -> Vec<MemberRow> {
    let is_fit = |row: &MemberRow| row.voter || shared.cluster.has_only_learners();
    let rows = shared.cluster.rows().into_iter();
    let has_leader = shared.cluster.leader().is_some();
    rows.filter(|row| row.serves(has_leader) && is_fit(row) && row.endpoint.is_some()).collect()
}

/// A name made of the cluster and the time.
fn file_name(shared: &Shared) -> String {
    let title = shared.session.title.split(',').next().unwrap_or_default();
    let title = title.split_once("://").map_or(title, |(_, rest)| rest);
    let allowed = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' };
    let title: String = title.chars().take(NAME_LENGTH_MAX).map(allowed).collect();
    format!("{}-{}.db", title.trim_matches(['-', '.']), time::file_stamp(shared.now.unix_ms))
}

impl BackupScreen {
    fn save(&mut self, shared: &Shared, out: &mut Outbox) {
        let source = sources(shared).into_iter().nth(self.members.cursor);
        let Some(endpoint) = source.and_then(|row| row.endpoint) else {
            return out.notify(Tone::Warn, "no member can be asked for a snapshot now");
        };
        self.generation += 1;
        self.state = State::Saving(shared.now, SaveStep::Asked);
        let (generation, file) = (self.generation, PathBuf::from(&self.file));
        out.send(Effect::SaveSnapshot { generation, endpoint, file });
    }

    fn cancel(&mut self, out: &mut Outbox) {
        self.generation += 1;
        self.state = State::Ready;
        out.send(Effect::CancelSnapshot);
        out.notify(Tone::Text, "cancelled: nothing is left of the file");
    }
}

impl Screen for BackupScreen {
    fn title(&self) -> &'static str {
        "Backup"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "a snapshot that is saved to a file"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let file = shared.session.file.is_some();
        file.then(|| "this is a snapshot file already".to_owned())
    }

    fn opened(&mut self, shared: &Shared, _out: &mut Outbox) {
        self.news = None;
        if matches!(self.state, State::Saving(..)) {
            return;
        }
        let sources = sources(shared);
        let follower = sources.iter().position(|row| row.role == Role::Follower);
        self.members = List { cursor: follower.unwrap_or(0), ..List::default() };
        self.file = file_name(shared);
        self.state = State::Ready;
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        match self.state {
            State::Ready | State::Failed(_) => {
                vec![Action::SaveSnapshot, Action::Edit, Action::Back]
            }
            State::Saving(..) => vec![Action::Back],
            State::Saved(_) => vec![Action::Open, Action::Back],
        }
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match (action, &self.state) {
            (Action::Back, State::Saving(..)) => self.cancel(out),
            (Action::Back, _) => out.run(Command::Return),
            (_, State::Saving(..)) => {}
            (Action::SaveSnapshot | Action::Open, State::Saved(saved)) => {
                out.run(Command::OpenFile(saved.file.clone()));
            }
            (_, State::Saved(_)) => {}
            (Action::SaveSnapshot | Action::Open, _) => self.save(shared, out),
            (Action::Edit, _) => out.prompt(" file: ", &self.file),
            _ => {
                self.members.act(action, sources(shared).len(), 5);
            }
        }
    }

    fn click(&mut self, _shared: &Shared, _out: &mut Outbox, hit: Hit) {
        if let (Hit::Row(index), State::Ready | State::Failed(_)) = (hit, &self.state) {
            self.members.cursor = index;
        }
    }

    fn receive(&mut self, _shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let Msg::Saving { generation, progress } = msg else { return Some(msg) };
        let State::Saving(_, step) = &mut self.state else { return None };
        if generation != self.generation {
            return None;
        }
        match progress {
            SaveProgress::Step(now) => *step = now,
            SaveProgress::Saved(saved) => {
                let text = format!("saved and verified: {}", saved.file.display());
                self.news = Some((Tone::Good, text));
                self.state = State::Saved(saved);
            }
            SaveProgress::Failed(why) => {
                self.news = Some((Tone::Bad, format!("no snapshot was saved: {why}")));
                self.state = State::Failed(why);
            }
        }
        None
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        self.members.clamp(sources(shared).len());
        if let Some((tone, text)) = self.news.take().filter(|_| !is_shown) {
            out.notify(tone, text);
        }
    }

    fn prompt_entered(
        &mut self,
        _shared: &Shared,
        _out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        let name = text.trim();
        if name.is_empty() || name.ends_with('/') {
            return Err("write the name of a file".to_owned());
        }
        self.file = name.to_owned();
        Ok(())
    }

    fn complete(&mut self, _: &Shared, out: &mut Outbox, word: &str, text: &str) -> bool {
        if word.is_empty() {
            out.send(Effect::CompleteFile(text.to_owned()));
        }
        word.is_empty()
    }

    fn ages(&self) -> bool {
        matches!(self.state, State::Saving(..))
    }
}
