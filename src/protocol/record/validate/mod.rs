//! Validates a client's batch before it is appended to the log. The checks and their order are those
//! of Kafka's `ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords` and
//! `LogValidator`. They run without a lock.
//!
//! Invariants of an accepted batch:
//! - there is exactly one batch, in format v2, and it is not a control batch
//! - `base_offset = 0`
//! - `0 < record_count = last_offset_delta + 1`, with exactly that many records and the offset deltas
//!   0, 1, 2, …
//! - `max_timestamp` is the largest timestamp of the records, or the append time
//! - `base_sequence ≥ 0` if there is a producer id
//! - `size ≤ min(max.message.bytes, segment.bytes)`, and the checksum is correct
//!
//! Intended differences from Kafka:
//! - Wrong offset deltas are corrected in all batches. Kafka corrects them only in compressed ones.
//! - A topic with create time accepts a batch that is flagged with log append time, and clears the flag, as
//!   in Kafka. The timestamps of its records are then validated and kept. Kafka validates only the header's.
//! - Records of compressed batches must have their announced length. Kafka does not check this, and
//!   its consumers fail on such batches.
//! - The decompressed size is limited. Larger batches return MESSAGE_TOO_LARGE, so that producers
//!   split them.
//! - Invalid compressed data returns INVALID_RECORD, and an unknown codec
//!   UNSUPPORTED_COMPRESSION_TYPE. Kafka returns UNKNOWN_SERVER_ERROR for both.
//! - A rejection lists at most 1000 records.

mod refusal;
mod walk;

use bytes::Bytes;

pub use self::refusal::{RecordError, RecordFault, Refusal};
use self::walk::Rules;
use super::batch::{BatchHeader, HEADER_LEN, attributes};
use super::batches::{Batch, MalformedBatch, batches};
use super::builder::{self, BatchBuilder, Producer};
use super::compression::{self, Codec, Compression};
use super::records::RawRecord;
use klamm_base::ErrorCode;
use klamm_base::config::topic::{TimestampType, TopicConfig};
use klamm_base::ids::{LeaderEpoch, NO_TIMESTAMP, Offset, TimestampMs};
use klamm_base::memory::Share;

/// Minimum limit for the decompressed size of a batch, in bytes, on a node with enough memory.
const DECOMPRESSED_MIN: usize = 64 << 20;
/// The limit for the decompressed size is this multiple of `max.message.bytes`, if larger than the
/// minimum.
const DECOMPRESSED_FACTOR: usize = 16;
/// Maximum limit for the decompressed size. A batch that is rebuilt without compression must have a
/// 31-bit length.
const DECOMPRESSED_MAX: usize = 1 << 30;

/// The first Produce version that may contain zstd (KIP-110).
const PRODUCE_VERSION_ZSTD: i16 = 7;

/// A batch that can be appended to the log.
///
/// The log writes [`Validated::stamped_header`] followed by [`Validated::body`]. The body has the
/// producer's own bytes, unless the records had to be rebuilt. If only the header changes (log
/// append time), the body is not copied.
#[derive(Clone, Debug)]
pub struct Validated {
    header: BatchHeader,
    batch: Bytes,
    recompressed: bool,
    ignored_times: i32,
}

