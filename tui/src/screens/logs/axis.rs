//! Draws the episodes above the log: on a time axis, and as a list.
//!
//! Invariant: the height depends on the terminal and on whether there are episodes, so the log does not jump
//! when another one is chosen.

use operations::episodes::{Episode, Kind};
use operations::time::day_and_time;
use ratatui::layout::Rect;

use super::past::{PastPane, zone};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;

/// A shorter axis would make a second look like a long time.
const SPAN_MS_MIN: u64 = 60_000;
/// The columns before the text of an episode.
const INDENT: usize = 23;

/// With the frame.
pub fn height(pane: &PastPane, shared: &Shared) -> usize {
    match (pane.past.episodes.len(), shared.size.1) {
        (0, _) => 3,
        (_, ..24) => 6,
        (_, 24..32) => 7,
        _ => 10,
    }
}

pub fn draw(pane: &PastPane, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let inner = canvas.frame(area, &title(pane), false);
    let mut inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    if pane.past.episodes.is_empty() {
        let text = match pane.past.has_read_a_log() {
            _ if pane.is_reading() => "reading the logs …".to_owned(),
            true => format!("none. {}", limits(pane, shared)),
            false => format!("unknown. {}", limits(pane, shared)),
        };
        canvas.put(inner.x, inner.y, inner.width, &text, Tone::Dim);
        return;
    }
    draw_axis(pane, shared, canvas, layout::take(&mut inner, 2));
    draw_list(pane, shared, canvas, inner);
}

fn title(pane: &PastPane) -> Vec<Piece> {
    let mut title = vec![(Tone::Title, format!("Episodes of the last {}", pane.period_name()))];
    let count = pane.past.episodes.len();
    match pane.chosen_index() {
        Some(at) => title.push((Tone::Dim, format!(" {} of {count}", at + 1))),
        None if count > 0 => title.push((Tone::Dim, format!(" {count}"))),
        None => {}
    }
    let unread = pane.past.logs.iter().filter(|log| log.error.is_some());
    let unread = Vec::from_iter(unread.map(|log| log.member.clone()));
    if !unread.is_empty() {
        title.push((Tone::Warn, format!(" not read: {}", text::listed(&unread))));
    }
    if let Some(seconds) = pane.past.joins_within_s() {
        title.push((Tone::Warn, format!(" joined within {}", text::duration(seconds))));
    }
    title
}

/// The first error, or else from when on all logs have lines.
fn limits(pane: &PastPane, shared: &Shared) -> String {
    let logs = &pane.past.logs;
    if let Some((log, why)) = logs.iter().find_map(|log| Some((log, log.error.as_ref()?))) {
        return format!("{}: {why}", log.member);
    }
    let limits = pane.past.limits(&zone(shared), shared.now.unix_ms);
    let latest =
        logs.iter().enumerate().max_by_key(|(_, log)| log.begins_unix_ms.unwrap_or(u64::MAX));
    let subject = latest.map(|(_, log)| format!("The log of {} ", log.member)).unwrap_or_default();
    limits.into_iter().find(|line| line.starts_with(&subject)).unwrap_or_default()
}

fn mark(kind: Kind) -> (&'static str, Tone) {
    match kind {
        Kind::Unexplained => ("▒", Tone::Warn),
        kind if kind.is_deliberate() => ("▄", Tone::Text),
        _ => ("█", Tone::Bad),
    }
}

/// The axis is dotted while a log has not begun. Below it are its times, and a pointer at the chosen episode.
fn draw_axis(pane: &PastPane, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let episodes = &pane.past.episodes;
    let last_ms = episodes.iter().map(|it| it.ends_unix_ms).max().unwrap_or(0);
    let ends_ms = shared.now.unix_ms.max(last_ms);
    let begins_ms = pane.begins_ms().min(ends_ms.saturating_sub(SPAN_MS_MIN));
    let width = u64::from(area.width.max(1));
    let span_ms = (ends_ms - begins_ms).max(1);
    let column = |ms: u64| (ms.saturating_sub(begins_ms) * width / span_ms).min(width - 1) as u16;
    let complete_ms = pane.past.logs.iter().filter_map(|log| log.begins_unix_ms).max();
    let dotted = usize::from(column(complete_ms.unwrap_or(0)));
    let line = "·".repeat(dotted) + &"─".repeat(width as usize - dotted);
    canvas.put(area.x, area.y, area.width, &line, Tone::Dim);
    // Of several in one column, the gravest is drawn last.
    let gravity =
        |it: &Episode| u8::from(!it.kind.is_deliberate()) + u8::from(mark(it.kind).1 == Tone::Bad);
    for level in 0..=2 {
        for (index, episode) in episodes.iter().enumerate().filter(|(_, it)| gravity(it) == level) {
            let x = column(episode.begins_unix_ms);
            let columns = column(episode.ends_unix_ms) - x + 1;
            let (symbol, tone) = mark(episode.kind);
            canvas.put(area.x + x, area.y, columns, &symbol.repeat(columns.into()), tone);
            canvas.hit(Rect::new(area.x + x, area.y, columns, 1), Hit::Row(index));
        }
    }
    let pointer = pane.chosen_index().map(|at| column(episodes[at].begins_unix_ms));
    let mut labels = vec![(area.width.saturating_sub(3), "now".to_owned())];
    for x in (0..area.width.saturating_sub(18)).step_by(24) {
        labels.push((x, format!("╵{}", time(begins_ms + u64::from(x) * span_ms / width, shared))));
    }
    for (x, label) in labels {
        let columns = label.chars().count() as u16;
        if pointer.is_none_or(|pointer| !(x..x + columns).contains(&pointer)) {
            canvas.put(area.x + x, area.y + 1, columns, &label, Tone::Dim);
        }
    }
    if let Some(x) = pointer {
        canvas.put(area.x + x, area.y + 1, 1, "▲", Tone::Title);
    }
}

fn time(unix_ms: u64, shared: &Shared) -> String {
    day_and_time(unix_ms, shared.now.unix_ms, shared.session.utc_offset_s).trim_end().to_owned()
}

/// The chosen episode in full, or else the latest, below as many earlier ones as fit.
fn draw_list(pane: &PastPane, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let episodes = &pane.past.episodes;
    let chosen = pane.chosen_index();
    let focus = chosen.unwrap_or(episodes.len() - 1);
    let height = usize::from(area.height);
    let room = usize::from(area.width).saturating_sub(INDENT).max(1);
    let mut focused = text::wrap(&episodes[focus].text, room);
    if focused.len() > height && height > 0 {
        let rest = focused.split_off(height - 1);
        focused.push(rest.join(" "));
    }
    let others = height.saturating_sub(focused.len());
    let first = focus.saturating_sub(others);
    let mut y = area.y;
    for (index, episode) in episodes.iter().enumerate().skip(first).take(others + 1) {
        let texts = if index == focus { focused.clone() } else { vec![episode.text.clone()] };
        let (symbol, tone) = mark(episode.kind);
        let when = format!(" {:<12} {:>6}", time(episode.begins_unix_ms, shared), episode.length());
        canvas.line(area.x, y, area.width, &[(tone, symbol.to_owned()), (Tone::Dim, when)]);
        let rows = Rect { y, height: texts.len() as u16, ..area };
        for text in texts {
            canvas.put(area.x + INDENT as u16, y, room as u16, &text, Tone::Text);
            y += 1;
        }
        if chosen == Some(index) {
            canvas.tint(rows, Tone::Selected);
        }
        canvas.hit(rows, Hit::Row(index));
    }
}
