//! The help: the keys of the current screen and those for all, generated from the keymap. Its filter
//! searches the other screens too.

use super::model::{Model, Overlay};
use crate::commands::Command;
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::screens::tab_key;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::text_input::TextInput;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;
use text::order::Order as _;
use unicode_width::UnicodeWidthStr;

/// Lines that a page key scrolls.
const PAGE: i64 = 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Help {
    /// The selected one of the keys that are listed.
    pub cursor: usize,
    pub filter: TextInput,
    /// Whether keys edit the filter.
    pub typing: bool,
}

impl Model {
    pub(super) fn help_key(&mut self, key: Key, action: Option<Action>) {
        let Some(Overlay::Help(help)) = &mut self.overlay else { return };
        match action {
            Some(Action::Submit) if help.typing => help.typing = false,
            Some(Action::Submit) => self.run_from_help(),
            Some(Action::Cancel) if !help.filter.is_empty() || help.typing => {
                *help = Help::default();
            }
            Some(Action::Cancel) => self.overlay = None,
            _ if help.typing => {
                help.filter.press(key);
                help.cursor = 0;
            }
            Some(Action::Filter) => help.typing = true,
            Some(Action::Up) => self.scroll_help(-1),
            Some(Action::Down) => self.scroll_help(1),
            Some(Action::PageUp) => self.scroll_help(-PAGE),
            Some(Action::PageDown) => self.scroll_help(PAGE),
            Some(Action::First) => help.cursor = 0,
            Some(Action::Last) => self.scroll_help(i64::from(i32::MAX)),
            _ => {}
        }
    }

    pub(super) fn scroll_help(&mut self, lines: i64) {
        let Some(Overlay::Help(help)) = &self.overlay else { return };
        let most = self::lines(self, &help.filter.text()).1.len().saturating_sub(1) as i64;
        if let Some(Overlay::Help(help)) = &mut self.overlay {
            help.cursor = (help.cursor as i64 + lines).clamp(0, most) as usize;
        }
    }

    fn run_from_help(&mut self) {
        let Some(Overlay::Help(help)) = &self.overlay else { return };
        let Some(listed) = lines(self, &help.filter.text()).1.into_iter().nth(help.cursor) else {
            return;
        };
        match listed.mode {
            Mode::Screen(title) if title != self.screen().title() => {
                self.out.run(Command::ActOn(title, listed.action))
            }
            Mode::Screen(_) | Mode::Global => self.out.run(Command::Act(listed.action)),
            _ => return self.out.notify(Tone::Text, "this key works only while you type there"),
        }
        self.overlay = None;
    }
}

/// An action with its line in the help.
struct Listed {
    line: usize,
    mode: Mode,
    action: Action,
}

/// The modes with their titles, that of the current screen first.
fn sections(model: &Model) -> Vec<(Mode, String)> {
    let mut sections = vec![(Mode::Global, "Everywhere".to_owned())];
    sections.extend(model.present().map(|(number, screen)| {
        (Mode::Screen(screen.title()), format!("{} ({})", screen.title(), tab_key(number)))
    }));
    sections.push((Mode::Editor, "While editing a value".to_owned()));
    sections.push((Mode::Palette, "In the command palette".to_owned()));
    let shown = model.screen();
    let current = Mode::Screen(shown.title());
    if shown.number().is_none() {
        sections.push((current, shown.title().to_owned()));
    }
    sections.order_by_key(|(mode, _)| *mode != current);
    sections
}

/// The keys of a mode and what they do.
fn keys(model: &Model, mode: Mode) -> Vec<(String, String, Action)> {
    let screens = model.screens.all();
    let screen = screens.iter().find(|screen| Mode::Screen(screen.title()) == mode);
    let mut keys = Vec::new();
    for (names, action) in model.shared.keymap.listing(mode) {
        let text = match action {
            Action::Screen(number) => {
                let target = model.present().find(|(it, _)| *it == number);
                target.map(|(_, target)| format!("show {}", target.about()))
            }
            _ if !model.offers(action) => None,
            _ if screen.is_some_and(|it| !it.offers(&model.shared, action)) => None,
            _ => action.describe().map(|it| it.help.to_owned()),
        };
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        keys.extend(text.map(|text| (names.join(" "), text, action)));
    }
    keys
}

/// The lines that pass the filter.
fn lines(model: &Model, filter: &str) -> (Vec<Vec<Piece>>, Vec<Listed>) {
    let mut listed = Vec::new();
    let room = usize::from(area(model.shared.size).width.saturating_sub(4));
    let mut lines = Vec::new();
    let mut sections = sections(model);
    if filter.is_empty() {
        let shown = model.screen().title();
        sections.retain(|(mode, _)| [Mode::Screen(shown), Mode::Global].contains(mode));
    }
    for (mode, title) in sections {
        let mut keys = keys(model, mode);
        keys.retain(|(names, text, _)| text::passes(&format!("{names} {text}"), filter));
        if keys.is_empty() {
            continue;
        }
        if !lines.is_empty() {
            lines.push(Vec::new());
        }
        lines.push(vec![(Tone::Title, title)]);
        let widest = keys.iter().map(|(names, ..)| names.width()).max().unwrap_or(0);
        for (names, text, action) in keys {
            listed.push(Listed { line: lines.len(), mode, action });
            let mut head = (Tone::Key, format!("  {names:<widest$}  "));
            for part in text::wrap(&text, room.saturating_sub(widest + 4)) {
                let blank = (Tone::Text, " ".repeat(widest + 4));
                lines.push(vec![std::mem::replace(&mut head, blank), (Tone::Text, part)]);
            }
        }
    }
    if filter.is_empty() {
        lines.push(Vec::new());
        let note = "/ searches the keys of all screens. Keys of etcd that are not text are shown and typed as \\xNN.";
        let note = text::wrap(note, room);
        lines.extend(note.into_iter().map(|line| vec![(Tone::Dim, line)]));
    } else if lines.is_empty() {
        lines.push(vec![(Tone::Dim, "no key matches; esc shows all".to_owned())]);
    }
    (lines, listed)
}

fn area(size: (u16, u16)) -> Rect {
    let (width, height) = size;
    layout::centred(size, width.saturating_sub(4).min(84), height.saturating_sub(2))
}

pub fn draw(model: &Model, help: &Help, canvas: &mut Canvas<'_>) {
    let area = area(model.shared.size);
    let filter = help.filter.text();
    let (lines, listed) = lines(model, &filter);
    let selected = listed.get(help.cursor).map(|listed| listed.line);
    let room = usize::from(area.height.saturating_sub(2));
    let first =
        selected.unwrap_or(0).saturating_sub(room / 2).min(lines.len().saturating_sub(room));
    let mut title = vec![(Tone::Title, "Help".to_owned())];
    if help.typing || !filter.is_empty() {
        let cursor = if help.typing { "▏" } else { "" };
        title.push((Tone::Warn, format!(" /{filter}{cursor}")));
    }
    if lines.len() > room {
        let last = (first + room).min(lines.len());
        title.push((Tone::Dim, format!(" {last}/{} ↓", lines.len())));
    }
    let inner = canvas.window(area, &title);
    for (row, pieces) in lines.iter().skip(first).take(usize::from(inner.height)).enumerate() {
        canvas.line(inner.x + 1, inner.y + row as u16, inner.width.saturating_sub(2), pieces);
        if selected == Some(first + row) {
            canvas.tint(Rect { y: inner.y + row as u16, height: 1, ..inner }, Tone::Selected);
        }
    }
}
