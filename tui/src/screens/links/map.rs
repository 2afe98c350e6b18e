//! Draws the map: nodes on a ring, and a line between each pair.
//!
//! Each half of a line is one directed link: the half at a node is what that node sends. Symbol and
//! colour are the link's state; where there is room, its traffic is written on it.

use super::LinksScreen;
use super::view::{brief, tone};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use operations::cluster::member_row::MemberRow;
use protocol::{LinkFault, Role};
use ratatui::layout::Rect;
use std::f64::consts::TAU;
use unicode_width::UnicodeWidthStr;

/// With more nodes there is no room for the traffic.
const NODES_WITH_RATES: usize = 4;
/// A smaller map shows neither traffic nor roles in words.
const WORDS_FROM: (u16, u16) = (50, 12);

fn has_words(area: Rect) -> bool {
    area.width >= WORDS_FROM.0 && area.height >= WORDS_FROM.1
}

pub fn draw(
    screen: &LinksScreen,
    shared: &Shared,
    names: &[String],
    canvas: &mut Canvas<'_>,
    area: Rect,
) {
    if area.width < 20 || area.height < 5 || names.is_empty() {
        return;
    }
    let places: Vec<(u16, u16)> = (0..names.len()).map(|at| place(at, names.len(), area)).collect();
    for a in 0..names.len() {
        for b in a + 1..names.len() {
            half(screen, shared, names, canvas, (a, b), &places);
            half(screen, shared, names, canvas, (b, a), &places);
        }
    }
    if names.len() <= NODES_WITH_RATES && has_words(area) {
        for a in 0..names.len() {
            for b in (0..names.len()).filter(|b| *b != a) {
                label(shared, names, canvas, (a, b), &places);
            }
        }
    }
    let rows = shared.cluster.rows();
    for (index, name) in names.iter().enumerate() {
        let row = rows.iter().find(|row| row.name == *name);
        node(screen, canvas, (index, name), row, places[index], area);
    }
}

/// The first node is at the top, the others follow clockwise.
fn place(at: usize, count: usize, area: Rect) -> (u16, u16) {
    let angle = TAU * at as f64 / count as f64 - TAU / 4.0;
    let (rx, ry) = (f64::from(area.width) / 2.0 - 9.0, f64::from(area.height) / 2.0 - 1.0);
    let (cx, cy) = (f64::from(area.width - 1) / 2.0, f64::from(area.height - 1) / 2.0);
    let ry = ry.max(1.0);
    // A wider ring would look like a line.
    let rx = rx.clamp(1.0, (ry * 3.2).max(12.0));
    let x = (cx + rx * angle.cos()).round().clamp(0.0, f64::from(area.width - 1));
    // Nodes that mirror each other must be rounded to the same row.
    let y = (cy + ry * (angle.sin() * 1e6).round() / 1e6)
        .round()
        .clamp(0.0, f64::from(area.height - 1));
    (area.x + x as u16, area.y + y as u16)
}

/// The symbol of a fault. A link without one is a line.
fn glyph(fault: LinkFault) -> Option<&'static str> {
    match fault {
        LinkFault::Ok => None,
        LinkFault::Freeze | LinkFault::Reset => Some("×"),
        LinkFault::Delay { .. } | LinkFault::Rate { .. } => Some("~"),
        LinkFault::Flap { .. } => Some("≈"),
    }
}

/// Draws the half of a line that begins at `from` in Braille, which has 2×4 points in a cell.
fn stroke(canvas: &mut Canvas<'_>, from: (u16, u16), to: (u16, u16), tone: Tone) {
    const BLANK: u32 = 0x2800;
    const BITS: [[u32; 4]; 2] = [[0x01, 0x02, 0x04, 0x40], [0x08, 0x10, 0x20, 0x80]];
    let [a, b] = [from, to].map(|(x, y)| (x * 2, y * 4 + 2));
    let steps = a.0.abs_diff(b.0).max(a.1.abs_diff(b.1)).max(1);
    for step in 0..=steps / 2 {
        let (x, y) = between(a, b, f64::from(step) / f64::from(steps));
        let old = canvas.buffer.cell((x / 2, y / 4)).and_then(|cell| cell.symbol().chars().next());
        let old = match old.map(u32::from) {
            Some(0x20) => BLANK,
            Some(points @ BLANK..=0x28ff) => points,
            // The fault of another link stays visible.
            _ => continue,
        };
        let new = char::from_u32(old | BITS[usize::from(x % 2)][usize::from(y % 4)]);
        canvas.put(x / 2, y / 4, 1, &new.unwrap_or(' ').to_string(), tone);
    }
}

/// The point at a share of the way between two places.
fn between(from: (u16, u16), to: (u16, u16), share: f64) -> (u16, u16) {
    let along =
        |a: u16, b: u16| (f64::from(a) + (f64::from(b) - f64::from(a)) * share).round() as u16;
    (along(from.0, to.0), along(from.1, to.1))
}

