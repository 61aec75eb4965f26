//! Lets a source answer links as Redpanda may: the same records in other bytes, and offsets that no fetch returns.
//!
//! Invariant: only batches without records, and the tombstone of a key that never had a value, are left out.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchResponse, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};

use crate::faults::history::Key;
use klamm_base::random::Random;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batch::attributes::COMPRESSION_MASK;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::builder::sealed;
use klamm_protocol::record::compression::{Codec, compress, decompress};

/// The source acts as if compaction had removed it at once.
pub const REMOVED_TOMBSTONE: Key = Key::Deleted(1_000_000);
/// The record that an operator writes after a gap at the end.
pub const AFTER_GAP: Key = Key::Set(2_000_000);
const FETCH_KEY: i16 = 1;
const CODECS: [Codec; 4] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4];

/// One connection of a link. Each has its own codec, so a link that connects again finds other bytes.
pub(super) struct ForeignSource {
    codec: Codec,
    /// The beginnings of frames.
    request: Vec<u8>,
    response: Vec<u8>,
    /// The versions of the fetches that are under way, by their correlation ids.
    fetches: BTreeMap<i32, i16>,
    /// The last response has lost all its records. A real source would have waited for some.
    pub has_emptied: bool,
}

impl ForeignSource {
    pub fn new(seed: u64) -> Self {
        Self {
            codec: Random(seed).pick(&CODECS),
            request: Vec::new(),
            response: Vec::new(),
            fetches: BTreeMap::new(),
            has_emptied: false,
        }
    }

    pub fn note_requests(&mut self, bytes: &[u8]) {
        self.request.extend_from_slice(bytes);
        while let Some(frame) = take_frame(&mut self.request) {
            let [key, version] = [0, 2].map(|at| i16::from_be_bytes([frame[at], frame[at + 1]]));
            if key == FETCH_KEY {
                self.fetches.insert(number_in(&frame[4..]), version);
            }
        }
    }

    /// Returns the responses that these bytes complete.
    pub fn rewrite_responses(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.response.extend_from_slice(bytes);
        let mut out = Vec::new();
        while let Some(mut frame) = take_frame(&mut self.response) {
            if let Some(version) = self.fetches.remove(&number_in(&frame)) {
                frame = self.rewrite_fetch(frame, version);
            }
            out.extend((frame.len() as i32).to_be_bytes());
            out.extend_from_slice(&frame);
        }
        out
    }

    fn rewrite_fetch(&mut self, mut frame: Bytes, version: i16) -> Bytes {
        let header_version = FetchResponse::header_version(version);
        let header = ResponseHeader::decode(&mut frame, header_version).unwrap();
        let mut response = FetchResponse::decode(&mut frame, version).unwrap();
        let (mut had_records, mut has_records) = (false, false);
        for row in (response.responses.iter_mut()).flat_map(|it| &mut it.partitions) {
            let records = self.records_of(row);
            had_records |= row.records.as_ref().is_some_and(|it| !it.is_empty());
            has_records |= !records.is_empty();
            row.records = Some(records.into());
        }
        self.has_emptied = had_records && !has_records;
        let mut out = BytesMut::new();
        header.encode(&mut out, header_version).unwrap();
        response.encode(&mut out, version).unwrap();
        out.freeze()
    }

    fn records_of(&self, row: &PartitionData) -> Vec<u8> {
        let all = batches(row.records.as_deref().unwrap_or_default());
        let all: Vec<Batch<'_>> = all.map_while(Result::ok).collect();
        let mut out = Vec::new();
        for (n, batch) in all.iter().enumerate() {
            let header = batch.header;
            if header.is_control() || batch.verify_checksum().is_err() {
                out.extend_from_slice(batch.bytes());
                continue;
            }
            let mut plain = Vec::new();
            let codec = Codec::from_id(header.compression_id()).unwrap();
            decompress(codec, batch.body(), &mut plain, 64 << 20).unwrap();
            // A real source sends the next batch instead, which this response may lack.
            let has_next = n + 1 < all.len();
            let is_removed = if header.record_count == 0 {
                header.has_producer_id() && has_next
            } else {
                is_removed_tombstone(&plain)
                    && (has_next || header.next_offset() == row.high_watermark)
            };
            if !is_removed {
                out.extend_from_slice(&self.packed(header, &plain));
            }
        }
        out
    }

    fn packed(&self, mut header: BatchHeader, plain: &[u8]) -> Bytes {
        let codec = if plain.is_empty() {
            Codec::None
        } else {
            self.codec
        };
        header.attributes = header.attributes & !COMPRESSION_MASK | codec.id();
        let mut body = Vec::new();
        compress(codec.into(), plain, &mut body);
        sealed(header, &body)
    }
}

/// It is alone in its batch.
fn is_removed_tombstone(records: &[u8]) -> bool {
    let key = format!("key {}", REMOVED_TOMBSTONE.number());
    records.windows(key.len()).any(|it| it == key.as_bytes())
}

fn number_in(bytes: &[u8]) -> i32 {
    i32::from_be_bytes(*bytes.first_chunk().unwrap())
}

/// Without its length.
fn take_frame(bytes: &mut Vec<u8>) -> Option<Bytes> {
    let end = 4 + i32::from_be_bytes(*bytes.first_chunk()?) as usize;
    let frame = Bytes::copy_from_slice(bytes.get(4..end)?);
    bytes.drain(..end);
    Some(frame)
}
