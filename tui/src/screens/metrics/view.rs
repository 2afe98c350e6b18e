//! Draws the screen Metrics: the verdict and what is above a limit in sentences, a table of
//! metrics and members, and the chart of the selected one with its limits.

use super::{MetricsScreen, style};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece, paragraphs};
use crate::widgets::chart::{self, Limit, Scale, nice};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use health::rules::{Level, Metric, RULES, Rule, Unit};
use operations::cluster::member_row::MemberRow;
use operations::cluster::samples::Samples;
use operations::readings::{finding, show};
use ratatui::layout::Rect;
use text::order::Order as _;
use unicode_width::UnicodeWidthStr;

/// The widest title of a metric.
const TITLE: u16 = 19;
/// The column with the thresholds of alerts.
const ALARM: u16 = 9;
/// Below this width, it is left out.
const ALARM_FROM: u16 = 76;
/// A gap, a value and its symbol.
const VALUE: u16 = 13;
/// The lines of history beside a value.
const SPARK_LEAST: u16 = 4;
const SPARK_MOST: u16 = 30;
/// The frame, the heading and one metric.
const TABLE_LEAST: u16 = 4;
/// The shortest time on a logarithmic axis.
const SHORTEST_S: f64 = 0.000_1;

struct Parts {
    sentences: Rect,
    table: Rect,
    chart: Rect,
}

fn parts(size: (u16, u16), sentences: usize) -> Parts {
    let body = layout::frame(size).body;
    let sentences =
        Rect { height: (sentences as u16).min(body.height.saturating_sub(TABLE_LEAST)), ..body };
    let rest = body.height - sentences.height;
    let chart = match rest {
        0..=11 => 0,
        12..=16 => 6,
        _ => rest.saturating_sub(RULES.len() as u16 + 3).max(7),
    };
    let table = Rect { y: sentences.bottom(), height: rest - chart, ..body };
    let chart = Rect { y: table.bottom(), height: chart, ..body };
    Parts { sentences, table, chart }
}

/// The metrics that are visible at once.
pub fn rows(screen: &MetricsScreen, shared: &Shared) -> usize {
    let sentences = sentences(screen, shared, &shared.cluster.rows()).len();
    usize::from(parts(shared.size, sentences).table.height.saturating_sub(3)).max(1)
}

pub fn draw(screen: &MetricsScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let rows = shared.cluster.rows();
    let sentences = sentences(screen, shared, &rows);
    let parts = parts(shared.size, sentences.len());
    let area = parts.sentences;
    for (y, pieces) in (area.y..area.bottom()).zip(&sentences) {
        canvas.line(area.x + 1, y, area.width.saturating_sub(2), pieces);
    }
    table(screen, shared, &rows, canvas, parts.table);
    if let Some(row) = rows.get(screen.selected(&rows)).filter(|_| parts.chart.height > 0) {
        selected(screen, shared, row, canvas, parts.chart);
    }
}

/// The verdict, the members without metrics, and as many of the values above a limit as there is room for, the worst first.
fn sentences(screen: &MetricsScreen, shared: &Shared, rows: &[MemberRow]) -> Vec<Vec<Piece>> {
    let width = usize::from(shared.size.0).saturating_sub(2);
    let verdict = paragraphs(&super::verdict::paragraphs(shared), width);
    let mut lines = Vec::from_iter(verdict.into_iter().map(|piece| vec![piece]));
    let mut found: Vec<(Level, Vec<Piece>)> = Vec::new();
    for row in rows {
        let Some(source) = screen.source(shared, row) else { continue };
        let name = (Tone::Title, format!("{}: ", row.name));
        if let Some(failure) = &source.failure {
            let text = format!("its metrics are unknown: {failure}");
            lines.push(vec![(Tone::Warn, "? ".into()), name.clone(), (Tone::Text, text)]);
        }
        for (rule, value) in source.readings.findings() {
            // The verdict says whether these matter.
            if rule.unit == Unit::Seconds || rule.metric == Metric::SlowApplies {
                continue;
            }
            let level = rule.level(value);
            let (tone, symbol) = style(level);
            let text = finding(rule, value);
            found.push((
                level,
                vec![(tone, format!("{symbol} ")), name.clone(), (Tone::Text, text)],
            ));
        }
    }
    found.order_by_key(|(level, _)| std::cmp::Reverse(*level));
    let most: usize = if layout::frame(shared.size).body.height >= 30 { 5 } else { 3 };
    let room = most.saturating_sub(lines.len());
    lines.extend(found.into_iter().map(|(_, line)| line).take(room));
    lines
}

