//! The screen Metrics: the assessment's verdict on speed, and what the members measure about themselves.
//!
//! The pages `/metrics` are read every two seconds while the screen is shown, and always on a local
//! cluster. A member whose page cannot be read is shown as unknown, with the reason.
//! The limits are in [`health::rules`].

mod explain;
#[cfg(test)]
pub mod tests;
mod verdict;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use client::Failure;
use client::metrics::MetricsPage;
use health::rules::{Level, Metric, RULES};
use operations::cluster::member_row::MemberRow;
use operations::readings::Readings;
use operations::time::Now;
use protocol::Role;
use std::cmp::Reverse;
use std::collections::HashMap;
use text::order::Order as _;

/// Polls are a second apart, and a little more or less.
const READ_EVERY_MS: u64 = 1_900;

/// A page that is read again and again.
#[derive(Debug, Default)]
struct Source {
    url: String,
    asking: Option<RequestId>,
    asked: Option<Now>,
    /// The id of the member whose page it is.
    member: Option<u64>,
    failure: Option<String>,
    readings: Readings,
}

#[derive(Debug, Default)]
pub struct MetricsScreen {
    /// By URL.
    sources: HashMap<String, Source>,
    metrics: List,
    /// The name of the selected member.
    member: Option<String>,
    /// Until the user moves it, the cursor is on the worst value, or rather on its reason.
    has_moved: bool,
    /// Whether the selected member is explained, and from which line on.
    explained: Option<usize>,
    is_shown: bool,
}

impl MetricsScreen {
    /// Explains a member.
    pub fn explain(&mut self, name: String) {
        self.member = Some(name);
        self.has_moved = true;
        self.explained = Some(0);
    }

    /// The pages to read: those that the user named, and those of all other members at their client
    /// URLs.
    fn urls(&self, shared: &Shared) -> Vec<String> {
        let mut urls = shared.session.metrics_urls.clone();
        let named = |row: &MemberRow| {
            let mut sources = urls.iter().filter_map(|url| self.sources.get(url));
            sources.any(|it| it.failure.is_none() && it.member.is_some() && it.member == row.id)
        };
        let others = shared.cluster.rows().into_iter().filter(|row| !named(row));
        let others: Vec<String> = others.filter_map(|row| row.endpoint).collect();
        urls.extend(others);
        urls
    }

    fn read(&mut self, shared: &Shared, out: &mut Outbox) {
        let urls = self.urls(shared);
        self.sources.retain(|url, _| urls.contains(url));
        for url in urls {
            let new = || Source { url: url.clone(), ..Source::default() };
            let source = self.sources.entry(url.clone()).or_insert_with(new);
            let is_due = source.asked.is_none_or(|at| shared.now.since(at) >= READ_EVERY_MS);
            if source.asking.is_none() && is_due {
                let id = out.next_id();
                (source.asking, source.asked) = (Some(id), Some(shared.now));
                out.send(Effect::ReadMetrics(id, url));
            }
        }
    }

    fn on_page(&mut self, shared: &Shared, url: &str, outcome: Result<MetricsPage, Failure>) {
        let Some(source) = self.sources.get_mut(url) else { return };
        source.asking = None;
        match outcome {
            Ok(page) => {
                source.failure = None;
                source.member = page.member;
                let is_its = |row: &MemberRow| match page.member {
                    Some(id) if row.id.is_some() => row.id == Some(id),
                    _ => row.endpoint.as_deref() == Some(url),
                };
                let lag = shared.cluster.rows().into_iter().find(is_its).and_then(|row| row.lag);
                source.readings.is_local = shared.session.local;
                source.readings.add(shared.now, page, lag);
            }
            Err(failure) => {
                source.failure = Some(failure.text);
                source.readings.fail();
            }
        }
        self.select_worst(shared);
    }

    /// The page of a member. One that can be read comes first.
    fn source(&self, shared: &Shared, row: &MemberRow) -> Option<&Source> {
        let named = shared.session.metrics_urls.iter().filter_map(|url| self.sources.get(url));
        let named = named.filter(|it| row.id.is_some() && it.member == row.id);
        let own = row.endpoint.as_ref().and_then(|url| self.sources.get(url));
        let mut found: Vec<&Source> = named.chain(own).collect();
        found.order_by_key(|source| source.failure.is_some());
        found.into_iter().next()
    }

    /// The index of the selected member.
    fn selected(&self, rows: &[MemberRow]) -> usize {
        rows.iter().position(|row| Some(&row.name) == self.member.as_ref()).unwrap_or(0)
    }

    fn select_worst(&mut self, shared: &Shared) {
        if self.has_moved {
            return;
        }
        let rows = shared.cluster.rows();
        type Rank = (bool, Level, Reverse<Metric>);
        let mut worst: Option<(Rank, &MemberRow)> = None;
        for row in &rows {
            let findings = self.source(shared, row).map(|it| it.readings.findings());
            for (rule, value) in findings.unwrap_or_default() {
                // Slow writes are an effect.
                let is_reason = rule.metric != Metric::Write;
                let rank = (is_reason, rule.level(value), Reverse(rule.metric));
                if worst.is_none_or(|(known, _)| rank > known) {
                    worst = Some((rank, row));
                }
            }
        }
        let leader = || rows.iter().find(|row| row.role == Role::Leader);
        let (metric, row) = match worst {
            Some(((.., Reverse(metric)), row)) => (metric, Some(row)),
            None => (Metric::Write, leader()),
        };
        self.metrics.cursor = metric as usize;
        self.member = row.map(|row| row.name.clone());
    }

