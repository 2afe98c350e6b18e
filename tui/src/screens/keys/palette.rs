//! The commands of this screen in the palette.

use super::KeysScreen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry};
use crate::keymap::action::Action;
use client::key_range::KeyRange;

impl KeysScreen {
    pub(super) fn palette_entries(&self, shared: &Shared) -> Vec<Entry> {
        let act = |action| Command::ActOn("Keys", action);
        let read_only = shared.session.write_refusal().map(str::to_owned);
        let mut list = vec![
            Entry::new("go PREFIX", "show the keys with a prefix", act(Action::Jump)),
            Entry::new("find TEXT", "search all keys", act(Action::Filter)),
            Entry::new("find v:TEXT", "search all values", act(Action::Filter)),
            Entry::new("put KEY", "write a new key", act(Action::New)).refused(read_only),
            Entry::new(
                "deleted",
                "show the keys that were deleted, to put them back",
                Command::ShowDeleted { prefix: self.tree.root.clone(), since: 0 },
            ),
            Entry::new("past REVISION", "show all keys as they were", act(Action::Past)),
        ];
        let readable = self.tree.readable.iter().flatten().filter_map(KeyRange::prefix);
        list.extend(readable.map(|prefix| {
            let text = format!("keys {}", text::escape(prefix));
            Entry::new(text, "this user may read them", Command::ShowKeys(prefix.to_vec()))
        }));
        list
    }

    pub(super) fn palette_typed(
        &self,
        shared: &Shared,
        word: &str,
        argument: &str,
    ) -> Option<Entry> {
        let text = format!("{word} {argument}");
        let read_only = shared.session.write_refusal().map(str::to_owned);
        let entry = match (word, text::unescape(argument)) {
            ("find" | "filter", _) => {
                let find = Command::FindKeys(argument.to_owned());
                let about = match argument.starts_with("v:") {
                    true => "search all values for this text",
                    false => "search all keys for this text",
                };
                Entry::new(text, about, find)
            }
            ("keys" | "go" | "cd", Ok(prefix)) => {
                Entry::new(text, "show the keys with this prefix", Command::ShowKeys(prefix))
            }
            ("put" | "new", Ok(key)) => {
                Entry::new(text, "write this key", Command::CreateKey(key)).refused(read_only)
            }
            ("history", Ok(key)) => {
                let about = "show the versions of this key, even if it was deleted";
                Entry::new(text, about, Command::ShowHistory(key))
            }
            ("deleted" | "undelete", Ok(prefix)) => {
                let show = Command::ShowDeleted { prefix, since: 0 };
                Entry::new(text, "show the deleted keys with this prefix", show)
            }
            ("past", _) => {
                let revision = argument.parse().ok().filter(|revision| *revision > 0)?;
                let show = Command::ShowPast { revision, key: Vec::new() };
                Entry::new(text, "show all keys as they were at this revision", show)
            }
            ("keys" | "go" | "cd" | "put" | "new" | "history" | "deleted", Err(problem)) => {
                Entry::new(text, "", Command::Nothing).refused(Some(problem))
            }
            _ => return None,
        };
        Some(entry)
    }
}
