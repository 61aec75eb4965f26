//! Whether two clusters have the same batch. Pure.
//!
//! The protocol promises that a record keeps its offset, key and value. It promises nothing about the bytes of its
//! batch: compaction may compress them again, and clear the flag of a committed transaction.
//!
//! Invariant: batches are equal only if their checksums or all their records are.

use std::cmp::Ordering;

use bytes::Bytes;

use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::legacy::is_converted;
use klamm_protocol::record::owned::{self, DecodedBatch};

/// A larger batch counts as different, unless its checksum is the same.
const UNPACKED_BYTES: usize = 64 << 20;

/// How the first batch that a source returns for the last offset of a mirror's batch relates to that batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    Equal,
    /// Compaction has removed records from one of them, or the source's whole batch. This proves nothing.
    Compacted,
    Different,
}

impl Likeness {
    /// `None` if only the records can tell.
    pub fn of_headers(own: &BatchHeader, source: &BatchHeader, is_compacted: bool) -> Option<Self> {
        // Compaction keeps these fields.
        let identity = |it: &BatchHeader| {
            let producer = (it.producer_id, it.producer_epoch, it.base_sequence);
            (
                it.base_offset,
                it.last_offset_delta,
                producer,
                it.is_control(),
            )
        };
        if identity(own) == identity(source) {
            return (own.crc == source.crc).then_some(Self::Equal);
        }
        let is_removed = source.base_offset > own.last_offset();
        // In the old formats, compaction does not keep the first offset of a batch.
        let is_shortened = is_converted(source)
            && source.base_offset > own.base_offset
            && source.last_offset() == own.last_offset();
        Some(if is_compacted && (is_removed || is_shortened) {
            Self::Compacted
        } else {
            Self::Different
        })
    }

    /// Each argument begins with a complete batch.
    pub fn of_batches(own: &Bytes, source: &Bytes, is_compacted: bool) -> Self {
        let [own_header, source_header] =
            [own, source].map(|it| BatchHeader::parse(it).expect("the batch is complete"));
        Self::of_headers(&own_header, &source_header, is_compacted).unwrap_or_else(|| {
            let unpacked = |batch| owned::decode(batch, UNPACKED_BYTES).next()?.ok();
            let both = unpacked(own).zip(unpacked(source));
            both.and_then(|(own, source)| Self::of_records(&own, &source))
                .unwrap_or(Self::Different)
        })
    }

    /// For batches with the same range of offsets. `None` if a record cannot be read.
    fn of_records(own: &DecodedBatch, source: &DecodedBatch) -> Option<Self> {
        // Redpanda shifts the timestamps of the records that it keeps of a batch.
        let is_cleaned = [own.header, source.header]
            .iter()
            .any(|it| lacks_records(it) || it.delete_horizon_ms().is_some());
        let (mut ours, mut theirs) = (own.records(), source.records());
        let mut our = ours.next().transpose().ok()?;
        let mut their = theirs.next().transpose().ok()?;
        let mut is_proven = our.is_some();
        while let Some((own, source)) = our.as_ref().zip(their.as_ref()) {
            let order = own.offset.cmp(&source.offset);
            let has_same_content = (&own.key, &own.value, &own.headers)
                == (&source.key, &source.value, &source.headers);
            if order == Ordering::Equal && !has_same_content {
                return Some(Self::Different);
            }
            is_proven &= own == source;
            if order != Ordering::Greater {
                our = ours.next().transpose().ok()?;
            }
            if order != Ordering::Less {
                their = theirs.next().transpose().ok()?;
            }
        }
        Some(if is_proven && our.is_none() && their.is_none() {
            Self::Equal
        } else if is_cleaned {
            Self::Compacted
        } else {
            Self::Different
        })
    }
}

/// Whether a batch has fewer records than offsets.
pub fn lacks_records(batch: &BatchHeader) -> bool {
    batch.record_count <= batch.last_offset_delta
}

#[cfg(test)]
mod tests {
    use super::Likeness::{Compacted, Different, Equal};
    use super::*;
    use klamm_protocol::record::builder::{BatchBuilder, Producer, sealed};
    use klamm_protocol::record::compression::Codec;

    const VALUES: [&str; 3] = ["a", "b", "c"];

    /// From offset 10 on, with the timestamp 7.
    fn batch(values: &[&str], change: impl FnOnce(&mut BatchBuilder)) -> Bytes {
        packed(Codec::None, 7, values, change)
    }

    fn packed(
        codec: Codec,
        timestamp: i64,
        values: &[&str],
        change: impl FnOnce(&mut BatchBuilder),
    ) -> Bytes {
        let mut builder = BatchBuilder::new(codec);
        builder.base_offset = 10;
        change(&mut builder);
        for value in values {
            builder.push_plain(timestamp, Some(b"key"), Some(value.as_bytes()));
        }
        builder.build()
    }

    /// What compaction leaves of three records.
    fn cleaned(timestamp: i64, values: &[&str]) -> Bytes {
        let batch = packed(Codec::None, timestamp, values, |_| ());
        let header = BatchHeader {
            last_offset_delta: 2,
            ..BatchHeader::parse(&batch).unwrap()
        };
        sealed(header, &batch[61..])
    }

    fn compared(source: &Bytes) -> Likeness {
        let own = batch(&VALUES, |_| ());
        let likeness = Likeness::of_batches(&own, source, true);
        if source[..8] == own[..8] {
            assert_eq!(Likeness::of_batches(source, &own, true), likeness);
        }
        likeness
    }

    #[test]
    fn same_records_are_equal_in_any_bytes() {
        for codec in [Codec::None, Codec::Gzip, Codec::Zstd] {
            assert_eq!(compared(&packed(codec, 7, &VALUES, |_| ())), Equal);
        }
        assert_eq!(
            compared(&batch(&VALUES, |it| it.transactional = true)),
            Equal
        );
    }

    #[test]
    fn other_records_differ_although_their_headers_agree() {
        let other_value = packed(Codec::Gzip, 7, &["a", "b", "x"], |_| ());
        assert_eq!(compared(&other_value), Different);
        assert_eq!(
            compared(&packed(Codec::Gzip, 8, &VALUES, |_| ())),
            Different
        );
        let producer = Producer {
            id: 4,
            epoch: 0,
            base_sequence: 0,
        };
        assert_eq!(
            compared(&batch(&VALUES, |it| it.producer = producer)),
            Different
        );
        assert_eq!(
            compared(&batch(&VALUES, |it| it.base_offset = 12)),
            Different
        );
    }

    #[test]
    fn damaged_batch_is_never_equal() {
        let mut damaged = packed(Codec::Gzip, 7, &VALUES, |_| ()).to_vec();
        damaged[70] ^= 1;
        assert_eq!(compared(&damaged.into()), Different);
    }

    #[test]
    fn compaction_excuses_missing_records_but_not_other_ones() {
        assert_eq!(compared(&cleaned(7, &["a", "b"])), Compacted);
        assert_eq!(compared(&cleaned(9, &["a"])), Compacted);
        assert_eq!(compared(&cleaned(7, &["a", "x"])), Different);
        let (own, later) = (
            batch(&VALUES, |_| ()),
            batch(&VALUES, |it| it.base_offset = 13),
        );
        assert_eq!(Likeness::of_batches(&own, &later, true), Compacted);
        assert_eq!(Likeness::of_batches(&own, &later, false), Different);
    }
}
