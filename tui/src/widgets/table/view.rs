//! Draws a list with its title, the heads of the columns, and the visible rows.

use super::{Column, Row, Table};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use operations::time::Now;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// Columns between two cells.
const GAP: usize = 2;

/// What a screen adds to its list.
#[derive(Debug, Default)]
pub struct Look<'a> {
    pub title: &'a str,
    /// Leaves out the position of the cursor: `Members 1/3` would be read as one of three alive.
    pub count_only: bool,
    /// Follows the title.
    pub note: Vec<Piece>,
    /// The last line inside the frame, if there is room for it.
    pub footer: Option<Vec<Piece>>,
    /// Shown when there are no rows.
    pub empty: &'a str,
    /// Whether another pane has the focus.
    pub inactive: bool,
    /// Whether the row under the cursor looks like the others.
    pub hides_cursor: bool,
}

/// The rows that are visible in a table that is drawn into `area`.
pub fn body_height(area: Rect) -> usize {
    usize::from(area.height.saturating_sub(3)).max(1)
}

impl<R: Row> Table<R> {
    pub fn draw(&self, canvas: &mut Canvas<'_>, area: Rect, look: &Look<'_>, now: Now) {
        let inner = canvas.frame(area, &self.title(look), !look.inactive);
        if inner.height == 0 {
            return;
        }
        if self.shown.is_empty() {
            let text = match self.rows.is_empty() {
                true => look.empty,
                false => "nothing matches; esc clears the filter",
            };
            let lines = text::wrap(text, usize::from(inner.width.saturating_sub(2)));
            for (y, line) in (inner.y..inner.bottom()).zip(&lines) {
                canvas.put(inner.x + 1, y, inner.width.saturating_sub(2), line, Tone::Dim);
            }
            return;
        }
        let mut body = Rect { y: inner.y + 1, height: inner.height - 1, ..inner };
        if let Some(footer) = look.footer.as_ref().filter(|_| body.height >= 3) {
            body.height -= 1;
            canvas.line(inner.x + 1, body.bottom(), inner.width.saturating_sub(2), footer);
        }
        let first = self.list.first_visible(self.shown.len(), usize::from(body.height));
        let visible = self.shown.iter().skip(first).take(usize::from(body.height));
        let columns = self.layout(visible.map(|at| &self.rows[*at]), inner.width, now);
        self.draw_heads(canvas, inner, &columns);
        let draw_line = |canvas: &mut Canvas<'_>, line: Rect, index: usize| {
            let row = &self.rows[self.shown[index]];
            if !self.marks.is_empty() && self.marks.contains(&row.id()) {
                canvas.put(line.x, line.y, 1, "✓", Tone::Accent);
            }
            draw_row(canvas, line, row, &columns, now);
        };
        match look.hides_cursor {
            true => body
                .rows()
                .zip(first..self.shown.len())
                .for_each(|(line, index)| draw_line(canvas, line, index)),
            false => self.list.draw(canvas, body, self.shown.len(), Hit::Row, draw_line),
        }
    }

    /// `Leases 12/340`, with the filter and the number of marks.
    fn title(&self, look: &Look<'_>) -> Vec<Piece> {
        let place = match self.shown.len() {
            shown if shown == 0 || look.count_only => format!(" {shown}"),
            shown => format!(" {}/{}", self.list.cursor + 1, text::number(shown as u64)),
        };
        let mut title = vec![(Tone::Title, look.title.to_owned()), (Tone::Dim, place)];
        if !self.query.is_empty() {
            title.push((Tone::Dim, format!(" of {}", text::number(self.rows.len() as u64))));
            title.push((Tone::Warn, format!(" /{}", self.query.text())));
        }
        if !self.marks.is_empty() {
            title.push((Tone::Accent, format!(" ✓ {}", text::number(self.marks.len() as u64))));
        }
        title.extend(look.note.iter().cloned());
        title
    }

    /// The columns that fit, with their widths.
    fn layout<'a>(
        &self,
        rows: impl Iterator<Item = &'a R>,
        width: u16,
        now: Now,
    ) -> Vec<(usize, usize)> {
        let mut columns: Vec<Wanted> = Vec::new();
        for index in self.columns.iter().copied() {
            let column = &R::COLUMNS[index];
            let width = column.title.width();
            columns.push(Wanted { index, width, least: width.max(column.least.into()) });
        }
        for row in rows {
            let noted = row.note().is_some();
            for wanted in &mut columns {
                let column = &R::COLUMNS[wanted.index];
                if !noted || column.always {
                    wanted.width = wanted.width.max(column.draw(row, now).1.width());
                }
            }
        }
        for wanted in &mut columns {
            if R::COLUMNS[wanted.index].least == 0 {
                wanted.least = wanted.width;
            }
            wanted.least = wanted.least.min(wanted.width);
        }
        // The first column of the terminal is for marks.
        fit(columns, usize::from(width).saturating_sub(2), |at| R::COLUMNS[at].priority)
    }

    fn draw_heads(&self, canvas: &mut Canvas<'_>, inner: Rect, columns: &[(usize, usize)]) {
        let mut x = inner.x + 1;
        for (index, width) in columns {
            let column = &R::COLUMNS[*index];
            let end = (x + *width as u16).min(inner.right());
            let own = column.title.width() as u16;
            let at = if column.is_right() { end.saturating_sub(own).max(x) } else { x };
            canvas.put(at, inner.y, end.saturating_sub(at), column.title, Tone::Dim);
            if let Some((_, reverse)) = self.order.filter(|(sorted, _)| sorted == index) {
                // In the gap, so that nothing moves.
                let arrow = if reverse { "↓" } else { "↑" };
                let at = if column.is_right() { at - 1 } else { at + own };
                if at < inner.right() {
                    canvas.put(at, inner.y, 1, arrow, Tone::Accent);
                }
            }
            let area = Rect { x, width: end.saturating_sub(x), height: 1, ..inner };
            canvas.hit(area, Hit::Column(*index));
            x = end + GAP as u16;
        }
    }
}

