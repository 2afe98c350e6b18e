//! The editor for new keys and values. Every write is a compare-and-swap.
//!
//! A write carries the revision of the version that the user saw. If the key has another revision,
//! nothing is written and the present version is shown; saving again replaces that version. A write
//! without an answer may or may not have happened: it is called unknown, and is not repeated.
//!
//! The user's own editor ([`Editor::open_outside`]) is another way to type the text. When it ends, the
//! text is saved in the same way.

use crate::commands::Outbox;
use crate::keymap::action::Action;
use crate::keymap::key::{Code, Key};
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::values::{self, Draft};
use crate::widgets::text_input::TextInput;
use crate::widgets::theme::Tone;
use client::Failure;
use client::keys::KeyMeta;
use operations::edits::{Content, EditRequest, KeyEdit};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Editor {
    pub key: TextInput,
    pub value: TextInput,
    /// The mod revision that the write expects; 0 if the key must not exist.
    pub expect: i64,
    /// The lease that the key has, and keeps.
    lease: i64,
    /// Whether the key can be edited as well.
    pub creating: bool,
    pub in_value: bool,
    pub saving: Option<RequestId>,
    /// The request for a text from the user's own editor.
    pub outside: Option<RequestId>,
    /// How the value became text, and becomes bytes again.
    pub draft: Draft,
    pub problem: Option<String>,
    /// The stored value, as far as known. Writing it again would change nothing.
    stored: Option<Vec<u8>>,
    /// After a conflict, the lines of the value that is stored now.
    pub theirs: Option<Vec<String>>,
    /// The number of the first of these lines. Equal lines before it are left out.
    pub theirs_from: usize,
    /// Whether text was typed.
    pub touched: bool,
    /// Whether the user was warned that leaving discards the text.
    warned: bool,
    /// Whether the user was told that the text is no valid JSON.
    told_mistake: bool,
}

/// What becomes of the editor after an input or a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    Stay,
    Close,
    /// The key was written.
    Saved(Vec<u8>),
}

impl Editor {
    fn new(key: &[u8], draft: Draft, expect: i64) -> Self {
        Self {
            key: TextInput::line(&text::escape(key)),
            value: TextInput::multiline(&draft.text),
            expect,
            lease: 0,
            creating: false,
            in_value: true,
            saving: None,
            outside: None,
            draft,
            problem: None,
            stored: None,
            theirs: None,
            theirs_from: 0,
            touched: false,
            warned: false,
            told_mistake: false,
        }
    }

    /// For a new key that begins with `prefix`.
    pub fn for_new_key(prefix: &[u8]) -> Self {
        Self { creating: true, in_value: false, ..Self::new(prefix, Draft::empty(), 0) }
    }

    /// For an existing value. `gone` means that the key was deleted since it was read.
    pub fn for_value(meta: &KeyMeta, value: Vec<u8>, gone: bool) -> Self {
        let expect = if gone { 0 } else { meta.mod_revision };
        let editor = Self::new(&meta.key, Draft::new(&value), expect);
        let lease = if gone { 0 } else { meta.lease };
        Self { stored: (!gone).then_some(value), lease, ..editor }
    }

    pub fn press(&mut self, out: &mut Outbox, key: Key, action: Option<Action>) -> Next {
        match action {
            Some(Action::Save) => return self.save(out),
            Some(Action::Cancel) if !self.touched || self.warned => return Next::Close,
            Some(Action::Cancel) => {
                self.warned = true;
                self.problem = Some("not saved: Esc again discards the text".to_owned());
            }
            Some(Action::NextField) if self.creating => self.in_value ^= true,
            _ if self.saving.is_some() => {}
            Some(Action::EditOutside) => self.open_outside(out),
            _ => self.type_key(key),
        }
        Next::Stay
    }

    fn type_key(&mut self, key: Key) {
        let input = if self.in_value { &mut self.value } else { &mut self.key };
        if key.code == Code::Tab {
            input.paste("\t");
        } else if !input.press(key) && !self.in_value {
            // Enter and Down in the key line go on to the value.
            self.in_value = true;
            return;
        }
        let moves = matches!(
            key.code,
            Code::Up
                | Code::Down
                | Code::Left
                | Code::Right
                | Code::Home
                | Code::End
                | Code::PageUp
                | Code::PageDown
        );
        if !moves {
            self.touch();
        }
    }

    fn touch(&mut self) {
        (self.touched, self.warned, self.told_mistake) = (true, false, false);
        if self.theirs.is_none() {
            self.problem = None;
        }
    }

    /// Opens the text in the user's own editor.
    pub fn open_outside(&mut self, out: &mut Outbox) {
        let id = out.next_id();
        self.outside = Some(id);
        let name = text::file_name(self.key.text().as_bytes(), self.draft.extension);
        out.send(Effect::EditText { id, name, text: self.value.text() });
    }

