//! The page History: the versions of a key, what each has changed, and putting one back.

mod comparison;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use client::key_range::KeyRange;
use client::kubernetes::is_of_kubernetes;
use client::{Failure, FailureKind};
use comparison::Comparison;
use operations::cluster::quorum::Severity;
use operations::edits::{Content, EditRequest, EditSource, Extent, KeyEdit};
use operations::history::{KeyVersion, Older};
use operations::time::Now;

/// Versions below the screen that are read in advance.
const ROWS_AHEAD: usize = 20;
/// How soon a key that changes all the time is read again.
const READ_AGAIN_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub struct HistoryScreen {
    key: Vec<u8>,
    /// Newest first.
    versions: Vec<KeyVersion>,
    /// `None` before the first answer.
    older: Option<Older>,
    reading: Option<RequestId>,
    failure: Option<Failure>,
    list: List,
    /// The versions to compare, by revision: at most two.
    marked: Vec<i64>,
    comparison: Comparison,
    /// Whether keys scroll the comparison and not the list.
    focus_comparison: bool,
    /// Whether the key has changed since, or a version is compacted.
    is_changed: bool,
    read_at: Now,
    /// The version that is put back when its lease has been looked up.
    putting_back: Option<(RequestId, Content)>,
}

impl HistoryScreen {
    /// Shows the history of a key.
    pub fn show(&mut self, shared: &Shared, out: &mut Outbox, key: Vec<u8>) {
        *self = Self { key, ..Self::default() };
        self.read(shared, out);
    }

    fn read(&mut self, shared: &Shared, out: &mut Outbox) {
        let from = match self.older {
            Some(Older::Unread(position)) => Some(position),
            Some(Older::Nothing { .. }) => return,
            None => None,
        };
        if self.reading.is_none() {
            let id = out.next_id();
            self.reading = Some(id);
            let (key, serializable) = (self.key.clone(), shared.reads_serializable());
            out.send(Effect::History { id, key, from, serializable });
        }
    }

    /// Reads everything again. The versions stay until the answer arrives.
    fn reset(&mut self, shared: &Shared, out: &mut Outbox) {
        (self.older, self.reading, self.is_changed) = (None, None, false);
        self.read_at = shared.now;
        self.read(shared, out);
    }

    fn on_history(&mut self, shared: &Shared, out: &mut Outbox, outcome: Result<Reply, Failure>) {
        self.reading = None;
        match outcome {
            Ok(Reply::KeyHistory(history)) => {
                (self.failure, self.comparison.failure) = (None, None);
                let current = self.versions.get(self.list.cursor).map(|it| it.meta.mod_revision);
                if self.older.is_none() {
                    self.versions.clear();
                }
                self.versions.extend(history.versions);
                self.older = Some(history.older);
                self.comparison.readable = match history.older {
                    Older::Unread(position) => position.readable,
                    Older::Nothing { first } => first,
                };
                let is_current = |it: &KeyVersion| Some(it.meta.mod_revision) == current;
                if let Some(at) = self.versions.iter().position(is_current) {
                    self.list.cursor = at;
                }
            }
            Ok(_) => {}
            Err(failure) if failure.kind == FailureKind::Compacted => self.reset(shared, out),
            Err(failure) => self.failure = Some(failure),
        }
    }

    fn step(&mut self, shared: &Shared, action: Action) {
        let parts = view::parts(shared.size);
        if !self.focus_comparison {
            let height = layout::inner_rows(parts.versions);
            self.list.act(action, self.versions.len(), height);
            return;
        }
        let height = layout::inner_rows(parts.comparison);
        let page = height.max(1) as i64;
        let end = i64::from(i32::MAX);
        let lines = match action {
            Action::Up => -1,
            Action::Down => 1,
            Action::PageUp => -page,
            Action::PageDown => page,
            Action::First => -end,
            Action::Last => end,
            _ => 0,
        };
        self.comparison.scroll(lines, height);
    }

