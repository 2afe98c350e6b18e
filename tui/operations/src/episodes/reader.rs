//! Reads one part of a member's log, such as a file, from pieces of any size. Pure.
//!
//! Invariant: only one line is held at a time, and of a very long one only the beginning. No text of a log is
//! kept before the member's secrets are removed from it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use etcd_facts::envelope::{Envelope, Time, ZAP_START};
use etcd_facts::event::{EventKind, RequestStats, SlowRequest};
use etcd_facts::log_line::LogLine;
use etcd_facts::stamp::Stamp;
use hosts::Environment;
use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

use super::member_log::MemberLog;
use super::tally::{Election, LargeRead, Tally, Times, Transfer};

/// etcd logs the keys of a transaction, which may have 1.5 MiB, with escapes.
const LINE_BYTES_MAX: usize = 4 << 20;
/// The lines of one member that are kept to be shown.
pub const KEPT_LINES_MAX: usize = 2_000;
const KEPT_LINE_BYTES_MAX: usize = 8 << 10;
const QUOTED_COLUMNS_MAX: usize = 120;
const SPEAKERS_MAX: usize = 64;
/// etcd warns of calls above this. At the level `debug` it logs all.
const SLOW_CALL: Duration = Duration::from_millis(300);
const LONG_COMPACTION: Duration = Duration::from_millis(500);
const LARGE_READ_BYTES: u64 = 1 << 20;
/// A read that has produced less than this in each millisecond has mostly waited.
const WORKING_BYTES_PER_MS: u64 = 5_000;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimedLine {
    pub unix_ms: u64,
    pub text: String,
}

#[derive(Clone, Debug)]
pub struct Reader {
    /// Events outside of it are left out.
    period: RangeInclusive<u64>,
    calendar: Calendar,
    secrets: Environment,
    /// The member's unit of systemd, if it is known.
    unit: Option<String>,
    /// The beginning of a line whose end has not come yet.
    unfinished: Vec<u8>,
    /// The same of a line that a container runtime has split.
    pieces: String,
    log: MemberLog,
    events: u64,
    /// The last leader that this run of the member has known.
    leader: Option<Election>,
    defragmenting_since_ms: Option<u64>,
    /// Whether this run has logged a signal or a shutdown.
    is_stopping: bool,
    /// From the first to the last line of each member id and each pod.
    ids: BTreeMap<u64, RangeInclusive<u64>>,
    sources: BTreeMap<String, RangeInclusive<u64>>,
    /// `None` unless lines are wanted.
    kept: Option<Vec<TimedLine>>,
}

/// Completes times that lack a zone or a year.
#[derive(Clone, Debug)]
struct Calendar {
    zone: TimeZone,
    /// The last hour that was looked up in it, and its offset.
    known_offset: Option<(u64, i32)>,
    /// No line is much later than this.
    written_ms: u64,
    /// The last time without a year, as it was completed.
    previous: Option<(i16, u64)>,
}

impl Reader {
    /// `zone` is assumed for times that have none. `written_ms` is when the log was last written to, or now.
    pub fn new(period: RangeInclusive<u64>, zone: TimeZone, written_ms: u64) -> Self {
        Self {
            period,
            calendar: Calendar { zone, known_offset: None, written_ms, previous: None },
            secrets: Environment::default(),
            unit: None,
            unfinished: Vec::new(),
            pieces: String::new(),
            log: MemberLog::default(),
            events: 0,
            leader: None,
            defragmenting_since_ms: None,
            is_stopping: false,
            ids: BTreeMap::new(),
            sources: BTreeMap::new(),
            kept: None,
        }
    }

    pub fn hiding(self, secrets: Environment) -> Self {
        Self { secrets, ..self }
    }

    pub fn of_unit(self, unit: Option<String>) -> Self {
        Self { unit, ..self }
    }

    /// Makes it keep the first lines of the period.
    pub fn keeping_lines(self) -> Self {
        Self { kept: Some(Vec::new()), ..self }
    }

    pub fn push(&mut self, mut bytes: &[u8]) {
        while let Some(end) = memchr::memchr2(b'\n', b'\r', bytes) {
            if self.unfinished.is_empty() {
                self.take_bytes(&bytes[..end]);
            } else {
                self.hold(&bytes[..end]);
                let line = std::mem::take(&mut self.unfinished);
                self.take_bytes(&line);
            }
            bytes = &bytes[end + 1..];
        }
        self.hold(bytes);
    }

    fn hold(&mut self, bytes: &[u8]) {
        let room = LINE_BYTES_MAX - self.unfinished.len();
        self.unfinished.extend_from_slice(&bytes[..bytes.len().min(room)]);
    }

    fn take_bytes(&mut self, line: &[u8]) {
        match std::str::from_utf8(line) {
            Ok(line) => self.take_line(line),
            Err(_) => self.take_line(&String::from_utf8_lossy(line)),
        }
    }

