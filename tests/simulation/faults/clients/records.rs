//! Clients of single partitions: an idempotent producer, a consumer, and one that deletes records.

use futures_util::future::try_join_all;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};

use super::client::{Batch, Client, EARLIEST, Fetched, Isolation, LATEST};
use crate::faults::history::{Fetch, Key, RecordId, Register, WEEK};
use crate::faults::plan::{Partition, Topic};
use crate::faults::wire::{Attempt, Failure, check, connect};
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_client::cluster::topic_name;
use klamm_network::connection::ClientError;
use klamm_protocol::record::builder::Producer;

/// A key is deleted this many batches after it was first written, so that a node can miss only the
/// tombstone.
const LIFE_OF_A_KEY: u64 = 6;
/// A node writes the first block of an offset index when it has 1,020 entries.
const BATCHES_OF_LONG_SEGMENT: usize = 1_050;
const REQUESTS_IN_FLIGHT: usize = 50;
/// This many records do not fit into one packet.
const LARGE_BATCH: usize = 25;
/// The largest is more than a socket takes at once, and more than its part of a node's memory.
const PADDINGS: [usize; 4] = [20 << 10, 100 << 10, 200 << 10, 600 << 10];

pub struct IdempotentProducer {
    partition: Partition,
    producer: Option<Producer>,
    /// Sent again until it is acknowledged.
    pending: Option<Batch>,
    batches: u64,
    pub has_large_batches: bool,
    pub has_large_requests: bool,
}

impl IdempotentProducer {
    pub fn new(partition: Partition) -> Self {
        Self {
            partition,
            producer: None,
            pending: None,
            batches: 0,
            has_large_batches: false,
            has_large_requests: false,
        }
    }

    pub async fn round(&mut self, client: &mut Client) -> Attempt<()> {
        self.write(client).await.map(drop)
    }

    /// Returns the first record of the acknowledged batch.
    pub async fn write(&mut self, client: &mut Client) -> Attempt<RecordId> {
        use ErrorCode::{InvalidProducerEpoch, InvalidProducerIdMapping, OutOfOrderSequenceNumber};
        let mut producer = match self.producer {
            Some(producer) => producer,
            None => {
                let (id, epoch) = client.init_producer(None).await?;
                *self.producer.insert(Producer {
                    id,
                    epoch,
                    base_sequence: 0,
                })
            }
        };
        // A retry would hide a truncation, because it puts the same records at the same offsets.
        let gives_up =
            self.partition.0 == Topic::Plain && self.pending.is_none() && client.random.chance(3);
        let batch = self.pending.take().unwrap_or_else(|| {
            let count = if self.has_large_batches && client.random.chance(4) {
                LARGE_BATCH
            } else {
                1 + client.random.below(3) as usize
            };
            let keys = self.next_keys(count);
            let mut batch = client.batch(self.partition, producer, None, &keys);
            if self.has_large_requests && client.random.chance(4) {
                batch.padding = client.random.pick(&PADDINGS);
            }
            batch
        });
        let (first, produced) = (batch.ids.start, client.produce(&batch, 11, None).await);
        if let Err(Failure::Refused(_, code)) = &produced
            && matches!(
                code,
                OutOfOrderSequenceNumber | InvalidProducerEpoch | InvalidProducerIdMapping
            )
            && producer.base_sequence == 0
        {
            client
                .recorder
                .history()
                .rejected_producers
                .push(self.partition);
        }
        match &produced {
            Ok(_) => {
                producer.base_sequence += batch.ids.len() as i32;
                self.producer = Some(producer);
            }
            Err(Failure::Refused(_, code)) if !code.is_retriable() => self.producer = None,
            Err(_) if gives_up => self.producer = None,
            Err(_) => self.pending = Some(batch),
        }
        produced.map(|_| first)
    }

    fn next_keys(&mut self, count: usize) -> Vec<Option<Key>> {
        if self.partition.0 != Topic::Compacted {
            return vec![None; count];
        }
        self.batches += 1;
        let old = self.batches.checked_sub(LIFE_OF_A_KEY);
        let end = old.map(|old| match old % 3 {
            0 => Key::Set(old),
            _ => Key::Deleted(old),
        });
        let keys = [Key::Set(self.batches)].into_iter().chain(end);
        keys.map(Some).collect()
    }
}

/// Writes one record with `acks=1`, and does not retry it.
pub async fn write_quickly(client: &mut Client) -> Attempt<()> {
    let batch = client.batch(Partition(Topic::Quick, 0), Producer::NONE, None, &[None]);
    client.produce(&batch, 11, None).await.map(drop)
}

/// Writes one record to the compacted topic, in a batch of its own.
pub async fn write_key(client: &mut Client, key: Key) -> Attempt<()> {
    let batch = client.batch(
        Partition(Topic::Compacted, 0),
        Producer::NONE,
        None,
        &[Some(key)],
    );
    let produced = client.produce(&batch, 11, None).await;
    client.refreshing(produced).await.map(drop)
}

