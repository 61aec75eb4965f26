//! Where a mirror partition fetches, and what it does with the source's answer. Pure.
//!
//! Invariants:
//! - nothing is appended or deleted before the last batch was compared, or was found deleted at the source
//! - appended batches follow the log end without overlap, and are below the source's high watermark

use bytes::Bytes;

use super::trouble::Stop;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_client::link::likeness::{Likeness, lacks_records};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, batches};

/// No real log is longer. Sums of offsets stay far from an overflow.
const MAX_OFFSET: Offset = 1 << 61;

#[derive(Clone, Debug)]
pub struct Cursor {
    /// The log end of the mirror.
    pub end: Offset,
    /// The last batch of the mirror, unless it is deleted.
    last: Option<BatchHeader>,
    is_compared: bool,
    /// The source's high watermark is below the last batch. A fetch at the log end shows whether its log is
    /// shorter, too.
    is_probing: bool,
    /// The source's log start, from a fetch or from ListOffsets.
    source_start: Offset,
    /// The source's high watermark.
    pub source_end: Option<Offset>,
    /// When the mirror last had all records of the source.
    complete_at: Option<TimestampMs>,
    /// [`Circumstances::tombstone_ms`] of the last answer that arrived in time.
    tombstone_ms: Option<i64>,
}

/// The source's answer for one partition.
pub struct PartitionResponse {
    pub records: Bytes,
    /// -1 if the source has not read the partition.
    pub high_watermark: Offset,
    /// Negative if the source does not tell.
    pub log_start: Offset,
    /// The last batch of the mirror, if [`Cursor::needs_last_batch`] and the mirror still has it.
    pub own_last: Option<Bytes>,
}

#[derive(Clone, Copy)]
pub struct Circumstances {
    /// `delete.retention.ms`, if the topic is compacted.
    pub tombstone_ms: Option<i64>,
    pub began_ms: TimestampMs,
    /// See [`klamm_base::metadata::links::MirrorTopic::purged_to_ms`].
    pub purged_to_ms: TimestampMs,
    pub now_ms: TimestampMs,
    /// See [`super::trouble::Trouble::is_suspect`].
    pub is_suspect: bool,
    /// It has stopped for that reason before. Keeping tombstones for longer does not bring them back.
    pub missed_tombstones: bool,
}

#[derive(Debug, PartialEq)]
pub enum Step {
    /// The answer proves nothing.
    AskAgain,
    /// The mirror agrees with the source, and has all that it has sent.
    Agree,
    /// Complete batches, with the header of the last one. Call [`Cursor::appended`] afterwards.
    Append(Bytes, BatchHeader),
    /// The source has deleted the next records. The log must begin again at this offset.
    SkipTo(Offset),
}

impl Cursor {
    pub fn new(end: Offset, last: Option<BatchHeader>) -> Self {
        Self {
            end,
            last,
            is_compared: false,
            is_probing: false,
            source_start: 0,
            source_end: None,
            complete_at: None,
            tombstone_ms: None,
        }
    }

    pub fn fetch_offset(&self) -> Offset {
        self.needed().max(self.source_start)
    }

    fn needed(&self) -> Offset {
        self.to_compare()
            .filter(|_| !self.is_probing)
            .map_or(self.end, |last| last.last_offset())
    }

    fn to_compare(&self) -> Option<BatchHeader> {
        self.last
            .filter(|_| !self.is_compared && !has_bug(Bug::UncomparedMirror))
    }

    pub fn is_compared(&self) -> bool {
        self.is_compared
    }

    /// Whether the source should have records at [`Self::fetch_offset`].
    pub fn expects_records(&self) -> bool {
        self.source_end
            .is_some_and(|end| end >= self.end && end > self.fetch_offset())
    }

    /// Whether these records begin with a batch that only its records tell from the mirror's last one.
    pub fn needs_last_batch(&self, records: &[u8]) -> bool {
        let both = self.to_compare().zip(BatchHeader::parse(records));
        both.is_some_and(|(last, first)| Likeness::of_headers(&last, &first, false).is_none())
    }

    /// The offset below which the mirror may delete records.
    pub fn deletable(&self) -> Offset {
        if self.is_compared {
            self.source_start.min(self.end)
        } else {
            0
        }
    }

    /// Call it after every error, and for a new connection or leader.
    pub fn doubt(&mut self) {
        self.is_compared = false;
    }

    /// The source had nothing new at this time.
    pub fn heard(&mut self, at: TimestampMs) {
        if self.is_complete() {
            self.complete_at = self.complete_at.max(Some(at));
        }
    }

    pub fn is_complete(&self) -> bool {
        self.is_compared && self.source_end.is_some_and(|end| end <= self.end)
    }

    /// The time up to which the mirror has the source's records, as far as that is known.
    pub fn current_to(&self, now_ms: TimestampMs) -> Option<TimestampMs> {
        let stamped = self
            .last
            .map(|it| it.max_timestamp)
            .filter(|at| (0..=now_ms).contains(at));
        self.complete_at.max(stamped)
    }

    /// After OFFSET_OUT_OF_RANGE, with the source's first and last offsets. Returns whether the next fetch
    /// is at another offset.
    pub fn out_of_range(&mut self, source_start: Offset, source_end: Offset) -> Result<bool, Stop> {
        self.source_end = Some(source_end);
        if source_end < self.end {
            return Err(Stop::Shorter {
                source_end,
                end: self.end,
            });
        }
        let before = self.fetch_offset();
        self.source_start = source_start.clamp(0, MAX_OFFSET);
        Ok(self.fetch_offset() != before)
    }