    pub fn take_line(&mut self, line: &str) {
        let line = line.trim_end_matches('\0');
        if line.is_empty() {
            return;
        }
        let mut envelope = Envelope::open(line);
        if envelope.is_partial || !self.pieces.is_empty() {
            if self.pieces.len() < LINE_BYTES_MAX {
                self.pieces.push_str(&envelope.text);
            }
            if envelope.is_partial {
                return;
            }
            envelope.text = std::mem::take(&mut self.pieces).into();
        }
        if !envelope.is_of_other_program
            && let Some(end) = EventKind::of_foreign_line(&envelope.text, self.unit.as_deref())
        {
            return self.take_end(end, &envelope);
        }
        let parsed = envelope.line_of_server();
        let unix_ms = self.time_of(&envelope, parsed.as_ref());
        if let Some(unix_ms) = unix_ms {
            self.note_time(unix_ms, &envelope.text);
        }
        match (parsed, unix_ms) {
            (Some(parsed), Some(unix_ms)) => self.take_own(&parsed, envelope.source, unix_ms),
            (Some(_), None) => self.log.coverage.unreadable_lines += 1,
            (None, _) => self.log.coverage.unreadable_lines += u64::from(is_damaged(&envelope)),
        }
    }

    /// It counts only after a line of etcd.
    fn take_end(&mut self, end: EventKind, envelope: &Envelope<'_>) {
        if self.log.coverage.etcd_lines == 0 {
            return;
        }
        let own_ms = self.time_of(envelope, Some(&LogLine::default()));
        let Some(unix_ms) = own_ms.or(self.reached_ms()) else { return };
        self.note_time(unix_ms, &envelope.text);
        if self.period.contains(&unix_ms)
            && let Some(mut tally) = self.tally(end, unix_ms)
        {
            tally.details_mut().is_fatal_undated = own_ms.is_none();
            self.events += 1;
            self.log.add(tally);
        }
    }

    /// The time of the last line so far.
    pub fn reached_ms(&self) -> Option<u64> {
        self.log.coverage.ends_unix_ms
    }

    /// How many events were counted so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// What was read so far.
    pub fn log(&self) -> &MemberLog {
        &self.log
    }

    pub fn finish(mut self) -> (MemberLog, Vec<TimedLine>) {
        self.push(b"\n");
        self.log.has_several_members = overlap(self.ids.values()) || overlap(self.sources.values());
        (self.log, self.kept.unwrap_or_default())
    }

    /// A time with a zone counts most, and then that of the envelope, which all lines have.
    fn time_of(&mut self, envelope: &Envelope<'_>, line: Option<&LogLine>) -> Option<u64> {
        let own = line.and_then(|line| Stamp::at_start(&line.time));
        let stamp = match (own, envelope.time) {
            (Some(own), _) if own.has_zone => own,
            (_, Some(Time::Dated(stamp))) if stamp.has_zone => stamp,
            _ if line.is_none() => return None,
            (_, Some(Time::Dated(stamp))) => stamp,
            (_, Some(yearless)) => {
                let is_first = self.calendar.previous.is_none();
                self.log.coverage.is_year_assumed |= is_first && own.is_none();
                self.calendar.with_year(yearless, own)?
            }
            (own, None) => own?,
        };
        if stamp.has_zone {
            return Some(stamp.unix_ms);
        }
        let offset_s = self.calendar.offset_s(stamp.unix_ms)?;
        self.log.coverage.assumed_utc_offset_s = Some(offset_s);
        stamp.unix_ms.checked_add_signed(-i64::from(offset_s) * 1_000)
    }

    fn note_time(&mut self, unix_ms: u64, text: &str) {
        let coverage = &mut self.log.coverage;
        coverage.begins_unix_ms =
            Some(coverage.begins_unix_ms.map_or(unix_ms, |it| it.min(unix_ms)));
        coverage.ends_unix_ms = coverage.ends_unix_ms.max(Some(unix_ms));
        if let Some(kept) = &mut self.kept
            && kept.len() < KEPT_LINES_MAX
            && self.period.contains(&unix_ms)
        {
            let text = self.secrets.redact(text);
            let text = text[..text.floor_char_boundary(KEPT_LINE_BYTES_MAX)].to_owned();
            kept.push(TimedLine { unix_ms, text });
        }
    }

