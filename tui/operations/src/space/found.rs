//! What a measurement of space finds, as plain data, as sentences and as JSON.
//!
//! Invariant: a directory has the sum of all its keys, also of those that are not listed.

use crate::level::Level;
use serde::Serialize;
use serde_json::{Value, json};

/// Of a longer key only this beginning is kept.
pub(super) const KEY_BYTES_MAX: usize = 1_024;

/// What some keys take. Bytes are those of keys and values, without etcd's own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Keys that exist.
    pub keys: u64,
    /// Of their present versions.
    pub bytes: u64,
    /// Versions that were replaced or deleted, and the marks of deletions.
    pub old_versions: u64,
    /// Of those. A compaction removes them.
    pub history_bytes: u64,
}

impl Usage {
    pub fn total(&self) -> u64 {
        self.bytes + self.history_bytes
    }

    /// Its share of `whole` in percent.
    pub fn percent_of(&self, whole: &Self) -> f64 {
        self.total() as f64 * 100.0 / whole.total().max(1) as f64
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.old_versions += other.old_versions;
        self.history_bytes += other.history_bytes;
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum EntryKind {
    #[default]
    Prefix,
    Key,
    /// All of a prefix that is not listed by name.
    Rest,
}

/// A directory or a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The whole prefix or key.
    pub name: Vec<u8>,
    pub kind: EntryKind,
    pub usage: Usage,
    /// The largest entries of a directory, the largest first.
    pub children: Vec<Entry>,
}

impl Entry {
    /// Whether the name is only the beginning of a very long key.
    pub fn is_cut(&self) -> bool {
        self.kind == EntryKind::Key && self.name.len() > KEY_BYTES_MAX
    }

    /// The name as text, without its first `skipped` bytes.
    pub fn text(&self, skipped: usize) -> String {
        match self.is_cut() {
            true => text::escape(&self.name[skipped.min(KEY_BYTES_MAX)..KEY_BYTES_MAX]) + "…",
            false => text::escape(self.name.get(skipped..).unwrap_or_default()),
        }
    }

    /// What a list calls it, without the first `skipped` bytes of its name.
    pub fn label(&self, skipped: usize) -> String {
        // A key may have the name of its directory.
        let name = self.text(if self.name.len() > skipped { skipped } else { 0 });
        match self.kind {
            EntryKind::Rest => "(smaller ones)".to_owned(),
            _ if self.usage.keys == 0 => format!("{name} (deleted)"),
            _ => name,
        }
    }

    /// What a directory has besides its first `listed` children, if anything.
    pub fn rest(&self, listed: usize) -> Option<Self> {
        let mut usage = self.usage;
        for child in self.children.iter().take(listed) {
            usage.keys -= child.usage.keys;
            usage.bytes -= child.usage.bytes;
            usage.old_versions -= child.usage.old_versions;
            usage.history_bytes -= child.usage.history_bytes;
        }
        let is_left = self.kind == EntryKind::Prefix && usage != Usage::default();
        is_left.then(|| Self {
            name: self.name.clone(),
            kind: EntryKind::Rest,
            usage,
            children: Vec::new(),
        })
    }

    /// The directories from this one down to the deepest one that `name` is in.
    pub fn path_to(&self, name: &[u8]) -> Vec<&Self> {
        let below = |directory: &&Self| -> bool {
            directory.kind == EntryKind::Prefix && name.starts_with(&directory.name)
        };
        std::iter::successors(Some(self), |it| it.children.iter().find(below)).collect()
    }

    /// The entries down to `depth` levels below this one, each with its level, parents first. Each
    /// directory has its `top` largest ones, and the rest as one.
    pub fn outline(&self, depth: usize, top: usize) -> Vec<(usize, Self)> {
        let mut lines = Vec::new();
        if depth > 0 {
            for child in self.children.iter().take(top) {
                lines.push((1, child.alone()));
                let below = child.outline(depth - 1, top).into_iter();
                lines.extend(below.map(|(level, entry)| (level + 1, entry)));
            }
            lines.extend(self.rest(top).map(|rest| (1, rest)));
        }
        lines
    }