    fn ask_to_put_back(&self, out: &mut Outbox) {
        let Some(chosen) = self.chosen() else { return };
        let revision = text::number(chosen.meta.mod_revision.max(0) as u64);
        let question = Question {
            title: format!("Put back the version of revision {revision}?"),
            lines: vec![
                text::escape(&self.key),
                "It becomes a new version; the others stay in the history.".to_owned(),
            ],
            severity: Severity::Narrow,
        };
        let put_back = Command::ActOn("History", Action::PutBack);
        let subject = Subject::Fixed(question);
        out.run(Command::Ask(Confirm::cancel_or(subject, "Put back".to_owned(), put_back)));
    }

    /// The version under the cursor and the one before it, or the two marked ones: newer and older.
    fn compared(&self) -> (Option<&KeyVersion>, Option<&KeyVersion>) {
        let find = |revision: &i64| {
            self.versions.iter().find(|version| version.meta.mod_revision == *revision)
        };
        if let [a, b] = self.marked.as_slice() {
            return (find(a.max(b)), find(a.min(b)));
        }
        (self.versions.get(self.list.cursor), self.versions.get(self.list.cursor + 1))
    }

    fn mark(&mut self) {
        let Some(version) = self.versions.get(self.list.cursor) else { return };
        let revision = version.meta.mod_revision;
        if let Some(at) = self.marked.iter().position(|marked| *marked == revision) {
            self.marked.remove(at);
        } else {
            // A third mark replaces the older one of the two.
            if self.marked.len() == 2 {
                self.marked.remove(0);
            }
            self.marked.push(revision);
        }
    }

    /// The version that `u` puts back: the one under the cursor, or the one that was deleted there.
    fn chosen(&self) -> Option<&KeyVersion> {
        self.versions.iter().skip(self.list.cursor).find(|version| !version.deleted)
    }

    fn put_back(&mut self, shared: &Shared, out: &mut Outbox) {
        if let Some(refusal) = shared.session.write_refusal() {
            return out.notify(Tone::Warn, refusal);
        }
        let (Some(chosen), Some(latest)) = (self.chosen(), self.versions.first()) else { return };
        let revision = chosen.meta.mod_revision;
        if revision == latest.meta.mod_revision {
            return out.notify(Tone::Text, "the key has this version now");
        }
        if is_of_kubernetes(&self.key) {
            return self.preview(out);
        }
        let Some(value) = self.comparison.value(revision).cloned() else {
            return out.notify(Tone::Text, "the value has not been read yet");
        };
        let lease = if latest.deleted { chosen.meta.lease } else { latest.meta.lease };
        let content = Content { value, lease };
        if lease == 0 || !latest.deleted {
            return self.write(out, content);
        }
        // The lease of the old version may have expired.
        let id = out.next_id();
        self.putting_back = Some((id, content));
        out.send(Effect::Lease { id, lease });
    }

    fn on_lease(&self, out: &mut Outbox, content: Content, exists: bool) {
        if exists {
            return self.write(out, content);
        }
        // This edit has a preview, which tells of the new lease.
        self.preview(out);
    }

    fn preview(&self, out: &mut Outbox) {
        let Some(revision) = self.chosen().map(|chosen| chosen.meta.mod_revision) else { return };
        let title = format!("put back {} from revision {revision}", text::escape(&self.key));
        let ranges = vec![KeyRange::of_permission(&self.key, &[])];
        let source = EditSource::PutBack { ranges, revision, into: None, extent: Extent::Changed };
        out.run(Command::Edit(EditRequest { title, source }));
    }

    fn write(&self, out: &mut Outbox, content: Content) {
        let (Some(chosen), Some(latest)) = (self.chosen(), self.versions.first()) else { return };
        let expect = if latest.deleted { 0 } else { latest.meta.mod_revision };
        let revision = text::number(chosen.meta.mod_revision.max(0) as u64);
        let title = format!("put back {} from revision {revision}", text::escape(&self.key));
        let edit = KeyEdit { key: self.key.clone(), expect, new: Some(content) };
        out.run(Command::Edit(EditRequest::keys(title, vec![edit])));
    }
}

