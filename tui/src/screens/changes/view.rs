//! Draws the screen Changes: the state of the watch, the busiest prefixes, and the changes.

use super::detail::HEAD_LINES;
use super::history::{Row, RowKind};
use super::rates::RateRow;
use super::{ChangesScreen, Feed};
use crate::cluster::shared::{MASKED, Shared};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// From this width on, changes have their revision and the time to the millisecond.
const WIDE: u16 = 90;
/// From this width on, prefixes have a long bar and their bytes.
const BYTES_FROM: u16 = 76;

pub struct Parts {
    status: Rect,
    rates: Rect,
    list: Rect,
    body: Rect,
}

impl Parts {
    pub fn rate_rows(&self) -> usize {
        usize::from(self.rates.height)
    }

    pub fn list_rows(&self) -> usize {
        layout::inner_rows(self.list).max(1)
    }

    pub fn detail_lines(&self) -> usize {
        layout::inner_rows(self.body).saturating_sub(HEAD_LINES)
    }

    pub fn detail_columns(&self) -> usize {
        usize::from(self.body.width.saturating_sub(4))
    }
}

pub fn parts(size: (u16, u16)) -> Parts {
    let body = layout::frame(size).body;
    let status = Rect { height: 1.min(body.height), ..body };
    let rows = match body.height {
        30.. => 6,
        20..30 => 4,
        15..20 => 3,
        _ => 0,
    };
    let rates = Rect { y: status.bottom(), height: rows, ..body };
    let list = Rect { y: rates.bottom(), height: body.height - status.height - rows, ..body };
    Parts { status, rates, list, body }
}

pub fn draw(screen: &ChangesScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = parts(shared.size);
    if let Some(detail) = &screen.detail {
        return detail.draw(shared, canvas, parts.body);
    }
    canvas.line(parts.status.x, parts.status.y, parts.status.width, &status(screen));
    rates(screen, canvas, parts.rates);
    list(screen, shared, canvas, parts.list);
}

/// Which keys, how many changes, and whether the watch works.
fn status(screen: &ChangesScreen) -> Vec<Piece> {
    let ranges: Vec<String> = screen.ranges.iter().map(ToString::to_string).collect();
    let keys = match (&screen.prefix[..], &ranges[..]) {
        (_, [first, _, ..]) => {
            format!("keys this user may read: {first} and {} more", ranges.len() - 1)
        }
        (_, [only]) => only.clone(),
        ([], []) => "all keys".to_owned(),
        (prefix, []) => format!("{}*", text::escape(prefix)),
    };
    let mut pieces = vec![(Tone::Title, format!(" {keys}"))];
    pieces.push(match &screen.feed {
        Feed::Off | Feed::Connecting => (Tone::Dim, "  connecting …".to_owned()),
        Feed::Live => (Tone::Good, "  ● live".to_owned()),
        Feed::Behind => (Tone::Warn, "  ▲ behind: the member sends changes late".to_owned()),
        Feed::Lost(why) => {
            let why = text::printable(why);
            (Tone::Bad, format!("  ✗ interrupted, trying again: {why}"))
        }
    });
    if matches!(screen.feed, Feed::Live | Feed::Behind) {
        let total = &screen.total;
        let bytes = text::size(total.bytes_per_s as i64);
        pieces.push((Tone::Text, format!("  {} changes/s", per_second(total.changes_per_s))));
        pieces.push((Tone::Dim, format!("  {bytes}/s")));
        if !screen.old_values {
            let text = "  no old values, to spare the member";
            pieces.push((Tone::Warn, text.to_owned()));
        }
    }
    pieces
}

fn per_second(rate: f64) -> String {
    match rate {
        0.0..0.05 => "0".to_owned(),
        0.05..10.0 => format!("{rate:.1}"),
        _ => text::number(rate.round() as u64),
    }
}

fn rates(screen: &ChangesScreen, canvas: &mut Canvas<'_>, area: Rect) {
    let total = screen.total.changes_per_s;
    if screen.heaviest.is_empty() {
        let text = " The prefixes with the most writes will be listed here.";
        canvas.put(area.x, area.y, area.width * u16::from(area.height > 0), text, Tone::Dim);
        return;
    }
    let name = |row: &RateRow| match (row.rest, &row.prefix[..]) {
        (false, []) => "all keys".to_owned(),
        (true, []) => "other keys".to_owned(),
        (false, prefix) => text::escape(prefix),
        (true, prefix) => format!("{} other", text::escape(prefix)),
    };
    let names: Vec<String> = screen.heaviest.iter().map(name).collect();
    let widest = names.iter().map(|name| name.width()).max().unwrap_or(0);
    let has_bytes = area.width >= BYTES_FROM;
    let (bar_columns, numbers) = if has_bytes { (20, 30) } else { (8, 18) };
    let column = widest.min(usize::from(area.width).saturating_sub(bar_columns + numbers));
    let rows = screen.heaviest.iter().zip(&names).take(usize::from(area.height));
    for (line, (row, name)) in rows.enumerate() {
        let share = if total > 0.0 { (row.changes_per_s / total).min(1.0) } else { 0.0 };
        let name = fit_end(name, column);
        let padding = " ".repeat(column - name.width() + 1);
        let mut pieces = vec![
            (Tone::Directory, format!(" {name}{padding}")),
            (Tone::Chart, bar(share, bar_columns)),
            (Tone::Text, format!(" {:>3.0} %", share * 100.0)),
            (Tone::Dim, format!(" {:>7}/s", per_second(row.changes_per_s))),
        ];
        if has_bytes {
            pieces.push((Tone::Dim, format!(" {:>9}/s", text::size(row.bytes_per_s as i64))));
        }
        canvas.line(area.x, area.y + line as u16, area.width, &pieces);
    }
}

