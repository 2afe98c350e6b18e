//! The menu: its keys, and how it is drawn.
//!
//! Invariant: each entry shows the key that runs it, which is that of the screen or else its number.

use ratatui::layout::Rect;

use super::model::{Model, Overlay};
use crate::commands::Command;
use crate::commands::dialog::Menu;
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::widgets::canvas::{Canvas, paragraphs};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;

fn keys(model: &Model, menu: &Menu) -> Vec<Option<Key>> {
    let keymap = &model.shared.keymap;
    let own = |command: &Command| match command {
        Command::Act(action) => keymap
            .key_for(Mode::Screen(model.screen().title()), *action)
            .filter(|key| keymap.action(Mode::Menu, *key).is_none()),
        _ => None,
    };
    let mut numbers = ('1'..='9').map(Key::char);
    menu.entries.iter().map(|entry| own(&entry.command).or_else(|| numbers.next())).collect()
}

impl Model {
    pub(super) fn menu_key(&mut self, key: Key, action: Option<Action>) {
        let Some(Overlay::Menu(menu)) = &self.overlay else { return };
        let chosen = if action == Some(Action::Submit) {
            Some(menu.list.cursor)
        } else {
            keys(self, menu).iter().position(|own| *own == Some(key))
        };
        match (chosen, action, &mut self.overlay) {
            (Some(index), ..) => self.choose_in_menu(index),
            (_, Some(Action::Cancel), overlay) => *overlay = None,
            (_, Some(action), Some(Overlay::Menu(menu))) => {
                menu.list.act(action, menu.entries.len(), 1);
            }
            _ => {}
        }
    }

    pub(super) fn choose_in_menu(&mut self, index: usize) {
        if let Some(Overlay::Menu(menu)) = self.overlay.take()
            && let Some(entry) = menu.entries.into_iter().nth(index)
        {
            self.out.run(entry.command);
        }
    }
}

pub fn draw(model: &Model, menu: &Menu, canvas: &mut Canvas<'_>) {
    let size = model.shared.size;
    let width = layout::dialog_width(size);
    let lines = paragraphs(&menu.paragraphs, usize::from(width - 4));
    let count = menu.entries.len();
    let area =
        layout::centred(size, width, (lines.len() + count + 3).min(usize::from(size.1 - 2)) as u16);
    let text_rows = (lines.len() + 1).min(layout::inner_rows(area) - count.min(4));
    let mut title = vec![(Tone::Title, menu.title.clone())];
    menu.list.title(&mut title, count, layout::inner_rows(area) - text_rows);
    let mut inner = canvas.window(area, &title);
    canvas.lines(layout::take(&mut inner, text_rows), &lines);
    let keys = keys(model, menu);
    menu.list.draw(canvas, inner, count, Hit::Entry, |canvas, row: Rect, index| {
        let entry = &menu.entries[index];
        let key = keys[index].map_or(" ".to_owned(), |key| key.to_string());
        canvas.line(
            row.x,
            row.y,
            row.width,
            &[
                (Tone::Key, format!(" {key}  ")),
                (Tone::Text, entry.text.clone()),
                (Tone::Accent, format!("  {}", entry.about)),
            ],
        );
    });
}
