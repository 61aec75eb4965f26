//! CloseConnections: counts or closes the connections of a user that have authenticated with an earlier password.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_protocol::connections::{CloseConnectionsRequest, CloseConnectionsResponse};

/// Longest wait for the metadata with the new password.
const TIMEOUT: Duration = Duration::from_secs(5);

pub fn handle(cx: &Context, request: CloseConnectionsRequest) -> Reply<CloseConnectionsResponse> {
    let refused = |code: ErrorCode| CloseConnectionsResponse {
        error_code: code.code(),
        ..Default::default()
    };
    if let Err(code) = cx.check_api() {
        return Reply::Now(refused(code));
    }
    let own = cx.session.clone();
    Reply::alone(async move {
        let applied = own
            .broker
            .metadata
            .wait_until(|it| it.offset() >= request.metadata_offset);
        let Ok(image) = timeout(TIMEOUT, applied).await else {
            return refused(ErrorCode::RequestTimedOut);
        };
        let mut sessions = own.broker.connections_with_old_password(&request.user);
        sessions.retain(|it| !Arc::ptr_eq(it, &own));
        if !request.is_dry_run {
            sessions.iter().for_each(|it| it.revoke());
        }
        CloseConnectionsResponse {
            error_code: 0,
            count: sessions.len().try_into().unwrap_or(i32::MAX),
            metadata_offset: image.offset(),
        }
    })
}
