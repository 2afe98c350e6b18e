//! The episodes on the screen Logs: those of the members' whole logs, which are read once, and those in the
//! lines that have arrived since.
//!
//! Invariant: the episode whose lines are shown stays as it was chosen, whatever arrives.

use std::collections::BTreeMap;

use operations::episodes::sources::Wanted;
use operations::episodes::{Episode, KEPT_LINES_MAX, MemberLog, Past, Reader, TimeZone, TimedLine};
use text::order::Order as _;

use super::state::NodeLine;
use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::messages::effect::Effect;
use crate::messages::msg::RequestId;

const HOUR_MS: u64 = 3_600_000;
/// The periods that can be chosen, in turn.
const PERIODS: [(&str, u64); 3] =
    [("24 hours", 24 * HOUR_MS), ("7 days", 7 * 24 * HOUR_MS), ("hour", HOUR_MS)];
/// Lines this close to an episode are shown with it.
const MARGIN_MS: u64 = 3_000;

#[derive(Clone, Debug, Default)]
pub struct PastPane {
    /// An index of [`PERIODS`].
    period: usize,
    since_ms: u64,
    /// The reading of the whole logs that is under way.
    asked: Option<RequestId>,
    /// `None` until they were read.
    logs: Option<Vec<MemberLog>>,
    /// Of the lines that are followed.
    followed: BTreeMap<String, Reader>,
    has_new_lines: bool,
    pub past: Past,
    pub chosen: Option<Chosen>,
}

/// The episode whose lines are shown.
#[derive(Clone, Debug)]
pub struct Chosen {
    pub episode: Episode,
    /// Set while its lines are read.
    pub asked: Option<RequestId>,
    /// The oldest first.
    pub lines: Vec<NodeLine>,
    /// Whether it has more lines than these.
    pub is_cut: bool,
    /// Why the first log that is missing could not be read.
    pub error: Option<String>,
}

impl PastPane {
    pub fn period_name(&self) -> &'static str {
        PERIODS[self.period].0
    }

    pub fn is_reading(&self) -> bool {
        self.asked.is_some()
    }

    /// Where the axis begins: with the period, or with the oldest log.
    pub fn begins_ms(&self) -> u64 {
        let logs = self.past.logs.iter().filter_map(|log| log.begins_unix_ms);
        logs.min().unwrap_or(0).max(self.since_ms)
    }

    pub fn read(&mut self, shared: &Shared, out: &mut Outbox) {
        self.since_ms = shared.now.unix_ms.saturating_sub(PERIODS[self.period].1);
        let wanted = Wanted { period: self.since_ms..=u64::MAX, keeps_lines: false };
        self.asked = Some(ask(shared, out, wanted));
    }

    pub fn next_period(&mut self, shared: &Shared, out: &mut Outbox) {
        self.period = (self.period + 1) % PERIODS.len();
        self.logs = None;
        self.past = Past::default();
        self.read(shared, out);
    }

    pub fn follow(&mut self, shared: &Shared, node: &str, lines: &[String]) {
        let new = || Reader::new(0..=u64::MAX, zone(shared), shared.now.unix_ms);
        let reader = self.followed.entry(node.to_owned()).or_insert_with(new);
        let events = reader.events();
        lines.iter().for_each(|line| reader.take_line(line));
        self.has_new_lines |= reader.events() > events;
    }

    /// Merges again if events have arrived.
    pub fn update(&mut self) {
        let Some(logs) = self.logs.as_ref().filter(|_| self.has_new_lines) else { return };
        let mut logs = logs.clone();
        for log in &mut logs {
            if let Some(reader) = self.followed.get(&log.coverage.member) {
                log.continue_with(reader.log(), self.since_ms);
            }
        }
        self.past = Past::of(&logs, Some(self.since_ms));
        self.has_new_lines = false;
    }

    /// Returns whether the lines of the chosen episode have come.
    pub fn receive(&mut self, id: RequestId, logs: Vec<(MemberLog, Vec<TimedLine>)>) -> bool {
        if self.asked.take_if(|asked| *asked == id).is_some() {
            self.logs = Some(logs.into_iter().map(|(log, _)| log).collect());
            self.has_new_lines = true;
            self.update();
            return false;
        }
        let Some(chosen) = self.chosen.as_mut().filter(|it| it.asked == Some(id)) else {
            return false;
        };
        chosen.asked = None;
        chosen.error = logs.iter().find_map(|(log, _)| {
            Some(format!("{}: {}", log.coverage.member, log.coverage.error.as_ref()?))
        });
        // Beyond the end of a member's lines, those of the others would look like all there are.
        let full = logs.iter().filter(|(_, lines)| lines.len() >= KEPT_LINES_MAX);
        let cut_ms = full.filter_map(|(_, lines)| Some(lines.last()?.unix_ms)).min();
        chosen.is_cut = cut_ms.is_some();
        let mut all = Vec::new();
        for (log, lines) in logs {
            all.extend(lines.into_iter().map(|line| (log.coverage.member.clone(), line)));
        }
        all.retain(|(_, line)| cut_ms.is_none_or(|cut_ms| line.unix_ms <= cut_ms));
        all.order_by_key(|(_, line)| line.unix_ms);
        let of_node = |(node, line): (String, TimedLine)| NodeLine {
            node,
            at: String::new(),
            text: line.text,
        };
        chosen.lines = all.into_iter().map(of_node).collect();
        true
    }

    /// The place of the chosen episode in the list. It may have grown since it was chosen.
    pub fn chosen_index(&self) -> Option<usize> {
        let chosen = &self.chosen.as_ref()?.episode;
        let distance = |it: &Episode| it.begins_unix_ms.abs_diff(chosen.begins_unix_ms);
        let episodes = self.past.episodes.iter().enumerate();
        let overlaps = |it: &Episode| {
            it.begins_unix_ms <= chosen.ends_unix_ms && chosen.begins_unix_ms <= it.ends_unix_ms
        };
        episodes.filter(|(_, it)| overlaps(it)).min_by_key(|(_, it)| distance(it)).map(|(at, _)| at)
    }

    /// The present lies after the last episode.
    pub fn step(&mut self, shared: &Shared, out: &mut Outbox, is_earlier: bool) {
        let count = self.past.episodes.len();
        let at = self.chosen_index().unwrap_or(count);
        match if is_earlier { at.checked_sub(1) } else { Some(at + 1) } {
            Some(next) if next < count => self.choose(shared, out, next),
            Some(_) => self.chosen = None,
            None => {}
        }
    }

    pub fn choose(&mut self, shared: &Shared, out: &mut Outbox, index: usize) {
        let Some(episode) = self.past.episodes.get(index).cloned() else { return };
        let period =
            episode.begins_unix_ms.saturating_sub(MARGIN_MS)..=episode.ends_unix_ms + MARGIN_MS;
        let asked = Some(ask(shared, out, Wanted { period, keeps_lines: true }));
        self.chosen =
            Some(Chosen { episode, asked, lines: Vec::new(), is_cut: false, error: None });
    }
}

pub fn zone(shared: &Shared) -> TimeZone {
    let offset = jiff::tz::Offset::from_seconds(shared.session.utc_offset_s);
    offset.map_or(TimeZone::UTC, TimeZone::fixed)
}

fn ask(shared: &Shared, out: &mut Outbox, wanted: Wanted) -> RequestId {
    let id = out.next_id();
    out.send(Effect::ReadLogs { id, files: super::log_files(shared), wanted });
    id
}
