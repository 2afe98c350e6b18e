//! Reads one line of a member's log: zap's JSON and console formats, the capnslog of etcd 3.4, and `tracing`.
//!
//! Invariant: a level is taken only from its place in the line, never from the text of a message.

use std::borrow::Cow;

use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

/// The directories in zap's `caller`, and the packages of capnslog, that an etcd server logs from.
const SERVER_PACKAGES: [&str; 19] = [
    "rafthttp",
    "etcdserver",
    "traceutil",
    "v3rpc",
    "txn",
    "mvcc",
    "wal",
    "raft",
    "embed",
    "etcdmain",
    "backend",
    "membership",
    "osutil",
    "pkg",
    "apply",
    "read",
    "etcdhttp",
    "v3compactor",
    "compactor",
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
    /// The place in the source that has logged it, such as `wal/wal.go:802`; empty if the format has none.
    pub caller: String,
    /// Names and values of the other fields.
    pub fields: Vec<(String, String)>,
}

impl LogLine {
    /// `None` for a line without a known format, such as one of a stack trace.
    pub fn parse(line: &str) -> Option<Self> {
        Self::of_json(line)
            .or_else(|| Self::of_console(line))
            .or_else(|| Self::of_capnslog(line))
            .or_else(|| Self::of_raft(line))
    }

    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// The package that capnslog writes before a message, such as `pkg/osutil`.
    pub fn package(&self) -> Option<&str> {
        let is_of_name =
            |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || *byte == b'/';
        let (package, rest) =
            self.message.split_at(self.message.bytes().take_while(is_of_name).count());
        (self.caller.is_empty() && rest.starts_with(": ")).then_some(package)
    }

    /// The message without that package.
    pub fn text(&self) -> &str {
        &self.message[self.package().map_or(0, |package| package.len() + ": ".len())..]
    }

    /// Whether an etcd server or our node has written it. Other programs use the same loggers.
    pub fn is_of_server(&self) -> bool {
        let place = self.package().unwrap_or(&self.caller);
        let (directory, file) = place.split_once('/').unwrap_or((place, ""));
        // From 3.6 on raft is a module, whose directory has the same form as that of etcd's client.
        let is_of_raft = directory.starts_with("v3@")
            && ["raft.go", "node.go", "log.go"].iter().any(|name| file.starts_with(name));
        SERVER_PACKAGES.contains(&directory) || is_of_raft || file.contains(".rs:")
    }

    /// The id of the member that has written it, if the line has it.
    pub fn own_id(&self) -> Option<u64> {
        let in_text = || {
            let openings = ["raft.node: ", "starting member ", "restarting member "];
            let text = self.text();
            openings.iter().find_map(|opening| text.strip_prefix(opening))?.split(' ').next()
        };
        let id = self.field("local-member-id").or_else(in_text)?;
        u64::from_str_radix(id, 16).ok().filter(|id| *id != 0)
    }

    /// The name of that member, which it logs when it starts.
    pub fn own_name(&self) -> Option<&str> {
        match self.text() {
            "starting an etcd server" | "closing etcd server" => self.field("name"),
            text => text.strip_prefix("name = "),
        }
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
                ref middle @ ..,
                message,
            ] => Some(Self {
                time: time.into(),
                level: level.into(),
                message: message.into(),
                caller: middle.last().copied().unwrap_or_default().into(),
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
            ..Self::default()
        })
    }

    /// `raft2026/01/02 15:04:05 INFO: message`, which raft writes beside capnslog.
    fn of_raft(line: &str) -> Option<Self> {
        let (time, message) = line.strip_prefix("raft")?.split_once(" INFO: ")?;
        Some(Self {
            time: time.replace('/', "-").replace(' ', "T"),
            level: "info".into(),
            message: message.into(),
            ..Self::default()
        })
    }

    fn of_json(line: &str) -> Option<Self> {
        if !line.trim_start().starts_with('{') {
            return None;
        }
        let mut json = serde_json::Deserializer::from_str(line);
        let parsed = json.deserialize_map(JsonLine).ok()?;
        json.end().ok().map(|()| parsed)
    }
}

