//! Repairs the state of a share partition after its log or the share coordinator has lost records
//! (decision 0021).

use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};

use tokio::time::{Instant, timeout};
use tracing::warn;

use super::partition::SharePartition;
use super::rewind::{end_of, rewind};
use crate::Broker;
use crate::bucket::SEARCH_TIMEOUT;
use crate::epoch_search::EpochSearch;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TopicPartition};
use klamm_base::time::millis;
use klamm_coordinator::group::record::owned;
use klamm_coordinator::group::request::GroupRequest;
use klamm_coordinator::group::share::group::ShareGroup;
use klamm_coordinator::share_state::shard::NO_START;
use klamm_protocol::peer::Purpose;
use klamm_protocol::share_state::{INITIALIZE, PartitionState, READ};

/// Reads the state. If it is lost, the group begins again at the first record, because any may be unprocessed.
pub async fn read_or_begin_again(
    broker: &Broker,
    partition: &SharePartition,
    asked: &PartitionState,
) -> Result<PartitionState, ErrorCode> {
    let key = &partition.key;
    let read = || broker.ask_share_coordinator::<READ>(key, asked.clone());
    match read().await {
        Err(ErrorCode::InvalidRequest) => {}
        result => return result,
    }
    let limit = millis(broker.config().share.write_timeout_ms);
    if timeout(limit, group_expects_state(broker, partition)).await != Ok(Some(true)) {
        return Err(ErrorCode::InvalidRequest);
    }
    let readable = partition
        .log
        .readable()
        .ok_or(ErrorCode::NotLeaderOrFollower)?;
    let first = PartitionState {
        // The lowest epoch replaces no state that the group has created meanwhile.
        state_epoch: 0,
        start_offset: readable.start,
        log_epoch: Some(partition.led_since),
        ..PartitionState::default()
    };
    broker
        .ask_share_coordinator::<INITIALIZE>(key, first)
        .await?;
    warn!(
        group = %key.group, partition = %partition.log.name(), offset = readable.start,
        "the share coordinator has lost the progress of this group; all records from this offset on are delivered again"
    );
    read().await
}

/// Whether the group has initialized the partition. `None` if its coordinator does not tell.
async fn group_expects_state(broker: &Broker, partition: &SharePartition) -> Option<bool> {
    let key = &partition.key;
    let shard = TopicPartition::new(CONSUMER_OFFSETS, broker.groups.partition_for(&key.group));
    let coordinator = broker.leader_of(&shard)?;
    if coordinator == broker.id {
        let request = GroupRequest::ShareGroup(key.group.clone());
        let group: ShareGroup = broker.groups.submit(&key.group, request).await.ok()?;
        let mut topics = group.topics.initialized_topics.iter();
        return Some(
            topics.any(|it| it.topic_id == key.topic_id && it.partitions.contains(&key.partition)),
        );
    }
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(owned(&partition.log.name().topic).into())
        .with_partitions(vec![key.partition]);
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(key.group.clone().into())
        .with_topics(Some(vec![topic]));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    // The answer needs the connections for the state. On one of those, two nodes could wait for each other.
    let connection = broker
        .peers
        .connection(coordinator, Purpose::Repair)
        .await
        .ok()?;
    let mut topic = connection
        .send(&request)
        .await
        .ok()?
        .groups
        .pop()?
        .topics
        .pop()?;
    let found = topic.partitions.pop().filter(|it| it.error_code == 0)?;
    // A topic that the group does not read has no id here, and an added partition has the offset 0.
    Some(topic.topic_id == key.topic_id && found.start_offset == NO_START)
}

/// Removes the state of the records that the log has lost. Returns the offset of the first one.
pub async fn forget_lost_records(
    broker: &Broker,
    partition: &SharePartition,
    stored: &mut PartitionState,
) -> Result<Option<Offset>, ErrorCode> {
    let local = partition
        .log
        .with_log(|log| (log.epochs().to_vec(), log.log_end_offset()));
    let (local, log_end) = local.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let first_local = local.first().map_or(NO_LEADER_EPOCH, |it| it.epoch);
    let uploaded = later_epoch_in_bucket(broker, partition, stored, first_local).await?;
    let local = local.iter().map(|it| (it.epoch, it.start_offset));
    let lost_from = rewind(stored, uploaded.into_iter().chain(local), log_end);
    if let Some(offset) = lost_from {
        warn!(
            group = %partition.key.group, partition = %partition.log.name(), offset,
            "the log has lost records that this share group had reached; the group continues at this offset"
        );
    }
    Ok(lost_from)
}

async fn later_epoch_in_bucket(
    broker: &Broker,
    partition: &SharePartition,
    stored: &PartitionState,
    first_local: LeaderEpoch,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let (Some(range), Some(epoch)) = (partition.log.only_uploaded(), stored.log_epoch) else {
        return Ok(None);
    };
    let offsets = range.offsets.start..range.offsets.end.min(end_of(stored));
    let later = [first_local, range.manifest.end_epoch];
    let Some(mut search) = EpochSearch::new(epoch, offsets, later) else {
        return Ok(None);
    };
    let deadline = || Instant::now() + SEARCH_TIMEOUT;
    broker.search_epoch(range, &mut search, deadline).await?;
    Ok(search.found)
}
