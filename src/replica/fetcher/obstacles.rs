//! Why partitions make no progress, so that the status can tell a stuck replica from one that copies.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use super::{Fetcher, Obstacle, PartitionId, State, Trouble};
use crate::partition::FollowError;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::time::Mono;
use klamm_storage::{AppendError, LogError};

/// A retry that has not failed within this time after its pause has succeeded. An idle partition
/// may get no message that says so.
const RETRY_FAILS_WITHIN: Duration = Duration::from_secs(5);

/// A partition that has made no progress for some time.
#[derive(Clone, Debug)]
pub struct Hindered {
    pub partition: PartitionId,
    pub name: TopicPartition,
    /// The offset that it has confirmed last.
    pub offset: Offset,
    pub obstacle: Obstacle,
    pub reason: String,
    pub since: Mono,
}

impl Obstacle {
    pub(super) fn of_code(code: ErrorCode) -> Self {
        match code {
            ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError => Obstacle::DamagedLeader,
            _ => Obstacle::Other,
        }
    }

    pub(super) fn of_error(error: &FollowError) -> Self {
        match error {
            FollowError::LacksCommitted { .. } => Obstacle::LeaderLacksRecords,
            FollowError::Append(AppendError::Refused { .. } | AppendError::NoRoom(_))
            | FollowError::Log(LogError::Refused { .. }) => Obstacle::NoRoom,
            FollowError::Append(
                AppendError::Offline(_) | AppendError::Closed | AppendError::Unreadable(_),
            )
            | FollowError::Log(_) => Obstacle::UnusableLog,
            FollowError::Append(
                AppendError::Checksum(_)
                | AppendError::Malformed(_)
                | AppendError::Marker(_)
                | AppendError::OffsetsOutOfOrder { .. }
                | AppendError::UnexpectedOffset { .. },
            )
            | FollowError::Unusable(_) => Obstacle::DamagedLeader,
            _ => Obstacle::Other,
        }
    }
}

impl Fetcher {
    /// The partitions whose last attempt failed or has not ended. Takes no time for the others.
    pub fn hindered(&self, now: Mono) -> Vec<Hindered> {
        let hindered = |id: &PartitionId, obstacle, reason: &str, since| {
            let followed = self.followed.get(id)?;
            Some(Hindered {
                partition: *id,
                name: followed.name.clone(),
                offset: followed.offset,
                obstacle,
                reason: reason.to_owned(),
                since,
            })
        };
        if let Some(since) = self.failing_since {
            let reason = "the leader does not answer, or rejects the connection";
            let all = self.followed.keys().collect::<BTreeSet<_>>().into_iter();
            let all = all.filter_map(|id| hindered(id, Obstacle::Unreachable, reason, since));
            return all.collect();
        }
        let failed = self.troubles.iter();
        let failed = failed.filter(|(id, trouble)| self.lasts(id, trouble, now));
        let failed = failed.filter_map(|(id, it)| hindered(id, it.obstacle, &it.reason, it.since));
        let writing = self.busy.iter();
        let writing = writing.filter(|id| !self.troubles.contains_key(id));
        let writing = writing.filter_map(|id| {
            let since = self.followed.get(id)?.busy_since;
            hindered(id, Obstacle::SlowDisk, "a write has not ended", since)
        });
        let flushing = self.flushing.iter();
        let flushing =
            flushing.filter(|(id, _)| !self.troubles.contains_key(id) && !self.busy.contains(id));
        let flushing = flushing.filter_map(|(id, since)| {
            hindered(id, Obstacle::SlowDisk, "a flush has not ended", *since)
        });
        failed.chain(writing).chain(flushing).collect()
    }

    fn lasts(&self, id: &PartitionId, trouble: &Trouble, now: Mono) -> bool {
        let is_retrying = |followed: &super::Followed| followed.state == State::Fetching;
        !self.followed.get(id).is_some_and(|it| is_retrying(it))
            || now.since(trouble.last) <= self.max_pause + RETRY_FAILS_WITHIN
    }

    /// Records a failed attempt.
    pub(super) fn note_trouble(
        &mut self,
        id: PartitionId,
        obstacle: Obstacle,
        reason: &dyn Display,
        now: Mono,
    ) {
        let known = self.troubles.get(&id);
        let known = known.filter(|it| now.since(it.last) <= self.max_pause + RETRY_FAILS_WITHIN);
        let trouble = Trouble {
            obstacle,
            reason: reason.to_string(),
            since: known.map_or(now, |known| known.since),
            last: now,
        };
        self.troubles.insert(id, trouble);
    }
}
