//! Topics that come from the backup into the running cluster (decision 0064).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::wire::{DecodeError, Reader, Writer};
use crate::ids::{Offset, TimestampMs, TopicId};

/// The tag of an empty field.
const ACCEPTS_MISSING: u64 = 0;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRestore {
    /// The name of the topic in the backup.
    pub source: Arc<str>,
    pub source_id: TopicId,
    pub at_ms: TimestampMs,
    /// The number of the last snapshot that counts. With it and the time, every node finds the same state.
    pub last_snapshot: i64,
    /// The end offsets in the backup, by partition.
    pub ends: Vec<Offset>,
    /// The partitions whose leaders have not reported a complete copy.
    pub pending: BTreeSet<i32>,
    /// The offsets of groups are committed.
    pub has_offsets: bool,
    /// Members of groups may still have positions in a deleted topic with this name.
    pub has_members: bool,
    /// Missing objects become gaps.
    pub accepts_missing: bool,
}

impl TopicRestore {
    /// Until then, clients can neither read nor write the topic.
    pub fn is_complete(&self) -> bool {
        self.has_offsets && self.pending.is_empty()
    }

    /// The same restore before its first step.
    #[must_use]
    pub fn at_beginning(&self) -> Self {
        Self {
            pending: (0..self.ends.len() as i32).collect(),
            has_offsets: false,
            ..self.clone()
        }
    }

    pub(super) fn write(&self, w: &mut Writer<'_>) {
        w.str(&self.source);
        w.uuid(self.source_id);
        w.i64(self.at_ms);
        w.i64(self.last_snapshot);
        w.list(&self.ends, |w, end| w.i64(*end));
        let pending: Vec<i32> = self.pending.iter().copied().collect();
        w.list(&pending, |w, partition| w.i64(i64::from(*partition)));
        w.bool(self.has_offsets);
        w.bool(self.has_members);
        w.tagged(&[(ACCEPTS_MISSING, self.accepts_missing, &|_| {})]);
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut restore = Self {
            source: r.text()?,
            source_id: r.uuid()?,
            at_ms: r.i64()?,
            last_snapshot: r.i64()?,
            ends: r.list(1, Reader::i64)?,
            pending: r.list(1, Reader::i32)?,
            has_offsets: r.bool()?,
            has_members: r.bool()?,
            accepts_missing: false,
        };
        r.tagged(|tag, _| {
            restore.accepts_missing |= tag == ACCEPTS_MISSING;
            Ok(())
        })?;
        Ok(restore)
    }
}
