//! Why a member has exited, from the end of its log. etcd has one exit code for all causes, so texts are compared.
//!
//! Invariant: an exit after which the member has served is not reported, and one after which it has started
//! again is marked.

use serde::{Deserialize, Serialize};

use crate::log_line::{LogLine, readable};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    pub kind: ExitKind,
    pub sign: Option<Sign>,
    /// The line of the log, shortened.
    pub line: String,
    /// Whether another run has begun since. Then it is evidence only if it happens again.
    pub is_of_earlier_run: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExitKind {
    NoSpace,
    DamagedData,
    /// It has started without the data that its cluster knows it to have had.
    LostData,
    /// Another error has ended it, such as a wrong setting.
    Fatal,
    /// The line is an error, which need not have ended it.
    #[default]
    Unclear,
}

/// A message whose meaning is known. Of several in one log, the first in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Sign {
    Removed,
    /// It has found no log, and its peers know that it has run before.
    AlreadyBootstrapped,
    /// Its log lacks entries that were committed.
    LogTooShort,
    OtherCluster,
    WrongInitialCluster,
    DamagedLog,
    UnknownFlag,
    DiskFull,
    PortInUse,
    FileTooLarge,
    /// Its hash differs from that of a peer, which does not show whose data is right.
    Inconsistent,
    DamagedDatabase,
    /// Its files may be intact.
    NoAccess,
}

/// What etcd, bbolt, raft and our node say about a database that they cannot use, in lower case.
const DAMAGE: &[&str] = &[
    "invalid database",
    "checksum error",
    "file size too small",
    "invalid freelist",
    "freepages: ",
    "invalid page type",
    "page expected to be",
    "already freed",
    "fatal error: fault",
    "proto: ",
    "snapshot file doesn't exist",
    "failed to find database snapshot file",
    "backend from snapshot",
    "of the backend is missing",
    "unexpected eof",
];

/// In lower case. The first match counts: an error of the system may be wrapped in one about the log.
const SIGNS: [(Sign, &[&str]); 13] = [
    (Sign::Removed, &["must be removed", "has been permanently removed"]),
    (Sign::DiskFull, &["no space left", "disk quota exceeded"]),
    (Sign::FileTooLarge, &["file too large"]),
    (
        Sign::NoAccess,
        &[
            "permission denied",
            "read-only file",
            "already locked",
            "input/output error",
            "too many open files",
        ],
    ),
    (Sign::AlreadyBootstrapped, &["has already been bootstrapped"]),
    (Sign::LogTooShort, &["is out of range [lastindex", LEADER_LACKS_LOG]),
    (Sign::OtherCluster, &["cluster id mismatch"]),
    (
        Sign::WrongInitialCluster,
        &["member count is unequal", "unmatched member while checking peerurls"],
    ),
    (Sign::UnknownFlag, &["flag provided but not defined"]),
    (Sign::PortInUse, &["address already in use"]),
    (Sign::Inconsistent, &["data inconsistency"]),
    (
        Sign::DamagedLog,
        &[
            "is corrupt at offset",
            "; the file was left as it is",
            "crc mismatch",
            "wal: ",
            "walpb: ",
            "read wal",
            "is out of range [",
        ],
    ),
    (Sign::DamagedDatabase, DAMAGE),
];
/// The panic of a leader whose follower has committed more than the leader's whole log.
const LEADER_LACKS_LOG: &str = "need non-empty snapshot";

/// How Go, its flags and our node begin their last words, outside of any log format.
const LAST_WORDS: [&str; 6] =
    ["panic: ", "fatal error: ", "flag provided", "invalid value", "invalid boolean", "error: "];
/// The same of Rust, systemd and docker, anywhere in the line.
const FAILED_LAUNCH: [&str; 3] = ["panicked at", "Failed at step", "Error response"];
/// etcd exits after these, although it logs them at a lower level.
const WRONG_FLAGS: [&str; 2] = ["failed to verify flags", "error verifying flags"];
/// What etcd logs first.
const STARTS: [&str; 4] = [
    "Running: ",
    "etcd Version: ",
    "recognized and used environment variable",
    "starting an etcd server",
];

impl Sign {
    pub fn of(line: &str) -> Option<Self> {
        // The name of a segment before an error of the system is not etcd's prefix `wal: `.
        let line = line.to_lowercase().replace(".wal: ", ": ");
        SIGNS
            .iter()
            .find(|(_, texts)| texts.iter().any(|text| line.contains(text)))
            .map(|(sign, _)| *sign)
    }
}

/// The user's own command for logs may print a prefix, such as that of syslog.
fn without_prefix(line: &str) -> &str {
    match line.split_once("]: ") {
        Some((prefix, rest))
            if prefix.ends_with(|last: char| last.is_ascii_digit())
                && LogLine::parse(line).is_none() =>
        {
            rest
        }
        _ => line.find("{\"level\"").map_or(line, |start| &line[start..]),
    }
}