/// Reads the fields straight into a [`LogLine`]. A map in between would double the time for a large log.
struct JsonLine;

#[derive(Deserialize)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'a> Visitor<'a> for JsonLine {
    type Value = LogLine;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a log line")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<LogLine, M::Error> {
        let text =
            |value: Value| if let Value::String(text) = value { text } else { String::new() };
        let shown =
            |value: Value| if let Value::String(text) = value { text } else { value.to_string() };
        let mut line = LogLine::default();
        let mut nested = serde_json::Map::new();
        while let Some(FieldName(name)) = map.next_key()? {
            match &*name {
                "level" => line.level = text(map.next_value()?).to_lowercase(),
                "ts" => line.time = text(map.next_value()?),
                "timestamp" if line.time.is_empty() => line.time = text(map.next_value()?),
                "msg" => line.message = text(map.next_value()?),
                "message" if line.message.is_empty() => line.message = text(map.next_value()?),
                "caller" => line.caller = text(map.next_value()?),
                "fields" => {
                    if let Value::Object(fields) = map.next_value()? {
                        nested = fields;
                    }
                }
                "timestamp" | "message" | "target" | "logger" | "stacktrace" => {
                    map.next_value::<IgnoredAny>()?;
                }
                _ => line.fields.push((name.into_owned(), shown(map.next_value()?))),
            }
        }
        line.fields.sort_by(|left, right| left.0.cmp(&right.0));
        if let Some(Value::String(message)) = nested.remove("message") {
            line.message = message;
        }
        line.fields.extend(nested.into_iter().map(|(name, value)| (name, shown(value))));
        Ok(line)
    }
}

/// A line as the member has written it: without the prefix of a container runtime, and taken out of its entry
/// of `journalctl -o json`. The colours of a start script are dropped.
pub fn bare(line: &str) -> Cow<'_, str> {
    let line = unwrapped(line);
    if line.contains('\x1b') { without_colours(&line).into() } else { line }
}

pub(crate) fn without_colours(line: &str) -> String {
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
    of_journal(line).map_or(line.into(), |(_, text)| text.into())
}

/// The fields of `journalctl -o json` that are of use. One that an entry has twice is a list.
#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
struct JournalEntry {
    #[serde(rename = "__REALTIME_TIMESTAMP")]
    micros: String,
    #[serde(default)]
    message: Value,
    #[serde(default)]
    package: Value,
    #[serde(default)]
    priority: Value,
}

/// When the journal has received the line, and the line.
pub(crate) fn of_journal(line: &str) -> Option<(u64, String)> {
    if !line.contains("__REALTIME_TIMESTAMP") {
        return None;
    }
    let entry: JournalEntry = serde_json::from_str(line).ok()?;
    let micros: i64 = entry.micros.parse().ok()?;
    let unix_ms = u64::try_from(micros / 1_000).ok()?;
    let message = match entry.message {
        Value::String(text) => text,
        // Text with a control character is a list of bytes.
        other => {
            String::from_utf8_lossy(&serde_json::from_value::<Vec<u8>>(other).unwrap_or_default())
                .into_owned()
        }
    };
    let message = message.trim_end().replace('\n', " ");
    let time = jiff::Timestamp::from_microsecond(micros).ok()?.strftime("%Y-%m-%d %H:%M:%S%.6fZ");
    // Raft's lines of etcd 3.4 have the local time without a zone.
    if let Some(line) = LogLine::of_raft(&message) {
        return Some((unix_ms, format!("{time} I | raft: {}", line.message)));
    }
    // Under systemd, etcd 3.4 sends level and package as fields of the journal.
    let Some(package) = entry.package.as_str().filter(|_| LogLine::parse(&message).is_none())
    else {
        return Some((unix_ms, message));
    };
    let letter = "CCCEWNID".chars().nth(entry.priority.as_str()?.parse().ok()?)?;
    Some((unix_ms, format!("{time} {letter} | {package}: {message}")))
}

/// A log line as text: `15:04:05.123 info message name=value`. Other lines are unchanged.
pub fn readable(line: &str) -> String {
    let Some(LogLine { time, level, message, fields, .. }) = LogLine::parse(line) else {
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
