//! The rows of a directory: deleted keys, and directories that contain some.

use client::key_range::next_level;
use operations::edits::PastVersion;
use std::collections::BTreeMap;
use text::order::Order as _;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The key, or the prefix of the directory.
    pub name: Vec<u8>,
    pub is_directory: bool,
    /// Deleted keys.
    pub keys: usize,
    /// Those of them that the latest deletion removed.
    pub latest: usize,
    /// The latest deletion.
    pub revision: i64,
}

/// The rows of a directory, the latest deletion first.
pub fn rows(found: &BTreeMap<Vec<u8>, i64>, directory: &[u8]) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    let keys = found.range(directory.to_vec()..);
    for (key, revision) in keys.take_while(|(key, _)| key.starts_with(directory)) {
        let below = next_level(directory, key);
        let is_directory = below.is_some();
        let name = below.unwrap_or_else(|| key.clone());
        match rows.last_mut().filter(|last| last.name == name && is_directory) {
            Some(last) => {
                last.keys += 1;
                last.latest = if *revision > last.revision {
                    1
                } else {
                    last.latest + usize::from(*revision == last.revision)
                };
                last.revision = last.revision.max(*revision);
            }
            None => rows.push(Row { name, is_directory, keys: 1, latest: 1, revision: *revision }),
        }
    }
    rows.order_by_key(|row| std::cmp::Reverse(row.revision));
    rows
}

/// The last versions of the keys of a row.
pub fn last_versions(found: &BTreeMap<Vec<u8>, i64>, row: &Row) -> Vec<PastVersion> {
    let keys = found.range(row.name.clone()..).take(row.keys);
    keys.map(|(key, revision)| PastVersion { key: key.clone(), revision: revision - 1 }).collect()
}
