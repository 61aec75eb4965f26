//! AddOffsetsToTxn v0–4: adds the offsets of a group to a transaction, that is, the group's
//! partition of `__consumer_offsets`.
//!
//! - v2: PRODUCER_FENCED
//! - v3: flexible
//! - v4: TRANSACTION_ABORTABLE (KIP-890)

use std::collections::BTreeSet;

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::fenced_since;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::AclOperation::{Read, Write};
use klamm_base::metadata::access::AclResourceType::{Group, TransactionalId};
use klamm_coordinator::shard::Producer;
use klamm_coordinator::transaction::request::AddPartitions;

pub fn handle(cx: &Context, request: AddOffsetsToTxnRequest) -> Reply<AddOffsetsToTxnResponse> {
    let version = cx.version();
    let respond = move |added: Result<(), ErrorCode>| {
        let code = added.map_or_else(|code| fenced_since(2, version, code).code(), |()| 0);
        AddOffsetsToTxnResponse::default().with_error_code(code)
    };
    let session = cx.session;
    let allowed = session
        .check(Write, TransactionalId, &request.transactional_id)
        .and_then(|()| session.check(Read, Group, &request.group_id));
    if let Err(code) = allowed {
        return Reply::Now(respond(Err(code)));
    }
    if request.transactional_id.is_empty() {
        return Reply::Now(respond(Err(ErrorCode::InvalidRequest)));
    }
    let broker = cx.broker();
    let partition = TopicPartition::new(
        CONSUMER_OFFSETS,
        broker.groups.partition_for(&request.group_id),
    );
    let added = broker
        .transactions
        .coordinator
        .add_partitions(AddPartitions {
            id: request.transactional_id.0,
            producer: Producer {
                id: request.producer_id.0,
                epoch: request.producer_epoch,
            },
            partitions: BTreeSet::from([partition]),
            transaction_version: 0,
        });
    let broker = broker.clone();
    Reply::later(async move { respond(broker.unless_isolated(added).await) })
}
