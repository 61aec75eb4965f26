//! DescribeConnections: the clients that are connected to this node.

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_protocol::connections::{DescribeConnectionsRequest, DescribeConnectionsResponse};

pub fn handle(cx: &Context, _: DescribeConnectionsRequest) -> Reply<DescribeConnectionsResponse> {
    if let Err(code) = cx.check_api() {
        return Reply::Now(DescribeConnectionsResponse {
            error_code: code.code(),
            ..DescribeConnectionsResponse::default()
        });
    }
    let open = cx.broker().connections.describe(cx.broker().id);
    Reply::Now(DescribeConnectionsResponse {
        error_code: 0,
        total: open.total.try_into().unwrap_or(i32::MAX),
        connections: open.connections.into_iter().map(Into::into).collect(),
    })
}
