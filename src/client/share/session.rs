//! The share session of a member with one leader: fetches records and acknowledges them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_acknowledge_response::ShareAcknowledgeTopicResponse;
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, sleep_until};

use crate::consumer::DECOMPRESSED_LIMIT;
use klamm_base::ErrorCode;
use klamm_base::ids::{TopicId, TopicPartition};
use klamm_base::time::millis;
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::record::owned::{Record, decode};
use klamm_protocol::share::{GAP, RECORD_LIMIT, RELEASE, RENEW, ShareTopic};

const MAX_BYTES: i32 = 16 << 20;
/// The shortest lock that a broker can be configured with.
const LOCK_MIN: Duration = Duration::from_secs(1);
/// The first version of ShareAcknowledge that has `is_renew_ack`.
const RENEWAL_SINCE: i16 = 2;

pub(super) type PartitionId = (TopicId, i32);

/// The records of one partition that the member has acquired.
pub struct Jobs {
    pub partition: TopicPartition,
    pub records: Vec<Record>,
    topic_id: TopicId,
    /// Sorted. Includes offsets without a record.
    acquired: Vec<AcquiredRecords>,
}

pub(super) struct Session {
    connection: Arc<Connection>,
    group: StrBytes,
    member: StrBytes,
    /// Of the next request. `None` if the last one has failed or was cancelled.
    epoch: Option<i32>,
    partitions: BTreeSet<PartitionId>,
    throttled_until: Instant,
    lock_duration: Duration,
}

impl Session {
    pub fn new(connection: Arc<Connection>, group: &StrBytes, member: &StrBytes) -> Self {
        Self {
            connection,
            group: group.clone(),
            member: member.clone(),
            epoch: Some(0),
            partitions: BTreeSet::new(),
            throttled_until: Instant::now(),
            lock_duration: Duration::MAX,
        }
    }

    pub fn is_usable(&self) -> bool {
        self.epoch.is_some() && self.connection.is_usable()
    }

    pub fn is_throttled(&self) -> bool {
        Instant::now() < self.throttled_until
    }

    /// Returns the records, and the error of a partition that has one.
    pub async fn fetch(
        &mut self,
        partitions: &BTreeSet<PartitionId>,
        names: &BTreeMap<TopicId, Arc<str>>,
        max_records: i32,
        max_wait: Duration,
    ) -> Result<(Vec<Jobs>, Option<ClientError>), ClientError> {
        let added = partitions.difference(&self.partitions);
        let added = added.map(|&(topic, number)| {
            (
                topic,
                FetchPartition::default().with_partition_index(number),
            )
        });
        let forgotten = self.partitions.difference(partitions).copied();
        let epoch = self.epoch.take().expect("the session is usable");
        let request = ShareFetchRequest::default()
            .with_group_id(Some(self.group.clone().into()))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(epoch)
            .with_max_wait_ms(max_wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_max_bytes(MAX_BYTES)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(RECORD_LIMIT)
            .with_topics(FetchTopic::group(added))
            .with_forgotten_topics_data(ForgottenTopic::group(forgotten));
        let version = self.connection.version_of::<ShareFetchRequest>()?;
        let response = (self.connection.send_waiting(&request, version, max_wait)).await?;
        self.answered(
            epoch,
            response.throttle_time_ms,
            response.error_code,
            &response.error_message,
        )?;
        self.partitions.clone_from(partitions);
        self.lock_duration = millis(response.acquisition_lock_timeout_ms).max(LOCK_MIN);
        let (mut jobs, mut error) = (Vec::new(), None);
        for (topic_id, part) in ShareFetchableTopicResponse::each(&response.responses) {
            let Some(name) = names.get(&topic_id) else {
                continue;
            };
            let partition = TopicPartition::new(name.clone(), part.partition_index);
            if let Some(code) = part.error_code.err() {
                let (subject, message) = (
                    format!("partition {partition}"),
                    part.error_message.as_deref(),
                );
                error = Some(ClientError::refused_with(subject, code, message));
            } else if !part.acquired_records.is_empty() {
                jobs.push(Jobs::read(topic_id, partition, part)?);
            }
        }
        Ok((jobs, error))
    }

    /// How long the leader locks records.
    pub fn lock_duration(&self) -> Duration {
        self.lock_duration
    }

    /// `batches` has an element for each of `jobs`.
    pub async fn acknowledge(
        &mut self,
        jobs: &[Jobs],
        batches: Vec<Vec<AcknowledgementBatch>>,
        is_renew_ack: bool,
    ) -> Result<(), ClientError> {
        let topics = jobs.iter().zip(batches).map(|(it, batches)| {
            let partition = AcknowledgePartition::default()
                .with_partition_index(it.partition.partition)
                .with_acknowledgement_batches(batches);
            (it.topic_id, partition)
        });
        // A failed renewal has ended the session.
        let Some(epoch) = self.epoch.take() else {
            return self.check(ErrorCode::ShareSessionNotFound.code(), &None);
        };
        let version = self.connection.version_of::<ShareAcknowledgeRequest>()?;
        // An older broker rejects the renewal, but keeps the session.
        let is_renew_ack = is_renew_ack && version >= RENEWAL_SINCE;
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(self.group.clone().into()))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(epoch)
            .with_is_renew_ack(is_renew_ack)
            .with_topics(AcknowledgeTopic::group(topics));
        sleep_until(self.throttled_until).await;
        let response = self.connection.send_version(&request, version).await?;
        self.answered(
            epoch,
            response.throttle_time_ms,
            response.error_code,
            &response.error_message,
        )?;
        ShareAcknowledgeTopicResponse::each(&response.responses)
            .try_for_each(|(_, it)| self.check(it.error_code, &it.error_message))
    }

