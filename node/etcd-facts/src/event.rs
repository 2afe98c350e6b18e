//! What a line of a member's log says about speed and stability, in etcd 3.4 to 3.7 and in our own node.
//!
//! Invariant: an event holds what was logged, and no conclusion. etcd blames a late heartbeat on the disk,
//! and logs a request as slow that has only waited.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::log_line::LogLine;
use crate::stamp::Stamp;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// When it was logged, which is the end of what took time.
    pub unix_ms: u64,
    pub kind: EventKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// The process has started. It logs this once.
    Started,
    /// It shuts down on a signal.
    Stopping,
    /// It shuts down for any reason. Under k3s it logs no signal before.
    Closing,
    /// It ends with this message.
    Fatal {
        message: String,
    },
    /// One sync of the write-ahead log. Only those above 1 s are logged.
    SlowSync {
        took: Duration,
    },
    SlowRequest(SlowRequest),
    RequestStats(RequestStats),
    /// A linearizable read has waited in vain for the leader to confirm it.
    LateReadIndex,
    /// The leader logs this for each follower, whatever has held it up.
    LateHeartbeat {
        exceeded: Duration,
    },
    /// This member has learned who leads, which it also does after its start. `previous` is set if it
    /// was not without a leader in between.
    LeaderElected {
        term: u64,
        leader: u64,
        previous: Option<u64>,
    },
    LeaderLost {
        term: u64,
        leader: u64,
    },
    /// It stands for election, which a voter without a leader repeats after each election timeout.
    Campaign,
    /// The leader was asked to hand over. Both ends log it, the old leader twice.
    LeaderTransfer {
        to: u64,
    },
    DefragmentationBegun,
    /// The default logger of 3.4 does not say how long it took.
    DefragmentationFinished {
        took: Option<Duration>,
    },
    CompactionFinished {
        took: Duration,
    },
    /// A connection to this peer has failed.
    PeerInactive {
        peer: u64,
    },
    /// The probes of this peer fail. That is logged every 5 s (`rafthttp/probing_status.go`).
    PeerUnreachable {
        peer: u64,
    },
    TooManyOpenFiles,
    /// The NOSPACE alarm was raised.
    NoSpace,
    /// A write was refused under that alarm.
    RefusedForSpace,
}

/// A request above `--warning-apply-duration`. The time of a read includes its wait for the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowRequest {
    pub took: Duration,
    /// As etcd names it: `range`, `put`, `txn`, `delete_range`, `lease_grant`, …; empty if it is not logged.
    pub operation: String,
    /// The first one of the request, with etcd's escapes.
    pub key: Option<String>,
    pub range_end: Option<String>,
    pub response_bytes: Option<u64>,
    /// The keys in the response.
    pub response_count: Option<u64>,
}

/// A call above 300 ms; at the level `debug`, any call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestStats {
    pub took: Duration,
    /// Address and port. For a call through the JSON gateway it is the member itself. Our node leaves it empty.
    pub remote: String,
    /// Such as `/etcdserverpb.KV/Range`.
    pub method: String,
    pub request_bytes: Option<u64>,
    pub response_bytes: Option<u64>,
    /// The first one of the request, with etcd's escapes.
    pub key: Option<String>,
    pub range_end: Option<String>,
}

/// systemd writes this into the journal of the unit.
pub const KILLED_FOR_MEMORY: &str = "A process of this unit has been killed by the OOM killer.";

/// Each line of an event has one of these, so most others need not be parsed.
const MARKS: [&str; 23] = [
    "took",
    "request stats",
    "leader",
    "sync",
    "heartbeat on time",
    "read index response",
    "defragment",
    "became inactive",
    "oo many open files",
    "NOSPACE",
    "no space",
    "new election",
    "prober detected",
    "health check for peer",
    "closing etcd server",
    "signal",
    "starting an etcd server",
    "etcd Version: ",
    "\"fatal\"",
    "\"panic\"",
    "\tfatal\t",
    "\tpanic\t",
    " C | ",
];

impl Event {
    /// `line` is as [`bare`](crate::log_line::bare) returns it. A time without a zone, which the default
    /// logger of 3.4 writes, is read as UTC.
    pub fn of(line: &str) -> Option<Self> {
        if !MARKS.iter().any(|mark| line.contains(mark)) {
            return None;
        }
        let line = LogLine::parse(line)?;
        Some(Self { kind: EventKind::of(&line)?, unix_ms: Stamp::at_start(&line.time)?.unix_ms })
    }
}

fn is_out_of_files(text: &str) -> bool {
    text.contains("too many open files") || text.contains("Too many open files")
}

