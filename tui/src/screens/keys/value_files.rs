//! Copying a key or its value to the clipboard, and saving the value to a file.

use super::tree::RowKind;
use super::{KeysScreen, PromptFor};
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{Command, Outbox};
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::widgets::theme::Tone;
use client::Failure;
use operations::cluster::quorum::Severity;

/// A file that is being written, or that exists and may be replaced.
#[derive(Debug)]
pub struct Saving {
    pub request: RequestId,
    path: String,
    bytes: Vec<u8>,
}

impl KeysScreen {
    /// Copies the key or the prefix under the cursor.
    pub(super) fn copy_key(&self, out: &mut Outbox) {
        let key = match self.tree.current().map(|row| &row.kind) {
            Some(RowKind::Directory { prefix, .. }) => prefix,
            Some(RowKind::Key(meta)) => &meta.key,
            _ => return out.notify(Tone::Text, "there is no key under the cursor"),
        };
        let name = text::escape(key);
        out.copy(&name, name.clone().into_bytes());
    }

    /// Whether the pane has the value of the key under the cursor.
    fn has_value(&self, out: &mut Outbox) -> bool {
        let current = self.tree.current_key().map(|meta| &meta.key);
        let has_value =
            current.is_some() && self.pane.found.as_ref().map(|(it, _)| &it.key) == current;
        if !has_value {
            out.notify(
                Tone::Text,
                "only a key that has been read has a value: put the cursor on one",
            );
        }
        has_value
    }

    /// Copies the value: its text, or the digits of its bytes.
    pub(super) fn copy_value(&self, out: &mut Outbox) {
        if self.has_value(out) {
            let document = &self.pane.document;
            out.copy(&format!("the value ({})", document.name), document.copied());
        }
    }

    /// Asks for the file to which the value is saved.
    pub(super) fn ask_for_file(&mut self, out: &mut Outbox) {
        if self.has_value(out)
            && let Some(key) = &self.pane.key
        {
            self.prompt = PromptFor::File;
            let document = &self.pane.document;
            let label = format!("save {} to file: ", document.name);
            out.prompt(label, &text::file_name(key, document.extension()));
        }
    }

    /// Saves the value to a new file.
    pub(super) fn save_value(&mut self, out: &mut Outbox, path: &str) -> Result<(), String> {
        let path = path.trim();
        if path.is_empty() || path.ends_with('/') {
            return Err("give the name of a file".to_owned());
        }
        let (path, bytes) = (path.to_owned(), self.pane.document.bytes().to_vec());
        self.write_file(out, path, bytes, false);
        Ok(())
    }

    fn write_file(&mut self, out: &mut Outbox, path: String, bytes: Vec<u8>, replace: bool) {
        let request = out.next_id();
        let effect =
            Effect::SaveFile { id: request, path: path.clone(), bytes: bytes.clone(), replace };
        self.saving = Some(Saving { request, path, bytes });
        out.send(effect);
    }

    /// Replaces the file that exists. The user has agreed.
    pub fn replace_file(&mut self, out: &mut Outbox) {
        if let Some(Saving { path, bytes, .. }) = self.saving.take() {
            self.write_file(out, path, bytes, true);
        }
    }

    pub(super) fn on_file(&mut self, out: &mut Outbox, outcome: Result<Reply, Failure>) {
        let Some(saving) = &self.saving else { return };
        let (path, size) =
            (text::escape(saving.path.as_bytes()), text::size(saving.bytes.len() as i64));
        match outcome {
            Ok(Reply::FileExists) => {
                let question = Question {
                    title: "Replace this file?".to_owned(),
                    lines: vec![path, "It exists. What it contains is lost.".to_owned()],
                    severity: Severity::Narrow,
                };
                let label = "Replace".to_owned();
                let confirm =
                    Confirm::cancel_or(Subject::Fixed(question), label, Command::ReplaceFile);
                // The content is needed if the user agrees.
                return out.run(Command::Ask(confirm));
            }
            Ok(_) => out.notify(Tone::Good, format!("saved {size} to {path}")),
            Err(failure) => out.notify(Tone::Bad, format!("not saved: {}", failure.text)),
        }
        self.saving = None;
    }
}
