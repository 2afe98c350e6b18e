//! Describes a change in one line: the fields that differ, or the text before and after.

use crate::messages::change_feed::{Excerpt, ValueChange};
use crate::values::{Content, Format};
use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;
use serde_json::Value;
use text::order::Order as _;

/// Fields that are named.
const FIELDS_SHOWN: usize = 3;
/// Differences that are counted.
const FIELDS_COUNTED: usize = 100;
/// Columns of a single value, and of a value that stands alone.
const VALUE_COLUMNS: usize = 28;
const ALONE_COLUMNS: usize = 100;
/// A longer common beginning of two values is left out.
const SAME_KEPT: usize = 12;

pub fn describe(change: &ValueChange) -> Vec<Piece> {
    let alone = |excerpt: &Excerpt| (Tone::Text, beginning(excerpt, ALONE_COLUMNS));
    let dim = |text: &str| (Tone::Dim, text.to_owned());
    match (&change.old, &change.new) {
        (Some(old), Some(new)) if old == new && !old.is_cut() => {
            vec![dim("written again, same value")]
        }
        (Some(old), Some(new)) => difference(old, new),
        (None, Some(new)) if change.meta.version == 1 => {
            vec![(Tone::Good, "new ".to_owned()), alone(new)]
        }
        (None, Some(new)) => vec![dim("→ "), alone(new)],
        (Some(old), None) if change.old_lease != 0 => {
            let lease = dim(&format!("lease {}", text::lease_id(change.old_lease)));
            if old.size == 0 { vec![lease] } else { vec![lease, dim(", was "), alone(old)] }
        }
        (Some(old), None) => vec![dim("was "), alone(old)],
        (None, None) => Vec::new(),
    }
}

fn difference(old: &Excerpt, new: &Excerpt) -> Vec<Piece> {
    let [before, after] = [old, new].map(|it| Content::read(&it.bytes));
    if let (Some(before), Some(after)) = (json(&before), json(&after)) {
        let mut fields = Vec::new();
        compare("", &before, &after, &mut fields);
        return match fields.is_empty() {
            true => vec![(Tone::Dim, "same JSON, other spaces or order".to_owned())],
            false => name_fields(fields),
        };
    }
    let (Some(before), Some(after)) = (readable(&before), readable(&after)) else {
        let sizes = [old, new].map(|it| text::size(it.size as i64));
        return vec![(Tone::Text, sizes.join(" → ")), (Tone::Dim, " binary".to_owned())];
    };
    if before.is_empty() || after.is_empty() {
        return pair("", first_line(before), first_line(after));
    }
    name_fields(changed_lines(before, after))
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}

/// The lines that differ, between the common ones at the beginning and the end.
fn changed_lines(before: &str, after: &str) -> Vec<Field> {
    let (old, new): (Vec<&str>, Vec<&str>) = (before.lines().collect(), after.lines().collect());
    let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let (old, new) = (&old[head..], &new[head..]);
    let tail = old.iter().rev().zip(new.iter().rev()).take_while(|(a, b)| a == b).count();
    let (old, new) = (&old[..old.len() - tail], &new[..new.len() - tail]);
    let field = |name: &str, old: Option<&str>, new: Option<&str>| Field {
        name: name.to_owned(),
        old: old.map(str::to_owned),
        new: new.map(str::to_owned),
    };
    if old.len() != new.len() {
        let removed = old.iter().map(|line| field("", Some(line.trim()), None));
        let added = new.iter().map(|line| field("", None, Some(line.trim())));
        return removed.chain(added).take(FIELDS_COUNTED).collect();
    }
    let changed = old.iter().zip(new).filter(|(a, b)| a != b);
    let fields = changed.map(|(a, b)| match (named(a), named(b)) {
        (Some((name, a)), Some((other, b))) if name == other => field(name, Some(a), Some(b)),
        _ => field("", Some(a.trim()), Some(b.trim())),
    });
    fields.take(FIELDS_COUNTED).collect()
}

/// Name and value of a line such as `  phase: Running`.
fn named(line: &str) -> Option<(&str, &str)> {
    let line = line.trim().trim_start_matches("- ");
    line.split_once(": ").filter(|(name, _)| !name.contains(' '))
}

/// A field that differs; `None` where it does not exist.
struct Field {
    name: String,
    old: Option<String>,
    new: Option<String>,
}

fn name_fields(mut fields: Vec<Field>) -> Vec<Piece> {
    // Times and counters change with everything else, and say least.
    let has_digits = |value: &Option<String>| {
        value.as_ref().is_some_and(|it| it.contains(|c: char| c.is_ascii_digit()))
    };
    fields.order_by_key(|field| has_digits(&field.old) && has_digits(&field.new));
    let more = fields.len().saturating_sub(FIELDS_SHOWN);
    let mut pieces = Vec::new();
    for field in fields.iter().take(FIELDS_SHOWN) {
        if !pieces.is_empty() {
            pieces.push((Tone::Dim, ", ".to_owned()));
        }
        pieces.extend(match (&field.old, &field.new) {
            (Some(old), Some(new)) => pair(&field.name, old, new),
            (None, Some(new)) => single('+', &field.name, new),
            (Some(old), None) => single('-', &field.name, old),
            (None, None) => Vec::new(),
        });
    }
    if more > 0 {
        pieces.push((Tone::Dim, format!("  +{more} more")));
    }
    pieces
}

fn single(sign: char, name: &str, value: &str) -> Vec<Piece> {
    let space = if name.is_empty() { "" } else { " " };
    let name = (Tone::Dim, format!("{sign}{}{space}", text::printable(name)));
    vec![name, (Tone::Text, text::fit(&text::readable(value.as_bytes()), VALUE_COLUMNS))]
}