impl Validated {
    /// The header as it will be written, except for the base offset (0 here) and the leader epoch.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The header to write, with its position in the log. The checksum does not cover these fields.
    pub fn stamped_header(
        &self,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> [u8; HEADER_LEN] {
        BatchHeader {
            base_offset,
            leader_epoch,
            ..self.header
        }
        .encode()
    }

    /// The records, which follow the header.
    pub fn body(&self) -> &[u8] {
        &self.batch[HEADER_LEN..]
    }

    /// Size of header and body in the log, in bytes.
    pub fn size(&self) -> usize {
        self.batch.len()
    }

    /// `log_append_time_ms` of the produce response; −1 if the topic keeps the producer's
    /// timestamps.
    pub fn log_append_time(&self) -> TimestampMs {
        if self.header.is_log_append_time() {
            self.header.max_timestamp
        } else {
            NO_TIMESTAMP
        }
    }

    /// Whether the records were rebuilt.
    pub fn recompressed(&self) -> bool {
        self.recompressed
    }

    /// The records with a delivery time in the future, if the topic has no delays.
    pub fn ignored_times(&self) -> i32 {
        self.ignored_times
    }
}

/// Validates the `records` of one partition in a produce request.
pub fn validate(
    records: Option<&Bytes>,
    config: &TopicConfig,
    produce_version: i16,
    now: TimestampMs,
) -> Result<Validated, Refusal> {
    validate_counting(records, config, produce_version, now, &mut 0)
}

/// Like [`validate`], and adds the size of the decompressed records to `decompressed`, also if the
/// batch is rejected.
pub fn validate_counting(
    records: Option<&Bytes>,
    config: &TopicConfig,
    produce_version: i16,
    now: TimestampMs,
    decompressed: &mut usize,
) -> Result<Validated, Refusal> {
    let records = records.ok_or_else(no_batch)?;
    let batch = single_batch(records, produce_version)?;
    let codec = check_batch(&batch, config)?;
    let target = Compression::of_topic(config.compression, codec);
    let bytes = records.slice(..batch.bytes().len());
    let rules = Rules { config, now };

    let validated = if codec == Codec::None {
        finish(&rules, batch.header, bytes, batch.body(), target)?
    } else {
        let max = decompressed_max(config);
        let result = compression::with_decompressed(codec, batch.body(), max, |body| {
            *decompressed += body.len();
            check_record_sizes(body, config)?;
            finish(&rules, batch.header, bytes, body, target)
        });
        // A codec does not tell how far it got before an error.
        result.inspect_err(|_| *decompressed += max)??
    };
    if validated.recompressed {
        check_size(validated.size(), config)?;
    }
    if validated.size() as i64 > i64::from(config.segment_bytes) {
        let (size, max) = (validated.size(), config.segment_bytes);
        let message = format!(
            "Message batch size is {size} bytes, which exceeds the maximum configured segment size of {max}."
        );
        return Err(Refusal::new(ErrorCode::RecordListTooLarge, message));
    }
    Ok(validated)
}

fn decompressed_max(config: &TopicConfig) -> usize {
    let by_topic = (config.max_message_bytes.max(0) as usize).saturating_mul(DECOMPRESSED_FACTOR);
    let least = DECOMPRESSED_MIN.min(Share::Requests.bytes() as usize / 8);
    by_topic.clamp(
        least,
        DECOMPRESSED_MAX.min(Share::Requests.bytes() as usize),
    )
}

/// `ProduceRequest.validateRecords`: requires exactly one batch, in format v2. Drops a truncated
/// batch after it, like Kafka.
fn single_batch(records: &[u8], produce_version: i16) -> Result<Batch<'_>, Refusal> {
    let mut walk = batches(records);
    let first = walk.next().ok_or_else(no_batch)?.map_err(malformed_batch)?;
    if produce_version < PRODUCE_VERSION_ZSTD && first.header.compression_id() == Codec::Zstd.id() {
        let message = format!(
            "Produce requests with version {produce_version} are not allowed to use ZStandard compression"
        );
        return Err(Refusal::new(ErrorCode::UnsupportedCompressionType, message));
    }
    match walk.next() {
        None => Ok(first),
        Some(Ok(_) | Err(MalformedBatch::LegacyMagic(_))) => Err(Refusal::invalid(
            "Produce requests are only allowed to contain exactly one record batch per partition",
        )),
        Some(Err(error)) => Err(malformed_batch(error)),
    }
}

fn no_batch() -> Refusal {
    Refusal::invalid("Produce requests must have at least one record batch per partition")
}

fn malformed_batch(error: MalformedBatch) -> Refusal {
    let code = match error {
        MalformedBatch::LegacyMagic(_) => ErrorCode::InvalidRecord,
        MalformedBatch::TooSmall { .. } | MalformedBatch::UnknownMagic(_) => {
            ErrorCode::CorruptMessage
        }
    };
    Refusal::new(code, error.to_string())
}

