//! Reads durations, sizes and numbers that users type.
//!
//! Invariant: what [`duration`](crate::duration) and [`size`](crate::size) write is read back. Numbers
//! are exact, and one that is too large is refused.

use std::num::{IntErrorKind, NonZeroU64};
use std::time::Duration;

/// Why a text was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    #[error("{0:?} is not a duration like 500ms, 1.5s or 1h30m")]
    Duration(String),
    #[error("{0:?} is not a size like 500, 10k, 1.5MiB or 8GB")]
    Size(String),
    #[error("{0:?} is not a whole number above 0")]
    Positive(String),
    #[error("{0:?} is too large")]
    TooLarge(String),
}

const SECOND: u64 = 1_000_000_000;
/// Go's units in nanoseconds.
const GO_UNITS: [(&str, u64); 7] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3_600 * SECOND),
];

/// Exactly what Go's `time.ParseDuration` takes, but never negative. It is for the flags of the
/// server: a command line that works here must work with etcd.
pub fn go_duration(text: &str) -> Result<Duration, ParseError> {
    sum(text, text, &GO_UNITS)
}

/// A duration like `250ms`, `1.5s`, `1m30s` or `2d`. Case and spaces around units do not matter.
pub fn duration(text: &str) -> Result<Duration, ParseError> {
    let units = [&GO_UNITS[..], &[("d", 86_400 * SECOND)]].concat();
    sum(text, &text.trim().to_lowercase(), &units)
}

/// Like [`duration`], where a number without a unit is one of `unit`, such as `ms`.
pub fn duration_in(text: &str, unit: &str) -> Result<Duration, ParseError> {
    match split_number(text.trim().trim_start_matches('+')) {
        (number, "") if !number.is_empty() => duration(&format!("{text}{unit}")),
        _ => duration(text),
    }
}

/// Bytes: `500`, `10k`, `1.5 MiB`, `8GB`. All units are binary, as they are in etcd's manual, whose
/// "8GB" are 8 GiB. The result fits an `i64`.
pub fn size(text: &str) -> Result<u64, ParseError> {
    let wrong = || ParseError::Size(text.to_owned());
    let lower = text.trim().to_lowercase();
    let (number, unit) = split_number(lower.strip_prefix('+').unwrap_or(&lower));
    let power = match unit.trim_start() {
        "" | "b" => 0,
        "k" | "kb" | "ki" | "kib" => 1,
        "m" | "mb" | "mi" | "mib" => 2,
        "g" | "gb" | "gi" | "gib" => 3,
        "t" | "tb" | "ti" | "tib" => 4,
        _ => return Err(wrong()),
    };
    let bytes = times(number, 1 << (10 * power)).ok_or_else(wrong)?;
    i64::try_from(bytes).map(i64::unsigned_abs).map_err(|_| ParseError::TooLarge(text.to_owned()))
}

/// A count or a revision: a whole number above 0.
pub fn positive<T: TryFrom<u64>>(text: &str) -> Result<T, ParseError> {
    let too_large = || ParseError::TooLarge(text.to_owned());
    match text.parse::<NonZeroU64>() {
        Ok(number) => T::try_from(number.get()).map_err(|_| too_large()),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Err(too_large()),
        Err(_) => Err(ParseError::Positive(text.to_owned())),
    }
}

/// Adds up the numbers with their units in `text`; an error quotes `typed`.
fn sum(typed: &str, text: &str, units: &[(&str, u64)]) -> Result<Duration, ParseError> {
    let wrong = || ParseError::Duration(typed.to_owned());
    let takes_spaces = units.len() > GO_UNITS.len();
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    let mut nanos = 0_u128;
    loop {
        let (number, after) = split_number(rest);
        let (unit, after) = after.split_at(after.find(is_of_number).unwrap_or(after.len()));
        let unit = if takes_spaces { unit.trim() } else { unit };
        let (_, factor) = units.iter().find(|(name, _)| *name == unit).ok_or_else(wrong)?;
        nanos = nanos.saturating_add(times(number, *factor).ok_or_else(wrong)?);
        rest = after;
        if rest.is_empty() {
            let nanos = u64::try_from(nanos).map_err(|_| ParseError::TooLarge(typed.to_owned()));
            return nanos.map(Duration::from_nanos);
        }
    }
}

fn is_of_number(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}

fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c| !is_of_number(c)).unwrap_or(text.len()))
}

/// A decimal number times `factor`, rounded down; it saturates. `None` if it is no number.
fn times(number: &str, factor: u64) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }
    // Further digits are worth less than 1 with every factor.
    let fraction = fraction.get(..18).unwrap_or(fraction);
    let value = |digits: &str| {
        let next =
            |sum: u128, digit: u8| sum.saturating_mul(10).saturating_add((digit - b'0').into());
        digits.bytes().fold(0, next).saturating_mul(factor.into())
    };
    Some(value(whole).saturating_add(value(fraction) / 10_u128.pow(fraction.len() as u32)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_add_up() {
        let cases =
            [("0", 0), ("1h30m", 5_400_000), ("1.5h", 5_400_000), ("1m0.5s", 60_500), (".5s", 500)];
        for (text, millis) in cases.into_iter().chain([("250ms", 250), ("+2s", 2_000)]) {
            assert_eq!(go_duration(text), Ok(Duration::from_millis(millis)), "{text}");
            assert_eq!(duration(text), go_duration(text));
        }
        assert_eq!(duration("3µs"), Ok(Duration::from_micros(3)));
        assert_eq!(duration_in("1.5", "s"), duration_in("1500ms", "s"));
        for text in ["", "1", "-1h", "h", "1x", "1h2", ".s", "1..2s", "99999999999999h", "1 0s"] {
            assert!(duration(text).is_err() && go_duration(text).is_err(), "{text:?}");
        }
        for text in ["1 h", "1d", "5M"] {
            assert!(duration(text).is_ok() && go_duration(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_positive_number_fits_its_type() {
        assert_eq!(["1", "+7"].map(positive::<i64>), [Ok(1), Ok(7)]);
        for text in ["0", "-1", "", "1.5", "x"] {
            assert_eq!(positive::<i64>(text), Err(ParseError::Positive(text.into())));
        }
        for text in [&u64::MAX.to_string(), &"9".repeat(99)] {
            assert_eq!(positive::<i64>(text), Err(ParseError::TooLarge(text.into())));
        }
    }

    #[test]
    fn what_is_written_is_read() {
        for seconds in [42, 188, 7_500, 356_400] {
            assert_eq!(duration(&crate::duration(seconds)), Ok(Duration::from_secs(seconds)));
        }
        for bytes in [0, 500, 1_536, 8 << 30, 3 << 40] {
            assert_eq!(size(&crate::size(bytes)), Ok(bytes as u64));
        }
        assert_eq!(["8GB", "8g", "8Gi"].map(size), [Ok(8 << 30), Ok(8 << 30), Ok(8 << 30)]);
        for text in ["", "k", "-1", "1x", "1.2.3", "1 0", "9999999999T", &"9".repeat(99)] {
            assert!(size(text).is_err(), "{text:?}");
        }
    }
}
