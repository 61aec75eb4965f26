//! What to do with a part that the leader has sent, and after a failure.

use std::time::Duration;

use tracing::{debug, warn};

use super::stream::Stream;
use super::{Fetcher, Obstacle, PartitionId, Performed, State, Step, Work};
use crate::partition::{FetchedRecords, FollowError};
use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_base::time::Mono;
use klamm_protocol::replication::Content;
use klamm_storage::leader_epochs::EpochEnd;

/// Pause after the first failure. Each further one doubles it.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// Failures in a row after which a warning is logged: more than a change of the leader takes.
const WARN_AFTER: u32 = 8;

impl Fetcher {
    /// What to do with a part. After an error, the partition pauses instead.
    pub(super) fn step(&mut self, id: PartitionId, content: Content, now: Mono) -> Option<Step> {
        let followed = self.followed.get_mut(&id)?;
        match content {
            Content::Records {
                records,
                high_watermark,
                log_start,
                purged_to,
                arrival,
                is_exempt,
            } => {
                followed.high_watermark = high_watermark;
                followed.received(records.len(), is_exempt, self.lines.throttles());
                Some(Step::Append(FetchedRecords {
                    records,
                    high_watermark,
                    log_start,
                    purged_to,
                    arrival,
                }))
            }
            Content::Diverging { epoch, end_offset } => {
                Some(Step::Truncate(EpochEnd { epoch, end_offset }))
            }
            Content::OutOfRange {
                log_start,
                high_watermark,
                producers,
            } => {
                followed.high_watermark = high_watermark;
                Some(Step::RestartAt(log_start, producers))
            }
            Content::Failed(code) => {
                let code = ErrorCode::try_from_code(code).unwrap_or(ErrorCode::UnknownServerError);
                self.pause_partition(id, Obstacle::of_code(code), &code, now);
                None
            }
        }
    }

    /// Makes a followed partition busy until [`Self::performed`].
    pub(super) fn begin(
        &mut self,
        id: PartitionId,
        offset: Offset,
        step: Step,
        is_joining: bool,
        now: Mono,
    ) -> Work {
        let followed = self.followed.get_mut(&id).expect("it has a step");
        (followed.state, followed.busy_since) = (State::Busy, now);
        let was_idle = self.busy.insert(id);
        debug_assert!(was_idle, "a partition has one piece of work at a time");
        Work {
            partition: id,
            leader_epoch: followed.leader_epoch,
            offset,
            step,
            later: Vec::new(),
            is_joining,
        }
    }

    /// Takes the results of [`Work`], all at once or one after the other. The partitions are then
    /// named at their new positions.
    pub fn performed(&mut self, results: Vec<Performed>, now: Mono) {
        for Performed {
            partition,
            leader_epoch,
            result,
        } in results
        {
            let followed = self.followed.get_mut(&partition);
            let Some(followed) = followed.filter(|f| f.leader_epoch == leader_epoch) else {
                continue;
            };
            if !self.busy.remove(&partition) {
                continue;
            }
            followed.state = State::Fetching;
            self.changed.insert(partition);
            match result {
                Ok(()) => {
                    followed.failures = 0;
                    self.troubles.remove(&partition);
                }
                // The leader sends the records again only if the partition is named.
                Err(FollowError::Outdated) => followed.named = None,
                Err(error) if error.is_final() => {
                    tracing::error!(partition = %followed.name, %error, "stopped following the leader");
                    followed.state = State::Stopped;
                    self.note_trouble(partition, Obstacle::of_error(&error), &error, now);
                }
                Err(error) => {
                    self.pause_partition(partition, Obstacle::of_error(&error), &error, now)
                }
            }
        }
    }

    /// The connection failed, so its stream has ended.
    pub fn disconnected(&mut self, now: Mono) {
        self.stream = Stream::default();
        self.failing_since.get_or_insert(now);
        self.failures += 1;
        self.retry_at = Some(now + pause(self.failures, self.max_pause));
    }

    /// Fetches a partition again later, and without it until then.
    pub(super) fn pause_partition(
        &mut self,
        id: PartitionId,
        obstacle: Obstacle,
        why: &dyn std::fmt::Display,
        now: Mono,
    ) {
        let Some(followed) = self.followed.get_mut(&id) else {
            return;
        };
        followed.failures += 1;
        if followed.failures == WARN_AFTER {
            warn!(partition = %followed.name, reason = %why, "cannot follow the leader of a partition; retrying");
        } else {
            debug!(partition = %followed.name, reason = %why, "cannot follow the leader of a partition; retrying");
        }
        let until = now + pause(followed.failures, self.max_pause);
        followed.state = State::Pausing(until);
        // The leader returns an error only once for each time that the partition is named.
        followed.named = None;
        self.pauses.insert((until, id));
        self.changed.insert(id);
        self.note_trouble(id, obstacle, why, now);
    }
}

/// The pause after this many failures in a row.
fn pause(failures: u32, longest: Duration) -> Duration {
    let pause = FIRST_PAUSE.saturating_mul(1 << failures.saturating_sub(1).min(16));
    pause.min(longest)
}
