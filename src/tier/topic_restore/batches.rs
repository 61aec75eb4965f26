//! Turns the batches of a backup, or of another topic, into those of the restored topic. Pure.
//!
//! The producers of the backup may still run in this cluster, and begin at sequence 0 in the new topic. With
//! their old batches in its log, a new batch could count as a retry, and would not be stored. So restored
//! batches get producer ids that no producer has. Only the batches of a replaced topic keep theirs, because their
//! producers continue after them.

use std::ops::Range;

use bytes::Bytes;

use klamm_base::ids::{Offset, ProducerId};
use klamm_protocol::record::batch::{
    BatchHeader, HEADER_LEN, LOG_OVERHEAD, attributes, checksum, increment_sequence,
};
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::builder::{BatchBuilder, Producer, filler};
use klamm_protocol::record::compression::{Codec, with_decompressed};
use klamm_protocol::record::records::records;
use klamm_protocol::repair::AbortedTransaction;

/// Above the ids that a controller gives out, and still an exact integer in JavaScript.
const RESTORED_PRODUCER: ProducerId = 1 << 52;
/// For the one batch of a partition that is unpacked.
const MAX_UNPACKED_BYTES: usize = 256 << 20;

/// The batches of `piece` without the records before `from`. Fails with the offset of an unusable batch.
pub(super) fn translate(piece: &[u8], from: Offset) -> Result<Bytes, Offset> {
    let mut out = Vec::with_capacity(piece.len());
    let mut next = from;
    for batch in batches(piece) {
        let batch = batch.map_err(|_| next)?;
        let offset = batch.header.base_offset;
        // A new checksum would hide the damage.
        batch.verify_checksum().map_err(|_| offset)?;
        if offset >= from {
            push(&mut out, batch.bytes());
        } else if batch.header.next_offset() > from {
            let rest = records_from(&batch, from).ok_or(offset)?;
            rest.iter().for_each(|batch| push(&mut out, batch));
        }
        next = batch.header.next_offset();
    }
    Ok(out.into())
}

pub(super) struct Rewriting {
    /// Of the source. The end is that of a batch.
    pub offsets: Range<Offset>,
    /// From this offset on, transactions keep their batches and markers.
    pub unchanged_from: Offset,
    /// What is added to each offset.
    pub shift: Offset,
    pub keeps_producers: bool,
}

/// The committed records of `piece` as batches without transactions, and the offset of the source after them. Markers
/// and aborted batches leave empty batches. Fails with the offset of an unusable batch.
pub(super) fn committed(
    piece: &[u8],
    aborted: &[AbortedTransaction],
    how: &Rewriting,
) -> Result<(Bytes, Offset), Offset> {
    let (mut out, mut next) = (Vec::with_capacity(piece.len()), how.offsets.start);
    for batch in batches(piece) {
        let batch = batch.map_err(|_| next)?;
        let (header, offset) = (batch.header, batch.header.base_offset);
        if offset >= how.offsets.end {
            return Ok((out.into(), how.offsets.end));
        }
        batch.verify_checksum().map_err(|_| offset)?;
        let is_aborted = header.is_transactional()
            && aborted.iter().any(|it| {
                it.producer_id == header.producer_id
                    && (it.first_offset..=it.last_offset).contains(&offset)
            });

        let is_unchanged = header.last_offset() >= how.unchanged_from;
        let mut add = |batch: &[u8]| match is_unchanged {
            true => push_shifted(&mut out, batch, how.shift),
            false => push_committed(&mut out, batch, is_aborted, how),
        };
        if header.is_control() && !is_unchanged {
            add(&filler(offset, 1));
        } else if offset >= next {
            add(batch.bytes());
        } else {
            records_from(&batch, next)
                .ok_or(offset)?
                .iter()
                .for_each(|it| add(it));
        }
        next = header.next_offset();
    }
    Ok((out.into(), next))
}

fn push_shifted(out: &mut Vec<u8>, batch: &[u8], shift: Offset) {
    let at = out.len();
    out.extend_from_slice(batch);
    let mut header = BatchHeader::parse(batch).expect("the batch is whole");
    header.base_offset += shift;
    seal(header, &mut out[at..]);
}

/// An aborted batch keeps its sequence numbers, with which its producer continues.
fn push_committed(out: &mut Vec<u8>, batch: &[u8], is_aborted: bool, how: &Rewriting) {
    let at = out.len();
    let mut header = BatchHeader::parse(batch).expect("the batch is whole");
    if is_aborted {
        out.extend_from_slice(&batch[..HEADER_LEN]);
        (header.record_count, header.batch_length) = (0, (HEADER_LEN - LOG_OVERHEAD) as i32);
        header.attributes &= !attributes::COMPRESSION_MASK;
    } else {
        out.extend_from_slice(batch);
    }
    header.base_offset += how.shift;
    header.attributes &= !attributes::TRANSACTIONAL;
    if header.has_producer_id() && !how.keeps_producers {
        header.producer_id |= RESTORED_PRODUCER;
    }
    seal(header, &mut out[at..]);
}

fn push(out: &mut Vec<u8>, batch: &[u8]) {
    let at = out.len();
    out.extend_from_slice(batch);
    let mut header = BatchHeader::parse(batch).expect("the batch is whole");
    if header.has_producer_id() {
        header.producer_id |= RESTORED_PRODUCER;
        seal(header, &mut out[at..]);
    }
}

