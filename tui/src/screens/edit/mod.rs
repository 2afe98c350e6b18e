//! The page of an edit that changes many keys: what it would do, its progress, and how it ended.
//!
//! Nothing is written before the user has confirmed the preview. Leaving the page before that
//! discards the edit; an edit that is being made goes on when another screen is shown.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::{Shared, typed_name};
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::text_input::TextInput;
use crate::widgets::theme::Tone;
use client::Failure;
use operations::edits::{EditOutcome, EditPreview, EditRequest, EditSource, EditUpdate};
use operations::time::Now;

/// How long the preview must be on the screen without input before a key confirms it.
const QUIET_MS: u64 = 250;

#[derive(Debug, Default)]
pub struct EditScreen {
    edit: Option<Edit>,
}

#[derive(Debug)]
struct Edit {
    id: RequestId,
    request: EditRequest,
    stage: Stage,
    /// The name of the cluster, as it is typed.
    cluster: String,
    /// What is typed to confirm it.
    typed: TextInput,
    /// Whether something else was entered.
    mistyped: bool,
    /// The last input, or when the preview appeared.
    last_input: Now,
    /// Whether a message has shown how it ended.
    told: bool,
}

#[derive(Debug)]
enum Stage {
    Reading { done: u64, total: u64 },
    Planned(EditPreview),
    Writing { preview: EditPreview, done: u64, stopping: bool },
    Refused(Failure),
    Exported { keys: u64, partial: bool },
    Ended { preview: EditPreview, outcome: EditOutcome },
}

impl Edit {
    /// What must be typed to confirm it: if it takes away the contents of many keys, changes those of
    /// Kubernetes, changes another cluster than the file that is shown, or undoes what may be a change
    /// of another cluster.
    fn word(&self) -> Option<String> {
        let Stage::Planned(preview) = &self.stage else { return None };
        if let EditSource::PutBack { into: Some(cluster), .. }
        | EditSource::Namespace { into: Some(cluster), .. } = &self.request.source
        {
            return (preview.total() > 0).then(|| typed_name(cluster));
        }
        if preview.doubt().is_some() && preview.total() > 0 {
            return Some(self.cluster.clone());
        }
        if preview.of_kubernetes == 0
            && (!preview.is_large() || matches!(self.request.source, EditSource::Undo(_)))
        {
            return None;
        }
        Some(match &self.request.source {
            EditSource::Delete(ranges) | EditSource::PutBack { ranges, .. } => {
                match ranges.as_slice() {
                    [range] => match range.prefix() {
                        Some([]) => "all keys".to_owned(),
                        Some(prefix) => text::escape(prefix),
                        None => self.cluster.clone(),
                    },
                    _ => self.cluster.clone(),
                }
            }
            EditSource::Copy { from, .. } => text::escape(from),
            _ => self.cluster.clone(),
        })
    }

    fn make(&mut self, out: &mut Outbox) {
        if let Stage::Planned(preview) = &mut self.stage {
            let preview = std::mem::take(preview);
            self.stage = Stage::Writing { preview, done: 0, stopping: false };
            out.send(match self.request.writes() {
                true => Effect::MakeEdit(self.id),
                false => Effect::MakeEditBeside(self.id),
            });
        }
    }
}

impl EditScreen {
    /// Has an edit planned. Returns `false` if another one is being made.
    pub fn plan(&mut self, shared: &Shared, out: &mut Outbox, request: EditRequest) -> bool {
        if let Some(Edit { stage: Stage::Writing { preview, .. }, .. }) = &self.edit {
            out.notify(Tone::Warn, format!("still in progress: {}", preview.title));
            return false;
        }
        let id = out.next_id();
        self.edit = Some(Edit {
            id,
            request: request.clone(),
            stage: Stage::Reading { done: 0, total: 0 },
            cluster: shared.session.typed_name(),
            typed: TextInput::default(),
            mistyped: false,
            last_input: shared.now,
            told: false,
        });
        let minute_ago = shared.now.unix_ms.saturating_sub(60_000);
        let recent = shared.cluster.revision_times.at(minute_ago);
        out.send(Effect::PlanEdit { id, edit: request, recent });
        true
    }

    /// Discards a plan, stops an edit that is being made, or leaves the page.
    fn back(&mut self, out: &mut Outbox) {
        let Some(edit) = &mut self.edit else { return out.run(Command::Return) };
        match &mut edit.stage {
            Stage::Writing { stopping, .. } => {
                *stopping = true;
                return out.send(Effect::StopEdit(edit.id));
            }
            Stage::Reading { .. } | Stage::Planned(_) => out.send(Effect::StopEdit(edit.id)),
            Stage::Refused(_) | Stage::Exported { .. } | Stage::Ended { .. } => {}
        }
        self.edit = None;
        out.run(Command::Return);
    }

    fn on_update(&mut self, shared: &Shared, id: RequestId, update: EditUpdate) {
        let Some(edit) = self.edit.as_mut().filter(|edit| edit.id == id) else { return };
        match (update, &mut edit.stage) {
            (EditUpdate::Progress { done, total }, Stage::Reading { .. }) => {
                edit.stage = Stage::Reading { done, total };
            }
            (EditUpdate::Progress { done, .. }, Stage::Writing { done: known, .. }) => {
                *known = done;
            }
            (EditUpdate::Planned(preview), Stage::Reading { .. }) => {
                edit.stage = Stage::Planned(preview);
                edit.last_input = shared.now;
            }
            (EditUpdate::Exported { keys, partial }, _) => {
                edit.stage = Stage::Exported { keys, partial };
            }
            (EditUpdate::Refused(failure), _) => edit.stage = Stage::Refused(failure),
            (EditUpdate::Ended(outcome), Stage::Writing { preview, .. }) => {
                let preview = std::mem::take(preview);
                edit.stage = Stage::Ended { preview, outcome };
            }
            _ => {}
        }
    }
}

