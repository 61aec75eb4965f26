//! What all clients have in common: the history, and writing and reading of records.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    FetchRequest, InitProducerIdRequest, ListOffsetsRequest, OffsetFetchRequest, ProduceRequest,
};

use crate::faults::history::{
    CountedTime, History, Job, Key, Lookup, RecordId, Register, Span, Time, Update, Write,
};
use crate::faults::plan::{Partition, Topic};
use crate::faults::timeouts::Timeout;
use crate::faults::wire::{Attempt, Coordinator, Failure, View, Wire, check, text};
use klamm_base::ids::{BrokerId, Offset, ProducerEpoch, ProducerId};
use klamm_base::random::Random;
use klamm_base::time::Clock;
use klamm_client::aborted::AbortedTransactions;
use klamm_client::cluster::topic_name;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::owned::{DecodedBatch, decode};

/// Groups commit their offsets for this partition.
pub const COMMITTED: Partition = Partition(Topic::Plain, 0);
/// The slow group stays at its first record.
pub const AWAITED: Partition = Partition(Topic::Plain, 1);
const PADDING_TAG: i32 = 77;
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
/// Longer than an outage, so that only producers and skipped days end transactions.
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;

/// The history, with the clock for its times.
pub struct Recorder {
    history: RefCell<History>,
    time_limit: Timeout,
}

impl Recorder {
    pub fn new(time_limit: &Timeout) -> Self {
        Self {
            history: RefCell::default(),
            time_limit: time_limit.clone(),
        }
    }

    pub fn now(&self) -> Time {
        klamm_simulator::elapsed()
    }

    pub fn counted_time(&self) -> CountedTime {
        self.time_limit.now()
    }

    pub fn history(&self) -> RefMut<'_, History> {
        self.history.borrow_mut()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

pub struct Batch {
    pub partition: Partition,
    pub ids: std::ops::Range<RecordId>,
    /// Its requests have this many further bytes, in a field that nodes ignore. So the logs stay short.
    pub padding: usize,
    bytes: Bytes,
}

impl Batch {
    pub fn request(&self, acks: i16) -> ProduceRequest {
        let Partition(topic, index) = self.partition;
        let partition = PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(self.bytes.clone()));
        let topic = TopicProduceData::default()
            .with_name(topic_name(topic.name()))
            .with_partition_data(vec![partition]);
        let padding = (self.padding > 0).then(|| (PADDING_TAG, vec![0; self.padding].into()));
        ProduceRequest::default()
            .with_unknown_tagged_fields(padding.into_iter().collect())
            .with_acks(acks)
            .with_timeout_ms(10_000)
            .with_topic_data(vec![topic])
    }
}

pub struct Fetched {
    pub records: Vec<(Offset, RecordId)>,
    pub high_watermark: Offset,
}

pub struct Client {
    pub wire: Wire,
    pub recorder: Rc<Recorder>,
    pub random: Random,
    /// Set for a consumer that reads from followers.
    pub near: Option<Near>,
    /// Of fetches. Without a wait, the first one for uploaded records is empty.
    pub max_wait_ms: i32,
    pub writes_jobs: bool,
}

pub struct Near {
    pub rack: u64,
    /// The follower that the leader has named. It is used until a fetch fails.
    pub replica: Option<BrokerId>,
}

impl Client {
    pub fn new(view: &Rc<View>, recorder: &Rc<Recorder>, seed: u64) -> Self {
        Self {
            wire: Wire::new(view),
            recorder: recorder.clone(),
            random: Random(seed),
            near: None,
            max_wait_ms: 0,
            writes_jobs: false,
        }
    }

    /// Passes a result on. After a failure, the next attempt has newer metadata.
    pub async fn refreshing<T>(&mut self, attempt: Attempt<T>) -> Attempt<T> {
        if attempt.is_err() {
            self.wire.refresh().await;
        }
        attempt
    }

