//! How far a consumer is behind: one definition for metrics and commands. Pure.

use serde::Serialize;

use super::ids::Offset;

/// Records that a consumer at `committed` can still read. Records before the log start offset no
/// longer exist, and a log that was cut may end before the committed offset.
pub fn lag(committed: Offset, log_start: Offset, end: Offset) -> i64 {
    end.saturating_sub(committed.max(log_start)).max(0)
}

/// The records of a partition that a share group may not deliver yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct HeldRecords {
    /// Their time has not come, so they are no lag.
    pub scheduled: i64,
    pub waiting_for_key: i64,
    /// The record for which most of those wait.
    pub blocking_offset: Option<Offset>,
}

/// The age of the oldest unread record, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// Nothing is unread, except for markers and aborted records.
    NoRecord,
    Exactly(i64),
    AtLeast(i64),
    Unknown,
}

impl Age {
    pub fn least_ms(self) -> Option<i64> {
        match self {
            Self::NoRecord => Some(0),
            Self::Exactly(ms) | Self::AtLeast(ms) => Some(ms),
            Self::Unknown => None,
        }
    }

    pub fn is_known(self) -> bool {
        matches!(self, Self::NoRecord | Self::Exactly(_))
    }

    /// The age for two partitions together.
    pub fn oldest(self, other: Self) -> Self {
        let ms = self.least_ms().max(other.least_ms()).unwrap_or(0);
        match (self, other) {
            (Self::NoRecord, age) | (age, Self::NoRecord) => age,
            (Self::Unknown, Self::Unknown) => Self::Unknown,
            (Self::Exactly(_), Self::Exactly(_)) => Self::Exactly(ms),
            _ => Self::AtLeast(ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_existing_records_only() {
        for (committed, log_start, end, expected) in [
            (10, 0, 100, 90),
            (10, 60, 100, 40),
            (10, 100, 100, 0),
            (120, 0, 100, 0),
        ] {
            assert_eq!(lag(committed, log_start, end), expected);
        }
    }
}