/// The message after an edit that changed all keys: with how to undo it.
fn success(source: &EditSource, title: &str, done: u64) -> String {
    let keys = text::keys(done);
    match source {
        EditSource::Undo(_) => format!("{title}: done ({keys})"),
        // Each cluster has its own journal.
        EditSource::Copy { cluster: Some(other), .. }
        | EditSource::PutBack { into: Some(other), .. }
        | EditSource::Namespace { into: Some(other), .. } => {
            format!("done: {title} ({keys}); open {other} to undo it with U")
        }
        _ => format!("done: {title} ({keys}); press U to undo it"),
    }
}

impl Screen for EditScreen {
    fn title(&self) -> &'static str {
        "Edit"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "what an edit changes"
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self.edit.as_ref(), shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        match self.edit.as_ref().map(|edit| (&edit.stage, edit.word())) {
            Some((Stage::Planned(_), Some(_))) => vec![Action::Submit, Action::Cancel],
            Some((Stage::Planned(preview), None)) if preview.has_effect() => {
                vec![Action::Yes, Action::Back]
            }
            Some((Stage::Ended { .. }, _)) => vec![Action::Undo, Action::Back],
            _ => vec![Action::Back],
        }
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match (action, &mut self.edit) {
            (Action::Back, _) => self.back(out),
            (Action::Yes, Some(edit)) => {
                let quiet = shared.now.since(edit.last_input) >= QUIET_MS;
                edit.last_input = shared.now;
                let changes = matches!(&edit.stage, Stage::Planned(it) if it.has_effect());
                if quiet && changes && edit.word().is_none() {
                    edit.make(out);
                }
            }
            (_, Some(edit)) => edit.last_input = shared.now,
            _ => {}
        }
    }

    fn receive(&mut self, shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Edit(id, update) => self.on_update(shared, id, update),
            other => return Some(other),
        }
        None
    }

    fn updated(&mut self, _shared: &Shared, out: &mut Outbox, is_shown: bool) {
        let Some(edit) = &mut self.edit else { return };
        match &edit.stage {
            // The user has gone elsewhere.
            Stage::Reading { .. } | Stage::Planned(_) if !is_shown => {
                out.send(Effect::StopEdit(edit.id));
                self.edit = None;
            }
            Stage::Ended { preview, outcome }
                if outcome.is_clean() && outcome.aftermath().is_none() =>
            {
                out.notify(Tone::Good, success(&edit.request.source, &preview.title, outcome.done));
                self.edit = None;
                if is_shown {
                    out.run(Command::Return);
                }
            }
            Stage::Exported { keys, partial } => {
                let text = format!("done: {} ({})", edit.request.title, text::keys(*keys));
                match partial {
                    true => {
                        out.notify(Tone::Warn, format!("{text}, without keys you may not read"))
                    }
                    false => out.notify(Tone::Good, text),
                }
                self.edit = None;
                if is_shown {
                    out.run(Command::Return);
                }
            }
            Stage::Ended { preview, .. } if !is_shown && !edit.told => {
                let text = format!("not all of it was done: {}; `:edit` says more", preview.title);
                out.notify(Tone::Warn, text);
                edit.told = true;
            }
            _ => {}
        }
    }

    fn unfinished(&self) -> Option<String> {
        let edit = self.edit.as_ref()?;
        let Stage::Writing { preview, done, .. } = &edit.stage else { return None };
        let (done, total) = (text::number(*done), text::keys(preview.total()));
        Some(format!(
            "▲ This stops after {done} of {total}: {}. Press U later to undo it.",
            preview.title
        ))
    }

    fn entries(&self, _shared: &Shared) -> Vec<Entry> {
        let show = || Entry::new("edit", "show the current edit", Command::Show("Edit"));
        self.edit.iter().map(|_| show()).collect()
    }

    fn typed(&self, shared: &Shared, word: &str, name: &str) -> Option<Entry> {
        if word != "put-back-namespace" || name.is_empty() {
            return None;
        }
        let into = shared.session.destination();
        let command = match shared.session.store() {
            Some(_) => Command::restore_namespace(name, "latest".to_owned()),
            None => Command::Edit(EditRequest::deleted_namespace(
                name,
                into.clone().unwrap_or_default(),
            )),
        };
        let entry = Entry::new(
            format!("{word} {name}"),
            "bring back this deleted Kubernetes namespace",
            command,
        );
        Some(entry.refused(into.err().map(str::to_owned)))
    }

    fn editing(&self) -> Option<Mode> {
        self.edit.as_ref()?.word().map(|_| Mode::Prompt)
    }

    fn edit(&mut self, _shared: &Shared, out: &mut Outbox, key: Key, action: Option<Action>) {
        let Some(edit) = &mut self.edit else { return };
        match action {
            Some(Action::Cancel) => self.back(out),
            Some(Action::Submit) if edit.word() == Some(edit.typed.text()) => edit.make(out),
            Some(Action::Submit) => edit.mistyped = true,
            _ => {
                edit.mistyped = false;
                edit.typed.press(key);
            }
        }
    }

    fn paste(&mut self, text: &str) {
        if let Some(edit) = &mut self.edit {
            edit.typed.paste(text);
        }
    }
}
