//! CreateTopics v2–7: creates topics, or only validates the request.
//!
//! - v4: defaults for partitions and replication factor (KIP-464)
//! - v5: flexible; partitions and configurations in the response (KIP-525)
//! - v6: THROTTLING_QUOTA_EXCEEDED (KIP-599)
//! - v7: topic ids in the response

use std::time::Duration;

use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use tokio::time::timeout;

use crate::Broker;
use crate::api::forward::mutate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::api::throttle::mutations;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::audit::topic::CREATION_TAG;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::{Create, DescribeConfigs};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::time::millis;

/// The listed nodes have all answered the first one, so they register within moments.
const LISTED_NODES_TIMEOUT: Duration = Duration::from_secs(10);

pub fn handle(cx: &Context, mut request: CreateTopicsRequest) -> Reply<CreateTopicsResponse> {
    for topic in &mut request.topics {
        topic.unknown_tagged_fields.remove(&CREATION_TAG);
    }
    let mut denied = Vec::new();
    if !cx.session.may_on_cluster(Create) {
        let topics = std::mem::take(&mut request.topics);
        (request.topics, denied) = cx.session.split(Create, Topic, topics, |topic| &topic.name);
    }
    let denied = denied.into_iter().map(|topic| topic.name).collect();
    let error = ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed.");
    let denied = refused(denied, &error);
    let (session, broker) = (cx.session.clone(), cx.broker().clone());
    mutations::create_topics(cx, request, |request| {
        let names = request
            .topics
            .iter()
            .map(|topic| topic.name.clone())
            .collect();
        mutate(
            cx,
            request.timeout_ms,
            |controller| async move {
                await_listed_nodes(&broker, &request).await;
                controller.create_topics(request).await
            },
            move |decided| {
                let mut response = decided.unwrap_or_else(|error| refused(names, &error));
                for topic in response
                    .topics
                    .iter_mut()
                    .filter(|topic| topic.error_code == 0)
                {
                    if !session.may_quietly(DescribeConfigs, Topic, &topic.name) {
                        hide_config(topic);
                    }
                }
                response.topics.extend(denied.topics);
                response
            },
        )
    })
}

/// Applications often start together with a new cluster, and do not retry INVALID_REPLICATION_FACTOR.
/// So a request that needs more nodes waits for those that are about to register.
async fn await_listed_nodes(broker: &Broker, request: &CreateTopicsRequest) {
    let default = broker.config().log.default_replication_factor;
    let factors = request
        .topics
        .iter()
        .map(|topic| match topic.replication_factor {
            -1 if topic.assignments.is_empty() => default,
            factor => factor.into(),
        });
    let needed = factors.max().unwrap_or(0).max(0) as usize;
    let is_ready = |image: &MetadataImage| {
        let brokers = image.brokers().values().filter(|b| b.holds_partitions());
        image.unregistered_nodes() == 0 || brokers.count() >= needed
    };
    // The other half is for the controller, whose error names the cause.
    let limit = millis(request.timeout_ms / 2).min(LISTED_NODES_TIMEOUT);
    let _ = timeout(limit, broker.metadata.wait_until(is_ready)).await;
}

/// Removes what the client would see only with DescribeConfigs.
fn hide_config(topic: &mut CreatableTopicResult) {
    topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
    (topic.num_partitions, topic.replication_factor) = (-1, -1);
    topic.configs = Some(Vec::new());
}

/// `CreateTopicsRequest.getErrorResponse`.
fn refused(names: Vec<TopicName>, error: &ApiError) -> CreateTopicsResponse {
    let topics = names.into_iter().map(|name| {
        CreatableTopicResult::default()
            .with_name(name)
            .with_error_code(error.code.code())
            .with_error_message(error.text())
    });
    CreateTopicsResponse::default().with_topics(topics.collect())
}
