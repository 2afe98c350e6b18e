//! The times in logs, as etcd and the programs that keep its lines write them.
//!
//! Invariant: a time without a zone is marked as such.
//!
//! The digits are read here, because a release build does not optimise jiff, and a log has millions of them.

use jiff::civil::DateTime;
use jiff::tz::Offset;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Without a zone, the time is read as UTC.
    pub unix_ms: u64,
    pub has_zone: bool,
}

impl Stamp {
    /// The time with which a text begins: `2026-01-02T15:04:05`, also with a space for the `T` or slashes in
    /// the date, and perhaps a fraction and a zone.
    pub fn at_start(text: &str) -> Option<Self> {
        let bytes = text.as_bytes();
        let separators = [4, 7, 10, 13, 16].map(|at| bytes.get(at).copied().unwrap_or_default());
        if !matches!(separators, [b'-' | b'/', b'-' | b'/', b'T' | b' ', b':', b':']) {
            return None;
        }
        let pair = |at: usize| digits(text, at, 2).map(|number| number as i8);
        let year = digits(text, 0, 4)? as i16;
        let civil = DateTime::new(year, pair(5)?, pair(8)?, pair(11)?, pair(14)?, pair(17)?, 0);
        let seconds = Offset::UTC.to_timestamp(civil.ok()?).ok()?.as_second();
        let (millis, rest) = fraction(text.get(19..)?);
        let offset_s = offset_s(rest);
        let unix_ms = (seconds - offset_s.unwrap_or(0)) * 1_000 + millis;
        Some(Self { unix_ms: u64::try_from(unix_ms).ok()?, has_zone: offset_s.is_some() })
    }
}

fn digits(text: &str, at: usize, count: usize) -> Option<i64> {
    let add = |number: i64, digit: &u8| {
        digit.is_ascii_digit().then(|| number * 10 + i64::from(digit - b'0'))
    };
    text.as_bytes().get(at..at + count)?.iter().try_fold(0, add)
}

/// The milliseconds of a leading `.123456`, and the text after it.
fn fraction(text: &str) -> (i64, &str) {
    let Some(after) = text.strip_prefix('.') else { return (0, text) };
    let length = after.bytes().take_while(u8::is_ascii_digit).count();
    let used = length.min(3);
    (digits(after, 0, used).unwrap_or(0) * 10_i64.pow(3 - used as u32), &after[length..])
}

/// Seconds east of UTC of a leading `Z`, ` UTC`, `+02:00` or `+0200`. Other names of zones are ambiguous.
pub fn offset_s(text: &str) -> Option<i64> {
    let sign = match text.as_bytes().first()? {
        b'+' => 1,
        b'-' => -1,
        b'Z' => return Some(0),
        _ => return text.starts_with(" UTC").then_some(0),
    };
    let minutes = digits(text, 3, 2).or_else(|| digits(text, 4, 2))?;
    Some(sign * (digits(text, 1, 2)? * 3_600 + minutes * 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_gives_the_same_instant() {
        for (text, millis, has_zone) in [
            ("2026-01-02T15:04:05Z", 0, true),
            ("2026-01-02T15:04:05.123456789Z stderr F", 123, true),
            ("2026-01-02T17:04:05.5+0200", 500, true),
            ("2026-01-02T09:34:05.120-05:30", 120, true),
            ("2026-01-02 15:04:05 UTC h1", 0, true),
            ("2026-01-02 15:04:05 CET h1", 0, false),
            ("2026/01/02 15:04:05 INFO", 0, false),
        ] {
            let unix_ms = 1_767_366_245_000 + millis;
            assert_eq!(Stamp::at_start(text), Some(Stamp { unix_ms, has_zone }), "{text}");
        }
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for text in ["", "2026-13-02T15:04:05Z", "0001-01-01T00:00:00Z", "2026-01-02T15:04:é5"] {
            assert_eq!(Stamp::at_start(text), None, "{text}");
        }
    }
}
