//! Balance: plans and cancels moves, drains and empties nodes, and reports the progress. Changes need the same right
//! as AlterPartitionReassignments.

use kafka_protocol::protocol::StrBytes;

use crate::Broker;
use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::leadership_transfers::settled;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::time::millis;
use klamm_base::{ApiError, ErrorCode};
use klamm_controller::balance::{Growth, describe, waiting_moves};
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse, MAX_MOVES, RequestedMove};

pub fn handle(cx: &Context, request: BalanceRequest) -> Reply<BalanceResponse> {
    let broker = cx.broker().clone();
    match admit(cx, &request) {
        Err(error) if error.code == ErrorCode::ClusterAuthorizationFailed => {
            // Commands need this name to guard the topic. Only a user who may describe the topic gets it.
            let is_seen = |name: &StrBytes| {
                cx.session
                    .may_quietly(AclOperation::Describe, AclResourceType::Topic, name)
            };
            Reply::Now(BalanceResponse {
                registry_topic: Some(registry_topic(&broker))
                    .filter(is_seen)
                    .unwrap_or_default(),
                ..refused(&error)
            })
        }
        Err(error) => Reply::Now(refused(&error)),
        Ok(Action::Describe) => {
            let mut response = state(&broker, &request.moves);
            if request.lists_waiting {
                response.waiting = waiting_moves(&broker.metadata.image());
            }
            if request.lists_growing {
                response.growing_topics = growing_topics(&broker);
            }
            Reply::Now(response)
        }
        Ok(action) => mutate(
            cx,
            FORWARD_TIMEOUT_MS,
            |controller| {
                let (broker, nodes) = (cx.broker().clone(), request.nodes.clone());
                async move {
                    let decided = controller.balance(request).await?;
                    if matches!(action, Action::Drain | Action::Resume) {
                        let is_waiting = |image: &MetadataImage| has_transfer(image, &nodes);
                        settled(&broker, millis(FORWARD_TIMEOUT_MS), is_waiting).await;
                    }
                    Ok(decided)
                }
            },
            move |decided| match decided {
                Ok(decided) => {
                    let state = state(&broker, &[]);
                    let decided_offset = broker.controller.decided_offset();
                    BalanceResponse {
                        metadata_offset: state.metadata_offset.max(decided_offset),
                        cancelled: decided.cancelled,
                        ..state
                    }
                }
                Err(error) => refused(&error),
            },
        ),
    }
}

/// Whether one of the nodes is about to give or get a lead.
fn has_transfer(image: &MetadataImage, nodes: &[BrokerId]) -> bool {
    let mut partitions = image.topics().iter_by_id().flat_map(|it| &it.partitions);
    partitions.any(|it| {
        let mut successors = it.successors().iter();
        successors.any(|id| nodes.contains(id) || nodes.contains(&it.leader))
    })
}

fn admit(cx: &Context, request: &BalanceRequest) -> Result<Action, ApiError> {
    // The ACLs and the moves are not known before the node has joined.
    if !cx.broker().membership.joined.is_set() {
        return Err(ErrorCode::NotController.into());
    }
    cx.check_api()?;
    ApiError::check_limit(request.moves.len(), MAX_MOVES, "moves")?;
    ApiError::check_limit(request.chosen_topics.len(), MAX_MOVES, "topics")?;
    let action =
        Action::from_code(request.action).filter(|it| !matches!(it, Action::Share | Action::Grow));
    let action = action.ok_or(ErrorCode::InvalidRequest)?;
    if action != Action::Describe {
        cx.session.check_cluster(AclOperation::Alter)?;
    }
    Ok(action)
}

fn state(broker: &Broker, only: &[RequestedMove]) -> BalanceResponse {
    let config = broker.config();
    BalanceResponse {
        rate: config.replication.reassignment_rate().unwrap_or(0),
        registry_topic: registry_topic(broker),
        ..describe(&broker.metadata.image(), only)
    }
}

fn growing_topics(broker: &Broker) -> Vec<TopicId> {
    let (image, config) = (broker.metadata.image(), broker.config());
    let growth = Growth::new(&image, &broker.effective.settings(), &config);
    let growing = image
        .topics()
        .iter_by_id()
        .filter(|it| growth.makes_safe(it));
    growing.map(|topic| topic.id).collect()
}

/// Empty without a registry.
fn registry_topic(broker: &Broker) -> StrBytes {
    let http = &broker.config().http;
    let name = http.has_registry.then(|| http.registry_topic.to_string());
    StrBytes::from_string(name.unwrap_or_default())
}

fn refused(error: &ApiError) -> BalanceResponse {
    BalanceResponse {
        error_code: error.code.code(),
        error_message: StrBytes::from_string(error.message.clone().unwrap_or_default()),
        ..BalanceResponse::default()
    }
}
