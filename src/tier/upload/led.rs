//! What a leader remembers about the uploads of one partition, and when it works on them. Pure.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::coverage::{Coverage, Moment};
use super::due::{Circumstances, due, summary};
use super::job::{Done, JobError, Sweep};
use super::progress::{Tail, missing_tail, obstacle, reached};
use crate::format::names::{Kind, Object};
use crate::format::point::Saved;
use crate::troubles::Failing;
use klamm_base::time::Mono;
use klamm_replica::partition::{Partition, UploadState};
use klamm_storage::Cut;

const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_secs(86_400);
/// A partition with bad objects is listed more often, because the operator may be bringing them back.
const LIST_AGAIN_WITH_BAD: Duration = Duration::from_secs(60);
/// A listing costs about as much as an upload for each such number of entries.
const ENTRIES_PER_UPLOAD: u32 = 100;

pub struct Led {
    pub partition: Arc<Partition>,
    pub state: UploadState,
    pub coverage: Coverage,
    /// The longest wait of a record, if no restore point asks for it earlier.
    pub upload_after: Duration,
    pub has_schemas: bool,
    /// `None` if the next job must list the folder.
    pub listed_at: Option<Mono>,
    pub failing: Option<Failing>,
    pub tail: Tail,
    /// Until a listing has found its garbage, and the uploads that it asks for have succeeded.
    pub sweep: Option<Sweep>,
    /// The sequence of the oldest restore point at the last search for garbage.
    swept_to: i64,
    /// With the times from which they may be deleted.
    garbage: VecDeque<(Mono, Vec<Object>)>,
    failures: u32,
    retry_at: Mono,
}

/// What decides when a folder is listed.
#[derive(Clone, Copy)]
pub struct Listings {
    /// `remote.copy.interval.ms`.
    pub interval: Duration,
    /// `remote.log.delete.delay.ms`.
    pub delay: Duration,
    /// Of the partition in the oldest restore point.
    pub oldest_sequence: i64,
    pub has_bad_objects: bool,
}

impl Led {
    pub fn new(partition: Arc<Partition>, state: UploadState, now: Moment) -> Self {
        Self {
            partition,
            coverage: Coverage::new(&state, now),
            state,
            upload_after: Duration::ZERO,
            has_schemas: false,
            listed_at: None,
            failing: None,
            tail: Tail::default(),
            sweep: None,
            swept_to: 0,
            garbage: VecDeque::new(),
            failures: 0,
            retry_at: Mono::ZERO,
        }
    }

    /// `state` must have been read after `now`.
    pub fn observe(&mut self, state: UploadState, now: Moment) {
        self.state = state;
        self.note_time(now);
    }

    /// The state was still the same at `now`.
    pub fn note_time(&mut self, now: Moment) {
        let spacing_ms = self.upload_after.as_millis() as i64 / 16;
        self.coverage.observe(&self.state, now, spacing_ms);
    }

    /// Of the oldest record that should be uploaded; 0 if there is none.
    pub fn age_ms(&self, now: Moment) -> i64 {
        if self.state.config.is_uploaded() {
            self.coverage.age_ms(now)
        } else {
            0
        }
    }

    /// The first records do not wait, so that a fault of the bucket shows at once.
    pub fn is_overdue(&self, now: Moment) -> bool {
        !self.coverage.is_known()
            || self.state.uploads.is_none()
            || self.age_ms(now) as u128 >= self.upload_after.as_millis()
    }

    /// Whether it may have objects, or will get some.
    pub fn uses_bucket(&self) -> bool {
        self.state.uploads.is_some() || (self.state.config.is_uploaded() && self.state.log_end > 0)
    }

    /// Whether time alone can give it work within seconds.
    pub fn is_awake(&self, now: Moment) -> bool {
        self.age_ms(now) > 0
            || self.state.cut.is_some()
            || self.is_sweeping()
            || self.failing.is_some()
            || (self.uses_bucket() && self.listed_at.is_none())
    }

    pub fn is_sweeping(&self) -> bool {
        self.sweep.is_some() || !self.garbage.is_empty()
    }

    /// This work needs no store.
    pub fn must_drop(&self) -> bool {
        self.state.config.drops_uploads && summary(&self.state).is_some()
    }

    pub fn has_work(&mut self, at: Circumstances) -> bool {
        let is_awaited = self.state.cut.is_some() || self.sweep.is_some();
        due(&self.state, at).any()
            || (is_awaited && self.listed_at.is_none())
            || missing_tail(&self.state, &mut self.tail).is_some()
    }

