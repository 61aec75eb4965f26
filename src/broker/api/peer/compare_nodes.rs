//! CompareNodes: another node reads the clock of this one.

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_protocol::agreement::{CompareNodesRequest, CompareNodesResponse};

pub fn handle(cx: &Context, _: CompareNodesRequest) -> Reply<CompareNodesResponse> {
    Reply::Now(CompareNodesResponse {
        error_code: 0,
        wall_ms: cx.broker().clock.wall_ms(),
    })
}
