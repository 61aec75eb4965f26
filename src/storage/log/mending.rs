//! What a log knows about its own gaps and indexes, and the failed reads that a
//! [repair](crate::scrub) can help.

use smallvec::SmallVec;

use super::Log;
use crate::checkpoint::offsets;
use crate::directory::is_failed_read;
use crate::error::ReadError;
use crate::leader_epochs::EpochEntry;
use crate::shared::LogShared;
use klamm_base::ids::Offset;

/// Not stored: a start doubts everything again.
pub(super) struct Doubts {
    /// Compaction, here or on the leader, has left gaps below this offset.
    compacted_to: Offset,
    /// Reads skip gaps below this offset, and accept any leader epoch: the leader has the same, or no
    /// replica has a better copy.
    accepted_to: Offset,
    /// Old segments have lost bytes, so any gap may be a loss.
    is_shortened: bool,
    /// The transaction indexes were compared with the records.
    is_audited: bool,
}

impl Doubts {
    pub fn of(log: &LogShared) -> Self {
        let cleaned = (log.directory()).checkpointed(offsets::CLEANER, log.partition());
        Self {
            compacted_to: cleaned.unwrap_or(0),
            accepted_to: 0,
            is_shortened: false,
            is_audited: false,
        }
    }
}

impl Log {
    /// Lets reads and compaction skip the offsets that are missing now. Until then they stop at an
    /// unexplained gap, if the records can be copied from another replica or from the bucket.
    pub fn accept_gaps(&mut self) {
        self.doubts.accepted_to = self.log_end_offset();
        self.set_shortened(false);
    }

    /// The leader has no records just before `end`. Unless its compaction explains that, the scrub asks
    /// the other replicas for them.
    pub(super) fn note_copied_gap(&mut self, end: Offset) {
        match self.config.cleanup_compact {
            true => self.note_gaps_below(end),
            false => self.doubts.accepted_to = self.doubts.accepted_to.max(end),
        }
    }

    pub(crate) fn note_gaps_below(&mut self, offset: Offset) {
        self.doubts.compacted_to = self.doubts.compacted_to.max(offset);
    }

    /// Compaction explains gaps below this offset.
    pub(crate) fn compacted_to(&self) -> Offset {
        self.doubts.compacted_to
    }

    /// Whether old segments have lost bytes, and compaction no longer explains any gap.
    pub(crate) fn is_shortened(&self) -> bool {
        self.doubts.is_shortened
    }

    pub(crate) fn set_shortened(&mut self, is_shortened: bool) {
        self.doubts.is_shortened = is_shortened;
    }

    /// Readers must not skip an offset from this one on.
    pub(crate) fn complete_from(&self) -> Offset {
        let known = match self.is_shortened() {
            true => 0,
            false => self.doubts.compacted_to.max(self.doubts.accepted_to),
        };
        if self.has_other_copy() {
            known.max(self.log_start_offset())
        } else {
            Offset::MAX
        }
    }

    /// The leader epochs that the batches from `offset` on must have. If no other copy can replace a
    /// batch, reads accept any epoch: the records are intact, and the list of epochs may be wrong instead.
    pub(super) fn expected_epochs(&self, offset: Offset) -> SmallVec<EpochEntry, 2> {
        if !self.has_other_copy() {
            return SmallVec::new();
        }
        let (all, accepted_to) = (self.epochs(), self.doubts.accepted_to);
        let after = all.partition_point(|it| it.start_offset <= offset.max(accepted_to));
        let expected = all[after.saturating_sub(1)..].iter().map(|it| EpochEntry {
            start_offset: it.start_offset.max(accepted_to),
            ..*it
        });
        expected.collect()
    }

    fn has_other_copy(&self) -> bool {
        // A restored log has the gaps of a compaction that it does not know of.
        let has_backup =
            self.uploaded_to() > 0 && (!self.config.cleanup_compact || self.is_shortened());
        self.is_replicated || has_backup
    }

    pub(crate) fn is_audited(&self) -> bool {
        self.doubts.is_audited
    }

    pub(crate) fn set_audited(&mut self, is_audited: bool) {
        self.doubts.is_audited = is_audited;
    }
}

impl ReadError {
    /// Whether the records may be damaged, so that a copy from another replica would help.
    pub fn is_damage(&self) -> bool {
        match self {
            ReadError::Corrupt { .. } | ReadError::Damaged { .. } | ReadError::Gap { .. } => true,
            ReadError::File(error) => is_failed_read(error),
            _ => false,
        }
    }
}
