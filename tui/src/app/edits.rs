//! Edits that a command began: sends them, and shows their outcome.

use super::model::Model;
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::widgets::theme::Tone;
use client::Failure;
use operations::edits::{EditRequest, KeyNow};

/// How many keys a message names.
const NAMED_MOST: usize = 3;

impl Model {
    pub(super) fn edit(&mut self, edit: EditRequest) {
        if let Some(refusal) = self.shared.session.write_refusal().filter(|_| edit.writes()) {
            return self.out.notify(Tone::Warn, refusal);
        }
        if !edit.is_short() {
            if self.screens.edit.plan(&self.shared, &mut self.out, edit) {
                self.show("Edit");
            }
            return;
        }
        let id = self.out.next_id();
        self.edits.insert(id, edit.title.clone());
        self.out.send(Effect::Edit(id, edit));
    }

    pub(super) fn on_edited(&mut self, id: RequestId, outcome: Result<Reply, Failure>) {
        let Some(title) = self.edits.remove(&id) else { return };
        match outcome {
            Ok(Reply::Conflict(keys)) => {
                let text = format!("not done: {title}: {}; look and try again", changed(&keys));
                self.notify(Tone::Warn, text);
            }
            Ok(_) => {
                for screen in self.screens.all_mut() {
                    screen.edited(&title);
                }
                self.notify(Tone::Good, format!("done: {title}; press U to undo it"));
            }
            Err(failure) if failure.kind.may_have_applied() => {
                self.notify(Tone::Bad, format!("no response: it may or may not be done: {title}"));
            }
            Err(failure) => {
                self.notify(Tone::Bad, format!("not done: {title}: {}", failure.text));
            }
        }
    }
}

/// Names the keys that were not at the expected revision.
fn changed(keys: &[KeyNow]) -> String {
    let name = |now: &KeyNow| match &now.found {
        Some((meta, _)) => {
            let revision = text::number(meta.mod_revision.max(0) as u64);
            format!("{} was changed meanwhile (revision {revision})", text::escape(&now.key))
        }
        None => format!("{} does not exist any more", text::escape(&now.key)),
    };
    let mut names: Vec<String> = keys.iter().take(NAMED_MOST).map(name).collect();
    if keys.len() > NAMED_MOST {
        names.push(format!("and {} more", keys.len() - NAMED_MOST));
    }
    names.join(", ")
}
