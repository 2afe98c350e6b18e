//! A tree of data, and its YAML as `kubectl` prints it.
//!
//! Kubernetes' tools write YAML 1.1 with a Go package that sorts keys, does not indent lists, and
//! quotes what another type could be read from: `"yes"`, `"0644"`, `"12:30"`. A test compares the
//! result with theirs. One thing differs on purpose: long texts are not folded, so that a search
//! finds them.

use std::cmp::Ordering;
use text::order::Order as _;

#[derive(Clone, Debug, PartialEq)]
pub enum Node {
    Null,
    Bool(bool),
    Int(i64),
    Unsigned(u64),
    Float(f64),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    pub fn text(bytes: &[u8]) -> Self {
        Self::Text(String::from_utf8_lossy(bytes).into_owned())
    }

    /// The tree of a JSON document.
    pub fn json(value: serde_json::Value) -> Self {
        use serde_json::Value;
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(value),
            Value::Number(number) => match (number.as_i64(), number.as_u64()) {
                (Some(value), _) => Self::Int(value),
                (None, Some(value)) => Self::Unsigned(value),
                (None, None) => Self::Float(number.as_f64().unwrap_or_default()),
            },
            Value::String(text) => Self::Text(text),
            Value::Array(items) => Self::List(items.into_iter().map(Self::json).collect()),
            Value::Object(fields) => {
                Self::Map(fields.into_iter().map(|(key, value)| (key, Self::json(value))).collect())
            }
        }
    }

    /// The YAML of the tree.
    pub fn to_yaml(&self) -> String {
        let mut out = String::new();
        match self {
            Self::Map(fields) if !fields.is_empty() => write_map(&mut out, fields, 0, false),
            Self::List(items) if !items.is_empty() => write_list(&mut out, items, 0, false),
            scalar => write_scalar(&mut out, scalar, 0),
        }
        out
    }
}

/// With `begun`, the first key stands behind a dash, on a line that exists.
fn write_map(out: &mut String, fields: &[(String, Node)], indent: usize, begun: bool) {
    let mut sorted: Vec<&(String, Node)> = fields.iter().collect();
    sorted.order_by(|(a, _), (b, _)| compare(a, b));
    for (index, (key, value)) in sorted.into_iter().enumerate() {
        if index > 0 || !begun {
            push_spaces(out, indent);
        }
        if key.len() > LONGEST_SIMPLE_KEY {
            out.push_str("? ");
            write_text(out, key, None);
            out.push('\n');
            push_spaces(out, indent);
            out.push_str(": ");
            write_item(out, value, indent);
            continue;
        }
        write_text(out, key, None);
        out.push(':');
        match value {
            Node::Map(fields) if !fields.is_empty() => {
                out.push('\n');
                write_map(out, fields, indent + 2, false);
            }
            Node::List(items) if !items.is_empty() => {
                out.push('\n');
                write_list(out, items, indent, false);
            }
            scalar => {
                out.push(' ');
                write_scalar(out, scalar, indent + 2);
            }
        }
    }
}

/// Keys with more bytes have a line of their own.
const LONGEST_SIMPLE_KEY: usize = 128;

fn write_list(out: &mut String, items: &[Node], indent: usize, begun: bool) {
    for (index, item) in items.iter().enumerate() {
        if index > 0 || !begun {
            push_spaces(out, indent);
        }
        out.push_str("- ");
        write_item(out, item, indent);
    }
}

/// Writes what follows `- ` or `: ` at the indentation.
fn write_item(out: &mut String, item: &Node, indent: usize) {
    match item {
        Node::Map(fields) if !fields.is_empty() => write_map(out, fields, indent + 2, true),
        Node::List(items) if !items.is_empty() => write_list(out, items, indent + 2, true),
        scalar => write_scalar(out, scalar, indent + 2),
    }
}

fn push_spaces(out: &mut String, count: usize) {
    out.extend(std::iter::repeat_n(' ', count));
}

/// Writes a value that needs no lines of its own, and ends its line.
fn write_scalar(out: &mut String, scalar: &Node, indent: usize) {
    match scalar {
        Node::Null => out.push_str("null"),
        Node::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Node::Int(value) => out.push_str(&value.to_string()),
        Node::Unsigned(value) => out.push_str(&value.to_string()),
        Node::Float(value) => out.push_str(&float(*value)),
        Node::Text(text) => return write_text_value(out, text, indent),
        Node::List(_) => out.push_str("[]"),
        Node::Map(_) => out.push_str("{}"),
    }
    out.push('\n');
}

