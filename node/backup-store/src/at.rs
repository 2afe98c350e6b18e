//! The point in time that a user asks for, and times in messages.
//!
//! Invariant: a printed time has its UTC offset and can be pasted. An ambiguous local time is refused.

use jiff::{
    Span, Timestamp, ZonedDateTime, civil,
    tz::{Offset, TimeZone},
};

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
        "write a revision, or a time like 03:12, \"10 min ago\", \"yesterday 03:12\", \"2026-12-31 03:12\" or 2026-12-31T03:12:00Z"
    )]
    Syntax,
    #[error(
        "daylight saving time repeats or skips this time: write it with the date and the UTC offset"
    )]
    Ambiguous,
    #[error("that date is on another day of the week")]
    Weekday,
    #[error("{0} is not the local time zone at that time: write its UTC offset, like +01:00")]
    Zone(String),
}

impl std::str::FromStr for At {
    type Err = AtError;

    fn from_str(text: &str) -> Result<Self, AtError> {
        Self::parse(text.trim(), &ZonedDateTime::now())
    }
}

impl At {
    pub(crate) fn parse(text: &str, now: &ZonedDateTime) -> Result<Self, AtError> {
        let (number, timeline) = text.split_once('@').map_or((text, None), |(a, b)| (a, Some(b)));
        // `0312` may be meant as a time.
        let revision = number.parse().ok().filter(|_| !number.starts_with(['0', '-', '+']));
        if let (Some(revision), Ok(timeline)) = (revision, timeline.map(str::parse).transpose()) {
            return Ok(Self::Revision(revision, timeline));
        }
        let time = if ["latest", "now"].contains(&text) {
            return Ok(Self::Latest);
        } else if let Some(span) = text.strip_suffix(" ago").or(text.strip_prefix('-')) {
            before(span, now).ok_or(AtError::Syntax)?
        } else if let Some(seconds) = text.strip_prefix('@') {
            let since: jiff::SignedDuration = format!("{seconds}s").parse()?;
            Timestamp::from_duration(since)?
        } else if let Ok(time) = text.parse::<Timestamp>() {
            time
        } else {
            Words::of(text).ok_or(AtError::Syntax)?.time(now)?
        };
        u64::try_from(time.as_millisecond()).map(Self::Time).map_err(|_| AtError::Syntax)
    }
}

impl From<jiff::Error> for AtError {
    fn from(_: jiff::Error) -> Self {
        Self::Syntax
    }
}

fn before(span: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let span = match span.split_once(' ') {
        Some(("a" | "an", unit)) => format!("1 {unit} ago"),
        _ => format!("{span} ago"),
    };
    Some(now.checked_add(span.parse::<Span>().ok()?).ok()?.timestamp())
}

const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

/// The parts of a time as people, journalctl, `date` and kubectl write it, in any order.
#[derive(Default)]
struct Words {
    clock: Option<civil::Time>,
    is_afternoon: Option<bool>,
    days_ago: Option<i8>,
    weekday: Option<i8>,
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    offset: Option<Offset>,
    zone: Option<String>,
}

/// Fails if the part was given before.
fn set<T>(part: &mut Option<T>, value: T) -> Option<()> {
    match part.replace(value) {
        None => Some(()),
        Some(_) => None,
    }
}

/// The number of a month or a weekday, from 1.
fn number_of(word: &str, names: &str) -> Option<i8> {
    (1..)
        .zip(names.split(' '))
        .find(|(_, name)| word.len() >= 3 && name.starts_with(word))
        .map(|(number, _)| number)
}

impl Words {
    fn of(text: &str) -> Option<Self> {
        let mut words = Self::default();
        text.split_whitespace().try_for_each(|word| words.add(word.trim_end_matches(',')))?;
        Some(words)
    }

    fn add(&mut self, word: &str) -> Option<()> {
        let lower = word.to_ascii_lowercase();
        match lower.as_str() {
            "" | "at" => Some(()),
            "noon" => self.add("12:00"),
            "today" => set(&mut self.days_ago, 0),
            "yesterday" => set(&mut self.days_ago, 1),
            "am" | "pm" => set(&mut self.is_afternoon, lower == "pm"),
            _ if word.starts_with(|first: char| first.is_ascii_digit()) => self.add_number(&lower),
            _ if word.starts_with(['+', '-']) => {
                let midnight: Timestamp = format!("1970-01-01T00:00{word}").parse().ok()?;
                set(&mut self.offset, Offset::from_seconds(-midnight.as_second() as i32).ok()?)
            }
            _ => match (number_of(&lower, MONTHS), number_of(&lower, WEEKDAYS)) {
                (Some(month), _) => set(&mut self.month, month),
                (None, Some(weekday)) => set(&mut self.weekday, weekday),
                (None, None) => set(&mut self.zone, word.to_ascii_uppercase()),
            },
        }
    }

