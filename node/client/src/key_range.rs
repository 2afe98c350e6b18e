//! Key ranges: directories in the key space, and the ranges that a user may read.
//!
//! etcd answers a read only if its whole range is permitted, so a listing of all keys is read in
//! parts, each within one permitted range. The end of a range is that of etcd: the first key after
//! the range, or a single zero byte for no end.

use std::cell::Cell;
use text::order::Order as _;

thread_local! {
    /// Separates directories in a key. A session and its client share one thread, and a thread runs
    /// one session at a time.
    static SEPARATOR: Cell<u8> = const { Cell::new(b'/') };
}

/// The range end that stands for all following keys.
const NO_END: &[u8] = &[0];

/// The byte that separates directories in a key.
pub fn separator() -> u8 {
    SEPARATOR.get()
}

/// Called before a session begins.
pub fn set_separator(separator: u8) {
    SEPARATOR.set(separator);
}

/// The directory directly under `prefix` that contains `key`, if there is one.
///
/// A separator directly after the prefix makes a directory as well: `/a` under the empty prefix is
/// in `/`.
pub fn next_level(prefix: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let rest = key.get(prefix.len()..)?;
    let separator = separator();
    let at = rest.iter().position(|byte| *byte == separator)?;
    Some(key[..prefix.len() + at + 1].to_vec())
}

/// The directory that contains a key, or another directory.
pub fn parent(name: &[u8]) -> &[u8] {
    let separator = separator();
    let inner = name.strip_suffix(&[separator]).unwrap_or(name);
    match inner.iter().rposition(|byte| *byte == separator) {
        Some(at) => &name[..=at],
        None => &[],
    }
}

/// The end of the range of all keys with a prefix.
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end;
        }
    }
    NO_END.to_vec()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    pub start: Vec<u8>,
    pub end: Vec<u8>,
}

/// Whether a range with this end may contain `key`.
fn is_behind(end: &[u8], key: &[u8]) -> bool {
    end == NO_END || end > key
}

fn nearer<'a>(a: &'a [u8], b: &'a [u8]) -> &'a [u8] {
    if is_behind(a, b) && b != NO_END { b } else { a }
}

impl KeyRange {
    /// All keys with a prefix.
    pub fn of_prefix(prefix: &[u8]) -> Self {
        Self { start: prefix.to_vec(), end: prefix_end(prefix) }
    }

    /// The range of a permission. Without an end it is a single key.
    pub fn of_permission(key: &[u8], range_end: &[u8]) -> Self {
        let mut end = range_end.to_vec();
        if end.is_empty() {
            end = [key, &[0]].concat();
        }
        Self { start: key.to_vec(), end }
    }

    pub fn all() -> Self {
        Self { start: NO_END.to_vec(), end: NO_END.to_vec() }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.start.as_slice() <= key && is_behind(&self.end, key)
    }

    /// Whether no key is in the range.
    pub fn is_empty(&self) -> bool {
        !is_behind(&self.end, &self.start)
    }

    /// Reads a range as it is displayed: `/a/x`, `/a/*`, `a to c`, `from a on`, `all keys`. A key that
    /// ends in an asterisk is written with `\x2a`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let from = text.strip_prefix("from ").and_then(|rest| rest.strip_suffix(" on"));
        if text.is_empty() {
            Err("write a key, or a prefix such as /app/*".to_owned())
        } else if matches!(text, "*" | "all keys") {
            Ok(Self::all())
        } else if let Some(start) = from {
            Ok(Self { start: text::unescape(start)?, end: NO_END.to_vec() })
        } else if let Some((start, end)) = text.split_once(" to ") {
            match (text::unescape(start.trim())?, text::unescape(end.trim())?) {
                (start, end) if start < end => Ok(Self { start, end }),
                _ => Err(format!("no key is in {text}: the second must come after the first")),
            }
        } else if let Some(prefix) = text.strip_suffix('*') {
            Ok(Self::of_prefix(&text::unescape(prefix)?))
        } else {
            Ok(Self::of_permission(&text::unescape(text)?, &[]))
        }
    }

    /// Whether the range is one key.
    pub fn is_single(&self) -> bool {
        self.end.strip_suffix(&[0]) == Some(&self.start[..]) && !self.start.is_empty()
    }

    /// The prefix, if the range consists of all keys with one.
    pub fn prefix(&self) -> Option<&[u8]> {
        let start = if self.start == NO_END { &[] } else { &self.start[..] };
        (prefix_end(start) == self.end).then_some(start)
    }
}