    fn take_own(&mut self, line: &LogLine, source: Option<&str>, unix_ms: u64) {
        self.log.coverage.etcd_lines += 1;
        if let Some(id) = line.own_id() {
            self.log.id = Some(id);
            note_speaker(&mut self.ids, id, unix_ms);
        }
        if let Some(source) = source {
            note_speaker(
                &mut self.sources,
                source[..source.floor_char_boundary(QUOTED_COLUMNS_MAX)].to_owned(),
                unix_ms,
            );
        }
        if let Some(name) = line.own_name() {
            self.log.logged_name = Some(self.quoted(name));
        }
        if !self.period.contains(&unix_ms) {
            return;
        }
        match self.log.parts.first_mut() {
            Some(part) => extend(part, unix_ms),
            None => self.log.parts.push(unix_ms..=unix_ms),
        }
        if let Some(tally) = EventKind::of(line).and_then(|kind| self.tally(kind, unix_ms)) {
            self.events += 1;
            self.log.add(tally);
        }
    }

    /// `None` for an event that says nothing new.
    fn tally(&mut self, kind: EventKind, unix_ms: u64) -> Option<Tally> {
        let mut tally = Tally::at(unix_ms);
        match kind {
            EventKind::Started => {
                self.leader = None;
                self.defragmenting_since_ms = None;
                self.is_stopping = false;
                tally.starts = 1;
                tally.details_mut().last_start_ms = unix_ms;
            }
            EventKind::Stopping => {
                self.is_stopping = true;
                tally.stops = 1;
                tally.details_mut().last_stop_ms = unix_ms;
            }
            EventKind::Closing if self.is_stopping => return None,
            EventKind::Closing => {
                self.is_stopping = true;
                tally.details_mut().closings = 1;
            }
            EventKind::Campaign => tally.campaigns = 1,
            EventKind::Fatal { message } => {
                tally.details_mut().fatal_message = Some(self.quoted(&message));
            }
            EventKind::SlowSync { took } => tally.slow_syncs = tally.lasted(took),
            EventKind::SlowRequest(request) => self.count_request(&mut tally, &request),
            EventKind::RequestStats(call) => self.count_call(&mut tally, &call)?,
            EventKind::LateReadIndex => tally.late_read_indexes = 1,
            EventKind::LateHeartbeat { exceeded } => tally.late_heartbeats = tally.lasted(exceeded),
            EventKind::LeaderElected { term, leader, previous } => {
                let election = self.election(Election { unix_ms, term, leader, previous })?;
                tally.details_mut().elections.push(election);
            }
            EventKind::LeaderLost { term, leader } => {
                self.leader.get_or_insert(Election { unix_ms, term, leader, previous: None });
                tally.leader_losses = 1;
            }
            EventKind::LeaderTransfer { to } => {
                tally.details_mut().transfers.push(Transfer { unix_ms, to });
            }
            EventKind::DefragmentationBegun => {
                self.defragmenting_since_ms = Some(unix_ms);
                tally.details_mut().defragmentations_begun = 1;
            }
            EventKind::DefragmentationFinished { took } => {
                let begun_ms = self.defragmenting_since_ms.take();
                let measured = begun_ms.map(|it| Duration::from_millis(unix_ms.saturating_sub(it)));
                tally.details_mut().defragmentations = tally.lasted(took.or(measured)?);
            }
            EventKind::CompactionFinished { took } => {
                if took >= LONG_COMPACTION {
                    tally.lasted(took);
                    self.log.add_compaction(tally.begins_ms..=unix_ms);
                }
                return None;
            }
            EventKind::PeerInactive { peer } => tally.details_mut().lost_peers.push(peer),
            EventKind::PeerUnreachable { peer } => {
                tally.failed_peer_probes = 1;
                tally.details_mut().unreachable_peers.push(peer);
            }
            EventKind::RefusedForSpace => tally.writes_refused_for_space = 1,
            EventKind::TooManyOpenFiles => tally.out_of_files = 1,
            EventKind::NoSpace => tally.details_mut().no_space_alarms = 1,
        }
        Some(tally)
    }

    /// `None` if the member has only found the leader that there was already.
    fn election(&mut self, seen: Election) -> Option<Election> {
        let known = self.leader.replace(seen);
        let has_changed = known.is_some_and(|it| it.term != seen.term || it.leader != seen.leader);
        let is_new = has_changed || seen.previous.is_some() || self.log.id == Some(seen.leader);
        is_new.then_some(Election { previous: seen.previous.or(known.map(|it| it.leader)), ..seen })
    }

    fn count_request(&self, tally: &mut Tally, request: &SlowRequest) {
        tally.slow_requests = tally.lasted(request.took);
        if request.response_count.is_some()
            && let Some(read) = self.large_read(&request.key, request.response_bytes, request.took)
        {
            tally.details_mut().large_reads = Times::once(request.took);
            tally.details_mut().largest_read = Some(read);
        }
    }

