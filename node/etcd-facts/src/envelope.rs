//! What other programs put around a member's line when they keep or print it: journalctl and syslog, kubectl,
//! the kubelet, and docker.
//!
//! Invariant: the time of an envelope is given as it was written, also if it lacks a zone or a year.

use std::borrow::Cow;

use serde::Deserialize;

use crate::log_line::{self, LogLine};
use crate::stamp::Stamp;

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const WEEKDAYS: [&str; 7] = ["Mon ", "Tue ", "Wed ", "Thu ", "Fri ", "Sat ", "Sun "];
/// How a line of zap begins.
pub const ZAP_START: &str = "{\"level\"";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Envelope<'a> {
    /// The line inside.
    pub text: Cow<'a, str>,
    pub time: Option<Time<'a>>,
    /// Whether the next line continues it. Container runtimes split at 16 KiB.
    pub is_partial: bool,
    /// The pod of `kubectl logs --prefix`, or the service of `docker compose logs`.
    pub source: Option<&'a str>,
    /// Whether syslog names etcd as the program. Under systemd, 3.4 writes messages that have no other mark.
    pub is_of_etcd: bool,
    /// Whether syslog names a program that is neither etcd, nor k3s, nor systemd.
    pub is_of_other_program: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Time<'a> {
    Dated(Stamp),
    /// That of syslog, and of journalctl by default. It has no zone either.
    Yearless {
        month: usize,
        day: u8,
        clock: &'a str,
    },
}

/// A line of docker's `json-file`.
#[derive(Deserialize)]
struct DockerLine {
    log: String,
    time: String,
}

impl<'a> Envelope<'a> {
    /// A line without an envelope is its own text.
    pub fn open(line: &'a str) -> Self {
        let mut envelope = Self::of_plain(line);
        if envelope.text.contains('\x1b') {
            envelope.text = log_line::without_colours(&envelope.text).into();
        }
        envelope
    }

    fn of_plain(line: &'a str) -> Self {
        // A crash leaves zeros, joined files have byte order marks, and `-o json-seq` has separators.
        let line = line.trim_start_matches(['\0', '\u{feff}', '\x1e', ' ']);
        if line.starts_with(ZAP_START) {
            return Self { text: line.into(), ..Self::default() };
        }
        let (source, line) = split_source(line);
        let envelope = Self::of_record(line).or_else(|| Self::of_timed(line));
        Self { source, ..envelope.unwrap_or(Self { text: line.into(), ..Self::default() }) }
    }

    /// The JSON of docker and of journalctl.
    fn of_record(line: &str) -> Option<Self> {
        if let Some(value) = line.strip_prefix("\t\"MESSAGE\" : ") {
            let text: String = serde_json::from_str(value.trim_end_matches(',')).ok()?;
            return Some(Self { text: text.into(), ..Self::default() });
        }
        let line = line.strip_prefix("data: ").unwrap_or(line);
        if line.starts_with("{\"log\":") {
            let DockerLine { log, time } = serde_json::from_str(line).ok()?;
            return Some(Self {
                is_partial: !log.ends_with('\n'),
                text: log.trim_end_matches(['\r', '\n']).to_owned().into(),
                time: Stamp::at_start(&time).map(Time::Dated),
                ..Self::default()
            });
        }
        let (unix_ms, text) = line.starts_with('{').then(|| log_line::of_journal(line))??;
        let time = Some(Time::Dated(Stamp { unix_ms, has_zone: true }));
        Some(Self { text: text.into(), time, ..Self::default() })
    }

    /// A time, and then the stream of a container, or the host and program of syslog, or nothing.
    fn of_timed(line: &'a str) -> Option<Self> {
        let (time, rest) = split_time(line)?;
        let mut envelope = Self { text: rest.into(), time: Some(time), ..Self::default() };
        let mut words = rest.splitn(3, ' ');
        match [words.next(), words.next(), words.next()] {
            [Some("stderr" | "stdout"), Some(tag @ ("F" | "P")), text] => {
                envelope.text = text.unwrap_or_default().into();
                envelope.is_partial = tag == "P";
            }
            [Some(host), Some(program), Some(text)] if program.ends_with(':') && is_name(host) => {
                envelope.text = text.into();
                let program = program.split(['[', ':', '.']).next().unwrap_or_default();
                envelope.is_of_etcd = program == "etcd";
                envelope.is_of_other_program = !["etcd", "k3s", "systemd"].contains(&program);
            }
            _ => {}
        }
        Some(envelope)
    }

