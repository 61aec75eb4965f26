//! DeleteTopics v1–6: deletes topics by name or id.
//!
//! - v4: flexible
//! - v5: error messages, THROTTLING_QUOTA_EXCEEDED (KIP-599)
//! - v6: topic ids (KIP-516); the names are in `topics`

use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::api::forward::mutate;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::api::throttle::mutations;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::{Delete, Describe};
use klamm_base::metadata::access::AclResourceType::Topic;

/// klamm's command line. It asks for `--force` itself before it deletes a topic with the cluster's state.
const CONFIRMING_CLIENT_ID: &str = "klamm-cli";

pub fn handle(cx: &Context, mut request: DeleteTopicsRequest) -> Reply<DeleteTopicsResponse> {
    let image = cx.broker().metadata.image();
    let denied = match cx.session.may_on_cluster(Delete) {
        true => Vec::new(),
        false => take_denied(cx.session, &image, &mut request),
    };
    if cx.client_id() == CONFIRMING_CLIENT_ID {
        return delete(cx, request, denied);
    }
    let topic = cx.broker().config().http.registry_topic.clone();
    if !names(&request, &image, &topic) {
        return delete_unprotected(cx, request, denied, None);
    }
    let Some(registry) = cx.broker().front.schemas.get() else {
        // The registry of another node has noted its ids.
        let has_ids = image.schema_ids().iter().next().is_some();
        return delete_unprotected(cx, request, denied, has_ids.then_some(&*topic));
    };
    let has_schemas = (registry.has_any)();
    let (session, header) = (cx.session.clone(), cx.header.clone());
    Reply::Postponed(Box::pin(async move {
        let with_schemas = (has_schemas.await != Some(false)).then_some(&*topic);
        let (session, header) = (&session, &header);
        delete_unprotected(&Context { session, header }, request, denied, with_schemas)
    }))
}

/// Whether the request has this topic, by its name or its id.
fn names(request: &DeleteTopicsRequest, image: &MetadataImage, topic: &str) -> bool {
    let id = image.topic(topic).map(|it| it.id);
    let is_named = |name: &TopicName| name.as_str() == topic;
    let is_meant =
        |it: &DeleteTopicState| it.name.as_ref().is_some_and(is_named) || Some(it.topic_id) == id;
    request.topic_names.iter().any(is_named) || request.topics.iter().any(is_meant)
}

fn delete_unprotected(
    cx: &Context,
    mut request: DeleteTopicsRequest,
    mut refused_now: Vec<DeletableTopicResult>,
    with_schemas: Option<&str>,
) -> Reply<DeleteTopicsResponse> {
    let image = cx.broker().metadata.image();
    refused_now.extend(take_protected(&image, &mut request, with_schemas));
    delete(cx, request, refused_now)
}

fn delete(
    cx: &Context,
    request: DeleteTopicsRequest,
    refused_now: Vec<DeletableTopicResult>,
) -> Reply<DeleteTopicsResponse> {
    let version = cx.version();
    mutations::delete_topics(cx, request, |request| {
        let by_name = request
            .topic_names
            .iter()
            .map(|name| DeleteTopicState::default().with_name(Some(name.clone())));
        let asked = request.topics.iter().cloned().chain(by_name).collect();
        mutate(
            cx,
            request.timeout_ms,
            move |controller| async move { controller.delete_topics(request, version).await },
            |decided| {
                let mut response = decided.unwrap_or_else(|error| refused(asked, &error));
                response.responses.extend(refused_now);
                response
            },
        )
    })
}

/// Removes the topics that the client may not delete from the request. Returns their errors, which
/// reveal neither the existence nor the name of a topic that the client may not see.
fn take_denied(
    session: &Session,
    image: &MetadataImage,
    request: &mut DeleteTopicsRequest,
) -> Vec<DeletableTopicResult> {
    let mut denied = Vec::new();
    let mut deny = |name: Option<TopicName>, id: TopicId| {
        let result = DeletableTopicResult::default()
            .with_name(name)
            .with_topic_id(id);
        denied.push(result.with_error_code(ErrorCode::TopicAuthorizationFailed.code()));
    };
    // The controller reports unknown topics.
    let is_denied = |name: &str| {
        let is_unknown = image.topic(name).is_none() && session.may_quietly(Describe, Topic, name);
        !is_unknown && !session.may(Delete, Topic, name)
    };
    request.topic_names.retain(|name| {
        let is_denied = is_denied(name);
        if is_denied {
            deny(Some(name.clone()), TopicId::nil());
        }
        !is_denied
    });
    request.topics.retain(|topic| {
        let by_id = image.live_topic(topic.topic_id);
        let is_denied = match (&topic.name, by_id) {
            (Some(name), _) => is_denied(name),
            (None, Some(found)) => is_denied(&found.name),
            (None, None) => false,
        };
        if is_denied {
            let visible = by_id.filter(|found| session.may_quietly(Describe, Topic, &found.name));
            let name = visible.map(|found| StrBytes::from_string(found.name.to_string()).into());
            deny(topic.name.clone().or(name), topic.topic_id);
        }
        !is_denied
    });
    denied
}

/// Removes the topics of coordinators, and the one `with_schemas`, from the request. Returns their errors.
fn take_protected(
    image: &MetadataImage,
    request: &mut DeleteTopicsRequest,
    with_schemas: Option<&str>,
) -> Vec<DeletableTopicResult> {
    let refuse = |name: &str, result: DeletableTopicResult| {
        let error = klamm_controller::check_coordinator_topic_deletion(name, with_schemas).err()?;
        let result = result
            .with_error_code(error.code.code())
            .with_error_message(error.text());
        image.topic(name).map(|_| result)
    };
    let mut refused = Vec::new();
    request.topic_names.retain(|name| {
        let result = DeletableTopicResult::default().with_name(Some(name.clone()));
        let result = refuse(name, result);
        let is_kept = result.is_none();
        refused.extend(result);
        is_kept
    });
    request.topics.retain(|topic| {
        let by_id = image.live_topic(topic.topic_id);
        let name = topic
            .name
            .clone()
            .or_else(|| by_id.map(|found| StrBytes::from_string(found.name.to_string()).into()));
        let result = DeletableTopicResult::default()
            .with_name(name.clone())
            .with_topic_id(topic.topic_id);
        let result = name.and_then(|name| refuse(&name, result));
        let is_kept = result.is_none();
        refused.extend(result);
        is_kept
    });
    refused
}

/// `DeleteTopicsRequest.getErrorResponse`, which has no message.
fn refused(asked: Vec<DeleteTopicState>, error: &ApiError) -> DeleteTopicsResponse {
    let topics = asked.into_iter().map(|topic| {
        DeletableTopicResult::default()
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
            .with_error_code(error.code.code())
            .with_error_message(None)
    });
    DeleteTopicsResponse::default().with_responses(topics.collect())
}
