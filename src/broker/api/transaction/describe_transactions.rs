//! DescribeTransactions v0: the state of transactions by transactional id (KIP-664).

use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};

use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::{Topic, TransactionalId};
use klamm_coordinator::transaction::describe::describe_error;

pub fn handle(
    cx: &Context,
    request: DescribeTransactionsRequest,
) -> Reply<DescribeTransactionsResponse> {
    let ids = deduplicate(request.transactional_ids, Clone::clone);
    let (ids, denied) = cx.session.split(Describe, TransactionalId, ids, |id| id);
    let ids = ids.into_iter().map(|id| id.0);
    let (empty, ids): (Vec<_>, Vec<_>) = ids.partition(|id| id.is_empty());
    let described = cx.broker().transactions.coordinator.describe(ids);
    let refused = empty
        .into_iter()
        .map(|id| describe_error(&id, ErrorCode::InvalidRequest));
    let denied = denied
        .iter()
        .map(|id| describe_error(id, ErrorCode::TransactionalIdAuthorizationFailed));
    let refused: Vec<_> = refused.chain(denied).collect();
    let session = cx.session.clone();
    Reply::later(async move {
        let mut states = described.await;
        for state in &mut states {
            let is_visible = |name: &str| session.may_quietly(Describe, Topic, name);
            state.topics.retain(|topic| is_visible(&topic.topic));
        }
        states.extend(refused);
        DescribeTransactionsResponse::default().with_transaction_states(states)
    })
}
