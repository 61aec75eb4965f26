//! Validates single records, like Kafka's `LogValidator`.
//!
//! Allocates nothing if all records are valid. A malformed record ends the validation. Other errors
//! are collected, so that the producer learns about all of them (KIP-467).

use std::borrow::Cow;

use super::refusal::{RecordError, RecordFault, Refusal};
use crate::record::batch::BatchHeader;
use crate::record::delivery_time::{self, InvalidTime};
use crate::record::records::{MalformedRecord, RawRecord};
use klamm_base::ErrorCode;
use klamm_base::config::topic::{TimestampType, TopicConfig};
use klamm_base::ids::{NO_TIMESTAMP, TimestampMs};

/// Maximum number of records listed in a rejection. Otherwise, a response could be many times
/// larger than its request.
const RECORD_ERRORS_MAX: usize = 1000;

/// The rules of a topic at a given time.
pub(super) struct Rules<'a> {
    pub config: &'a TopicConfig,
    pub now: TimestampMs,
}

/// The error of a record without a key.
const NO_KEY: &str = "Compacted topic cannot accept message without key";

/// Facts about all records of a batch.
pub(super) struct Walked {
    /// −1 if no record has a timestamp.
    pub max_timestamp: TimestampMs,
    /// Whether the offset deltas are 0, 1, 2, …
    pub contiguous: bool,
    /// Records with a delivery time in the future, in a topic without delays.
    pub ignored_times: i32,
}

/// Why a single record is invalid.
enum Fault {
    NoKey,
    DeliveryTime(InvalidTime),
    Timestamp(Cow<'static, str>),
}

impl Rules<'_> {
    /// Validates all records.
    pub fn walk(&self, header: &BatchHeader, body: &[u8]) -> Result<Walked, Refusal> {
        if let Some(walked) = self.walk_plain(header, body) {
            return Ok(walked);
        }
        let mut walked = Walked {
            max_timestamp: NO_TIMESTAMP,
            contiguous: true,
            ignored_times: 0,
        };
        let mut faults = Faults::default();
        let mut at = 0;
        for index in 0..header.record_count {
            let record = RawRecord::take(body, &mut at)?;
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            walked.max_timestamp = walked.max_timestamp.max(timestamp);
            walked.contiguous &= record.offset_delta == index;
            if self.config.delivery_delay_max_ms == 0 {
                walked.ignored_times +=
                    i32::from(delivery_time::is_ahead(record.headers, self.now));
            }
            if let Some(fault) = self.fault(header, &record, timestamp) {
                faults.add(index, fault);
            }
        }
        if at != body.len() {
            return Err(MalformedRecord::Remaining(body.len() - at).into());
        }
        faults.into_result().map(|()| walked)
    }

    /// Judges the batch as a whole, which takes far fewer instructions. `None` if a record may have a
    /// [fault](Self::fault).
    #[inline(never)]
    fn walk_plain(&self, header: &BatchHeader, body: &[u8]) -> Option<Walked> {
        if header.is_log_append_time() || self.config.delivery_delay_max_ms != 0 {
            return None;
        }
        let (mut earliest, mut latest, mut at) = (i64::MAX, NO_TIMESTAMP, 0);
        let mut ignored_times = 0;
        let needs_keys = self.config.cleanup_compact;
        for index in 0..header.record_count {
            let record = RawRecord::take(body, &mut at).ok()?;
            if record.offset_delta != index || (needs_keys && record.key.is_none()) {
                return None;
            }
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            (earliest, latest) = (earliest.min(timestamp), latest.max(timestamp));
            if !record.headers.is_empty() {
                ignored_times += i32::from(delivery_time::is_ahead(record.headers, self.now));
            }
        }
        let is_valid = at == body.len() && self.in_range(earliest) && self.in_range(latest);
        is_valid.then_some(Walked {
            max_timestamp: latest,
            contiguous: true,
            ignored_times,
        })
    }

    /// `LogValidator.validateKey`, `validateTimestamp`.
    #[inline]
    fn fault(
        &self,
        header: &BatchHeader,
        record: &RawRecord<'_>,
        timestamp: TimestampMs,
    ) -> Option<Fault> {
        if self.config.cleanup_compact && record.key.is_none() {
            return Some(Fault::NoKey);
        }
        let keeps_timestamps = self.config.timestamp_type == TimestampType::CreateTime;
        if header.is_log_append_time()
            && (!keeps_timestamps || header.max_timestamp == NO_TIMESTAMP)
        {
            return Some(Fault::Timestamp(
                "Producer should not set timestamp type to LogAppendTime.".into(),
            ));
        }
        let is_kept = keeps_timestamps && timestamp != NO_TIMESTAMP;
        if is_kept && !self.in_range(timestamp) {
            let (from, to) = (
                self.now.saturating_sub(self.config.timestamp_before_max_ms),
                self.now.saturating_add(self.config.timestamp_after_max_ms),
            );
            return Some(Fault::Timestamp(
                format!("Timestamp {timestamp} of message with offset {} is out of range. The timestamp should be within [{from}, {to}]", record.offset_delta).into(),
            ));
        }
        if self.config.delivery_delay_max_ms == 0 {
            return None;
        }
        let timestamp = if is_kept { timestamp } else { self.now };
        delivery_time::check(&record.headers, timestamp, self.config, self.now)
            .err()
            .map(Fault::DeliveryTime)
    }

    #[inline]
    fn in_range(&self, timestamp: TimestampMs) -> bool {
        let behind = self.now.checked_sub(timestamp);
        behind.is_some_and(|behind| {
            behind <= self.config.timestamp_before_max_ms
                && -behind <= self.config.timestamp_after_max_ms
        })
    }
}

#[derive(Default)]
struct Faults {
    count: usize,
    timestamps: bool,
    errors: Vec<RecordError>,
}

impl Faults {
    fn add(&mut self, batch_index: i32, fault: Fault) {
        self.count += 1;
        let (fault, message) = match fault {
            Fault::NoKey => (RecordFault::NoKey, NO_KEY.into()),
            Fault::DeliveryTime(time) => (RecordFault::DeliveryTime(time), time.reason().into()),
            Fault::Timestamp(message) => {
                self.timestamps = true;
                (RecordFault::Timestamp, message)
            }
        };
        if self.errors.len() < RECORD_ERRORS_MAX {
            self.errors.push(RecordError {
                batch_index,
                fault,
                message,
            });
        }
    }

    /// `LogValidator.processRecordErrors`.
    fn into_result(self) -> Result<(), Refusal> {
        if self.count == 0 {
            return Ok(());
        }
        let (code, message) = if self.timestamps {
            (
                ErrorCode::InvalidTimestamp,
                "One or more records have been rejected due to invalid timestamp".into(),
            )
        } else {
            (
                ErrorCode::InvalidRecord,
                format!(
                    "One or more records have been rejected due to {} record errors in total",
                    self.count
                )
                .into(),
            )
        };
        Err(Refusal {
            code,
            message,
            record_errors: self.errors,
        })
    }
}
