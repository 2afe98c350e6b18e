//! The prompt: searching all keys under the root or one value, and going to a prefix.

use super::tree::row_name;
use super::{KeysScreen, PromptFor};
use crate::cluster::shared::Shared;
use crate::commands::dialog::Prompt;
use crate::commands::{Command, Outbox};
use crate::messages::effect::Effect;
use crate::messages::key_search::KeySearch;
use crate::values::Needle;
use crate::widgets::theme::Tone;

impl KeysScreen {
    /// Searches all keys under the root. An empty text ends the search.
    pub fn find(&mut self, shared: &Shared, out: &mut Outbox, needle: &str) {
        if let Err(problem) = KeySearch::parse(needle) {
            return out.notify(Tone::Warn, problem);
        }
        self.start(shared, out);
        let tree = &mut self.tree;
        if !needle.is_empty() {
            (tree.list.cursor, tree.list.offset) = (0, 0);
            tree.search(shared, out, needle);
        } else if tree.scan.take().is_some() {
            tree.wanted = tree.current().map(row_name);
            out.send(Effect::CancelScan);
        }
        tree.rebuild();
    }

    pub(super) fn ask_for_prefix(&mut self, out: &mut Outbox) {
        self.prompt = PromptFor::Prefix;
        out.prompt_replacing("go to prefix: ", &text::escape(&self.tree.root));
    }

    /// The text that is marked in the value.
    pub(super) fn sought(&self) -> Option<Needle> {
        match self.sought_in_value.as_str() {
            "" => self.tree.scan.as_ref()?.search.in_values.clone(),
            text => Some(Needle::new(text)),
        }
    }

    pub(super) fn search_value(&mut self, out: &mut Outbox, text: &str) {
        if self.sought_in_value != text {
            self.sought_in_value = text.to_owned();
            self.pane.found_row = None;
        }
        self.find_in_value(out);
    }

    /// Goes to the next place of that text.
    pub(super) fn find_in_value(&mut self, out: &mut Outbox) {
        self.pane.sought = self.sought();
        match self.pane.show_sought() {
            Some(row) => {
                out.notify(Tone::Text, format!("found in line {}; enter finds the next", row + 1))
            }
            None if self.pane.sought.is_some() => {
                out.notify(Tone::Warn, "no line of this value has that text")
            }
            None => {}
        }
    }

    pub(super) fn ask_for_text(&mut self, out: &mut Outbox) {
        if self.is_value_alone {
            self.prompt = PromptFor::SearchInValue;
            return out.prompt_replacing("find in this value: ", &self.sought_in_value);
        }
        self.prompt = PromptFor::Search;
        let needle = self.tree.scan.as_ref().map_or("", |scan| &scan.needle);
        let label = match text::escape(&self.tree.root).as_str() {
            "" => "find in all keys: ".to_owned(),
            root => format!("find in {root}*: "),
        };
        let prompt = Prompt { hint: KeySearch::hint(), ..Prompt::new(label, needle) };
        out.run(Command::Prompt(prompt));
    }
}