/// The cells from one node to another, each with its symbol if it is part of a solid line. Up to
/// three nodes are joined around a corner; the lines of more would cover each other.
fn way(a: (u16, u16), b: (u16, u16), nodes: usize) -> Vec<((u16, u16), Option<&'static str>)> {
    let straight = |a: (u16, u16), b: (u16, u16)| {
        let steps = a.0.abs_diff(b.0).max(a.1.abs_diff(b.1)).max(1);
        let line = (a.1 == b.1).then_some("─").or((a.0 == b.0).then_some("│"));
        (0..=steps).map(move |step| (between(a, b, f64::from(step) / f64::from(steps)), line))
    };
    if nodes > 3 || a.0 == b.0 || a.1 == b.1 {
        return straight(a, b).collect();
    }
    let (upper, lower) = if a.1 < b.1 { (a, b) } else { (b, a) };
    let corner = (lower.0, upper.1);
    let mut cells: Vec<_> = straight(a, corner).collect();
    cells.pop();
    cells.push((corner, Some(if lower.0 < upper.0 { "╭" } else { "╮" })));
    cells.extend(straight(corner, b).skip(1));
    cells
}

fn half(
    screen: &LinksScreen,
    shared: &Shared,
    names: &[String],
    canvas: &mut Canvas<'_>,
    (from, to): (usize, usize),
    places: &[(u16, u16)],
) {
    let link = shared.cluster.link(&names[from], &names[to]);
    let fault = link.map_or(LinkFault::Ok, |link| link.fault);
    let (a, b) = (places[from], places[to]);
    let selected = screen.cursor == (from, to);
    let tone = match link {
        _ if selected => Tone::Accent,
        // Nothing shows that a link without a connection works.
        Some(link) if link.connections > 0 || fault != LinkFault::Ok => tone(fault),
        _ => Tone::Dim,
    };
    let way = way(a, b, names.len());
    if glyph(fault).or(way[0].1).is_none() {
        stroke(canvas, a, b, tone);
    }
    for &((x, y), line) in &way[..way.len().div_ceil(2)] {
        if let Some(glyph) = glyph(fault).or(line) {
            canvas.put(x, y, 1, glyph, tone);
        }
        canvas.hit(Rect::new(x, y, 1, 1), Hit::Cell(from as u8, to as u8));
    }
}

/// Writes the traffic or the fault on the sender's half.
fn label(
    shared: &Shared,
    names: &[String],
    canvas: &mut Canvas<'_>,
    (from, to): (usize, usize),
    places: &[(u16, u16)],
) {
    let Some(link) = shared.cluster.link(&names[from], &names[to]) else { return };
    let text = match link.fault {
        LinkFault::Ok if link.connections == 0 => return,
        LinkFault::Ok => text::rate(link.bytes_per_second),
        fault => brief(fault),
    };
    let (a, b) = (places[from], places[to]);
    // Between close nodes labels would cover the line.
    if a.0.abs_diff(b.0) < 16 && a.1.abs_diff(b.1) < 6 {
        return;
    }
    let way = way(a, b, names.len());
    let ((x, y), _) = way[way.len() / 3];
    let x = x.saturating_sub(text.width() as u16 / 2);
    canvas.put(x, y, text.width() as u16, &text, tone(link.fault));
}

fn node(
    screen: &LinksScreen,
    canvas: &mut Canvas<'_>,
    (index, name): (usize, &str),
    row: Option<&MemberRow>,
    (x, y): (u16, u16),
    area: Rect,
) {
    let (tone, mark, word) = match row {
        Some(row) if !row.healthy() => (Tone::Bad, "✗", row.state_label()),
        Some(row) if row.cut_off => (Tone::Warn, "▲", "cut off"),
        Some(row) if row.leaderless() => (Tone::Warn, "▲", "no leader"),
        Some(row) => match row.role {
            Role::Leader => (Tone::Accent, "★", "leader"),
            Role::Follower => (Tone::Good, "●", "follower"),
            Role::Learner => (Tone::Text, "○", "learner"),
            Role::Unknown => (Tone::Warn, "▲", "no leader"),
        },
        None => (Tone::Dim, "?", ""),
    };
    let text = match has_words(area) {
        true => format!("[{mark} {name} {word}]"),
        false => format!("[{mark} {name}]"),
    };
    let width = text.width() as u16;
    let x = x.saturating_sub(width / 2).clamp(area.x, area.right().saturating_sub(width));
    canvas.put(x, y, width, &text, tone);
    let place = Rect::new(x, y, width, 1);
    canvas.hit(place, Hit::Cell(index as u8, index as u8));
    if screen.cursor == (index, index) {
        canvas.tint(place, Tone::Selected);
    }
}