/// Whether the process ends after this line.
pub fn is_fatal(line: &str) -> bool {
    let line = without_prefix(line);
    match LogLine::parse(line) {
        Some(LogLine { level, message, .. }) => {
            level == "fatal"
                || level == "panic"
                || WRONG_FLAGS.iter().any(|text| message.contains(text))
        }
        None => {
            LAST_WORDS.iter().any(|text| line.starts_with(text))
                || FAILED_LAUNCH.iter().chain(&WRONG_FLAGS).any(|text| line.contains(text))
        }
    }
}

pub fn is_error(line: &str) -> bool {
    match LogLine::parse(without_prefix(line)) {
        Some(parsed) => parsed.level == "error",
        None => line.contains("Failed to "),
    }
}

/// Whether these lines, which follow a fatal one, show another run.
fn has_started_again(later: &[String]) -> bool {
    later.iter().map(|line| without_prefix(line)).any(|line| match LogLine::parse(line) {
        Some(LogLine { message, .. }) => STARTS.iter().any(|text| message.contains(text)),
        // These are systemd's. With --log-level=warn, etcd itself may log no start.
        None => line.starts_with("Starting ") || line.starts_with("Started "),
    })
}

/// Other threads may log while the process ends, but not a second later.
fn has_logged_later(before: &[String], later: &[String]) -> bool {
    let last_time = |lines: &[String]| {
        lines.iter().rev().find_map(|line| {
            LogLine::parse(without_prefix(line))?
                .time
                .get(..23)?
                .parse::<jiff::civil::DateTime>()
                .ok()
        })
    };
    last_time(before)
        .zip(last_time(later))
        .is_some_and(|(before, later)| later.duration_since(before).as_secs() >= 1)
}

impl Exit {
    /// Service managers and stack traces follow the line that matters.
    pub fn of(log: &[String]) -> Option<Self> {
        let served = log.iter().rposition(|line| line.contains("ready to serve client requests"));
        let log = &log[served.map_or(0, |at| at + 1)..];
        let Some(at) = log.iter().rposition(|line| is_fatal(line)) else {
            return Some(Self {
                line: shortened(log.iter().rfind(|line| is_error(line))?),
                ..Self::default()
            });
        };
        let (before, later) = log.split_at(at + 1);
        // Go repeats a panic of the logger without its cause.
        let message = without_prefix(&log[at]).strip_prefix("panic: ");
        let is_origin = |line: &&String| {
            LogLine::parse(without_prefix(line)).is_some_and(|parsed| {
                parsed.level == "panic"
                    && message.is_some_and(|text| text.starts_with(&parsed.message))
            })
        };
        let line = before.iter().rfind(is_origin).unwrap_or(&log[at]);
        let sign = Sign::of(line);
        let kind = match sign {
            Some(Sign::DiskFull) => ExitKind::NoSpace,
            Some(Sign::AlreadyBootstrapped) => ExitKind::LostData,
            Some(Sign::LogTooShort) if line.contains(LEADER_LACKS_LOG) => ExitKind::LostData,
            Some(
                Sign::LogTooShort | Sign::DamagedLog | Sign::DamagedDatabase | Sign::Inconsistent,
            ) => ExitKind::DamagedData,
            _ => ExitKind::Fatal,
        };
        let is_of_earlier_run = has_started_again(later) || has_logged_later(before, later);
        Some(Self { kind, sign, line: shortened(line), is_of_earlier_run })
    }
}

fn shortened(line: &str) -> String {
    text::fit(&text::printable(&readable(line)), 400).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_damage_is_taken_for_damage() {
        let kind = |log: &[&str]| {
            Exit::of(&Vec::from_iter(log.iter().map(ToString::to_string))).map(|exit| exit.kind)
        };
        let panic = |error| {
            format!(r#"{{"level":"panic","msg":"failed to open database","error":"{error}"}}"#)
        };
        let repeated = "panic: failed to open database";
        assert_eq!(kind(&[&panic("invalid database"), repeated]), Some(ExitKind::DamagedData));
        assert_eq!(
            kind(&[&panic("invalid database"), &panic("permission denied"), repeated]),
            Some(ExitKind::Fatal)
        );
        assert_eq!(
            kind(&["1 C | etcdserver: open 0.wal: permission denied"]),
            Some(ExitKind::Fatal)
        );
        assert_eq!(
            kind(&[&panic("cannot write to 1.wal: stale file handle")]),
            Some(ExitKind::Fatal)
        );
        assert_eq!(kind(&["1 C | wal: input/output error"]), Some(ExitKind::Fatal));
        assert_eq!(kind(&["1 C | wal: no space left on device"]), Some(ExitKind::NoSpace));
        assert_eq!(kind(&["panic: need non-empty snapshot"]), Some(ExitKind::LostData));
        assert_eq!(kind(&[repeated, "ready to serve client requests"]), None);
    }
}
