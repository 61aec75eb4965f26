//! The time that a cluster has for each expectation.

use std::cell::Cell;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::history::CountedTime;

/// Several timeouts of 30 s may follow each other.
const LIMIT: Duration = Duration::from_secs(100);
/// A node that has handed its partitions over three times declines them for 240 s.
const LIMIT_FOR_LEADS: Duration = Duration::from_secs(300);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct Timeout {
    limit: Duration,
    skipped: Rc<Cell<Duration>>,
}

impl Default for Timeout {
    fn default() -> Self {
        Self {
            limit: LIMIT,
            skipped: Rc::default(),
        }
    }
}

impl Timeout {
    /// For an expectation in which a chosen node must lead.
    pub fn for_leads(&self) -> Self {
        Self {
            limit: LIMIT_FOR_LEADS,
            ..self.clone()
        }
    }

    pub fn now(&self) -> CountedTime {
        klamm_simulator::elapsed() - self.skipped.get()
    }

    /// For an expectation that begins now.
    pub fn deadline(&self) -> CountedTime {
        self.now() + self.limit
    }

    /// Moves all clocks forward. Nothing can happen in this time, so it does not count.
    pub fn skip(&self, time: Duration) {
        klamm_simulator::skip(time);
        self.skipped.update(|it| it + time);
    }

    /// Repeats an attempt until it succeeds. At the limit, returns `expected` with the last error.
    pub async fn until<T, E: Display>(
        &self,
        expected: impl Display,
        mut attempt: impl AsyncFnMut() -> Result<T, E>,
    ) -> Result<T, String> {
        let (deadline, mut pause) = (self.deadline(), FIRST_PAUSE);
        loop {
            let is_last = self.now() >= deadline;
            match attempt().await {
                Ok(result) => return Ok(result),
                Err(error) if is_last => {
                    return Err(format!("not within {:?}: {expected}: {error}", self.limit));
                }
                Err(_) => sleep(pause).await,
            }
            pause = (pause * 3 / 2).min(LONGEST_PAUSE);
        }
    }
}
