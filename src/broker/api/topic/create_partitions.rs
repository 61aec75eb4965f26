//! CreatePartitions v0–3: adds partitions to topics (KIP-195).
//!
//! - v2: flexible
//! - v3: THROTTLING_QUOTA_EXCEEDED (KIP-599)

use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

use crate::api::forward::mutate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::api::throttle::mutations;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Alter;
use klamm_base::metadata::access::AclResourceType::Topic;

pub fn handle(
    cx: &Context,
    mut request: CreatePartitionsRequest,
) -> Reply<CreatePartitionsResponse> {
    let topics = std::mem::take(&mut request.topics);
    let (topics, denied) = cx.session.split(Alter, Topic, topics, |topic| &topic.name);
    request.topics = topics;
    let denied = denied.into_iter().map(|topic| topic.name).collect();
    let denied = refused(denied, &ErrorCode::TopicAuthorizationFailed.into());
    mutations::create_partitions(cx, request, |request| {
        let names = request
            .topics
            .iter()
            .map(|topic| topic.name.clone())
            .collect();
        mutate(
            cx,
            request.timeout_ms,
            |controller| async move { controller.create_partitions(request).await },
            |decided| {
                let mut response = decided.unwrap_or_else(|error| refused(names, &error));
                response.results.extend(denied.results);
                response
            },
        )
    })
}

/// `CreatePartitionsRequest.getErrorResponse`.
fn refused(names: Vec<TopicName>, error: &ApiError) -> CreatePartitionsResponse {
    let results = names.into_iter().map(|name| {
        CreatePartitionsTopicResult::default()
            .with_name(name)
            .with_error_code(error.code.code())
            .with_error_message(error.text())
    });
    CreatePartitionsResponse::default().with_results(results.collect())
}
