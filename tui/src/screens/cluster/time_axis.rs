//! Writes, read latency, leaders and the user's actions above one time axis, so that an outage and
//! its cause are in the same column. A column is a round of polling.

use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::chart::{self, AXIS};
use crate::widgets::theme::Tone;
use operations::cluster::rounds::{Leadership, Round};
use operations::cluster::samples::{Sample, Samples};
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// The frame and one row for each of the four.
pub const HEIGHT_LEAST: u16 = 6;
/// The columns for the names on the left, and for the present values on the right.
const NAME: u16 = 9;
const VALUE: u16 = 9;
/// Rounds between two times on the axis.
const TICK_EVERY: u64 = 20;

fn present(samples: &Samples, show: fn(f64) -> String) -> Piece {
    match samples.last() {
        Some(Sample::Value(value)) => (Tone::Title, show(value)),
        Some(Sample::Failed) => (Tone::Bad, "failing".to_owned()),
        Some(Sample::Gap) | None => (Tone::Dim, "–".to_owned()),
    }
}

pub fn draw(shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let cluster = &shared.cluster;
    let rate: fn(f64) -> String = |value| text::number(value.round() as u64);
    let latency: fn(f64) -> String = |micros| text::latency(micros as u64);
    let mut title = vec![(Tone::Title, "Timeline".to_owned())];
    if let Some(Sample::Value(micros)) = cluster.local_reads.last().filter(|_| area.width >= 64) {
        let text = format!("  linearizable reads; a local one takes {}", latency(micros));
        title.push((Tone::Dim, text));
    }
    let inner = canvas.frame(area, &title, false);
    let plot = Rect { x: inner.x + NAME, width: inner.width - NAME - VALUE, ..inner };
    let name = |canvas: &mut Canvas<'_>, y: u16, name: &str, (tone, value): Piece| {
        canvas.put(inner.x + 1, y, NAME - 1, name, Tone::Text);
        canvas.put(plot.right() + 1, y, VALUE - 1, &value, tone);
    };
    let reads = (inner.height - 2) / 2;
    let writes = Rect { height: inner.height - 2 - reads, ..plot };
    let reads = Rect { y: writes.bottom(), height: reads, ..plot };
    name(canvas, writes.y, "Writes/s", present(&cluster.writes, rate));
    chart::draw(canvas, writes, &cluster.writes, 10.0, rate, Tone::Chart);
    name(canvas, reads.y, "Read", present(&cluster.reads, latency));
    chart::draw(canvas, reads, &cluster.reads, 5_000.0, latency, Tone::ChartOther);
    let rounds = cluster.history.newest(usize::from(plot.width - AXIS));
    let width = rounds.len() as u16;
    let row = Rect::new(plot.right() - width, reads.bottom(), width, 1);
    let leader = match rounds.last().map(|round| &round.leadership) {
        Some(Leadership::Held { name, .. }) => (Tone::Accent, name.clone()),
        Some(Leadership::Vacant) => (Tone::Bad, "none".to_owned()),
        Some(Leadership::Unknown) | None => (Tone::Dim, "–".to_owned()),
    };
    name(canvas, row.y, "Leader", leader);
    leaders(canvas, row, &rounds);
    name(canvas, row.y + 1, "You", (Tone::Text, String::new()));
    actions(canvas, Rect { y: row.y + 1, ..row }, plot.x, &rounds);
    for (age, round) in (0..).zip(rounds.iter().rev()) {
        let x = row.right() - 1 - age;
        if cluster.rounds % TICK_EVERY == u64::from(age) % TICK_EVERY {
            let time = text::clock(round.unix_ms, shared.session.utc_offset_s);
            canvas.put(x, area.bottom() - 1, VALUE, &format!("┴{time}"), Tone::Dim);
        }
    }
}

/// A bar for each term with its leader, and `×` where there was none.
fn leaders(canvas: &mut Canvas<'_>, row: Rect, rounds: &[&Round]) {
    let mut x = row.x;
    for run in rounds.chunk_by(|a, b| a.leadership == b.leadership) {
        let width = run.len();
        let (tone, bar) = match &run[0].leadership {
            Leadership::Unknown => (Tone::Dim, String::new()),
            Leadership::Vacant => (Tone::Bad, "×".repeat(width)),
            Leadership::Held { name, term } => {
                let labels =
                    [format!("┣ {name}, term {term} "), format!("┣ {name} "), "┣".to_owned()];
                let label = labels.into_iter().find(|it| it.width() <= width).unwrap_or_default();
                let rest = "━".repeat(width - label.width());
                (if term % 2 == 0 { Tone::Accent } else { Tone::Node }, label + &rest)
            }
        };
        canvas.put(x, row.y, width as u16, &bar, tone);
        x += width as u16;
    }
}

/// A mark for each action, with its name on the left as far as the previous mark leaves room.
fn actions(canvas: &mut Canvas<'_>, row: Rect, mut free_from: u16, rounds: &[&Round]) {
    for (x, round) in (row.x..).zip(rounds) {
        let Some(action) = &round.action else { continue };
        let room = usize::from(x.saturating_sub(free_from + 1));
        if room >= 4 {
            let name = text::fit(action, room);
            let width = name.width() as u16;
            canvas.put(x - 1 - width, row.y, width, &name, Tone::Text);
        }
        canvas.put(x, row.y, 1, "▲", Tone::Key);
        free_from = x + 2;
    }
}
