//! Draws the command palette.

use super::entries::keys;
use super::{Palette, matching, usage};
use crate::app::model::Model;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

pub fn draw(model: &Model, palette: &Palette, canvas: &mut Canvas<'_>) {
    let typed = palette.input.text();
    let entries = matching(model, &typed);
    let size = model.shared.size;
    let (width, height) = (size.0.saturating_sub(4).min(80), size.1.saturating_sub(4).min(18));
    let area = Rect { y: 1, ..layout::centred(size, width, height) };
    let mut title = vec![(Tone::Title, "Command".to_owned())];
    let rows = usize::from(area.height.saturating_sub(3));
    palette.list.title(&mut title, entries.len(), rows);
    let inner = canvas.window(area, &title);
    if inner.height < 2 {
        return;
    }
    let used = canvas.put(inner.x + 1, inner.y, 2, ": ", Tone::Key);
    let line = Rect {
        x: inner.x + 1 + used,
        width: inner.width.saturating_sub(used + 2),
        height: 1,
        ..inner
    };
    palette.input.draw_line(canvas, line);
    let body = Rect { y: inner.y + 1, height: inner.height - 1, ..inner };
    if entries.is_empty() {
        let lines = text::wrap(&usage(model, &typed), usize::from(inner.width - 2));
        for (row, line) in lines.iter().take(usize::from(body.height)).enumerate() {
            canvas.put(body.x + 1, body.y + row as u16, body.width - 2, line, Tone::Dim);
        }
    }
    palette.list.draw(canvas, body, entries.len(), Hit::Entry, |canvas, row, index| {
        let entry = &entries[index];
        let (tone, about) = match &entry.refused {
            Some(reason) => (Tone::Dim, format!("✗ {reason}")),
            None => (Tone::Text, entry.about.clone()),
        };
        canvas.put(row.x + 1, row.y, row.width.saturating_sub(2), &entry.text, tone);
        let keys = keys(model, &entry.command).unwrap_or_default();
        let behind = keys.width() as u16 + 2;
        let name = (entry.text.width() as u16 + 2).max(22);
        if row.width > name + behind + 4 {
            canvas.put(row.x + name, row.y, row.width - name - behind, &about, Tone::Dim);
            canvas.put(row.right() - behind + 1, row.y, behind, &keys, Tone::Key);
        }
    });
}
