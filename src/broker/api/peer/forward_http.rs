//! ForwardHttp: an HTTP request that a client has sent to another node.

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_protocol::front::{ForwardHttpRequest, ForwardHttpResponse};

pub fn handle(cx: &Context, request: ForwardHttpRequest) -> Reply<ForwardHttpResponse> {
    match cx.broker().front.forwarded.get() {
        Some(answer) => Reply::alone(answer(cx.session.clone(), request)),
        None => Reply::Now(ForwardHttpResponse {
            status: 404,
            ..ForwardHttpResponse::default()
        }),
    }
}