fn write_text_value(out: &mut String, text: &str, indent: usize) {
    write_text(out, text, Some(indent));
    if !out.ends_with('\n') {
        out.push('\n');
    }
}

/// Like Go's `strconv.FormatFloat` with the format `g`.
fn float(value: f64) -> String {
    let scientific = format!("{value:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    match exponent.parse().unwrap_or_default() {
        -4..6 => value.to_string(),
        exponent @ ..0 => format!("{digits}e-{:02}", -exponent),
        exponent => format!("{digits}e+{exponent:02}"),
    }
}

/// Writes a text in the simplest style that reads back as the same text. Without `block`, the
/// indentation of further lines, it stays on one line.
fn write_text(out: &mut String, text: &str, block: Option<usize>) {
    let shape = Shape::of(text);
    if text.contains('\n') {
        match block.filter(|_| !shape.trailing_space && !shape.space_before_break && !shape.special)
        {
            Some(indent) => write_lines(out, text, indent),
            None => write_quoted(out, text),
        }
    } else if !is_text(text) || shape.special {
        write_quoted(out, text);
    } else if shape.indicator || shape.leading_space || shape.trailing_space {
        out.push('\'');
        out.push_str(&text.replace('\'', "''"));
        out.push('\'');
    } else {
        out.push_str(text);
    }
}

/// Writes several lines as they are.
fn write_lines(out: &mut String, text: &str, indent: usize) {
    out.push('|');
    if text.starts_with([' ', '\n']) {
        out.push('2');
    }
    match text.strip_suffix('\n') {
        None => out.push('-'),
        Some(rest) if rest.is_empty() || rest.ends_with('\n') => out.push('+'),
        Some(_) => {}
    }
    out.push('\n');
    for line in text.split_inclusive('\n') {
        if line != "\n" {
            push_spaces(out, indent);
        }
        out.push_str(line);
    }
}

fn write_quoted(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            '\r' => out.push_str("\\r"),
            '\0' => out.push_str("\\0"),
            '\u{7}' => out.push_str("\\a"),
            '\u{8}' => out.push_str("\\b"),
            '\u{b}' => out.push_str("\\v"),
            '\u{c}' => out.push_str("\\f"),
            '\u{1b}' => out.push_str("\\e"),
            '\u{85}' => out.push_str("\\N"),
            '\u{2028}' => out.push_str("\\L"),
            '\u{2029}' => out.push_str("\\P"),
            c if !is_special(c) => out.push(c),
            c => out.push_str(&match u32::from(c) {
                code @ ..0x100 => format!("\\x{code:02X}"),
                code @ ..0x1_0000 => format!("\\u{code:04X}"),
                code => format!("\\U{code:08X}"),
            }),
        }
    }
    out.push('"');
}

/// Characters that are written as escapes only.
fn is_special(c: char) -> bool {
    !matches!(c, '\n' | ' '..='~' | '\u{a0}'..='\u{2027}' | '\u{202a}'..='\u{fefe}'
        | '\u{ff00}'..='\u{fffd}')
}

/// What decides in which style a text can be written.
#[derive(Default)]
struct Shape {
    leading_space: bool,
    trailing_space: bool,
    space_before_break: bool,
    special: bool,
    /// Whether a part of the text would be taken for YAML.
    indicator: bool,
}

impl Shape {
    fn of(text: &str) -> Self {
        let mut shape = Self {
            leading_space: text.starts_with([' ', '\n']),
            trailing_space: text.ends_with(' '),
            space_before_break: text.contains(" \n"),
            special: text.chars().any(is_special),
            indicator: text.starts_with("---") || text.starts_with("..."),
        };
        let mut before = ' ';
        let mut characters = text.chars().peekable();
        let mut first = true;
        while let Some(c) = characters.next() {
            let ends = characters.peek().is_none_or(|next| matches!(next, ' ' | '\t'));
            shape.indicator |= match c {
                '#' | ',' | '[' | ']' | '{' | '}' | '&' | '*' | '!' | '|' | '>' | '\'' | '"'
                | '%' | '@' | '`'
                    if first =>
                {
                    true
                }
                '?' | '-' if first => ends,
                ':' => ends,
                '#' => matches!(before, ' ' | '\t'),
                _ => false,
            };
            (before, first) = (c, false);
        }
        shape
    }
}

/// Words that YAML 1.1 reads as a truth value, as nothing or as a number.
#[rustfmt::skip]
const WORDS: [&str; 39] = [
    "y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON",
    "n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF",
    "", "~", "null", "Null", "NULL", ".nan", ".NaN", ".NAN",
    ".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF", "-.inf", "-.Inf", "-.INF",
];

