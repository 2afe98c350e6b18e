//! Explains a member: why it is not well, in the order of importance, and what to do.
//!
//! Whether it serves is said as on the screen Cluster, from the same facts. Its metrics follow.

use super::{MetricsScreen, style};
use crate::cluster::shared::Shared;
use crate::screens::cluster::{reason, trouble};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use health::rules::{Metric, RULES};
use operations::cluster::member_row::MemberRow;
use operations::readings;

/// The lines of the explanation.
pub fn lines(screen: &MetricsScreen, shared: &Shared) -> Vec<Vec<Piece>> {
    let rows = shared.cluster.rows();
    let Some(row) = rows.get(screen.selected(&rows)) else {
        return vec![vec![(Tone::Dim, "The members are not known yet.".to_owned())]];
    };
    let mut page = Page { width: usize::from(shared.size.0).saturating_sub(6), lines: Vec::new() };
    let trouble = trouble(shared, row);
    if let Some((tone, text)) = &trouble {
        let symbol = if *tone == Tone::Bad { "✗" } else { "▲" };
        page.add(*tone, symbol, text);
        // The sentence about a member without a process names the failure.
        let known = row.failure.is_some() && row.node.is_none();
        if !row.healthy() && !known {
            page.add(Tone::Text, " ", &reason(shared, row));
        }
    }
    metrics(screen, shared, row, trouble.is_none(), &mut page);
    if rows.len() > 1 {
        page.lines.push(Vec::new());
        if !row.healthy() {
            page.add(Tone::Text, " ", &format!("The cluster: {}", shared.cluster.health().reason));
        }
        for (tone, text) in super::verdict::paragraphs(shared) {
            page.add(tone, " ", &text);
        }
    }
    page.lines
}

struct Page {
    width: usize,
    lines: Vec<Vec<Piece>>,
}

impl Page {
    /// Adds a sentence behind a symbol.
    fn add(&mut self, tone: Tone, symbol: &str, text: &str) {
        let sentence = text::capitalized(text);
        for (index, line) in text::wrap(&sentence, self.width).into_iter().enumerate() {
            let symbol = if index == 0 { symbol } else { " " };
            self.lines.push(vec![(tone, format!("{symbol} ")), (tone, line)]);
        }
    }
}

fn metrics(
    screen: &MetricsScreen,
    shared: &Shared,
    row: &MemberRow,
    serves: bool,
    page: &mut Page,
) {
    let Some(source) = screen.source(shared, row) else {
        return page.add(Tone::Dim, "?", "its metrics are unknown: it has no address yet");
    };
    if let Some(failure) = &source.failure {
        if !serves {
            return page.add(Tone::Dim, "?", "its metrics are unknown");
        }
        let tried = format!("its metrics are unknown. {}/metrics: {failure}", source.url);
        page.add(Tone::Warn, "?", &tried);
        let advice = "if etcd serves them elsewhere (--listen-metrics-urls), connect with \
                      --metrics-urls and those URLs";
        return page.add(Tone::Text, " ", advice);
    }
    if !source.readings.has_rates() {
        return page.add(Tone::Dim, "…", "reading its metrics");
    }
    let findings = source.readings.findings();
    for (rule, value) in &findings {
        let (tone, symbol) = style(rule.level(*value));
        if !page.lines.is_empty() {
            page.lines.push(Vec::new());
        }
        page.add(tone, symbol, &readings::finding(rule, *value));
        page.add(Tone::Text, " ", rule.advice);
        let high =
            rule.high.map(|high| format!("good is below {}", readings::show(rule.unit, high)));
        let alert = rule.alert.zip(rule.alarm).map(|(alert, alarm)| {
            let (name, minutes) = (alert.name, alert.minutes);
            let limit = readings::show(rule.unit, alarm);
            format!("etcd's alert {name} fires after {minutes} min at {limit}")
        });
        let limits: Vec<String> = high.into_iter().chain(alert).collect();
        page.add(Tone::Dim, " ", &limits.join("; "));
    }
    if findings.is_empty() && serves {
        page.add(
            Tone::Good,
            "●",
            "it is healthy: it serves, and no measured value is above a limit",
        );
    }
    // These two say nothing about a small database, or in the first minutes.
    let is_expected = |metric| !matches!(metric, Metric::Forecast | Metric::Unused);
    let has_limit = |metric: Metric| metric.rule().high.is_some() || metric.rule().alarm.is_some();
    let unknown = RULES.iter().filter(|rule| {
        is_expected(rule.metric)
            && has_limit(rule.metric)
            && source.readings.value(rule.metric).is_none()
    });
    let unknown: Vec<&str> = unknown.map(|rule| rule.title).collect();
    if !unknown.is_empty() {
        page.lines.push(Vec::new());
        page.add(
            Tone::Dim,
            " ",
            &format!("not measured in the last minutes: {}", unknown.join(", ")),
        );
    }
}

pub fn draw(screen: &MetricsScreen, shared: &Shared, canvas: &mut Canvas<'_>, first: usize) {
    let rows = shared.cluster.rows();
    let name = rows.get(screen.selected(&rows)).map(|row| row.name.clone()).unwrap_or_default();
    let title = [(Tone::Title, name), (Tone::Dim, "  what is wrong, and what to do".to_owned())];
    let inner = canvas.frame(layout::frame(shared.size).body, &title, true);
    let lines = lines(screen, shared);
    let first = first.min(lines.len().saturating_sub(usize::from(inner.height)));
    for (y, line) in (inner.y..inner.bottom()).zip(&lines[first..]) {
        canvas.line(inner.x + 1, y, inner.width.saturating_sub(2), line);
    }
}