pub async fn consume(
    client: &mut Client,
    partition: Partition,
    position: &mut Offset,
) -> Attempt<()> {
    let (asked, before) = (client.recorder.now(), *position);
    let fetching = client.fetch(partition, Isolation::Committed, position, 8 << 10);
    let (fetched, result) = match fetching.await {
        Ok(fetched) => (fetched, Ok(())),
        Err(failure @ Failure::Refused(_, ErrorCode::OffsetOutOfRange)) => {
            let listing = client.list_offset(partition, Isolation::Committed, EARLIEST);
            *position = listing.await?;
            // A reset can skip records, too.
            let nothing = Fetched {
                records: Vec::new(),
                high_watermark: *position,
            };
            (nothing, Err(failure))
        }
        Err(failure) => return Err(failure),
    };
    let (now, mut history) = (client.recorder.now(), client.recorder.history());
    for &(offset, id) in &fetched.records {
        history.consumed.entry(id).or_insert((offset, now));
    }
    let has_skipped_trash = result.is_err() && history.has_mistake_in(asked, now);
    if *position > before && !has_skipped_trash {
        history.fetches.push(Fetch {
            partition,
            asked,
            offsets: before..*position,
            high_watermark: fetched.high_watermark,
            records: fetched.records,
        });
    }
    result
}

/// Appends many small batches with `acks=1`, so the history has no acknowledgements of them.
pub async fn lengthen(client: &mut Client, partition: Partition) -> Attempt<()> {
    let (leader, _) = client.wire.view.leader(partition)?;
    let failure = |error: ClientError| Failure::Other(error.to_string());
    let connection = connect(leader).await.map_err(failure)?;
    for _ in 0..BATCHES_OF_LONG_SEGMENT / REQUESTS_IN_FLIGHT {
        let batch = || client.batch(partition, Producer::NONE, None, &[None]);
        let requests = [(); REQUESTS_IN_FLIGHT].map(|()| batch().request(1));
        let sending = requests.iter().map(|it| connection.send_version(it, 11));
        for response in try_join_all(sending).await.map_err(failure)? {
            check(
                "Produce",
                response.responses[0].partition_responses[0].error_code,
            )?;
        }
    }
    Ok(())
}

/// Deletes the records below `limit`, but not the last ones. `epoch` is that of the leader at the last deletion.
pub async fn delete_records(
    client: &mut Client,
    epoch: &mut LeaderEpoch,
    limit: Offset,
) -> Attempt<()> {
    let partition = Partition(Topic::Trimmed, 0);
    let (asked, (_, current)) = (client.recorder.now(), client.wire.view.leader(partition)?);
    let listing = client.list_offset(partition, Isolation::Uncommitted, EARLIEST);
    let start = listing.await?;
    // A replaced leader cannot know about later deletions.
    if current >= *epoch {
        client.record_lookup(Register::LogStartOffset, asked, start);
    }
    let listing = client.list_offset(partition, Isolation::Uncommitted, LATEST);
    let offset = limit.min(listing.await? - 5);
    if offset <= start {
        return Ok(());
    }
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(partition.0.name()))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(10_000);
    *epoch = client.wire.view.leader(partition)?.1.max(*epoch);
    let update = client.begin_update(Register::LogStartOffset, offset, None);
    let response = client.wire.ask_leader(partition, 2, &request).await?;
    check("DeleteRecords", response.topics[0].partitions[0].error_code)?;
    client.end_update(update);
    Ok(())
}

/// Succeeds if the log no longer begins with a record that was acknowledged more than a week ago.
pub async fn check_expired(client: &mut Client, partition: Partition) -> Attempt<()> {
    let mut start = client
        .list_offset(partition, Isolation::Uncommitted, EARLIEST)
        .await?;
    let fetched = client
        .fetch(partition, Isolation::Uncommitted, &mut start, 1)
        .await?;
    let Some(&(offset, id)) = fetched.records.first() else {
        return Err(Failure::Other(format!("{partition} returns no record")));
    };
    let history = client.recorder.history();
    let is_old = |time| history.is_older(time, WEEK);
    // A later upload may have put it into one object with new records.
    let upload = history
        .uploads
        .iter()
        .rfind(|it| it.partition == partition && is_old(it.answered));
    let may_share_object = upload.is_some_and(|it| offset >= it.end);
    // A replica that missed it may have put it into one segment with new records.
    let must_be_gone =
        |acknowledged| is_old(acknowledged) && !history.has_failure_near(acknowledged);
    if history.writes[id].span.until.is_some_and(must_be_gone) && !may_share_object {
        return Err(Failure::Other(format!(
            "{partition} still has record {id} at {offset}"
        )));
    }
    Ok(())
}