    /// The partition in the restore point of its cut; `None` until a listing has found all of it in the bucket.
    pub fn saved(&mut self) -> Option<Saved> {
        let is_reviewed = self.listed_at.is_some() || !self.uses_bucket();
        reached(&self.state, &mut self.tail).filter(|_| is_reviewed)
    }

    /// Why no job will bring the uploads to this cut.
    pub fn obstacle(&mut self, cut: &Arc<Cut>) -> Option<&'static str> {
        if !(self.state.cut.as_ref()).is_some_and(|it| Arc::ptr_eq(it, cut)) {
            return Some("its log was replaced, or its disk does not answer");
        }
        obstacle(&self.state, &mut self.tail)
    }

    pub fn may_start(&self, now: Mono) -> bool {
        self.uses_bucket() && self.retry_at <= now
    }

    /// Someone waits for the partition, so an earlier failure no longer delays it.
    pub fn hurry(&mut self) {
        self.retry_at = Mono::ZERO;
    }

    pub fn must_list(&self, when: Listings, now: Mono) -> bool {
        let Some(since) = self.listed_at.map(|at| now.since(at)) else {
            return true;
        };
        let interval = when.interval.min(DAY);
        let mut period = when.delay.max(interval * 24).min(DAY);
        if when.has_bad_objects {
            period = period.min(LIST_AGAIN_WITH_BAD).min(interval * 4);
        }
        if when.oldest_sequence > self.swept_to {
            let entries = summary(&self.state).map_or(0, |it| it.entries as u32);
            period = period.min((when.delay / 2).max(interval * (entries / ENTRIES_PER_UPLOAD)));
        }
        since >= period
    }

    /// The objects stay here until [`Self::finish_deletion`].
    pub fn due_garbage(&self, now: Mono) -> Option<&[Object]> {
        let first = self.garbage.front().filter(|(at, _)| *at <= now);
        first.map(|(_, objects)| &objects[..])
    }

    pub fn finish_deletion(&mut self, is_deleted: bool, now: Mono) {
        let pause = (LONGEST_PAUSE / 3).min(self.upload_after);
        match self.garbage.front_mut() {
            Some((at, _)) if !is_deleted => *at = now + pause,
            _ => drop(self.garbage.pop_front()),
        }
    }

    /// Another cluster may have changed the folder.
    pub fn forget_folder(&mut self) {
        (self.listed_at, self.tail) = (None, Tail::default());
        self.garbage.clear();
    }

    pub fn begin_sweep(&mut self, sweep: Sweep) {
        if self.uses_bucket() {
            (self.sweep, self.listed_at) = (Some(sweep), None);
            self.garbage.clear();
            self.hurry();
        }
    }

    /// `oldest_sequence` and `is_sweep` are those of the job. Returns whether a failure has a new cause.
    pub fn finish(
        &mut self,
        done: Done,
        result: &Result<(), JobError>,
        (oldest_sequence, is_sweep): (i64, bool),
        now: Mono,
    ) -> bool {
        self.tail = done.tail;
        if let Some(garbage) = done.garbage {
            self.swept_to = oldest_sequence;
            // Reads that have begun with an earlier manifest may still need the objects.
            let mut delay = Duration::from_millis(self.state.config.file_delete_delay_ms as u64);
            if is_sweep {
                self.sweep = self.sweep.filter(|it| it.rewrites && result.is_err());
                delay = Duration::ZERO;
                self.garbage.clear();
            }
            let is_known = |it: &Object| {
                self.garbage
                    .iter()
                    .any(|(_, known)| known.binary_search_by_key(&key(it), key).is_ok())
            };
            let mut new: Vec<Object> = garbage.into_iter().filter(|it| !is_known(it)).collect();
            new.sort_by_key(key);
            if !new.is_empty() {
                self.garbage.push_back((now + delay, new));
            }
        }
        let Err(error) = result else {
            if let Some(is_reviewed) = done.is_reviewed {
                self.listed_at = (is_reviewed && self.sweep.is_none()).then_some(now);
            }
            if self.listed_at.is_some() {
                (self.failures, self.failing) = (0, None);
            }
            return false;
        };
        // The job may have left objects.
        self.listed_at = None;
        self.failures += 1;
        let pause = Duration::from_millis(100 << self.failures.min(10));
        self.retry_at = now + pause.min(LONGEST_PAUSE).min(self.upload_after);
        !matches!(error, JobError::Changed)
            && Failing::note(&mut self.failing, error.to_string(), now)
    }
}

/// The order of deletion: manifests first, so that none is left without its objects.
fn key(object: &Object) -> (bool, Object) {
    (object.kind != Kind::Manifest, *object)
}
