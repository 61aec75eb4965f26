//! Topics that are closed to clients while their records come from the backup or the trash (decisions 0064 and 0082).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::wire::{DecodeError, Reader, Writer};
use crate::ids::{Offset, TimestampMs, TopicId};

/// The tag of an empty field.
const ACCEPTS_MISSING: u64 = 0;
const FROM_TRASH: u64 = 1;
/// The tag of an empty field.
const IS_COPY: u64 = 2;

/// Where the records of a restore come from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RestoreOrigin {
    #[default]
    Bucket,
    /// The topic itself has left the trash, with its records up to the ends.
    Trash {
        /// The topic that it has replaced. Its offset 0 follows the end of the same partition.
        appended: Option<TopicId>,
        /// By partition: a group at this offset or a later one has no record left before the end.
        read_to: Vec<Offset>,
    },
    /// The source is a topic of this cluster, with the records that it has in the trash.
    Copy,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRestore {
    /// The name of the topic in the backup.
    pub source: Arc<str>,
    pub source_id: TopicId,
    pub at_ms: TimestampMs,
    /// The number of the last snapshot that counts. With it and the time, every node finds the same state.
    pub last_snapshot: i64,
    /// The end offsets of the source, by partition.
    pub ends: Vec<Offset>,
    /// The partitions whose leaders have not reported a complete copy.
    pub pending: BTreeSet<i32>,
    /// The offsets of groups are committed.
    pub has_offsets: bool,
    /// Members of groups may still have positions in a deleted topic with this name.
    pub has_members: bool,
    /// Missing objects become gaps.
    pub accepts_missing: bool,
    pub origin: RestoreOrigin,
}

impl TopicRestore {
    /// Until then, clients can neither read nor write the topic.
    pub fn is_complete(&self) -> bool {
        self.has_offsets && self.pending.is_empty()
    }

    /// See [`RestoreOrigin::Trash`].
    pub fn appended(&self) -> Option<TopicId> {
        match self.origin {
            RestoreOrigin::Trash { appended, .. } => appended,
            _ => None,
        }
    }

    /// The same restore before its first step.
    #[must_use]
    pub fn at_beginning(&self) -> Self {
        Self {
            pending: (0..self.ends.len() as i32).collect(),
            has_offsets: self.origin != RestoreOrigin::Bucket,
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
        let read_to = match &self.origin {
            RestoreOrigin::Trash { read_to, .. } => Some(&read_to[..]),
            _ => None,
        };
        w.tagged(&[
            (ACCEPTS_MISSING, self.accepts_missing, &|_| {}),
            (FROM_TRASH, read_to.is_some(), &|w| {
                w.option(self.appended(), Writer::uuid);
                w.list(read_to.unwrap_or_default(), |w, offset| w.i64(*offset));
            }),
            (IS_COPY, self.origin == RestoreOrigin::Copy, &|_| {}),
        ]);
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
            origin: RestoreOrigin::Bucket,
        };
        r.tagged(|tag, r| {
            match tag {
                ACCEPTS_MISSING => restore.accepts_missing = true,
                FROM_TRASH => {
                    restore.origin = RestoreOrigin::Trash {
                        appended: r.option(Reader::uuid)?,
                        read_to: r.list(1, Reader::i64)?,
                    };
                }
                IS_COPY => restore.origin = RestoreOrigin::Copy,
                _ => {}
            }
            Ok(())
        })?;
        Ok(restore)
    }
}