    fn answered(
        &mut self,
        epoch: i32,
        throttle_ms: i32,
        code: i16,
        message: &Option<StrBytes>,
    ) -> Result<(), ClientError> {
        self.throttled_until = Instant::now() + millis(throttle_ms);
        self.check(code, message)?;
        self.epoch = Some(epoch.checked_add(1).unwrap_or(1));
        Ok(())
    }

    fn check(&self, code: i16, message: &Option<StrBytes>) -> Result<(), ClientError> {
        let refused = |code| {
            ClientError::refused_with(format!("group {}", self.group), code, message.as_deref())
        };
        code.err().map_or(Ok(()), |code| Err(refused(code)))
    }
}

fn batch(first_offset: i64, last_offset: i64, kind: i8) -> AcknowledgementBatch {
    AcknowledgementBatch::default()
        .with_first_offset(first_offset)
        .with_last_offset(last_offset)
        .with_acknowledge_types(vec![kind])
}

impl Jobs {
    fn read(
        topic_id: TopicId,
        partition: TopicPartition,
        part: &PartitionData,
    ) -> Result<Self, ClientError> {
        let mut acquired = part.acquired_records.clone();
        acquired.sort_by_key(|it| it.first_offset);
        let damaged = |reason: String| ClientError::Records {
            partition: partition.clone(),
            reason,
        };
        let mut records = Vec::new();
        let bytes = part.records.clone().unwrap_or_default();
        for batch in decode(&bytes, DECOMPRESSED_LIMIT) {
            let batch = batch.map_err(|error| damaged(error.to_string()))?;
            for record in batch.records().filter(|_| !batch.header.is_control()) {
                let record = record.map_err(|error| damaged(error.to_string()))?;
                let at = acquired.partition_point(|it| it.last_offset < record.offset);
                if acquired
                    .get(at)
                    .is_some_and(|it| it.first_offset <= record.offset)
                {
                    records.push(record);
                }
            }
        }
        Ok(Self {
            partition,
            records,
            topic_id,
            acquired,
        })
    }

    pub(super) fn renewals(&self) -> Vec<AcknowledgementBatch> {
        let renewal = |range: &AcquiredRecords| batch(range.first_offset, range.last_offset, RENEW);
        self.acquired.iter().map(renewal).collect()
    }

    /// `kinds` has the type for each record. Offsets without a record are gaps.
    pub(super) fn acknowledgements(
        &self,
        kinds: &mut impl Iterator<Item = i8>,
    ) -> Vec<AcknowledgementBatch> {
        let mut batches: Vec<AcknowledgementBatch> = Vec::new();
        let mut add = |first_offset: i64, last_offset: i64, kind: i8| match batches.last_mut() {
            _ if first_offset > last_offset => {}
            Some(last)
                if last.last_offset + 1 == first_offset && last.acknowledge_types == [kind] =>
            {
                last.last_offset = last_offset
            }
            _ => batches.push(batch(first_offset, last_offset, kind)),
        };
        let mut offsets = self.records.iter().map(|it| it.offset).peekable();
        for range in &self.acquired {
            let mut next = range.first_offset;
            while let Some(offset) = offsets.next_if(|it| *it <= range.last_offset) {
                add(next, offset - 1, GAP);
                add(offset, offset, kinds.next().unwrap_or(RELEASE));
                next = offset + 1;
            }
            add(next, range.last_offset, GAP);
        }
        batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_protocol::share::ACCEPT;

    #[test]
    fn every_acquired_offset_is_acknowledged_once() {
        let range = |(first_offset, last_offset)| {
            AcquiredRecords::default()
                .with_first_offset(first_offset)
                .with_last_offset(last_offset)
                .with_delivery_count(1)
        };
        let jobs = Jobs {
            partition: TopicPartition::new("t", 0),
            records: [1, 2, 5, 9]
                .map(|offset| Record {
                    offset,
                    ..Record::default()
                })
                .into(),
            topic_id: TopicId::nil(),
            acquired: [(0, 6), (9, 9)].map(range).into(),
        };
        let batches = jobs.acknowledgements(&mut [ACCEPT; 3].into_iter());
        let rows = batches
            .iter()
            .map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0]));
        assert_eq!(
            Vec::from_iter(rows),
            [
                (0, 0, GAP),
                (1, 2, ACCEPT),
                (3, 4, GAP),
                (5, 5, ACCEPT),
                (6, 6, GAP),
                (9, 9, RELEASE)
            ]
        );
    }
}
