//! FindCoordinator v0–6: the broker that coordinates a group or a transactional id.
//!
//! - v1: key type
//! - v3: flexible
//! - v4: several keys (KIP-699)
//! - v6: share coordinators (KIP-932)
//!
//! The first request for a coordinator creates its internal topic. The response waits for that.
//! A broker that has lost the other nodes avoids naming itself (decision 0010).

use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::isolated::ASK_ANOTHER_NODE;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::cluster_view::endpoints::Reachable;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use klamm_base::ids::NO_LEADER;
use klamm_base::metadata::access::AclOperation::{ClusterAction, Describe};
use klamm_base::metadata::access::AclResourceType::{Group, TransactionalId};
use klamm_coordinator::share_state::record::ShareKey;

const KEYS_SINCE: i16 = 4;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
const SHARE_SINCE: i16 = 6;

/// The topic with the state of the coordinators of this type.
fn topic_of(key_type: i8, version: i16) -> Option<&'static str> {
    match key_type {
        GROUP => Some(CONSUMER_OFFSETS),
        TRANSACTION => Some(TRANSACTION_STATE),
        SHARE if version >= SHARE_SINCE => Some(SHARE_GROUP_STATE),
        _ => None,
    }
}

pub fn handle(cx: &Context, request: FindCoordinatorRequest) -> Reply<FindCoordinatorResponse> {
    let version = cx.version();
    let keys = if version >= KEYS_SINCE {
        request.coordinator_keys
    } else {
        vec![request.key]
    };
    let key_type = request.key_type;
    let topic = topic_of(key_type, version);
    let is_missing = |topic: &&str| cx.broker().metadata.image().topic(topic).is_none();
    let is_allowed = |key: &StrBytes| match key_type {
        TRANSACTION => cx.session.may_quietly(Describe, TransactionalId, key),
        SHARE => cx.session.may_on_cluster(ClusterAction) && ShareKey::parse(key).is_some(),
        _ => cx.session.may_quietly(Describe, Group, key),
    };
    let missing = topic
        .filter(is_missing)
        .filter(|_| keys.iter().any(is_allowed));
    let Some(topic) = missing else {
        let (broker, response) = (cx.broker(), answer(cx.session, version, key_type, keys));
        let is_own = match version {
            KEYS_SINCE.. => response
                .coordinators
                .iter()
                .any(|it| it.node_id == broker.id),
            _ => response.node_id == broker.id,
        };
        let sent_away = &cx.session.sent_away;
        return match is_own && sent_away.hides_coordinator(broker, key_type == TRANSACTION) {
            true => Reply::Close(ASK_ANOTHER_NODE),
            false => Reply::Now(response),
        };
    };
    let session = cx.session.clone();
    Reply::alone(async move {
        session
            .broker
            .create_missing_topics(&session.broker.controller, vec![topic.into()])
            .await;
        answer(&session, version, key_type, keys)
    })
}

fn answer(
    session: &Session,
    version: i16,
    key_type: i8,
    keys: Vec<StrBytes>,
) -> FindCoordinatorResponse {
    let found = |key: &str| {
        let topic = topic_of(key_type, version).ok_or(ErrorCode::InvalidRequest)?;
        match key_type {
            TRANSACTION => session.check(Describe, TransactionalId, key)?,
            SHARE => {
                session.check_cluster(ClusterAction)?;
                ShareKey::parse(key).ok_or(ErrorCode::InvalidRequest)?;
            }
            _ => session.check(Describe, Group, key)?,
        }
        coordinator(session, topic, key).ok_or(ErrorCode::CoordinatorNotAvailable)
    };
    if version < KEYS_SINCE {
        let found = found(&keys[0]);
        let message = version >= 1;
        let response = FindCoordinatorResponse::default();
        return match found {
            Ok(broker) => response
                .with_node_id(BrokerId(broker.id))
                .with_host(broker.host)
                .with_port(broker.port),
            Err(code) => {
                let response = response
                    .with_error_code(code.code())
                    .with_node_id(BrokerId(NO_LEADER))
                    .with_port(-1);
                if message {
                    response.with_error_message(Some(text(code)))
                } else {
                    response
                }
            }
        };
    }
    let coordinators = keys.into_iter().map(|key| {
        let found = found(&key);
        let response = Coordinator::default().with_key(key);
        match found {
            Ok(broker) => response
                .with_node_id(BrokerId(broker.id))
                .with_host(broker.host)
                .with_port(broker.port),
            Err(code) => response
                .with_error_code(code.code())
                .with_node_id(BrokerId(NO_LEADER))
                .with_port(-1),
        }
    });
    FindCoordinatorResponse::default().with_coordinators(coordinators.collect())
}

fn coordinator(session: &Session, topic: &str, key: &str) -> Option<Reachable> {
    let broker = &session.broker;
    let image = broker.metadata.image();
    let number = match topic {
        TRANSACTION_STATE => broker.transactions.coordinator.partition_for(key),
        SHARE_GROUP_STATE => broker.shares.coordinator.partition_for(key),
        _ => broker.groups.partition_for(key),
    };
    let partition = image.topic(topic)?.partition(number)?;
    broker
        .endpoints
        .of(&image, partition.leader, &session.listener, session.local)
}

/// `Errors.message`.
fn text(code: ErrorCode) -> StrBytes {
    match code {
        ErrorCode::CoordinatorNotAvailable => {
            StrBytes::from_static_str("The coordinator is not available.")
        }
        ErrorCode::GroupAuthorizationFailed => {
            StrBytes::from_static_str("Group authorization failed.")
        }
        ErrorCode::TransactionalIdAuthorizationFailed => {
            StrBytes::from_static_str("Transactional Id authorization failed.")
        }
        _ => StrBytes::from_string(code.to_string()),
    }
}
