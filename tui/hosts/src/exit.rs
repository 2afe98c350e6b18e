//! Why a member has exited, from the end of its log. etcd has one exit code for all causes. Pure.
//!
//! Invariant: only lines count that were written after the member last served.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    pub kind: ExitKind,
    /// The line of the log, shortened.
    pub line: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitKind {
    NoSpace,
    DamagedData,
    /// It has started without the data that its cluster knows it to have had.
    LostData,
    /// Another error has ended it, such as a wrong setting.
    Fatal,
    /// The line is an error, which need not have ended it.
    Unclear,
}

const FATAL: [&str; 10] = [
    "\"fatal\"",
    "\"panic\"",
    "panic: ",
    "fatal error: ",
    " C | ",
    "flag provided",
    "Failed at step",
    "Error response",
    "failed to verify flags",
    "error verifying flags",
];
const ERRORS: [&str; 2] = ["\"level\":\"error\"", "Failed to "];
/// What etcd, bbolt, raft and our node say about files that they cannot use, in lower case.
const DAMAGE: [&str; 22] = [
    "is corrupt at offset",
    "invalid database",
    "checksum error",
    "file size too small",
    "invalid freelist",
    "freepages: ",
    "invalid page type",
    "page expected to be",
    "already freed",
    "fatal error: fault",
    "crc mismatch",
    "wal: ",
    "walpb: ",
    "proto: ",
    "read wal",
    "snapshot file doesn't exist",
    "failed to find database snapshot file",
    "backend from snapshot",
    "of the backend is missing",
    "is out of range [",
    "data inconsistency",
    "unexpected eof",
];
/// The second is the panic of a leader whose follower has committed more than the leader's whole log.
const LOSS: [&str; 2] = ["has already been bootstrapped", "need non-empty snapshot"];

impl Exit {
    /// Service managers and stack traces follow the line that matters.
    pub fn of(log: &[String]) -> Option<Self> {
        let last_with = |signs: &[&str]| {
            let mut last_run = log
                .iter()
                .rev()
                .take_while(|line| !line.contains("ready to serve client requests"));
            last_run.find(|line| signs.iter().any(|sign| line.contains(sign)))
        };
        // Go repeats a panic of the logger without its cause.
        let logged = last_with(&FATAL).map(|last| {
            let message = last.trim_start_matches("panic: ");
            let is_origin = |line: &&String| line.contains("\"panic\"") && line.contains(message);
            log.iter().rfind(is_origin).unwrap_or(last)
        });
        let (line, kind) = match logged {
            Some(line) => (line, kind_of(&line.to_lowercase())),
            None => (last_with(&ERRORS)?, ExitKind::Unclear),
        };
        let readable = text::printable(&protocol::log_line::readable(line));
        let readable = readable.split(" stacktrace=").next().unwrap_or_default();
        Some(Self { kind, line: text::fit(readable, 400).trim_end().to_owned() })
    }
}

fn kind_of(line: &str) -> ExitKind {
    let has_any = |signs: &[&str]| signs.iter().any(|sign| line.contains(sign));
    if has_any(&["no space left", "disk quota exceeded"]) {
        ExitKind::NoSpace
    } else if has_any(&LOSS) {
        ExitKind::LostData
    } else if has_any(&DAMAGE)
        && !has_any(&["permission denied", "read-only file", "already locked"])
    {
        ExitKind::DamagedData
    } else {
        ExitKind::Fatal
    }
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
        assert_eq!(kind(&["1 C | wal: no space left on device"]), Some(ExitKind::NoSpace));
        assert_eq!(kind(&["panic: need non-empty snapshot"]), Some(ExitKind::LostData));
        assert_eq!(kind(&[repeated, "ready to serve client requests"]), None);
    }
}
