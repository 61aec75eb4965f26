//! The header of a record batch in format v2 (KIP-98).
//!
//! ```text
//!  0 base_offset i64 · 8 batch_length i32 · 12 leader_epoch i32 · 16 magic i8 · 17 crc u32 (CRC-32C of everything from 21)
//! 21 attributes i16 · 23 last_offset_delta i32 · 27 base_timestamp i64 · 35 max_timestamp i64 · 43 producer_id i64
//! 51 producer_epoch i16 · 53 base_sequence i32 · 57 record_count i32 · 61 records
//! ```
//!
//! The CRC does not cover the first 16 bytes, because the broker writes the base offset and the leader
//! epoch.
//!
//! Invariants of a batch in a log:
//! - `last_offset = base_offset + last_offset_delta`
//! - `0 ≤ record_count ≤ last_offset_delta + 1`; less than the maximum only after compaction

use klamm_base::ids::{
    LeaderEpoch, NO_PRODUCER_ID, Offset, ProducerEpoch, ProducerId, TimestampMs,
};

/// Length of a v2 header in bytes: everything before the first record.
pub const HEADER_LEN: usize = 61;
/// Bytes that the length field does not count: the base offset and the length itself.
pub const LOG_OVERHEAD: usize = 12;
/// Bytes that the broker writes on append: base offset, length, leader epoch.
pub const STAMP_LEN: usize = 16;
/// Position of the first byte covered by the CRC.
pub const CRC_START: usize = 21;
pub const MAGIC_V2: i8 = 2;

const MAGIC_AT: usize = 16;

pub mod attributes {
    //! The bits of a batch's attributes.
    pub const COMPRESSION_MASK: i16 = 0x07;
    pub const TIMESTAMP_TYPE: i16 = 0x08;
    pub const TRANSACTIONAL: i16 = 0x10;
    pub const CONTROL: i16 = 0x20;
    /// The base timestamp holds the delete horizon (KIP-534).
    pub const DELETE_HORIZON: i16 = 0x40;
}

/// A parsed header. Copying it is cheaper than parsing the bytes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    pub base_offset: Offset,
    /// Number of bytes after the length field; see [`BatchHeader::size`].
    pub batch_length: i32,
    pub leader_epoch: LeaderEpoch,
    pub magic: i8,
    pub crc: u32,
    pub attributes: i16,
    pub last_offset_delta: i32,
    pub base_timestamp: TimestampMs,
    pub max_timestamp: TimestampMs,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
    pub record_count: i32,
}

/// The magic byte of the batch or message at the start of `bytes`; `None` if truncated.
pub fn magic(bytes: &[u8]) -> Option<i8> {
    bytes.get(MAGIC_AT).map(|b| *b as i8)
}

/// The total size in bytes, from the length field, of the batch or message at the start of `bytes`.
/// `None` if truncated. Not validated; comes from the peer.
pub fn claimed_size(bytes: &[u8]) -> Option<i64> {
    let length = i32::from_be_bytes(bytes.get(8..12)?.try_into().ok()?);
    Some(i64::from(length) + LOG_OVERHEAD as i64)
}

impl BatchHeader {
    /// Parses a header; `None` if `bytes` is shorter than [`HEADER_LEN`]. Validates nothing: the
    /// caller must check `magic` first.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let b: &[u8; HEADER_LEN] = bytes.first_chunk()?;
        macro_rules! be {
            ($t:ty, $at:expr) => {
                <$t>::from_be_bytes(
                    *b[$at..]
                        .first_chunk()
                        .expect("the offset is inside the header"),
                )
            };
        }
        Some(Self {
            base_offset: be!(i64, 0),
            batch_length: be!(i32, 8),
            leader_epoch: be!(i32, 12),
            magic: b[MAGIC_AT] as i8,
            crc: be!(u32, 17),
            attributes: be!(i16, 21),
            last_offset_delta: be!(i32, 23),
            base_timestamp: be!(i64, 27),
            max_timestamp: be!(i64, 35),
            producer_id: be!(i64, 43),
            producer_epoch: be!(i16, 51),
            base_sequence: be!(i32, 53),
            record_count: be!(i32, 57),
        })
    }

    /// Writes the header with the CRC stored in `self`.
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        let mut b = [0u8; HEADER_LEN];
        b[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        b[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        b[12..16].copy_from_slice(&self.leader_epoch.to_be_bytes());
        b[16] = self.magic as u8;
        b[17..21].copy_from_slice(&self.crc.to_be_bytes());
        b[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        b[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        b[27..35].copy_from_slice(&self.base_timestamp.to_be_bytes());
        b[35..43].copy_from_slice(&self.max_timestamp.to_be_bytes());
        b[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        b[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        b[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        b[57..61].copy_from_slice(&self.record_count.to_be_bytes());
        b
    }

    /// Total size of the batch in bytes, including the header.
    #[inline]
    pub fn size(&self) -> usize {
        LOG_OVERHEAD + self.batch_length.max(0) as usize
    }

    #[inline]
    pub fn last_offset(&self) -> Offset {
        // A damaged header may have any values.
        (self.base_offset).saturating_add(i64::from(self.last_offset_delta))
    }

    #[inline]
    pub fn next_offset(&self) -> Offset {
        self.last_offset().saturating_add(1)
    }

    /// Sequence number of the last record; 0 follows 2³¹−1
    /// (`DefaultRecordBatch.incrementSequence`).
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            self.base_sequence
        } else {
            increment_sequence(self.base_sequence, self.last_offset_delta)
        }
    }

    pub fn has_producer_id(&self) -> bool {
        self.producer_id > NO_PRODUCER_ID
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & attributes::TRANSACTIONAL != 0
    }

    pub fn is_control(&self) -> bool {
        self.attributes & attributes::CONTROL != 0
    }

    pub fn is_log_append_time(&self) -> bool {
        self.attributes & attributes::TIMESTAMP_TYPE != 0
    }

    /// The codec id in the attributes: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd; others are invalid.
    pub fn compression_id(&self) -> i16 {
        self.attributes & attributes::COMPRESSION_MASK
    }

    /// The time from which compaction may remove the tombstones and markers of this batch. `None`
    /// until the first compaction (KIP-534).
    pub fn delete_horizon_ms(&self) -> Option<TimestampMs> {
        (self.attributes & attributes::DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }
}

/// Adds to a sequence number; 0 follows 2³¹−1.
pub fn increment_sequence(sequence: i32, increment: i32) -> i32 {
    if sequence > i32::MAX - increment {
        increment - (i32::MAX - sequence) - 1
    } else {
        sequence + increment
    }
}

/// The CRC-32C of a batch. The slice must have at least [`CRC_START`] bytes.
pub fn checksum(batch: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(&batch[CRC_START..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips() {
        let header = BatchHeader {
            base_offset: 1 << 40,
            batch_length: 100,
            leader_epoch: 7,
            magic: 2,
            crc: 0xdead_beef,
            attributes: attributes::TRANSACTIONAL | 4,
            last_offset_delta: 9,
            base_timestamp: 1000,
            max_timestamp: 2000,
            producer_id: 55,
            producer_epoch: 3,
            base_sequence: i32::MAX - 4,
            record_count: 10,
        };
        assert_eq!(BatchHeader::parse(&header.encode()), Some(header));
        assert_eq!(header.size(), 112);
        assert_eq!(header.last_sequence(), 4, "sequences wrap to zero");
        assert_eq!(header.compression_id(), 4);
        assert!(header.is_transactional() && !header.is_control());
        assert_eq!(BatchHeader::parse(&header.encode()[..60]), None);
    }
}