    fn add_number(&mut self, word: &str) -> Option<()> {
        let digits = word.bytes().take_while(u8::is_ascii_digit).count();
        match (digits, &word[digits..]) {
            (1 | 2, "") => set(&mut self.day, word.parse().ok()?),
            (4, "") => set(&mut self.year, word.parse().ok()?),
            (1 | 2, half @ ("am" | "pm")) => self.add(&format!("{}:00{half}", &word[..digits])),
            (1 | 2, rest) if rest.starts_with(':') => {
                let end = word.find(|next: char| !next.is_ascii_digit() && !":.,".contains(next));
                let (clock, rest) = word.split_at(end.unwrap_or(word.len()));
                set(&mut self.clock, format!("{}{clock}", &"00"[digits..]).parse().ok()?)?;
                self.add(rest)
            }
            _ => {
                let (date, rest) = word.split_once('t').unwrap_or((word, ""));
                let date: civil::Date = date.replace('/', "-").parse().ok()?;
                set(&mut self.year, date.year())?;
                set(&mut self.month, date.month())?;
                set(&mut self.day, date.day())?;
                self.add(rest)
            }
        }
    }

    /// A time without a date, and a date without a year, mean their last occurrence.
    fn civil(&self, now: &ZonedDateTime) -> Result<civil::DateTime, AtError> {
        let clock = self.clock.ok_or(AtError::Syntax)?;
        let clock = match (self.is_afternoon, clock.hour()) {
            (None, _) => clock,
            (Some(is_afternoon), hour @ 1..=12) => {
                clock.with().hour(hour % 12 + 12 * i8::from(is_afternoon)).build()?
            }
            (Some(_), _) => return Err(AtError::Syntax),
        };
        let fits_weekday = |date: &civil::Date| {
            self.weekday.is_none_or(|weekday| weekday == date.weekday().to_monday_one_offset())
        };
        let date = match (self.days_ago, self.year, self.month, self.day) {
            (Some(days), None, None, None) => now.date().checked_sub(Span::new().days(days))?,
            (None, year, Some(month), Some(day)) => {
                let is_ahead = (month, day) > (now.month(), now.day());
                civil::Date::new(year.unwrap_or(now.year() - i16::from(is_ahead)), month, day)?
            }
            (None, None, None, None) => (now.date().series(Span::new().days(-1)))
                .find(|date| date.to_datetime(clock) <= now.datetime() && fits_weekday(date))
                .ok_or(AtError::Syntax)?,
            _ => return Err(AtError::Syntax),
        };
        if fits_weekday(&date) { Ok(date.to_datetime(clock)) } else { Err(AtError::Weekday) }
    }

    fn time(&self, now: &ZonedDateTime) -> Result<Timestamp, AtError> {
        let (zone, abbreviation) = match (self.offset, self.zone.as_deref()) {
            (Some(offset), _) => (TimeZone::fixed(offset), None),
            (None, Some("Z" | "UTC" | "GMT")) => (TimeZone::UTC, None),
            (None, Some(name)) if name.contains('/') => (TimeZone::get(name)?, None),
            (None, abbreviation) => (now.time_zone().clone(), abbreviation),
        };
        let time = zone.to_ambiguous_timestamp(self.civil(&now.with_time_zone(zone.clone()))?);
        let Some(abbreviation) = abbreviation else {
            return time.unambiguous().map_err(|_| AtError::Ambiguous);
        };
        [time.earlier()?, time.later()?]
            .into_iter()
            .find(|time| zone.to_offset_info(*time).abbreviation() == abbreviation)
            .ok_or_else(|| AtError::Zone(abbreviation.to_owned()))
    }
}

pub fn now_ms() -> u64 {
    Timestamp::now().as_millisecond().max(0) as u64
}

fn zoned(unix_ms: u64) -> ZonedDateTime {
    Timestamp::from_millisecond(unix_ms as i64)
        .unwrap_or_default()
        .to_zoned_datetime(TimeZone::system())
}

/// Local time, rounded down to the second.
pub fn time_text(unix_ms: u64) -> String {
    zoned(unix_ms).strftime("%Y-%m-%dT%H:%M:%S%:z").to_string()
}

pub fn zone_text(unix_ms: u64) -> String {
    zoned(unix_ms).strftime("%Z").to_string()
}
