//! Creating, editing and deleting one key.

use super::KeysScreen;
use super::editor::{Editor, Next};
use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{Command, Outbox};
use crate::widgets::theme::Tone;
use operations::cluster::quorum::Severity;
use operations::edits::{EditRequest, KeyEdit};

/// Values with longer lines are edited in the user's own editor.
const LONGEST_LINE: usize = 32 * 1024;

impl KeysScreen {
    pub(super) fn may_write(shared: &Shared, out: &mut Outbox) -> bool {
        let refusal = shared.session.write_refusal();
        if let Some(refusal) = refusal {
            out.notify(Tone::Warn, refusal);
        }
        refusal.is_none()
    }

    /// Opens the editor for a new key that begins with `prefix`.
    pub fn create(&mut self, shared: &Shared, out: &mut Outbox, prefix: &[u8]) {
        if Self::may_write(shared, out) {
            self.editor = Some(Editor::for_new_key(prefix));
        }
    }

    /// Opens the value in the pane in our editor, or `outside` in the user's own. If that can damage
    /// the value, the user is asked first.
    pub(super) fn edit_value(&mut self, shared: &Shared, out: &mut Outbox, outside: bool) {
        let Some(current) = self.tree.current_key() else {
            return out.notify(Tone::Text, "only a key can be edited");
        };
        if !Self::may_write(shared, out) {
            return;
        }
        if shared.masks(&current.key) {
            return out.notify(Tone::Text, "the editor would show this secret: press V first");
        }
        let Some(editor) = self.editor_for_value() else {
            return out.notify(Tone::Text, "the value has not been read yet");
        };
        let Some(warning) = editor.draft.warning.clone() else {
            return self.open_editor(out, editor, outside);
        };
        let question = Question {
            title: "Edit the bytes of this value?".to_owned(),
            lines: vec![
                "Bytes that are not text are written as \\xNN, and a backslash as \\\\.".to_owned(),
                warning,
            ],
            severity: Severity::Narrow,
        };
        let edit = Command::EditBytes { outside };
        let confirm = Confirm::cancel_or(Subject::Fixed(question), "Edit bytes".to_owned(), edit);
        out.run(Command::Ask(confirm));
    }

    /// Edits the value in the pane, which is not text. The user has agreed.
    pub fn edit_bytes(&mut self, out: &mut Outbox, outside: bool) {
        if let Some(editor) = self.editor_for_value() {
            self.open_editor(out, editor, outside);
        }
    }

    fn editor_for_value(&self) -> Option<Editor> {
        let current = self.tree.current_key()?;
        let (meta, bytes) = self.pane.found.as_ref().filter(|(meta, _)| meta.key == current.key)?;
        Some(Editor::for_value(meta, bytes.clone(), self.pane.gone))
    }

    fn open_editor(&mut self, out: &mut Outbox, mut editor: Editor, outside: bool) {
        // Our editor draws whole lines.
        if outside || editor.draft.text.lines().any(|line| line.len() > LONGEST_LINE) {
            editor.open_outside(out);
        }
        self.editor = Some(editor);
    }

    /// Asks whether to delete what is marked, or the key or directory under the cursor.
    pub(super) fn ask_to_delete(&mut self, shared: &Shared, out: &mut Outbox) {
        if !Self::may_write(shared, out) {
            return;
        }
        let key = self.tree.current_key().filter(|_| self.marks.len() == 0).cloned();
        let Some(row) = key else { return self.delete_selected(out) };
        // The user saw the version in the pane.
        let seen = self.pane.found.as_ref().map(|(meta, _)| meta.clone());
        let meta = seen.filter(|meta| meta.key == row.key).unwrap_or(row);
        let question = Question {
            title: "Delete this key?".to_owned(),
            lines: vec![
                text::escape(&meta.key),
                format!("It is deleted only if it is still at revision {}.", meta.mod_revision),
            ],
            severity: Severity::Narrow,
        };
        let title = format!("delete {}", text::escape(&meta.key));
        let edit = KeyEdit { key: meta.key, expect: meta.mod_revision, new: None };
        let delete = Command::Edit(EditRequest::keys(title, vec![edit]));
        let confirm = Confirm::cancel_or(Subject::Fixed(question), "Delete".to_owned(), delete);
        out.run(Command::Ask(confirm));
    }

    pub(super) fn after_edit(&mut self, shared: &Shared, out: &mut Outbox, next: Next) {
        match next {
            Next::Stay => return,
            Next::Close => {}
            Next::Saved(key) => {
                self.tree.reveal(&key);
                self.pane.read(shared, out);
            }
        }
        self.editor = None;
    }
}
