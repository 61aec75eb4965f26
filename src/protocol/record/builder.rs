//! Builds a batch: for coordinators, control records, the command line, and client batches that a
//! topic stores with another codec.
//!
//! Invariants of the result:
//! - `record_count` is the number of pushed records
//! - `last_offset_delta = record_count − 1`, and offset deltas are contiguous from 0, unless offsets were skipped
//! - `base_timestamp` is that of the first record
//! - `max_timestamp` is the largest one, or the log append time
//! - the checksum is correct

use bytes::Bytes;

use super::batch::{BatchHeader, CRC_START, HEADER_LEN, LOG_OVERHEAD, MAGIC_V2, attributes};
use super::compression::{self, Codec, Compression};
use super::varint;
use klamm_base::ids::*;

/// The producer fields of a batch (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// −1 if the writer uses no sequence numbers, like coordinators.
    pub base_sequence: i32,
}

impl Producer {
    pub const NONE: Self = Self {
        id: NO_PRODUCER_ID,
        epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
    };
}

/// Builds a batch: set the public fields, push the records, then call `build`.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    pub compression: Compression,
    pub base_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub producer: Producer,
    pub transactional: bool,
    pub control: bool,
    /// If set, the batch uses log append time, and this is the timestamp of all its records.
    pub log_append_time: Option<TimestampMs>,
    base_timestamp: TimestampMs,
    max_timestamp: TimestampMs,
    record_count: i32,
    /// Offsets without a record.
    skipped: i32,
    body: Vec<u8>,
}

impl BatchBuilder {
    pub fn new(compression: impl Into<Compression>) -> Self {
        Self {
            compression: compression.into(),
            base_offset: 0,
            leader_epoch: NO_LEADER_EPOCH,
            producer: Producer::NONE,
            transactional: false,
            control: false,
            log_append_time: None,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            record_count: 0,
            skipped: 0,
            body: Vec::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.record_count as usize
    }

    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// Current size of the batch in bytes, without compression.
    pub fn uncompressed_size(&self) -> usize {
        HEADER_LEN + self.body.len()
    }

    /// Adds a record. Iterates over `headers` twice.
    pub fn push<'h>(
        &mut self,
        timestamp: TimestampMs,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)> + Clone,
    ) {
        if self.record_count == 0 {
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let timestamp_delta = timestamp.wrapping_sub(self.base_timestamp);
        let offset_delta = i64::from(self.record_count + self.skipped);

        let (mut header_count, mut headers_len) = (0, 0);
        for (key, value) in headers.clone() {
            header_count += 1;
            headers_len += len_bytes(Some(key)) + len_bytes(value);
        }
        let body_len = 1
            + varint::len_i64(timestamp_delta)
            + varint::len_i64(offset_delta)
            + len_bytes(key)
            + len_bytes(value)
            + varint::len_i64(header_count)
            + headers_len;

        let out = &mut self.body;
        varint::put_i64(out, body_len as i64);
        out.push(0);
        varint::put_i64(out, timestamp_delta);
        varint::put_i64(out, offset_delta);
        put_bytes(out, key);
        put_bytes(out, value);
        varint::put_i64(out, header_count);
        for (key, value) in headers {
            put_bytes(out, Some(key));
            put_bytes(out, value);
        }
        self.record_count += 1;
    }

    /// Gives the next record this offset delta. False if an earlier record has it, or it is too large.
    pub(super) fn skip_to(&mut self, delta: i64) -> bool {
        let is_free =
            (i64::from(self.record_count + self.skipped)..i64::from(i32::MAX)).contains(&delta);
        if is_free {
            self.skipped = delta as i32 - self.record_count;
        }
        is_free
    }

    /// Adds a record without headers.
    pub fn push_plain(&mut self, timestamp: TimestampMs, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.push(timestamp, key, value, std::iter::empty());
    }

    /// Finishes the batch.
    ///
    /// # Panics
    /// If no record was pushed, or if the batch is larger than 2 GiB. Callers limit what they push.
    pub fn build(self) -> Bytes {
        assert!(self.record_count > 0, "a batch has at least one record");
        let mut out = Vec::with_capacity(HEADER_LEN + self.body.len());
        out.resize(HEADER_LEN, 0);
        compression::compress(self.compression, &self.body, &mut out);

        let mut bits = self.compression.codec.id();
        for (set, bit) in [
            (self.transactional, attributes::TRANSACTIONAL),
            (self.control, attributes::CONTROL),
            (self.log_append_time.is_some(), attributes::TIMESTAMP_TYPE),
        ] {
            bits |= if set { bit } else { 0 };
        }
        let mut header = BatchHeader {
            base_offset: self.base_offset,
            batch_length: i32::try_from(out.len() - LOG_OVERHEAD)
                .expect("callers limit the size of a batch"),
            leader_epoch: self.leader_epoch,
            magic: MAGIC_V2,
            crc: 0,
            attributes: bits,
            last_offset_delta: self.record_count + self.skipped - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.log_append_time.unwrap_or(self.max_timestamp),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            base_sequence: self.producer.base_sequence,
            record_count: self.record_count,
        };
        header.crc = checksum_of(&header, &out[HEADER_LEN..]);
        out[..HEADER_LEN].copy_from_slice(&header.encode());
        Bytes::from(out)
    }

    /// The codec that the batch will have.
    pub fn codec(&self) -> Codec {
        self.compression.codec
    }
}

/// A batch without records that takes `count` offsets. Compaction leaves such batches, too.
pub fn filler(base_offset: Offset, count: i32) -> Bytes {
    assert!(count > 0, "a batch has at least one offset");
    let header = BatchHeader {
        base_offset,
        batch_length: 0,
        leader_epoch: 0,
        magic: MAGIC_V2,
        crc: 0,
        attributes: 0,
        last_offset_delta: count - 1,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        record_count: 0,
    };
    sealed(header, &[])
}

/// A batch with this body, and with the length and the checksum that fit it.
pub fn sealed(mut header: BatchHeader, body: &[u8]) -> Bytes {
    let length = HEADER_LEN - LOG_OVERHEAD + body.len();
    header.batch_length = i32::try_from(length).expect("callers limit the size of a batch");
    header.crc = checksum_of(&header, body);
    [&header.encode(), body].concat().into()
}

/// The CRC-32C of a batch whose header and body are separate.
pub(super) fn checksum_of(header: &BatchHeader, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header.encode()[CRC_START..]), body)
}

fn len_bytes(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |b| varint::len_i64(b.len() as i64) + b.len())
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => varint::put_i64(out, -1),
        Some(bytes) => {
            varint::put_i64(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
    }
}