    /// With a transactional id, this ends its open transaction.
    pub async fn init_producer(
        &mut self,
        transactional_id: Option<&'static str>,
    ) -> Attempt<(ProducerId, ProducerEpoch)> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(transactional_id.map(|id| text(id).into()))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
        let node = match transactional_id {
            Some(id) => self.wire.find(Coordinator::Transaction(id)).await?,
            None => self.wire.view.any(),
        };
        let response = self.wire.send(node, 4, &request).await?;
        check("InitProducerId", response.error_code)?;
        Ok((response.producer_id.0, response.producer_epoch))
    }

    /// Adds a record for each of `keys` to the history. Records without a key get a unique one.
    pub fn batch(
        &self,
        partition: Partition,
        producer: Producer,
        transaction: Option<usize>,
        keys: &[Option<Key>],
    ) -> Batch {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.producer = producer;
        builder.transactional = transaction.is_some();
        let (span, timestamp) = (Span::begun(self.recorder.now()), Clock::system().wall_ms());
        let writes = &mut self.recorder.history().writes;
        let ids = writes.len()..writes.len() + keys.len();
        for (id, &key) in ids.clone().zip(keys) {
            writes.push(Write {
                partition,
                key,
                transaction,
                span,
                offset: None,
            });
            let (key, time) = match self.writes_jobs.then(|| Job::of(id)) {
                Some(Job::Key(key)) => (Some(Key::Set(key)), None),
                Some(Job::DelayMs(delay)) => (key, Some((timestamp + delay).to_string())),
                None => (key, None),
            };
            let id = id.to_string();
            let name = key.map_or(id.clone(), |key| format!("key {}", key.number()));
            let value = (!matches!(key, Some(Key::Deleted(_)))).then_some(&[b'v'; 40][..]);
            let header = [(&b"id"[..], Some(id.as_bytes()))];
            let time = time
                .iter()
                .map(|it| (&b"klamm.deliver.at"[..], Some(it.as_bytes())));
            builder.push(
                timestamp,
                Some(name.as_bytes()),
                value,
                header.into_iter().chain(time),
            );
        }
        Batch {
            partition,
            ids,
            padding: 0,
            bytes: builder.build(),
        }
    }

    /// Returns the offset after the batch.
    pub async fn produce(
        &mut self,
        batch: &Batch,
        version: i16,
        transactional_id: Option<&str>,
    ) -> Attempt<Offset> {
        let transactional_id = transactional_id.map(|id| text(id).into());
        let acks = if batch.partition.0 == Topic::Quick {
            1
        } else {
            -1
        };
        let request = batch.request(acks).with_transactional_id(transactional_id);
        let asking = self.wire.ask_leader(batch.partition, version, &request);
        let response = asking.await?;
        let result = &response.responses[0].partition_responses[0];
        check("Produce", result.error_code)?;
        let writes = &mut self.recorder.history().writes[batch.ids.clone()];
        for (write, offset) in writes.iter_mut().zip(result.base_offset..) {
            write.offset = Some(offset);
            write.span.until = Some(self.recorder.now());
        }
        Ok(result.base_offset + batch.ids.len() as i64)
    }

    /// Returns the records from `position` on, and moves it.
    pub async fn fetch(
        &mut self,
        partition: Partition,
        isolation: Isolation,
        position: &mut Offset,
        max_bytes: i32,
    ) -> Attempt<Fetched> {
        let wanted = FetchPartition::default()
            .with_partition(partition.1)
            .with_fetch_offset(*position)
            .with_partition_max_bytes(max_bytes);
        let topic = FetchTopic::default()
            .with_topic(topic_name(partition.0.name()))
            .with_partitions(vec![wanted]);
        let rack = self.near.as_ref().map(|near| text(&near.rack.to_string()));
        let request = FetchRequest::default()
            .with_isolation_level(isolation as i8)
            .with_max_wait_ms(self.max_wait_ms)
            .with_min_bytes(1)
            .with_rack_id(rack.unwrap_or_default())
            .with_topics(vec![topic]);
        let follower = self.near.as_mut().and_then(|near| near.replica.take());
        let node = match follower {
            Some(id) => self.wire.view.broker(id)?,
            None => self.wire.view.leader(partition)?.0,
        };
        let mut response = self.wire.send(node, 12, &request).await?;
        check("Fetch", response.error_code)?;
        let result = response.responses[0].partitions.remove(0);
        check("Fetch", result.error_code)?;
        if let Some(near) = &mut self.near {
            let named = Some(result.preferred_read_replica.0).filter(|id| *id >= 0);
            near.replica = named.or(follower);
        }
        let aborted = result.aborted_transactions.into_iter().flatten();
        let mut aborted =
            AbortedTransactions::new(aborted.map(|it| (it.first_offset, it.producer_id.0)));
        let mut records = Vec::new();
        let fetched = batches(&result.records.unwrap_or_default());
        for batch in fetched.unwrap_or_else(|why| panic!("a consumer got damaged records: {why}")) {
            if !aborted.skips(&batch) {
                records.extend(records_of(&batch).filter(|(offset, _)| offset >= position));
            }
            *position = batch.header.next_offset().max(*position);
        }
        if follower.is_some() {
            self.recorder.history().read_from_followers += records.len();
        }
        Ok(Fetched {
            records,
            high_watermark: result.high_watermark,
        })
    }

    pub async fn list_offset(
        &mut self,
        partition: Partition,
        isolation: Isolation,
        timestamp: i64,
    ) -> Attempt<Offset> {
        let wanted = ListOffsetsPartition::default()
            .with_partition_index(partition.1)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(partition.0.name()))
            .with_partitions(vec![wanted]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level(isolation as i8)
            .with_topics(vec![topic]);
        let response = self.wire.ask_leader(partition, 9, &request).await?;
        let result = &response.topics[0].partitions[0];
        check("ListOffsets", result.error_code)?;
        Ok(result.offset)
    }

    /// Adds the committed offset of a group to the history.
    pub async fn look_up_offset(
        &mut self,
        group: &'static str,
        register: Register,
    ) -> Attempt<Offset> {
        let asked = self.recorder.now();
        let offset = self.committed_offset(group).await?;
        self.record_lookup(register, asked, offset);
        Ok(offset)
    }

    pub async fn committed_offset(&mut self, group: &'static str) -> Attempt<Offset> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(input_of(group).0.name()))
            .with_partition_indexes(vec![input_of(group).1]);
        let request = OffsetFetchRequest::default()
            .with_group_id(text(group).into())
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        let asked = self.recorder.now();
        let coordinator = Coordinator::Group(group);
        let response = self.wire.ask_coordinator(coordinator, 7, &request).await?;
        check("OffsetFetch", response.error_code)?;
        let result = &response.topics[0].partitions[0];
        check("OffsetFetch", result.error_code)?;
        let now = self.recorder.now();
        if result.committed_offset < 0 && self.recorder.history().has_mistake_in(asked, now) {
            return Err(Failure::Other("the topic may be deleted".into()));
        }
        Ok(result.committed_offset)
    }

    pub fn record_lookup(&self, register: Register, asked: Time, value: i64) {
        self.recorder.history().lookups.push(Lookup {
            register,
            asked,
            value,
        });
    }

    /// Adds an update to the history before it is sent. Returns its position.
    pub fn begin_update(
        &self,
        register: Register,
        value: i64,
        transaction: Option<usize>,
    ) -> usize {
        let updates = &mut self.recorder.history().updates;
        updates.push(Update {
            register,
            value,
            span: Span::begun(self.recorder.now()),
            transaction,
        });
        updates.len() - 1
    }

    pub fn end_update(&self, update: usize) {
        self.recorder.history().updates[update].span.until = Some(self.recorder.now());
    }
}

/// Fails for damaged batches, as a consumer does.
pub fn batches(bytes: &Bytes) -> Attempt<Vec<DecodedBatch>> {
    let batches: Result<_, _> = decode(bytes, 64 << 20).collect();
    batches.map_err(|error| Failure::Other(error.to_string()))
}

pub fn records_of(batch: &DecodedBatch) -> impl Iterator<Item = (Offset, RecordId)> {
    batch.records().map(|record| {
        let record = record.expect("the checksum is right");
        let header = record.headers[0].1.as_deref().expect("an id");
        let id = String::from_utf8_lossy(header).parse().expect("a number");
        (record.offset, id)
    })
}

/// The partition in which a group commits.
pub fn input_of(group: &str) -> Partition {
    if group == super::application::DELETER {
        Partition(Topic::Trimmed, 0)
    } else if group == super::groups::SLOW_GROUP {
        AWAITED
    } else {
        COMMITTED
    }
}
