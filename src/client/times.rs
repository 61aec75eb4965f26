//! Parses and formats times. Pure.
//!
//! Accepted are a date, or a date and a time, with or without a zone (`2024-05-01`, `2024-05-01
//! 10:30:00 +0200`, `2024-05-01T10:30:00Z`, `2024-05-01 10:30 Europe/Berlin`, the output of `date
//! -R`); a time of today (`10:30`); seconds or milliseconds since 1970; a duration before now (`2h ago`, `PT2H ago`); `now`,
//! `today` or `yesterday`. A time without a zone is UTC, as in Kafka's tools.

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::rfc2822;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use klamm_base::ids::TimestampMs;
use klamm_base::units;

const EXPECTED: &str = "expected a time such as 2024-05-01T10:30:00, '2024-05-01 10:30:00 +0200', 2024-05-01, '2h ago', yesterday, \
                        or seconds or milliseconds since 1970";

const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    pub at: TimestampMs,
    /// The assumption behind an ambiguous text.
    pub assumed: Option<&'static str>,
}

/// Parses a time in one of the forms above.
pub fn read(text: &str, now: TimestampMs) -> Result<Moment, String> {
    let exactly = |at| Moment { at, assumed: None };
    let in_utc = |civil: DateTime| {
        let at = TimeZone::UTC.to_timestamp(civil).map_err(|_| EXPECTED)?;
        Ok(Moment {
            at: at.as_millisecond(),
            assumed: Some("a time without a zone is UTC"),
        })
    };
    let midnight = |days: i64| -> Result<Moment, String> {
        Ok(Moment {
            at: now - now.rem_euclid(DAY_MS) - days * DAY_MS,
            assumed: Some("days begin at midnight UTC"),
        })
    };
    let text = text.trim();
    if let Some(past) = text.strip_suffix("ago") {
        let passed = units::duration(past)?.as_millis();
        // Negative times have special meanings in the protocol.
        let at = i64::try_from(passed).map_or(0, |passed| (now - passed).max(0));
        return Ok(exactly(at));
    }
    match text {
        "now" => return Ok(exactly(now)),
        "today" => return midnight(0),
        "yesterday" => return midnight(1),
        _ => {}
    }
    if text.bytes().all(|b| b.is_ascii_digit() || b == b'.') {
        let civil = match text.len() {
            8 => Date::strptime("%Y%m%d", text).map(DateTime::from).ok(),
            14 => DateTime::strptime("%Y%m%d%H%M%S", text).ok(),
            _ => None,
        };
        return match civil {
            Some(civil) => in_utc(civil),
            None => since_1970(text).ok_or_else(|| EXPECTED.to_owned()),
        };
    }
    if let Ok(time) = Time::strptime("%H:%M", text).or_else(|_| Time::strptime("%H:%M:%S%.f", text))
    {
        return Ok(Moment {
            at: midnight(0)?.at + time.duration_since(Time::midnight()).as_millis() as i64,
            assumed: Some("a time without a date is today, in UTC"),
        });
    }
    // `2024-05-01 10:30:00 +0200`, as git and log files have it
    let joined = text.replace(" +", "+").replace(" -", "-");
    let with_zone = joined
        .parse::<Timestamp>()
        .or_else(|_| text.parse::<ZonedDateTime>().map(|zoned| zoned.timestamp()))
        .or_else(|_| rfc2822::parse(text).map(|zoned| zoned.timestamp()))
        .or_else(|error| {
            let (civil, zone) = text.rsplit_once(' ').ok_or(error)?;
            TimeZone::get(zone)?.to_timestamp(civil.parse()?)
        });
    match with_zone {
        Ok(timestamp) => Ok(exactly(timestamp.as_millisecond())),
        Err(_) => in_utc(text.parse().map_err(|_| EXPECTED)?),
    }
}

/// Converts a number to milliseconds since 1970. It may be in seconds.
pub fn millis_of(number: &str) -> Option<TimestampMs> {
    since_1970(number).map(|moment| moment.at)
}

/// Parses a number since 1970. Its length determines the unit: for the years 1973 to 2286, seconds
/// have 9 or 10 digits and milliseconds 12 or 13.
fn since_1970(text: &str) -> Option<Moment> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let number = i64::try_from(whole.parse::<u64>().ok()?).ok()?;
    let (at, assumed) = match whole.len() {
        9 | 10 => {
            let millis: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
            (number * 1000 + millis, Some("it counts seconds since 1970"))
        }
        _ if !fraction.is_empty() => return None,
        2..=8 => (number, Some("it counts milliseconds since 1970")),
        ..=13 => (number, None),
        15 | 16 => (number / 1_000, Some("it counts microseconds since 1970")),
        18 | 19 => (number / 1_000_000, Some("it counts nanoseconds since 1970")),
        _ => return None,
    };
    Some(Moment { at, assumed })
}

