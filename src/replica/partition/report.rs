//! What the controller and the status need to know about this replica.

use super::Partition;
use super::role::Role;
use klamm_base::ids::{LeaderEpoch, NO_LEADER, NO_LEADER_EPOCH, Offset};
use klamm_base::metadata::LogEnd;
use klamm_protocol::replicas::EpochStart;

/// A replica that lacks more epochs than these loses an election only if the high watermark shows that.
const REPORTED_EPOCHS: usize = 8;

/// The log of a partition without a leader. It does not change in this leader epoch.
#[derive(Clone, Debug)]
pub struct LeaderlessLog {
    pub leader_epoch: LeaderEpoch,
    pub start: Offset,
    pub high_watermark: Offset,
    pub end: LogEnd,
    /// The last few epochs that have records.
    pub epochs: Vec<EpochStart>,
    /// Otherwise a flush is under way. An election must not rely on records that a power failure can still remove.
    pub is_durable: bool,
}

impl Partition {
    /// `None` if the partition has a leader, or the log is unavailable.
    pub fn leaderless_log(&self) -> Option<LeaderlessLog> {
        let state = self.state.lock();
        let log = state.log.as_ref().filter(|_| state.is_online())?;
        let Role::Follower {
            leader: NO_LEADER,
            leader_epoch,
            ..
        } = state.role
        else {
            return None;
        };
        let (start, offset) = (log.log_start_offset(), log.log_end_offset());
        let last_epoch = (offset > start).then(|| log.epoch_for_offset(offset - 1));
        let is_durable = log.durable_end() >= offset;
        if !is_durable {
            log.request_flush();
        }
        let epochs = log.epochs();
        let epochs = &epochs[..epochs.partition_point(|it| it.start_offset < offset)];
        let epochs = epochs[epochs.len().saturating_sub(REPORTED_EPOCHS)..].iter();
        let epochs = epochs.map(|it| EpochStart {
            epoch: it.epoch,
            offset: it.start_offset,
        });
        Some(LeaderlessLog {
            epochs: epochs.collect(),
            is_durable,
            leader_epoch,
            start,
            high_watermark: log.high_watermark(),
            end: LogEnd {
                last_epoch: last_epoch.flatten().unwrap_or(NO_LEADER_EPOCH),
                offset,
                is_damaged: log.is_damaged() || log.incomplete().is_some(),
            },
        })
    }

    /// Whether this follower has failed to append since the last call.
    pub fn take_refusal(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_refused)
    }
}
