//! CompareNodes.

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::protocol::agreement::{CompareNodesRequest, CompareNodesResponse};

pub fn handle(_: &Context, _: CompareNodesRequest) -> Reply<CompareNodesResponse> {
    Reply::Now(CompareNodesResponse::default())
}
