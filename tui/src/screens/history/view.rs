//! Draws the page History: the versions, and what the selected one has changed.

use super::HistoryScreen;
use crate::cluster::shared::{MASKED, Shared};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::history::{KeyVersion, Older};
use ratatui::layout::Rect;

/// From this width on, the comparison is beside the versions and not below them.
const SIDE_BY_SIDE: u16 = 100;

pub struct Parts {
    key: Rect,
    pub versions: Rect,
    pub comparison: Rect,
}

pub fn parts(size: (u16, u16)) -> Parts {
    let body = layout::frame(size).body;
    let key = Rect { height: 1.min(body.height), ..body };
    let rest = Rect { y: key.bottom(), height: body.height - key.height, ..body };
    if body.width >= SIDE_BY_SIDE {
        let width = (body.width * 45 / 100).clamp(50, 64);
        let comparison = Rect { x: rest.x + width, width: rest.width - width, ..rest };
        return Parts { key, versions: Rect { width, ..rest }, comparison };
    }
    let height = rest.height * 2 / 5;
    let comparison = Rect { y: rest.y + height, height: rest.height - height, ..rest };
    Parts { key, versions: Rect { height, ..rest }, comparison }
}

pub fn draw(screen: &HistoryScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = parts(shared.size);
    let mut line = vec![(Tone::Title, format!(" {}", text::escape(&screen.key)))];
    line.extend(reach(screen));
    canvas.line(parts.key.x, parts.key.y, parts.key.width, &line);
    versions(screen, shared, canvas, parts.versions);
    comparison(screen, shared, canvas, parts.comparison);
}

/// How far back the versions go.
fn reach(screen: &HistoryScreen) -> Vec<Piece> {
    if let Some(failure) = &screen.failure {
        return vec![(Tone::Bad, format!("  {}; trying again", failure.text))];
    }
    match screen.older {
        Some(Older::Nothing { first: ..=1 }) => {
            vec![(Tone::Dim, "  all versions: nothing has been compacted".to_owned())]
        }
        Some(Older::Nothing { first }) => {
            let first = revision(first);
            vec![(Tone::Dim, format!("  older ones are compacted: all before revision {first}"))]
        }
        Some(Older::Unread(_)) => vec![(Tone::Dim, "  there are older ones below".to_owned())],
        None => vec![(Tone::Dim, "  reading …".to_owned())],
    }
}

fn revision(revision: i64) -> String {
    text::number(revision.max(0) as u64)
}

fn versions(screen: &HistoryScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let mut title = vec![(Tone::Title, "Versions".to_owned())];
    screen.list.title(&mut title, screen.versions.len(), layout::inner_rows(area));
    let inner = canvas.frame(area, &title, !screen.focus_comparison);
    if screen.versions.is_empty() && screen.older.is_some() {
        let text = "this key has no stored version left";
        canvas.put(inner.x + 1, inner.y, inner.width, text, Tone::Dim);
    }
    let widest = screen.versions.first().map_or(0, |it| revision(it.meta.mod_revision).len());
    screen.list.draw(canvas, inner, screen.versions.len(), Hit::Row, |canvas, line, index| {
        let version = &screen.versions[index];
        let is_marked = screen.marked.contains(&version.meta.mod_revision);
        let mut pieces = vec![(Tone::Accent, if is_marked { "● " } else { "  " }.to_owned())];
        pieces.extend(describe(version, shared, widest));
        canvas.line(line.x, line.y, line.width, &pieces);
    });
}

fn describe(version: &KeyVersion, shared: &Shared, widest: usize) -> Vec<Piece> {
    let meta = &version.meta;
    let (tone, kind) = match (version.deleted, meta.version) {
        (true, _) => (Tone::Warn, "deleted"),
        (false, 1) => (Tone::Text, "created"),
        (false, _) => (Tone::Text, "put"),
    };
    let revision = revision(meta.mod_revision);
    let mut pieces =
        vec![(Tone::Text, format!("{revision:>widest$}  ")), (tone, format!("{kind:<8}"))];
    let size = if version.deleted { String::new() } else { text::size(version.size as i64) };
    pieces.push((Tone::Dim, format!("{size:>9}")));
    if let Some(unix_ms) = shared.cluster.revision_times.of(meta.mod_revision) {
        let seconds = shared.now.unix_ms.saturating_sub(unix_ms) / 1_000;
        pieces.push((Tone::Dim, format!("  {} ago", text::duration(seconds))));
    }
    if meta.lease != 0 {
        pieces.push((Tone::Dim, format!("  lease {}", text::lease_id(meta.lease))));
    }
    pieces
}

fn comparison(screen: &HistoryScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let inner = canvas.frame(area, &comparison_title(screen), screen.focus_comparison);
    canvas.hit(area, Hit::Pane);
    let room = inner.width.saturating_sub(2);
    if let Some(failure) = &screen.comparison.failure {
        canvas.put(inner.x + 1, inner.y, room, &failure.text, Tone::Bad);
        return;
    }
    if shared.masks(&screen.key) {
        canvas.put(inner.x + 1, inner.y, room, MASKED, Tone::Dim);
        return;
    }
    let rows = screen.comparison.lines.iter().skip(screen.comparison.scroll);
    for (row, (tone, line)) in rows.take(usize::from(inner.height)).enumerate() {
        canvas.put(inner.x + 1, inner.y + row as u16, room, line, *tone);
    }
}

fn comparison_title(screen: &HistoryScreen) -> Vec<Piece> {
    let number = |version: &KeyVersion| revision(version.meta.mod_revision);
    let title = match screen.compared() {
        (Some(new), Some(old)) if !new.deleted && !old.deleted => {
            format!("{} → {}", number(old), number(new))
        }
        (Some(new), Some(_)) if new.deleted => {
            format!("Deleted at {}: the last value", number(new))
        }
        (Some(new), _) => format!("Value at {}", number(new)),
        (None, _) => "Value".to_owned(),
    };
    vec![(Tone::Title, title)]
}
