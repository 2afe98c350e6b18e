//! Draws the page Journal: the entries, and below them the command of the selected one.

use super::JournalScreen;
use super::line::Line;
use crate::cluster::shared::{MASKED, Shared};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::table::Look;
use crate::widgets::theme::Tone;
use operations::journal::JournalEntry;
use ratatui::layout::Rect;

/// The list, and the selected entry.
pub fn parts(size: (u16, u16)) -> (Rect, Rect) {
    let body = layout::frame(size).body;
    let below = (body.height * 2 / 5).min(14);
    let list = Rect { height: body.height - below, ..body };
    (list, Rect { y: list.bottom(), height: below, ..body })
}

pub fn draw(screen: &JournalScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let (list, below) = parts(shared.size);
    let empty = match (&screen.failure, screen.reading) {
        (Some(failure), _) => failure.text.as_str(),
        (None, Some(_)) => "reading …",
        (None, None) => "nothing was changed on this cluster from here",
    };
    let look = Look { title: "Journal", empty, ..Look::default() };
    screen.table.draw(canvas, list, &look, shared.now);
    let inner = canvas.frame(below, &[(Tone::Title, "The same as a command".to_owned())], false);
    if let Some(Line { entry, .. }) = screen.table.current() {
        draw_entry(entry, shared, canvas, inner);
    }
}

fn draw_entry(entry: &JournalEntry, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let width = area.width.saturating_sub(2);
    let mut lines: Vec<Piece> = Vec::new();
    let mut add = |tone, text: &str| {
        let wrapped = text.lines().flat_map(|line| text::chop(line, usize::from(width.max(1))));
        lines.extend(wrapped.map(|line| (tone, text::printable(line))));
    };
    // An entry has no list of its keys, so a command is masked whole if it names such a directory.
    match !shared.shows_secrets && entry.command.to_ascii_lowercase().contains("secrets/") {
        true => add(Tone::Dim, MASKED),
        false => add(Tone::Key, &entry.command),
    }
    let outcome = entry.outcome.as_ref();
    if let Some(failure) = outcome.and_then(|outcome| outcome.failure.as_ref()) {
        add(Tone::Bad, failure);
    }
    if let Some(changed) = outcome.map(|it| &it.changed).filter(|changed| changed.count > 0) {
        add(Tone::Warn, &format!("written meanwhile, and left alone: {changed}"));
    }
    for (row, (tone, line)) in lines.iter().take(usize::from(area.height)).enumerate() {
        canvas.put(area.x + 1, area.y + row as u16, width, line, *tone);
    }
}
