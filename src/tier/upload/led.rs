//! What a leader remembers about the uploads of one partition, and when it works on them. Pure.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::coverage::{Coverage, Moment};
use super::due::{Circumstances, due, summary};
use super::job::{Done, JobError};
use crate::format::names::Object;
use crate::troubles::Failing;
use klamm_base::time::Mono;
use klamm_replica::partition::{Partition, UploadState};

const LONGEST_PAUSE: Duration = Duration::from_secs(30);

pub struct Led {
    pub partition: Arc<Partition>,
    pub state: UploadState,
    pub coverage: Coverage,
    /// The longest wait of a record.
    pub interval: Duration,
    /// `None` if the next job must list the folder.
    pub listed_at: Option<Mono>,
    pub failing: Option<Failing>,
    /// With the times from which they may be deleted.
    garbage: VecDeque<(Mono, Vec<Object>)>,
    failures: u32,
    retry_at: Mono,
}

impl Led {
    pub fn new(partition: Arc<Partition>, state: UploadState, now: Moment) -> Self {
        Self {
            partition,
            coverage: Coverage::new(&state, now),
            state,
            interval: Duration::ZERO,
            listed_at: None,
            failing: None,
            garbage: VecDeque::new(),
            failures: 0,
            retry_at: Mono::ZERO,
        }
    }

    pub fn observe(&mut self, state: UploadState, interval: Duration, now: Moment) {
        self.coverage
            .observe(&state, now, interval.as_millis() as i64 / 16);
        (self.state, self.interval) = (state, interval);
    }

    /// Of the oldest record that should be uploaded; 0 if there is none.
    pub fn age_ms(&self, now: Moment) -> i64 {
        if self.state.config.is_uploaded() {
            self.coverage.age_ms(now)
        } else {
            0
        }
    }

    /// An upload begins a little early, because it takes time.
    pub fn is_overdue(&self, now: Moment) -> bool {
        !self.coverage.is_known()
            || self.age_ms(now) as u128 >= (self.interval * 9 / 10).as_millis()
    }

    /// Whether it may have objects, or will get some.
    pub fn uses_bucket(&self) -> bool {
        self.state.uploads.is_some() || (self.state.config.is_uploaded() && self.state.log_end > 0)
    }

    /// This work needs no store.
    pub fn must_drop(&self) -> bool {
        self.state.config.drops_uploads && summary(&self.state).is_some()
    }

    pub fn has_work(&self, at: Circumstances) -> bool {
        due(&self.state, at).any()
    }

    pub fn may_start(&self, now: Mono) -> bool {
        self.uses_bucket() && self.retry_at <= now
    }

    pub fn must_list(&self, period: Duration, now: Mono) -> bool {
        self.listed_at.is_none_or(|at| now.since(at) >= period)
    }

    pub fn take_garbage(&mut self, now: Mono) -> Vec<Object> {
        let due = std::iter::from_fn(|| self.garbage.pop_front_if(|(at, _)| *at <= now));
        due.flat_map(|(_, objects)| objects).collect()
    }

    pub fn has_garbage(&self, now: Mono) -> bool {
        self.garbage.front().is_some_and(|(at, _)| *at <= now)
    }

    /// Another cluster may have changed the folder.
    pub fn forget_folder(&mut self) {
        self.listed_at = None;
        self.garbage.clear();
    }

    /// Returns whether a failure has a new cause.
    pub fn finish(&mut self, result: Result<Done, JobError>, now: Mono) -> bool {
        match result {
            Ok(done) => {
                if let Some(is_reviewed) = done.is_reviewed {
                    self.listed_at = is_reviewed.then_some(now);
                }
                if self.listed_at.is_some() {
                    (self.failures, self.failing) = (0, None);
                }
                if !done.garbage.is_empty() {
                    // Reads that have begun with an earlier manifest may still need them.
                    let delay =
                        Duration::from_millis(self.state.config.file_delete_delay_ms as u64);
                    self.garbage.push_back((now + delay, done.garbage));
                }
                false
            }
            Err(error) => {
                // The job may have left objects.
                self.listed_at = None;
                self.failures += 1;
                let pause = Duration::from_millis(100 << self.failures.min(10));
                self.retry_at = now + pause.min(LONGEST_PAUSE).min(self.interval);
                !matches!(error, JobError::Changed)
                    && Failing::note(&mut self.failing, error.to_string(), now)
            }
        }
    }
}
