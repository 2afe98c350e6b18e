//! The past as lines of text. Pure.
//!
//! Invariant: whatever is left out or was assumed is said.

use std::cmp::Reverse;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use text::order::Order as _;

use super::episode::{Episode, span};
use super::merge::PAUSE_MS;
use super::{Coverage, Past, recurrence};
use crate::time::date_and_second;

const LISTED_MAX: usize = 20;

/// Writes times in one zone, with their date unless they are of today.
struct Times<'a> {
    zone: &'a TimeZone,
    now_ms: u64,
}

impl Times<'_> {
    fn offset_s(&self, unix_ms: u64) -> i32 {
        let timestamp = Timestamp::from_millisecond(unix_ms as i64).unwrap_or_default();
        self.zone.to_offset(timestamp).seconds()
    }

    fn dated(&self, unix_ms: u64) -> String {
        date_and_second(unix_ms, self.offset_s(unix_ms))
    }

    fn is_today(&self, unix_ms: u64) -> bool {
        self.dated(unix_ms).split(' ').next() == self.dated(self.now_ms).split(' ').next()
    }

    fn short(&self, unix_ms: u64) -> String {
        if self.is_today(unix_ms) {
            text::clock(unix_ms, self.offset_s(unix_ms))
        } else {
            self.dated(unix_ms)
        }
    }
}

impl Episode {
    /// `41 s`, `3m08s`.
    pub fn length(&self) -> String {
        match (self.ends_unix_ms - self.begins_unix_ms).div_ceil(1_000).max(1) {
            seconds @ ..120 => format!("{seconds} s"),
            seconds => text::duration(seconds),
        }
    }
}

impl Past {
    /// Times are shown in `zone`.
    pub fn lines(&self, zone: &TimeZone, now_ms: u64) -> Vec<String> {
        if let Some(why) = &self.error {
            return vec![format!("The past is unknown: {why}.")];
        }
        let times = Times { zone, now_ms };
        let listed = self.listed();
        let mut lines = vec![self.heading(&listed, &times)];
        let has_dates = listed.iter().any(|episode| !times.is_today(episode.begins_unix_ms));
        let row = |episode: &&Episode| {
            let begins_ms = episode.begins_unix_ms;
            let time = if has_dates { times.dated(begins_ms) } else { times.short(begins_ms) };
            vec![format!("  {time}"), episode.length(), episode.text.clone()]
        };
        let rows = Vec::from_iter(listed.iter().map(row));
        lines.extend(text::table_with(&rows, |column| column == 1).lines().map(str::to_owned));
        if listed.len() < self.episodes.len() {
            let all = text::number(self.episodes.len() as u64);
            lines.push(format!(
                "These are the gravest of each kind among {all} episodes; --json has all."
            ));
        }
        lines.extend(self.recurrences.iter().map(|it| format!("{}.", it.text)));
        let scattered = self.scattered_warnings;
        if scattered.count > 0 {
            let count = text::count_with_commas(scattered.count, "isolated warning");
            let longest = match scattered.longest_ms {
                0 => String::new(),
                ms => format!(" of up to {}", span(ms)),
            };
            lines.push(format!("Not listed: {count} about delays{longest}."));
        }
        lines.extend(self.limits(zone, now_ms));
        lines
    }

    /// Sentences on what the logs do not cover, and on what was assumed.
    pub fn limits(&self, zone: &TimeZone, now_ms: u64) -> Vec<String> {
        let times = Times { zone, now_ms };
        let mut lines = Vec::from_iter(self.logs.iter().flat_map(|log| self.extent(log, &times)));
        let names = |is_so: &dyn Fn(&Coverage) -> bool| {
            let logs = self.logs.iter().filter(|log| is_so(log));
            text::listed(&Vec::from_iter(logs.map(|log| log.member.clone())))
        };
        let mut offsets = Vec::from_iter(self.logs.iter().filter_map(|it| it.assumed_utc_offset_s));
        offsets.order();
        offsets.dedup();
        for offset_s in offsets {
            let whose = names(&|log| log.assumed_utc_offset_s == Some(offset_s));
            let zone = text::zone(offset_s);
            lines.push(format!("The times of {whose} have no zone, and were read as {zone}."));
        }
        let yearless = names(&|log| log.is_year_assumed);
        if !yearless.is_empty() {
            lines.push(format!("The times of {yearless} have no year, so the latest was assumed."));
        }
        if let Some(seconds) = self.joins_within_s() {
            lines.push(format!(
                "The logs have so many events that episodes less than {} apart may be joined: a shorter --since tells them apart.",
                text::duration(seconds)
            ));
        }
        lines
    }

