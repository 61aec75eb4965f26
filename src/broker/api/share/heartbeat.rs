//! ShareGroupHeartbeat v1: membership and assignments of share groups.

use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::admit;
use super::limits::check_subscription;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;
use klamm_base::metadata::access::AclOperation::{Describe, Read};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_coordinator::group::client::Client;
use klamm_coordinator::group::request::GroupRequest;
use klamm_coordinator::group::share::heartbeat::{ShareBeat, ShareHeartbeat, check};

/// The interval after new partitions have got their state. The next heartbeat assigns them.
const SOON_MS: i32 = 10;

pub fn handle(
    cx: &Context,
    request: ShareGroupHeartbeatRequest,
) -> Reply<ShareGroupHeartbeatResponse> {
    let refused = |error: ApiError| {
        ShareGroupHeartbeatResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(error.text())
    };
    if let Err(error) = validate(cx, &request) {
        return Reply::Now(refused(error));
    }
    let (broker, group) = (cx.broker().clone(), request.group_id.clone());
    let metadata = broker.metadata.image().clone();
    let width = (broker.shares.worker_locations.lock()).width(&group, broker.clock.mono());
    let heartbeat = ShareHeartbeat {
        request,
        width,
        client: Client::new(cx.client_id(), cx.session.peer.ip()),
        config: broker.effective.share_group(&metadata, &group),
        metadata,
    };
    let answer = broker
        .groups
        .submit::<ShareBeat>(&group, GroupRequest::ShareHeartbeat(heartbeat.into()));
    Reply::later(async move {
        let (mut response, change) = answer.await.unwrap_or_else(|error| (refused(error), None));
        // After a failure, the next heartbeat tries again.
        if let Some(change) = change
            && broker.complete_state_change(change).await.is_ok()
        {
            response.heartbeat_interval_ms = SOON_MS;
        }
        response
    })
}

fn validate(cx: &Context, request: &ShareGroupHeartbeatRequest) -> Result<(), ApiError> {
    admit(cx.session, Read, &request.group_id)?;
    let topics = request
        .subscribed_topic_names
        .as_deref()
        .unwrap_or_default();
    check_subscription(&cx.broker().metadata.image(), topics.len())?;
    for topic in topics {
        cx.session.check(Describe, Topic, topic)?;
    }
    check(request)
}
