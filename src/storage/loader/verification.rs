//! Verification of a log that was not closed cleanly: checks the indexes, verifies the segments
//! from the recovery point on, and removes everything after the first invalid batch.

use std::sync::Arc;

use super::{Checkpoints, LastStop, Loader};
use crate::directory::LogHome;
use crate::file_error::FileError;
use crate::leader_epochs::LeaderEpochCache;
use crate::producer_state::ProducerStateManager;
use crate::recovery::{Loss, Verifier};
use crate::scan::{BadBatch, BadBatchReason};
use crate::segment::{LookupError, Segment};
use crate::set_aside::{Cut, Piece};
use crate::shared::LogShared;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::HEADER_LEN;

/// The verification of one log.
pub(super) struct Verification<'a> {
    pub loader: &'a Loader<'a>,
    pub shared: &'a LogShared,
    pub home: &'a Arc<LogHome>,
    pub config: &'a TopicConfig,
    pub checkpoints: Checkpoints,
    pub log_start: Offset,
    pub recovery_point: Offset,
}

impl Verification<'_> {
    /// Verifies everything from the recovery point on. Returns the log end offset and what was
    /// lost.
    pub fn run(
        &self,
        segments: &mut Vec<Arc<Segment>>,
        epochs: &mut LeaderEpochCache,
        producers: &mut ProducerStateManager,
    ) -> Result<(Offset, Option<Loss>), FileError> {
        let recovery_point = self.check_indexes(segments)?;
        let (disk, dir) = (self.home.disk(), self.home.dir());
        producers.truncate_and_reload(&**disk, &dir, (self.log_start, recovery_point))?;
        if producers.map_end_offset() < recovery_point {
            self.replay_producers(producers, segments, recovery_point)?;
        }
        let first = segments
            .partition_point(|segment| segment.base_offset() <= recovery_point)
            .saturating_sub(1);
        let (config, now) = (self.config, self.loader.now);
        let mut verifier = Verifier {
            config,
            now,
            epochs,
            producers,
            recovery_point,
            next_offset: 0,
            next_segment: None,
            is_foreign: self.loader.last_stop == LastStop::Foreign,
        };
        let mut found = None;
        for n in first..segments.len() {
            let segment = segments[n].clone();
            if n > first && self.follows_a_gap(&segment, verifier.next_offset) {
                let reason = BadBatchReason::Hole {
                    base_offset: segment.base_offset(),
                    next_offset: verifier.next_offset,
                };
                let bad = BadBatch {
                    position: 0,
                    reason,
                };
                self.set_aside(&segments[n..], bad, verifier.next_offset);
                found = Some((n, bad));
                break;
            }
            if segment.base_offset() > recovery_point {
                verifier.producers.set_map_end_offset(
                    verifier
                        .producers
                        .map_end_offset()
                        .max(segment.base_offset()),
                );
                verifier.producers.take_snapshot(&**disk, &dir)?;
            }
            let file_error = |error| match error {
                LookupError::File(error) => error,
                other => FileError::damaged(&segment.path(), other.to_string()),
            };
            verifier.next_segment = segments.get(n + 1).map(|next| next.base_offset());
            let bad = verifier.verify(&segment).map_err(file_error)?;
            if let Some(bad) = bad {
                self.set_aside(&segments[n..], bad, verifier.next_offset);
                let cut = segment.cut_at(bad.position, verifier.next_offset, now);
                cut.map_err(file_error)?;
            }
            if n + 1 < segments.len() {
                segment.write_whole_index()?;
                segment.mark_sealed();
            }
            if let Some(bad) = bad {
                found = Some((n, bad));
                break;
            }
        }
        let end = verifier.next_offset;
        let loss = self.remove_after(segments, found, end)?;
        if end < recovery_point {
            // The checkpointed recovery point was too high; a producer snapshot may be too new as
            // well. The transaction index may name markers that are gone.
            let active = segments.last().expect("there is always an active segment");
            active.truncate_transactions(end)?;
            producers.truncate_and_reload(&**disk, &dir, (self.log_start, end))?;
            self.replay_producers(producers, segments, end)?;
        }
        Ok((end, loss))
    }

    fn replay_producers(
        &self,
        producers: &mut ProducerStateManager,
        segments: &[Arc<Segment>],
        end: Offset,
    ) -> Result<(), FileError> {
        let (partition, offsets) = (self.shared.partition(), self.log_start..end);
        (self.loader).replay_producers(partition, self.config, producers, segments, offsets)
    }

    /// Sets aside the bytes from an invalid batch on, if committed records may follow it. The first
    /// of `segments` contains the batch.
    fn set_aside(&self, segments: &[Arc<Segment>], bad: BadBatch, end: Offset) {
        let promised = self.checkpoints.promised();
        let key = self.shared.journal_key();
        if end >= promised || key.is_some_and(|key| self.loader.journal.continues(key, end)) {
            return;
        }
        let is_hole = matches!(bad.reason, BadBatchReason::Hole { .. });
        let pieces = segments.iter().enumerate().map(|(n, segment)| {
            let is_cut = n == 0 && !is_hole;
            Piece {
                path: segment.path(),
                bytes: if is_cut { bad.position } else { 0 }..segment.size_when_opened(),
                first_offset: if is_cut { end } else { segment.base_offset() },
                is_final: !is_cut,
            }
        });
        let (directory, disk) = (&self.home.directory, &**self.home.disk());
        let cut = Cut {
            partition: self.shared.partition(),
            topic_id: key.map(|key| key.topic),
            offsets: end..promised,
            high_watermark: promised,
            pieces: pieces
                .filter(|piece| piece.may_have_records(disk))
                .collect(),
        };
        let kept = (directory.set_aside).keep(disk, directory.path(), &cut, self.loader.now);
        // Without the truncation the log could not be served at all.
        if let Err(error) = kept {
            tracing::error!(partition = %cut.partition, %error, "cannot quarantine the records after a damaged batch; they are removed");
        }
    }

    /// After a possible power failure, verifies the newest index files. For the segment that ends at the
    /// recovery point, also rewrites the end of its index. A damaged transaction index lowers the
    /// recovery point to the start of its segment, from which the index is rebuilt. Returns the
    /// recovery point to use.
    fn check_indexes(&self, segments: &[Arc<Segment>]) -> Result<Offset, FileError> {
        let mut recovery_point = self.recovery_point;
        if self.loader.last_stop == LastStop::Killed {
            return Ok(recovery_point);
        }
        for (n, segment) in segments.iter().enumerate() {
            // The indexes of an old segment are checked at their first use.
            let is_old = segments
                .get(n + 1)
                .is_some_and(|next| next.base_offset() < self.recovery_point);
            if !is_old && !segment.verify_index()? {
                segment.distrust_index();
            } else if segments
                .get(n + 1)
                .is_some_and(|next| next.base_offset() == self.recovery_point)
            {
                // The segment may have been sealed after its records were durable; no checkpoint
                // waited for its index then.
                segment.forget_index_from(
                    segment.size(),
                    self.recovery_point,
                    segment.modified(),
                )?;
                segment.write_whole_index()?;
                segment.mark_sealed();
            }
            match self.verify_transactions(segment, is_old) {
                Err(FileError::Damaged { path, reason }) => {
                    tracing::warn!(path = %path.display(), reason, "rebuilding a transaction index");
                    segment.transactions().reset(&**self.home.disk())?;
                    recovery_point = recovery_point.min(segment.base_offset().max(self.log_start));
                }
                verified => verified?,
            }
        }
        Ok(recovery_point)
    }

    /// Checks that the entries of a transaction index are in order and that each has its marker in
    /// the log: a partly written entry may look valid. In an old segment, only the last one can be that.
    fn verify_transactions(&self, segment: &Segment, is_old: bool) -> Result<(), FileError> {
        let (path, all) = {
            let transactions = segment.transactions();
            transactions.sanity_check(&**self.home.disk())?;
            (
                transactions.path().to_owned(),
                transactions.all(&**self.home.disk())?,
            )
        };
        let trusted = if is_old {
            all.len().saturating_sub(1)
        } else {
            0
        };
        for txn in all[trusted..]
            .iter()
            .filter(|txn| txn.last_offset < self.recovery_point)
        {
            let find = || segment.find(txn.last_offset, segment.size(), segment.generation());
            let found = match find() {
                Err(LookupError::DamagedIndex) => {
                    segment.rebuild_index()?;
                    find()
                }
                found => found,
            };
            let marker = match found {
                Err(LookupError::File(error)) => return Err(error),
                found => found.ok().flatten(),
            };
            let is_its_marker = marker.is_some_and(|batch| {
                let header = batch.header;
                header.is_control()
                    && header.base_offset == txn.last_offset
                    && header.producer_id == txn.producer_id
            });
            if !is_its_marker || txn.first_offset >= txn.last_offset {
                return Err(FileError::damaged(
                    &path,
                    format!("{txn:?} has no marker in the log"),
                ));
            }
        }
        Ok(())
    }

    /// Whether records are missing before a segment. klamm starts a segment where the previous one
    /// ends, unless the offsets jump by more than a segment can represent. It compacts only below
    /// the recovery point; verification may still start there to rebuild an index. Neither holds
    /// for Kafka's logs.
    fn follows_a_gap(&self, segment: &Segment, next_offset: Offset) -> bool {
        let missing = segment.base_offset() - next_offset;
        let may_be_compacted = segment.base_offset() <= self.recovery_point;
        self.loader.last_stop == LastStop::Lost
            && !may_be_compacted
            && missing > 0
            && missing <= i64::from(i32::MAX)
    }

    /// Removes the segments after the truncated one, and that one too if it is empty. Returns what
    /// was lost.
    fn remove_after(
        &self,
        segments: &mut Vec<Arc<Segment>>,
        found: Option<(usize, BadBatch)>,
        end: Offset,
    ) -> Result<Option<Loss>, FileError> {
        let promised = self
            .checkpoints
            .high_watermark
            .unwrap_or(0)
            .max(self.recovery_point);
        let damaged = end < promised;
        let Some((at, bad)) = found else {
            if !damaged {
                return Ok(None);
            }
            let active = segments.last().expect("there is always an active segment");
            let position = active.size();
            let bad = BadBatch {
                position,
                reason: BadBatchReason::CutOff {
                    claimed: HEADER_LEN as u64,
                    present: 0,
                },
            };
            return Ok(Some(Loss {
                path: active.path(),
                bad,
                log_end_offset: end,
                bytes: 0,
                damaged,
            }));
        };
        let cut = segments[at].clone();
        let is_hole = matches!(bad.reason, BadBatchReason::Hole { .. });
        let mut bytes = cut
            .size_when_opened()
            .saturating_sub(if is_hole { 0 } else { cut.size() });
        // A segment that does not start at the log end offset must be removed, even if it is empty.
        let kept = if at > 0 && (is_hole || (cut.size() == 0 && cut.base_offset() != end)) {
            at
        } else {
            at + 1
        };
        for (n, segment) in segments.drain(kept..).enumerate().rev() {
            bytes += if kept + n == at { 0 } else { segment.size() };
            for path in segment.mark_deleted()? {
                self.home
                    .directory
                    .deletions
                    .schedule_file(path, self.loader.now);
            }
            let dir = self.home.dir();
            self.home
                .disk()
                .sync_dir(&dir)
                .map_err(FileError::io("sync", &dir))?;
        }
        Ok(Some(Loss {
            path: cut.path(),
            bad,
            log_end_offset: end,
            bytes,
            damaged,
        }))
    }
}
