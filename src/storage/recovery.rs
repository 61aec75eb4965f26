//! Recovery of a log that was not closed cleanly: reads and verifies all batches from the recovery
//! point on, and truncates the log at the first invalid one.
//!
//! Invariants:
//! - data below the recovery point is trusted;
//! - a batch is kept if it is well-formed, its checksum is correct, its offsets follow the previous
//!   ones, and its leader epoch is not lower than an earlier one;
//! - a batch after a gap is kept only if later offsets confirm its own, which no checksum covers;
//! - nothing after the first invalid batch is kept;
//! - indexes, transaction index, leader epochs and producer state describe exactly the batches that
//!   were kept, unless the [replay](crate::producer_replay) below the recovery point has met damage.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::cursor::{Cursor, Found, ReadFrom};
use super::file_error::FileError;
use super::leader_epochs::LeaderEpochCache;
use super::offset_index::relative_offset;
use super::producer_replay::apply_batch;
use super::producer_state::ProducerStateManager;
use super::scan::{BadBatch, BadBatchReason, LogScan};
use super::segment::{LookupError, Segment};
use super::transaction_index::AbortedTxn;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TimestampMs};
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN};
use klamm_protocol::record::batches::Batch;

/// What recovery removed from a log.
#[derive(Clone, Debug)]
pub struct Loss {
    /// The file with the first invalid batch.
    pub path: PathBuf,
    pub bad: BadBatch,
    /// The log end offset after recovery; records from this offset on were removed.
    pub log_end_offset: Offset,
    /// Bytes removed from this segment and later ones.
    pub bytes: u64,
    /// Whether records below the checkpointed high watermark or recovery point were lost. Then the
    /// crash interrupted more than an append, and this replica must not become leader.
    pub damaged: bool,
}

impl Loss {
    pub(super) fn report(&self) {
        let Self {
            path,
            bad,
            log_end_offset,
            bytes,
            damaged,
        } = self;
        tracing::warn!(path = %path.display(), %bad, log_end_offset, bytes, damaged, "truncated a log at its first invalid batch");
    }
}

/// The next offset after the last batch of a segment, found by a scan from the last index entry.
pub(super) fn next_offset_of(segment: &Segment) -> Result<Offset, LookupError> {
    let file = segment.log_file()?;
    let start = match segment.scan_start(Offset::MAX, segment.generation()) {
        Err(LookupError::DamagedIndex) => 0,
        start => start?,
    };
    let walk = |from: u64| -> Result<Option<Offset>, LookupError> {
        let mut scan = LogScan::new(&*file, from, segment.size());
        let mut next = segment.base_offset();
        while let Some(found) = scan
            .next_header()
            .map_err(FileError::io("read", &segment.path()))?
        {
            match found {
                Ok((header, _)) => next = header.next_offset(),
                Err(_) if from > 0 => return Ok(None),
                Err(bad) => {
                    return Err(LookupError::Corrupt {
                        position: bad.position,
                    });
                }
            }
        }
        Ok(Some(next))
    };
    if let Some(next) = walk(start)? {
        return Ok(next);
    }
    // The index entry does not point to a batch.
    segment.distrust_index();
    Ok(walk(0)?.unwrap_or(segment.base_offset()))
}

/// Adds a batch's leader epoch if it is new to the cache (`LogSegment.recover`).
fn note_epoch(epochs: &mut LeaderEpochCache, header: &BatchHeader) {
    if header.leader_epoch >= 0
        && epochs
            .latest_epoch()
            .is_none_or(|latest| header.leader_epoch > latest)
    {
        epochs.assign(header.leader_epoch, header.base_offset);
    }
}

/// Leader epochs that were read from the batches.
#[derive(Default)]
struct ScannedEpochs {
    epochs: LeaderEpochCache,
    /// The first damaged offset. An epoch may begin in a damaged batch.
    damage: Option<Offset>,
}

