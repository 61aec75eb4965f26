//! Collects records into batches, with at most one batch per partition in flight. Uses no clock:
//! the caller passes the time.
//!
//! Invariants:
//! - the batches of a partition are sent in record order, each after the previous one is in the
//!   log; sequence numbers therefore have no gaps (KIP-98)
//! - a retried batch has the same bytes

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use klamm_base::ids::{BrokerId, ProducerEpoch, ProducerId, TimestampMs};
use klamm_base::time::Mono;
use klamm_protocol::record::batch::increment_sequence;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::{Codec, Compression};
use klamm_protocol::record::owned;

/// Compressions for a record that is too large, in the order in which they are tried. All consumers
/// can read gzip.
const GZIP: Compression = Compression {
    codec: Codec::Gzip,
    level: Some(9),
};
const ZSTD: Compression = Compression {
    codec: Codec::Zstd,
    level: Some(19),
};

/// A larger record is compressed at once. Brokers close the connection for a request above 100 MiB.
const UNCOMPRESSED_MAX: usize = 64 << 20;

/// A record to produce.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    pub timestamp: TimestampMs,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

impl NewRecord {
    /// Size of keys, values and headers in bytes.
    pub fn size(&self) -> usize {
        let headers = self
            .headers
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        self.key.as_ref().map_or(0, Bytes::len)
            + self.value.as_ref().map_or(0, Bytes::len)
            + headers.sum::<usize>()
    }
}

/// Determines when a batch is sent.
#[derive(Clone, Copy, Debug)]
pub struct BatchLimits {
    /// Size before compression. A larger record gets its own batch.
    pub bytes: usize,
    /// Maximum time that a batch waits for more records.
    pub linger: Duration,
    pub compression: Compression,
    pub compresses_to_fit: bool,
}

/// A complete batch. Every attempt to send it uses the same bytes.
#[derive(Clone, Debug)]
pub struct SealedBatch {
    pub partition: i32,
    pub bytes: Bytes,
    pub records: usize,
    /// Time of the first attempt.
    pub sent: Mono,
}

