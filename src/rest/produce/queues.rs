//! Decides which batches a request sends next, and what the responses mean for each record. Pure.
//!
//! Invariants:
//! - a partition has at most one batch under way, so its records stay in order
//! - a batch that may be in the log is repeated unchanged, so that the leader recognizes it
//! - after a batch has failed, no later record is sent to its partition

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;

use super::identities::Identity;
use super::records::{Outcome, Records, Written};
use klamm_base::ErrorCode;
use klamm_base::metadata::TopicImage;
use klamm_client::producer::Partitioner;
use klamm_network::connection::ClientError;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Compression;
use klamm_web::Error;

/// A leader lists at most this many invalid records of a batch, so one response names them all.
const BATCH_RECORDS: usize = 1000;
/// Limits the copies of records that exist at a time.
const ROUND_BYTES: usize = 4 << 20;

pub struct Queues<'a> {
    records: &'a Records,
    topic: &'a TopicImage,
    limits: Limits,
    /// The partitions with unfinished records, in order.
    open: Vec<Queue>,
    outcomes: Vec<Option<Outcome>>,
}

#[derive(Clone, Copy)]
pub struct Limits {
    /// `max.message.bytes`.
    pub batch_bytes: usize,
    /// For all batches in a request.
    pub request_bytes: usize,
}

struct Queue {
    partition: i32,
    /// Indexes of records. The first ones are those of `sent`.
    waiting: VecDeque<usize>,
    batch_records: usize,
    sent: Option<Batch>,
}

struct Batch {
    bytes: Bytes,
    count: usize,
    producer: Producer,
    is_repeated: bool,
}

impl<'a> Queues<'a> {
    /// Records without a partition and a key go to `keyless`.
    pub fn new(
        records: &'a Records,
        topic: &'a TopicImage,
        (partitioner, keyless): (Partitioner, i32),
        limits: Limits,
    ) -> Self {
        let (name, count) = (&topic.name, topic.partitions.len() as i32);
        let (mut open, mut outcomes) = (Vec::<Queue>::new(), vec![None; records.all.len()]);
        for (index, record) in records.all.iter().enumerate() {
            let of_key = || Some(partitioner.partition(records.get(&record.key)?, count));
            let partition = record.partition.or_else(of_key).unwrap_or(keyless);
            if !(0..count).contains(&partition) {
                let last = count - 1;
                let message = format!(
                    "Partition not found: topic {name} has partitions 0 to {last}, but not {partition}"
                );
                outcomes[index] = Some(Err(Arc::new(Error::new(40402, message))));
                continue;
            }
            let found = open.binary_search_by_key(&partition, |it| it.partition);
            let at = found.unwrap_or_else(|at| {
                let queue = Queue {
                    partition,
                    waiting: VecDeque::new(),
                    batch_records: BATCH_RECORDS,
                    sent: None,
                };
                open.insert(at, queue);
                at
            });
            open[at].waiting.push_back(index);
        }
        Self {
            records,
            topic,
            limits,
            open,
            outcomes,
        }
    }

    /// The batches to send now, with their partitions. Empty if all records are finished.
    pub fn round(&mut self, identity: &mut Identity) -> Vec<(i32, Bytes)> {
        let mut room = self.limits.request_bytes.min(ROUND_BYTES);
        let mut batches = Vec::new();
        for at in 0..self.open.len() {
            self.seal(at, identity);
            let queue = &self.open[at];
            let Some(Batch { bytes, .. }) = &queue.sent else {
                continue;
            };
            if bytes.len() > room && !batches.is_empty() {
                break;
            }
            room = room.saturating_sub(bytes.len());
            batches.push((queue.partition, bytes.clone()));
        }
        self.open.retain(|queue| !queue.waiting.is_empty());
        batches
    }

    /// Forms the next batch of a partition that has none.
    fn seal(&mut self, at: usize, identity: &mut Identity) {
        let (queue, records) = (&mut self.open[at], self.records);
        let limit = self.limits.batch_bytes.min(self.limits.request_bytes);
        while queue.sent.is_none() && !queue.waiting.is_empty() {
            let mut batch = BatchBuilder::new(Compression::NONE);
            for index in queue.waiting.iter().take(queue.batch_records) {
                let record = &records.all[*index];
                let size = batch.uncompressed_size() + records.size_at_most(record);
                if size > limit && !batch.is_empty() {
                    break;
                }
                records.copy(record, &mut batch);
            }
            let (size, count) = (batch.uncompressed_size(), batch.len());
            if size > limit {
                assert_eq!(count, 1, "the size of further records is overestimated");
                let key = match limit == self.limits.batch_bytes {
                    true => "max.message.bytes",
                    false => "socket.request.max.bytes",
                };
                let name = &self.topic.name;
                let message = format!(
                    "the record needs {size} bytes, but topic {name} accepts only {limit} ({key})"
                );
                queue.fail(1, Error::new(40002, message), &mut self.outcomes);
                continue;
            }
            batch.producer = identity.begin((self.topic.id, queue.partition));
            queue.sent = Some(Batch {
                count,
                producer: batch.producer,
                bytes: batch.build(),
                is_repeated: false,
            });
        }
    }

