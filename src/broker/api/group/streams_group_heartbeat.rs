//! StreamsGroupHeartbeat v0–1: membership and tasks of Kafka Streams with `group.protocol=streams`
//! (KIP-1071). Missing internal topics are created with the rights and quotas of the client.
//!
//! - v1: members report their progress, and can get warm-up tasks (Kafka Streams 4.4)

use std::sync::Arc;

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use crate::api::audit::{CREATED_AUTOMATICALLY, UNRECORDED};
use crate::api::change_results::Row;
use crate::api::feature::require_feature;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::api::topic::create_topics;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::audit::Resource;
use klamm_base::metadata::STREAMS_VERSION;
use klamm_base::metadata::access::AclOperation::{Create, Describe, Read};
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_coordinator::group::client::Client;
use klamm_coordinator::group::request::GroupRequest;
use klamm_coordinator::group::streams::check::check;
use klamm_coordinator::group::streams::heartbeat::{StreamsBeat, StreamsHeartbeat};
use klamm_coordinator::group::streams::topology::topics;
use klamm_coordinator::shards::Later;
use klamm_protocol::header::RequestHeader;
use klamm_protocol::streams::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicInfo,
};
use klamm_protocol::{ApiMessage, ApiRequest};

const CREATION_TIMEOUT_MS: i32 = 5000;

pub fn handle(
    cx: &Context,
    request: StreamsGroupHeartbeatRequest,
) -> Reply<StreamsGroupHeartbeatResponse> {
    let refused = |error: ApiError| StreamsGroupHeartbeatResponse {
        error_code: error.code.code(),
        error_message: error.text(),
        ..Default::default()
    };
    let answer = match submit(cx, request) {
        Ok(answer) => answer,
        Err(error) => return Reply::Now(refused(error)),
    };
    let (session, header) = (cx.session.clone(), cx.header.clone());
    Reply::later(async move {
        let (mut response, missing) = match answer.await {
            Ok(beat) => beat,
            Err(error) => return refused(error),
        };
        if !missing.is_empty()
            && let Some(problem) = create(&session, header, missing).await
            && let Some(status) = response.status.iter_mut().flatten().next()
        {
            status.status_detail = format!("{}; {problem:.1000}", status.status_detail).into();
        }
        response
    })
}

fn submit(
    cx: &Context,
    request: StreamsGroupHeartbeatRequest,
) -> Result<Later<Result<StreamsBeat, ApiError>>, ApiError> {
    let (broker, group) = (cx.broker(), request.group_id.clone());
    let metadata = broker.metadata.image().clone();
    require_feature(&metadata, STREAMS_VERSION)?;
    cx.session.check(Read, Group, &group)?;
    check(&request, cx.version())?;
    for topic in request.topology.iter().flat_map(topics) {
        cx.session.check(Describe, Topic, topic)?;
    }
    let heartbeat = StreamsHeartbeat {
        request,
        version: cx.version(),
        client: Client::new(cx.client_id(), cx.session.peer.ip()),
        config: broker.effective.streams_group(&metadata, &group),
        metadata,
    };
    Ok(broker
        .groups
        .submit(&group, GroupRequest::StreamsHeartbeat(heartbeat.into())))
}

/// Returns why a topic could not be created.
async fn create(
    session: &Arc<Session>,
    mut header: RequestHeader,
    topics: Vec<TopicInfo>,
) -> Option<String> {
    let topics = topics.into_iter().map(|topic| {
        let configs = topic.topic_configs.into_iter().map(|it| {
            CreatableTopicConfig::default()
                .with_name(it.key)
                .with_value(Some(it.value))
        });
        CreatableTopic::default()
            .with_name(topic.name.into())
            .with_num_partitions(topic.partitions)
            .with_replication_factor(match topic.replication_factor {
                0 => -1,
                factor => factor,
            })
            .with_configs(configs.collect())
    });
    let request = CreateTopicsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(CREATION_TIMEOUT_MS);
    (header.api.key, header.api.version) =
        (CreateTopicsRequest::KEY, CreateTopicsRequest::VERSIONS.max);
    let may_create =
        |name: &&str| session.may_on_cluster(Create) || session.may_quietly(Create, Topic, name);
    let permitted = request
        .topics
        .iter()
        .map(|it| it.name.as_str())
        .filter(may_create);
    let resources = || permitted.map(|name| Resource::new("topic", name)).collect();
    let Ok(mut change) = session.begin_change(CREATED_AUTOMATICALLY, resources).await else {
        return Some(UNRECORDED.into());
    };
    let response = match create_topics::handle(
        &Context {
            session,
            header: &header,
        },
        request,
    ) {
        Reply::Now(response) => response,
        Reply::Later(response) | Reply::Detached(response) | Reply::Alone(response) => {
            response.await
        }
        Reply::Postponed(_) | Reply::Silent | Reply::Close(_) => return None,
    };
    change.set_results(
        response
            .topics
            .iter()
            .map(|it| Row::of(it.name.as_str(), it.error_code)),
    );
    change.finish();
    response.topics.iter().find_map(|topic| {
        let code = ErrorCode::try_from_code(topic.error_code)
            .filter(|it| *it != ErrorCode::TopicAlreadyExists)?;
        let message = topic.error_message.as_deref().unwrap_or_default();
        Some(format!("cannot create {}: {code}. {message}", topic.name.0))
    })
}
