//! Draws the screen Links: the matrix, the map, and the link under the cursor in words.

use super::{LinksScreen, MatrixRow, map};
use crate::cluster::shared::Shared;
use crate::commands::links::refusal;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use protocol::{LinkFault, LinkView};
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// The width of the heads of rows.
const LABEL_LEAST: u16 = 6;
const LABEL_MOST: u16 = 18;
const CELL_MOST: u16 = 11;
const CELL_LEAST: u16 = 3;
/// The smallest map that is readable.
const MAP_LEAST: (u16, u16) = (30, 7);
const DETAIL_HEIGHT: u16 = 5;

pub fn tone(fault: LinkFault) -> Tone {
    match fault {
        LinkFault::Ok => Tone::Good,
        LinkFault::Freeze | LinkFault::Reset => Tone::Bad,
        LinkFault::Delay { .. } | LinkFault::Rate { .. } | LinkFault::Flap { .. } => Tone::Warn,
    }
}

/// The fault in at most ten columns, for a cell of the matrix.
pub fn brief(fault: LinkFault) -> String {
    match fault {
        LinkFault::Ok => "ok".to_owned(),
        LinkFault::Freeze => "✗ frozen".to_owned(),
        LinkFault::Reset => "✗ reset".to_owned(),
        LinkFault::Delay { ms, .. } if ms < 1_000 => format!("~ {ms} ms"),
        LinkFault::Delay { ms, .. } => format!("~ {}.{} s", ms / 1_000, ms % 1_000 / 100),
        LinkFault::Rate { bytes_per_second } => format!("▁ {}", text::rate(bytes_per_second)),
        LinkFault::Flap { .. } => "≈ flaps".to_owned(),
    }
}

/// The fault as the end of a sentence about the link.
fn sentence(fault: LinkFault) -> String {
    match fault {
        LinkFault::Ok => "has no fault".to_owned(),
        LinkFault::Freeze => "is frozen: what is sent waits, and nothing is lost".to_owned(),
        LinkFault::Reset => "is reset: connections break, and new ones are refused".to_owned(),
        LinkFault::Delay { ms, jitter_ms: 0 } => format!("is delayed by {ms} ms"),
        LinkFault::Delay { ms, jitter_ms } => format!("is delayed by {ms}±{jitter_ms} ms"),
        LinkFault::Rate { bytes_per_second } => {
            format!("passes at most {}", text::rate(bytes_per_second))
        }
        LinkFault::Flap { up_ms, down_ms } => {
            format!("flaps: {up_ms} ms open, {down_ms} ms frozen")
        }
    }
}

struct Parts {
    matrix: Rect,
    map: Option<Rect>,
    detail: Rect,
    label: u16,
    cell: u16,
}

fn parts(size: (u16, u16), count: usize, rows: &[MatrixRow]) -> Parts {
    let longest = rows.iter().map(|row| row.name().width()).max().unwrap_or(0);
    let label = (longest as u16 + 3).clamp(LABEL_LEAST, LABEL_MOST);
    let body = layout::frame(size).body;
    let count = (count as u16).max(1);
    let detail_height = DETAIL_HEIGHT.min(body.height / 3);
    let above = Rect { height: body.height - detail_height, ..body };
    let detail = Rect { y: above.bottom(), height: detail_height, ..body };
    let cell_in = |width: u16| (width.saturating_sub(label + 4) / count).min(CELL_MOST);
    let wanted = label + 4 + count * CELL_MOST;
    if above.width >= wanted + MAP_LEAST.0 {
        let matrix = Rect { width: wanted.max(above.width * 2 / 5), ..above };
        let map = Rect { x: matrix.right(), width: above.width - matrix.width, ..above };
        return Parts { matrix, map: Some(map), detail, label, cell: CELL_MOST };
    }
    let cell = cell_in(above.width).max(CELL_LEAST);
    let matrix_height = (rows.len() as u16 + 3).min(above.height);
    let matrix = Rect { height: matrix_height, ..above };
    let map = Rect { y: matrix.bottom(), height: above.height - matrix_height, ..above };
    if map.height >= MAP_LEAST.1 {
        return Parts { matrix, map: Some(map), detail, label, cell };
    }
    Parts { matrix: above, map: None, detail, label, cell }
}

pub fn draw(screen: &LinksScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let names = shared.cluster.node_names();
    let rows = MatrixRow::all(shared);
    let parts = parts(shared.size, names.len(), &rows);
    matrix(screen, shared, &rows, canvas, &parts);
    if let Some(area) = parts.map {
        let inner = canvas.frame(area, &[(Tone::Title, "Map".to_owned())], false);
        map::draw(screen, shared, &names, canvas, inner);
    }
    detail(screen, shared, canvas, parts.detail);
}

