//! The state of a partition at one review. Pure.

use std::path::PathBuf;

use smallvec::SmallVec;

use crate::isr_tracker::FollowerView;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::metadata::Replicas;
use klamm_storage::{AppendError, SlowRounds};

#[derive(Clone, Debug, Default)]
pub(crate) struct Observation {
    pub appends: Appends,
    pub log_dir: Option<PathBuf>,
    /// `None` on a follower.
    pub lead: Option<Lead>,
    /// A follower had records from this offset on, which this leader lacked after a crash.
    pub shorter_from: Option<Offset>,
}

/// The results of the appends between two reviews.
#[derive(Clone, Debug, Default)]
pub(crate) struct Appends {
    pub failure: Option<Box<str>>,
    pub has_succeeded: bool,
}

impl Appends {
    pub fn note(&mut self, error: Option<&AppendError>) {
        match error {
            None => self.has_succeeded = true,
            Some(error @ (AppendError::Refused { .. } | AppendError::Unreadable(_))) => {
                self.failure.get_or_insert_with(|| error.to_string().into());
            }
            // The input is invalid, or the whole directory is reported as full or offline.
            Some(_) => {}
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Lead {
    pub led_since: LeaderEpoch,
    pub high_watermark: Offset,
    /// The end of what the leader itself may acknowledge.
    pub stored: Offset,
    pub log_end: Offset,
    /// Of the directory that has the log.
    pub slow_rounds: SlowRounds,
    pub min_isr: usize,
    /// Which of the two streams of a follower carries the partition.
    pub is_durable: bool,
    pub followers: SmallVec<FollowerView, 2>,
    /// Empty unless a leadership transfer waits.
    pub successors: Replicas,
}
