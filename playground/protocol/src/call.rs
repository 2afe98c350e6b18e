//! A call of a client, as the proxy before a member has seen it.
//!
//! Invariant: a call holds no value of a key, no password and no token.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::call_fault::CallFault;

/// A key, or the end of a range. In JSON it is text with the escapes of [`text::escape`].
#[derive(Clone, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Key(pub Vec<u8>);

impl Key {
    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The key with `*` for each part that has a digit. Keys of one family differ only in an id, such
    /// as that of a lease, a process or a job.
    // The proxy calls it for every request, and this crate is optimised for size.
    #[inline]
    pub fn family(&self) -> Self {
        let mut family = Vec::with_capacity(self.0.len() + 1);
        for part in self.0.split(|byte| *byte == b'/') {
            family.extend_from_slice(if part.iter().any(u8::is_ascii_digit) { b"*" } else { part });
            family.push(b'/');
        }
        family.pop();
        Self(family)
    }
}

impl From<&str> for Key {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::escape(&self.0))
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(source: D) -> Result<Self, D::Error> {
        text::unescape(&String::deserialize(source)?).map(Self).map_err(D::Error::custom)
    }
}

/// One key or a range of keys, as in etcd's requests.
#[derive(Clone, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct KeySpan {
    /// The first key.
    pub key: Key,
    /// The key after the last one. Empty for one key, and a zero byte for no end.
    #[serde(default, skip_serializing_if = "Key::is_empty")]
    pub end: Key,
}

impl KeySpan {
    /// One key.
    pub fn of(key: impl Into<Key>) -> Self {
        Self { key: key.into(), end: Key::default() }
    }

    /// Whether the key is one of these.
    pub fn contains(&self, key: &Key) -> bool {
        match &self.end.0[..] {
            [] => *key == self.key,
            [0] => *key >= self.key,
            _ => *key >= self.key && *key < self.end,
        }
    }

    /// Whether one of these keys can begin with the prefix.
    pub fn meets(&self, prefix: &Key) -> bool {
        self.key.0.starts_with(&prefix.0) || self.contains(prefix)
    }

    fn is_prefix(&self) -> bool {
        match (self.key.0.split_last(), self.end.0.split_last()) {
            (Some((last, key)), Some((next, end))) => {
                key == end && last.checked_add(1) == Some(*next)
            }
            _ => false,
        }
    }
}

impl fmt::Display for KeySpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.key.0[..], &self.end.0[..]) {
            (_, []) => self.key.fmt(f),
            ([] | [0], [0]) => f.write_str("*"),
            (_, [0]) => write!(f, "{}..", self.key),
            _ if self.is_prefix() => write!(f, "{}*", self.key),
            _ => write!(f, "{}..{}", self.key, self.end),
        }
    }
}

/// The id of a lease. In JSON it is hexadecimal, as etcdctl prints it.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct LeaseId(pub i64);

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::lease_id(self.0))
    }
}

impl Serialize for LeaseId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for LeaseId {
    fn deserialize<D: Deserializer<'de>>(source: D) -> Result<Self, D::Error> {
        i64::from_str_radix(&String::deserialize(source)?, 16).map(Self).map_err(D::Error::custom)
    }
}

/// What a call does with keys.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the names are etcd's")]
pub enum KeyAction {
    Compare,
    #[default]
    Get,
    Count,
    Put,
    Delete,
    Watch,
}

/// What tells values apart without showing them. Each proxy adds its own random number.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fingerprint {
    /// Of a whole number: the difference of two is that of the numbers.
    Number(u32),
    /// Of any other value.
    Hash(u32),
}

/// The keys of a call, or of one operation of a transaction.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct KeyUse {
    /// What is done.
    pub action: KeyAction,
    /// To which keys.
    #[serde(flatten)]
    pub span: KeySpan,
    /// The revision that is read, or at which a watch starts; 0 for the current one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revision: i64,
    /// The limit of a read; 0 for none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limit: i64,
    /// Of a read that has reached its limit: the last key that it returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<Key>,
    /// The lease of a put.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LeaseId>,
    /// The value of a put, or the result of a read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
}

impl KeyUse {
    /// Whether it changes keys.
    pub fn is_write(&self) -> bool {
        matches!(self.action, KeyAction::Put | KeyAction::Delete)
    }

    /// Whether it is a read that has shown the state of this key.
    pub fn shows(&self, key: &Key) -> bool {
        let is_returned = self.last.as_ref().is_none_or(|last| key <= last);
        self.action == KeyAction::Get && self.span.contains(key) && is_returned
    }
}

/// What has happened to a watch.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the fields are explained at their variants")]
pub enum WatchStep {
    /// The member has accepted it.
    Created,
    /// The client has got `count` events, of the revisions `first` to `last`.
    Events { count: u64, first: i64, last: i64 },
    /// It has ended, with the error of the call or by the client.
    Ended,
}

/// A watch within its stream.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct WatchNote {
    /// Unique among the watches of all clients.
    pub number: u64,
    /// What has happened.
    pub step: WatchStep,
    /// Whether it leaves out puts.
    pub without_puts: bool,
}

/// The error that a client got.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct CallError {
    /// gRPC's number.
    pub code: i32,
    /// The message.
    pub text: String,
}

