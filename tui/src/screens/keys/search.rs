//! The prompt: searching all keys under the root, and going to a prefix.

use super::tree::row_name;
use super::{KeysScreen, PromptFor};
use crate::cluster::shared::Shared;
use crate::commands::dialog::Prompt;
use crate::commands::{Command, Outbox};
use crate::messages::effect::Effect;
use crate::messages::key_search::KeySearch;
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

    pub(super) fn ask_for_text(&mut self, out: &mut Outbox) {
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
