//! AlterShareGroupOffsets v0: sets the start offsets of a share group without members. The group
//! forgets what it has done with later records.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use uuid::Uuid;

use super::{admit, code_of};
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::events::{Event, Kind};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_coordinator::group::share::state_change::OffsetChange;

pub fn handle(
    cx: &Context,
    request: AlterShareGroupOffsetsRequest,
) -> Reply<AlterShareGroupOffsetsResponse> {
    let (session, response) = (
        cx.session.clone(),
        AlterShareGroupOffsetsResponse::default(),
    );
    Reply::alone(async move {
        match alter(&session, request).await {
            Ok(topics) => response.with_responses(topics),
            Err(error) => response
                .with_error_code(error.code.code())
                .with_error_message(error.text()),
        }
    })
}

async fn alter(
    session: &Session,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlterShareGroupOffsetsResponseTopic>, ApiError> {
    admit(session, Read, &request.group_id)?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let image = session.broker.metadata.image().clone();
    let (mut offsets, mut results) = (BTreeMap::new(), Vec::new());
    let unknown = ErrorCode::UnknownTopicOrPartition;
    for asked in request.topics {
        let topic = session
            .check(Read, Topic, &asked.topic_name)
            .and(image.topic(&asked.topic_name).ok_or(unknown));
        let partitions = asked.partitions.iter().map(|it| {
            let result = topic.and_then(|topic| {
                topic.partition(it.partition_index).ok_or(unknown)?;
                if it.start_offset < 0 {
                    return Err(ErrorCode::InvalidRequest);
                }
                // A late request of a restore must not undo the work of the group.
                let is_in_use =
                    image.is_restored(topic.id) && image.mirror_role(&topic.name).is_none();
                if session.node().is_some() && is_in_use {
                    return Err(ErrorCode::PolicyViolation);
                }
                Ok(offsets.insert((topic.id, it.partition_index), it.start_offset))
            });
            AlterShareGroupOffsetsResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(code_of(&result))
        });
        results.push(
            AlterShareGroupOffsetsResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_topic_id(topic.map_or(Uuid::nil(), |it| it.id))
                .with_topic_name(asked.topic_name),
        );
    }
    if !offsets.is_empty() {
        let event = event_of(&image, &offsets).group(&request.group_id);
        session
            .broker
            .change_share_offsets(&request.group_id, OffsetChange::Set(offsets))
            .await?;
        session.broker.events().record(event.by(session.actor()));
    }
    Ok(results)
}

fn event_of(image: &MetadataImage, offsets: &BTreeMap<(Uuid, i32), i64>) -> Event {
    let message = match offsets.values().next() {
        Some(offset) if offsets.len() == 1 => format!("The start offset was reset to {offset}."),
        _ => "The start offsets were reset.".to_owned(),
    };
    let mut event = Event::new(Kind::OffsetsReset, message);
    for (id, partition) in offsets.keys() {
        if let Some(topic) = image.live_topic(*id) {
            event.topics.add(&topic.name, Some(*partition));
        }
    }
    event
}
