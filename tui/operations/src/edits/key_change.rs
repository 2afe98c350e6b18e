//! The change of one key: the version that it replaces, and what the key has afterwards.

use crate::edits::{Content, KeyEdit, KeyNow};
use client::keys::meta;
use proto::mvccpb::KeyValue;
use std::ops::RangeInclusive;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyChange {
    /// With revision 0 if the key did not exist.
    pub before: KeyValue,
    /// Value and lease; `None` for a deletion.
    pub after: Option<KeyValue>,
}

impl KeyChange {
    /// The change of a key that is `now` in this version.
    pub fn new(key: &[u8], now: Option<KeyValue>, new: Option<Content>) -> Self {
        let absent = || KeyValue { key: key.to_vec().into(), ..KeyValue::default() };
        let after = new.map(|new| KeyValue {
            key: key.to_vec().into(),
            value: new.value.into(),
            lease: new.lease,
            ..KeyValue::default()
        });
        Self { before: now.unwrap_or_else(absent), after }
    }

    pub fn existed(&self) -> bool {
        self.before.mod_revision != 0
    }

    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        match &self.after {
            Some(after) => self.existed() && is_same(after, &self.before),
            None => !self.existed(),
        }
    }

    /// Whether the key is as this change left it, and was not written since.
    pub fn is_made(&self, now: Option<&KeyValue>) -> bool {
        match (&self.after, now) {
            (Some(after), Some(now)) => {
                is_same(after, now) && now.version == self.before.version + 1
            }
            (None, None) => self.existed(),
            _ => false,
        }
    }

    /// Whether a write in one of these ranges of revisions has brought back what this change left.
    pub fn is_restored(&self, now: Option<&KeyValue>, writes: &[RangeInclusive<i64>]) -> bool {
        self.after.as_ref().zip(now).is_some_and(|(after, now)| {
            is_same(after, now) && writes.iter().any(|range| range.contains(&now.mod_revision))
        })
    }

    /// Whether the key is as it was before.
    pub fn is_undone(&self, now: Option<&KeyValue>) -> bool {
        match now {
            Some(now) => self.existed() && is_same(&self.before, now),
            None => !self.existed(),
        }
    }

    /// What the key had before.
    pub fn content_before(&self) -> Option<Content> {
        let content = || Content { value: self.before.value.to_vec(), lease: self.before.lease };
        self.existed().then(content)
    }

    /// Bytes in a transaction, which names the key three times.
    pub fn size(&self) -> usize {
        let value = self.after.as_ref().map_or(0, |after| after.value.len());
        3 * self.before.key.len() + value + 64
    }
}

fn is_same(a: &KeyValue, b: &KeyValue) -> bool {
    a.value == b.value && a.lease == b.lease
}

pub fn revision(now: Option<&KeyValue>) -> i64 {
    now.map_or(0, |now| now.mod_revision)
}

/// The present version, for the user.
pub fn key_now(key: &[u8], now: Option<KeyValue>) -> KeyNow {
    KeyNow { key: key.to_vec(), found: now.map(|now| (meta(&now), now.value.to_vec())) }
}

/// The keys that are not at the expected revision.
pub fn conflicts(edits: &[KeyEdit], now: &[Option<KeyValue>]) -> Vec<KeyNow> {
    let changed = edits.iter().zip(now).filter(|(edit, now)| revision(now.as_ref()) != edit.expect);
    changed.map(|(edit, now)| key_now(&edit.key, now.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_recognised_until_the_key_is_written_again() {
        let content = |value: &str| Some(Content { value: value.into(), lease: 0 });
        let stored = |value: &str, version| KeyValue {
            key: b"k".to_vec().into(),
            value: value.as_bytes().to_vec().into(),
            mod_revision: 5 + version,
            version,
            ..KeyValue::default()
        };
        let put = KeyChange::new(b"k", Some(stored("a", 3)), content("b"));
        assert!(put.is_made(Some(&stored("b", 4))) && put.is_undone(Some(&stored("a", 5))));
        assert!(!put.is_made(Some(&stored("b", 5))), "written again, with the same value");
        assert!(!put.is_made(Some(&stored("b", 1))), "deleted and created again");
        assert!(!put.is_made(Some(&stored("a", 3))) && !put.is_made(None));
        let create = KeyChange::new(b"k", None, content("b"));
        assert!(create.is_made(Some(&stored("b", 1))) && create.is_undone(None));
        let delete = KeyChange::new(b"k", Some(stored("a", 3)), None);
        assert!(delete.is_made(None) && !delete.is_made(Some(&stored("a", 1))));
        assert!(KeyChange::new(b"k", None, None).is_empty());
        assert!(KeyChange::new(b"k", Some(stored("a", 3)), content("a")).is_empty());
    }
}
