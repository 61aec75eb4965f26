//! A budget of steps. It ends a computation at the same point on every machine. Pure.

use crate::limits::{RECORD_STEPS, SMALL_RECORD_STEPS, STEPS_PER_BYTE};

/// The budget is used up.
#[derive(Clone, Copy, Debug)]
pub struct Exhausted;

/// `None` after the first failure, so that a caller cannot miss it.
pub struct Work(Option<usize>);

impl Work {
    pub fn new(steps: usize) -> Self {
        Self(Some(steps))
    }

    /// The budget for encoding a record.
    pub fn for_record(json: &str) -> Self {
        let steps = json.len().saturating_mul(STEPS_PER_BYTE);
        Self::new(steps.saturating_add(SMALL_RECORD_STEPS).min(RECORD_STEPS))
    }

    pub fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        self.0 = self.0.and_then(|left| left.checked_sub(steps));
        self.0.map(drop).ok_or(Exhausted)
    }

    /// Accounts for copying, hashing or comparing `text`.
    pub fn spend_on(&mut self, text: &str) -> Result<(), Exhausted> {
        self.spend(1 + text.len() / 16)
    }
}
