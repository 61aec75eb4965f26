//! CompareTransactions: another node compares the state of a coordinator with that of partitions.

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_protocol::agreement::{CompareTransactionsRequest, CompareTransactionsResponse};

pub fn handle(
    cx: &Context,
    request: CompareTransactionsRequest,
) -> Reply<CompareTransactionsResponse> {
    let broker = cx.broker().clone();
    Reply::later(async move { broker.compare_transactions_here(&request).await })
}
