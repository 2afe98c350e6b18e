//! The `etcdctl` command that does the same as an edit, for the journal.

use super::key_change::KeyChange;
use crate::edits::EditSource;
use client::key_range::KeyRange;
use text::shell::{quote, quote_for_txn};

/// Longer commands are not written out.
const BYTES_MOST: usize = 2_000;

/// The first changes of an edit, as far as they fit into a command.
#[derive(Debug, Default)]
pub struct FirstChanges {
    changes: Vec<KeyChange>,
    size: usize,
    all: bool,
    pub total: u64,
}

impl FirstChanges {
    pub fn add(&mut self, change: &KeyChange) {
        self.size += change.size();
        self.total += 1;
        if self.total == 1 || self.size <= BYTES_MOST {
            self.changes.push(change.clone());
        }
        self.all = self.total == self.changes.len() as u64 && self.size <= BYTES_MOST;
    }

    pub fn command(&self, source: &EditSource) -> String {
        match (source, self.changes.as_slice()) {
            (EditSource::Delete(ranges), _) => {
                ranges.iter().map(delete).collect::<Vec<_>>().join(" && ")
            }
            (_, [change]) if self.all => single(change),
            (_, changes) if self.all => transaction(changes),
            (_, changes) => {
                let total = text::keys(self.total);
                let first = changes.first().map_or("", |change| match change.after {
                    Some(_) => "etcdctl put",
                    None => "etcdctl del",
                });
                format!("{first} …   (one command for each of {total})")
            }
        }
    }
}

/// Deletes a range of keys.
fn delete(range: &KeyRange) -> String {
    let start = quote(&range.start);
    match range.prefix() {
        Some([]) => "etcdctl del --prefix ''".to_owned(),
        Some(_) => format!("etcdctl del --prefix -- {start}"),
        None if range.end == [&range.start[..], &[0]].concat() => format!("etcdctl del -- {start}"),
        None if range.end == [0] => format!("etcdctl del --from-key -- {start}"),
        None => format!("etcdctl del -- {start} {}", quote(&range.end)),
    }
}

fn single(change: &KeyChange) -> String {
    let key = &change.before.key;
    let value = change.after.as_ref().map(|after| &after.value);
    if key.contains(&0) || value.is_some_and(|value| value.contains(&0)) {
        return transaction(std::slice::from_ref(change));
    }
    match value {
        Some(value) => {
            format!("etcdctl put{} -- {} {}", lease(change), quote(key), quote(value))
        }
        None => format!("etcdctl del -- {}", quote(key)),
    }
}

fn lease(change: &KeyChange) -> String {
    match change.after.as_ref().map_or(0, |after| after.lease) {
        0 => String::new(),
        lease if change.existed() && lease == change.before.lease => " --ignore-lease".to_owned(),
        lease => format!(" --lease={}", text::lease_id(lease)),
    }
}

/// All changes in one transaction, with their conditions.
fn transaction(changes: &[KeyChange]) -> String {
    let name = |change: &KeyChange| quote_for_txn(&change.before.key);
    let mut text = "etcdctl txn <<'END'\n".to_owned();
    for change in changes {
        text += &format!("mod({}) = \"{}\"\n", name(change), change.before.mod_revision);
    }
    text += "\n";
    for change in changes {
        text += &match &change.after {
            Some(after) => {
                let value = quote_for_txn(&after.value);
                format!("put{} -- {} {value}\n", lease(change), name(change))
            }
            None => format!("del -- {}\n", name(change)),
        };
    }
    text + "\n\nEND"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edits::Content;
    use client::key_range::prefix_end;
    use proto::mvccpb::KeyValue;

    fn command(changes: &[KeyChange]) -> String {
        let mut first = FirstChanges::default();
        changes.iter().for_each(|change| first.add(change));
        first.command(&EditSource::Keys(Vec::new()))
    }

    #[test]
    fn an_edit_is_told_as_a_command() {
        let put = |key: &str, value: &str, lease| {
            let new = Some(Content { value: value.into(), lease });
            KeyChange::new(key.as_bytes(), None, new)
        };
        assert_eq!(command(&[put("/a", "it's", 0)]), r"etcdctl put -- /a 'it'\''s'");
        assert_eq!(command(&[put("/a", "v", 255)]), "etcdctl put --lease=ff -- /a v");
        let kv = |key: &str| KeyValue {
            key: key.as_bytes().to_vec().into(),
            mod_revision: 7,
            ..KeyValue::default()
        };
        let delete = |key: &str| KeyChange::new(key.as_bytes(), Some(kv(key)), None);
        assert_eq!(command(&[delete("/a b")]), "etcdctl del -- '/a b'");
        let lines = "etcdctl txn <<'END'\nmod(\"/a\\x00\") = \"7\"\nmod(\"/b\") = \"0\"\n\n\
                     del -- \"/a\\x00\"\nput -- \"/b\" \"v\"\n\n\nEND";
        assert_eq!(command(&[delete("/a\0"), put("/b", "v", 0)]), lines);
        let large = "x".repeat(BYTES_MOST);
        let text = command(&[put("/a", &large, 0), put("/b", "v", 0)]);
        assert_eq!(text, "etcdctl put …   (one command for each of 2 keys)");
    }

    #[test]
    fn a_range_is_deleted_by_one_command() {
        let first = FirstChanges::default();
        let range = |start: &str, end: &[u8]| KeyRange { start: start.into(), end: end.into() };
        let ranges = vec![range("/a/", &prefix_end(b"/a/")), range("/b", b"/b\0")];
        let text = "etcdctl del --prefix -- /a/ && etcdctl del -- /b";
        assert_eq!(first.command(&EditSource::Delete(ranges)), text);
    }
}