    fn step_member(&mut self, shared: &Shared, by: isize) {
        let rows = shared.cluster.rows();
        let at = self.selected(&rows).saturating_add_signed(by).min(rows.len().saturating_sub(1));
        self.member = rows.get(at).map(|row| row.name.clone());
        self.has_moved = true;
        self.explained = self.explained.map(|_| 0);
    }

    /// Moves in the list of metrics or, in an explanation, the first visible line.
    fn step(&mut self, shared: &Shared, step: impl FnOnce(&mut List, usize, usize)) {
        if let Some(line) = self.explained {
            let mut list = List { cursor: line, ..List::default() };
            let page = layout::inner_rows(layout::frame(shared.size).body);
            let lines = explain::lines(self, shared).len();
            step(&mut list, (lines + 1).saturating_sub(page), page);
            self.explained = Some(list.cursor);
        } else {
            let page = view::rows(self, shared);
            step(&mut self.metrics, RULES.len(), page);
            self.has_moved = true;
        }
    }

    /// Whether a member leads. A user who may not read the status sees it on the page.
    fn leads(&self, shared: &Shared, row: &MemberRow) -> bool {
        match row.role {
            Role::Unknown => self
                .source(shared, row)
                .is_some_and(|it| it.failure.is_none() && it.readings.leads()),
            role => role == Role::Leader,
        }
    }
}

/// Colour and symbol of a value.
fn style(level: Level) -> (Tone, &'static str) {
    match level {
        Level::Fine => (Tone::Text, " "),
        Level::High => (Tone::Warn, "▲"),
        Level::Alarm => (Tone::Bad, "✗"),
    }
}

impl Screen for MetricsScreen {
    fn title(&self) -> &'static str {
        "Metrics"
    }

    fn number(&self) -> Option<u8> {
        Some(6)
    }

    fn about(&self) -> &'static str {
        "why writes are slow: disks, network, proposals, traffic"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let file = shared.session.file.is_some();
        file.then(|| "this is a snapshot file: it has keys, but no members".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        match self.explained {
            Some(line) => explain::draw(self, shared, canvas, line),
            None => view::draw(self, shared, canvas),
        }
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        let first = if self.explained.is_some() { Action::Back } else { Action::Explain };
        shared
            .fault()
            .map(|_| Action::NextStep)
            .into_iter()
            .chain([first, Action::NextMember])
            .collect()
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Explain => self.explained = Some(0),
            Action::Back => {
                self.explained = None;
                out.run(Command::Return);
            }
            Action::NextMember => self.step_member(shared, 1),
            Action::PreviousMember => self.step_member(shared, -1),
            Action::Refresh => self.read(shared, out),
            Action::Filter => out.notify(Tone::Text, "this screen has no filter"),
            _ => self.step(shared, |list, rows, page| {
                list.act(action, rows, page);
            }),
        }
    }

    fn click(&mut self, shared: &Shared, _out: &mut Outbox, hit: Hit) {
        match hit {
            Hit::Row(metric) => self.metrics.cursor = metric,
            Hit::Cell(metric, member) => {
                self.metrics.cursor = usize::from(metric);
                let row = shared.cluster.rows().into_iter().nth(usize::from(member));
                self.member = row.map(|row| row.name);
            }
            _ => return,
        }
        self.has_moved = true;
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.step(shared, |list, rows, _| list.step(i64::from(lines.signum()), rows));
    }

    fn opened(&mut self, shared: &Shared, out: &mut Outbox) {
        self.read(shared, out);
    }

    fn receive(&mut self, shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let Msg::Reply(id, outcome) = msg else {
            return Some(msg);
        };
        let asked = self.sources.iter().find(|(_, source)| source.asking == Some(id));
        let Some(url) = asked.map(|(url, _)| url.clone()) else {
            return Some(Msg::Reply(id, outcome));
        };
        match outcome {
            Ok(Reply::Metrics(page)) => self.on_page(shared, &url, Ok(*page)),
            Ok(_) => {}
            Err(failure) => self.on_page(shared, &url, Err(failure)),
        }
        None
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.is_shown || shared.session.local {
            self.read(shared, out);
        }
    }

    fn updated(&mut self, shared: &Shared, _out: &mut Outbox, is_shown: bool) {
        self.is_shown = is_shown;
        if is_shown {
            let height = view::rows(self, shared);
            self.metrics.follow_cursor(RULES.len(), height);
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        let entry = |row: MemberRow| {
            let about = format!("say what is wrong with {}, and what to do", row.name);
            let text = format!("explain {}", row.name);
            Entry::new(text, about, Command::ExplainMember(row.name))
        };
        shared.cluster.rows().into_iter().map(entry).collect()
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        let is_known = |it: &Source| it.failure.is_some() || it.readings.has_rates();
        !self.sources.is_empty() && self.sources.values().all(is_known)
    }
}