/// `name old → new`
fn pair(name: &str, old: &str, new: &str) -> Vec<Piece> {
    let same = common_start(old, new);
    let shown = |value: &str| match &value[same..] {
        "" => "(empty)".to_owned(),
        rest => text::fit(&text::readable(rest.as_bytes()), VALUE_COLUMNS),
    };
    let name = if name.is_empty() { String::new() } else { format!("{} ", text::printable(name)) };
    vec![
        (Tone::Dim, name),
        (Tone::Text, shown(old)),
        (Tone::Dim, " → ".to_owned()),
        (Tone::Text, shown(new)),
    ]
}

/// The length of a long common beginning, up to the end of a word.
fn common_start(old: &str, new: &str) -> usize {
    let same = old.char_indices().zip(new.chars()).find(|((_, a), b)| a != b);
    let same = same.map_or(old.len().min(new.len()), |((at, _), _)| at);
    if same <= SAME_KEPT {
        return 0;
    }
    let ends_word = |c: char| !c.is_alphanumeric() && c != '.';
    old[..same]
        .char_indices()
        .rev()
        .find(|(_, c)| ends_word(*c))
        .map_or(0, |(at, c)| at + c.len_utf8())
}

fn compare(name: &str, old: &Value, new: &Value, out: &mut Vec<Field>) {
    if old == new || out.len() >= FIELDS_COUNTED {
        return;
    }
    match (old, new) {
        (Value::Object(a), Value::Object(b)) => {
            for (key, value) in a {
                match b.get(key) {
                    Some(other) => compare(key, value, other, out),
                    None => {
                        out.push(Field { name: key.clone(), old: Some(brief(value)), new: None })
                    }
                }
            }
            for (key, value) in b.iter().filter(|(key, _)| !a.contains_key(*key)) {
                out.push(Field { name: key.clone(), old: None, new: Some(brief(value)) });
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (index, (a, b)) in a.iter().zip(b).enumerate() {
                compare(&format!("{name}[{index}]"), a, b, out);
            }
        }
        _ => {
            out.push(Field { name: name.to_owned(), old: Some(brief(old)), new: Some(brief(new)) })
        }
    }
}

fn brief(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(list) => text::count(list.len(), "item"),
        Value::Object(fields) => text::count(fields.len(), "field"),
        other => other.to_string(),
    }
}

fn json(content: &Content<'_>) -> Option<Value> {
    (content.format == Format::Json).then(|| serde_json::from_slice(&content.bytes).ok())?
}

/// The value as text, decoded if that is possible.
fn readable<'a>(content: &'a Content<'_>) -> Option<&'a str> {
    match content.format {
        Format::Binary | Format::Encrypted(_) => None,
        _ => std::str::from_utf8(&content.bytes).ok(),
    }
}

/// The first line of a value, or its size.
fn beginning(excerpt: &Excerpt, columns: usize) -> String {
    let content = Content::read(&excerpt.bytes);
    match (readable(&content), &content.format) {
        (_, Format::Kubernetes(kind)) => format!("Kubernetes {}", text::printable(kind)),
        (Some(""), _) => "(empty)".to_owned(),
        (Some(text), _) => text::fit(&text::readable(first_line(text).as_bytes()), columns),
        (None, _) => format!("{}, binary", text::size(excerpt.size as i64)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excerpt(bytes: &[u8]) -> Excerpt {
        Excerpt { bytes: bytes.to_vec(), size: bytes.len() }
    }

    fn described(old: Option<&[u8]>, new: Option<&[u8]>) -> String {
        let mut change = ValueChange {
            old: old.map(excerpt),
            new: new.map(excerpt),
            deleted: new.is_none(),
            ..ValueChange::default()
        };
        change.meta.version = if old.is_none() { 1 } else { 2 };
        describe(&change).into_iter().map(|(_, text)| text).collect()
    }

    fn changed(old: &str, new: &str) -> String {
        described(Some(old.as_bytes()), Some(new.as_bytes()))
    }

    #[test]
    fn changed_fields_of_json_are_named_the_telling_ones_first() {
        let old = r#"{"at":"2026-01-02T03:04:05Z","status":{"phase":"Pending"},"spec":{"n":1}}"#;
        let new = r#"{"at":"2026-01-02T03:04:06Z","status":{"phase":"Running"},"spec":{"n":1}}"#;
        assert_eq!(changed(old, new), "phase Pending → Running, at 05Z → 06Z");
        assert_eq!(
            changed(r#"{"a":1,"b":[1,2]}"#, r#"{"b":[1,3],"c":{}}"#),
            "-a 1, +c 0 fields, b[1] 2 → 3"
        );
        assert_eq!(changed("[1]", "[1,2]"), "1 item → 2 items");
        assert_eq!(changed("{}", "{ }"), "same JSON, other spaces or order");
        let many = |n: u8| format!("[{}]", [n.to_string().as_str(); 9].join(","));
        assert!(changed(&many(1), &many(2)).ends_with("[2] 1 → 2  +6 more"));
    }

    #[test]
    fn texts_show_the_lines_that_differ() {
        assert_eq!(changed("on", "off"), "on → off");
        assert_eq!(changed("on", ""), "on → (empty)");
        assert_eq!(changed("a\nrate: 1\nb", "a\nrate: 2\nc"), "b → c, rate 1 → 2");
        assert_eq!(changed("a\nc", "a\nb\nc"), "+b");
        assert_eq!(changed("same", "same"), "written again, same value");
    }

    #[test]
    fn binary_values_show_their_sizes() {
        assert_eq!(described(Some(b"\xff\0"), Some(b"\xff\0\x01")), "2 B → 3 B binary");
        assert_eq!(described(None, Some(b"\xff")), "new 1 B, binary");
        assert_eq!(described(Some(b"gone"), None), "was gone");
    }
}
