//! The page Deleted: the keys that were deleted under a prefix, and putting them back.

mod rows;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Change, Msg, Reply, RequestId};
use crate::values::{Document, Form};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use client::key_range::parent;
use client::{Failure, FailureKind};
use operations::cluster::quorum::Severity;
use operations::edits::{EditRequest, EditSource, PastVersion};
use operations::history::OlderDeletions;
use rows::Row;
use std::collections::{BTreeMap, BTreeSet};

/// With more keys, the search ends.
const KEYS_MOST: usize = 100_000;

#[derive(Debug, Default)]
pub struct DeletedScreen {
    /// Where to search.
    prefix: Vec<u8>,
    /// The directory that is shown: the prefix, or one below it.
    directory: Vec<u8>,
    /// The revision at which the keys existed; 0 for any.
    since: i64,
    /// The keys, with the revisions of their deletions.
    found: BTreeMap<Vec<u8>, i64>,
    progress: Progress,
    reading: Option<RequestId>,
    failure: Option<Failure>,
    /// Whether the rows must be built again.
    is_changed: bool,
    rows: Vec<Row>,
    list: List,
    /// Names of marked rows.
    marked: BTreeSet<Vec<u8>>,
    /// What the user wants to put back: the title of the edit, and the keys.
    putting_back: Option<(String, Vec<PastVersion>)>,
    value: LastValue,
}

/// How far the search is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Progress {
    /// The latest changes are being read.
    #[default]
    Begun,
    /// Older keys can be compared from here on.
    Older(OlderDeletions),
    /// Everything from this revision on was searched.
    Complete(i64),
    /// There are too many deleted keys.
    Cut,
}

/// The last value of the key under the cursor.
#[derive(Debug, Default)]
struct LastValue {
    key: Vec<u8>,
    reading: Option<RequestId>,
    rows: Vec<Vec<Piece>>,
}

impl DeletedScreen {
    /// Searches for deleted keys under a prefix. With `since`, they are those that existed at this
    /// revision.
    pub fn show(&mut self, shared: &Shared, out: &mut Outbox, prefix: Vec<u8>, since: i64) {
        *self = Self { directory: prefix.clone(), prefix, since, ..Self::default() };
        if let Some(now) = shared.cluster.revision().filter(|now| (1..*now).contains(&since)) {
            let key = self.prefix.clone();
            let from = OlderDeletions { key, at: since, later: now, now, first: since };
            self.progress = Progress::Older(from);
        }
        self.search(shared, out);
    }

    fn search(&mut self, shared: &Shared, out: &mut Outbox) {
        let from = match &self.progress {
            Progress::Begun => None,
            Progress::Older(from) => Some(from.clone()),
            Progress::Complete(_) | Progress::Cut => return,
        };
        if self.reading.is_none() {
            let id = out.next_id();
            self.reading = Some(id);
            let (prefix, serializable) = (self.prefix.clone(), shared.reads_serializable());
            out.send(Effect::Deletions { id, prefix, from, serializable });
        }
    }

    fn on_deletions(&mut self, shared: &Shared, out: &mut Outbox, outcome: Result<Reply, Failure>) {
        self.reading = None;
        match outcome {
            Ok(Reply::Deletions(answer)) => {
                for deletion in answer.found {
                    let revision = self.found.entry(deletion.key).or_default();
                    *revision = deletion.revision.max(*revision);
                }
                let is_cut = answer.is_cut || self.found.len() > KEYS_MOST;
                self.progress = match answer.next {
                    _ if is_cut => Progress::Cut,
                    Some(next) => Progress::Older(next),
                    None => Progress::Complete(answer.first),
                };
                self.rebuild();
                // The user asked for the whole directory.
                if self.since > 0 && self.marked.is_empty() {
                    self.mark_all();
                }
            }
            Ok(_) => {}
            Err(failure) if failure.kind == FailureKind::Compacted => {
                self.show(shared, out, self.prefix.clone(), self.since);
            }
            Err(failure) => self.failure = Some(failure),
        }
    }

    /// Keys were written or deleted.
    fn on_changes(&mut self, changes: &[Change]) {
        for Change { meta, deleted } in changes {
            self.is_changed |= match deleted {
                true if meta.key.starts_with(&self.prefix) => {
                    self.found.insert(meta.key.clone(), meta.mod_revision)
                        != Some(meta.mod_revision)
                }
                true => false,
                false => self.found.remove(&meta.key).is_some(),
            };
        }
    }

