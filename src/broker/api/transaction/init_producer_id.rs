//! InitProducerId v0–5: assigns a producer id to an idempotent producer (KIP-98), or initializes a
//! transactional one.
//!
//! - v2: flexible
//! - v3: existing id and epoch (KIP-360)
//! - v4: PRODUCER_FENCED
//! - v5: KIP-890
//!
//! Without a transactional id, a producer always gets a new id with epoch 0. Two-phase commit
//! (`keepPreparedTxn`, KIP-939) needs version 6, which Kafka 4.4 does not support either.

use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::fenced_since;
use crate::api::isolated::ASK_ANOTHER_NODE;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::crash_point::crash_point;
use klamm_base::ids::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID};
use klamm_base::metadata::access::AclOperation::{IdempotentWrite, Write};
use klamm_base::metadata::access::AclResourceType::{Topic, TransactionalId};
use klamm_coordinator::shard::Producer;
use klamm_coordinator::transaction::request::InitProducerId;

pub fn handle(cx: &Context, request: InitProducerIdRequest) -> Reply<InitProducerIdResponse> {
    let version = cx.version();
    let allowed = match &request.transactional_id {
        Some(id) => cx.session.check(Write, TransactionalId, id),
        // Everyone who may write to a topic may do so idempotently (KIP-679).
        None if cx.session.may_somewhere(Write, Topic) => Ok(()),
        // This denial is the real cause, and a right on the cluster would not help.
        None if !cx.session.may_on_cluster(IdempotentWrite)
            && cx.session.denying_rule(Write, Topic, "*").is_some() =>
        {
            cx.session
                .check(Write, Topic, "*")
                .map_err(|_| ErrorCode::ClusterAuthorizationFailed)
        }
        None => cx.session.check_cluster(IdempotentWrite),
    };
    if let Err(code) = allowed {
        return Reply::Now(respond(Err(code)));
    }
    let has_id = request.producer_id.0 != NO_PRODUCER_ID;
    let has_epoch = request.producer_epoch != NO_PRODUCER_EPOCH;
    // A producer id without an epoch, or the reverse, is invalid
    // (`KafkaApis.handleInitProducerIdRequest`).
    if has_id != has_epoch {
        return Reply::Now(respond(Err(ErrorCode::InvalidRequest)));
    }
    let expected = has_id.then_some(Producer {
        id: request.producer_id.0,
        epoch: request.producer_epoch,
    });
    if cx.session.sent_away.must_leave(cx.broker()) {
        // New producer ids come from the controller.
        return Reply::Close(ASK_ANOTHER_NODE);
    }
    let broker = cx.broker().clone();
    let Some(id) = request.transactional_id else {
        return Reply::later(async move {
            respond(
                broker
                    .next_producer_id()
                    .await
                    .map(|id| Producer { id, epoch: 0 }),
            )
        });
    };
    let (id, timeout_ms) = (id.0, request.transaction_timeout_ms);
    if id.is_empty() {
        return Reply::Now(respond(Err(ErrorCode::InvalidRequest)));
    }
    if !broker.transactions.coordinator.is_valid_timeout(timeout_ms) {
        return Reply::Now(respond(Err(ErrorCode::InvalidTransactionTimeout)));
    }
    let image = broker.metadata.image();
    let has_mirrors = image.links().mirrors().next().is_some();
    let lowest_id = if has_mirrors {
        image.shared_producer_ids()
    } else {
        0
    };
    let ask = move |fresh| {
        broker.init_transactional(InitProducerId {
            id: id.clone(),
            timeout_ms,
            expected,
            fresh,
            lowest_id,
        })
    };
    let held = cx.broker().with_producer_id(ask);
    Reply::later(async move {
        let held = held.await.inspect(|_| crash_point("transaction-id-taken"));
        respond(held.map_err(|code| fenced_since(4, version, code)))
    })
}

fn respond(producer: Result<Producer, ErrorCode>) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default();
    match producer {
        Ok(Producer { id, epoch }) => response
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch),
        Err(code) => response
            .with_error_code(code.code())
            .with_producer_id(ProducerId(NO_PRODUCER_ID))
            .with_producer_epoch(NO_PRODUCER_EPOCH),
    }
}
