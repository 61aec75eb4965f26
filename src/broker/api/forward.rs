//! Forwards requests to the controller.
//!
//! The response to a change is sent after this broker has applied the change, so the client's next
//! request sees it. Kafka does not guarantee this. Responses without a top-level error code return
//! an error of the whole request in each element.

use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::audit::UNRECORDED;
use super::reply::Reply;
use super::session::Context;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_controller::ControllerHandle;

/// Timeout for requests without a timeout of their own (`request.timeout.ms` of a forwarding
/// broker).
pub const FORWARD_TIMEOUT_MS: i32 = 30_000;
/// Kafka measures the timeout until the controller starts to decide, klamm until the decision is
/// durable and applied. This minimum prevents failures that Kafka would not have with very short
/// timeouts.
pub const LEAST_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a request for a change. Its records are one batch, which every node must write and
/// apply before the controller answers the next heartbeat.
const CHANGE_MAX_BYTES: usize = 16 << 20;

/// Forwards a request that changes nothing. The connection's next requests are handled meanwhile.
/// Returns an error if the client lacks the right on the cluster that the API needs.
pub fn ask<D, R, T>(
    cx: &Context,
    question: impl FnOnce(ControllerHandle) -> D,
    respond: impl FnOnce(Result<R, ApiError>) -> T + Send + 'static,
) -> Reply<T>
where
    D: Future<Output = Result<R, ApiError>> + Send + 'static,
    R: Send,
{
    if let Err(code) = cx.check_api() {
        return Reply::Now(respond(Err(code.into())));
    }
    let answer = question(cx.broker().controller.clone());
    Reply::later(async move {
        let answer = timeout(Duration::from_millis(FORWARD_TIMEOUT_MS as u64), answer).await;
        respond(answer.unwrap_or_else(|_| Err(ErrorCode::RequestTimedOut.into())))
    })
}

/// Forwards a change to the controller and converts its result to a response. Returns an error if
/// the client lacks the right on the cluster that the API needs. If `timeout_ms`, the timeout of the
/// request, is 0 or less, returns REQUEST_TIMED_OUT without a change, like Kafka's controller.
pub fn mutate<D, R, T>(
    cx: &Context,
    timeout_ms: i32,
    decide: impl FnOnce(ControllerHandle) -> D,
    respond: impl FnOnce(Result<R, ApiError>) -> T + Send + 'static,
) -> Reply<T>
where
    D: Future<Output = Result<R, ApiError>> + Send + 'static,
    R: Send,
{
    if let Err(code) = cx.session.check_recorded() {
        return Reply::Now(respond(Err(ApiError::new(code, UNRECORDED))));
    }
    if let Err(code) = cx.check_api() {
        return Reply::Now(respond(Err(code.into())));
    }
    if let Err(error) = ApiError::check_limit(cx.header.body_len, CHANGE_MAX_BYTES, "bytes") {
        return Reply::Now(respond(Err(error)));
    }
    if timeout_ms <= 0 {
        return Reply::Now(respond(Err(ErrorCode::RequestTimedOut.into())));
    }
    let broker = cx.broker().clone();
    let deadline = Instant::now() + Duration::from_millis(timeout_ms as u64).max(LEAST_TIMEOUT);
    let decision = decide(cx.session.controller());
    Reply::alone(async move {
        let decided = timeout_at(deadline, decision)
            .await
            .unwrap_or_else(|_| Err(ErrorCode::RequestTimedOut.into()));
        if decided.is_ok() {
            // The change is decided. Report success even if this broker is slow to apply it.
            let _ = timeout_at(deadline, broker.catch_up()).await;
        }
        respond(decided)
    })
}