impl Screen for HistoryScreen {
    fn title(&self) -> &'static str {
        "History"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "the versions of a key"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let mut hints = vec![Action::Back, Action::Mark, Action::Past, Action::NextPane];
        if !shared.session.read_only {
            hints.insert(0, Action::PutBack);
        }
        hints
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Back if self.focus_comparison => self.focus_comparison = false,
            Action::Back if !self.marked.is_empty() => self.marked.clear(),
            Action::Back => out.run(Command::Return),
            Action::NextPane | Action::PreviousPane => self.focus_comparison ^= true,
            Action::Mark => self.mark(),
            Action::PutBack => self.put_back(shared, out),
            Action::Past => {
                if let Some(version) = self.versions.get(self.list.cursor) {
                    let revision = version.meta.mod_revision.max(self.comparison.readable);
                    out.run(Command::ShowPast { revision, key: self.key.clone() });
                }
            }
            Action::Open if shared.session.read_only => self.focus_comparison = true,
            Action::Open => self.ask_to_put_back(out),
            Action::Refresh => self.reset(shared, out),
            other => self.step(shared, other),
        }
    }

    fn click(&mut self, _shared: &Shared, _out: &mut Outbox, hit: Hit) {
        self.focus_comparison = hit == Hit::Pane;
        if let Hit::Row(index) = hit {
            self.list.cursor = index;
        }
    }

    fn wheel(&mut self, shared: &Shared, hit: Hit, lines: i32) {
        let focus = std::mem::replace(&mut self.focus_comparison, hit == Hit::Pane);
        let action = if lines < 0 { Action::Up } else { Action::Down };
        (0..lines.abs()).for_each(|_| self.step(shared, action));
        self.focus_comparison = focus;
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Reply(id, outcome) if self.reading == Some(id) => {
                self.on_history(shared, out, outcome);
            }
            Msg::Reply(id, outcome)
                if self.putting_back.as_ref().is_some_and(|(looking, _)| *looking == id) =>
            {
                if let Some((_, content)) = self.putting_back.take() {
                    let left = matches!(outcome, Ok(Reply::Lease { ttl_s, .. }) if ttl_s > 0);
                    self.on_lease(out, content, left);
                }
            }
            Msg::Reply(id, outcome) => {
                let other = self.comparison.on_reply(id, outcome);
                let failure = self.comparison.failure.as_ref();
                self.is_changed |= failure.is_some_and(|it| it.kind == FailureKind::Compacted);
                return other.map(|outcome| Msg::Reply(id, outcome));
            }
            Msg::Changes { ref changes, .. } => {
                // The screen Keys, which needs them as well, watches the key.
                self.is_changed |= changes.iter().any(|change| change.meta.key == self.key);
                return Some(msg);
            }
            other => return Some(other),
        }
        None
    }

    fn edited(&mut self, _title: &str) {
        self.is_changed = true;
    }

    /// Repeats what failed.
    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        self.comparison.failure = None;
        if self.failure.take().is_some() {
            self.read(shared, out);
        }
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if !is_shown || self.failure.is_some() {
            return;
        }
        let is_due = shared.now.since(self.read_at) >= READ_AGAIN_MS;
        if self.is_changed && self.reading.is_none() && is_due {
            self.reset(shared, out);
        }
        let parts = view::parts(shared.size);
        let height = layout::inner_rows(parts.versions);
        self.list.follow_cursor(self.versions.len(), height);
        if self.list.offset + height + ROWS_AHEAD > self.versions.len() {
            self.read(shared, out);
        }
        let columns = usize::from(parts.comparison.width.saturating_sub(4));
        let mut comparison = std::mem::take(&mut self.comparison);
        comparison.show(shared, out, self.compared(), self.chosen(), columns);
        self.comparison = comparison;
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        self.reading.is_none()
    }

    fn ages(&self) -> bool {
        true
    }
}
