//! What a leader has sent of one partition, and what the follower has confirmed.

use super::{IN_SYNC, JOINING};
use crate::fetch_session::{FetchPartition, FetchTopic};
use crate::pass::read_limit;
use klamm_base::ids::{LeaderEpoch, Offset, TopicId};
use klamm_protocol::replication::Position;

/// The window of a partition, in parts of the maximum size.
const PARTS_IN_WINDOW: u64 = 4;

pub(super) struct Slot {
    /// With the confirmed position.
    pub wanted: FetchPartition,
    /// The follower has a throttle for this partition.
    pub is_throttled: bool,
    is_joining: bool,
    /// The confirmed position is not recorded yet.
    pub has_progress: bool,
    /// The next part begins here.
    pub sent_to: Offset,
    pub sent_bytes: u64,
    pub done_bytes: u64,
    /// The most bytes of a read that waits for the disk.
    pub loading: Option<usize>,
    /// Nothing more is sent until the follower has handled everything, because the next part needs a new
    /// turn, or because the last one was damaged.
    pub awaits_confirmation: bool,
    /// The log start offset and high watermark that the follower knows.
    pub known: Option<(Offset, Offset)>,
    pub is_due: bool,
    pub has_moved: bool,
}

impl Slot {
    pub fn new(topic: TopicId, partition: i32, epoch: LeaderEpoch, position: Position) -> Self {
        let wanted = FetchPartition {
            topic: FetchTopic {
                id: topic,
                name: None,
            },
            partition,
            current_leader_epoch: epoch,
            fetch_offset: position.offset,
            last_fetched_epoch: position.last_epoch,
            log_start_offset: position.log_start,
            max_bytes: position.max_bytes,
            has_readers: position.has_readers,
        };
        Self {
            wanted,
            is_throttled: position.is_throttled,
            is_joining: position.is_joining,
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
        self.wanted.fetch_offset = position.offset;
        self.wanted.last_fetched_epoch = position.last_epoch;
        self.wanted.log_start_offset = position.log_start;
        self.wanted.max_bytes = position.max_bytes;
        self.wanted.has_readers = position.has_readers;
        self.is_throttled = position.is_throttled;
        self.is_joining = position.is_joining;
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
        if self.is_joining { JOINING } else { IN_SYNC }
    }

    pub fn unconfirmed_bytes(&self) -> u64 {
        self.sent_bytes - self.done_bytes + self.loading.unwrap_or(0) as u64
    }

    /// The size of a full part.
    pub fn part_bytes(&self) -> u64 {
        read_limit(&self.wanted).1 as u64
    }

    pub fn may_send(&self) -> bool {
        let window = PARTS_IN_WINDOW * self.part_bytes();
        self.loading.is_none() && !self.awaits_confirmation && self.unconfirmed_bytes() < window
    }
}
