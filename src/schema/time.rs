//! Dates, times and timestamps: between Avro's numbers and the texts of RFC 3339. Avro's range
//! is wider than that of `jiff`. Pure.

use std::ops::Range;

const DAY: i64 = 86_400;
/// The days of the years 0000 to 9999, counted from 1970.
const DAYS: Range<i64> = -719_528..2_932_897;
/// The days from 0000-03-01 to 1970-01-01. With years that start in March, a leap day is the last day.
const EPOCH: i64 = 719_468;
const DAYS_IN_400_YEARS: i64 = 146_097;

#[derive(Clone, Copy, PartialEq)]
pub enum Clock {
    Date,
    TimeOfDay,
    Utc,
    Local,
}

#[derive(Clone, Copy)]
pub struct Time {
    pub clock: Clock,
    /// The digits of a fraction of a second.
    pub places: u32,
}

impl Time {
    /// Appends the JSON string. Returns false, and appends nothing, if the number has no text.
    pub fn write(self, number: i64, out: &mut Vec<u8>) -> bool {
        let unit = 10i64.pow(self.places);
        let (days, within) = match self.clock {
            Clock::Date => (number, 0),
            _ => (number.div_euclid(DAY * unit), number.rem_euclid(DAY * unit)),
        };
        if !DAYS.contains(&days) || self.clock == Clock::TimeOfDay && days != 0 {
            return false;
        }
        let mut part = |before: u8, number: i64, width: u32| {
            out.push(before);
            let digit = |place| b'0' + (number / 10i64.pow(place) % 10) as u8;
            out.extend((0..width).rev().map(digit));
        };
        let has_date = self.clock != Clock::TimeOfDay;
        if has_date {
            let (year, month, day) = date_of(days);
            part(b'"', year, 4);
            part(b'-', month, 2);
            part(b'-', day, 2);
        }
        if self.clock != Clock::Date {
            let seconds = within / unit;
            part(if has_date { b'T' } else { b'"' }, seconds / 3600, 2);
            part(b':', seconds / 60 % 60, 2);
            part(b':', seconds % 60, 2);
            part(b'.', within % unit, self.places);
        }
        out.extend((self.clock == Clock::Utc).then_some(b'Z'));
        out.push(b'"');
        true
    }

    /// `None` also for a text that is more precise than the type.
    pub fn parse(self, text: &str) -> Option<i64> {
        let (days, time) = match self.clock {
            Clock::Date => return parse_date(text),
            Clock::TimeOfDay => (0, text),
            Clock::Utc | Clock::Local => {
                let (date, time) = text.split_once(['T', 't', ' '])?;
                (parse_date(date)?, time)
            }
        };
        let (time, offset) = match self.clock {
            Clock::Utc => split_offset(time)?,
            _ => (time, 0),
        };
        let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
        let (minutes, seconds) = time.rsplit_once(':')?;
        let seconds = days * DAY + parse_minutes(minutes)? + digits(seconds, 2, 0..60)? - offset;
        let (unit, width) = (10i64.pow(self.places), self.places as usize);
        let fraction = format!("{:0<width$}", fraction.trim_end_matches('0'));
        let fraction = digits(&fraction, width, 0..unit)?;
        i64::try_from(i128::from(seconds) * i128::from(unit) + i128::from(fraction)).ok()
    }

    /// For messages: what a value looks like.
    pub fn expected(self) -> String {
        let mut sample = Vec::new();
        self.write(0, &mut sample);
        let what = match self.clock {
            Clock::Date => "date",
            Clock::TimeOfDay => "time",
            Clock::Utc | Clock::Local => "timestamp",
        };
        format!("a {what} such as {}", String::from_utf8_lossy(&sample))
    }
}

fn digits(text: &str, width: usize, range: Range<i64>) -> Option<i64> {
    let valid = text.len() == width && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|it| valid && range.contains(it))
}

/// `hh:mm` in seconds.
pub fn parse_minutes(text: &str) -> Option<i64> {
    let (hours, minutes) = text.split_once(':')?;
    Some(digits(hours, 2, 0..24)? * 3600 + digits(minutes, 2, 0..60)? * 60)
}

/// The time, and its offset in seconds.
pub fn split_offset(text: &str) -> Option<(&str, i64)> {
    if let Some(time) = text.strip_suffix(['Z', 'z']) {
        return Some((time, 0));
    }
    let (time, offset) = text.split_once(['+', '-'])?;
    let sign = if text.contains('+') { 1 } else { -1 };
    Some((time, sign * parse_minutes(offset)?))
}

/// The days since 1970.
pub fn parse_date(text: &str) -> Option<i64> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let year = digits(year, 4, 0..10_000)?;
    let (month, day) = (digits(month, 2, 1..13)?, digits(day, 2, 1..32)?);
    let years = year - i64::from(month < 3);
    let leap_days = years.div_euclid(4) - years.div_euclid(100) + years.div_euclid(400);
    let days = years * 365 + leap_days + (153 * ((month + 9) % 12) + 2) / 5 + day - 1 - EPOCH;
    (date_of(days) == (year, month, day)).then_some(days)
}

fn date_of(days: i64) -> (i64, i64, i64) {
    let era = (days + EPOCH).div_euclid(DAYS_IN_400_YEARS);
    let day = (days + EPOCH).rem_euclid(DAYS_IN_400_YEARS);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let from_march = (5 * day + 2) / 153;
    let month = (from_march + 2) % 12 + 1;
    let year = era * 400 + year + i64::from(month < 3);
    (year, month, day - (153 * from_march + 2) / 5 + 1)
}
