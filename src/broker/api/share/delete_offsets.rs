//! DeleteShareGroupOffsets v0: a share group without members forgets what it has done with topics.

use std::collections::BTreeSet;

use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use super::{code_of, find};
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::events::{Event, Kind};
use klamm_base::metadata::access::AclOperation::{Delete, Read};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_coordinator::group::share::state_change::OffsetChange;

pub fn handle(
    cx: &Context,
    request: DeleteShareGroupOffsetsRequest,
) -> Reply<DeleteShareGroupOffsetsResponse> {
    let (session, response) = (
        cx.session.clone(),
        DeleteShareGroupOffsetsResponse::default(),
    );
    Reply::alone(async move {
        match delete(&session, request).await {
            Ok(topics) => response.with_responses(topics),
            Err(error) => response
                .with_error_code(error.code.code())
                .with_error_message(error.text()),
        }
    })
}

async fn delete(
    session: &Session,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, ApiError> {
    let state = find(session, Delete, &request.group_id).await?.topics;
    let image = session.broker.metadata.image().clone();
    let begun = state.begun_topics(&image);
    let known: BTreeSet<_> = (begun.values().map(|it| it.topic.id))
        .chain(state.initializing_topics.iter().map(|it| it.topic_id))
        .chain(state.deleting_topics.iter().map(|it| it.topic_id))
        .collect();
    let (mut ids, mut results) = (BTreeSet::new(), Vec::new());
    let mut event = Event::new(Kind::OffsetsDeleted, "The start offsets were deleted.");
    for topic in request.topics {
        let id = image
            .topics()
            .id_of(&topic.topic_name)
            .filter(|id| known.contains(id));
        let id = session
            .check(Read, Topic, &topic.topic_name)
            .and(id.ok_or(ErrorCode::UnknownTopicOrPartition));
        if id.is_ok_and(|id| ids.insert(id)) {
            event.topics.add(&topic.topic_name, None);
        }
        results.push(
            DeleteShareGroupOffsetsResponseTopic::default()
                .with_topic_name(topic.topic_name)
                .with_topic_id(id.unwrap_or_default())
                .with_error_code(code_of(&id)),
        );
    }
    session
        .broker
        .change_share_offsets(&request.group_id, OffsetChange::Delete(Some(ids)))
        .await?;
    if !event.topics.is_empty() {
        let event = event.group(&request.group_id).by(session.actor());
        session.broker.events().record(event);
    }
    Ok(results)
}
