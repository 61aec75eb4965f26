//! Limits the log of denials. A client without a right usually retries, and would fill the log.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use klamm_base::time::Mono;

/// The same denial is logged once in this time.
const PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of different denials that are logged in a period.
const LINES: usize = 100;

#[derive(Debug, Default)]
pub struct DenialLog {
    period: Mono,
    logged: HashSet<u64>,
    skipped: u64,
}

impl DenialLog {
    /// Whether to log a denial now. Returns how many were skipped since the last logged one.
    pub fn admit(&mut self, denial: impl Hash, now: Mono) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        denial.hash(&mut hasher);
        let denial = hasher.finish();
        if now.since(self.period) >= PERIOD {
            self.period = now;
            self.logged.clear();
        }
        if self.logged.len() < LINES && self.logged.insert(denial) {
            return Some(std::mem::take(&mut self.skipped));
        }
        self.skipped += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_denial_is_logged_once_a_minute() {
        let (mut log, at) = (DenialLog::default(), Mono::from_millis);
        assert_eq!(log.admit("a", at(1)), Some(0));
        assert_eq!(log.admit("a", at(2)), None);
        assert_eq!(log.admit("b", at(3)), Some(1));
        assert_eq!(log.admit("a", at(59_000)), None);
        assert_eq!(log.admit("a", at(60_000)), Some(1));
    }

    #[test]
    fn number_of_lines_is_limited() {
        let mut log = DenialLog::default();
        let admitted = (0..1000).filter(|denial| log.admit(denial, Mono::ZERO).is_some());
        assert_eq!(admitted.count(), LINES);
    }
}
