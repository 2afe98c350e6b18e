//! Copies of the data that differ. A *side* is the members that have one of them.
//!
//! Invariant: a side is dispensable only if another one has all of its keys, from the same history. Neither a
//! majority nor a revision shows that: members that start empty get their old ids, and outvote the last copy.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use serde::{Deserialize, Serialize};

const PREFIXES_SHOWN: usize = 3;

/// What a key shows of its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub create_revision: i64,
    pub version: i64,
    pub has_lease: bool,
    /// From [`digest`].
    pub value: u64,
}

/// Digests can be compared only within one process.
pub fn digest(value: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// The keys of one copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyTable {
    pub revision: i64,
    pub keys: BTreeMap<Vec<u8>, Stamp>,
}

impl KeyTable {
    /// Keys with a lease come and go, and their clients write them again.
    fn lasting(&self) -> impl Iterator<Item = (&Vec<u8>, &Stamp)> {
        self.keys.iter().filter(|(_, stamp)| !stamp.has_lease)
    }

    /// An application may write the same keys in the same order into an empty cluster, so values count too.
    fn shares_history_with(&self, other: &Self, is_in_step: bool) -> bool {
        let (mut equal, mut different) = (0, 0);
        for (key, own) in &self.keys {
            match other.keys.get(key).filter(|theirs| {
                (theirs.create_revision, theirs.version) == (own.create_revision, own.version)
            }) {
                Some(theirs) if theirs.value == own.value => equal += 1,
                Some(_) => different += 1,
                None => {}
            }
        }
        // Damage changes a few values, and no revision.
        if is_in_step { different == 1 || equal > different } else { equal > 0 && different == 0 }
    }

    /// Whether `other` has the same history, and has written each key at least as often.
    fn is_part_of(&self, other: &Self, is_in_step: bool) -> bool {
        (self.keys.is_empty() || self.shares_history_with(other, is_in_step))
            && self.revision <= other.revision
            && self.lasting().all(|(key, own)| {
                other.keys.get(key).is_some_and(|theirs| theirs.version >= own.version)
            })
    }

    /// The largest groups of keys, one level below what all have in common.
    fn prefixes(&self) -> Vec<Prefix> {
        let at_depth = |depth: usize| {
            let mut counts = BTreeMap::<&[u8], u64>::new();
            for key in self.keys.keys() {
                let end = (1..key.len()).filter(|at| key[*at] == b'/').take(depth).last();
                *counts.entry(end.map_or(key, |end| &key[..=end])).or_default() += 1;
            }
            Vec::from_iter(counts)
        };
        let mut counts = at_depth(1);
        if counts.len() == 1 {
            counts = at_depth(2);
        }
        counts.sort_by_key(|(_, keys)| Reverse(*keys));
        let shown = |(prefix, keys)| Prefix {
            prefix: text::fit(&text::escape(prefix), 60).trim_end().to_owned(),
            keys,
        };
        counts.into_iter().take(PREFIXES_SHOWN).map(shown).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefix {
    pub prefix: String,
    pub keys: u64,
}

/// Scripts read its fields in `check --json`, so they keep their names and meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Side {
    pub members: Vec<String>,
    pub revision: Option<i64>,
    /// `None` if its keys were not read.
    pub keys: Option<u64>,
    pub prefixes: Vec<Prefix>,
    /// The members of other sides whose history includes that of this one.
    pub contained_in: Vec<String>,
}

/// What could be read of one side.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    pub members: Vec<String>,
    pub revision: Option<i64>,
    pub table: Option<KeyTable>,
    /// Whether it has the same revision as the other sides at the same place in their common log. That stands in
    /// for keys that cannot be read.
    pub is_in_step: bool,
}

pub fn compare(readings: &[Reading]) -> Vec<Side> {
    let side = |own: &Reading| {
        let contains = |other: &&Reading| match (&own.table, &other.table) {
            _ if own.members == other.members => false,
            (Some(table), Some(theirs)) => {
                table.is_part_of(theirs, own.is_in_step && other.is_in_step)
            }
            _ => own.revision == Some(1) || own.is_in_step && other.is_in_step,
        };
        Side {
            members: own.members.clone(),
            revision: own.table.as_ref().map(|table| table.revision).or(own.revision),
            keys: own.table.as_ref().map(|table| table.keys.len() as u64),
            prefixes: own.table.as_ref().map(KeyTable::prefixes).unwrap_or_default(),
            contained_in: readings
                .iter()
                .filter(contains)
                .flat_map(|other| other.members.clone())
                .collect(),
        }
    };
    readings.iter().map(side).collect()
}

