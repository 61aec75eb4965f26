//! Records that own their bytes, for readers that keep them: coordinators loading their state, and
//! the command line.
//!
//! The records of an uncompressed batch share its bytes. Those of a compressed batch share one
//! decompressed body.

use bytes::Bytes;

use super::batch::BatchHeader;
use super::batches::{Batch, Batches, ChecksumMismatch, MalformedBatch, batches};
use super::compression::{self, Codec, DecompressError};
use super::records::{MalformedRecord, RecordRef, records};
use klamm_base::ids::{Offset, TimestampMs};

/// A record with absolute offset and timestamp.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// A batch whose body is decompressed.
#[derive(Clone, Debug)]
pub struct DecodedBatch {
    pub header: BatchHeader,
    body: Bytes,
}

/// Why a batch could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Batch(#[from] MalformedBatch),
    #[error(transparent)]
    Checksum(#[from] ChecksumMismatch),
    #[error("a batch has the unknown compression type {0}")]
    UnknownCodec(i16),
    #[error(transparent)]
    Decompress(#[from] DecompressError),
}

/// Reads the complete batches in `bytes` and verifies their checksums. A batch may take at most
/// `limit` bytes when decompressed.
pub fn decode(bytes: &Bytes, limit: usize) -> Decode<'_> {
    Decode {
        bytes,
        walk: batches(bytes),
        limit,
    }
}

/// The iterator of [`decode`]. It ends after a malformed batch, but continues after other errors.
#[derive(Clone, Debug)]
pub struct Decode<'a> {
    bytes: &'a Bytes,
    walk: Batches<'a>,
    limit: usize,
}

impl Decode<'_> {
    fn decode(&self, batch: &Batch<'_>) -> Result<DecodedBatch, ReadError> {
        batch.verify_checksum()?;
        let id = batch.header.compression_id();
        let body = match Codec::from_id(id).ok_or(ReadError::UnknownCodec(id))? {
            Codec::None => self.bytes.slice_ref(batch.body()),
            codec => {
                let mut body = Vec::new();
                compression::decompress(codec, batch.body(), &mut body, self.limit)?;
                Bytes::from(body)
            }
        };
        Ok(DecodedBatch {
            header: batch.header,
            body,
        })
    }
}

impl Iterator for Decode<'_> {
    type Item = Result<DecodedBatch, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let batch = self.walk.next()?;
        Some(
            batch
                .map_err(ReadError::from)
                .and_then(|batch| self.decode(&batch)),
        )
    }
}

impl DecodedBatch {
    /// The records in order. Ends after the first error.
    pub fn records(&self) -> impl Iterator<Item = Result<Record, MalformedRecord>> {
        self.record_refs()
            .map(|record| record.map(|record| self.own(&record)))
    }

    /// Like `records`, but borrowed from the batch.
    pub fn record_refs(&self) -> impl Iterator<Item = Result<RecordRef<'_>, MalformedRecord>> {
        records(&self.header, &self.body)
    }

    /// `record` must be one of [`Self::record_refs`].
    pub fn own(&self, record: &RecordRef<'_>) -> Record {
        let share = |slice: &[u8]| self.body.slice_ref(slice);
        Record {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(share),
            value: record.value.map(share),
            headers: record
                .headers
                .iter()
                .map(|(key, value)| (share(key), value.map(share)))
                .collect(),
        }
    }
}