/// The scale of a metric, the same for all members. Times are logarithmic, so that 2 ms and an alarm
/// at 500 ms are both visible.
fn scale<'a>(rule: &Rule, histories: impl Iterator<Item = &'a Samples>, columns: usize) -> Scale {
    let limit = rule.alarm.or(rule.high).unwrap_or(0.0);
    let top = histories.map(|samples| samples.max(columns)).fold(limit, f64::max);
    match rule.unit {
        Unit::Seconds => Scale { bottom: SHORTEST_S, top: top.max(0.1) * 2.0 },
        Unit::Percent => Scale { bottom: 0.0, top: top.max(100.0) },
        _ => Scale { bottom: 0.0, top: nice(top.max(1.0) * 1.1) },
    }
}

/// Where the members are in the table.
struct Columns {
    /// The first visible member, and how many there are.
    first: usize,
    count: usize,
    width: u16,
    has_alarm: bool,
}

impl Columns {
    fn new(room: u16, members: usize, selected: usize) -> Self {
        let has_alarm = room >= ALARM_FROM;
        let room = room.saturating_sub(1 + TITLE + if has_alarm { ALARM } else { 0 });
        let count = usize::from(room / VALUE).clamp(1, members.max(1));
        let first = (selected + 1).saturating_sub(count);
        Self { first, count, width: (room / count as u16).min(VALUE + 1 + SPARK_MOST), has_alarm }
    }

    fn x(&self, area: Rect, member: usize) -> u16 {
        let begin = area.x + 1 + TITLE + if self.has_alarm { ALARM } else { 0 };
        begin + (member - self.first) as u16 * self.width
    }

    fn visible(&self, members: usize) -> std::ops::Range<usize> {
        self.first..(self.first + self.count).min(members)
    }

    fn spark(&self) -> usize {
        let room = self.width.saturating_sub(VALUE + 1);
        usize::from(if room < SPARK_LEAST { 0 } else { room })
    }
}

fn table(
    screen: &MetricsScreen,
    shared: &Shared,
    rows: &[MemberRow],
    canvas: &mut Canvas<'_>,
    area: Rect,
) {
    let selected = screen.selected(rows);
    let height = usize::from(area.height.saturating_sub(3));
    let mut title = vec![(Tone::Title, "Metrics".to_owned())];
    screen.metrics.title(&mut title, RULES.len(), height);
    let columns = Columns::new(area.width.saturating_sub(2), rows.len(), selected);
    if columns.count < rows.len() {
        title.push((Tone::Dim, format!("  member {} of {}", selected + 1, rows.len())));
    }
    let inner = canvas.frame(area, &title, true);
    if inner.height == 0 {
        return;
    }
    if columns.has_alarm {
        let head = format!("{:>8}", "ALARM");
        canvas.put(inner.x + 1 + TITLE, inner.y, ALARM, &head, Tone::Dim);
    }
    for index in columns.visible(rows.len()) {
        let row = &rows[index];
        let leads = if screen.leads(shared, row) { " ★" } else { "" };
        let host = row.name.split_once("://").map_or(&*row.name, |(_, host)| host);
        let name = text::fit(&format!("{host}{leads}"), usize::from(columns.width) - 2);
        let tone = if index == selected { Tone::Accent } else { Tone::Dim };
        // Above the values, if it is not longer.
        let indent = (usize::from(VALUE) - 2).saturating_sub(name.width()) as u16;
        canvas.put(columns.x(inner, index) + indent, inner.y, columns.width, &name, tone);
    }
    let body = Rect { y: inner.y + 1, height: inner.height - 1, ..inner };
    screen.metrics.draw(canvas, body, RULES.len(), Hit::Row, |canvas, line, index| {
        let rule = &RULES[index];
        canvas.put(line.x + 1, line.y, TITLE, rule.title, Tone::Text);
        if let Some(alarm) = rule.alarm.filter(|_| columns.has_alarm) {
            let text = format!("{:>8}", show(rule.unit, alarm));
            canvas.put(line.x + 1 + TITLE, line.y, ALARM, &text, Tone::Dim);
        }
        let sources = rows.iter().filter_map(|row| screen.source(shared, row));
        let histories = sources.map(|source| source.readings.history(rule.metric));
        let scale = scale(rule, histories, columns.spark());
        for member in columns.visible(rows.len()) {
            let area = Rect { x: columns.x(line, member), width: columns.width, ..line };
            cell(screen, shared, (rule, &rows[member]), canvas, area, (scale, columns.spark()));
            if member == selected && index == screen.metrics.cursor {
                canvas.put(area.x, area.y, 1, "▸", Tone::Accent);
            }
        }
    });
    // On top of the rows, which the list makes clickable as a whole.
    let first = screen.metrics.first_visible(RULES.len(), usize::from(body.height));
    for (y, metric) in (body.y..body.bottom()).zip(first..RULES.len()) {
        for member in columns.visible(rows.len()) {
            let area = Rect { x: columns.x(inner, member), y, width: columns.width, height: 1 };
            canvas.hit(area, Hit::Cell(metric as u8, member as u8));
        }
    }
}

