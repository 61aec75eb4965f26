//! A budget of steps. It ends a computation at the same point on every machine.

/// The budget is used up.
#[derive(Clone, Copy, Debug)]
pub struct Exhausted;

pub struct Work(usize);

impl Work {
    pub fn new(steps: usize) -> Self {
        Self(steps)
    }

    pub fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        self.0 = self.0.checked_sub(steps).ok_or(Exhausted)?;
        Ok(())
    }

    /// Accounts for copying, hashing or comparing `text`.
    pub fn spend_on(&mut self, text: &str) -> Result<(), Exhausted> {
        self.spend(1 + text.len() / 16)
    }
}