    /// For the answer to a fetch at [`Self::fetch_offset`].
    pub fn judge(&mut self, answer: &PartitionResponse, at: Circumstances) -> Result<Step, Stop> {
        // A longer time does not bring back the tombstones that the source has removed meanwhile.
        if !self.may_miss_tombstones(at) {
            self.tombstone_ms = at.tombstone_ms;
        }
        let asked = self.fetch_offset();
        let (high_watermark, log_start) = (answer.high_watermark, answer.log_start);
        if high_watermark == -1 && answer.records.is_empty() {
            self.doubt();
            return Ok(Step::AskAgain);
        }
        if !(log_start.max(0)..=MAX_OFFSET).contains(&high_watermark) {
            return Err(invalid(
                asked,
                format!("its log is from {log_start} to {high_watermark}"),
            ));
        }
        (self.source_end, self.is_probing) = (Some(high_watermark), false);
        if log_start >= 0 {
            self.source_start = log_start;
        }
        if self.fetch_offset() != asked {
            return Ok(Step::AskAgain);
        }
        let mut records = answer.records.clone();
        if let Some(last) = self.to_compare() {
            match self.compare(&last, answer, at)? {
                Some(known_bytes) => records = records.slice(known_bytes..),
                None => {
                    self.is_probing = high_watermark < self.end;
                    return Ok(Step::AskAgain);
                }
            }
        } else if at.is_suspect && high_watermark < self.end {
            return Ok(Step::AskAgain);
        }
        self.is_compared = true;
        // The source's log can start inside a batch.
        let first = first_batch(&records, asked)?.map(|batch| batch.header.base_offset);
        let start = first.map_or(self.source_start, |base| base.min(self.source_start));
        if start > self.end {
            let is_known = first.is_some() || high_watermark == start;
            return Ok(if is_known {
                Step::SkipTo(start)
            } else {
                Step::AskAgain
            });
        }
        self.new_batches(records, high_watermark, at)
    }

    /// Returns the number of bytes that the mirror has already. `None` if there is no batch yet: the high
    /// watermark of a new leader can be behind.
    fn compare(
        &self,
        last: &BatchHeader,
        answer: &PartitionResponse,
        at: Circumstances,
    ) -> Result<Option<usize>, Stop> {
        let differs = Stop::Differs(last.base_offset);
        if self.source_start > last.last_offset() {
            return if at.is_suspect {
                Err(differs)
            } else {
                Ok(Some(0))
            };
        }
        let Some(first) = first_batch(&answer.records, last.base_offset)? else {
            return Ok(None);
        };
        let is_known = first.header.base_offset <= last.last_offset();
        let is_compacted = at.tombstone_ms.is_some();
        let by_headers = Likeness::of_headers(last, &first.header, is_compacted);
        let likeness = by_headers.unwrap_or_else(|| match &answer.own_last {
            Some(own) => Likeness::of_batches(own, &answer.records, is_compacted),
            None if is_compacted => Likeness::Compacted,
            None => Likeness::Different,
        });
        match likeness {
            Likeness::Different => Err(differs),
            Likeness::Compacted if at.is_suspect => Err(differs),
            _ => Ok(Some(if is_known { first.bytes().len() } else { 0 })),
        }
    }

    /// Takes batches up to the first that must not be appended. That is an error only when it comes first.
    fn new_batches(
        &self,
        records: Bytes,
        high_watermark: Offset,
        at: Circumstances,
    ) -> Result<Step, Stop> {
        let may_miss_tombstones = at.missed_tombstones || self.may_miss_tombstones(at);
        let (mut next, mut size, mut last) = (self.end, 0, None);
        for header in batches(&records)
            .map_while(Result::ok)
            .map(|batch| batch.header)
        {
            let offset = header.base_offset;
            let has_gap = offset > next || lacks_records(&header);
            let objection = if offset < next || header.last_offset_delta < 0 {
                Some(invalid(
                    next,
                    format!(
                        "a batch has the offsets {offset} to {}",
                        header.last_offset()
                    ),
                ))
            } else if has_gap && may_miss_tombstones {
                Some(Stop::MissedTombstones(next))
            } else if header.next_offset() > high_watermark {
                Some(invalid(
                    next,
                    format!("a batch is above its high watermark {high_watermark}"),
                ))
            } else {
                None
            };
            match objection {
                Some(stop) if last.is_none() => return Err(stop),
                Some(_) => break,
                None => {
                    (next, size, last) = (header.next_offset(), size + header.size(), Some(header))
                }
            }
        }
        Ok(last.map_or(Step::Agree, |last| {
            Step::Append(records.slice(..size), last)
        }))
    }

    /// Compaction removes a tombstone some time after the older records of its key. The mirror keeps such a
    /// record for ever if it has copied it before that time, and the tombstone is older than that time.
    fn may_miss_tombstones(&self, at: Circumstances) -> bool {
        let Some(last) = self.last else {
            return false;
        };
        let purged_to = self
            .tombstone_ms
            .map(|kept_ms| at.now_ms.saturating_sub(kept_ms));
        let purged_to = purged_to.max(Some(at.purged_to_ms).filter(|it| *it > 0));
        let is_old = |time: TimestampMs| Some(time) < purged_to;
        is_old(at.began_ms) && is_old(last.max_timestamp) && self.complete_at.is_none_or(is_old)
    }

    pub fn appended(&mut self, last: BatchHeader) {
        debug_assert!(self.is_compared && last.base_offset >= self.end);
        (self.end, self.last) = (last.next_offset(), Some(last));
    }
}

fn first_batch(records: &[u8], offset: Offset) -> Result<Option<Batch<'_>>, Stop> {
    Batch::parse(records).map_err(|error| invalid(offset, error.to_string()))
}

fn invalid(offset: Offset, reason: String) -> Stop {
    Stop::Invalid { offset, reason }
}

#[cfg(test)]
mod tests;