    /// The line inside, if an etcd server or our node has written it.
    pub fn line_of_server(&self) -> Option<LogLine> {
        // `journalctl -o verbose`, `-o export` and other prefixes leave zap's line whole.
        let later = || LogLine::parse(&self.text[self.text.find(ZAP_START)?..]);
        match LogLine::parse(&self.text).or_else(later).or_else(|| quoted_by_k0s(&self.text)) {
            Some(line) => {
                let is_of_raft = self.text.starts_with("raft2");
                (self.is_of_etcd || is_of_raft || line.is_of_server()).then_some(line)
            }
            None if self.is_of_etcd && !self.text.starts_with(ZAP_START) => {
                Some(LogLine { message: self.text.to_string(), ..LogLine::default() })
            }
            None => None,
        }
    }
}

impl Time<'_> {
    /// `year` is used if it has none.
    pub fn in_year(self, year: i16) -> Option<Stamp> {
        match self {
            Self::Dated(stamp) => Some(stamp),
            Self::Yearless { month, day, clock } => {
                Stamp::at_start(&format!("{year:04}-{month:02}-{day:02}T{clock}"))
            }
        }
    }
}

/// k0s logs each line of etcd as the quoted value of `msg`.
fn quoted_by_k0s(text: &str) -> Option<LogLine> {
    let (_, quoted) = text.strip_prefix("time=")?.split_once(" msg=")?;
    let mut values = serde_json::Deserializer::from_str(quoted).into_iter::<String>();
    LogLine::parse(&values.next()?.ok().filter(|line| line.starts_with(ZAP_START))?)
}

