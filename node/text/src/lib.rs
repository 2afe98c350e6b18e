//! Formats keys, sizes and times, and fits text into columns.
//!
//! Keys and values are bytes. [`escape`] writes any of them on one line, and [`unescape`] returns
//! exactly the same bytes, so that keys that are not UTF-8 can be shown and typed.

pub mod diff;
pub mod encoding;
pub mod glyph;
pub mod markup;
pub mod order;
pub mod parse;
pub mod shell;

use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

/// Writes visible characters as they are, and all other bytes as `\xNN`. Spaces at either end count
/// as invisible.
pub fn escape(bytes: &[u8]) -> String {
    let (rest, end) = split_spaces(bytes, false);
    let (start, middle) = split_spaces(rest, true);
    let mut out = String::with_capacity(bytes.len());
    push_hex(&mut out, start);
    push_escaped(&mut out, middle, false);
    push_hex(&mut out, end);
    out
}

/// Splits off the spaces at the start or at the end.
fn split_spaces(bytes: &[u8], start: bool) -> (&[u8], &[u8]) {
    let is_other = |byte: &u8| *byte != b' ';
    let at = match start {
        true => bytes.iter().position(is_other).unwrap_or(bytes.len()),
        false => bytes.iter().rposition(is_other).map_or(0, |last| last + 1),
    };
    bytes.split_at(at)
}

/// Like [`escape`], for text over several lines: newlines, tabs and all spaces stay.
pub fn escape_lines(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    push_escaped(&mut out, bytes, true);
    out
}

fn push_escaped(out: &mut String, bytes: &[u8], lines: bool) {
    for piece in pieces(bytes) {
        match piece {
            Piece::Text(text) => out.push_str(&text.replace('\\', "\\\\")),
            Piece::Hidden(c @ ('\n' | '\t')) if lines => out.push(c),
            Piece::Hidden(c) => push_hex(out, c.encode_utf8(&mut [0; 4]).as_bytes()),
            Piece::Byte(byte) => push_hex(out, &[byte]),
        }
    }
}

/// Writes invisible characters as `‹U+200B›`, and bytes that are not text as `‹FF›`. Tabs become
/// spaces. The result is for reading only.
pub fn readable(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for piece in pieces(bytes) {
        match piece {
            Piece::Text(text) => out.push_str(text),
            Piece::Hidden('\t') => out.push_str("    "),
            Piece::Hidden(c) => out.push_str(&format!("‹U+{:04X}›", u32::from(c))),
            Piece::Byte(byte) => out.push_str(&format!("‹{byte:02X}›")),
        }
    }
    out
}

enum Piece<'a> {
    Text(&'a str),
    Hidden(char),
    /// Not part of a character.
    Byte(u8),
}

fn pieces(bytes: &[u8]) -> impl Iterator<Item = Piece<'_>> {
    bytes.utf8_chunks().flat_map(|chunk| {
        let text = glyph::clusters(chunk.valid()).flat_map(|(cluster, visible)| match visible {
            true => vec![Piece::Text(cluster)],
            // A cluster may consist of a visible letter and an invisible character.
            false => cluster.char_indices().map(|(at, c)| alone(&cluster[at..], c)).collect(),
        });
        text.chain(chunk.invalid().iter().map(|byte| Piece::Byte(*byte)))
    })
}

/// The first character of `text`, which is `c`, without what follows.
fn alone(text: &str, c: char) -> Piece<'_> {
    let text = &text[..c.len_utf8()];
    match glyph::clusters(text).all(|(_, visible)| visible) {
        true => Piece::Text(text),
        false => Piece::Hidden(c),
    }
}

fn push_hex(out: &mut String, bytes: &[u8]) {
    for byte in bytes {
        out.push_str(&format!("\\x{byte:02x}"));
    }
}

/// The bytes that [`escape`] wrote. `\n` and `\t` are accepted as well.
pub fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        out.extend_from_slice(&rest.as_bytes()[..at]);
        let escape = &rest[at + 1..];
        match escape.chars().next() {
            Some('\\') => out.push(b'\\'),
            Some('n') => out.push(b'\n'),
            Some('t') => out.push(b'\t'),
            Some('x') => {
                let digits = escape.get(1..3).ok_or("\\x needs two hexadecimal digits")?;
                let byte = u8::from_str_radix(digits, 16)
                    .map_err(|_| format!("\\x{digits} is not a byte in hexadecimal"))?;
                out.push(byte);
                rest = &escape[3..];
                continue;
            }
            _ => return Err("after \\ comes \\, n, t or xNN (write \\\\ for a backslash)".into()),
        }
        rest = &escape[1..];
    }
    out.extend_from_slice(rest.as_bytes());
    Ok(out)
}