/// What systemd says about the member's unit. If that is unknown, only the usual names count, because jobs
/// such as `etcd-backup` write into the same syslog.
fn about_unit<'a>(text: &'a str, own_unit: Option<&str>) -> Option<&'a str> {
    if let Some(unit) = own_unit {
        return text.strip_prefix(unit)?.strip_prefix(": ");
    }
    if !text.starts_with("etcd") && !text.starts_with("k3s") {
        return None;
    }
    let (unit, said) = text.split_once(".service: ")?;
    (["etcd", "k3s"].contains(&unit) || unit.starts_with("etcd@")).then_some(said)
}

impl EventKind {
    /// The end of the process, if Go's runtime or systemd reports it in a line that is not in etcd's format.
    /// `own_unit` is the full name of the member's unit, such as `etcd.service`.
    pub fn of_foreign_line(text: &str, own_unit: Option<&str>) -> Option<Self> {
        let is_crash = text.starts_with("panic: ") || text.starts_with("fatal error: ");
        match about_unit(text, own_unit) {
            Some("Deactivated successfully." | "Succeeded.") => Some(Self::Closing),
            said if is_crash || said == Some(KILLED_FOR_MEMORY) => {
                Some(Self::Fatal { message: text.to_owned() })
            }
            _ => None,
        }
    }

    /// Whether the process has ended for lack of file descriptors.
    pub fn is_exit_for_files(&self) -> bool {
        matches!(self, Self::Fatal { message } if is_out_of_files(message))
    }

    pub fn of(line: &LogLine) -> Option<Self> {
        let lacks_files =
            || is_out_of_files(&line.message) || line.field("error").is_some_and(is_out_of_files);
        match Self::of_fields(line).or_else(|| Self::of_text(line.text())) {
            Some(Self::PeerUnreachable { .. }) if lacks_files() => {
                return Some(Self::TooManyOpenFiles);
            }
            Some(kind) => return Some(kind),
            None => {}
        }
        // These quote a request, whose text is the client's.
        if line.text().starts_with("failed to apply request") || line.text().starts_with("trace") {
            return None;
        }
        if line.level == "fatal" || line.level == "panic" {
            let cause = line.field("error").map(|error| format!(": {error}")).unwrap_or_default();
            return Some(Self::Fatal { message: format!("{}{cause}", line.text()) });
        }
        lacks_files().then_some(Self::TooManyOpenFiles)
    }

    /// zap's messages are constant.
    fn of_fields(line: &LogLine) -> Option<Self> {
        let time = |name: &str| duration(line.field(name)?);
        let member = |name: &str| id(line.field(name)?);
        Some(match line.message.as_str() {
            "apply request took too long" => Self::SlowRequest(SlowRequest::new(
                time("took")?,
                line.field("prefix").unwrap_or_default(),
                line.field("request").unwrap_or_default(),
                line.field("response").unwrap_or_default(),
            )),
            "request stats" => Self::RequestStats(RequestStats::of(line)?),
            "slow fdatasync" => Self::SlowSync { took: time("took")? },
            "starting an etcd server" => Self::Started,
            "received signal; shutting down" => Self::Stopping,
            "closing etcd server" => Self::Closing,
            "prober detected unhealthy status" => {
                Self::PeerUnreachable { peer: member("remote-peer-id")? }
            }
            "failed to apply request" if line.field("error") == Some("etcdserver: no space") => {
                Self::RefusedForSpace
            }
            "leadership transfer starting" => {
                Self::LeaderTransfer { to: member("transferee-member-id")? }
            }
            "transferring leadership" => Self::LeaderTransfer { to: member("to")? },
            "defragmenting" => Self::DefragmentationBegun,
            "finished defragmenting directory" | "defragmented" => {
                Self::DefragmentationFinished { took: time("took") }
            }
            "finished scheduled compaction" => Self::CompactionFinished { took: time("took")? },
            "peer became inactive (message send to peer failed)" => {
                Self::PeerInactive { peer: member("peer-id")? }
            }
            "alarm raised" if line.field("alarm") == Some("NOSPACE") => Self::NoSpace,
            message if message.starts_with("leader failed to send out heartbeat on time") => {
                Self::LateHeartbeat { exceeded: time("exceeded-duration")? }
            }
            _ => return None,
        })
    }

