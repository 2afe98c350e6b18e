//! Clocks: the time of an update, and the local time zone.
//!
//! The runtime reads the clocks and passes a [`Now`] to every update, so that tests need none.

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

/// One instant: a monotonic clock to measure with, a wall clock to show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since the program started.
    pub mono_ms: u64,
    /// Milliseconds since 1970.
    pub unix_ms: u64,
}

impl Now {
    /// Milliseconds from `earlier` to now; zero if that is later.
    pub fn since(self, earlier: Now) -> u64 {
        self.mono_ms.saturating_sub(earlier.mono_ms)
    }

    /// The instant this many milliseconds later.
    pub fn plus_ms(self, ms: u64) -> Self {
        Self { mono_ms: self.mono_ms + ms, unix_ms: self.unix_ms + ms }
    }
}

/// Seconds that local time is east of UTC now. Read once at the start: a change to summer time
/// during a session is not followed.
pub fn utc_offset_s() -> i32 {
    TimeZone::system().to_offset(Timestamp::now()).seconds()
}

/// Milliseconds since 1970 as `2026-01-02 03:04`, in the zone `offset_s` seconds east of UTC.
pub fn date_and_minute(unix_ms: u64, offset_s: i32) -> String {
    let timestamp = i64::try_from(unix_ms).ok().and_then(|it| Timestamp::from_millisecond(it).ok());
    let zone = Offset::from_seconds(offset_s).ok();
    let local = timestamp.zip(zone).map(|(timestamp, zone)| zone.to_datetime(timestamp));
    local.map_or_else(|| "?".to_owned(), |local| local.strftime("%Y-%m-%d %H:%M").to_string())
}

pub fn date_and_second(unix_ms: u64, offset_s: i32) -> String {
    format!("{}:{:02}", date_and_minute(unix_ms, offset_s), unix_ms / 1_000 % 60)
}

/// Milliseconds since 1970 as `2026-01-02T03-04-05Z`, for names of files.
pub fn file_stamp(unix_ms: u64) -> String {
    let timestamp = i64::try_from(unix_ms).ok().and_then(|it| Timestamp::from_millisecond(it).ok());
    timestamp.unwrap_or_default().strftime("%Y-%m-%dT%H-%M-%SZ").to_string()
}

/// The time of day of a log line's timestamp, such as `2026-01-02T03:04:05.678901Z`, in the zone
/// `offset_s` seconds east of UTC, to the millisecond. `None` for other formats and for timestamps
/// without a zone.
pub fn local_time(timestamp: &str, offset_s: i32) -> Option<String> {
    let local = Offset::from_seconds(offset_s).ok()?.to_datetime(timestamp.parse().ok()?);
    let format = if timestamp.contains('.') { "%H:%M:%S.%3f" } else { "%H:%M:%S" };
    Some(local.strftime(format).to_string())
}

/// A time for a list: today's as `15:04:05`, an earlier one as `Dec 18 15:04`.
pub fn day_and_time(unix_ms: u64, now_ms: u64, offset_s: i32) -> String {
    let local = |ms: u64| {
        let offset = Offset::from_seconds(offset_s).ok()?;
        Some(offset.to_datetime(Timestamp::from_millisecond(i64::try_from(ms).ok()?).ok()?))
    };
    let (Some(at), Some(now)) = (local(unix_ms), local(now_ms)) else { return String::new() };
    let format = if at.date() == now.date() { "%H:%M:%S    " } else { "%b %d %H:%M" };
    at.strftime(format).to_string()
}

/// Reads both clocks.
#[derive(Clone, Copy, Debug)]
pub struct Clock(std::time::Instant);

impl Default for Clock {
    fn default() -> Self {
        Self(std::time::Instant::now())
    }
}

impl Clock {
    pub fn now(self) -> Now {
        Now { mono_ms: self.0.elapsed().as_millis() as u64, unix_ms: unix_ms() }
    }
}

/// Milliseconds since 1970.
pub fn unix_ms() -> u64 {
    Timestamp::now().as_millisecond().max(0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_local_and_never_invented() {
        assert_eq!(date_and_minute(1_767_323_045_000, 3_600), "2026-01-02 04:04");
        assert_eq!(date_and_minute(u64::MAX, 0), "?");
    }

    #[test]
    fn only_todays_times_have_no_date() {
        let now = 1_767_323_045_000;
        assert_eq!(day_and_time(now, now, 0).trim(), "03:04:05");
        assert_eq!(day_and_time(now - 4 * 3_600_000, now, 0), "Jan 01 23:04");
        assert_eq!(day_and_time(u64::MAX, now, 0), "");
    }

    #[test]
    fn timestamps_are_shown_in_local_time() {
        for (timestamp, offset, shown) in [
            ("2026-01-02T03:04:05.678901Z", 0, "03:04:05.678"),
            ("2026-01-02T23:04:05Z", 3_600, "00:04:05"),
            ("2026-01-02T03:04:05.6+0100", 3_600, "03:04:05.600"),
            ("2026-01-02T03:04:05-07:30", 0, "10:34:05"),
        ] {
            assert_eq!(local_time(timestamp, offset).as_deref(), Some(shown), "{timestamp}");
        }
        for odd in ["", "T", "TZ", "03:04:05", "2026-01-02T03:04:05", "xT1:2:3+", "T-é"] {
            assert_eq!(local_time(odd, 0), None, "{odd}");
        }
    }
}
