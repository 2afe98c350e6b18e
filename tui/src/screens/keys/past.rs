//! The tree at an earlier revision: read-only, with steps to the changes before and after it.

use super::marks::Marked;
use super::value_pane::ValuePane;
use super::{KeysScreen, PromptFor};
use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::widgets::theme::Tone;
use client::Failure;
use operations::cluster::quorum::Severity;
use operations::edits::{EditRequest, EditSource, PastVersion};
use operations::history::{RecentChanges, RevisionChange};

/// The changes under the root, to step through them.
#[derive(Debug, Default)]
pub struct Steps {
    root: Vec<u8>,
    /// `None` before they were read.
    changes: Option<RecentChanges>,
    /// The request for them, and whether the first step goes back.
    reading: Option<(RequestId, bool)>,
}

impl KeysScreen {
    /// Shows all keys as they were at a revision.
    pub fn show_past(&mut self, shared: &Shared, out: &mut Outbox, revision: i64) {
        self.started = true;
        if self.tree.scan.take().is_some() {
            out.send(Effect::CancelScan);
        }
        self.show_revision(shared, out, Some(revision));
    }

    /// Shows the present keys again. Returns `false` if they are shown already.
    pub(super) fn leave_past(&mut self, shared: &Shared, out: &mut Outbox) -> bool {
        let was_past = self.tree.past.is_some();
        if was_past {
            self.steps = Steps::default();
            self.show_revision(shared, out, None);
        }
        was_past
    }

    fn show_revision(&mut self, shared: &Shared, out: &mut Outbox, revision: Option<i64>) {
        self.tree.past = revision;
        self.tree.reset(shared, out);
    }

    /// Has the value pane show the same revision as the tree.
    pub(super) fn follow_revision(&mut self) {
        let revision = self.tree.past.unwrap_or(0);
        if self.pane.revision != revision {
            let form = self.pane.form;
            self.pane = ValuePane { revision, form, ..ValuePane::default() };
        }
    }

    /// Whether an action is refused because it is about the present keys.
    pub(super) fn refuses_in_past(&self, out: &mut Outbox, action: Action) -> bool {
        let is_of_present = matches!(
            action,
            Action::New
                | Action::Edit
                | Action::EditOutside
                | Action::Delete
                | Action::CopyTo
                | Action::Rename
                | Action::Export
                | Action::Import
        );
        let refused = is_of_present && self.tree.past.is_some();
        if refused {
            out.notify(
                Tone::Warn,
                "this is the past: press u to put a key back, or esc for the present",
            );
        }
        refused
    }

    /// The revision that the prompt offers: that of the key under the cursor.
    pub(super) fn ask_for_revision(&mut self, out: &mut Outbox) {
        let revision = self.tree.current_key().map_or(self.tree.revision, |meta| meta.mod_revision);
        self.prompt = PromptFor::Revision;
        out.prompt_replacing("all keys as of revision: ", &revision.to_string());
    }

    pub(super) fn revision_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        let now = shared.cluster.revision().unwrap_or(i64::MAX).max(self.tree.revision);
        let digits: String = text.chars().filter(|c| !matches!(c, ',' | ' ')).collect();
        match digits.parse::<i64>() {
            Ok(revision) if (1..=now).contains(&revision) => {
                self.show_past(shared, out, revision);
                Ok(())
            }
            Ok(_) => Err(format!("the revisions go from 1 to {}", text::number(now as u64))),
            Err(_) => Err("a revision is a number".to_owned()),
        }
    }

    /// Goes to the change before or after the shown revision.
    pub(super) fn step_in_time(&mut self, shared: &Shared, out: &mut Outbox, back: bool) {
        if !back && self.tree.past.is_none() {
            return out.notify(Tone::Text, "these are the present keys");
        }
        if self.steps.reading.is_some() {
            return;
        }
        if self.steps.root != self.tree.root || self.steps.changes.is_none() {
            let id = out.next_id();
            let prefix = self.tree.root.clone();
            self.steps = Steps { root: prefix.clone(), changes: None, reading: Some((id, back)) };
            return out.send(Effect::RecentChanges {
                id,
                prefix,
                serializable: shared.reads_serializable(),
            });
        }
        let Some(changes) = &self.steps.changes else { return };
        let shown = self.tree.past.unwrap_or(i64::MAX);
        let revision = match back {
            true => changes.before(shown),
            false => changes.after(shown).map(|change| change.revision),
        };
        let Some(revision) = revision else {
            if back {
                let from = text::number(changes.from.max(0) as u64);
                let text = format!(
                    "older changes than revision {from} are not known; @ goes to any revision"
                );
                out.notify(Tone::Text, text);
            } else {
                self.leave_past(shared, out);
            }
            return;
        };
        // The key that differs between this revision and the one that was shown.
        let change = changes.after(if back { revision } else { revision - 1 });
        let key = change.map(|change| change.key.clone());
        self.show_revision(shared, out, Some(revision));
        if let Some(key) = key {
            self.tree.want(&key);
        }
    }

    /// Takes the reply to a request of this module; returns any other.
    pub(super) fn on_changes_read(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        id: RequestId,
        outcome: Result<Reply, Failure>,
    ) -> Option<Result<Reply, Failure>> {
        let Some((_, back)) = self.steps.reading.take_if(|(reading, _)| *reading == id) else {
            return Some(outcome);
        };
        match outcome {
            Ok(Reply::RecentChanges(changes)) => {
                self.steps.changes = Some(changes);
                self.step_in_time(shared, out, back);
            }
            Ok(_) => {}
            Err(failure) => {
                let text =
                    format!("cannot read the changes: {}; @ goes to any revision", failure.text);
                out.notify(Tone::Warn, text);
            }
        }
        None
    }

    /// The change after the shown revision, if it is known.
    pub(super) fn next_change(&self) -> Option<&RevisionChange> {
        self.steps.changes.as_ref()?.after(self.tree.past?)
    }

    /// Asks whether to write the old versions of the marked keys again, or that of the key under the
    /// cursor. Of a directory, the keys that do not exist any more are shown.
    pub(super) fn put_back(&mut self, shared: &Shared, out: &mut Outbox) {
        if let Some(file) = &shared.session.file {
            let Some(into) = file.cluster.clone().filter(|_| file.takes_keys) else {
                return out
                    .notify(Tone::Text, "to put keys back, open this with --cluster NAME --write");
            };
            return self.put_back_selected(out, self.tree.past.unwrap_or(0), Some(into));
        }
        let Some(revision) = self.tree.past else {
            return out
                .notify(Tone::Text, "press H to see earlier versions, which can be put back");
        };
        if let Some(refusal) = shared.session.write_refusal() {
            return out.notify(Tone::Warn, refusal);
        }
        let mut versions = Vec::new();
        for item in self.marked() {
            match item {
                Marked::Key(key) => versions.push(PastVersion { key, revision }),
                Marked::Prefix(_) => return self.put_back_selected(out, revision, None),
            }
        }
        let what = match versions.as_slice() {
            [] => return,
            [version] => text::escape(&version.key),
            versions => text::count(versions.len(), "key"),
        };
        let title = format!("put back {what} as of revision {revision}");
        let question = Question {
            title: format!("{}?", text::capitalized(&title)),
            lines: vec!["If the key exists now, its value is replaced.".to_owned()],
            severity: Severity::Narrow,
        };
        let edit = EditRequest { title, source: EditSource::Versions { versions, replace: true } };
        let (subject, edit) = (Subject::Fixed(question), Command::Edit(edit));
        out.run(Command::Ask(Confirm::cancel_or(subject, "Put back".to_owned(), edit)));
    }
}