impl std::fmt::Display for KeyRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let start = text::escape(&self.start);
        match self.prefix() {
            Some([]) => f.write_str("all keys"),
            Some(_) => write!(f, "{start}*"),
            None if self.is_single() => match start.strip_suffix('*') {
                Some(rest) => write!(f, "{rest}\\x2a"),
                None => f.write_str(&start),
            },
            None if self.end == NO_END => write!(f, "from {start} on"),
            None => write!(f, "{start} to {}", text::escape(&self.end)),
        }
    }
}

/// The same keys in as few ranges as possible, sorted.
pub fn merge(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.order_by(|a, b| a.start.cmp(&b.start));
    let mut merged: Vec<KeyRange> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if last.end == range.start || is_behind(&last.end, &range.start) => {
                if nearer(&last.end, &range.end) == last.end {
                    last.end = range.end;
                }
            }
            _ => merged.push(range),
        }
    }
    merged
}

/// The keys of `ranges` that are in none of `removed`. Both are [merged](merge), and so is the result.
pub fn subtract(ranges: &[KeyRange], removed: &[KeyRange]) -> Vec<KeyRange> {
    // There is no empty key.
    let first = |range: &KeyRange| range.start.clone().max(NO_END.to_vec());
    let mut left = Vec::new();
    for range in ranges {
        let mut start = Some(first(range));
        for gone in removed {
            let Some(at) = start.clone() else { break };
            let begins = first(gone);
            if !is_behind(&gone.end, &at) || !is_behind(&range.end, &begins) {
                continue;
            }
            if begins > at {
                left.push(KeyRange { start: at, end: begins });
            }
            let is_last = gone.end == NO_END || !is_behind(&range.end, &gone.end);
            start = (!is_last).then(|| gone.end.clone());
        }
        left.extend(start.map(|start| KeyRange { start, end: range.end.clone() }));
    }
    left
}

/// The first part of the keys from `from` to `end` that lies in one of the ranges.
pub fn first_part(ranges: &[KeyRange], from: &[u8], end: &[u8]) -> Option<KeyRange> {
    let range = ranges.iter().find(|range| is_behind(&range.end, from))?;
    let start = range.start.as_slice().max(from);
    is_behind(end, start)
        .then(|| KeyRange { start: start.to_vec(), end: nearer(&range.end, end).to_vec() })
}