/// A name for a file with the value of a key: the last part of the key, and an ending if it has none.
pub fn file_name(key: &[u8], extension: &str) -> String {
    let last = key.rsplit(|byte| *byte == b'/').find(|part| !part.is_empty()).unwrap_or(b"value");
    let is_usual = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
    let name: String = String::from_utf8_lossy(last)
        .trim_start_matches(['.', '-'])
        .chars()
        .take(80)
        .map(|c| if is_usual(c) { c } else { '_' })
        .collect();
    match name.rsplit_once('.') {
        Some((start, end)) if !start.is_empty() && matches!(end.len(), 2..=4) => name,
        _ => format!("{name}.{extension}"),
    }
}

/// The text with Unix line breaks.
pub fn unix(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Cuts text to `width` columns, the last one an ellipsis if something was cut.
pub fn fit(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let room = width.saturating_sub(1);
    let mut out = chop(text, room).first().copied().unwrap_or_default().to_owned();
    if out.width() > room {
        out.clear();
    }
    if width > 0 {
        out.push('…');
    }
    out
}

/// Breaks text into lines of at most `width` columns, at spaces where there are any.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split(' ') {
        if !line.is_empty() && line.width() + 1 + word.width() > width {
            lines.push(std::mem::take(&mut line));
        }
        if !line.is_empty() {
            line.push(' ');
        }
        let mut parts = chop(word, width.max(1)).into_iter();
        line.push_str(parts.next().unwrap_or_default());
        for part in parts {
            lines.push(std::mem::replace(&mut line, part.to_owned()));
        }
    }
    lines.push(line);
    lines
}

/// Breaks a line after every `width` columns, but never inside a character.
pub fn chop(line: &str, width: usize) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut from, mut used) = (0, 0);
    for (at, cluster) in line.grapheme_indices(true) {
        let columns = cluster.width();
        if used + columns > width && at > from {
            parts.push(&line[from..at]);
            (from, used) = (at, 0);
        }
        used += columns;
    }
    parts.push(&line[from..]);
    parts
}

/// The rest of a line after its first `columns` columns.
pub fn skip_columns(line: &str, columns: usize) -> &str {
    let mut used = 0;
    for (at, cluster) in line.grapheme_indices(true) {
        if used >= columns {
            return &line[at..];
        }
        used += cluster.width();
    }
    ""
}

/// Aligns the cells of rows in columns, two spaces apart.
pub fn table(rows: &[Vec<String>]) -> String {
    table_with(rows, |_| false)
}

/// Like [`table`]; the columns for whose index `is_right` holds are aligned on the right.
pub fn table_with(rows: &[Vec<String>], is_right: fn(usize) -> bool) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widest = |at: usize| rows.iter().filter_map(|row| Some(row.get(at)?.width())).max();
    let widths: Vec<usize> = (0..columns).map(|at| widest(at).unwrap_or(0)).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().enumerate().map(|(at, cell)| {
            let gap = " ".repeat(widths[at] - cell.width());
            if is_right(at) { format!("{gap}{cell}") } else { format!("{cell}{gap}") }
        });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// Replaces control characters, which would move the terminal's cursor.
pub fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// With the first letter in upper case.
pub fn capitalized(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}

