//! Record batches for a load: built once per figure and sent repeatedly. The broker sets base
//! offset and leader epoch, which the CRC does not cover, so the same bytes are valid at every
//! offset.

use super::error::{BenchError, Result};
use klamm_base::ids::{ProducerEpoch, ProducerId, TimestampMs};
use klamm_protocol::record::batch::{self, BatchHeader, HEADER_LEN, attributes};
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;

/// Positions of `base_sequence` and `crc` in the header, for patching a finished batch.
pub const BASE_SEQUENCE_AT: usize = 53;
pub const CRC_AT: usize = 17;

/// Checks that a request can hold `records` values of this size.
pub fn value_size(records: u32, size: u64) -> Result<usize> {
    usize::try_from(size)
        .ok()
        .filter(|size| size.saturating_mul(records as usize) < 1 << 30)
        .ok_or_else(|| BenchError::Usage("a request cannot hold a GiB of records".to_owned()))
}

/// An uncompressed v2 batch with `records` values of `record_size` bytes, without keys and headers,
/// with its CRC.
pub fn build(
    records: u32,
    record_size: usize,
    now: TimestampMs,
    producer: Option<(ProducerId, ProducerEpoch)>,
) -> Vec<u8> {
    assert!(records > 0, "the options require at least one record");
    let value = value_bytes(record_size);
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some((id, epoch)) = producer {
        builder.producer = Producer {
            id,
            epoch,
            base_sequence: 0,
        };
    }
    for _ in 0..records {
        builder.push_plain(now, None, Some(&value));
    }
    builder.build().into()
}

/// Sets the sequence of a batch and updates its CRC.
pub fn set_sequence(bytes: &mut [u8], sequence: i32) {
    bytes[BASE_SEQUENCE_AT..BASE_SEQUENCE_AT + 4].copy_from_slice(&sequence.to_be_bytes());
    let crc = batch::checksum(bytes);
    bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
}

/// Makes a batch part of a transaction: sets producer and first sequence, and updates the CRC.
pub fn set_transaction(bytes: &mut [u8], producer: (ProducerId, ProducerEpoch), sequence: i32) {
    let header = BatchHeader::parse(bytes).expect("the batch has a complete header");
    let mut header = BatchHeader {
        attributes: header.attributes | attributes::TRANSACTIONAL,
        producer_id: producer.0,
        producer_epoch: producer.1,
        base_sequence: sequence,
        ..header
    };
    bytes[..HEADER_LEN].copy_from_slice(&header.encode());
    header.crc = batch::checksum(bytes);
    bytes[..HEADER_LEN].copy_from_slice(&header.encode());
}

/// Random bytes, the same in every run, so that a compressing file system gains nothing.
fn value_bytes(len: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15u64;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;

    #[test]
    fn batches_are_readable_by_another_implementation() {
        for (records, size) in [(1u32, 100usize), (16, 1024), (256, 1024), (3, 0)] {
            let bytes = build(records, size, 1234, None);
            let mut buf = Bytes::from(bytes.clone());
            let set =
                RecordBatchDecoder::decode(&mut buf).expect("kafka-protocol can decode the batch");
            assert_eq!(set.records.len(), records as usize);
            for (i, record) in set.records.iter().enumerate() {
                assert_eq!(record.offset, i as i64);
                assert_eq!(record.timestamp, 1234);
                assert_eq!(record.value.as_ref().map(|v| v.len()), Some(size));
            }
            assert_eq!(
                BatchHeader::parse(&bytes).map(|h| h.size()),
                Some(bytes.len())
            );
        }
    }

    #[test]
    fn new_sequence_updates_the_crc() {
        let mut bytes = build(2, 10, 0, Some((7, 1)));
        let before = BatchHeader::parse(&bytes).expect("the batch has a complete header");
        set_sequence(&mut bytes, 44);
        let after = BatchHeader::parse(&bytes).expect("the batch has a complete header");
        assert_eq!((before.base_sequence, after.base_sequence), (0, 44));
        assert_eq!(after.crc, batch::checksum(&bytes));
        assert_ne!(before.crc, after.crc);
        assert_eq!((after.producer_id, after.producer_epoch), (7, 1));
        set_transaction(&mut bytes, (8, 2), 45);
        let after = BatchHeader::parse(&bytes).expect("the batch has a complete header");
        assert_eq!(
            (
                after.producer_id,
                after.producer_epoch,
                after.base_sequence,
                after.is_transactional()
            ),
            (8, 2, 45, true)
        );
        assert_eq!(after.crc, batch::checksum(&bytes));
    }
}