    fn rebuild(&mut self) {
        let current = self.rows.get(self.list.cursor).map(|row| row.name.clone());
        self.rows = rows::rows(&self.found, &self.directory);
        let at = self.rows.iter().position(|row| Some(&row.name) == current.as_ref());
        self.list.cursor = at.unwrap_or(self.list.cursor);
        self.list.clamp(self.rows.len());
    }

    fn show_directory(&mut self, directory: Vec<u8>) {
        let from = std::mem::replace(&mut self.directory, directory);
        self.marked.clear();
        self.list = List::default();
        self.rebuild();
        let at = self.rows.iter().position(|row| row.name == from);
        self.list.cursor = at.unwrap_or_default();
    }

    fn open(&mut self, shared: &Shared, out: &mut Outbox) {
        match self.rows.get(self.list.cursor).cloned() {
            Some(row) if row.is_directory => self.show_directory(row.name),
            Some(row) => out.run(Command::ShowHistory(row.name)),
            None => self.search(shared, out),
        }
    }

    fn go_back(&mut self, out: &mut Outbox) {
        if !self.marked.is_empty() {
            self.marked.clear();
        } else if self.directory.len() > self.prefix.len() {
            let above = parent(&self.directory);
            let above = if above.len() < self.prefix.len() { &self.prefix[..] } else { above };
            let above = above.to_vec();
            self.show_directory(above);
        } else {
            *self = Self::default();
            out.run(Command::Return);
        }
    }

    fn mark(&mut self) {
        let Some(row) = self.rows.get(self.list.cursor) else { return };
        if !self.marked.remove(&row.name) {
            self.marked.insert(row.name.clone());
        }
        self.list.step(1, self.rows.len());
    }

    /// Marks all rows, or none if all are marked.
    fn mark_all(&mut self) {
        let all: BTreeSet<Vec<u8>> = self.rows.iter().map(|row| row.name.clone()).collect();
        self.marked = if self.marked == all { BTreeSet::new() } else { all };
    }

    /// Asks whether to put back all keys of the marked rows, or the latest deletion of the row
    /// under the cursor.
    fn ask_to_put_back(&mut self, shared: &Shared, out: &mut Outbox) {
        if let Some(refusal) = shared.session.write_refusal() {
            return out.notify(Tone::Warn, refusal);
        }
        let rows =
            self.rows.iter().enumerate().filter(|(index, row)| match self.marked.is_empty() {
                true => *index == self.list.cursor,
                false => self.marked.contains(&row.name),
            });
        let rows: Vec<&Row> = rows.map(|(_, row)| row).collect();
        let mut versions: Vec<PastVersion> =
            rows.iter().flat_map(|row| rows::last_versions(&self.found, row)).collect();
        let all = versions.len();
        let revisions: BTreeSet<i64> = versions.iter().map(|it| it.revision).collect();
        versions.retain(|it| !self.marked.is_empty() || Some(&it.revision) == revisions.last());
        let earlier = (all - versions.len()) as u64;
        let title = match versions.as_slice() {
            [] => return,
            [only] => format!("put back {}", text::escape(&only.key)),
            _ => {
                let place = if let [row] = rows.as_slice() { &row.name } else { &self.directory };
                let count = text::number(versions.len() as u64);
                let of = if earlier == 0 && revisions.len() > 1 {
                    format!(" of {} deletions", revisions.len())
                } else {
                    String::new()
                };
                format!("put back {count} keys{of} under {}", text::escape(place))
            }
        };
        let mut question = Question {
            title: format!("{}?", text::capitalized(&title)),
            lines: vec![
                "Each key gets its last value. One that exists again by now is left alone."
                    .to_owned(),
                "If its lease has expired, it gets a new one of 60 s.".to_owned(),
            ],
            severity: Severity::Narrow,
        };
        question.lines.extend((earlier > 0).then(|| {
            format!(
                "Earlier deletions stay ({}): mark the row with space to undo all.",
                text::keys(earlier)
            )
        }));
        self.putting_back = Some((title.clone(), versions.clone()));
        let edit = EditRequest { title, source: EditSource::Versions { versions, replace: false } };
        // More keys are shown in a preview.
        if !edit.is_short() {
            return out.run(Command::Edit(edit));
        }
        let subject = Subject::Fixed(question);
        let confirm = Confirm::cancel_or(subject, "Put back".to_owned(), Command::Edit(edit));
        out.run(Command::Ask(confirm));
    }