/// A bar in eighths of a column.
fn bar(share: f64, columns: usize) -> String {
    const PARTS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];
    let eighths = (share * columns as f64 * 8.0).round() as usize;
    let bar = "█".repeat(eighths / 8) + PARTS[eighths % 8];
    format!("{bar}{}", " ".repeat(columns.saturating_sub(bar.width())))
}

/// Cuts text at the beginning: the end of a key says most.
fn fit_end(name: &str, width: usize) -> String {
    let columns = name.width();
    if columns <= width {
        return name.to_owned();
    }
    let rest = text::skip_columns(name, columns + 1 - width.max(1));
    format!("…{rest}")
}

fn list(screen: &ChangesScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let history = &screen.history;
    let mut title = vec![(Tone::Title, "Changes".to_owned())];
    if !history.filter().is_empty() {
        title.push((Tone::Warn, format!(" /{}", text::printable(history.filter()))));
    }
    match (history.is_paused(), history.newer()) {
        (false, _) => title.push((Tone::Dim, ", newest first".to_owned())),
        (true, 0) => title.push((Tone::Warn, " ‖ paused".to_owned())),
        (true, newer) => {
            let newer = text::number(newer);
            title.push((Tone::Warn, format!(" ‖ paused, {newer} newer: press p to see them")));
        }
    }
    let inner = canvas.frame(area, &title, true);
    let rows = history.len();
    if rows == 0 {
        let text = match (history.is_empty(), &screen.feed) {
            (false, _) => "no change passes the filter; esc removes it",
            (true, Feed::Live | Feed::Behind) => "no change was seen yet",
            (true, _) => "",
        };
        canvas.put(inner.x + 1, inner.y, inner.width.saturating_sub(2), text, Tone::Dim);
    }
    let height = usize::from(inner.height);
    let shown: Vec<&Row> = history.newest().skip(screen.list.offset).take(height).collect();
    let wide = area.width >= WIDE;
    let columns = Columns::of(&shown, usize::from(inner.width), wide);
    let offset = screen.list.offset;
    screen.list.draw(canvas, inner, rows, Hit::Row, |canvas, line, index| {
        if let Some(row) = index.checked_sub(offset).and_then(|index| shown.get(index)) {
            let room = line.width.saturating_sub(2);
            canvas.line(line.x + 1, line.y, room, &columns.pieces(row, shared));
        }
    });
}

/// The widths of the columns, which fit the rows that are shown.
struct Columns {
    wide: bool,
    revision: usize,
    key: usize,
}

impl Columns {
    fn of(rows: &[&Row], width: usize, wide: bool) -> Self {
        let changes = || {
            rows.iter().filter_map(|row| match &row.kind {
                RowKind::Change(change) => Some(change),
                RowKind::Gap(_) => None,
            })
        };
        let revision = changes().map(|it| revision(it.meta.mod_revision).len()).max().unwrap_or(0);
        let key = changes().map(|it| text::escape(&it.meta.key).width()).max().unwrap_or(0);
        Self { wide, revision, key: key.min(width * 2 / 5) }
    }

    fn pieces(&self, row: &Row, shared: &Shared) -> Vec<Piece> {
        let change = match &row.kind {
            RowKind::Change(change) => change,
            RowKind::Gap(text) => return vec![(Tone::Warn, format!("─ {text} ─"))],
        };
        let mut time = time(row.unix_ms, shared);
        if !self.wide {
            time.truncate("00:00:00".len());
        }
        let mut pieces = vec![(Tone::Dim, format!("{time} "))];
        if self.wide {
            let revision = revision(change.meta.mod_revision);
            pieces.push((Tone::Dim, format!("{revision:>width$} ", width = self.revision)));
        }
        pieces.push(match change.deleted {
            true => (Tone::Bad, "delete ".to_owned()),
            false => (Tone::Text, "put    ".to_owned()),
        });
        let key = fit_end(&text::escape(&change.meta.key), self.key);
        let padding = " ".repeat(self.key.saturating_sub(key.width()) + 2);
        pieces.push((Tone::Accent, key + &padding));
        match shared.masks(&change.meta.key) {
            true => pieces.push((Tone::Dim, MASKED.to_owned())),
            false => pieces.extend(row.summary.iter().cloned()),
        }
        pieces
    }
}

fn revision(revision: i64) -> String {
    text::number(revision.max(0) as u64)
}

/// The time of day to the millisecond, or as many blanks.
pub fn time(unix_ms: Option<u64>, shared: &Shared) -> String {
    match unix_ms {
        Some(ms) => {
            format!("{}.{:03}", text::clock(ms, shared.session.utc_offset_s), ms % 1_000)
        }
        None => " ".repeat("00:00:00.000".len()),
    }
}
