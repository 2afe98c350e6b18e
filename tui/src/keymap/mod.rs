//! The keymap: which action a key has in which mode, read from `assets/keymap.toml`.
//!
//! This table alone ties keys to actions. The hint bar and the help are generated from it. Order in
//! the file matters: the first key of an action is the one that is shown.

pub mod action;
pub mod key;

use action::Action;
use key::Key;
use text::order::Order as _;
use toml::de::{DeTable, DeValue};

/// Where a key is pressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// On any screen, if the screen does not bind the key itself.
    Global,
    /// On the screen with this title.
    Screen(&'static str),
    Prompt,
    Editor,
    Confirm,
    Palette,
    Help,
    Menu,
}

/// The sections that are not screens.
const MODES: [(&str, Mode); 7] = [
    ("global", Mode::Global),
    ("prompt", Mode::Prompt),
    ("editor", Mode::Editor),
    ("confirm", Mode::Confirm),
    ("palette", Mode::Palette),
    ("help", Mode::Help),
    ("menu", Mode::Menu),
];

/// A key and its action in one mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    pub mode: Mode,
    pub key: Key,
    pub action: Action,
}

/// All bindings, in file order.
#[derive(Clone, Debug, Default)]
pub struct Keymap {
    bindings: Vec<Binding>,
}

/// An error in a keymap file.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum KeymapError {
    #[error("line {0}: expected `\"key\" = \"action\"` or `[mode]`")]
    Syntax(usize),
    #[error("line {0}: {1}")]
    Toml(usize, String),
    #[error(
        "line {0}: unknown mode `{1}`: name a screen, as in [keys], or global, prompt, editor, confirm, palette, help or menu"
    )]
    Mode(usize, String),
    #[error(
        "line {0}: unknown key `{1}`: write the key first, as in \"ctrl-q\" = \"quit\"; other names are alt-x, enter, backtab, pageup and f1"
    )]
    Key(usize, String),
    #[error(
        "line {0}: unknown action `{1}`: the keymap that is shipped, assets/keymap.toml, has them all"
    )]
    Action(usize, String),
}

