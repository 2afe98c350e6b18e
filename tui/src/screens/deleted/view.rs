//! Draws the page Deleted: the deleted keys, and the last value of one.

use super::{DeletedScreen, Progress};
use crate::cluster::shared::{MASKED, Shared};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;

/// From this width on, the value is beside the keys and not below them.
const SIDE_BY_SIDE: u16 = 100;

pub struct Parts {
    head: Rect,
    pub keys: Rect,
    pub value: Rect,
}

pub fn parts(size: (u16, u16)) -> Parts {
    let body = layout::frame(size).body;
    let head = Rect { height: 1.min(body.height), ..body };
    let rest = Rect { y: head.bottom(), height: body.height - head.height, ..body };
    if body.width >= SIDE_BY_SIDE {
        let width = body.width * 3 / 5;
        let value = Rect { x: rest.x + width, width: rest.width - width, ..rest };
        return Parts { head, keys: Rect { width, ..rest }, value };
    }
    let height = rest.height * 3 / 5;
    let value = Rect { y: rest.y + height, height: rest.height - height, ..rest };
    Parts { head, keys: Rect { height, ..rest }, value }
}

pub fn draw(screen: &DeletedScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = parts(shared.size);
    let name = match screen.directory.as_slice() {
        [] => " all keys".to_owned(),
        directory => format!(" {}*", text::escape(directory)),
    };
    let line = [(Tone::Title, name), progress(screen)];
    canvas.line(parts.head.x, parts.head.y, parts.head.width, &line);
    keys(screen, shared, canvas, parts.keys);
    value(screen, shared, canvas, parts.value);
}

fn number(revision: i64) -> String {
    text::number(revision.max(0) as u64)
}

/// How far the search is.
fn progress(screen: &DeletedScreen) -> Piece {
    if let Some(failure) = &screen.failure {
        return (Tone::Bad, format!("  {}; trying again", failure.text));
    }
    match &screen.progress {
        Progress::Begun => (Tone::Dim, "  reading the latest changes …".to_owned()),
        Progress::Older(from) if screen.reading.is_some() => {
            let (at, key) = (number(from.at), text::escape(&from.key));
            (Tone::Warn, format!("  comparing with revision {at}: {key}"))
        }
        Progress::Older(from) => {
            (Tone::Dim, format!("  deleted after revision {}", number(from.later)))
        }
        Progress::Complete(_) if screen.since > 0 => {
            (Tone::Dim, format!("  existed at revision {}", number(screen.since)))
        }
        Progress::Complete(..=1) => (Tone::Dim, "  nothing has been compacted".to_owned()),
        Progress::Complete(first) => (
            Tone::Dim,
            format!("  older ones are compacted: all before revision {}", number(*first)),
        ),
        Progress::Cut => {
            let text = "  there are more: H on a smaller directory shows all of it";
            (Tone::Warn, text.to_owned())
        }
    }
}

fn keys(screen: &DeletedScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let mut title = vec![(Tone::Title, "Deleted keys".to_owned())];
    screen.list.title(&mut title, screen.rows.len(), layout::inner_rows(area));
    let inner = canvas.frame(area, &title, true);
    if screen.rows.is_empty() && matches!(screen.progress, Progress::Complete(_)) {
        canvas.put(inner.x + 1, inner.y, inner.width, "no key was deleted here", Tone::Dim);
    }
    let rows = screen.rows.len() + usize::from(screen.has_older());
    screen.list.draw(canvas, inner, rows, Hit::Row, |canvas, line, index| {
        let Some(row) = screen.rows.get(index) else {
            let text = match screen.reading {
                Some(_) => "  … looking for older ones",
                None => "  … enter looks for older ones",
            };
            canvas.put(line.x, line.y, line.width, text, Tone::Dim);
            return;
        };
        let mark = if screen.marked.contains(&row.name) { "● " } else { "  " };
        let mut facts = match (row.is_directory, row.keys) {
            (true, 1) => "1 key  ".to_owned(),
            (true, keys) if row.latest < keys => format!(
                "{} keys + {} earlier  ",
                text::number(row.latest as u64),
                text::number((keys - row.latest) as u64)
            ),
            (true, keys) => format!("{} keys  ", text::number(keys as u64)),
            (false, _) => String::new(),
        };
        facts.push_str(&number(row.revision));
        if let Some(unix_ms) = shared.cluster.revision_times.of(row.revision) {
            let seconds = shared.now.unix_ms.saturating_sub(unix_ms) / 1_000;
            facts.push_str(&format!("  {} ago", text::duration(seconds)));
        }
        let room = line.width.saturating_sub(facts.len() as u16 + 3);
        let name = text::escape(row.name.get(screen.directory.len()..).unwrap_or_default());
        let tone = if row.is_directory { Tone::Directory } else { Tone::Text };
        canvas.line(line.x, line.y, room, &[(Tone::Accent, mark.to_owned()), (tone, name)]);
        canvas.put(line.x + room + 1, line.y, line.width, &facts, Tone::Dim);
    });
}

fn value(screen: &DeletedScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let inner = canvas.frame(area, &[(Tone::Title, "Last value".to_owned())], false);
    let room = inner.width.saturating_sub(2);
    let Some(row) = screen.rows.get(screen.list.cursor) else { return };
    if row.is_directory {
        let text = "Press enter to see them, u to put all back";
        canvas.put(inner.x + 1, inner.y, room, text, Tone::Dim);
    } else if shared.masks(&row.name) {
        canvas.put(inner.x + 1, inner.y, room, MASKED, Tone::Dim);
    } else if screen.value.key == row.name {
        for (at, row) in screen.value.rows.iter().take(usize::from(inner.height)).enumerate() {
            canvas.line(inner.x + 1, inner.y + at as u16, room, row);
        }
    }
}