    /// Takes the text from the user's own editor and saves it.
    pub fn on_text(&mut self, out: &mut Outbox, outcome: Result<String, String>) -> Next {
        self.outside = None;
        let before = self.value.text();
        let text = match outcome {
            Ok(text) => text,
            Err(reason) if self.touched => {
                self.problem = Some(format!("nothing was written: {reason}"));
                return Next::Stay;
            }
            Err(reason) => {
                out.notify(Tone::Bad, format!("nothing was written: {reason}"));
                return Next::Close;
            }
        };
        // Editors end the last line, which the value may not.
        let text = match text.strip_suffix('\n') {
            Some(rest) if !before.ends_with('\n') => rest,
            _ => text.as_str(),
        };
        if text != before {
            self.value = TextInput::multiline(text);
            self.touch();
        } else if self.touched {
            return Next::Stay;
        }
        self.save(out)
    }

    pub fn paste(&mut self, pasted: &str) {
        if self.saving.is_some() {
            return;
        }
        self.touch();
        match (self.in_value, self.draft.is_escaped) {
            // Backslashes are pasted as they are, and not read as escapes.
            (true, true) => self.value.paste(&text::escape_lines(text::unix(pasted).as_bytes())),
            (true, false) => self.value.paste(pasted),
            (false, _) => self.key.paste(pasted),
        }
    }

    fn save(&mut self, out: &mut Outbox) -> Next {
        if self.saving.is_some() {
            return Next::Stay;
        }
        let key = text::unescape(&self.key.text());
        let text = self.value.text();
        let value = self.draft.pack(&text);
        if value.as_ref().is_ok_and(|value| self.is_stored(value)) {
            out.notify(Tone::Text, "the value is unchanged: nothing was written");
            return Next::Close;
        }
        if let Some(mistake) = self.draft.mistake(&text).filter(|_| !self.told_mistake) {
            self.told_mistake = true;
            self.problem = Some(format!("not saved: {mistake}. ^S saves it as it is"));
            return Next::Stay;
        }
        match (key, value) {
            (Ok(key), _) if key.is_empty() => {
                self.problem = Some("a key needs at least one byte".to_owned());
            }
            (Err(problem), _) => self.problem = Some(format!("key: {problem}")),
            (_, Err(problem)) => self.problem = Some(format!("value: {problem}")),
            (Ok(key), Ok(value)) => {
                let id = out.next_id();
                self.saving = Some(id);
                self.problem = None;
                let title = format!("put {}", text::escape(&key));
                let new = Some(Content { value, lease: self.lease });
                let edit = KeyEdit { key, expect: self.expect, new };
                out.send(Effect::Edit(id, EditRequest::keys(title, vec![edit])));
            }
        }
        Next::Stay
    }

    /// Whether the key has this value. Compressing it again may give other bytes.
    fn is_stored(&self, value: &[u8]) -> bool {
        self.stored.as_ref().is_some_and(|stored| {
            value == stored
                || self.draft.packing().is_some()
                    && values::Content::read(value) == values::Content::read(stored)
        })
    }

    /// Takes the reply to the write.
    pub fn on_saved(&mut self, out: &mut Outbox, outcome: Result<Reply, Failure>) -> Next {
        self.saving = None;
        match outcome {
            Ok(Reply::Written { revision }) => {
                let key = self.key.text();
                out.notify(Tone::Good, format!("saved {key} at revision {revision}"));
                return Next::Saved(text::unescape(&key).unwrap_or_default());
            }
            Ok(Reply::Conflict(keys)) => {
                self.on_conflict(keys.into_iter().next().and_then(|now| now.found));
            }
            Ok(_) => {}
            Err(failure) if failure.kind.may_have_applied() => {
                self.problem = Some("no response: it may or may not have been written".to_owned());
            }
            Err(failure) => self.problem = Some(format!("not written: {}", failure.text)),
        }
        Next::Stay
    }

    fn on_conflict(&mut self, current: Option<(KeyMeta, Vec<u8>)>) {
        let Some((meta, bytes)) = current else {
            let text = "not saved: the key was deleted meanwhile. ^S creates it again";
            self.problem = Some(text.to_owned());
            (self.expect, self.lease) = (0, 0);
            self.stored = None;
            self.theirs = None;
            return;
        };
        let revision = meta.mod_revision;
        self.problem = Some(match self.expect {
            0 => format!(
                "not saved: this key exists (revision {revision}). ^S replaces the value below"
            ),
            expected => format!(
                "not saved: changed meanwhile (revision {expected} → {revision}). ^S replaces the \
                 value below"
            ),
        });
        (self.expect, self.lease) = (revision, meta.lease);
        // Only what follows the first difference is of interest.
        let (mut theirs, ours) = (values::lines(&bytes, usize::MAX), self.value.text());
        self.theirs_from = theirs.iter().zip(ours.split('\n')).take_while(|(a, b)| a == b).count();
        self.theirs = Some(theirs.split_off(self.theirs_from));
        self.stored = Some(bytes);
    }
}