    /// Handles the response to a batch. Returns the error if the partition needs another attempt after a
    /// pause.
    pub fn answered(
        &mut self,
        partition: i32,
        response: Result<&PartitionProduceResponse, ClientError>,
        identity: &mut Identity,
    ) -> Option<ClientError> {
        use ErrorCode::*;
        let at = self
            .open
            .binary_search_by_key(&partition, |it| it.partition);
        let queue = &mut self.open[at.expect("its batch was sent")];
        let mut batch = queue.sent.take().expect("its batch was sent");
        let place = (self.topic.id, partition);
        let subject = || format!("partition {}-{partition}", self.topic.name);
        let (error, invalid) = match response {
            Err(error) => (error, &[][..]),
            Ok(row) => match ErrorCode::try_from_code(row.error_code) {
                Some(code) => {
                    let message = row.error_message.as_deref();
                    let error = ClientError::refused_with(subject(), code, message);
                    (error, &row.record_errors[..])
                }
                None => {
                    identity.settle(place, batch.producer, batch.count);
                    queue.succeed(batch.count, row, self.records, &mut self.outcomes);
                    return None;
                }
            },
        };
        match error.code() {
            Some(MessageTooLarge | RecordListTooLarge) if batch.count > 1 => {
                queue.batch_records = batch.count / 2;
            }
            Some(code) if !invalid.is_empty() => {
                for record in invalid {
                    let message = record.batch_index_error_message.as_deref();
                    let error = ClientError::refused_with(subject(), code, message);
                    let index = queue.waiting[record.batch_index as usize];
                    self.outcomes[index] = Some(Err(Arc::new(error.into())));
                }
                queue.waiting.retain(|it| self.outcomes[*it].is_none());
            }
            Some(MessageTooLarge | RecordListTooLarge) => {
                queue.fail(1, error.into(), &mut self.outcomes);
            }
            // The log lacks this batch and earlier ones. The next attempt has a new epoch.
            Some(OutOfOrderSequenceNumber) => {
                return Some(ClientError::refused(subject(), LeaderNotAvailable));
            }
            _ if klamm_client::retry::is_temporary(&error) => {
                batch.is_repeated = true;
                queue.sent = Some(batch);
                return Some(error);
            }
            code => {
                if code == Some(InvalidProducerEpoch) {
                    identity.retire();
                }
                queue.fail(queue.waiting.len(), error.into(), &mut self.outcomes);
                return None;
            }
        }
        // An earlier attempt may have succeeded under other settings of the topic.
        if !batch.is_repeated {
            identity.settle(place, batch.producer, 0);
        }
        None
    }

    /// Fails all unfinished records.
    pub fn give_up(&mut self, error: Error) {
        for mut queue in self.open.drain(..) {
            queue.fail(queue.waiting.len(), error.clone(), &mut self.outcomes);
        }
    }

    /// In the order of the records.
    pub fn into_outcomes(self) -> Vec<Outcome> {
        let all = self.outcomes.into_iter();
        all.map(|it| it.expect("all records are finished"))
            .collect()
    }
}

impl Queue {
    fn succeed(
        &mut self,
        count: usize,
        row: &PartitionProduceResponse,
        records: &Records,
        outcomes: &mut [Option<Outcome>],
    ) {
        for (index, offset) in self.waiting.drain(..count).zip(row.base_offset..) {
            outcomes[index] = Some(Ok(Written {
                partition: self.partition,
                offset,
                timestamp: match row.log_append_time_ms {
                    ..0 => records.all[index].timestamp,
                    appended => appended,
                },
            }));
        }
    }

