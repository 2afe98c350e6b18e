//! Draws the value pane: metadata and value of a key, or what a directory contains.

use super::KeysScreen;
use super::totals::size_text;
use super::tree::{RowKind, TreeRow};
use super::value_pane::{ValuePane, metadata_lines, name_lines};
use crate::cluster::shared::{MASKED, Shared};
use crate::messages::totals::{Size, Total};
use crate::widgets::canvas::{Canvas, Piece, fit_middle};
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use client::Failure;
use operations::time::Now;
use ratatui::layout::{Margin, Rect};
use unicode_width::UnicodeWidthStr;

/// The keys that find out more about a directory.
const DIRECTORY_KEYS: [(&str, &str); 5] = [
    ("z", "what takes the space here"),
    ("/size>100k", "large values"),
    ("/v:text", "values with this text"),
    ("w", "what changes here"),
    ("H", "what was deleted here"),
];

pub fn draw(screen: &KeysScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    if let Some(row @ TreeRow { kind: RowKind::Directory { prefix, .. }, .. }) =
        screen.tree.current()
    {
        let inner =
            canvas.frame(area, &[(Tone::Title, "Directory".to_owned())], screen.focus_value);
        canvas.hit(area, Hit::Pane);
        let lines = directory(shared, prefix, screen.totals.of(row), inner);
        for (line, pieces) in inner.rows().zip(lines) {
            canvas.line(line.x + 1, line.y, line.width.saturating_sub(2), &pieces);
        }
        return;
    }
    let pane = &screen.pane;
    let mut title = vec![(Tone::Title, "Value".to_owned())];
    if pane.found.is_some() {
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
    let Some(key) = &pane.key else { return };
    let mut lines =
        Vec::from_iter(name_lines(key, area).into_iter().map(|part| vec![(Tone::Title, part)]));
    lines.extend(metadata(pane, shared.now, metadata_lines(area)));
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

/// The name, the totals, the first keys with their values, and at the bottom the keys that say more.
fn directory(
    shared: &Shared,
    prefix: &[u8],
    total: Option<&Result<Total, Failure>>,
    area: Rect,
) -> Vec<Vec<Piece>> {
    let height = usize::from(area.height);
    let hints = (height.saturating_sub(2) / 3).min(DIRECTORY_KEYS.len());
    let mut lines = Vec::from_iter(
        name_lines(prefix, area.outer(Margin::new(1, 1)))
            .into_iter()
            .map(|part| vec![(Tone::Directory, part)]),
    );
    match total {
        None => lines.push(vec![(Tone::Dim, "counting …".to_owned())]),
        Some(Err(failure)) => lines.push(vec![(Tone::Bad, failure.text.clone())]),
        Some(Ok(total)) => {
            let size = match total.size {
                Size::Unknown => (Tone::Dim, ", size not measured".to_owned()),
                size => (Tone::Text, format!(", {} of values", size_text(size))),
            };
            lines.extend([vec![(Tone::Text, text::keys(total.keys)), size], Vec::new()]);
            let room = (usize::from(area.width), height.saturating_sub(hints + lines.len() + 1));
            lines.extend(first_keys(shared, prefix, total, room));
        }
    }
    lines.resize(height - hints, Vec::new());
    let hint = |(key, about): &(&str, &str)| {
        vec![(Tone::Key, format!("{key:<12}")), (Tone::Dim, (*about).to_owned())]
    };
    lines.extend(DIRECTORY_KEYS[..hints].iter().map(hint));
    lines
}

fn first_keys(
    shared: &Shared,
    prefix: &[u8],
    total: &Total,
    (width, height): (usize, usize),
) -> Vec<Vec<Piece>> {
    let fit = if total.keys > height as u64 { height.saturating_sub(1) } else { height };
    let shown = &total.first[..fit.min(total.first.len())];
    let name = |key: &[u8]| text::escape(key.strip_prefix(prefix).unwrap_or(key));
    let column = shown.iter().map(|it| name(&it.key).width()).max().unwrap_or(0).min(width * 3 / 5);
    let mut lines = Vec::new();
    for glimpse in shown {
        let name = fit_middle(&name(&glimpse.key), column);
        let pad = " ".repeat(column.saturating_sub(name.width()) + 2);
        let value = match &glimpse.text {
            _ if shared.masks(&glimpse.key) => "••••••",
            Some(text) => text,
            None => "(binary)",
        };
        lines.push(vec![(Tone::Text, name + &pad), (Tone::Dim, value.to_owned())]);
    }
    let more = total.keys.saturating_sub(shown.len() as u64);
    if more > 0 && !shown.is_empty() {
        lines.push(vec![(Tone::Dim, format!("… and {} more", text::number(more)))]);
    }
    lines
}

/// Revisions and lease, in fewer than `lines` lines.
fn metadata(pane: &ValuePane, now: Now, lines: usize) -> Vec<Vec<Piece>> {
    let label = |name: &str| (Tone::Dim, format!("{name} "));
    let status = |tone: Tone, line: String| vec![vec![(tone, line)]];
    let Some((meta, bytes)) = &pane.found else {
        return match (&pane.failure, pane.gone) {
            (Some(failure), _) => status(Tone::Bad, failure.text.clone()),
            (None, true) => status(Tone::Warn, "this key does not exist".to_owned()),
            (None, false) => status(Tone::Dim, "reading …".to_owned()),
        };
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
    ];
    let size = vec![label("size"), (Tone::Text, format!("{size}{cut}  "))];
    let trouble = match (&pane.failure, pane.gone) {
        (_, true) => Some((Tone::Warn, "deleted; this was its last value".to_owned())),
        (Some(failure), _) => Some((Tone::Bad, failure.text.clone())),
        _ => None,
    };
    if lines < 5 {
        let second = trouble.map_or_else(|| [numbers, size, lease].concat(), |piece| vec![piece]);
        return vec![second];
    }
    vec![numbers, size, lease, trouble.into_iter().collect()]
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
