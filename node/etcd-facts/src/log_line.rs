//! Reads one line of a member's log: zap's JSON and console formats, the capnslog of etcd 3.4, and `tracing`.
//!
//! Invariant: a level is taken only from its place in the line, never from the text of a message.

use std::borrow::Cow;

use serde_json::{Map, Value};

/// Fields that are shown separately, or not at all.
const KNOWN: [&str; 10] = [
    "level",
    "ts",
    "timestamp",
    "msg",
    "message",
    "caller",
    "fields",
    "target",
    "logger",
    "stacktrace",
];

/// The parts of a log line.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LogLine {
    /// The time as written by the node, in RFC 3339.
    pub time: String,
    /// In lower case: `info`, `warn`, `error`, ….
    pub level: String,
    /// The message.
    pub message: String,
    /// Names and values of the other fields.
    pub fields: Vec<(String, String)>,
}

impl LogLine {
    /// `None` for a line without a known format, such as one of a stack trace.
    pub fn parse(line: &str) -> Option<Self> {
        Self::of_json(line).or_else(|| Self::of_console(line)).or_else(|| Self::of_capnslog(line))
    }

    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Time, level, perhaps a logger, caller, message and perhaps fields, separated by tabs.
    fn of_console(line: &str) -> Option<Self> {
        let mut columns: Vec<&str> = line.split('\t').collect();
        let fields = columns
            .pop_if(|last| last.starts_with('{'))
            .and_then(Self::of_json)
            .unwrap_or_default()
            .fields;
        match columns[..] {
            [
                time,
                level @ ("debug" | "info" | "warn" | "error" | "panic" | "fatal"),
                ..,
                message,
            ] => Some(Self {
                time: time.into(),
                level: level.into(),
                message: message.into(),
                fields,
            }),
            _ => None,
        }
    }

    /// `2026-01-02 15:04:05.123456 C | etcdmain: message`
    fn of_capnslog(line: &str) -> Option<Self> {
        let (head, message) = line.split_once(" | ")?;
        let (time, letter) = head.rsplit_once(' ')?;
        let level = match letter {
            "C" => "fatal",
            "E" => "error",
            "W" => "warn",
            "N" | "I" => "info",
            "D" | "T" => "debug",
            _ => return None,
        };
        Some(Self {
            time: time.replace(' ', "T"),
            level: level.into(),
            message: message.into(),
            fields: Vec::new(),
        })
    }

    fn of_json(line: &str) -> Option<Self> {
        let all: Map<String, Value> = serde_json::from_str(line).ok()?;
        let text = |names: &[&str]| {
            names.iter().find_map(|name| all.get(*name)?.as_str()).unwrap_or_default().to_owned()
        };
        let nested = all.get("fields").and_then(Value::as_object);
        let message = nested.and_then(|fields| fields.get("message")?.as_str());
        let own = all.iter().filter(|(name, _)| !KNOWN.contains(&name.as_str()));
        let inner = nested.into_iter().flatten().filter(|(name, _)| name.as_str() != "message");
        let value = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Some(Self {
            time: text(&["ts", "timestamp"]),
            level: text(&["level"]).to_lowercase(),
            message: message.map_or_else(|| text(&["msg", "message"]), str::to_owned),
            fields: own.chain(inner).map(|(name, it)| (name.clone(), value(it))).collect(),
        })
    }
}

/// A line as the member has written it: without the prefix of a container runtime, and taken out of its entry
/// of `journalctl -o json`. The colours of a start script are dropped.
pub fn bare(line: &str) -> Cow<'_, str> {
    let line = unwrapped(line);
    if line.contains('\x1b') { without_colours(&line).into() } else { line }
}

fn without_colours(line: &str) -> String {
    let mut pieces = line.split("\x1b[");
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').strip_prefix('m') {
            Some(text) => plain.push_str(text),
            None => plain.extend(["\x1b[", piece]),
        }
    }
    plain
}

fn unwrapped(line: &str) -> Cow<'_, str> {
    if let [_, "stderr" | "stdout", "F" | "P", rest] = line.splitn(4, ' ').collect::<Vec<_>>()[..] {
        return rest.into();
    }
    of_journal(line).map_or(line.into(), Cow::Owned)
}

fn of_journal(line: &str) -> Option<String> {
    let entry: Value = serde_json::from_str(line).ok()?;
    let micros = entry["__REALTIME_TIMESTAMP"].as_str()?.parse().ok()?;
    let message = match &entry["MESSAGE"] {
        Value::String(text) => text.clone(),
        // Text with a control character is a list of bytes.
        other => String::from_utf8_lossy(
            &serde_json::from_value::<Vec<u8>>(other.clone()).unwrap_or_default(),
        )
        .into_owned(),
    };
    let message = message.trim_end().replace('\n', " ");
    // Under systemd, etcd 3.4 sends level and package as fields of the journal.
    let Some(package) = entry["PACKAGE"].as_str().filter(|_| LogLine::parse(&message).is_none())
    else {
        return Some(message);
    };
    let letter = "CCCEWNID".chars().nth(entry["PRIORITY"].as_str()?.parse().ok()?)?;
    let time = jiff::Timestamp::from_microsecond(micros).ok()?.strftime("%Y-%m-%d %H:%M:%S%.6fZ");
    Some(format!("{time} {letter} | {package}: {message}"))
}

/// A log line as text: `15:04:05.123 info message name=value`. Other lines are unchanged.
pub fn readable(line: &str) -> String {
    let Some(LogLine { time, level, message, fields }) = LogLine::parse(line) else {
        return line.to_owned();
    };
    let clock = time.split_once('T').map_or(time.as_str(), |(_, clock)| clock);
    let clock = clock.trim_end_matches('Z').chars().take(12);
    let mut text = format!("{} {level} {message}", clock.collect::<String>());
    for (name, value) in fields {
        text.push_str(&format!(" {name}={value}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_are_dropped_and_other_escapes_stay_visible() {
        assert_eq!(bare("\x1b[38;5;6metcd\x1b[0m starts \x1b[2J"), "etcd starts \x1b[2J");
    }

    #[test]
    fn lines_of_both_formats_are_readable() {
        let zap = r#"{"level":"warn","ts":"2026-01-02T15:04:05.123456Z","caller":"a.go:1","msg":"slow fsync","took":"1s"}"#;
        assert_eq!(readable(zap), "15:04:05.123 warn slow fsync took=1s");
        let tracing = r#"{"timestamp":"2026-01-02T15:04:05Z","level":"INFO","fields":{"message":"ready","n":3}}"#;
        assert_eq!(readable(tracing), "15:04:05 info ready n=3");
        assert_eq!(readable("panic: no"), "panic: no");
    }
}