    /// Episodes that are less than this apart may be listed as one, because a log has too many events.
    pub fn joins_within_s(&self) -> Option<u64> {
        let widest_s = self.logs.iter().filter_map(|log| log.summed_over_s).max();
        widest_s.filter(|seconds| seconds * 1_000 > PAUSE_MS)
    }

    fn heading(&self, listed: &[&Episode], times: &Times<'_>) -> String {
        if !self.has_read_a_log() {
            return "The past is unknown: no line of etcd was read.".to_owned();
        }
        let since = self.since_unix_ms.map(|ms| format!(" since {}", times.short(ms)));
        let since = since.unwrap_or_default();
        let ends = [listed.first(), listed.last()].map(|it| it.map(|it| it.begins_unix_ms));
        let known_ms = self.since_unix_ms.or(self.logs.iter().find_map(|log| log.begins_unix_ms));
        let mut zones = Vec::from_iter(
            ends.map(|ms| text::zone(times.offset_s(ms.or(known_ms).unwrap_or(times.now_ms)))),
        );
        zones.dedup();
        let zones = zones.join(", then ");
        if listed.is_empty() {
            format!("The logs show no episode{since} ({zones}).")
        } else {
            format!("Episodes{since} ({zones}):")
        }
    }

    /// The gravest of each kind first, so that one that recurs does not hide the others.
    fn listed(&self) -> Vec<&Episode> {
        let mut ranked = Vec::new();
        for mut group in recurrence::alike(&self.episodes) {
            group.order_by_key(|it| {
                Reverse((it.elections, it.longest_request_ms, it.ends_unix_ms - it.begins_unix_ms))
            });
            ranked.extend(group.into_iter().enumerate());
        }
        ranked.order_by_key(|(rank, episode)| (*rank, episode.kind.is_deliberate()));
        let mut listed = Vec::from_iter(ranked.into_iter().take(LISTED_MAX).map(|(_, it)| it));
        listed.order_by_key(|episode| episode.begins_unix_ms);
        listed
    }

    fn extent(&self, log: &Coverage, times: &Times<'_>) -> Vec<String> {
        let subject = format!("The log of {}", log.member);
        let mut lines = Vec::new();
        match (log.begins_unix_ms, log.ends_unix_ms) {
            (Some(begins_ms), Some(ends_ms)) if log.etcd_lines > 0 => {
                let begins = times.short(begins_ms);
                lines.push(if log.files.is_empty() {
                    format!("{subject} begins {}.", self.beginning(begins_ms, &begins))
                } else {
                    let files = log.files.join(", ");
                    format!("{subject} ({files}) runs from {begins} to {}.", times.short(ends_ms))
                });
                lines
                    .extend(log.error.iter().map(|why| format!("{subject} is incomplete: {why}.")));
            }
            _ => lines.push(match &log.error {
                Some(why) => format!("{subject} could not be read: {why}."),
                None => format!("{subject} has no line of etcd in this period."),
            }),
        }
        if log.unreadable_lines > 0 {
            let count = text::count_with_commas(log.unreadable_lines, "line");
            lines.push(format!(
                "{subject} has {count} without an end or a time, which were left out."
            ));
        }
        lines
    }

    /// Of what lies before the period, only a sample is read.
    fn beginning(&self, begins_ms: u64, shown: &str) -> String {
        if self.since_unix_ms.is_some_and(|since_ms| begins_ms <= since_ms) {
            "before this period".to_owned()
        } else {
            format!("at {shown}")
        }
    }
}