/// The start of a range from `key` on. etcd does not accept an empty one.
pub fn range_start(key: &[u8]) -> Vec<u8> {
    if key.is_empty() { vec![0] } else { key.to_vec() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn range(start: &str, end: &str) -> KeyRange {
        KeyRange { start: start.into(), end: end.into() }
    }

    #[test]
    fn levels_and_parents() {
        assert_eq!(next_level(b"", b"/a/b"), Some(b"/".to_vec()));
        assert_eq!(next_level(b"/", b"/a/b"), Some(b"/a/".to_vec()));
        assert_eq!(next_level(b"/a/", b"/a/b"), None);
        assert_eq!(next_level(b"/a/", b"/a//b"), Some(b"/a//".to_vec()));
        assert_eq!(parent(b"/a/b"), b"/a/");
        assert_eq!(parent(b"/a/"), b"/");
        assert_eq!(parent(b"/"), b"");
        assert_eq!(parent(b"plain"), b"");
    }

    #[test]
    fn another_separator_makes_other_directories() {
        set_separator(b':');
        assert_eq!(next_level(b"", b"a/b:c:d"), Some(b"a/b:".to_vec()));
        assert_eq!(parent(b"a/b:c:"), b"a/b:");
    }

    #[test]
    fn the_end_of_a_prefix_carries() {
        assert_eq!(prefix_end(b"a"), b"b");
        assert_eq!(prefix_end(b"a\xff"), b"b");
        assert_eq!(prefix_end(b"\xff\xff"), b"\0");
        assert_eq!(prefix_end(b""), b"\0");
    }

    #[test]
    fn ranges_read_as_people_write_them() {
        for (key, end, text) in [
            ("/a/", "/a0", "/a/*"),
            ("/a/x", "", "/a/x"),
            ("a", "c", "a to c"),
            ("a", "\0", "from a on"),
            ("\0", "\0", "all keys"),
        ] {
            assert_eq!(KeyRange::of_permission(key.as_bytes(), end.as_bytes()).to_string(), text);
        }
    }

    #[test]
    fn a_range_is_read_as_it_is_displayed() {
        for text in ["/a/*", "/a/x", "a to c", "from a on", "all keys", "/a\\x00b", "x\\x2a"] {
            let range = KeyRange::parse(text).expect(text);
            assert_eq!(KeyRange::parse(&range.to_string()), Ok(range), "{text}");
        }
        assert_eq!(KeyRange::parse("*"), KeyRange::parse("all keys"));
        for text in ["", " ", "c to a", "\\q"] {
            assert!(KeyRange::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn ranges_that_touch_are_one() {
        let merged =
            merge(vec![range("c", "e"), range("x", "\0"), range("a", "c"), range("b", "d")]);
        assert_eq!(merged, [range("a", "e"), range("x", "\0")]);
    }

    /// Whether a range has a key, by etcd's definition.
    fn has(range: &KeyRange, key: &[u8]) -> bool {
        range.start.as_slice() <= key && (range.end == [0] || key < range.end.as_slice())
    }

    proptest! {
        #[test]
        fn what_is_left_is_in_one_and_not_in_the_other(
            ranges in prop::collection::vec(("[a-d]{0,2}", "([a-d]{1,2}|\0)?"), 0..10),
            cut in 0usize..10,
        ) {
            let valid = |range: &KeyRange| is_behind(&range.end, &range.start);
            let range = |(key, end): &(String, String)| {
                KeyRange::of_permission(key.as_bytes(), end.as_bytes())
            };
            let ranges: Vec<KeyRange> = ranges.iter().map(range).filter(valid).collect();
            let (kept, removed) = ranges.split_at(cut.min(ranges.len()));
            let left = subtract(&merge(kept.to_vec()), &merge(removed.to_vec()));
            prop_assert_eq!(&merge(left.clone()), &left);
            for a in b'a'..=b'd' {
                for key in [vec![a], vec![a, 0], vec![a, b'a'], vec![a, b'c'], vec![a, b'd', 0]] {
                    let any = |ranges: &[KeyRange]| ranges.iter().any(|range| has(range, &key));
                    prop_assert_eq!(any(&left), any(kept) && !any(removed), "{:?}", key);
                }
            }
        }

        #[test]
        fn the_parts_are_exactly_what_is_permitted(
            ranges in prop::collection::vec(("[a-d]{1,2}", "([a-d]{1,2}|\0)?"), 0..5),
            (from, end) in ("[a-d]{1,2}", "([a-d]{1,2}|\0)"),
        ) {
            let ranges: Vec<KeyRange> = ranges
                .iter()
                .map(|(key, end)| KeyRange::of_permission(key.as_bytes(), end.as_bytes()))
                .filter(|range| is_behind(&range.end, &range.start))
                .collect();
            let merged = merge(ranges.clone());
            let (mut at, mut parts) = (from.clone().into_bytes(), Vec::new());
            while let Some(part) = first_part(&merged, &at, end.as_bytes()) {
                prop_assert!(parts.len() < 9);
                let last = part.end == NO_END;
                at.clone_from(&part.end);
                parts.push(part);
                if last {
                    break;
                }
            }
            let holds = |range: &KeyRange, key: &[u8]| {
                range.start.as_slice() <= key && is_behind(&range.end, key)
            };
            for a in b'a'..=b'd' {
                for key in [vec![a], vec![a, b'a'], vec![a, b'c'], vec![a, b'd', 0]] {
                    let wanted = key.as_slice() >= from.as_bytes() && is_behind(end.as_bytes(), &key);
                    let permitted = ranges.iter().any(|range| holds(range, &key));
                    let read = parts.iter().filter(|part| holds(part, &key)).count();
                    prop_assert_eq!(read, usize::from(wanted && permitted));
                }
            }
        }
    }
}
