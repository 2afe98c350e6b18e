//! What a search through all keys looks for: `nginx`, `~^/app/ lease!=none`, `size>10k`, `v:text`.
//!
//! It has the language of [lists](crate::widgets::table::query). Sizes, leases and texts in values need the
//! values, so such a search reads much more.

use crate::values::Needle;
use crate::widgets::table::Value;
use crate::widgets::table::query::{Kind, Known, Query};
use client::keys::KeyMeta;

const COLUMNS: [(&str, Kind); 6] = [
    ("key", Kind::Text),
    ("lease", Kind::Text),
    ("revision", Kind::Number),
    ("created", Kind::Number),
    ("version", Kind::Number),
    ("size", Kind::Size),
];
const SIZE: usize = 5;
const LEASE: usize = 1;

#[derive(Clone, Debug, Default)]
pub struct KeySearch {
    query: Query,
    pub in_values: Option<Needle>,
}

impl KeySearch {
    pub fn parse(text: &str) -> Result<Self, String> {
        let (terms, in_values) = Needle::split(text);
        let known = COLUMNS.map(|(name, kind)| Known::new(name, kind));
        Ok(Self { query: Query::parse(terms, &known)?, in_values })
    }

    /// What can be typed.
    pub fn hint() -> String {
        let mut examples = COLUMNS.map(|(name, kind)| Known::new(name, kind).example());
        // The most useful one must fit into a narrow terminal.
        examples[..=SIZE].rotate_right(1);
        format!("text  !not  ~regex  v:text in values  {}", examples.join("  "))
    }

    pub fn reads_values(&self) -> bool {
        // etcd 3.7 leaves out the leases of keys that are read without their values.
        self.in_values.is_some() || self.query.names(SIZE) || self.query.names(LEASE)
    }

    /// Whether it finds a key. `value` is needed if [`KeySearch::reads_values`].
    pub fn finds(&self, meta: &KeyMeta, value: &[u8]) -> bool {
        let passes = self.query.matches(COLUMNS.len(), |column| match column {
            0 => Value::Text(text::escape(&meta.key).into()),
            1 if meta.lease == 0 => Value::None,
            1 => Value::Text(text::lease_id(meta.lease).into()),
            2 => Value::Number(meta.mod_revision),
            3 => Value::Number(meta.create_revision),
            4 => Value::Number(meta.version),
            _ => Value::Number(value.len() as i64),
        });
        passes && self.in_values.as_ref().is_none_or(|needle| needle.finds(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::key;

    #[test]
    fn keys_are_found_by_name_lease_revision_and_size() {
        let leased = KeyMeta { lease: 0x77, version: 4, ..key("/app/Web", 1_200) };
        for (text, found, reads_values) in [
            ("web", true, false),
            ("WEB", false, false),
            ("/app/ web", true, false),
            ("!app", false, false),
            ("~^/app/[a-z]+$", true, false),
            ("lease=77 revision>1k version<5", true, true),
            ("lease=none", false, true),
            ("size>4", true, true),
            ("size>4 revision=3", false, true),
            ("v:lu", true, true),
            ("~^/app/ size>4 v:lu", true, true),
            ("!web v:lu", false, true),
            ("web v:x", false, true),
            ("!\"a v:lu\" !env:", true, false),
        ] {
            let search = KeySearch::parse(text).expect(text);
            assert_eq!(search.finds(&leased, b"value"), found, "{text}");
            assert_eq!(search.reads_values(), reads_values, "{text}");
        }
        assert!(KeySearch::parse("owner=me").is_err());
    }
}