/// Whether YAML 1.1 reads this as a text if it is not quoted.
fn is_text(text: &str) -> bool {
    match text.as_bytes() {
        _ if WORDS.contains(&text) => false,
        [b'.', ..] => !is_float(text),
        [b'0'..=b'9' | b'+' | b'-', ..] => {
            let plain = text.replace('_', "");
            !(is_integer(&plain) || is_float(&plain) || is_date(text) || is_sexagesimal(text))
        }
        _ => true,
    }
}

fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let lower = digits.to_ascii_lowercase();
    let (digits, radix) = match lower.get(..2) {
        Some("0x") => (&lower[2..], 16),
        Some("0b") => (&lower[2..], 2),
        Some("0o") => (&lower[2..], 8),
        _ => (&*lower, 10),
    };
    u64::from_str_radix(digits, radix).is_ok() && !digits.starts_with('+')
}

fn is_float(text: &str) -> bool {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    digits.starts_with(|c: char| c == '.' || c.is_ascii_digit())
        && digits.parse::<f64>().is_ok_and(f64::is_finite)
}

/// Whether it is a date, with or without a time: `2026-1-2`, `2026-01-02T03:04:05Z`.
fn is_date(text: &str) -> bool {
    let (date, time) = match text.find(['T', 't', ' ']) {
        Some(at) => (&text[..at], Some((&text[at..at + 1], &text[at + 1..]))),
        None => (text, None),
    };
    let parts: Vec<&str> = date.split('-').collect();
    let [year, month, day] = parts[..] else { return false };
    let number = |text: &str, least: u32, most: u32| {
        text.len() <= 2 && text.parse().is_ok_and(|it: u32| (least..=most).contains(&it))
    };
    let is_day = year.len() == 4
        && year.bytes().all(|b| b.is_ascii_digit())
        && number(month, 1, 12)
        && number(day, 1, 31);
    let Some((separator, time)) = time else { return is_day };
    let clock = match (separator, time.find(['Z', '+', '-'])) {
        (" ", None) => time,
        ("T" | "t", Some(at)) if time[at..] == *"Z" || time.len() - at == 6 => &time[..at],
        _ => return false,
    };
    let parts: Vec<&str> = clock.split(':').collect();
    let [hour, minute, second] = parts[..] else { return false };
    let second = second.split('.').next().unwrap_or_default();
    is_day && number(hour, 0, 23) && number(minute, 0, 59) && number(second, 0, 59)
}

/// Whether YAML 1.1 reads it as a number to the base of 60: `12:30`.
fn is_sexagesimal(text: &str) -> bool {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let mut parts = digits.split(':');
    let first = parts.next().unwrap_or_default();
    let is_number = |text: &str| text.bytes().all(|b| b.is_ascii_digit() || b == b'_');
    let mut rest: Vec<&str> = parts.collect();
    let Some(last) = rest.last_mut() else { return false };
    if let Some((whole, fraction)) = last.split_once('.')
        && is_number(fraction)
    {
        *last = whole;
    }
    first.starts_with(|c: char| c.is_ascii_digit())
        && is_number(first)
        && rest
            .iter()
            .all(|part| matches!(part.as_bytes(), [b'0'..=b'9'] | [b'0'..=b'5', b'0'..=b'9']))
}

/// The order of keys: letters after other characters, and numbers by their value, so that `a9` comes
/// before `a10`.
fn compare(a: &str, b: &str) -> Ordering {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    let Some(at) = a.iter().zip(&b).position(|(a, b)| a != b) else { return a.len().cmp(&b.len()) };
    match (a[at].is_alphabetic(), b[at].is_alphabetic()) {
        (true, true) => return a[at].cmp(&b[at]),
        (false, true) => return Ordering::Less,
        (true, false) => return Ordering::Greater,
        (false, false) => {}
    }
    // Zeros inside a number count, and leading ones do not.
    let mut digits_before = a[..at].iter().rev().take_while(|c| c.is_ascii_digit());
    let inside = (a[at] == '0' || b[at] == '0') && digits_before.any(|c| *c != '0');
    let number = |text: &[char]| {
        let digits = text[at..].iter().map_while(|c| c.to_digit(10));
        digits.fold((i64::from(inside), 0), |(value, length), digit| {
            (value.wrapping_mul(10).wrapping_add(i64::from(digit)), length + 1)
        })
    };
    number(&a).cmp(&number(&b)).then(a[at].cmp(&b[at]))
}