fn is_name(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// `[pod/etcd-cp1/etcd] ` of kubectl, `etcd-1  | ` of docker, `10.0.0.1: ` of talosctl, or `etcd-1 etcd ` of stern.
fn split_source(line: &str) -> (Option<&str>, &str) {
    let Some((first, rest)) = line.split_once(' ') else { return (None, line) };
    if let Some(pod) = first.strip_prefix("[pod/") {
        return (pod.split('/').next(), rest);
    }
    let (name, own) = match first.strip_suffix(':') {
        Some(host) => (host, Some(rest)),
        None => (first, rest.strip_prefix("etcd ")),
    };
    if let Some(own) = own.filter(|own| own.starts_with(ZAP_START) && is_name(name)) {
        return (Some(name), own);
    }
    match rest.trim_start_matches(' ').strip_prefix("| ") {
        Some(rest) if is_name(first) => (Some(first), rest),
        _ => (None, line),
    }
}

/// The time of an envelope and what follows it. A time that etcd has written is none.
fn split_time(line: &str) -> Option<(Time<'_>, &str)> {
    let (first, rest) = line.split_once(' ')?;
    if let Some(month) = MONTHS.iter().position(|name| *name == first) {
        let (day, rest) = rest.trim_start().split_once(' ')?;
        let (clock, rest) = rest.split_once(' ')?;
        return Some((Time::Yearless { month: month + 1, day: day.parse().ok()?, clock }, rest));
    }
    if WEEKDAYS.iter().any(|name| line.starts_with(name)) {
        // The date, the time and the zone are a word each.
        return Some((Time::Dated(Stamp::at_start(rest)?), rest.splitn(4, ' ').nth(3)?));
    }
    if let Some(stamp) = Stamp::at_start(first) {
        return (!first.contains('\t')).then_some((Time::Dated(stamp), rest));
    }
    let (seconds, micros) = first.split_once('.').filter(|(seconds, _)| seconds.len() == 10)?;
    let unix_ms = seconds.parse::<u64>().ok()? * 1_000 + micros.get(..3)?.parse::<u64>().ok()?;
    Some((Time::Dated(Stamp { unix_ms, has_zone: true }), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZAP: &str = r#"{"level":"warn","ts":"2026-01-02T15:04:05Z","caller":"wal/wal.go:802","msg":"slow fdatasync"}"#;
    const CAPNSLOG: &str = "2026-01-02 15:04:05.000000 W | wal: sync duration of 2s";
    const CONSOLE: &str = "2026-01-02T15:04:05.000Z\twarn\twal/wal.go:802\tslow fdatasync";

    #[test]
    fn each_envelope_gives_its_time_and_the_line() {
        for text in [ZAP, CAPNSLOG, CONSOLE] {
            let quoted = serde_json::Value::from(text);
            let with_break = serde_json::Value::from(format!("{text}\n"));
            for (line, has_zone) in [
                (format!("Jan  2 15:04:05 h1 etcd[7]: {text}"), false),
                (format!("Jan 02 15:04:05.000000 h1 k3s[7]: {text}"), false),
                (format!("2026-01-02T16:04:05+0100 h1 etcd[7]: {text}"), true),
                (format!("Fri 2026-01-02 15:04:05 UTC h1 etcd.service[7]: {text}"), true),
                (format!("1767366245.000000 h1 etcd[7]: {text}"), true),
                (format!("[pod/etcd-0/etcd] 2026-01-02T15:04:05.000000001Z {text}"), true),
                (format!("etcd-1  | 2026-01-02T15:04:05Z {text}"), true),
                (format!("2026-01-02T15:04:05Z stderr F {text}"), true),
                (format!(r#"{{"log":{with_break},"time":"2026-01-02T15:04:05Z"}}"#), true),
                (
                    format!(r#"{{"MESSAGE":{quoted},"__REALTIME_TIMESTAMP":"1767366245000000"}}"#),
                    true,
                ),
            ] {
                let envelope = Envelope::open(&line);
                let stamp = Stamp { unix_ms: 1_767_366_245_000, has_zone };
                assert_eq!(
                    envelope.time.and_then(|time| time.in_year(2026)),
                    Some(stamp),
                    "{line}"
                );
                assert_eq!(envelope.line_of_server(), LogLine::parse(text), "{line}");
            }
            assert_eq!(Envelope::open(text), Envelope { text: text.into(), ..Envelope::default() });
        }
    }

    #[test]
    fn talosctl_and_stern_name_the_source_and_k0s_quotes_the_line() {
        let own = r#"{"level":"warn","ts":"2026-01-02T15:04:05Z","caller":"wal/wal.go:805","msg":"slow fdatasync"}"#;
        for (line, source) in [
            (format!("10.0.0.1: {own}"), Some("10.0.0.1")),
            (format!("etcd-1 etcd {own}"), Some("etcd-1")),
            (format!("time=\"2026-01-02 15:04:05\" level=info msg={own:?} component=etcd"), None),
        ] {
            let envelope = Envelope::open(&line);
            assert_eq!(envelope.source, source);
            assert_eq!(envelope.line_of_server().unwrap().message, "slow fdatasync");
        }
    }

    #[test]
    fn lines_of_other_programs_in_the_same_formats_are_not_the_servers() {
        for line in [
            r#"{"level":"warn","ts":"2026-01-02T15:04:05Z","logger":"etcd-client","caller":"v3@v3.5.9/retry_interceptor.go:62","msg":"retrying of unary invoker failed"}"#,
            r#"{"level":"fatal","ts":"2026-01-02T15:04:05Z","caller":"app/main.go:9","msg":"too many open files"}"#,
            "2026-01-02 15:04:05.000000 C | op-mon: no quorum",
            "Jan  2 15:04:05 h1 kubelet[7]: accept: too many open files",
        ] {
            assert_eq!(Envelope::open(line).line_of_server(), None, "{line}");
        }
    }
}
