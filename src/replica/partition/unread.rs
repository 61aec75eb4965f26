//! What the coordinator of a group needs to know about a partition: its ends, and the first unread record.
//! Nothing here reads the bucket.

use std::cell::Cell;
use std::time::Duration;

use super::Partition;
use super::lock::Locked;
use super::state::State;
use crate::aborted::Aborted;
use klamm_base::disk;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::doctor::{LogFacts, NextRecord};
use klamm_protocol::record::batches::{Batch, batches};
use klamm_storage::{Log, first_in_batch};

/// A partition whose disk hangs is unknown, and must not delay the others.
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);
/// Ages are shown in seconds, so closer timestamps need not be told apart.
const PRECISION_MS: u64 = 1000;
/// Up to this many offsets are all looked up, because timestamps can be in any order.
const EXACT_OFFSETS: usize = 16;
/// The size of a read after the first batch was a marker or aborted.
const SKIPPED_BYTES: usize = 64 << 10;

impl Partition {
    fn try_lock(&self) -> Option<Locked<'_, State>> {
        if self.is_stuck() {
            return None;
        }
        self.state.try_lock_for(LOCK_TIMEOUT)
    }

    /// Without the next records. `None` unless this replica leads.
    pub fn log_facts(&self, now: TimestampMs) -> Option<LogFacts> {
        let state = self.try_lock()?;
        let log = state.log.as_ref()?;
        let config = log.config();
        if !state.role.is_leader() || config.is_being_restored() {
            return None;
        }
        let limit = |value: i64| if config.cleanup_delete { value } else { -1 };
        let open = log.producers().ongoing().next().map(|it| it.producer_id);
        let writer = open.and_then(|id| log.producers().entry(id));
        let bytes = match log.served_manifest() {
            Some(manifest) => {
                manifest.bytes + log.bytes_from(manifest.end.max(log.log_start_offset())) as i64
            }
            None => log.size() as i64,
        };
        // Whatever their timestamps are, such records are far from their expiry.
        let is_fresh = log.partition_start() == log.log_start_offset()
            && now - log.arrival_before(0) < config.retention_ms / 2;
        Some(LogFacts {
            partition: self.name.partition,
            start_offset: log.visible_start(),
            high_watermark: log.high_watermark(),
            last_stable_offset: log.last_stable_offset(),
            open_producer_id: open.unwrap_or(-1),
            open_timestamp: writer.map_or(0, |it| it.last_timestamp),
            retention_ms: if config.keeps_unread() || is_fresh {
                -1
            } else {
                limit(config.retention_ms)
            },
            retention_bytes: limit(config.retention_bytes),
            bytes,
            local_start_offset: log.log_start_offset(),
            uploaded_times: uploaded_times(log),
            ..LogFacts::default()
        })
    }

    /// Adds the next record for each of these ascending offsets, while `has_time` is true. Blocks on the disk.
    pub fn find_next_records(
        &self,
        log: &mut LogFacts,
        offsets: &[Offset],
        has_time: &dyn Fn() -> bool,
    ) {
        let end = log.high_watermark;
        let find = |offset| self.next_record(offset, end, has_time);
        let unsearched = |offset: &Offset| NextRecord {
            offset: log.start_offset.max(*offset),
            timestamp: None,
        };
        let mut all: Vec<NextRecord> = offsets.iter().map(unsearched).collect();
        let uploaded = all.partition_point(|it| it.offset < log.local_start_offset);
        find_all(&mut all[uploaded..], &find);
        if uploaded > 0 {
            log.uploaded_times.push(find(log.local_start_offset));
        }
        log.next_records = all;
    }

    /// The offset of the first record from `offset` on that is neither a marker nor aborted, or an earlier one if
    /// that is far ahead or cannot be read. Blocks on the disk.
    pub fn first_record_from(&self, offset: Offset) -> Offset {
        const READS_MAX: usize = 16;
        let end = self.with_log(|log| log.last_stable_offset());
        let reads = Cell::new(0);
        let has_time = || reads.replace(reads.get() + 1) < READS_MAX;
        self.next_record(offset, end.unwrap_or(0), &has_time).offset
    }

    /// A failed read leaves the timestamp unknown. The fetches of consumers report it.
    fn next_record(&self, offset: Offset, end: Offset, has_time: &dyn Fn() -> bool) -> NextRecord {
        let mut next = NextRecord {
            offset,
            timestamp: None,
        };
        let mut max_bytes = 1;
        while next.timestamp.is_none()
            && next.offset < end
            && has_time()
            && let Some(further) = self.search(next.offset, end, max_bytes)
        {
            next = further;
            max_bytes = SKIPPED_BYTES;
        }
        next
    }

    fn search(&self, offset: Offset, end: Offset, max_bytes: usize) -> Option<NextRecord> {
        let plan = self
            .try_lock()?
            .log
            .as_ref()?
            .read(offset, max_bytes, true, end);
        let mut plan = plan.ok()?;
        if !plan.is_resident() {
            plan.load().ok()?;
        }
        let bytes = plan.finish().ok()?.records;
        let aborted = Aborted::new(&plan.aborted_transactions().ok()?);
        let mut next = NextRecord {
            offset: end,
            timestamp: None,
        };
        for batch in batches(&bytes) {
            let batch = batch.ok()?;
            next.offset = batch.header.last_offset().saturating_add(1);
            if aborted.is_deliverable(&batch.header)
                && let Some(found) = first_record(&batch, offset)
            {
                next = found;
                break;
            }
        }
        (!disk::is_lost(&bytes)).then_some(next)
    }
}