/// Writes the header with the right checksum.
fn seal(mut header: BatchHeader, batch: &mut [u8]) {
    batch[..HEADER_LEN].copy_from_slice(&header.encode());
    header.crc = checksum(batch);
    batch[..HEADER_LEN].copy_from_slice(&header.encode());
}

/// A log cannot begin inside a batch. The result has one batch for each run of offsets.
fn records_from(batch: &Batch<'_>, from: Offset) -> Option<Vec<Bytes>> {
    let header = &batch.header;
    let codec = Codec::from_id(header.compression_id())?;
    let rebuild = |body: &[u8]| {
        let mut builders: Vec<BatchBuilder> = Vec::new();
        for record in records(header, body) {
            let record = record.ok()?;
            if record.offset < from {
                continue;
            }
            let follows = |it: &BatchBuilder| it.base_offset + it.len() as Offset == record.offset;
            if !builders.last().is_some_and(follows) {
                builders.push(builder_at(header, codec, record.offset));
            }
            let builder = builders.last_mut().expect("one was added");
            builder.push(
                record.timestamp,
                record.key,
                record.value,
                record.headers.iter(),
            );
        }
        Some(builders.into_iter().map(BatchBuilder::build).collect())
    };
    with_decompressed(codec, batch.body(), MAX_UNPACKED_BYTES, rebuild).ok()?
}

fn builder_at(header: &BatchHeader, codec: Codec, offset: Offset) -> BatchBuilder {
    let mut builder = BatchBuilder::new(codec);
    builder.base_offset = offset;
    builder.transactional = header.is_transactional();
    builder.log_append_time = header.is_log_append_time().then_some(header.max_timestamp);
    if header.has_producer_id() {
        builder.producer = Producer {
            id: header.producer_id,
            epoch: header.producer_epoch,
            base_sequence: increment_sequence(
                header.base_sequence.max(0),
                (offset - header.base_offset) as i32,
            ),
        };
    }
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base_offset: Offset, codec: Codec) -> Bytes {
        let mut builder = BatchBuilder::new(codec);
        builder.base_offset = base_offset;
        builder.producer = Producer {
            id: 7,
            epoch: 0,
            base_sequence: 0,
        };
        for value in [b"a", b"b", b"c"] {
            builder.push_plain(5, None, Some(value));
        }
        builder.build()
    }

    #[test]
    fn log_begins_exactly_at_its_start_and_has_no_id_of_a_running_producer() {
        let piece = [
            batch(0, Codec::None),
            batch(3, Codec::Gzip),
            batch(6, Codec::None),
        ]
        .concat();
        let translated = [
            translate(&piece, 4).unwrap(),
            klamm_protocol::record::builder::filler(11, 1),
        ]
        .concat();
        let found = batches(&translated).map(|batch| {
            let batch = batch.unwrap();
            batch.verify_checksum().unwrap();
            (
                batch.header.base_offset,
                batch.header.record_count,
                batch.header.producer_id,
            )
        });
        let id = RESTORED_PRODUCER + 7;
        assert_eq!(
            found.collect::<Vec<_>>(),
            [(4, 2, id), (6, 3, id), (11, 0, -1)]
        );
    }

    #[test]
    fn appended_records_are_the_committed_ones_at_shifted_offsets() {
        use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
        let in_transaction = |offset| {
            let mut bytes = batch(offset, Codec::Gzip).to_vec();
            let mut header = BatchHeader::parse(&bytes).unwrap();
            header.attributes |= attributes::TRANSACTIONAL;
            seal(header, &mut bytes);
            bytes
        };
        let marker = |offset: Offset, result| {
            let mut bytes = EndTransactionMarker {
                result,
                coordinator_epoch: 0,
            }
            .batch(5, 7, 0)
            .to_vec();
            bytes[..8].copy_from_slice(&offset.to_be_bytes());
            bytes
        };
        let piece = [
            in_transaction(0),
            marker(3, TransactionResult::Commit),
            in_transaction(4),
            marker(7, TransactionResult::Abort),
            in_transaction(8),
        ]
        .concat();
        let aborted = AbortedTransaction {
            producer_id: 7,
            first_offset: 4,
            last_offset: 7,
            last_stable_offset: 8,
        };
        let how = Rewriting {
            offsets: 1..11,
            unchanged_from: 8,
            shift: 100,
            keeps_producers: true,
        };
        let (rewritten, next) = committed(&piece, &[aborted], &how).unwrap();
        let found = batches(&rewritten).map(|batch| {
            let batch = batch.unwrap();
            batch.verify_checksum().unwrap();
            assert_eq!(
                batch.header.is_transactional(),
                batch.header.base_offset == 108
            );
            (
                batch.header.base_offset,
                batch.header.record_count,
                batch.header.producer_id,
            )
        });
        assert_eq!(
            found.collect::<Vec<_>>(),
            [
                (101, 2, 7),
                (103, 0, -1),
                (104, 0, 7),
                (107, 0, -1),
                (108, 3, 7)
            ]
        );
        assert_eq!(next, 11);
    }

    #[test]
    fn damaged_batch_gets_no_new_checksum() {
        let mut damaged = batch(3, Codec::None).to_vec();
        damaged[HEADER_LEN + 6] ^= 1;
        assert_eq!(translate(&damaged, 0), Err(3));
    }
}