/// Reads the epochs of the batches at these offsets, as long as they are `wanted`.
fn scan_epochs(
    segments: &[Arc<Segment>],
    offsets: Range<Offset>,
    is_wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<ScannedEpochs, FileError> {
    let (mut scanned, mut goes_on) = (ScannedEpochs::default(), true);
    for (n, segment) in segments.iter().enumerate() {
        let end = (segments.get(n + 1)).map_or(Offset::MAX, |later| later.base_offset());
        if !goes_on || segment.base_offset() >= offsets.end {
            break;
        }
        if end <= offsets.start {
            continue;
        }
        Cursor::new(segment, segment.size(), ReadFrom::Cache).walk(0, end, |found| {
            match found {
                Found::Intact(Batch { header, .. }) => {
                    goes_on = header.last_offset() < offsets.end && is_wanted(&header);
                    if goes_on {
                        note_epoch(&mut scanned.epochs, &header);
                    }
                    goes_on &= header.next_offset() < offsets.end;
                }
                Found::Damaged { offsets: lost, .. } => {
                    let first = lost.start.max(offsets.start);
                    if first < lost.end {
                        scanned.damage.get_or_insert(first);
                    }
                }
            }
            goes_on
        })?;
    }
    Ok(scanned)
}

/// Rebuilds the leader epochs from the batches below `until` because their checkpoint is
/// unreadable. Data from `until` on is not verified yet. Also returns the first damaged offset.
pub(super) fn rebuild_epochs(
    segments: &[Arc<Segment>],
    until: Offset,
) -> Result<(LeaderEpochCache, Option<Offset>), FileError> {
    let scanned = scan_epochs(segments, 0..until, |_| true)?;
    Ok((scanned.epochs, scanned.damage))
}

/// Adds the epochs of the batches between `log_start` and the first known epoch. They are missing
/// if the log start offset was raised, the epochs were truncated, and the new log start offset was
/// then lost. These records were deleted, so damage among them does not matter.
pub(super) fn complete_epochs(
    epochs: &mut LeaderEpochCache,
    segments: &[Arc<Segment>],
    log_start: Offset,
) -> Result<(), FileError> {
    let until = epochs
        .earliest()
        .map_or(Offset::MAX, |entry| entry.start_offset);
    if until <= log_start {
        return Ok(());
    }
    let is_earlier = |header: &BatchHeader| header.base_offset < until && header.leader_epoch >= 0;
    let mut completed = scan_epochs(segments, log_start..Offset::MAX, is_earlier)?.epochs;
    if !completed.is_empty() {
        for entry in epochs.entries() {
            completed.assign(entry.epoch, entry.start_offset);
        }
        *epochs = completed;
    }
    Ok(())
}

/// The state of a log during verification, updated segment by segment.
pub(super) struct Verifier<'a> {
    pub config: &'a TopicConfig,
    pub now: TimestampMs,
    pub epochs: &'a mut LeaderEpochCache,
    pub producers: &'a mut ProducerStateManager,
    /// Batches that end below this offset are trusted.
    pub recovery_point: Offset,
    /// Lowest valid offset for the next batch.
    pub next_offset: Offset,
    /// The base offset of the segment after the current one.
    pub next_segment: Option<Offset>,
    /// Another program wrote the log, and may have left a gap before its last batch.
    pub is_foreign: bool,
}

