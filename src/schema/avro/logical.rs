//! Logical types. One with invalid attributes counts as its underlying type, as the specification says.

use super::decimal::Decimal;
use crate::time::{Clock, Time};
use crate::value::Value;

#[derive(Clone, Copy)]
pub enum Logical {
    Decimal(Decimal),
    Time(Time),
    /// A UUID in a fixed of 16 bytes.
    Uuid,
    /// A valid logical type whose values are written like those of the underlying type.
    Other,
}

impl Logical {
    /// `word` is the underlying type, and `size` is that of a fixed.
    pub fn of(word: &str, size: Option<usize>, properties: &[(String, Value)]) -> Option<Self> {
        let get = |key| Some(&properties.iter().find(|(name, _)| name == key)?.1);
        let count = |value: &Value| match value {
            Value::Number(digits) => usize::try_from(digits.parse::<i32>().ok()?).ok(),
            _ => None,
        };
        let time = |clock, places| Self::Time(Time { clock, places });
        Some(match (get("logicalType")?.as_str()?, word) {
            ("decimal", "bytes" | "fixed") => {
                let precision = count(get("precision")?)?;
                let scale = get("scale").map_or(Some(0), count)?;
                Self::Decimal(Decimal::new(precision, scale, size)?)
            }
            ("date", "int") => time(Clock::Date, 0),
            ("time-millis", "int") => time(Clock::TimeOfDay, 3),
            ("time-micros", "long") => time(Clock::TimeOfDay, 6),
            ("timestamp-millis", "long") => time(Clock::Utc, 3),
            ("timestamp-micros", "long") => time(Clock::Utc, 6),
            ("timestamp-nanos", "long") => time(Clock::Utc, 9),
            ("local-timestamp-millis", "long") => time(Clock::Local, 3),
            ("local-timestamp-micros", "long") => time(Clock::Local, 6),
            ("local-timestamp-nanos", "long") => time(Clock::Local, 9),
            ("uuid", _) if size == Some(16) => Self::Uuid,
            ("duration", _) if size == Some(12) => Self::Other,
            ("uuid", "string") | ("big-decimal", "bytes") => Self::Other,
            _ => return None,
        })
    }

    /// Whether the plain spelling has a readable text for the values.
    pub fn has_text(self) -> bool {
        match self {
            Self::Decimal(decimal) => decimal.has_text(),
            Self::Time(_) | Self::Uuid => true,
            Self::Other => false,
        }
    }
}
