//! The point in time that a user asks for, and times in messages.
//!
//! Invariant: a printed time has its UTC offset and can be pasted. An ambiguous local time is refused.

use jiff::{Span, Timestamp, Zoned, civil, tz::TimeZone};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum At {
    #[default]
    Latest,
    /// Milliseconds since 1970.
    Time(u64),
    /// With its timeline, because revisions repeat after a restore.
    Revision(i64, Option<u64>),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AtError {
    #[error(
        "write a revision, or a time like 03:12, \"10 min ago\", \"2026-12-31 03:12\" or 2026-12-31T03:12:00Z"
    )]
    Syntax,
    #[error(
        "daylight saving time repeats or skips this time: write it with the date and the UTC offset"
    )]
    Ambiguous,
}

impl std::str::FromStr for At {
    type Err = AtError;

    fn from_str(text: &str) -> Result<Self, AtError> {
        Self::parse(text.trim(), &Zoned::now())
    }
}

impl At {
    pub(crate) fn parse(text: &str, now: &Zoned) -> Result<Self, AtError> {
        let (number, timeline) = text.split_once('@').map_or((text, None), |(a, b)| (a, Some(b)));
        // `0312` may be meant as a time.
        let revision = number.parse().ok().filter(|_| !number.starts_with(['0', '-', '+']));
        if let (Some(revision), Ok(timeline)) = (revision, timeline.map(str::parse).transpose()) {
            return Ok(Self::Revision(revision, timeline));
        }
        let time = match text.parse::<Timestamp>() {
            _ if ["latest", "now"].contains(&text) => return Ok(Self::Latest),
            _ if text.ends_with(" ago") => text
                .parse::<Span>()
                .and_then(|it| now.checked_add(it))
                .map_err(|_| AtError::Syntax)?
                .timestamp(),
            Ok(time) => time,
            Err(_) => match text.strip_suffix('Z').or(text.strip_suffix(" UTC")) {
                Some(text) => local(text, &now.with_time_zone(TimeZone::UTC))?,
                None => local(text, now)?,
            },
        };
        u64::try_from(time.as_millisecond()).map(Self::Time).map_err(|_| AtError::Syntax)
    }
}

/// A time without a date is its last occurrence.
fn local(text: &str, now: &Zoned) -> Result<Timestamp, AtError> {
    // The library would ignore an offset or a zone.
    let (hour, _) = text
        .split_once(':')
        .filter(|(_, rest)| !rest.contains(['+', '-', '[']))
        .ok_or(AtError::Syntax)?;
    let civil = match hour.len() {
        1 | 2 => {
            format!("{hour:0>2}{}", &text[hour.len()..]).parse::<civil::Time>().and_then(|time| {
                Ok(if time > now.time() { now.date().yesterday()? } else { now.date() }
                    .to_datetime(time))
            })
        }
        _ => text.parse(),
    };
    let time = now.time_zone().to_ambiguous_timestamp(civil.map_err(|_| AtError::Syntax)?);
    time.unambiguous().map_err(|_| AtError::Ambiguous)
}

pub fn now_ms() -> u64 {
    Timestamp::now().as_millisecond().max(0) as u64
}

fn zoned(unix_ms: u64) -> Zoned {
    Timestamp::from_millisecond(unix_ms as i64).unwrap_or_default().to_zoned(TimeZone::system())
}

/// Local time, rounded down to the second.
pub fn time_text(unix_ms: u64) -> String {
    zoned(unix_ms).strftime("%Y-%m-%dT%H:%M:%S%:z").to_string()
}

pub fn zone_text(unix_ms: u64) -> String {
    zoned(unix_ms).strftime("%Z").to_string()
}
