//! Limits for waiting that a slow machine cannot exceed: time counts in full only while this process
//! gets the processor when it asks for it.

use std::cell::Cell;
use std::fmt::Display;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::task::spawn_local;
use tokio::time::sleep;

const TICK: Duration = Duration::from_millis(50);
/// A tick that comes later than this shows a starved machine.
const LATE: Duration = Duration::from_millis(15);
/// The scheduler prefers a thread that mostly sleeps, so many ticks are on time while nodes starve. After a
/// tick that is this late, the next ones therefore count as late, too.
const VERY_LATE: Duration = Duration::from_millis(100);
const DOUBTED_TICKS: u32 = 10;
/// A late tick still counts a little, so that every wait ends.
const STARVED_TICK: Duration = Duration::from_millis(10);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Ticks {
    doubted: u32,
}

impl Ticks {
    /// The time that counts for a tick that has taken this long.
    fn count(&mut self, taken: Duration) -> Duration {
        let is_starved = taken > TICK + LATE || self.doubted > 0;
        self.doubted = if taken > TICK + VERY_LATE {
            DOUBTED_TICKS
        } else {
            self.doubted.saturating_sub(1)
        };
        if is_starved { STARVED_TICK } else { TICK }
    }
}

#[derive(Clone)]
pub struct Patience {
    limit: Duration,
    counted: Rc<Cell<Duration>>,
    starved: Rc<Cell<Duration>>,
}

impl Patience {
    pub fn start(limit: Duration) -> Self {
        let counted = Rc::new(Cell::new(Duration::ZERO));
        let counter = counted.clone();
        let starved = Rc::new(Cell::new(Duration::ZERO));
        let starved_counter = starved.clone();
        spawn_local(async move {
            let mut ticks = Ticks::default();
            loop {
                let before = Instant::now();
                sleep(TICK).await;
                counter.set(counter.get() + ticks.count(before.elapsed()));
                if ticks.doubted > 0 {
                    starved_counter.set(starved_counter.get() + STARVED_TICK);
                }
            }
        });
        Self {
            limit,
            counted,
            starved,
        }
    }

    /// The time that has counted so far.
    pub fn now(&self) -> Duration {
        self.counted.get()
    }

    /// The part of [`Self::now`] that has passed around very late ticks.
    pub fn starved(&self) -> Duration {
        self.starved.get()
    }

    /// Repeats an attempt until it succeeds. At the limit, returns `expected` with the last error.
    pub async fn until<T, E: Display>(
        &self,
        expected: impl Display,
        mut attempt: impl AsyncFnMut() -> Result<T, E>,
    ) -> Result<T, String> {
        let (deadline, mut pause) = (self.now() + self.limit, FIRST_PAUSE);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctual_ticks_between_very_late_ones_count_little() {
        let counted_ms = |taken_ms: &[u64]| {
            let mut ticks = Ticks::default();
            let counted = taken_ms
                .iter()
                .map(|ms| ticks.count(Duration::from_millis(*ms)));
            counted.sum::<Duration>().as_millis()
        };
        assert_eq!(counted_ms(&[51, 80, 51, 51]), 160);
        assert_eq!(counted_ms(&[200, 51, 51, 51].repeat(5)), 200);
        assert_eq!(counted_ms(&[&[200][..], &[51; 12]].concat()), 210);
    }
}
