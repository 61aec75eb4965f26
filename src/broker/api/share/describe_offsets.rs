//! DescribeShareGroupOffsets v0–1: the start offsets of share groups.
//!
//! - v1: the lag, which is the number of records that are not complete (KIP-1226)

use std::collections::HashSet;

use futures_util::{StreamExt, stream};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as WantedTopic;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupOffsets,
    DescribeShareGroupOffsetsResponsePartition as PartitionOffset,
    DescribeShareGroupOffsetsResponseTopic as TopicOffsets,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListOffsetsRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::{code_of, find};
use crate::Broker;
use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::delivery::state::AT_ONCE;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_coordinator::group::record::owned;
use klamm_coordinator::group::record::share::TopicsWithState;
use klamm_coordinator::group::share::topics::BegunTopic;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_coordinator::share_state::shard::NO_START;
use klamm_protocol::peer::Purpose;
use klamm_protocol::share::{QueueDetails, RestoredFrom};
use klamm_protocol::share_state::{PartitionState, SUMMARIZE};

pub fn handle(
    cx: &Context,
    request: DescribeShareGroupOffsetsRequest,
) -> Reply<DescribeShareGroupOffsetsResponse> {
    let session = cx.session.clone();
    Reply::later(async move {
        let mut response = DescribeShareGroupOffsetsResponse::default();
        for wanted in deduplicate(request.groups, |it| it.group_id.clone()) {
            let group = match describe(&session, &wanted.group_id, wanted.topics).await {
                Ok(topics) => GroupOffsets::default().with_topics(topics),
                Err(error) => GroupOffsets::default()
                    .with_error_code(error.code.code())
                    .with_error_message(error.text()),
            };
            response.groups.push(group.with_group_id(wanted.group_id));
        }
        response
    })
}

async fn describe(
    session: &Session,
    group: &StrBytes,
    wanted: Option<Vec<WantedTopic>>,
) -> Result<Vec<TopicOffsets>, ApiError> {
    let state = match find(session, Describe, group).await {
        Err(error) if error.code == ErrorCode::GroupIdNotFound => TopicsWithState::default(),
        found => found?.topics,
    };
    let image = session.broker.metadata.image().clone();
    let known = state.begun_topics(&image);
    let wanted = wanted.unwrap_or_else(|| {
        let visible = known
            .iter()
            .filter(|(name, _)| session.may_quietly(Describe, Topic, name));
        visible
            .map(|(name, begun)| {
                WantedTopic::default()
                    .with_topic_name(owned(name).into())
                    .with_partitions(begun.topic.iter().map(|(number, _)| number).collect())
            })
            .collect()
    });
    let (mut topics, mut seen) = (Vec::new(), HashSet::new());
    for WantedTopic {
        topic_name,
        mut partitions,
        ..
    } in wanted
    {
        let allowed = session.check(Describe, Topic, &topic_name);
        let begun = known.get(topic_name.as_str()).filter(|_| allowed.is_ok());
        // A partition of the group costs two requests to other brokers, so it is described once.
        partitions.retain(|number| begun.is_none_or(|it| seen.insert((it.topic.id, *number))));
        let partitions = stream::iter(partitions).map(|partition_index: i32| async move {
            let unread = || PartitionOffset::default().with_start_offset(NO_START);
            let result = match begun.filter(|it| it.topic.partition(partition_index).is_some()) {
                Some(begun) => offset(&session.broker, group, begun, partition_index).await,
                None => allowed.map(|()| unread()),
            };
            let code = code_of(&result);
            result
                .unwrap_or_else(|_| unread())
                .with_partition_index(partition_index)
                .with_error_code(code)
        });
        let partitions = partitions.buffered(AT_ONCE).collect().await;
        topics.push(
            TopicOffsets::default()
                .with_topic_name(topic_name)
                .with_topic_id(begun.map_or(Uuid::nil(), |it| it.topic.id))
                .with_partitions(partitions),
        );
    }
    Ok(topics)
}

async fn offset(
    broker: &Broker,
    group: &StrBytes,
    begun: &BegunTopic<'_>,
    partition: i32,
) -> Result<PartitionOffset, ErrorCode> {
    // The group will begin at offset 0 of an added partition.
    let mut state = PartitionState::default();
    if begun.has_state(partition) {
        let key = ShareKey::new(group, (begun.topic.id, partition));
        state = (broker.ask_share_coordinator::<SUMMARIZE>(&key, state)).await?;
    }
    let end = high_watermark(broker, TopicPartition::new(&*begun.topic.name, partition))
        .await
        .filter(|_| state.start_offset >= 0);
    let (position, completed) = state.position();
    let due = state.queue_summary.as_ref().map_or(0, |it| it.due);
    let lag = end.map_or(-1, |end| {
        (end - position)
            .saturating_sub(completed.into())
            .max(0)
            .saturating_add(due)
    });
    let mut offset = PartitionOffset::default()
        .with_start_offset(state.start_offset)
        .with_leader_epoch(state.leader_epoch)
        .with_lag(lag);
    let restore = broker.metadata.image().restore_of(begun.topic.id).cloned();
    let restored_from = restore.and_then(|it| {
        let (topic_id, end) = (it.source_id, *it.ends.get(partition as usize)?);
        Some(Box::new(RestoredFrom { topic_id, end }))
    });
    let details = QueueDetails {
        restored_from,
        queue: state.queue_summary,
        unaccepted: state.unaccepted,
    };
    details.put_into(&mut offset);
    Ok(offset)
}

/// `None` if the leader does not answer.
async fn high_watermark(broker: &Broker, name: TopicPartition) -> Option<Offset> {
    const LATEST: i64 = -1;
    let leader = broker.leader_of(&name)?;
    if leader == broker.id {
        return broker
            .replicas
            .partition(&name.topic, name.partition)?
            .with_log(|log| log.high_watermark());
    }
    let partition = ListOffsetsPartition::default()
        .with_partition_index(name.partition)
        .with_timestamp(LATEST);
    let topic = ListOffsetsTopic::default()
        .with_name(owned(&name.topic).into())
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    let connection = broker
        .peers
        .connection(leader, Purpose::ShareState)
        .await
        .ok()?;
    let found = connection
        .send(&request)
        .await
        .ok()?
        .topics
        .pop()?
        .partitions
        .pop()?;
    (found.error_code == 0).then_some(found.offset)
}