    /// Reads the last value of the key under the cursor.
    fn read_value(&mut self, shared: &Shared, out: &mut Outbox) {
        let Some(row) = self.rows.get(self.list.cursor).filter(|row| !row.is_directory) else {
            return;
        };
        if self.value.key != row.name && self.value.reading.is_none() {
            let id = out.next_id();
            let key = row.name.clone();
            self.value = LastValue { key: key.clone(), reading: Some(id), rows: Vec::new() };
            let (revision, serializable) = (row.revision - 1, shared.reads_serializable());
            out.send(Effect::Get { id, key, revision, serializable });
        }
    }

    fn on_value(&mut self, shared: &Shared, outcome: Result<Reply, Failure>) {
        self.value.reading = None;
        let area = view::parts(shared.size).value;
        let columns = usize::from(area.width.saturating_sub(4)).max(1);
        self.value.rows = match outcome {
            Ok(Reply::Value { found: Some((_, value)), .. }) => {
                let mut document = Document::new(&value, Form::Decoded, columns);
                document.load(usize::from(area.height));
                document.rows().to_vec()
            }
            Ok(_) => Vec::new(),
            Err(failure) => {
                let lines = text::wrap(&failure.text, columns).into_iter();
                lines.map(|line| vec![(Tone::Bad, line)]).collect()
            }
        };
    }
}

impl Screen for DeletedScreen {
    fn title(&self) -> &'static str {
        "Deleted"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "the keys that were deleted under a prefix"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let mut hints = vec![Action::Open, Action::Mark, Action::Back];
        if !shared.session.read_only {
            hints.insert(0, Action::PutBack);
        }
        hints
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let height = layout::inner_rows(view::parts(shared.size).keys);
        match action {
            Action::Back => self.go_back(out),
            Action::Open => self.open(shared, out),
            Action::Mark => self.mark(),
            Action::MarkAll => self.mark_all(),
            Action::PutBack => self.ask_to_put_back(shared, out),
            Action::Refresh => self.show(shared, out, self.prefix.clone(), self.since),
            // Behind the last row, older deletions are looked for.
            other => {
                self.list.act(other, self.rows.len() + usize::from(self.has_older()), height);
            }
        }
    }

    fn click(&mut self, shared: &Shared, out: &mut Outbox, hit: Hit) {
        let Hit::Row(index) = hit else { return };
        if std::mem::replace(&mut self.list.cursor, index) == index {
            self.open(shared, out);
        }
    }

    fn wheel(&mut self, _shared: &Shared, _hit: Hit, lines: i32) {
        self.list.step(i64::from(lines), self.rows.len());
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Reply(id, outcome) if self.reading == Some(id) => {
                self.on_deletions(shared, out, outcome);
            }
            Msg::Reply(id, outcome) if self.value.reading == Some(id) => {
                self.on_value(shared, outcome);
            }
            Msg::Changes { ref changes, .. } => {
                // The screen Keys, which needs them as well, watches these keys.
                if self.progress != Progress::Begun && self.found.len() <= KEYS_MOST {
                    self.on_changes(changes);
                }
                return Some(msg);
            }
            other => return Some(other),
        }
        None
    }

    /// The keys that were put back exist again.
    fn edited(&mut self, title: &str) {
        if let Some((_, versions)) = self.putting_back.as_ref().filter(|(asked, _)| asked == title)
        {
            for version in versions {
                self.found.remove(&version.key);
            }
            self.marked.clear();
            self.rebuild();
        }
    }

    /// Repeats what failed.
    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.failure.take().is_some() {
            self.search(shared, out);
        }
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if !is_shown || self.failure.is_some() {
            return;
        }
        if std::mem::take(&mut self.is_changed) {
            self.rebuild();
        }
        let height = layout::inner_rows(view::parts(shared.size).keys);
        self.list.follow_cursor(self.rows.len() + usize::from(self.has_older()), height);
        // Older keys are compared only if the latest changes have none, or if the user wants it.
        if self.found.is_empty() && self.putting_back.is_none() {
            self.search(shared, out);
        }
        self.read_value(shared, out);
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        self.reading.is_none() && self.value.reading.is_none()
    }

    fn ages(&self) -> bool {
        true
    }
}

impl DeletedScreen {
    fn has_older(&self) -> bool {
        matches!(self.progress, Progress::Older(_))
    }
}