/// A timestamp in UTC; a dash for none.
pub fn shown(at: TimestampMs) -> String {
    match Timestamp::from_millisecond(at) {
        Ok(timestamp) if at >= 0 => format!("{timestamp:.3}"),
        _ => "-".into(),
    }
}

/// The time since a timestamp: `350 ms ago`, `12 s ago`, `3 min ago`. From one hour on, the
/// timestamp itself.
pub fn ago(at: TimestampMs, now: TimestampMs) -> String {
    match now - at {
        passed if passed < 0 => shown(at),
        passed @ 0..1_000 => format!("{passed} ms ago"),
        passed @ 1_000..60_000 => format!("{} s ago", passed / 1_000),
        passed @ 60_000..3_600_000 => format!("{} min ago", passed / 60_000),
        _ => shown(at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TimestampMs = 1_714_557_600_000; // 2024-05-01T10:00:00Z

    #[test]
    fn times_are_parsed_in_all_formats() {
        const HOUR: i64 = 3_600_000;
        for (text, at) in [
            ("1714557600000", NOW),
            ("1714557600", NOW),
            ("1714557600.25", NOW + 250),
            ("1714557600000000", NOW),
            ("1714557600000000000", NOW),
            ("0", 0),
            ("1000", 1000),
            ("20240501", NOW - 10 * HOUR),
            ("20240501100000", NOW),
            ("2024-05-01T10:00:00.000", NOW),
            ("2024-05-01T10:00:00", NOW),
            ("2024-05-01T10:00", NOW),
            ("2024-05-01 10:00:00,500", NOW + 500),
            ("2024-05-01T10:00:00.500Z", NOW + 500),
            ("2024-05-01T12:00:00.000+02:00", NOW),
            ("2024-05-01T12:00:00.000+0200", NOW),
            ("2024-05-01 12:00:00 +0200", NOW),
            ("2024-05-01 07:00:00 -0300", NOW),
            ("2024-05-01 10:00:00 UTC", NOW),
            ("2024-05-01 12:00 Europe/Berlin", NOW),
            ("2024-05-01T12:00:00+02:00[Europe/Berlin]", NOW),
            ("Wed, 01 May 2024 12:00:00 +0200", NOW),
            ("Wed, 1 May 2024 10:00:00 GMT", NOW),
            ("2024-05-01 10:00", NOW),
            ("2024-05-01", NOW - 10 * HOUR),
            ("today", NOW - 10 * HOUR),
            ("yesterday", NOW - 34 * HOUR),
            ("now", NOW),
            ("2h ago", NOW - 2 * HOUR),
            ("7 days ago", NOW - 168 * HOUR),
            ("1d 1h ago", NOW - 25 * HOUR),
            ("PT30M ago", NOW - HOUR / 2),
            ("100000 days ago", 0),
        ] {
            assert_eq!(read(text, NOW).map(|moment| moment.at), Ok(at), "{text}");
        }
        for wrong in [
            "",
            "tomorrowish",
            "2024-13-01",
            "05/01/2024",
            "-5",
            "25:00",
            "1 month ago",
            "17145576000000",
            "99999999999999999999",
            "1.5",
            "2024-05-01 10:00 AM",
        ] {
            assert!(read(wrong, NOW).is_err(), "{wrong}");
        }
    }

    #[test]
    fn assumptions_about_times_are_reported() {
        for (text, word) in [
            ("2024-05-01T10:00", Some("UTC")),
            ("20240501", Some("UTC")),
            ("today", Some("UTC")),
            ("1714557600", Some("seconds")),
            ("2024", Some("milliseconds")),
            ("0", None),
            ("1714557600000", None),
            ("2024-05-01T10:00Z", None),
            ("2h ago", None),
        ] {
            let assumed = read(text, NOW).expect(text).assumed;
            assert_eq!(
                assumed.is_some_and(|assumed| assumed.contains(word.unwrap_or("nothing"))),
                word.is_some(),
                "{text}: {assumed:?}"
            );
        }
    }

    #[test]
    fn recent_times_are_shown_as_ages() {
        for (passed, text) in [
            (0, "0 ms ago"),
            (999, "999 ms ago"),
            (59_999, "59 s ago"),
            (3_599_999, "59 min ago"),
        ] {
            assert_eq!(ago(NOW - passed, NOW), text);
        }
        assert_eq!(ago(NOW - 3_600_000, NOW), "2024-05-01T09:00:00.000Z");
        assert_eq!(ago(NOW + 1, NOW), "2024-05-01T10:00:00.001Z");
    }

    #[test]
    fn timestamps_are_shown_to_the_millisecond() {
        assert_eq!(
            (shown(NOW), shown(0), shown(-1)),
            (
                "2024-05-01T10:00:00.000Z".into(),
                "1970-01-01T00:00:00.000Z".into(),
                "-".into()
            )
        );
    }
}
