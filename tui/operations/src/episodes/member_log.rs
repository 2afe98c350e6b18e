//! What is kept of one member's log: a tally for each slot of time that has events, and what the log covers. Pure.
//!
//! Invariant: the number of slots is limited. A log with more gets wider slots, and loses no event.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::RangeInclusive;

use serde::Serialize;
use text::order::Order as _;

use super::tally::Tally;

/// With the episodes that are made of them, they take about 30 MiB for a member.
const SLOTS_MAX: usize = 15_000;
/// They only add a remark to an episode.
const COMPACTIONS_MAX: usize = 10_000;
/// A process logs its flags and variables for less than this before it logs its start.
const PRELUDE_MS: u64 = 10_000;

/// How far a log can be relied on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Coverage {
    pub member: String,
    /// The files that the user has named. Without any, the log was read up to the present.
    pub files: Vec<String>,
    /// The time of its first line, and of its last.
    pub begins_unix_ms: Option<u64>,
    pub ends_unix_ms: Option<u64>,
    pub etcd_lines: u64,
    /// Lines of etcd that are cut off or have no time.
    pub unreadable_lines: u64,
    /// Seconds east of UTC that were assumed for times without a zone.
    pub assumed_utc_offset_s: Option<i32>,
    pub is_year_assumed: bool,
    /// How many seconds one sum covers, if the log has too many events for a sum of each second.
    pub summed_over_s: Option<u64>,
    /// Why it was not read, or not all of it.
    pub error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberLog {
    pub coverage: Coverage,
    /// Known from the member list, or else from the log.
    pub id: Option<u64>,
    /// The name under which it has started, if the log has that.
    pub logged_name: Option<String>,
    /// Whether the lines of different members alternate in it.
    pub has_several_members: bool,
    /// By the time at which the slot begins.
    pub(super) slots: BTreeMap<u64, Tally>,
    /// A slot is one second, doubled so many times.
    doublings: u32,
    /// From the first to the last line of etcd within the period, in each part that was read.
    pub(super) parts: Vec<RangeInclusive<u64>>,
    pub(super) compactions: Vec<RangeInclusive<u64>>,
}

impl MemberLog {
    pub fn named(member: &str, id: Option<u64>) -> Self {
        let coverage = Coverage { member: member.to_owned(), ..Coverage::default() };
        Self { coverage, id, ..Self::default() }
    }

    pub(super) fn name(&self) -> &str {
        &self.coverage.member
    }

    pub(super) fn add(&mut self, tally: Tally) {
        let width_ms = 1_000 << self.doublings;
        match self.slots.entry(tally.ends_ms - tally.ends_ms % width_ms) {
            Entry::Occupied(slot) => slot.into_mut().add(&tally),
            Entry::Vacant(slot) => drop(slot.insert(tally)),
        }
        if self.slots.len() > SLOTS_MAX {
            self.doublings += 1;
            let width_s = Some(1 << self.doublings);
            self.coverage.summed_over_s = self.coverage.summed_over_s.max(width_s);
            std::mem::take(&mut self.slots).into_values().for_each(|tally| self.add(tally));
        }
    }

    pub(super) fn add_compaction(&mut self, span: RangeInclusive<u64>) {
        if self.compactions.len() < COMPACTIONS_MAX {
            self.compactions.push(span);
        }
    }

    /// Adds another part of the same member's log, such as a rotated file. What both have counts once.
    pub fn absorb(&mut self, part: Self) {
        for tally in part.slots.into_values() {
            if !self.parts.iter().any(|known| known.contains(&tally.ends_ms)) {
                self.add(tally);
            }
        }
        part.compactions.into_iter().for_each(|span| self.add_compaction(span));
        self.parts.extend(part.parts);
        self.id = self.id.or(part.id);
        self.logged_name = self.logged_name.take().or(part.logged_name);
        self.has_several_members |= part.has_several_members;
        let own = &mut self.coverage;
        let other = part.coverage;
        own.files.extend(other.files);
        own.begins_unix_ms = own.begins_unix_ms.into_iter().chain(other.begins_unix_ms).min();
        own.ends_unix_ms = own.ends_unix_ms.max(other.ends_unix_ms);
        own.etcd_lines += other.etcd_lines;
        own.unreadable_lines += other.unreadable_lines;
        own.assumed_utc_offset_s = own.assumed_utc_offset_s.or(other.assumed_utc_offset_s);
        own.is_year_assumed |= other.is_year_assumed;
        own.summed_over_s = own.summed_over_s.max(other.summed_over_s);
        own.error = own.error.take().or(other.error);
    }

