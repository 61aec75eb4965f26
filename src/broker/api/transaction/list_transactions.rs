//! ListTransactions v0–2: the transactions that this broker coordinates.
//!
//! - v1: filter by duration (KIP-994)
//! - v2: pattern for the whole transactional id (KIP-1152)

use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::TransactionalId;
use klamm_coordinator::transaction::request::TransactionFilter;

pub fn handle(cx: &Context, request: ListTransactionsRequest) -> Reply<ListTransactionsResponse> {
    let response = ListTransactionsResponse::default();
    let (filter, unknown) = match TransactionFilter::of(&request) {
        Ok(filter) => filter,
        Err(code) => return Reply::Now(response.with_error_code(code.code())),
    };
    let listed = cx.broker().transactions.coordinator.list(filter);
    let response = response.with_unknown_state_filters(unknown);
    let session = cx.session.clone();
    Reply::later(async move {
        match listed.await {
            Ok(mut states) => {
                states.retain(|state| {
                    session.may_quietly(Describe, TransactionalId, &state.transactional_id)
                });
                response.with_transaction_states(states)
            }
            Err(code) => response.with_error_code(code.code()),
        }
    })
}
