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
/// A late tick still counts a little, so that every wait ends.
const STARVED_TICK: Duration = Duration::from_millis(10);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub struct Patience {
    limit: Duration,
    counted: Rc<Cell<Duration>>,
}

impl Patience {
    pub fn start(limit: Duration) -> Self {
        let counted = Rc::new(Cell::new(Duration::ZERO));
        let counter = counted.clone();
        spawn_local(async move {
            loop {
                let before = Instant::now();
                sleep(TICK).await;
                let is_late = before.elapsed() > TICK + LATE;
                counter.set(counter.get() + if is_late { STARVED_TICK } else { TICK });
            }
        });
        Self { limit, counted }
    }

    /// The time that has counted so far.
    pub fn now(&self) -> Duration {
        self.counted.get()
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
