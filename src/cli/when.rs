//! Parses times and durations in options.

use std::time::Duration;

use super::output::note;
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;
use klamm_base::units;
use klamm_client::times::{Moment, read, shown};

/// Parses the value of an option. Prints how it interpreted an ambiguous text.
pub fn moment(text: &str) -> Result<TimestampMs, String> {
    let Moment { at, assumed } = read(text, Clock::system().wall_ms())?;
    if at < 0 {
        return Err("records have no times before 1970".into());
    }
    if let Some(assumed) = assumed {
        note(format!("Read {text:?} as {}: {assumed}.", shown(at)));
    }
    Ok(at)
}

/// Like [`moment`], but a duration with a unit means that long ago.
pub fn past(text: &str) -> Result<TimestampMs, String> {
    match text.ends_with(char::is_alphabetic) && units::duration(text).is_ok() {
        true => moment(&format!("{text} ago")),
        false => moment(text),
    }
}

/// Parses a number of seconds, or a duration with units, of up to one day.
pub fn seconds(text: &str) -> Result<Duration, String> {
    units::duration_or(text, Duration::from_secs(1))
        .ok()
        .filter(|time| *time <= Duration::from_secs(86_400))
        .ok_or(
            "expected a number of seconds, up to 86400, or a duration such as 500ms or 2m".into(),
        )
}

/// Parses a number of milliseconds, or a duration with units.
pub fn millis(text: &str) -> Result<Duration, String> {
    units::duration_or(text, Duration::from_millis(1))
}
