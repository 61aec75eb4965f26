//! What a log knows about the trash (decision 0082): the records that clients no longer see, and the producers that
//! wrote before its topic was deleted and restored.
//!
//! Invariant: for replication, uploads and repairs, hidden records are like all others.

use super::Log;
use crate::producer_state::BatchMetadata;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::metadata::PartitionRegistration;
use klamm_protocol::record::batch::BatchHeader;

#[derive(Default)]
pub(super) struct Trashed {
    hidden_before: Offset,
    renamed_in: LeaderEpoch,
}

impl Log {
    /// Applies the metadata of the partition.
    pub fn set_trash(&mut self, registration: &PartitionRegistration) {
        self.trashed = Trashed {
            hidden_before: registration.trims().last().map_or(0, |it| it.before),
            renamed_in: registration.renamed_in(),
        };
    }

    /// The first offset that clients can read.
    pub fn visible_start(&self) -> Offset {
        self.partition_start().max(self.hidden_before())
    }

    /// 0 unless records are in the trash.
    pub fn hidden_before(&self) -> Offset {
        match self.trashed.hidden_before {
            0 => 0,
            offset => offset.min(self.high_watermark()),
        }
    }

    /// The bytes that the disk gets back when the hidden records leave the trash.
    pub fn hidden_bytes(&self) -> u64 {
        let hidden = self
            .with_ends()
            .take_while(|(_, end)| *end <= self.hidden_before());
        hidden.map(|(segment, _)| segment.size()).sum()
    }

    /// The earlier batch that a client's batch repeats.
    ///
    /// Some clients count from 0 again when they have seen their topic go. After its restore, their new batches must
    /// neither count as retries nor be out of order.
    pub(super) fn find_repeated(&mut self, header: &BatchHeader) -> Option<BatchMetadata> {
        let original = self.find_original(header);
        if self.trashed.renamed_in == 0 || !self.wrote_before_restore(header) {
            return original;
        }
        let begins = header.base_sequence == 0;
        let is_same = |it: &BatchMetadata| {
            it.timestamp == header.max_timestamp || (header.is_log_append_time() && !begins)
        };
        let original = original.filter(is_same);
        if original.is_none() && begins {
            self.producers
                .forget_batches(header.producer_id, header.producer_epoch);
        }
        original
    }

    fn wrote_before_restore(&self, header: &BatchHeader) -> bool {
        let last = self
            .producers
            .entry(header.producer_id)
            .and_then(|it| it.last_batch());
        last.is_some_and(|it| self.epoch_for_offset(it.last_offset) < Some(self.trashed.renamed_in))
    }
}