    /// A copy without children.
    pub fn alone(&self) -> Self {
        Self { name: self.name.clone(), kind: self.kind, usage: self.usage, children: Vec::new() }
    }
}

/// The objects of one resource of Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// As kubectl calls it: `pods`, `certificates.cert-manager.io`.
    pub name: String,
    pub prefix: Vec<u8>,
    pub usage: Usage,
}

/// Where the numbers of history come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum History {
    /// Every stored version was counted.
    Measured,
    Estimated,
    /// The numbers are 0, and mean nothing.
    #[default]
    Unknown,
}

/// The whole database, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DatabaseSize {
    /// Of the member; `None` for a file.
    pub endpoint: Option<String>,
    pub size: i64,
    pub in_use: Option<i64>,
    pub quota: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub revision: i64,
    pub history: History,
    /// Whether keys were left out that the user may not read.
    pub partial: bool,
    /// The prefix that was measured.
    pub root: Entry,
    /// The largest first.
    pub resources: Vec<Resource>,
    /// The keys that take most, with their history.
    pub largest: Vec<Entry>,
    /// The keys with most old versions.
    pub hottest: Vec<Entry>,
    pub database: Option<DatabaseSize>,
    /// What limits the result, as sentences.
    pub notes: Vec<String>,
}

impl Space {
    /// The totals, the database, and the notes.
    pub fn summary(&self) -> Vec<(Level, String)> {
        let size = |bytes: u64| text::size(bytes as i64);
        let Usage { keys, bytes, old_versions, history_bytes } = self.root.usage;
        let under = match self.root.name.is_empty() {
            true => String::new(),
            false => format!(" under {}", self.root.text(0)),
        };
        let versions = if old_versions == 1 { "old version" } else { "old versions" };
        let old = format!("{} in {} {versions}", size(history_bytes), text::number(old_versions));
        let history = match self.history {
            History::Measured => format!("history: {old}"),
            History::Estimated => format!("history: about {old}"),
            History::Unknown => "history: unknown".to_owned(),
        };
        let (keys, revision) = (text::keys(keys), text::number(self.revision.max(0) as u64));
        let totals = format!("Revision {revision}: {} in {keys}{under}; {history}.", size(bytes));
        let mut lines = vec![(Level::Text, totals)];
        lines.extend(self.database.as_ref().map(|it| (Level::Text, it.sentence())));
        lines.extend(self.notes.iter().map(|note| (Level::Warn, note.clone())));
        lines
    }

    /// Everything, with `depth` levels of prefixes and at most `top` entries in each list.
    pub fn json(&self, depth: usize, top: usize) -> Value {
        let known = |number: u64| (self.history != History::Unknown).then_some(number);
        let with_usage = |usage: &Usage, mut object: Value| {
            object["keys"] = json!(usage.keys);
            object["bytes"] = json!(usage.bytes);
            object["old_versions"] = json!(known(usage.old_versions));
            object["history_bytes"] = json!(known(usage.history_bytes));
            object
        };
        let keys = |list: &[Entry]| -> Vec<Value> {
            let key = |it: &Entry| with_usage(&it.usage, json!({ "name": it.text(0) }));
            list.iter().take(top).map(key).collect()
        };
        let entries = self.root.outline(depth, top).into_iter().map(|(depth, it)| {
            with_usage(&it.usage, json!({ "name": it.text(0), "kind": it.kind, "depth": depth }))
        });
        let resources = self.resources.iter().take(top).map(|it| {
            with_usage(&it.usage, json!({ "name": it.name, "prefix": text::escape(&it.prefix) }))
        });
        let all = json!({
            "prefix": self.root.text(0),
            "revision": self.revision,
            "history": self.history,
            "partial": self.partial,
            "database": self.database,
            "entries": entries.collect::<Vec<_>>(),
            "resources": resources.collect::<Vec<_>>(),
            "largest_keys": keys(&self.largest),
            "hottest_keys": keys(&self.hottest),
            "notes": self.notes,
        });
        with_usage(&self.root.usage, all)
    }
}

impl DatabaseSize {
    fn sentence(&self) -> String {
        let mut text = format!("Database: {}", text::size(self.size));
        if let Some(quota) = self.quota {
            text += &format!(" of a quota of {}", text::size(quota));
        }
        if let Some(in_use) = self.in_use {
            let free = text::size((self.size - in_use).max(0));
            text += &format!("; {} in use, {free} in free pages", text::size(in_use));
        }
        text + "."
    }
}