/// `1 node`, `3 nodes`.
pub fn count(number: usize, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

/// Like [`count`], for large numbers: `1,432 errors`.
pub fn count_with_commas(count: u64, what: &str) -> String {
    format!("{} {what}{}", number(count), if count == 1 { "" } else { "s" })
}

/// `1 key`, `1,432 keys`.
pub fn keys(count: u64) -> String {
    count_with_commas(count, "key")
}

/// `a`, `a and b`, or `a, b and c`.
pub fn listed(names: &[String]) -> String {
    match names {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

/// 26_345_472 → `25.1 MiB`.
pub fn size(bytes: i64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes.max(0) as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit < UNITS.len() - 1 {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 || value >= 100.0 {
        format!("{value:.0} {}", UNITS[unit])
    } else {
        format!("{value:.1} {}", UNITS[unit])
    }
}

/// The rate of a link: 64_000 → `64 kB/s`. It is decimal, as the limits of links are typed.
pub fn rate(bytes_per_second: u64) -> String {
    match bytes_per_second {
        bytes @ 0..1_000 => format!("{bytes} B/s"),
        bytes @ 1_000..1_000_000 => format!("{} kB/s", bytes / 1_000),
        bytes @ 1_000_000..1_000_000_000 => format!("{} MB/s", bytes / 1_000_000),
        bytes => format!("{} GB/s", bytes / 1_000_000_000),
    }
}

/// 1234567 → `1,234,567`.
pub fn number(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Seconds as `42s`, `3m08s`, `2h05m`, `4d3h`.
pub fn duration(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{}h{:02}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d{}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

/// Microseconds as `0.43 ms`, `12 ms`, `1.2 s`.
pub fn latency(micros: u64) -> String {
    let ms = micros as f64 / 1_000.0;
    if ms < 10.0 {
        format!("{ms:.2} ms")
    } else if ms < 1_000.0 {
        format!("{ms:.0} ms")
    } else {
        format!("{:.1} s", ms / 1_000.0)
    }
}

/// Milliseconds since the epoch as `15:04:05` in the zone `offset_s` east of UTC.
pub fn clock(unix_ms: u64, offset_s: i32) -> String {
    let seconds = (unix_ms / 1_000) as i64 + i64::from(offset_s);
    let of_day = seconds.rem_euclid(86_400);
    format!("{:02}:{:02}:{:02}", of_day / 3_600, of_day % 3_600 / 60, of_day % 60)
}

/// The zone `offset_s` east of UTC: `UTC`, `UTC+05:30`.
pub fn zone(offset_s: i32) -> String {
    if offset_s == 0 {
        return "UTC".to_owned();
    }
    let sign = if offset_s < 0 { '-' } else { '+' };
    let minutes = offset_s.unsigned_abs() / 60;
    format!("UTC{sign}{:02}:{:02}", minutes / 60, minutes % 60)
}

/// Whether a text passes a filter: it contains the filter or, for `!text`, does not contain `text`.
///
/// The case matters only if the filter has an upper case letter.
pub fn passes(text: &str, filter: &str) -> bool {
    match filter.strip_prefix('!') {
        Some(unwanted) => unwanted.is_empty() || !contains(text, unwanted),
        None => contains(text, filter),
    }
}

/// Whether a search for `needle` finds the key.
pub fn finds(key: &[u8], needle: &str) -> bool {
    passes(&escape(key), needle)
}

fn contains(text: &str, needle: &str) -> bool {
    if needle.is_empty() || needle.chars().any(char::is_uppercase) {
        text.contains(needle)
    } else {
        text.to_lowercase().contains(needle)
    }
}

/// A sort key that puts `n2` before `n10`.
pub fn natural(name: &str) -> (String, u64, String) {
    let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let (stem, number) = name.split_at(name.len() - digits);
    (stem.to_owned(), number.parse().unwrap_or(0), name.to_owned())
}

/// A member id as etcd's tools print it.
pub fn member_id(id: u64) -> String {
    format!("{id:x}")
}

/// A lease id as etcdctl reads it and as the keys of locks have it: a negative one has a sign.
pub fn lease_id(id: i64) -> String {
    format!("{}{:x}", if id < 0 { "-" } else { "" }, id.unsigned_abs())
}

const BAR_WIDTH: u64 = 24;

/// How far some work is, as a bar.
pub fn progress_bar(percent: u64) -> String {
    let full = (percent.min(100) * BAR_WIDTH / 100) as usize;
    format!("▕{}{}▏", "█".repeat(full), "·".repeat(BAR_WIDTH as usize - full))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_string_survives_escaping() {
        // Every single byte, every pair around the interesting ones, and real text.
        let mut cases: Vec<Vec<u8>> = (0..=255u8).map(|b| vec![b]).collect();
        for a in [0, b'\\', b'x', b'n', 0x7f, 0xc3, 0xff] {
            for b in 0..=255u8 {
                cases.push(vec![a, b]);
            }
        }
        cases.push("ключ/鍵\u{200b}/\u{0301}".as_bytes().to_vec());
        for case in cases {
            let shown = escape(&case);
            assert!(!shown.chars().any(char::is_control), "{shown:?}");
            assert_eq!(unescape(&shown), Ok(case.clone()));
            assert_eq!(unescape(&escape_lines(&case)), Ok(case));
        }
    }

    #[test]
    fn text_is_shown_as_it_is_and_what_hides_in_it_is_marked() {
        for text in ["नमस्ते दुनिया", "สวัสดี", "👩‍👩‍👧 ❤️", "C:\\path"]
        {
            assert_eq!(readable(text.as_bytes()), text);
        }
        assert_eq!(escape("नमस्ते".as_bytes()), "नमस्ते");
        assert_eq!(readable("a\u{200b}b\u{202e}c".as_bytes()), "a‹U+200B›b‹U+202E›c");
        assert_eq!(readable(b"a\tb\xff"), "a    b‹FF›");
        assert_eq!(escape("a\u{200d}b".as_bytes()), "a\\xe2\\x80\\x8db");
    }

    #[test]
    fn a_key_of_blanks_can_be_seen() {
        assert_eq!(escape(b"  "), "\\x20\\x20");
        assert_eq!(escape(b" a b "), "\\x20a b\\x20");
        assert_eq!(escape("\u{a0}".as_bytes()), "\\xc2\\xa0");
        assert_eq!(escape_lines(b" a "), " a ");
    }

    #[test]
    fn files_are_named_after_keys() {
        for (key, name) in [
            ("/registry/pods/shop/web", "web.yaml"),
            ("/app/limits.json", "limits.json"),
            ("/a/10.0.0.1", "10.0.0.1.yaml"),
            ("/app/", "app.yaml"),
            ("..", ".yaml"),
            ("a b:c", "a_b_c.yaml"),
        ] {
            assert_eq!(file_name(key.as_bytes(), "yaml"), name);
        }
    }

    #[test]
    fn mistyped_escapes_are_refused_not_guessed() {
        assert!(unescape("\\q").is_err());
        assert!(unescape("\\x4").is_err());
        assert!(unescape("\\xéé").is_err());
        assert!(unescape("tail\\").is_err());
    }

    #[test]
    fn fitting_counts_columns_not_characters() {
        assert_eq!(fit("abcdef", 4), "abc…");
        assert_eq!(fit("鍵鍵鍵", 4), "鍵…");
        assert_eq!(fit("abc", 3), "abc");
        assert_eq!(fit("abc", 0), "");
        assert_eq!(fit("नमस्ते दुनिया", 5), "नमस्ते…");
        assert_eq!(skip_columns("鍵ab", 2), "ab");
    }

    #[test]
    fn wrapping_never_exceeds_the_width_and_loses_no_word() {
        let text = "writes stop until one more member is back averyveryverylongword";
        for width in 5..40 {
            let lines = wrap(text, width);
            assert!(lines.iter().all(|line| line.width() <= width), "{lines:?}");
            assert_eq!(lines.join("").replace(' ', ""), text.replace(' ', ""));
        }
    }

    #[test]
    fn numbers_read_well() {
        assert_eq!(size(0), "0 B");
        assert_eq!(size(20_480), "20.0 KiB");
        assert_eq!(number(1_234_567), "1,234,567");
        assert_eq!(duration(188), "3m08s");
        assert_eq!([26, -26, i64::MIN].map(lease_id), ["1a", "-1a", "-8000000000000000"]);
        assert_eq!(latency(430), "0.43 ms");
        assert_eq!(clock(0, 3_600), "01:00:00");
        assert_eq!(clock(0, -1), "23:59:59");
        assert_eq!([zone(0), zone(19_800), zone(-3_600)], ["UTC", "UTC+05:30", "UTC-01:00"]);
        assert_eq!([count(1, "node"), count(2, "node")], ["1 node", "2 nodes"]);
    }

    #[test]
    fn columns_line_up_on_the_screen_and_lines_do_not_trail() {
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let rows = [row(["鍵鍵", "ÄÖ", "WHY"]), row(["n1", "x", ""])];
        assert_eq!(table(&rows), "鍵鍵  ÄÖ  WHY\nn1    x\n");
        assert_eq!(table_with(&rows, |at| at > 0), "鍵鍵  ÄÖ  WHY\nn1     x\n");
    }
}