impl Verifier<'_> {
    /// Verifies a segment's batches from the recovery point on and rebuilds its indexes. Returns
    /// the first invalid batch, at which the caller must cut the segment.
    pub fn verify(&mut self, segment: &Arc<Segment>) -> Result<Option<BadBatch>, LookupError> {
        let size = segment.size();
        let file = segment.log_file()?;
        let (mut position, trusted) = self.resume_at(segment)?;
        if !trusted {
            segment.forget_index(self.now)?;
            self.next_offset = self.next_offset.max(segment.base_offset());
        }
        self.epochs.truncate_from_end(self.next_offset);
        let mut last_epoch = self.epochs.latest_epoch().unwrap_or(NO_LEADER_EPOCH);
        segment.publish(position);
        let mut scan = LogScan::new(&*file, position, size);
        let bad = loop {
            let found = scan
                .next_batch()
                .map_err(FileError::io("read", &segment.path()))?;
            let (batch, at) = match found {
                None => break None,
                Some(Err(bad)) => break Some(bad),
                Some(Ok(found)) => found,
            };
            let header = batch.header;
            let doubted = header.last_offset() >= self.recovery_point;
            let judged = self.judge(segment, &header, last_epoch).and_then(|()| {
                if doubted {
                    batch.verify_checksum().map_err(BadBatchReason::Checksum)
                } else {
                    Ok(())
                }
            });
            let is_after_gap = judged.is_ok() && doubted && header.base_offset > self.next_offset;
            let judged = match is_after_gap && !self.is_confirmed(segment, &header, at, size)? {
                true => Err(BadBatchReason::OffsetsJump {
                    base_offset: header.base_offset,
                    next_offset: self.next_offset,
                }),
                false => judged,
            };
            if let Err(reason) = judged {
                break Some(BadBatch {
                    position: at,
                    reason,
                });
            }
            segment.index_batch(&header, at, self.config, segment.modified());
            note_epoch(self.epochs, &header);
            if header.has_producer_id() && header.last_offset() >= self.producers.map_end_offset() {
                let body = &batch.bytes()[HEADER_LEN..];
                self.replay(segment, &header, body, doubted)?;
            }
            self.producers
                .set_map_end_offset(self.producers.map_end_offset().max(header.next_offset()));
            self.next_offset = header.next_offset();
            last_epoch = last_epoch.max(header.leader_epoch);
            position = at + header.size() as u64;
        };
        segment.publish(position);
        Ok(bad)
    }

    /// Whether the batch at `position` is followed by higher offsets. The segment has `size` bytes.
    fn is_confirmed(
        &self,
        segment: &Segment,
        header: &BatchHeader,
        position: u64,
        size: u64,
    ) -> Result<bool, FileError> {
        let file = segment.log_file()?;
        let next = LogScan::new(&*file, position + header.size() as u64, size).next_header();
        let following = match next.map_err(FileError::io("read", &segment.path()))? {
            Some(next) => next.ok().map(|(next, _)| next.base_offset),
            None => self.next_segment,
        };
        Ok(following.map_or(self.is_foreign, |offset| offset >= header.next_offset()))
    }

    /// The position to start from, and whether the index is valid: the recovery point if the index
    /// leads there, otherwise the start of the segment.
    fn resume_at(&mut self, segment: &Arc<Segment>) -> Result<(u64, bool), LookupError> {
        let base_offset = segment.base_offset();
        segment.truncate_transactions(self.recovery_point.max(base_offset))?;
        if self.recovery_point <= base_offset {
            return Ok((0, false));
        }
        let start = match segment.scan_start(self.recovery_point - 1, segment.generation()) {
            Err(LookupError::DamagedIndex) => return Ok((0, false)),
            start => start?,
        };
        let Some((position, next_offset)) = self.walk_to_recovery_point(segment, start)? else {
            return Ok((0, false));
        };
        segment.forget_index_from(position, next_offset, self.now)?;
        self.next_offset = self.next_offset.max(next_offset);
        Ok((position, true))
    }

    /// The end position and next offset of the batches below the recovery point, scanning from an
    /// index entry. `None` if that entry does not point to a batch. Unverified data after the
    /// recovery point may look like a batch, so offsets must increase.
    fn walk_to_recovery_point(
        &self,
        segment: &Segment,
        start: u64,
    ) -> Result<Option<(u64, Offset)>, FileError> {
        let file = segment.log_file()?;
        let mut scan = LogScan::new(&*file, start, segment.size());
        let (mut position, mut next_offset) = (start, segment.base_offset());
        while let Some(Ok((header, at))) = scan
            .next_header()
            .map_err(FileError::io("read", &segment.path()))?
        {
            let goes_on =
                header.base_offset >= next_offset && header.last_offset() >= header.base_offset;
            if !goes_on || header.last_offset() >= self.recovery_point {
                break;
            }
            (position, next_offset) = (at + header.size() as u64, header.next_offset());
        }
        let led_nowhere = start > 0 && position == start;
        Ok((!led_nowhere).then_some((position, next_offset)))
    }

    fn judge(
        &self,
        segment: &Segment,
        header: &BatchHeader,
        last_epoch: LeaderEpoch,
    ) -> Result<(), BadBatchReason> {
        let (base_offset, last_offset) = (header.base_offset, header.last_offset());
        if base_offset < self.next_offset
            || last_offset < base_offset
            || base_offset < segment.base_offset()
        {
            return Err(BadBatchReason::OffsetsGoBack {
                base_offset,
                next_offset: self.next_offset,
            });
        }
        if relative_offset(last_offset, segment.base_offset()).is_none() {
            return Err(BadBatchReason::OffsetOverflow {
                last_offset,
                base_offset: segment.base_offset(),
            });
        }
        if header.leader_epoch != NO_LEADER_EPOCH && header.leader_epoch < last_epoch {
            return Err(BadBatchReason::EpochsGoBack {
                epoch: header.leader_epoch,
                last: last_epoch,
            });
        }
        Ok(())
    }

    fn replay(
        &mut self,
        segment: &Segment,
        header: &BatchHeader,
        body: &[u8],
        index: bool,
    ) -> Result<(), FileError> {
        let updates = apply_batch(self.producers, header, body);
        for txn in updates.completed() {
            if txn.aborted && index {
                let entry = AbortedTxn::new(txn, self.producers.last_stable_offset(txn));
                segment.append_aborted(&entry)?;
            }
            self.producers.complete_txn(txn);
        }
        Ok(())
    }
}