    fn fail(&mut self, count: usize, error: Error, outcomes: &mut [Option<Outcome>]) {
        let error = Arc::new(error);
        for index in self.waiting.drain(..count) {
            outcomes[index] = Some(Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use kafka_protocol::messages::produce_response::BatchIndexAndErrorMessage;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::super::identities::Pool;
    use super::super::records::Record;
    use super::*;
    use klamm_base::metadata::PartitionRegistration;
    use klamm_protocol::record::batches::Batch as Parsed;
    use klamm_protocol::record::records::records;

    /// A partition that identifies records by their timestamps. It rejects multiples of 7, and batches
    /// above 300 bytes.
    #[derive(Default)]
    struct Leader {
        log: Vec<i64>,
        /// Offsets by epoch and sequence number.
        seen: HashMap<(i16, i32), i64>,
        expected: (i16, i32),
    }

    impl Leader {
        fn append(&mut self, bytes: &[u8]) -> PartitionProduceResponse {
            let batch = Parsed::parse(bytes).unwrap().unwrap();
            let all = records(&batch.header, batch.body()).map(|it| it.unwrap().timestamp);
            let all: Vec<_> = all.collect();
            let mut row = PartitionProduceResponse::default();
            for (at, _) in (0..).zip(&all).filter(|(_, it)| *it % 7 == 0) {
                let error = BatchIndexAndErrorMessage::default().with_batch_index(at);
                row.record_errors.push(error);
            }
            if bytes.len() > 300 {
                return row.with_record_errors(Vec::new()).with_error_code(10);
            } else if !row.record_errors.is_empty() {
                return row.with_error_code(87);
            }
            let (epoch, sequence) = (batch.header.producer_epoch, batch.header.base_sequence);
            let offset = self.seen.entry((epoch, sequence)).or_insert_with(|| {
                let is_new_epoch = epoch > self.expected.0 && sequence == 0;
                assert!(is_new_epoch || (epoch, sequence) == self.expected);
                self.expected = (epoch, sequence + all.len() as i32);
                self.log.extend(&all);
                (self.log.len() - all.len()) as i64
            });
            row.with_base_offset(*offset)
        }
    }

    fn topic() -> TopicImage {
        let one = || [1].into_iter().collect();
        let directories = [uuid::Uuid::nil()].into_iter().collect();
        let partition = PartitionRegistration::new(one(), directories, one());
        TopicImage {
            id: Default::default(),
            name: "t".into(),
            partitions: [partition.clone(), partition].map(Arc::new).into(),
        }
    }

    proptest! {
        #![proptest_config(Config {
            cases: 200,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..Config::default()
        })]

        #[test]
        fn valid_records_are_written_once_and_in_order(
            sizes in prop::collection::vec((0..2, prop_oneof![8 => 0..90usize, 1 => 310..700usize]), 1..40),
            faults in prop::collection::vec(0..3, 0..30),
        ) {
            let all = (1..).zip(&sizes).map(|(timestamp, (partition, size))| Record {
                partition: Some(*partition),
                timestamp,
                key: None,
                value: Some(0..*size),
                headers: 0..0,
            });
            let records = Records { bytes: vec![0; 700], headers: Vec::new(), all: all.collect() };
            let (topic, pool) = (topic(), Pool::default());
            let (mut lease, mut faults) = (pool.adopt(1), faults.into_iter());
            let limits = Limits { batch_bytes: 500, request_bytes: 600 };
            let mut queues = Queues::new(&records, &topic, (Partitioner::Murmur2, 0), limits);
            let mut leaders = [Leader::default(), Leader::default()];
            while let batches @ [_, ..] = &queues.round(&mut lease.identity)[..] {
                for (partition, bytes) in batches {
                    // 1 loses the request, 2 the response.
                    let fault = faults.next().unwrap_or(0);
                    let row = (fault != 1).then(|| leaders[*partition as usize].append(bytes));
                    let lost = ClientError::refused("t", ErrorCode::RequestTimedOut);
                    let response = row.as_ref().filter(|_| fault == 0).ok_or(lost);
                    queues.answered(*partition, response, &mut lease.identity);
                }
            }
            let mut expected = [Vec::new(), Vec::new()];
            for ((id, (partition, size)), outcome) in (1..).zip(sizes).zip(queues.into_outcomes()) {
                prop_assert_eq!(outcome.is_ok(), id % 7 != 0 && size < 300);
                if let Ok(written) = outcome {
                    let log = &mut expected[partition as usize];
                    prop_assert_eq!(written.offset, log.len() as i64);
                    log.push(id);
                }
            }
            prop_assert_eq!(leaders.map(|it| it.log), expected);
        }
    }
}
