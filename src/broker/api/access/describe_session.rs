//! DescribeSession: the user and the groups of the connection, for `klamm whoami`. It needs no right.

use std::time::Instant;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_coordinator::group::record::owned;
use klamm_protocol::session::{DescribeSessionRequest, DescribeSessionResponse};

pub fn handle(cx: &Context, _: DescribeSessionRequest) -> Reply<DescribeSessionResponse> {
    let session = cx.session;
    let remaining = |end: Instant| end.saturating_duration_since(Instant::now());
    Reply::Now(DescribeSessionResponse {
        user: owned(session.principal().name()),
        groups: session.groups().names().map(owned).collect(),
        has_unknown_groups: session.groups().is_unknown(),
        is_authenticated: session.is_authenticated(),
        has_authorizer: session.is_limited(),
        is_super_user: session.is_super_user(),
        remaining_ms: (session.login.expires()).map(|end| remaining(end).as_millis() as i64),
    })
}