    /// capnslog and raft have their values in the text.
    fn of_text(text: &str) -> Option<Self> {
        let (first, rest) = text.split_once(' ')?;
        let time = |before: &str, after: &str| duration(between(text, before, after)?);
        Some(match first {
            "raft.node:" => return Self::of_leader(rest),
            "request" | "read-only" => Self::SlowRequest(SlowRequest::of_text(text)?),
            "sync" => Self::SlowSync { took: time("sync duration of ", ",")? },
            "etcd" if rest.starts_with("Version: ") => Self::Started,
            "received" if rest.ends_with(" signal, shutting down...") => Self::Stopping,
            "waiting" if rest.starts_with("for ReadIndex response took") => Self::LateReadIndex,
            "timed" if rest.starts_with("out waiting for read index") => Self::LateReadIndex,
            "failed" if rest.starts_with("to send out heartbeat on time") => {
                Self::LateHeartbeat { exceeded: time(" timeout for ", ",")? }
            }
            "starting" if rest.starts_with("to defragment the storage") => {
                Self::DefragmentationBegun
            }
            "finished" if rest == "defragmenting the storage backend" => {
                Self::DefragmentationFinished { took: None }
            }
            "finished" if rest.starts_with("scheduled compaction at ") => {
                Self::CompactionFinished { took: time("(took ", ")")? }
            }
            "peer" => Self::PeerInactive { peer: id(rest.split_once(" became inactive")?.0)? },
            "health" => Self::PeerUnreachable {
                peer: id(between(text, "health check for peer ", " could not connect")?)?,
            },
            _ if rest.starts_with("is starting a new election at term ") => Self::Campaign,
            "alarm" if rest.starts_with("NOSPACE raised") => Self::NoSpace,
            _ => return Self::of_transfer(id(first)?, rest),
        })
    }

    /// `8e9e05c52164694d lost leader 91bc3c398fb3c146 at term 7`
    fn of_leader(text: &str) -> Option<Self> {
        let (change, term) = text.split_once(" at term ")?;
        let term = term.parse().ok()?;
        Some(match Vec::from_iter(change.split(' '))[1..] {
            ["elected", "leader", leader] => {
                Self::LeaderElected { term, leader: id(leader)?, previous: None }
            }
            ["changed", "leader", "from", previous, "to", leader] => {
                Self::LeaderElected { term, leader: id(leader)?, previous: id(previous) }
            }
            ["lost", "leader", leader] => Self::LeaderLost { term, leader: id(leader)? },
            _ => return None,
        })
    }

    /// `text` follows the id of the member that logs it.
    fn of_transfer(own: u64, text: &str) -> Option<Self> {
        if text.contains("] received MsgTimeoutNow from ") {
            return Some(Self::LeaderTransfer { to: own });
        }
        let (_, to) = text.split_once("] starts to transfer leadership to ")?;
        Some(Self::LeaderTransfer { to: id(to)? })
    }
}

impl SlowRequest {
    fn new(took: Duration, prefix: &str, request: &str, response: &str) -> Self {
        let operation = match prefix.strip_prefix("read-only ") {
            Some(operation) => operation.trim_end(),
            None => operation_of(request).unwrap_or_default(),
        };
        let number =
            |name: &str| response.rsplit_once(name)?.1.split([' ', '>']).next()?.parse().ok();
        Self {
            took,
            operation: operation.to_owned(),
            key: quoted(request, "key:\""),
            range_end: quoted(request, "range_end:\""),
            response_bytes: number("size:"),
            response_count: number("range_response_count:"),
        }
    }

    /// `read-only range request "key:\"a\" " with result "size:5" took too long (1.2s) to execute`
    fn of_text(text: &str) -> Option<Self> {
        let (text, took) = text.strip_suffix(") to execute")?.rsplit_once("\" took too long (")?;
        let (text, response) = text.rsplit_once("\" with result \"")?;
        let (prefix, request) = text.split_once("request \"")?;
        let request = request.split("\\\\").map(|piece| piece.replace("\\\"", "\""));
        Some(Self::new(duration(took)?, prefix, &Vec::from_iter(request).join("\\"), response))
    }
}

impl RequestStats {
    fn of(line: &LogLine) -> Option<Self> {
        let content = line.field("request content").unwrap_or_default();
        Some(Self {
            // The second names are those of our node.
            took: duration(line.field("time spent").or(line.field("time-spent"))?)?,
            remote: line.field("remote").unwrap_or_default().to_owned(),
            method: line.field("response type").or(line.field("request"))?.to_owned(),
            // They are -1 for methods that have no keys.
            request_bytes: line.field("request size").and_then(|size| size.parse().ok()),
            response_bytes: line.field("response size").and_then(|size| size.parse().ok()),
            key: quoted(content, "key:\""),
            range_end: quoted(content, "range_end:\""),
        })
    }
}

/// The field after the header, in `header:<ID:7 > put:<…>`.
fn operation_of(request: &str) -> Option<&str> {
    let (_, after) = request.strip_prefix("header:")?.split_once(['>', '}'])?;
    Some(after.split_once(':')?.0.trim_start())
}

/// The string after `opening`, in the text format of protobuf.
fn quoted(text: &str, opening: &str) -> Option<String> {
    let (_, rest) = text.split_once(opening)?;
    let mut is_escaped = false;
    let end = rest.bytes().position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    })?;
    Some(rest[..end].to_owned())
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

fn duration(text: &str) -> Option<Duration> {
    text::parse::go_duration(text).ok()
}