impl Keymap {
    /// The keymap that ships with the program, for screens with these titles. A test proves that it
    /// can be read.
    pub fn builtin(screens: &[&'static str]) -> Self {
        Self::parse(include_str!("../../assets/keymap.toml"), screens).unwrap_or_default()
    }

    /// Reads a keymap in TOML. Bindings before the first section are global.
    pub fn parse(text: &str, screens: &[&'static str]) -> Result<Self, KeymapError> {
        let line = |at: usize| text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
        let mut rows = match DeTable::parse(text) {
            Ok(table) => rows(table.get_ref()).map_err(|at| KeymapError::Syntax(line(at)))?,
            Err(error) => rows_by_line(text).ok_or_else(|| {
                let at = error.span().map_or(0, |span| span.start);
                KeymapError::Toml(line(at), error.message().replace('\n', ", "))
            })?,
        };
        rows.order_by_key(|row| row.at);
        let mut bindings = Vec::new();
        for Row { at, section: (section_at, name), binding } in rows {
            let screen = screens.iter().find(|title| title.eq_ignore_ascii_case(&name));
            let other = || MODES.iter().find(|(known, _)| *known == name).map(|(_, it)| *it);
            let mode = screen.map(|title| Mode::Screen(title)).or_else(other);
            let mode = mode.ok_or_else(|| KeymapError::Mode(line(section_at), name))?;
            let Some((key, action)) = binding else { continue };
            let key = Key::parse(&key).ok_or_else(|| KeymapError::Key(line(at), key))?;
            let action =
                Action::by_name(&action).ok_or_else(|| KeymapError::Action(line(at), action))?;
            bindings.push(Binding { mode, key, action });
        }
        Ok(Self { bindings })
    }

    /// The keymap with bindings of the user, which replace those of the same keys. A global one does so
    /// on every screen, unless it only repeats or removes a global default. The action `none` removes a
    /// binding.
    pub fn with(self, text: &str, screens: &[&'static str]) -> Result<Self, KeymapError> {
        let own = Self::parse(text, screens)?.bindings;
        let is_new = |new: &Binding| {
            self.action(Mode::Global, new.key)
                .is_none_or(|old| ![old, Action::Nothing].contains(&new.action))
        };
        let replaces = |new: &Binding, old: &Binding| match (new.mode, old.mode) {
            (Mode::Global, Mode::Screen(_)) => is_new(new),
            _ => new.mode == old.mode,
        };
        let is_free =
            |old: &&Binding| !own.iter().any(|new| new.key == old.key && replaces(new, old));
        let kept: Vec<Binding> = self.bindings.iter().filter(is_free).cloned().collect();
        // The first key of an action is the one that is shown.
        let mut bindings = own;
        bindings.retain(|binding| binding.action != Action::Nothing);
        bindings.extend(kept);
        Ok(Self { bindings })
    }

    /// The action of `key` in `mode`.
    pub fn action(&self, mode: Mode, key: Key) -> Option<Action> {
        let find = |wanted: Mode| {
            self.bindings.iter().find(|b| b.mode == wanted && b.key == key).map(|b| b.action)
        };
        find(mode)
            .or_else(|| if matches!(mode, Mode::Screen(_)) { find(Mode::Global) } else { None })
    }

    /// The key to show for `action` in `mode`.
    pub fn key_for(&self, mode: Mode, action: Action) -> Option<Key> {
        // A screen may use a global key for something else. Its own action for `open` is a kind of it.
        let has_it = |key: &Key| action == Action::Open || self.action(mode, *key) == Some(action);
        let find = |wanted: Mode| {
            let bound = self.bindings.iter().filter(|b| b.mode == wanted && b.action == action);
            bound.map(|b| b.key).find(has_it)
        };
        find(mode)
            .or_else(|| if matches!(mode, Mode::Screen(_)) { find(Mode::Global) } else { None })
    }

    /// The actions of one mode with all their keys, in file order.
    pub fn listing(&self, mode: Mode) -> Vec<(Vec<Key>, Action)> {
        let mut rows: Vec<(Vec<Key>, Action)> = Vec::new();
        for binding in self.bindings.iter().filter(|b| b.mode == mode) {
            match rows.iter_mut().find(|(_, action)| *action == binding.action) {
                Some((keys, _)) => keys.push(binding.key),
                None => rows.push((vec![binding.key], binding.action)),
            }
        }
        rows
    }
}

/// The head of a section or a binding in it, with the places of both in the file.
struct Row {
    at: usize,
    section: (usize, String),
    binding: Option<(String, String)>,
}

/// The rows of a table, or the place of a value that is no action.
fn rows(table: &DeTable<'_>) -> Result<Vec<Row>, usize> {
    let mut rows = Vec::new();
    for (name, value) in table {
        let at = name.span().start;
        let (section, bindings) = match value.get_ref() {
            DeValue::Table(table) => ((at, name.get_ref().to_string()), table.iter().collect()),
            _ => ((at, "global".to_owned()), vec![(name, value)]),
        };
        rows.push(Row { at, section: section.clone(), binding: None });
        for (key, action) in bindings {
            let at = key.span().start;
            let action = action.get_ref().as_str().ok_or(at)?;
            let binding = Some((key.get_ref().to_string(), action.to_owned()));
            rows.push(Row { at, section: section.clone(), binding });
        }
    }
    Ok(rows)
}

/// Reads what is not TOML but was accepted by earlier releases: a section or a key twice, and `"\"`
/// and `"""` as keys.
fn rows_by_line(text: &str) -> Option<Vec<Row>> {
    let (mut rows, mut section, mut at) = (Vec::new(), (0, "global".to_owned()), 0);
    for whole in text.split_inclusive('\n') {
        let line = whole.trim();
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            section = (at, name.to_owned());
            rows.push(Row { at, section: section.clone(), binding: None });
        } else if !line.is_empty() && !line.starts_with('#') {
            let (key, action) = split_line(line)?;
            let binding = Some((key.to_owned(), action.to_owned()));
            rows.push(Row { at, section: section.clone(), binding });
        }
        at += whole.len();
    }
    Some(rows)
}

/// `"key" = "action"` → (key, action).
fn split_line(line: &str) -> Option<(&str, &str)> {
    let rest = line.strip_prefix('"')?;
    // The key may be a quote or an equals sign itself.
    let end = rest.find("\" = \"")?;
    let action = rest[end + 5..].strip_suffix('"')?;
    Some((&rest[..end], action))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: Mode = Mode::Screen("Cluster");
    const SCREENS: [&str; 25] = [
        "Checks",
        "Backups",
        "Cluster",
        "Keys",
        "Changes",
        "Leases",
        "Access",
        "Metrics",
        "History",
        "Deleted",
        "Logs",
        "Links",
        "Clients",
        "Drills",
        "Learn",
        "Plan",
        "Edit",
        "Journal",
        "Time",
        "Compare",
        "Backup",
        "File",
        "Home",
        "Connection",
        "Space",
    ];

    #[test]
    fn the_shipped_keymap_is_valid_toml_and_parses() {
        let text = include_str!("../../assets/keymap.toml");
        toml::from_str::<toml::Table>(text).expect("valid TOML without duplicate keys");
        let keymap = Keymap::parse(text, &SCREENS).expect("valid keymap");
        assert_eq!(keymap.action(CLUSTER, Key::char('X')), Some(Action::Kill));
        assert_eq!(keymap.action(CLUSTER, Key::char('?')), Some(Action::Help));
        assert_eq!(keymap.action(Mode::Prompt, Key::char('?')), None, "it is typed");
    }

    #[test]
    fn every_bound_action_has_a_description() {
        let keymap = Keymap::builtin(&SCREENS);
        for binding in &keymap.bindings {
            assert!(binding.action.describe().is_some(), "{binding:?}");
        }
    }

    #[test]
    fn mistakes_are_named_with_their_line() {
        assert_eq!(
            Keymap::parse("[cluster]\n\"X\" = \"explode\"", &SCREENS).unwrap_err(),
            KeymapError::Action(2, "explode".into())
        );
        assert_eq!(
            Keymap::parse("[moon]", &SCREENS).unwrap_err(),
            KeymapError::Mode(1, "moon".into())
        );
        assert!(matches!(Keymap::parse("\nX = kill", &SCREENS), Err(KeymapError::Toml(2, _))));
        assert_eq!(Keymap::parse("X = 1", &SCREENS).unwrap_err(), KeymapError::Syntax(1));
    }

    #[test]
    fn keys_of_the_user_replace_those_that_are_shipped() {
        let own = "[cluster]\n\"K\" = \"kill\"\n\"X\" = \"none\"\n\"s\" = \"member-logs\"";
        let keymap = Keymap::builtin(&SCREENS).with(own, &SCREENS).expect("valid");
        let action = |c: char| keymap.action(CLUSTER, Key::char(c));
        assert_eq!((action('K'), action('X')), (Some(Action::Kill), None));
        assert_eq!((action('s'), action('r')), (Some(Action::MemberLogs), Some(Action::Restart)));
        assert_eq!(keymap.key_for(CLUSTER, Action::Kill), Some(Key::char('K')));
    }

    #[test]
    fn a_global_key_that_the_screen_uses_is_not_shown() {
        let keymap = Keymap::builtin(&SCREENS)
            .with("x = 'quit'\n[cluster]\nx = 'stop'", &SCREENS)
            .expect("valid");
        assert_eq!(keymap.key_for(CLUSTER, Action::Quit), Some(Key::char('q')));
        assert_eq!(keymap.key_for(Mode::Global, Action::Quit), Some(Key::char('x')));
    }

    #[test]
    fn the_first_key_of_an_action_is_the_one_shown() {
        let keymap = Keymap::builtin(&SCREENS);
        assert_eq!(keymap.key_for(CLUSTER, Action::Up), Key::parse("up"), "arrows before letters");
    }

    #[test]
    fn any_toml_is_read_in_its_order_and_so_are_files_of_earlier_releases() {
        for text in [
            "[ cluster ] # mine\r\nK='kill'\r\n\"\\u004a\"   = \"kill\" # too\r\n",
            "cluster = { K = 'kill', J = 'kill' }",
            "cluster.K = 'kill'\ncluster.J = '''kill'''",
            "[cluster]\n\"K\" = \"kill\"\n[cluster]\n\"J\" = \"kill\"\n[keys]\n\"\\\" = \"up\"",
        ] {
            let listing = Keymap::parse(text, &SCREENS).expect(text).listing(CLUSTER);
            assert_eq!(listing, [(vec![Key::char('K'), Key::char('J')], Action::Kill)]);
        }
    }

    #[test]
    fn a_global_binding_of_the_user_wins_over_every_default() {
        let screens = crate::app::Model::default().titles();
        let builtin = Keymap::builtin(&screens);
        let on_screens = builtin.bindings.iter().filter(|it| matches!(it.mode, Mode::Screen(_)));
        for Binding { mode, key, .. } in on_screens.filter(|it| it.key.to_string().len() == 1) {
            let own = builtin.clone().with(&format!("\"{key}\" = \"screen-2\""), &screens).unwrap();
            assert_eq!(own.action(*mode, *key), Some(Action::Screen(2)), "{mode:?} {key}");
        }
        let copied = builtin.with("enter = 'open'", &screens).unwrap();
        assert_eq!(
            copied.action(Mode::Screen("Cluster"), Key::parse("enter").unwrap()),
            Some(Action::Explain)
        );
    }
}
