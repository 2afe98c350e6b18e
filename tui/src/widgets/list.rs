//! A list with a cursor, scrolling and a filter.
//!
//! [`List`] holds the position; the screen owns the rows and passes their number. Only rows that
//! are visible are drawn, so a list may be of any length.

use crate::keymap::action::Action;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;

/// Position in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    /// Index of the row under the cursor.
    pub cursor: usize,
    /// Index of the first visible row, as far as the cursor allows.
    pub offset: usize,
    /// What rows must contain; empty for no filter.
    pub filter: String,
}

impl List {
    /// Moves the cursor by a navigation key. Returns `false` for any other action.
    pub fn act(&mut self, action: Action, rows: usize, page: usize) -> bool {
        let page = page.max(1) as i64;
        match action {
            Action::Up => self.step(-1, rows),
            Action::Down => self.step(1, rows),
            Action::PageUp => self.step(-page, rows),
            Action::PageDown => self.step(page, rows),
            Action::First => self.cursor = 0,
            Action::Last => self.cursor = rows.saturating_sub(1),
            _ => return false,
        }
        true
    }

    /// Moves the cursor down, or up if negative, within the rows there are.
    pub fn step(&mut self, by: i64, rows: usize) {
        let last = rows.saturating_sub(1) as i64;
        self.cursor = (self.cursor as i64).saturating_add(by).clamp(0, last) as usize;
    }

    /// Puts the cursor on an existing row after rows were removed.
    pub fn clamp(&mut self, rows: usize) {
        self.cursor = self.cursor.min(rows.saturating_sub(1));
    }

    /// Scrolls as little as possible so that the cursor is visible in `height` rows.
    pub fn follow_cursor(&mut self, rows: usize, height: usize) {
        self.clamp(rows);
        self.offset = self.first_visible(rows, height);
    }

    /// The first of `rows` that is drawn in `height` lines. No line stays empty while a row is hidden.
    pub fn first_visible(&self, rows: usize, height: usize) -> usize {
        let first = self.offset.min(self.cursor).max((self.cursor + 1).saturating_sub(height));
        first.min(rows.saturating_sub(height))
    }

    /// Adds the filter and, if not all rows are visible, the position to a title.
    pub fn title(&self, title: &mut Vec<Piece>, rows: usize, height: usize) {
        if !self.filter.is_empty() {
            title.push((Tone::Warn, format!(" /{}", self.filter)));
        }
        if rows > height {
            title.push((Tone::Dim, format!(" {}/{rows}", self.cursor + 1)));
        }
    }

    /// Draws the visible rows into `area`, one line each. `draw_row` gets the index of the row and
    /// its line.
    pub fn draw(
        &self,
        canvas: &mut Canvas<'_>,
        area: Rect,
        rows: usize,
        hit: fn(usize) -> Hit,
        mut draw_row: impl FnMut(&mut Canvas<'_>, Rect, usize),
    ) {
        let first = self.first_visible(rows, usize::from(area.height));
        for (line, index) in (first..rows).take(usize::from(area.height)).enumerate() {
            let row = Rect { y: area.y + line as u16, height: 1, ..area };
            draw_row(canvas, row, index);
            canvas.hit(row, hit(index));
            if index == self.cursor {
                canvas.tint(row, Tone::Selected);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cursor_stays_in_the_list_and_in_view() {
        let mut list = List::default();
        assert!(list.act(Action::Up, 3, 10) && list.cursor == 0);
        for (action, cursor, offset) in [
            (Action::Down, 1, 0),
            (Action::PageDown, 11, 7),
            (Action::Last, 29, 25),
            (Action::Up, 28, 25),
            (Action::PageUp, 18, 18),
            (Action::First, 0, 0),
        ] {
            assert!(list.act(action, 30, 10));
            list.follow_cursor(30, 5);
            assert_eq!((list.cursor, list.offset), (cursor, offset), "{action:?}");
        }
        assert!(!list.act(Action::Open, 30, 10));
        list.act(Action::Last, 30, 10);
        list.follow_cursor(2, 5);
        assert_eq!((list.cursor, list.offset), (1, 0), "rows were removed");
        list.step(1, 0);
        assert_eq!(list.cursor, 0);
    }
}