    /// Locks, snapshots and compactions take long without being slow.
    fn count_call(&self, tally: &mut Tally, call: &RequestStats) -> Option<()> {
        let host = call.remote.rsplit_once(':').map_or(call.remote.as_str(), |(host, _)| host);
        match call.method.strip_prefix("/etcdserverpb.")?.split_once('/')? {
            ("Maintenance", "Defragment") if !host.is_empty() => {
                tally.details_mut().defragmented_by = Some(self.quoted(host));
            }
            ("KV" | "Lease", method) if method != "Compact" && call.took >= SLOW_CALL => {
                tally.slow_calls = tally.lasted(call.took);
                if let Some(read) = self.large_read(&call.key, call.response_bytes, call.took) {
                    let client = Some(self.quoted(host));
                    tally.details_mut().largest_call = Some(LargeRead { client, ..read });
                }
            }
            _ => return None,
        }
        Some(())
    }

    fn large_read(
        &self,
        key: &Option<String>,
        bytes: Option<u64>,
        took: Duration,
    ) -> Option<LargeRead> {
        let worked_for = WORKING_BYTES_PER_MS.saturating_mul(took.as_millis() as u64);
        let bytes = bytes.filter(|bytes| *bytes >= LARGE_READ_BYTES.max(worked_for))?;
        Some(LargeRead { key: self.quoted(key.as_deref()?), bytes, client: None })
    }

    /// Text of the log as it may stand in a sentence.
    fn quoted(&self, text: &str) -> String {
        text::fit(&text::printable(&self.secrets.redact(text)), QUOTED_COLUMNS_MAX)
    }
}

impl Calendar {
    /// The first line has the year that etcd has written, or else the latest that is possible. Later lines follow it.
    fn with_year(&mut self, time: Time<'_>, own: Option<Stamp>) -> Option<Stamp> {
        let (year, stamp) = match self.previous {
            Some((year, previous_ms)) => {
                let is_near = |stamp: &Stamp| stamp.unix_ms.abs_diff(previous_ms) < 183 * DAY_MS;
                let near = |year| Some((year, time.in_year(year).filter(is_near)?));
                [year, year + 1, year - 1].into_iter().find_map(near)?
            }
            None => {
                let latest_ms = own.map_or(self.written_ms, |own| own.unix_ms) + 2 * DAY_MS;
                let is_past = |stamp: &Stamp| stamp.unix_ms <= latest_ms;
                let past = |year| Some((year, time.in_year(year).filter(is_past)?));
                let year = as_utc(latest_ms)?.year();
                (year - 4..=year).rev().find_map(past)?
            }
        };
        self.previous = Some((year, stamp.unix_ms));
        Some(stamp)
    }

    /// `local_ms` is a local time that was read as UTC.
    fn offset_s(&mut self, local_ms: u64) -> Option<i32> {
        let hour = local_ms / HOUR_MS;
        if self.known_offset.is_none_or(|(known, _)| known != hour) {
            let instant = self.zone.to_ambiguous_timestamp(as_utc(local_ms)?).compatible().ok()?;
            self.known_offset = Some((hour, self.zone.to_offset(instant).seconds()));
        }
        self.known_offset.map(|(_, offset_s)| offset_s)
    }
}

fn as_utc(unix_ms: u64) -> Option<jiff::civil::DateTime> {
    Some(Offset::UTC.to_datetime(Timestamp::from_millisecond(unix_ms.try_into().ok()?).ok()?))
}

/// Whether a text that could not be read was a line of etcd's: JSON that a pager has cut off, a message of
/// 3.4 from `journalctl -o cat`, which has no time, or one whose month is in another language.
fn is_damaged(envelope: &Envelope<'_>) -> bool {
    let text = &*envelope.text;
    if envelope.time.is_none() && text.split(' ').take(6).any(|word| word.starts_with("etcd[")) {
        return true;
    }
    if text.starts_with(ZAP_START) {
        return !text.trim_end().ends_with('}');
    }
    let bare = LogLine { message: text.to_owned(), ..LogLine::default() };
    EventKind::of(&bare).is_some_and(|kind| kind != EventKind::TooManyOpenFiles)
}

fn extend(span: &mut RangeInclusive<u64>, unix_ms: u64) {
    *span = unix_ms.min(*span.start())..=unix_ms.max(*span.end());
}

fn note_speaker<K: Ord>(spans: &mut BTreeMap<K, RangeInclusive<u64>>, speaker: K, unix_ms: u64) {
    if let Some(span) = spans.get_mut(&speaker) {
        extend(span, unix_ms);
    } else if spans.len() < SPEAKERS_MAX {
        spans.insert(speaker, unix_ms..=unix_ms);
    }
}

/// A member that was replaced has a new id, but only after the last line of the old one.
fn overlap<'a>(spans: impl Iterator<Item = &'a RangeInclusive<u64>>) -> bool {
    let spans = Vec::from_iter(spans);
    spans.iter().enumerate().any(|(at, one)| {
        spans[..at].iter().any(|other| one.start() < other.end() && other.start() < one.end())
    })
}