/// The batches of one producer.
#[derive(Debug)]
pub struct Accumulator {
    limits: BatchLimits,
    /// Id and epoch of an idempotent producer.
    producer: Option<(ProducerId, ProducerEpoch)>,
    queues: BTreeMap<i32, Queue>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Queue {
    full: VecDeque<BatchBuilder>,
    filling: Option<(BatchBuilder, Mono)>,
    /// A batch was taken and has no result yet.
    under_way: bool,
    /// The batch to retry. It precedes all others.
    again: Option<SealedBatch>,
    next_sequence: i32,
}

impl Accumulator {
    pub fn new(limits: BatchLimits, producer: Option<(ProducerId, ProducerEpoch)>) -> Self {
        Self {
            limits,
            producer,
            queues: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Sets the sequence number of a partition's first record.
    pub fn begin_at(&mut self, partition: i32, sequence: i32) {
        self.queues.entry(partition).or_default().next_sequence = sequence;
    }

    /// Size of the records that were never sent.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether all records were sent and have a result.
    pub fn is_empty(&self) -> bool {
        self.queues.values().all(Queue::is_idle)
    }

    pub fn push(&mut self, partition: i32, record: &NewRecord, now: Mono) {
        let queue = self.queues.entry(partition).or_default();
        let fits = |builder: &BatchBuilder| {
            builder.uncompressed_size() + record.size() <= self.limits.bytes
        };
        if let Some((builder, _)) = queue.filling.take_if(|(builder, _)| !fits(builder)) {
            queue.full.push_back(builder);
        }
        let compression = match self.limits.compresses_to_fit && record.size() > UNCOMPRESSED_MAX {
            true => GZIP,
            false => self.limits.compression,
        };
        let (builder, _) = queue
            .filling
            .get_or_insert_with(|| (BatchBuilder::new(compression), now));
        let before = builder.uncompressed_size();
        let headers = record
            .headers
            .iter()
            .map(|(key, value)| (&key[..], value.as_deref()));
        builder.push(
            record.timestamp,
            record.key.as_deref(),
            record.value.as_deref(),
            headers,
        );
        self.bytes += builder.uncompressed_size() - before;
    }

    /// The earliest time at which a batch has lingered long enough, in partitions for which
    /// `could_go` returns true. `None` if the next batch depends only on responses.
    pub fn next_due(&self, could_go: impl Fn(i32) -> bool) -> Option<Mono> {
        let waiting = self
            .queues
            .iter()
            .filter(|(partition, queue)| !queue.under_way && could_go(**partition));
        waiting
            .filter_map(|(_, queue)| queue.filling.as_ref())
            .map(|(_, since)| *since + self.limits.linger)
            .min()
    }

    /// Takes at most one batch of each partition led by `leader`, up to `request_bytes` in total or
    /// a single larger batch. With `flush`, incomplete batches do not linger.
    pub fn take(
        &mut self,
        now: Mono,
        flush: bool,
        request_bytes: usize,
        leader_of: impl Fn(i32) -> BrokerId,
        leader: BrokerId,
    ) -> Vec<SealedBatch> {
        let mut taken: Vec<SealedBatch> = Vec::new();
        let mut total = 0;
        for (&partition, queue) in &mut self.queues {
            if total >= request_bytes {
                break;
            }
            if queue.under_way || leader_of(partition) != leader {
                continue;
            }
            let batch = match queue.again.take() {
                Some(batch) => batch,
                None => {
                    let due = |since: Mono| flush || since + self.limits.linger <= now;
                    let filled = || {
                        queue
                            .filling
                            .take_if(|(_, since)| due(*since))
                            .map(|(builder, _)| builder)
                    };
                    let Some(mut builder) = queue.full.pop_front().or_else(filled) else {
                        continue;
                    };
                    self.bytes -= builder.uncompressed_size()
                        - BatchBuilder::new(self.limits.compression).uncompressed_size();
                    if let Some((id, epoch)) = self.producer {
                        builder.producer = Producer {
                            id,
                            epoch,
                            base_sequence: queue.next_sequence,
                        };
                    }
                    let records = builder.len();
                    SealedBatch {
                        partition,
                        bytes: builder.build(),
                        records,
                        sent: now,
                    }
                }
            };
            queue.under_way = true;
            total += batch.bytes.len();
            taken.push(batch);
        }
        taken
    }

    /// The batch is in the log.
    pub fn accepted(&mut self, batch: &SealedBatch) {
        let queue = self.answered(batch.partition);
        queue.next_sequence = increment_sequence(queue.next_sequence, batch.records as i32);
    }

    /// The batch will not be retried, and it is unknown whether it is in the log. Later records
    /// could take its sequence numbers, so all records that were never sent are dropped. Returns
    /// the number of dropped records of each partition.
    pub fn refused(&mut self, batch: &SealedBatch) -> Vec<(i32, usize)> {
        self.answered(batch.partition);
        let mut given_up = Vec::new();
        for (&partition, queue) in &mut self.queues {
            let filling = queue.filling.take().map(|(builder, _)| builder);
            let records: usize = queue
                .full
                .drain(..)
                .chain(filling)
                .map(|builder| builder.len())
                .sum();
            if records > 0 {
                given_up.push((partition, records));
            }
        }
        self.bytes = 0;
        given_up
    }

    /// Schedules the batch to be sent again, before all later ones.
    pub fn again(&mut self, batch: SealedBatch) {
        let partition = batch.partition;
        self.answered(partition).again = Some(batch);
    }

    /// The batch is too large for the topic, so its records are split into two batches, or its only
    /// record is compressed. Returns false if neither is possible.
    pub fn shrink(&mut self, batch: &SealedBatch) -> bool {
        let decoded = owned::decode(&batch.bytes, i32::MAX as usize)
            .next()
            .and_then(Result::ok)
            .expect("the batch was built here");
        let compression = match Codec::from_id(decoded.header.compression_id()) {
            _ if batch.records > 1 => self.limits.compression,
            _ if !self.limits.compresses_to_fit => return false,
            Some(Codec::Zstd) => return false,
            Some(Codec::Gzip) => ZSTD,
            _ => GZIP,
        };
        let half = batch.records.div_ceil(2);
        let mut builders = [
            BatchBuilder::new(compression),
            BatchBuilder::new(compression),
        ];
        for (pushed, record) in decoded.record_refs().enumerate() {
            let record = record.expect("the batch was built here");
            builders[pushed / half].push(
                record.timestamp,
                record.key,
                record.value,
                record.headers.iter(),
            );
        }
        let empty = BatchBuilder::new(compression).uncompressed_size();
        self.bytes += builders
            .iter()
            .map(|builder| builder.uncompressed_size() - empty)
            .sum::<usize>();
        let queue = self.answered(batch.partition);
        for builder in builders.into_iter().rev().filter(|it| !it.is_empty()) {
            queue.full.push_front(builder);
        }
        true
    }

    fn answered(&mut self, partition: i32) -> &mut Queue {
        let queue = self
            .queues
            .get_mut(&partition)
            .expect("a batch of this partition was taken");
        assert!(queue.under_way, "a batch has one result");
        queue.under_way = false;
        queue
    }
}

impl Queue {
    fn is_idle(&self) -> bool {
        !self.under_way && self.again.is_none() && self.full.is_empty() && self.filling.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_protocol::record::batch::BatchHeader;

    const LINGER: Duration = Duration::from_millis(5);

    fn accumulator(bytes: usize) -> Accumulator {
        let limits = BatchLimits {
            bytes,
            linger: LINGER,
            compression: Codec::None.into(),
            compresses_to_fit: false,
        };
        Accumulator::new(limits, Some((7, 0)))
    }

    fn record(value: &str) -> NewRecord {
        NewRecord {
            timestamp: 1,
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
            ..NewRecord::default()
        }
    }

    fn at(ms: u64) -> Mono {
        Mono::from_millis(ms)
    }

    fn take(accumulator: &mut Accumulator, now: Mono) -> Vec<SealedBatch> {
        accumulator.take(now, false, 1 << 20, |_| 1, 1)
    }

    fn values(batch: &SealedBatch) -> Vec<String> {
        let decoded = owned::decode(&batch.bytes, usize::MAX)
            .next()
            .unwrap()
            .unwrap();
        decoded
            .records()
            .map(|r| String::from_utf8(r.unwrap().value.unwrap().to_vec()).unwrap())
            .collect()
    }

    fn sequence(batch: &SealedBatch) -> i32 {
        BatchHeader::parse(&batch.bytes).unwrap().base_sequence
    }

    #[test]
    fn batch_is_sent_when_full_or_after_lingering() {
        let mut accumulator = accumulator(130);
        accumulator.push(0, &record("a"), at(0));
        assert!(take(&mut accumulator, at(4)).is_empty());
        assert_eq!(accumulator.next_due(|_| true), Some(at(5)));
        assert_eq!(accumulator.next_due(|partition| partition != 0), None);
        let waited = take(&mut accumulator, at(5));
        assert_eq!(values(&waited[0]), ["a"]);
        accumulator.accepted(&waited[0]);
        for value in [
            "0123456789012345678901234567890",
            "1234567890123456789012345678901",
            "x",
        ] {
            accumulator.push(0, &record(value), at(6));
        }
        assert_eq!(
            take(&mut accumulator, at(6)).len(),
            1,
            "the first batch is full"
        );
        assert!(accumulator.bytes() > 0);
    }

    #[test]
    fn partition_has_one_batch_in_flight_and_order_is_kept() {
        let mut accumulator = accumulator(1);
        for value in ["a", "b"] {
            accumulator.push(0, &record(value), at(0));
        }
        accumulator.push(1, &record("c"), at(0));
        let first = take(&mut accumulator, at(9));
        assert_eq!(
            first
                .iter()
                .map(|b| (b.partition, values(b)))
                .collect::<Vec<_>>(),
            [(0, vec!["a".into()]), (1, vec!["c".into()])]
        );
        assert!(take(&mut accumulator, at(9)).is_empty());
        accumulator.again(first[0].clone());
        let second = take(&mut accumulator, at(10));
        assert_eq!(
            second[0].bytes, first[0].bytes,
            "a retried batch has the same bytes"
        );
        accumulator.accepted(&second[0]);
        let third = take(&mut accumulator, at(11));
        assert_eq!(
            (values(&third[0]), sequence(&third[0])),
            (vec!["b".to_owned()], 1)
        );
        accumulator.accepted(&third[0]);
        accumulator.accepted(&first[1]);
        assert!(accumulator.is_empty() && accumulator.bytes() == 0);
    }

    #[test]
    fn unsent_records_are_dropped_after_a_failed_batch() {
        let mut accumulator = accumulator(1);
        for partition in [0, 1, 2, 2] {
            accumulator.push(partition, &record("a"), at(0));
        }
        let first = take(&mut accumulator, at(9));
        accumulator.again(first[1].clone());
        accumulator.push(0, &record("b"), at(9));
        assert_eq!(accumulator.refused(&first[0]), [(0, 1), (2, 1)]);
        let second = take(&mut accumulator, at(99));
        assert_eq!(
            second.iter().map(|batch| &batch.bytes).collect::<Vec<_>>(),
            [&first[1].bytes],
            "batches in flight are still retried"
        );
        assert_eq!(accumulator.refused(&second[0]), []);
        assert!(!accumulator.is_empty(), "partition 2 has no result yet");
        accumulator.accepted(&first[2]);
        assert!(accumulator.is_empty() && accumulator.bytes() == 0);
    }

    #[test]
    fn too_large_batch_is_split_in_order() {
        let mut accumulator = accumulator(1 << 10);
        for value in ["a", "b", "c"] {
            accumulator.push(0, &record(value), at(0));
        }
        let whole = take(&mut accumulator, at(9)).remove(0);
        assert!(accumulator.shrink(&whole));
        let first = take(&mut accumulator, at(9)).remove(0);
        accumulator.accepted(&first);
        let second = take(&mut accumulator, at(9)).remove(0);
        assert_eq!(
            (values(&first), values(&second)),
            (vec!["a".to_owned(), "b".into()], vec!["c".to_owned()])
        );
        assert_eq!((sequence(&first), sequence(&second)), (0, 2));
        assert!(!accumulator.shrink(&second), "one record cannot be split");
        accumulator.refused(&second);
        assert!(accumulator.is_empty() && accumulator.bytes() == 0);
    }

    #[test]
    fn request_has_only_the_leaders_partitions_up_to_the_size_limit() {
        let mut accumulator = accumulator(1);
        for partition in 0..4 {
            accumulator.push(partition, &record("a"), at(0));
        }
        let leader_of = |partition: i32| partition % 2;
        assert_eq!(
            accumulator
                .take(at(0), true, 1, leader_of, 0)
                .iter()
                .map(|b| b.partition)
                .collect::<Vec<_>>(),
            [0]
        );
        assert_eq!(
            accumulator
                .take(at(0), true, 1 << 20, leader_of, 1)
                .iter()
                .map(|b| b.partition)
                .collect::<Vec<_>>(),
            [1, 3]
        );
    }
}