fn draw_row<R: Row>(
    canvas: &mut Canvas<'_>,
    line: Rect,
    row: &R,
    columns: &[(usize, usize)],
    now: Now,
) {
    let note = row.note();
    let mut x = line.x + 1;
    for (index, width) in columns {
        let column: &Column<R> = &R::COLUMNS[*index];
        let room = line.right().saturating_sub(x + 1);
        if let Some(note) = note.as_ref().filter(|_| !column.always) {
            canvas.put(x, line.y, room, note, Tone::Dim);
            return;
        }
        let (tone, cell) = column.draw(row, now);
        let cell = if column.keeps_end {
            crate::widgets::canvas::fit_middle(&cell, *width)
        } else {
            text::fit(&cell, *width)
        };
        let indent = if column.is_right() { width - cell.width() } else { 0 };
        canvas.put(x + indent as u16, line.y, room.saturating_sub(indent as u16), &cell, tone);
        x += (*width + GAP) as u16;
    }
}

/// A column before the width of the terminal is taken into account.
#[derive(Clone, Debug)]
struct Wanted {
    index: usize,
    /// For its title and all visible cells.
    width: usize,
    /// To which it can be cut.
    least: usize,
}

/// Cuts flexible columns, then drops those of low priority, until the others fit. Returns the
/// columns that are left, with their widths.
fn fit(mut columns: Vec<Wanted>, room: usize, priority: fn(usize) -> u8) -> Vec<(usize, usize)> {
    let gaps = |columns: &[Wanted]| GAP * columns.len().saturating_sub(1);
    let least = |columns: &[Wanted]| {
        columns.iter().map(|column| column.least).sum::<usize>() + gaps(columns)
    };
    while least(&columns) > room {
        let lowest = columns.iter().map(|column| priority(column.index)).max().unwrap_or(0);
        // Of equal ones the last.
        match columns.iter().rposition(|column| priority(column.index) == lowest) {
            Some(at) if lowest > 0 => columns.remove(at),
            _ => break,
        };
    }
    let mut spare = room.saturating_sub(least(&columns));
    let widen = |column: Wanted| {
        let more = (column.width - column.least).min(spare);
        spare -= more;
        (column.index, column.least + more)
    };
    columns.into_iter().map(widen).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_fit_at_any_width_unless_only_the_essential_ones_are_left() {
        let columns: Vec<Wanted> = [(20, 8), (6, 6), (9, 9), (30, 12)]
            .iter()
            .enumerate()
            .map(|(index, (width, least))| Wanted { index, width: *width, least: *least })
            .collect();
        let priority = |index: usize| [0, 2, 1, 0][index];
        let mut before = Vec::new();
        for room in 0..90 {
            let fitted = fit(columns.clone(), room, priority);
            let total = fitted.iter().map(|(_, width)| width + GAP).sum::<usize>() - GAP;
            assert!(total <= room || fitted.len() == 2, "{room}: {fitted:?}");
            assert!(fitted.len() >= Vec::len(&before), "{room}: a wider one shows more columns");
            before = fitted;
        }
        assert_eq!(before, [(0, 20), (1, 6), (2, 9), (3, 30)]);
    }
}