/// Validates the header (`UnifiedLog.analyzeAndValidateRecords` and `LogValidator.validateBatch`).
fn check_batch(batch: &Batch<'_>, config: &TopicConfig) -> Result<Codec, Refusal> {
    let header = &batch.header;
    if header.base_offset != 0 {
        return Err(Refusal::invalid(format!(
            "The baseOffset of the record batch should be 0, but it is {}",
            header.base_offset
        )));
    }
    check_size(batch.bytes().len(), config)?;
    batch
        .verify_checksum()
        .map_err(|error| Refusal::new(ErrorCode::CorruptMessage, error.to_string()))?;
    let codec = Codec::from_id(header.compression_id()).ok_or_else(|| {
        let message = format!("Unknown compression type id: {}", header.compression_id());
        Refusal::new(ErrorCode::UnsupportedCompressionType, message)
    })?;
    let count_from_offsets = i64::from(header.last_offset_delta) + 1;
    if count_from_offsets <= 0 {
        return Err(Refusal::invalid(format!(
            "Batch has an invalid offset range: [0, {}]",
            header.last_offset_delta
        )));
    }
    if header.record_count <= 0 {
        return Err(Refusal::invalid(format!(
            "Invalid reported count for record batch: {}",
            header.record_count
        )));
    }
    if count_from_offsets != i64::from(header.record_count) {
        return Err(Refusal::invalid(format!(
            "Inconsistent batch offset range [0, {}] and count of records {}",
            header.last_offset_delta, header.record_count
        )));
    }
    if header.is_control() {
        return Err(Refusal::invalid(
            "Clients are not allowed to write control records",
        ));
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(Refusal::invalid(format!(
            "Invalid sequence number {} in record batch with producerId {}",
            header.base_sequence, header.producer_id
        )));
    }
    Ok(codec)
}

fn check_size(size: usize, config: &TopicConfig) -> Result<(), Refusal> {
    if size as i64 > i64::from(config.max_message_bytes) {
        return Err(Refusal::new(
            ErrorCode::MessageTooLarge,
            format!(
                "The record batch size is {size} bytes which exceeds the maximum configured value of {}.",
                config.max_message_bytes
            ),
        ));
    }
    Ok(())
}

/// Applies `max.decompressed.message.bytes`, which does not count the length before a record.
fn check_record_sizes(body: &[u8], config: &TopicConfig) -> Result<(), Refusal> {
    let max = config.max_decompressed_message_bytes as usize;
    let mut at = 0;
    while body.len() - at > max {
        let start = at;
        RawRecord::take(body, &mut at)?;
        let continued = body[start..].iter().take_while(|byte| **byte >= 0x80);
        let size = at - start - continued.count() - 1;
        if size > max {
            return Err(Refusal::invalid(format!(
                "A record has {size} bytes after decompression, but max.decompressed.message.bytes is {max}."
            )));
        }
    }
    Ok(())
}

/// Validates the records, and changes what must be different in the log.
fn finish(
    rules: &Rules<'_>,
    mut header: BatchHeader,
    batch: Bytes,
    body: &[u8],
    target: Compression,
) -> Result<Validated, Refusal> {
    let walked = rules.walk(&header, body)?;
    let append_time =
        (rules.config.timestamp_type == TimestampType::LogAppendTime).then_some(rules.now);

    if target.codec.id() != header.compression_id() || !walked.contiguous {
        let batch = rebuild(&header, body, target, append_time)?;
        let header = BatchHeader::parse(&batch).expect("a built batch has a header");
        return Ok(Validated {
            header,
            batch,
            recompressed: true,
            ignored_times: walked.ignored_times,
        });
    }
    let max_timestamp = append_time.unwrap_or(walked.max_timestamp);
    if append_time.is_some() || header.is_log_append_time() || header.max_timestamp != max_timestamp
    {
        header.max_timestamp = max_timestamp;
        header.attributes &= !attributes::TIMESTAMP_TYPE;
        if append_time.is_some() {
            header.attributes |= attributes::TIMESTAMP_TYPE;
        }
        header.crc = builder::checksum_of(&header, &batch[HEADER_LEN..]);
    }
    Ok(Validated {
        header,
        batch,
        recompressed: false,
        ignored_times: walked.ignored_times,
    })
}

fn rebuild(
    header: &BatchHeader,
    body: &[u8],
    target: Compression,
    append_time: Option<TimestampMs>,
) -> Result<Bytes, Refusal> {
    let mut builder = BatchBuilder::new(target);
    builder.producer = Producer {
        id: header.producer_id,
        epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
    };
    builder.transactional = header.is_transactional();
    builder.log_append_time = append_time;
    let mut at = 0;
    for _ in 0..header.record_count {
        let record = RawRecord::take(body, &mut at)?;
        builder.push(
            header.base_timestamp.wrapping_add(record.timestamp_delta),
            record.key,
            record.value,
            record.headers.iter(),
        );
    }
    Ok(builder.build())
}

#[cfg(test)]
mod tests;