fn matrix(
    screen: &LinksScreen,
    shared: &Shared,
    rows: &[MatrixRow],
    canvas: &mut Canvas<'_>,
    parts: &Parts,
) {
    let Parts { matrix: area, label, cell, .. } = *parts;
    let (names, current) = (shared.cluster.node_names(), screen.current(shared));
    let inner = canvas.frame(area, &matrix_title(screen, shared), true);
    if inner.height == 0 {
        return;
    }
    let left = inner.x + 1 + label;
    let x_of = |column: usize| left + column as u16 * cell;
    for (column, name) in names.iter().enumerate() {
        canvas.put(x_of(column), inner.y, cell.saturating_sub(1), name, Tone::Dim);
    }
    let room = usize::from(inner.height - 1);
    let first = (screen.cursor.0 + 1).saturating_sub(room);
    for (row, head) in rows.iter().enumerate().skip(first).take(room) {
        let y = inner.y + 1 + (row - first) as u16;
        let width = usize::from(label - 3);
        let name = text::fit(head.name(), width);
        let pad = " ".repeat(width.saturating_sub(name.width()) + 1);
        let (tone, arrow) = match head {
            MatrixRow::Node(_) => (Tone::Title, ""),
            MatrixRow::FromClient(_) => (Tone::Node, "→"),
            MatrixRow::ToClient(_) => (Tone::Dim, "←"),
        };
        canvas.line(inner.x + 1, y, label, &[(tone, name), (Tone::Dim, pad + arrow)]);
        for (column, node) in names.iter().enumerate() {
            let (from, to) = head.link(node);
            let place = Rect { x: x_of(column), y, width: cell, height: 1 };
            if place.x >= inner.right() {
                break;
            }
            let (tone, text) = match row == column {
                true => (Tone::Dim, "·".to_owned()),
                false => cell_text(shared.cluster.link(from, to), cell),
            };
            let width = (cell - 1).min(inner.right() - place.x);
            canvas.put(place.x, y, width, &text, tone);
            if let Ok(row) = u8::try_from(row) {
                canvas.hit(place, Hit::Cell(row, column as u8));
            }
            let is_selected = |(a, b): &(String, String)| {
                (a == from && b == to) || (screen.both_ways && a == to && b == from)
            };
            if current.as_ref().is_some_and(is_selected) {
                canvas.tint(Rect { width, ..place }, Tone::Selected);
            }
        }
    }
}

fn matrix_title(screen: &LinksScreen, shared: &Shared) -> Vec<Piece> {
    let mut title = vec![(Tone::Title, "Links".to_owned()), (Tone::Dim, " from ↓ to →".to_owned())];
    match shared.cluster.links().filter(|link| link.fault != LinkFault::Ok).count() {
        _ if shared.cluster.links().next().is_none() => {}
        0 => title.push((Tone::Dim, "  no faults".to_owned())),
        faulty => title.push((Tone::Warn, format!("  {faulty} faulty"))),
    }
    if screen.both_ways {
        title.push((Tone::Accent, "  both ways".to_owned()));
    }
    title
}

/// The fault or, without one, the traffic.
fn cell_text(link: Option<&LinkView>, cell: u16) -> (Tone, String) {
    let Some(link) = link else { return (Tone::Dim, "?".to_owned()) };
    let text = match (link.fault, link.connections) {
        (LinkFault::Ok, 0) => return (Tone::Dim, "○ idle".to_owned()),
        (LinkFault::Ok, _) => format!("● {}", text::rate(link.bytes_per_second)),
        (fault, _) => brief(fault),
    };
    // A narrow cell shows the symbol alone, never half a number.
    let fits = text.width() < usize::from(cell);
    let text = if fits { text } else { text.chars().take(1).collect() };
    (tone(link.fault), text)
}

/// The link under the cursor in words, or why links cannot be changed.
fn detail(screen: &LinksScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let (title, lines) = words(screen, shared);
    let inner = canvas.frame(area, &title, false);
    let room = usize::from(inner.width.saturating_sub(2));
    let wrapped = lines
        .into_iter()
        .flat_map(|(tone, line)| text::wrap(&line, room).into_iter().map(move |l| (tone, l)));
    for (row, (tone, line)) in wrapped.take(usize::from(inner.height)).enumerate() {
        canvas.put(inner.x + 1, inner.y + row as u16, room as u16, &line, tone);
    }
}

fn words(screen: &LinksScreen, shared: &Shared) -> (Vec<Piece>, Vec<(Tone, String)>) {
    let mut lines = Vec::new();
    if let Some(reason) = refusal(shared) {
        lines.push((Tone::Warn, format!("links cannot be changed: {reason}")));
    }
    let Some((from, to)) = screen.current(shared) else { return (Vec::new(), lines) };
    if from == to {
        let links = &shared.cluster.view.links;
        let of_node = links.iter().filter(|link| link.from == from || link.to == from);
        let text = match of_node.filter(|link| link.fault.is_cut()).count() {
            _ if links.is_empty() => "has links whose state is not known".to_owned(),
            0 => "has no cut link: press i to cut it off from the other nodes".to_owned(),
            cut => format!("is cut off on {}", text::count(cut, "directed link")),
        };
        lines.push((Tone::Text, format!("{from} {text}")));
        return (vec![(Tone::Title, from)], lines);
    }
    match shared.cluster.link(&from, &to) {
        None => lines.push((Tone::Dim, "the state of this link is not known yet".to_owned())),
        Some(link) => {
            let text = format!("{from} → {to} {}", sentence(link.fault));
            lines.push((tone(link.fault), text));
            let connections = text::count(link.connections as usize, "connection");
            let text = format!("{} over {connections}", text::rate(link.bytes_per_second));
            lines.push((Tone::Dim, text));
        }
    }
    match &screen.row {
        Some(MatrixRow::FromClient(client)) => {
            lines.push((Tone::Dim, format!("It carries the requests of the client {client}.")))
        }
        Some(MatrixRow::ToClient(client)) => lines
            .push((Tone::Dim, format!("It carries responses and events to the client {client}."))),
        _ => {}
    }
    (vec![(Tone::Title, format!("{from} → {to}"))], lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_fits_into_a_cell_of_the_matrix() {
        for fault in [
            LinkFault::Freeze,
            LinkFault::Reset,
            LinkFault::Delay { ms: 999, jitter_ms: 0 },
            LinkFault::Delay { ms: 3_600_000, jitter_ms: 0 },
            LinkFault::Rate { bytes_per_second: 999_999 },
            LinkFault::Rate { bytes_per_second: 9_999_000_000 },
            LinkFault::Flap { up_ms: 1, down_ms: 1 },
        ] {
            assert!(brief(fault).width() <= 10, "{}", brief(fault));
        }
    }
}