/// A value with its symbol and its history.
fn cell(
    screen: &MetricsScreen,
    shared: &Shared,
    (rule, row): (&Rule, &MemberRow),
    canvas: &mut Canvas<'_>,
    area: Rect,
    (scale, spark): (Scale, usize),
) {
    let source = screen.source(shared, row);
    let value = source.and_then(|source| source.readings.value(rule.metric));
    let is_unknown = source.is_none_or(|source| source.failure.is_some());
    let (tone, symbol, text) = match value {
        Some(value) => {
            let (tone, symbol) = style(rule.level(value));
            (tone, symbol, source.and_then(|it| it.readings.shown(rule)).unwrap_or_default())
        }
        None => (Tone::Dim, " ", if is_unknown { "?" } else { "–" }.to_owned()),
    };
    let text = format!("{text:>10} {symbol}");
    let used = canvas.put(area.x + 1, area.y, area.width - 1, &text, tone);
    if let Some(source) = source.filter(|_| spark > 0) {
        let line = chart::spark(source.readings.history(rule.metric), spark, scale);
        // It begins at its value, so that a short one is not read as the next member's.
        let tone = if tone == Tone::Text { Tone::Chart } else { tone };
        canvas.put(area.x + 1 + used, area.y, spark as u16, &line, tone);
    }
}

/// The selected metric of the selected member: its chart, and what it means.
fn selected(
    screen: &MetricsScreen,
    shared: &Shared,
    row: &MemberRow,
    canvas: &mut Canvas<'_>,
    area: Rect,
) {
    let rule = &RULES[screen.metrics.cursor];
    let source = screen.source(shared, row);
    let value = source.and_then(|source| source.readings.value(rule.metric));
    let mut title = vec![(Tone::Title, format!("{}  {} ", row.name, rule.title))];
    title.extend(
        value.and_then(|value| Some((style(rule.level(value)).0, source?.readings.shown(rule)?))),
    );
    let inner = canvas.frame(area, &title, false);
    let width = inner.width.saturating_sub(2);
    let text = meaning(rule, value, source.is_some());
    let about = match inner.height {
        0..=5 => vec![text::fit(&text, usize::from(width))],
        _ => text::wrap(&text, usize::from(width)),
    };
    let chart = Rect { height: inner.height.saturating_sub(about.len() as u16), ..inner };
    for (y, line) in (chart.bottom()..inner.bottom()).zip(&about) {
        canvas.put(inner.x + 1, y, width, line, Tone::Text);
    }
    let Some(source) = source else { return };
    let history = source.readings.history(rule.metric);
    let scale = scale(rule, std::iter::once(history), usize::from(inner.width));
    let limit = |at: Option<f64>, name, tone| at.map(|at| Limit { at, name, tone });
    let limits = [limit(rule.high, "high", Tone::Warn), limit(rule.alarm, "alarm", Tone::Bad)];
    let limits: Vec<Limit> = limits.into_iter().flatten().collect();
    let tone = |value: f64| match rule.level(value) {
        Level::Fine => Tone::Chart,
        level => style(level).0,
    };
    chart::draw_scaled(canvas, chart, history, scale, &limits, |it| show(rule.unit, it), tone);
}

/// A sentence about the value: what follows if it is above a limit, or else what it is.
fn meaning(rule: &Rule, value: Option<f64>, is_known: bool) -> String {
    match value {
        Some(value) if rule.level(value) > Level::Fine => text::capitalized(rule.advice),
        None if is_known && rule.metric == Metric::RoundTrip => {
            format!("{}; etcd measures it every 30 s", text::capitalized(rule.about))
        }

        _ => text::capitalized(rule.about),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_and_the_selected_member_are_visible_at_any_size() {
        for (width, height) in (40..200).flat_map(|width| (12..60).map(move |it| (width, it))) {
            let body = layout::frame((width, height)).body;
            for sentences in 0..8 {
                let parts = parts((width, height), sentences);
                let heights = [parts.sentences, parts.table, parts.chart].map(|part| part.height);
                assert_eq!(heights.iter().sum::<u16>(), body.height, "{width}x{height}");
                assert!(parts.table.height >= 4, "{width}x{height} {sentences}: {heights:?}");
            }
            for (members, selected) in (1..10).flat_map(|all| (0..all).map(move |it| (all, it))) {
                let columns = Columns::new(width - 2, members, selected);
                assert!(columns.visible(members).contains(&selected));
                let end = columns.x(Rect { width, ..body }, selected) + columns.width;
                assert!(end <= width, "{width} {members} {selected}: {end}");
            }
        }
    }

    #[test]
    fn every_title_fits_its_column() {
        for rule in &RULES {
            assert!(rule.title.len() < usize::from(TITLE) + 1, "{}", rule.title);
        }
    }
}