fn id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(line: &str) -> Option<EventKind> {
        Event::of(line).map(|event| event.kind)
    }

    #[test]
    fn a_large_read_is_the_same_event_in_both_loggers() {
        let zap = r#"{"level":"warn","ts":"2027-01-03T07:42:59.017Z","caller":"etcdserver/util.go:167","msg":"apply request took too long","took":"897ms","expected-duration":"100ms","prefix":"read-only range ","request":"key:\"/a\\\"b/\" range_end:\"/a0\" sort_order:DESCEND ","response":"range_response_count:60000 size:26340009"}"#;
        let capnslog = r#"2027-01-03 07:42:59.017732 W | etcdserver: read-only range request "key:\"/a\\\"b/\" range_end:\"/a0\" sort_order:DESCEND " with result "range_response_count:60000 size:26340009" took too long (897ms) to execute"#;
        let kind = EventKind::SlowRequest(SlowRequest {
            took: Duration::from_millis(897),
            operation: "range".into(),
            key: Some(r#"/a\"b/"#.into()),
            range_end: Some("/a0".into()),
            response_bytes: Some(26_340_009),
            response_count: Some(60_000),
        });
        let event = Some(Event { unix_ms: 1_798_962_179_017, kind });
        assert_eq!([Event::of(zap), Event::of(capnslog)], [event.clone(), event]);
    }

    #[test]
    fn a_write_is_named_by_the_field_after_its_header() {
        let line = r#"2027-01-03 07:38:06.851899 W | etcdserver: request "header:<ID:106 > put:<key:\"/app\" value_size:5 >" with result "size:5" took too long (945.723671ms) to execute"#;
        let Some(EventKind::SlowRequest(request)) = kind(line) else { panic!("no slow request") };
        assert_eq!((request.operation.as_str(), request.key.as_deref()), ("put", Some("/app")));
    }

    #[test]
    fn the_texts_of_the_default_logger_of_3_4_are_understood() {
        let second = Duration::from_secs(1);
        for (text, expected) in [
            ("etcdmain: etcd Version: 3.4.23", EventKind::Started),
            ("pkg/osutil: received terminated signal, shutting down...", EventKind::Stopping),
            (
                "wal: sync duration of 1s, expected less than 1s",
                EventKind::SlowSync { took: second },
            ),
            (
                "etcdserver: failed to send out heartbeat on time (exceeded the 100ms timeout for 1s, to ddc9)",
                EventKind::LateHeartbeat { exceeded: second },
            ),
            (
                "mvcc: finished scheduled compaction at 1059 (took 1s)",
                EventKind::CompactionFinished { took: second },
            ),
            (
                "rafthttp: peer ddc9 became inactive (message send to peer failed)",
                EventKind::PeerInactive { peer: 0xddc9 },
            ),
            ("etcdserver: alarm NOSPACE raised by peer ddc9", EventKind::NoSpace),
        ] {
            assert_eq!(kind(&format!("2027-01-03 07:38:06.851899 W | {text}")), Some(expected));
        }
        let raft =
            "raft2027/01/03 07:37:57 INFO: raft.node: 57 changed leader from 57 to 1a at term 3";
        let elected = EventKind::LeaderElected { term: 3, leader: 0x1a, previous: Some(0x57) };
        assert_eq!(kind(raft), Some(elected));
    }

    #[test]
    fn a_slow_call_of_our_node_has_no_client() {
        let line = r#"{"level":"warn","ts":"2027-01-03T08:32:13.033Z","caller":"api/rpc_call.rs:114","msg":"request stats","time-spent":"1.5s","request":"/etcdserverpb.KV/Range"}"#;
        let call = RequestStats {
            took: Duration::from_millis(1_500),
            method: "/etcdserverpb.KV/Range".into(),
            ..RequestStats::default()
        };
        assert_eq!(kind(line), Some(EventKind::RequestStats(call)));
    }

    #[test]
    fn the_end_of_a_job_beside_etcd_is_not_that_of_the_member() {
        let end = |unit, own_unit| {
            EventKind::of_foreign_line(&format!("{unit}.service: {KILLED_FOR_MEMORY}"), own_unit)
        };
        assert!(end("etcd", None).is_some() && end("etcd@a", None).is_some());
        assert_eq!(end("etcd-backup", None), None);
        assert!(end("etcd-member", Some("etcd-member.service")).is_some());
        assert_eq!(end("etcd", Some("etcd-events.service")), None);
    }

    #[test]
    fn a_key_cannot_pose_as_a_message() {
        let line = r#"2027-01-03 07:38:06.851899 W | etcdserver: failed to apply request "put:<key:\"too many open files\" >" with response "" took (1ms) to execute"#;
        assert_eq!(kind(line), None);
    }
}