/// In a cluster whose identity is in doubt, what looks like a common history proves none.
pub fn distrust(sides: &mut [Side]) {
    sides.iter_mut().filter(|side| side.keys != Some(0)).for_each(|side| side.contained_in.clear());
}

impl Side {
    pub fn is_majority_of(&self, sides: &[Self]) -> bool {
        2 * self.members.len() > sides.iter().map(|side| side.members.len()).sum()
    }

    /// The members of all other sides.
    pub fn others(&self, sides: &[Self]) -> Vec<String> {
        sides.iter().filter(|side| *side != self).flat_map(|side| side.members.clone()).collect()
    }

    pub fn contains_all(&self, sides: &[Self]) -> bool {
        sides.iter().all(|side| {
            side == self || self.members.iter().all(|name| side.contained_in.contains(name))
        })
    }
}

/// The side that makes all others dispensable. Only among sides that differ in nothing but values, the majority
/// decides.
pub fn complete(sides: &[Side]) -> Option<&Side> {
    match sides.iter().filter(|side| side.contains_all(sides)).collect::<Vec<_>>()[..] {
        [only] => Some(only),
        ref several => several.iter().copied().find(|side| side.is_majority_of(sides)),
    }
}

pub fn describe(sides: &[Side]) -> String {
    Vec::from_iter(sides.iter().map(Side::to_string)).join("; ")
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.members.len() == 1 { "has" } else { "have" };
        let keys = self.keys.map_or("an unknown number of keys".to_owned(), text::keys);
        write!(f, "{} {verb} {keys}", text::listed(&self.members))?;
        if let Some(revision) = self.revision {
            write!(f, " at revision {}", text::number(revision.max(0) as u64))?;
        }
        let group = |Prefix { prefix, keys }: &Prefix| {
            if prefix.ends_with('/') {
                format!("{} below {prefix}", text::number(*keys))
            } else {
                prefix.clone()
            }
        };
        if !self.prefixes.is_empty() {
            let is_all = self.keys == Some(self.prefixes.iter().map(|prefix| prefix.keys).sum());
            write!(
                f,
                " ({}{})",
                Vec::from_iter(self.prefixes.iter().map(group)).join(", "),
                if is_all { "" } else { ", …" }
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A side whose members have written these keys, in this order. Upper case stands for another value.
    fn reading(members: &str, writes: &str) -> Reading {
        let mut table = KeyTable { revision: 1, ..KeyTable::default() };
        for key in writes.split_whitespace() {
            table.revision += 1;
            let new = Stamp {
                create_revision: table.revision,
                version: 0,
                has_lease: false,
                value: digest(key.as_bytes()),
            };
            table.keys.entry(key.to_lowercase().into()).or_insert(new).version += 1;
        }
        Reading {
            members: members.split(' ').map(String::from).collect(),
            table: Some(table),
            ..Reading::default()
        }
    }

    #[test]
    fn a_majority_wins_only_with_all_keys_of_the_same_history() {
        for (of_two, of_one, expected) in [
            ("a b c", "a b c", Some("n1")),
            ("a b c d", "a d", Some("n1")),
            ("a b", "", Some("n1")),
            ("", "a b", Some("n3")),
            ("a B c d", "a b", None),
            ("A B A B", "a b", None),
            ("x y z w", "a b", None),
            ("b a c c", "a b", None),
            ("a b c d", "a b b", None),
        ] {
            let sides = compare(&[reading("n1 n2", of_two), reading("n3", of_one)]);
            assert_eq!(
                complete(&sides).map(|side| side.members[0].as_str()),
                expected,
                "{of_two} against {of_one}"
            );
        }
    }

    #[test]
    fn a_side_that_cannot_be_read_is_not_dispensable() {
        let sides = compare(&[
            reading("n1 n2", "/r/a/1 /r/b/1 /r/b/2"),
            Reading { table: None, ..reading("n3", "") },
        ]);
        assert_eq!(complete(&sides), None);
        assert_eq!(
            describe(&sides),
            "n1 and n2 have 3 keys at revision 4 (2 below /r/b/, 1 below /r/a/); n3 has an unknown number of keys"
        );
    }
}
