//! Draws the value pane: metadata and value of a key, or the number of keys in a directory.

use super::KeysScreen;
use super::tree::RowKind;
use super::value_pane::{ValuePane, metadata_lines};
use crate::cluster::shared::{MASKED, Shared};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::time::Now;
use ratatui::layout::Rect;

/// What can be found out about a directory, at the bottom of its pane.
fn directory_keys(canvas: &mut Canvas<'_>, mut area: Rect) {
    let keys = [
        ("z", "what takes the space here"),
        ("w", "what changes here"),
        ("H", "what was deleted here"),
        ("/size>100k", "large values"),
        ("/v:text", "values with this text"),
    ];
    layout::take(&mut area, 4);
    let top = usize::from(area.height).saturating_sub(keys.len());
    for (row, (key, about)) in area.rows().skip(top).zip(keys) {
        let pieces = [(Tone::Key, format!("{key:<12}")), (Tone::Dim, about.to_owned())];
        canvas.line(row.x + 1, row.y, row.width.saturating_sub(2), &pieces);
    }
}

pub fn draw(screen: &KeysScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let pane = &screen.pane;
    let mut title = vec![(Tone::Title, "Value".to_owned())];
    if pane.found.is_some() && pane.directory.is_none() {
        title.push((Tone::Dim, format!(" {}", text::escape(pane.document.name.as_bytes()))));
    }
    if pane.scroll > 0 {
        title.push((Tone::Dim, format!(" from line {}", pane.scroll + 1)));
    }
    let inner = canvas.frame(area, &title, screen.focus_value);
    canvas.hit(area, Hit::Pane);
    if inner.height == 0 || screen.tree.rows.is_empty() {
        return;
    }
    if let Some(RowKind::Failed { text, .. }) = screen.tree.current().map(|row| &row.kind) {
        // The tree has room for its beginning only.
        let room = inner.width.saturating_sub(2);
        let lines = text::wrap(text, usize::from(room));
        for (row, line) in lines.iter().take(usize::from(inner.height)).enumerate() {
            canvas.put(inner.x + 1, inner.y + row as u16, room, line, Tone::Bad);
        }
        return;
    }
    if let Some(prefix) = &pane.directory {
        directory(canvas, inner, pane, prefix);
        directory_keys(canvas, inner);
        return;
    }
    if pane.key.is_none() {
        return;
    }
    let lines = metadata(pane, shared.now, metadata_lines(area));
    let mut y = inner.y;
    for pieces in &lines {
        canvas.line(inner.x + 1, y, inner.width.saturating_sub(2), pieces);
        y += 1;
    }
    let room = inner.bottom().saturating_sub(y);
    if pane.found.as_ref().is_some_and(|(meta, _)| shared.masks(&meta.key)) && room > 0 {
        canvas.put(inner.x + 1, y, inner.width.saturating_sub(2), MASKED, Tone::Dim);
        return;
    }
    let rows = pane.document.rows().iter().skip(pane.scroll).take(usize::from(room));
    for (at, row) in rows.enumerate() {
        let line = Rect::new(inner.x + 1, y + at as u16, inner.width.saturating_sub(2), 1);
        canvas.line(line.x, line.y, line.width, row);
        if let Some((from, width)) = pane.sought.as_ref().and_then(|needle| needle.columns(row)) {
            canvas
                .tint(Rect { x: line.x + from, width, ..line }.intersection(line), Tone::Selected);
        }
    }
}

fn directory(canvas: &mut Canvas<'_>, inner: Rect, pane: &ValuePane, prefix: &[u8]) {
    let room = inner.width.saturating_sub(2);
    canvas.put(inner.x + 1, inner.y, room, &text::escape(prefix), Tone::Directory);
    let (tone, line) = match (pane.count, &pane.failure) {
        (Some(1), _) => (Tone::Text, "1 key".to_owned()),
        (Some(count), _) => (Tone::Text, format!("{} keys", text::number(count.max(0) as u64))),
        (None, Some(failure)) => (Tone::Bad, failure.text.clone()),
        (None, None) => (Tone::Dim, "counting …".to_owned()),
    };
    canvas.put(inner.x + 1, inner.y + 1, room, &line, tone);
}

/// Name, revisions and lease, in at most `lines` lines.
fn metadata(pane: &ValuePane, now: Now, lines: usize) -> Vec<Vec<Piece>> {
    let label = |name: &str| (Tone::Dim, format!("{name} "));
    let key = pane.key.as_deref().map(text::escape).unwrap_or_default();
    let name = vec![(Tone::Title, key)];
    let status = |tone: Tone, line: String| vec![vec![(tone, line)]];
    let Some((meta, bytes)) = &pane.found else {
        let mut all = vec![name];
        all.extend(match (&pane.failure, pane.gone) {
            (Some(failure), _) => status(Tone::Bad, failure.text.clone()),
            (None, true) => status(Tone::Warn, "this key does not exist".to_owned()),
            (None, false) => status(Tone::Dim, "reading …".to_owned()),
        });
        return all;
    };
    let size = text::size(bytes.len() as i64);
    let cut = if pane.document.is_cut { " (beginning shown)" } else { "" };
    let mut lease = vec![label("lease")];
    lease.extend(lease_pieces(pane, now, meta.lease));
    let numbers = vec![
        label("mod"),
        (Tone::Text, format!("{}  ", meta.mod_revision)),
        label("create"),
        (Tone::Text, format!("{}  ", meta.create_revision)),
        label("version"),
        (Tone::Text, format!("{}  ", meta.version)),
        label("size"),
        (Tone::Text, format!("{size}{cut}  ")),
    ];
    let trouble = match (&pane.failure, pane.gone) {
        (_, true) => Some((Tone::Warn, "deleted; this was its last value".to_owned())),
        (Some(failure), _) => Some((Tone::Bad, failure.text.clone())),
        _ => None,
    };
    if lines < 5 {
        let second = trouble.map_or_else(|| [numbers, lease].concat(), |piece| vec![piece]);
        return vec![name, second];
    }
    let fourth = trouble.map_or_else(Vec::new, |piece| vec![piece]);
    vec![name, numbers, lease, fourth, Vec::new()]
}

fn lease_pieces(pane: &ValuePane, now: Now, lease: i64) -> Vec<Piece> {
    if lease == 0 {
        return vec![(Tone::Text, "none".to_owned())];
    }
    let mut pieces = vec![(Tone::Text, text::lease_id(lease))];
    match pane.lease {
        Some((left, granted, at)) if left >= 0 => {
            let passed = (now.since(at) / 1_000) as i64;
            let left = (left - passed).max(0);
            let tone = if left * 5 < granted { Tone::Warn } else { Tone::Text };
            let left = text::duration(left as u64);
            pieces.push((
                tone,
                format!(", {left} of {} left", text::duration(granted.max(0) as u64)),
            ));
        }
        Some(_) => pieces.push((Tone::Warn, ", expired".to_owned())),
        None => {}
    }
    pieces
}
