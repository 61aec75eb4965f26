//! Numbers with units in configuration values: `"1GiB"`, `"7 days"`. The result is in the key's own
//! unit.

use super::key::{Key, Unit};
use crate::units;

impl Unit {
    /// The unit of a key's numbers, as a word; empty for plain numbers.
    pub const fn name(self) -> &'static str {
        match self {
            Unit::Plain => "",
            Unit::Bytes => "bytes",
            Unit::Millis => "milliseconds",
            Unit::Minutes => "minutes",
            Unit::Hours => "hours",
        }
    }

    const fn nanos(self) -> u128 {
        1_000_000
            * match self {
                Unit::Minutes => 60_000,
                Unit::Hours => 3_600_000,
                Unit::Plain | Unit::Bytes | Unit::Millis => 1,
            }
    }

    /// Converts a text with units to a plain number. A text without units is returned unchanged,
    /// even if it is invalid.
    ///
    /// The error describes the valid forms.
    pub fn plain(self, text: &str) -> Result<String, String> {
        let text = text.trim();
        if !text.ends_with(|c: char| c.is_ascii_alphabetic()) || self == Unit::Plain {
            return Ok(text.to_owned());
        }
        let or_plain = |why| format!("{why}, or a plain number of {}", self.name());
        let (total, per_unit) = match self {
            Unit::Bytes => (u128::from(units::size(text).map_err(or_plain)?), 1),
            _ => (
                units::duration(text).map_err(or_plain)?.as_nanos(),
                self.nanos(),
            ),
        };
        if total % per_unit != 0 {
            return Err(format!("not a whole number of {}", self.name()));
        }
        Ok((total / per_unit).to_string())
    }
}

impl Key {
    /// A plain value with a unit: `7d` for 604800000 ms. `None` if that is not easier to read.
    pub fn readable(&self, value: &str) -> Option<String> {
        short(self.unit, value.parse().ok()?)
    }
}

/// A number with the largest unit that divides it; `None` if that is not easier to read.
pub(super) fn short(unit: Unit, number: i64) -> Option<String> {
    const BINARY: &[(&str, i64)] = &[
        ("TiB", 1 << 40),
        ("GiB", 1 << 30),
        ("MiB", 1 << 20),
        ("KiB", 1 << 10),
    ];
    const TIMES: &[(&str, i64)] = &[
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1_000),
    ];
    let units = match unit {
        Unit::Bytes => BINARY,
        Unit::Millis => TIMES,
        Unit::Plain | Unit::Minutes | Unit::Hours => return None,
    };
    let (name, factor) = units
        .iter()
        .find(|(_, factor)| number > 0 && number % factor == 0)?;
    Some(format!("{}{name}", number / factor))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_and_durations_become_plain_numbers() {
        for (unit, text, plain) in [
            (Unit::Bytes, "1GiB", "1073741824"),
            (Unit::Bytes, "100M", "100000000"),
            (Unit::Bytes, "-1", "-1"),
            (Unit::Bytes, " 4096 ", "4096"),
            (Unit::Millis, "7 days", "604800000"),
            (Unit::Millis, "P7D", "604800000"),
            (Unit::Hours, "7d", "168"),
            (Unit::Minutes, "1w", "10080"),
            (Unit::Plain, "7d", "7d"),
        ] {
            assert_eq!(unit.plain(text).as_deref(), Ok(plain), "{text}");
        }
    }

    #[test]
    fn invalid_sizes_and_durations_are_rejected_with_an_example() {
        let error = Unit::Bytes.plain("1h").unwrap_err();
        assert!(
            error.contains("\"1GiB\"") && error.ends_with("or a plain number of bytes"),
            "{error}"
        );
        assert_eq!(
            Unit::Hours.plain("90m").unwrap_err(),
            "not a whole number of hours"
        );
    }

    #[test]
    fn the_short_form_says_the_same_number() {
        for (unit, number, text) in [
            (Unit::Bytes, 1 << 30, Some("1GiB")),
            (Unit::Bytes, 1_048_588, None),
            (Unit::Bytes, 4096, Some("4KiB")),
            (Unit::Millis, 604_800_000, Some("7d")),
            (Unit::Millis, 5_400_000, Some("90m")),
            (Unit::Millis, 500, None),
            (Unit::Millis, 0, None),
            (Unit::Millis, i64::MAX, None),
            (Unit::Hours, 168, None),
            (Unit::Bytes, -1, None),
        ] {
            assert_eq!(short(unit, number).as_deref(), text);
            if let Some(text) = text {
                assert_eq!(unit.plain(text), Ok(number.to_string()));
            }
        }
    }

    proptest! {
        #[test]
        fn any_text_is_answered(text in ".{0,40}") {
            for unit in [Unit::Plain, Unit::Bytes, Unit::Millis, Unit::Minutes, Unit::Hours] {
                let _ = unit.plain(&text);
            }
        }
    }
}