/// A request with its answer, or one step of a watch.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Call {
    /// Counts the calls of all clients from 1.
    pub seq: u64,
    /// When it ended, in microseconds since 1970.
    pub unix_us: u64,
    /// How long it took.
    pub took_us: u64,
    /// The name of the client.
    pub client: String,
    /// The name of the member.
    pub member: String,
    /// `Put`, `LeaseKeepAlive`; for other requests of HTTP such as `GET /health`.
    pub method: String,
    /// Whether it came through the JSON gateway.
    pub gateway: bool,
    /// Whether the member must refuse it while it has no leader.
    pub require_leader: bool,
    /// Of an answered transaction: the comparisons, and the operations that were carried out.
    pub keys: Vec<KeyUse>,
    /// The lease that is granted, renewed or revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<LeaseId>,
    /// Its time to live in the answer, in seconds; 0 if it is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<i64>,
    /// Whether the comparisons of a transaction were true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub succeeded: Option<bool>,
    /// Set for the steps of a watch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch: Option<WatchNote>,
    /// The revision in the answer; 0 if there is none.
    pub revision: i64,
    /// Size of the request.
    pub sent_bytes: u64,
    /// Size of the answer.
    pub received_bytes: u64,
    /// `None` if it has worked.
    pub error: Option<CallError>,
    /// The injected fault that has hit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<CallFault>,
}

impl Call {
    /// When it began, in microseconds since 1970.
    pub fn began_us(&self) -> u64 {
        self.unix_us.saturating_sub(self.took_us)
    }

    /// Whether the client has asked for it. Events and the end of a watch only happen to it.
    pub fn is_request(&self) -> bool {
        self.watch.is_none_or(|watch| watch.step == WatchStep::Created)
    }

    /// Whether it has this client, this method in any case, and a key with this prefix. `None` is any.
    pub fn is_of(&self, client: Option<&str>, method: Option<&str>, prefix: Option<&Key>) -> bool {
        client.is_none_or(|client| client == self.client)
            && method.is_none_or(|method| method.eq_ignore_ascii_case(&self.method))
            && prefix.is_none_or(|prefix| self.keys.iter().any(|used| used.span.meets(prefix)))
    }

    /// The keys or the lease, in a few words: `if /lock, put /jobs/7`.
    pub fn subject(&self) -> String {
        let part = |used: &KeyUse| {
            let word = match used.action {
                _ if self.method != "Txn" => "",
                KeyAction::Compare => "if ",
                KeyAction::Get | KeyAction::Count | KeyAction::Watch => "get ",
                KeyAction::Put => "put ",
                KeyAction::Delete => "delete ",
            };
            let detail = match (used.action, used.revision, used.lease) {
                (KeyAction::Watch, ..) if !self.is_request() => String::new(),
                (KeyAction::Watch, 0, _) => " from now".to_owned(),
                (KeyAction::Watch, revision, _) => format!(" from revision {revision}"),
                (_, _, Some(lease)) => format!(" with lease {lease}"),
                (_, 0, _) => String::new(),
                (_, revision, _) => format!(" at revision {revision}"),
            };
            format!("{word}{}{detail}", used.span)
        };
        let lease = self.lease.map(|lease| lease.to_string());
        self.keys.iter().map(part).chain(lease).collect::<Vec<_>>().join(", ")
    }

    /// The result, in a few words.
    pub fn result(&self) -> String {
        let result = match (&self.error, self.watch.map(|watch| watch.step), self.ttl) {
            (Some(error), ..) => text::printable(&error.text),
            (_, Some(WatchStep::Created), _) => "created".to_owned(),
            (_, Some(WatchStep::Ended), _) => "closed by the client".to_owned(),
            (_, Some(WatchStep::Events { count, last, .. }), _) => {
                format!("{} up to revision {last}", text::count(count as usize, "event"))
            }
            (_, _, Some(..=0)) => "the lease is gone".to_owned(),
            (_, _, Some(ttl)) => format!("TTL {ttl} s"),
            _ if self.succeeded == Some(false) => "the comparison is false".to_owned(),
            _ if self.revision == 0 => "ok".to_owned(),
            _ => format!("ok, revision {}", self.revision),
        };
        match self.fault {
            Some(fault) => format!("{result} (fault {fault})"),
            None => result,
        }
    }

    /// Method, subject and result in one line.
    pub fn summary(&self) -> String {
        let asked = format!("{} {}", self.method, self.subject());
        format!("{}: {}", asked.trim_end(), self.result())
    }
}

/// Calls in the order of their numbers. A proxy keeps only the latest, so numbers may be missing
/// before the first one.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct CallPage {
    /// The oldest of those that were asked for.
    pub calls: Vec<Call>,
    /// The number of the latest call of all.
    pub latest: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn span(key: &str, end: &str) -> KeySpan {
        KeySpan { key: key.into(), end: end.into() }
    }

    #[test]
    fn spans_have_the_meaning_of_etcds_ranges() {
        for (span, shown, inside, outside) in [
            (span("/a", ""), "/a", "/a", "/ab"),
            (span("/a/", "/a0"), "/a/*", "/a/b", "/a0"),
            (span("b", "\0"), "b..", "z", "a"),
            (span("a", "k"), "a..k", "j", "k"),
        ] {
            assert_eq!(span.to_string(), shown);
            assert!(span.contains(&inside.into()) && !span.contains(&outside.into()), "{shown}");
        }
        assert!(span("/a/", "/a0").meets(&"/a/b/".into()) && span("/a/b", "").meets(&"/a".into()));
        assert!(!span("/a", "").meets(&"/a/".into()));
    }

    proptest! {
        #[test]
        fn any_key_and_lease_survive_json(key: Vec<u8>, end: Vec<u8>, lease: i64) {
            let span = KeySpan { key: Key(key), end: Key(end) };
            let keys = vec![KeyUse { span, lease: Some(LeaseId(lease)), ..KeyUse::default() }];
            let call = Call { keys, ..Call::default() };
            let json = serde_json::to_string(&call).unwrap();
            prop_assert_eq!(&serde_json::from_str::<Call>(&json).unwrap(), &call);
            prop_assert!(!call.summary().contains(char::is_control));
        }
    }
}