    /// Adds the events of a log that is being followed, as far as they are after this one and after `since_ms`.
    pub fn continue_with(&mut self, followed: &Self, since_ms: u64) {
        let known_ms = self.coverage.ends_unix_ms.unwrap_or(0).max(since_ms);
        for tally in followed.slots.values().filter(|tally| tally.ends_ms > known_ms) {
            self.add(tally.clone());
        }
        self.id = self.id.or(followed.id);
    }

    /// Whether it would have shown what happened at this time.
    pub(super) fn covers(&self, unix_ms: u64) -> bool {
        let coverage = &self.coverage;
        let has_ended = !coverage.files.is_empty() && coverage.ends_unix_ms < Some(unix_ms);
        let has_begun = coverage.begins_unix_ms.is_some_and(|begins| begins <= unix_ms);
        coverage.error.is_none() && coverage.etcd_lines > 0 && has_begun && !has_ended
    }

    /// Whether it had logged a signal by then, and no later start.
    pub(super) fn is_stopped_at(&self, unix_ms: u64) -> bool {
        let mut earlier = self.slots.range(..=unix_ms).rev().map(|(_, tally)| tally);
        let last = earlier.find(|tally| tally.starts + tally.stops > 0).map(Tally::details);
        last.is_some_and(|details| details.last_stop_ms > details.last_start_ms)
    }

    /// For each slot, the starts that follow a run without a shutdown. That run may be in another part.
    pub(super) fn starts_without_shutdown(&self) -> BTreeMap<u64, u32> {
        let first_line_ms = self.parts.iter().map(|part| *part.start()).min().unwrap_or(u64::MAX);
        let mut found = BTreeMap::new();
        let mut was_started = false;
        let mut stops = 0;
        for (slot, tally) in &self.slots {
            let own_stops = tally.stops + tally.details().closings;
            stops += own_stops;
            if tally.starts > 0 {
                let has_run = was_started || first_line_ms.saturating_add(PRELUDE_MS) < *slot;
                let count = (tally.starts - u32::from(!has_run)).saturating_sub(stops);
                found.extend((count > 0).then_some((*slot, count)));
                stops = stops.saturating_sub(tally.starts).min(own_stops);
                was_started = true;
            }
        }
        found
    }

    /// Names the members of files as their logs do. Where names collide, the paths take their place.
    pub fn name_members(logs: &mut [Self]) {
        for log in logs.iter_mut() {
            if let Some(name) = &log.logged_name {
                log.coverage.member.clone_from(name);
            }
        }
        let names = Vec::from_iter(logs.iter().map(|log| log.coverage.member.clone()));
        for log in logs.iter_mut() {
            if names.iter().filter(|name| *name == log.name()).count() > 1 {
                log.coverage.member = log.coverage.files.join("+");
            }
        }
        logs.order_by_key(|log| text::natural(log.name()));
    }

    /// The kubelet numbers the files of a container's runs, which do not overlap.
    fn is_other_run_of(&self, other: &Self) -> bool {
        let is_number = |log: &Self| log.name().parse::<u32>().is_ok();
        let is_before =
            |one: &Self, next: &Self| one.coverage.ends_unix_ms < next.coverage.begins_unix_ms;
        is_number(self) && is_number(other) && (is_before(self, other) || is_before(other, self))
    }

    /// Adds a file to the log of its member. Without ids, `etcd.log.1` belongs to `etcd.log`.
    pub fn join(self, logs: &mut Vec<Self>) {
        let directory = |log: &Self| {
            let file = std::path::Path::new(log.coverage.files.first()?);
            file.parent().map(std::path::Path::to_owned)
        };
        let is_same = |other: &&mut Self| match self.id.zip(other.id) {
            Some((own, others)) => own == others,
            None => {
                (self.name() == other.name() || self.is_other_run_of(other))
                    && directory(&self) == directory(other)
            }
        };
        match logs.iter_mut().find(is_same) {
            Some(log) => log.absorb(self),
            None => logs.push(self),
        }
    }
}