/// `None` if compaction has removed all records of the batch from this offset on.
fn first_record(batch: &Batch<'_>, offset: Offset) -> Option<NextRecord> {
    let header = &batch.header;
    let is_uniform = header.max_timestamp.abs_diff(header.base_timestamp) <= PRECISION_MS;
    if !is_uniform && let Some(found) = first_in_batch(batch, TimestampMs::MIN, offset..Offset::MAX)
    {
        return found.map(|record| NextRecord {
            offset: record.offset,
            timestamp: Some(record.timestamp),
        });
    }
    Some(NextRecord {
        offset: offset.max(header.base_offset),
        timestamp: Some(header.max_timestamp),
    })
}

/// Thousands of groups may be near each other. Those between two records of the same second need no read.
fn find_all(wanted: &mut [NextRecord], find: &dyn Fn(Offset) -> NextRecord) {
    match wanted {
        [first, between @ .., last] if between.len() > EXACT_OFFSETS => {
            *first = find(first.offset);
            *last = find(last.offset);
            let times = first.timestamp.zip(last.timestamp);
            if times.is_some_and(|(first, last)| first.abs_diff(last) <= PRECISION_MS) {
                between
                    .iter_mut()
                    .for_each(|it| it.timestamp = first.timestamp);
            } else {
                let (lower, upper) = between.split_at_mut(between.len() / 2);
                find_all(lower, find);
                find_all(upper, find);
            }
        }
        few => few.iter_mut().for_each(|it| *it = find(it.offset)),
    }
}

fn uploaded_times(log: &Log) -> Vec<NextRecord> {
    let Some(manifest) = log.served_manifest() else {
        return Vec::new();
    };
    let oldest = NextRecord {
        offset: manifest.oldest.end,
        timestamp: Some(manifest.oldest.retained_since),
    };
    let newest = NextRecord {
        offset: manifest.end,
        timestamp: Some(manifest.complete_ms).filter(|time| *time > 0),
    };
    vec![oldest, newest]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_offsets_within_ten_seconds_need_few_reads() {
        let at = |offset, timestamp| NextRecord { offset, timestamp };
        let mut all = Vec::from_iter((0..10_000).map(|offset| at(offset, None)));
        let reads = Cell::new(0);
        find_all(&mut all, &|offset| {
            reads.set(reads.get() + 1);
            at(offset, Some(offset))
        });
        assert!(
            all.iter()
                .all(|it| it.timestamp.unwrap().abs_diff(it.offset) <= 1000)
        );
        assert!(reads.get() < 100, "{reads:?}");
    }
}
