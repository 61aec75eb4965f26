//! What a leader has sent of one partition, and what the follower has confirmed.

use std::sync::Arc;

use super::{IN_SYNC, JOINING};
use crate::fetch_subscription::Subscription;
use crate::isolation::Isolation;
use crate::isr_tracker::FollowerIdentity;
use crate::partition::{Backlog, FollowerFetch, ReadRequest};
use crate::throttle::NO_PERMIT;
use klamm_base::ids::{LeaderEpoch, Offset, TopicId};
use klamm_protocol::replication::{Number, Position};

/// The window of a partition, in parts of the maximum size.
const PARTS_IN_WINDOW: u64 = 4;
/// Most bytes of exempt records for a follower that waits for its permit, and so names no limit.
const EXEMPT_BYTES: usize = 1 << 20;

pub(super) struct Slot {
    pub topic: TopicId,
    pub partition: i32,
    leader_epoch: LeaderEpoch,
    /// What the follower has confirmed last.
    pub position: Position,
    /// The confirmed position is not recorded yet.
    pub has_progress: bool,
    /// The next part begins here.
    pub sent_to: Offset,
    pub sent_bytes: u64,
    pub done_bytes: u64,
    /// The most bytes of a read that waits for the disk.
    pub loading: Option<usize>,
    /// Nothing more is sent until the follower has handled everything, because the next part needs a new
    /// permit, or because the last one was damaged.
    pub awaits_confirmation: bool,
    /// The log start offset and high watermark that the follower knows.
    pub known: Option<(Offset, Offset)>,
    pub is_due: bool,
    pub has_moved: bool,
}

impl Slot {
    pub fn new(topic: TopicId, partition: i32, epoch: LeaderEpoch, position: Position) -> Self {
        Self {
            topic,
            partition,
            leader_epoch: epoch,
            position,
            has_progress: true,
            sent_to: position.offset,
            sent_bytes: 0,
            done_bytes: 0,
            loading: None,
            awaits_confirmation: false,
            known: None,
            is_due: false,
            has_moved: false,
        }
    }

    pub fn confirm(&mut self, position: Position, done_bytes: u64) {
        self.position = position;
        self.has_progress = true;
        self.done_bytes = done_bytes.min(self.sent_bytes);
        if self.done_bytes == self.sent_bytes {
            self.awaits_confirmation = false;
            self.sent_to = position.offset;
        } else {
            self.sent_to = self.sent_to.max(position.offset);
        }
    }

    pub fn lane(&self) -> usize {
        if self.position.is_joining {
            JOINING
        } else {
            IN_SYNC
        }
    }

    pub fn unconfirmed_bytes(&self) -> u64 {
        self.sent_bytes - self.done_bytes + self.loading.unwrap_or(0) as u64
    }

    /// The size of a full part.
    pub fn part_bytes(&self) -> u64 {
        match self.position.max_bytes {
            NO_PERMIT => EXEMPT_BYTES as u64,
            bytes => bytes.max(1) as u64,
        }
    }

    /// The read of the next part, with at most `limit` bytes unless its first batch is larger. With 0, it reads no
    /// records.
    pub fn next_read<'a>(
        &self,
        from: FollowerIdentity,
        subscription: &'a Arc<Subscription>,
        number: Number,
        limit: usize,
    ) -> FollowerFetch<'a> {
        FollowerFetch {
            from,
            is_progress: self.has_progress,
            request: ReadRequest {
                offset: self.position.offset,
                max_bytes: limit.min(self.part_bytes() as usize),
                at_least_one_batch: limit > 0,
                current_leader_epoch: self.leader_epoch,
                last_fetched_epoch: self.position.last_epoch,
                isolation: Isolation::ReadUncommitted,
            },
            sent_to: self.sent_to,
            log_start: self.position.log_start,
            subscription,
            place: number,
            backlog: match self.position.max_bytes {
                NO_PERMIT => Backlog::Hold,
                _ => Backlog::Check,
            },
            has_readers: self.position.has_readers,
        }
    }

    pub fn may_send(&self) -> bool {
        let window = PARTS_IN_WINDOW * self.part_bytes();
        self.loading.is_none() && !self.awaits_confirmation && self.unconfirmed_bytes() < window
    }
}
