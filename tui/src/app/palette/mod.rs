//! The command palette: all commands by name.
//!
//! The screens provide their commands whenever the palette is drawn, so that it names the members
//! that exist now. A command that is refused stays listed, with the reason. Some commands take an
//! argument: `keys /registry`, `put /a`, `find nginx`.

mod entries;
mod fuzzy;
#[cfg(test)]
mod tests;
mod view;

use super::model::{Model, Overlay};
use crate::commands::operation::Operation;
use crate::commands::{Command, Entry};
use crate::keymap::action::Action;
use crate::keymap::key::{Code, Key};
use crate::screens::Screen;
use crate::widgets::list::List;
use crate::widgets::text_input::TextInput;
use crate::widgets::theme::Tone;
use entries::entries;
use text::order::Order as _;
pub use view::draw;

/// Entries that a page key moves.
const PAGE: usize = 8;
/// Shorter texts begin too many words of descriptions.
const WORD_LEAST: usize = 3;
/// What an entry is worth whose name has the typed words, more than others.
const NAMED: i32 = 300;
/// What an entry is worth whose description has them. Scattered letters are worth less.
const DESCRIBED: i32 = 200;
/// Commands that an empty line lists first.
const RECENT_KEPT: usize = 5;

/// The commands of the command line that act on a running cluster. The palette has all of them.
pub const CLUSTER_COMMANDS: [&str; 21] = [
    "kill",
    "stop",
    "start",
    "restart",
    "pause",
    "resume",
    "wipe",
    "replace",
    "fault",
    "link",
    "partition",
    "isolate",
    "bridge",
    "heal",
    "grow",
    "shrink",
    "backup",
    "restore",
    "client",
    "clients",
    "trace",
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Palette {
    pub input: TextInput,
    pub list: List,
}

impl Palette {
    pub fn paste(&mut self, text: &str) {
        self.input.paste(text);
        self.list.cursor = 0;
    }
}

/// The entries that match the typed text, best first.
pub fn matching(model: &Model, typed: &str) -> Vec<Entry> {
    let mut listed = entries(model);
    if typed.trim().is_empty() {
        let mut found = recent(model, &listed);
        listed.retain(|entry| found.iter().all(|recent| recent.text != entry.text));
        found.extend(listed);
        return found;
    }
    let is_listed = |entry: &Entry| match entry.refused {
        None => listed.iter().any(|known| known.text == entry.text),
        // The argument may be incomplete.
        Some(_) => listed.iter().any(|known| known.text.starts_with(&entry.text)),
    };
    let typed_out = with_argument(model, typed).filter(|entry| !is_listed(entry));
    let mut found: Vec<Entry> = typed_out.into_iter().collect();
    let mut scored: Vec<(i32, usize, Entry)> = listed
        .into_iter()
        .enumerate()
        .filter_map(|(place, entry)| {
            let score = fit(typed, &entry)?;
            // Refused commands come last, unless they were typed out.
            let score = match entry.refused {
                _ if entry.text.starts_with(typed.trim_end()) => score + 200,
                Some(_) => score - 100,
                None => score,
            };
            Some((score, place, entry))
        })
        .collect();
    scored.order_by_key(|(score, place, _)| (-score, *place));
    found.extend(scored.into_iter().map(|(_, _, entry)| entry));
    found
}

/// How well an entry fits. Words of the name count most, then words of the description, and last
/// letters that are scattered over the name. What can do harm takes words of its name, or several
/// of its description.
fn fit(typed: &str, entry: &Entry) -> Option<i32> {
    let by_name = fuzzy::score(typed, &entry.text);
    if fuzzy::has_words(typed, &entry.text) {
        // The command line joins the words of a name with hyphens.
        let by_name = by_name.or_else(|| fuzzy::score(&typed.replace('-', " "), &entry.text));
        return by_name.map(|score| score + NAMED);
    }
    let is_word = typed.trim().chars().count() >= WORD_LEAST;
    let described = is_word && fuzzy::has_words(typed, &format!("{} {}", entry.text, entry.about));
    if can_harm(&entry.command) {
        return (described && typed.split_whitespace().count() > 1).then_some(DESCRIBED);
    }
    if described { Some(DESCRIBED) } else { by_name }
}

/// Whether a command deletes or replaces data, or disturbs a cluster.
fn can_harm(command: &Command) -> bool {
    use Action::*;
    match command {
        // An operation that is refused now.
        Command::Nothing => true,
        Command::Operate(operation) => !matches!(operation, Operation::Heal | Operation::Backup),
        Command::Act(action) | Command::ActOn(_, action) => {
            matches!(action, Kill | Stop | Restart | Pause | Replace | Wipe | RemoveMember)
                || matches!(action, Delete | Rename | PutBack | Undo | UndoEntry | Revoke | Resign)
                || matches!(action, DeleteUser | DeleteRole | UndoAccess | RemoveContext | RunAll)
                || matches!(action, Freeze | Reset | Delay | Rate | Flap | Isolate | Partition)
        }
        _ => false,
    }
}

/// The commands that were run last, as far as they still exist.
fn recent(model: &Model, listed: &[Entry]) -> Vec<Entry> {
    let find = |text: &String| {
        let known = listed.iter().find(|entry| entry.text == *text);
        known.cloned().or_else(|| with_argument(model, text))
    };
    model.recent_commands.iter().filter_map(find).collect()
}

/// What to show when nothing matches: the arguments that the typed command takes.
fn usage(model: &Model, typed: &str) -> String {
    let word = typed.split_whitespace().next().unwrap_or_default();
    let all = entries(model);
    let arguments: Vec<&str> =
        all.iter().filter_map(|entry| entry.text.strip_prefix(word)?.strip_prefix(' ')).collect();
    if arguments.is_empty() {
        return "no such command: an empty line lists all".to_owned();
    }
    format!("{word} is used with: {}", arguments.join(", "))
}

/// The command for a word with an argument that no entry lists.
fn with_argument(model: &Model, typed: &str) -> Option<Entry> {
    let (word, argument) = typed.trim_start().split_once(' ')?;
    let argument = argument.trim();
    let present = |screen: &&dyn Screen| model.absence(*screen).is_none();
    let mut screens = model.screens.all().into_iter().filter(present);
    let typed = |screen: &dyn Screen| screen.typed(&model.shared, word, argument);
    if argument.is_empty() { None } else { screens.find_map(typed) }
}

impl Model {
    fn palette(&mut self) -> Option<&mut Palette> {
        match &mut self.overlay {
            Some(Overlay::Palette(palette)) => Some(palette),
            _ => None,
        }
    }

    pub(super) fn palette_key(&mut self, key: Key, action: Option<Action>) {
        match action {
            Some(Action::Cancel) => self.overlay = None,
            Some(Action::Submit) => {
                let cursor = self.palette().map_or(0, |palette| palette.list.cursor);
                self.choose_entry(cursor);
            }
            Some(Action::Complete) => self.complete_entry(),
            Some(action) => {
                let rows = self.matching_entries().len();
                if let Some(palette) = self.palette() {
                    palette.list.act(action, rows, PAGE);
                }
            }
            None => self.type_into_palette(key),
        }
    }

    fn type_into_palette(&mut self, key: Key) {
        let Some(palette) = self.palette() else { return };
        // Backspace in an empty line closes the palette.
        if palette.input.is_empty() && key.code == Code::Backspace {
            self.overlay = None;
        } else if palette.input.press(key) {
            palette.list.cursor = 0;
        }
    }

    fn matching_entries(&self) -> Vec<Entry> {
        match &self.overlay {
            Some(Overlay::Palette(palette)) => matching(self, &palette.input.text()),
            _ => Vec::new(),
        }
    }

    pub(super) fn step_palette(&mut self, by: i64) {
        let rows = self.matching_entries().len();
        if let Some(palette) = self.palette() {
            palette.list.step(by, rows);
        }
    }

    /// Completes the path of a key or, if the command takes none, copies the entry under the cursor
    /// without its placeholder.
    fn complete_entry(&mut self) {
        let typed = self.palette().map(|palette| palette.input.text()).unwrap_or_default();
        if let Some((word, path)) = typed.trim_start().split_once(' ') {
            let (shared, out) = (&self.shared, &mut self.out);
            if self.screens.all_mut().into_iter().any(|it| it.complete(shared, out, word, path)) {
                return;
            }
        }
        let entries = self.matching_entries();
        let Some(palette) = self.palette() else { return };
        if let Some(entry) = entries.get(palette.list.cursor) {
            let text = entry.text.trim_end_matches(|c: char| c.is_ascii_uppercase() || c == '-');
            *palette = Palette { input: TextInput::line(text), list: List::default() };
        }
    }

    /// Runs an entry, or shows why it is refused.
    pub(super) fn choose_entry(&mut self, index: usize) {
        let Some(entry) = self.matching_entries().into_iter().nth(index) else { return };
        match entry.refused {
            Some(reason) => self.out.notify(Tone::Warn, reason),
            None => {
                self.overlay = None;
                self.recent_commands.retain(|text| *text != entry.text);
                self.recent_commands.insert(0, entry.text);
                self.recent_commands.truncate(RECENT_KEPT);
                self.out.run(entry.command);
            }
        }
    }
}
