//! The log of a coordinator: one partition, as its leader and only writer sees it.
//!
//! This is a trait because there are two implementations: a partition of the replica manager, and a
//! log in memory for tests and simulations. `leader_epoch` is the epoch in which this broker became
//! the leader. If another broker has led since, or leads now, every call returns
//! `NotLeaderOrFollower`, because the records below the high watermark may be different ones.
//! Invariants: `log_start ≤ high_watermark ≤ log_end`, and none of them decreases within a leader
//! epoch.

use std::future::Future;
use std::ops::Range;

use bytes::Bytes;

use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs, TopicPartition};
use klamm_storage::producer_state::VerificationGuard;

/// The kind of a transactional batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authority {
    /// Records. `guard` proves that their transaction includes this partition, if it has no records
    /// here yet.
    Records { guard: Option<VerificationGuard> },
    /// The end marker of a transaction, with the `transaction.version` it was decided under.
    Marker { transaction_version: i16 },
}

pub trait CoordinatorLog: Send + Sync + 'static {
    fn topic_partition(&self) -> &TopicPartition;

    /// Most bytes of a batch: the topic's `max.message.bytes`.
    fn max_batch_bytes(&self) -> usize;

    /// Whether the log accepts appends now. `NotEnoughReplicas` if it has too few in-sync replicas
    /// (`min.insync.replicas`).
    fn check_append(&self, leader_epoch: LeaderEpoch) -> Result<(), ErrorCode>;

    /// Appends one batch and returns the new log end.
    ///
    /// Errors: `NotLeaderOrFollower`; `NotEnoughReplicas`, `KafkaStorageError` and
    /// `MessageTooLarge` as for a producer; `InvalidProducerEpoch` and similar for transactional
    /// batches. After an error the batch may or may not be in the log, so the state must be rebuilt
    /// from the log.
    fn append_batch(
        &self,
        batch: Bytes,
        authority: Authority,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<Offset, ErrorCode>;

    /// The high watermark: everything below it is committed.
    fn committed(&self, leader_epoch: LeaderEpoch) -> Result<Offset, ErrorCode>;

    /// Resolves when everything below `end` is committed, or with an error when this broker stops
    /// leading in `leader_epoch`. Can be dropped at any time.
    fn wait_committed(
        &self,
        leader_epoch: LeaderEpoch,
        end: Offset,
    ) -> impl Future<Output = Result<(), ErrorCode>> + Send + 'static;

    /// Log start and log end.
    fn extent(&self) -> Result<Range<Offset>, ErrorCode>;

    /// Whole batches from the one that contains `from` up to the log end (not the high watermark):
    /// at least one, otherwise at most `max_bytes`. Empty at the log end. Blocks on the disk.
    fn read_log(&self, from: Offset, max_bytes: usize) -> Result<Bytes, ErrorCode>;
}
