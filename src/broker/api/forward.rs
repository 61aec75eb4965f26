//! Forwards requests to the controller.
//!
//! The response to a change is sent after this broker has applied the change, so the client's next
//! request sees it. Kafka does not guarantee this. Responses without a top-level error code return
//! an error of the whole request in each element.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{self, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout_at};

use super::audit::UNRECORDED;
use super::reply::{Pending, Reply};
use super::session::Context;
use crate::Broker;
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
    R: Send + 'static,
    T: 'static,
{
    if let Err(code) = cx.check_api() {
        return Reply::Now(respond(Err(code.into())));
    }
    let answer = question(cx.broker().controller.clone());
    let deadline = Instant::now() + Duration::from_millis(FORWARD_TIMEOUT_MS as u64);
    Reply::later(respond_by(deadline, None, Box::pin(answer), respond))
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
    R: Send + 'static,
    T: 'static,
{
    let deadline = match admit_change(cx, timeout_ms) {
        Ok(deadline) => deadline,
        Err(error) => return Reply::Now(respond(Err(error))),
    };
    let decision = Box::pin(decide(cx.session.controller()));
    Reply::alone(respond_by(
        deadline,
        Some(cx.broker().clone()),
        decision,
        respond,
    ))
}

/// Returns the deadline of the change.
fn admit_change(cx: &Context, timeout_ms: i32) -> Result<Instant, ApiError> {
    cx.session
        .check_recorded()
        .map_err(|code| ApiError::new(code, UNRECORDED))?;
    cx.check_api()?;
    ApiError::check_limit(cx.header.body_len, CHANGE_MAX_BYTES, "bytes")?;
    if timeout_ms <= 0 {
        return Err(ErrorCode::RequestTimedOut.into());
    }
    Ok(Instant::now() + Duration::from_millis(timeout_ms as u64).max(LEAST_TIMEOUT))
}

/// `applier` is the broker that should apply a change before the response.
async fn respond_by<R: Send, T>(
    deadline: Instant,
    applier: Option<Arc<Broker>>,
    mut answer: Pending<Result<R, ApiError>>,
    respond: impl FnOnce(Result<R, ApiError>) -> T,
) -> T {
    let mut result = Err(ErrorCode::RequestTimedOut.into());
    let mut poll = |cx: &mut task::Context<'_>| {
        result = ready!(answer.as_mut().poll(cx));
        Poll::Ready(result.is_ok())
    };
    wait(deadline, applier, &mut poll).await;
    respond(result)
}

/// `poll` returns whether the controller has accepted the request. This is not generic, so that it is compiled once.
fn wait<'a>(
    deadline: Instant,
    applier: Option<Arc<Broker>>,
    poll: &'a mut (dyn FnMut(&mut task::Context<'_>) -> Poll<bool> + Send),
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        if timeout_at(deadline, poll_fn(poll)).await == Ok(true)
            && let Some(broker) = applier
        {
            // The change is decided. Report success even if this broker is slow to apply it.
            let _ = timeout_at(deadline, broker.catch_up()).await;
        }
    })
}
