//! ConsumerGroupHeartbeat v0–1: membership and assignments of groups with `group.protocol=consumer`
//! (KIP-848).
//!
//! - v1: members choose their ids (KIP-1082); regular expressions

use std::sync::Arc;

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use uuid::Uuid;

use crate::api::feature::require_feature;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::metadata::GROUP_VERSION;
use klamm_base::metadata::access::AclOperation::{Describe, Read};
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_coordinator::group::client::Client;
use klamm_coordinator::group::consumer::heartbeat::{Heartbeat, check, refused};
use klamm_coordinator::group::consumer::subscriptions::Visible;

pub fn handle(
    cx: &Context,
    request: ConsumerGroupHeartbeatRequest,
) -> Reply<ConsumerGroupHeartbeatResponse> {
    let image = Arc::clone(&cx.broker().metadata.image());
    if let Err(error) = require_feature(&image, GROUP_VERSION) {
        return Reply::Now(refused(error));
    }
    let mut topics = request.subscribed_topic_names.iter().flatten();
    let allowed = cx
        .session
        .check(Read, Group, &request.group_id)
        .and_then(|()| topics.try_for_each(|name| cx.session.check(Describe, Topic, name)));
    if let Err(code) = allowed {
        return Reply::Now(ConsumerGroupHeartbeatResponse::default().with_error_code(code.code()));
    }
    if let Err(refusal) = check(&request, cx.version()) {
        return Reply::Now(refused(refusal));
    }
    let config = cx
        .broker()
        .effective
        .consumer_group(&image, &request.group_id);
    Reply::Later(cx.broker().groups.consumer_heartbeat(Heartbeat {
        request,
        client: Client::new(cx.client_id(), cx.session.peer.ip()),
        member_uuid: Uuid::new_v4(),
        metadata: image,
        visible: visible(cx.session),
        config,
        classic: None,
    }))
}

/// A regular expression matches only topics that the client may see.
fn visible(session: &Arc<Session>) -> Visible {
    let session = session.clone();
    Visible(Arc::new(move |topic| {
        session.may_quietly(Describe, Topic, topic)
    }))
}
