//! Carries requests from handlers to a shard and replies back: a bounded queue, and a reply to
//! await.
//!
//! Notices have their own queue: the broker sends them rarely, and the shard must not miss any.
//!
//! Invariants: requests are received in the order of submission; every reply resolves, with an
//! error if the shard ends first; abandoned replies free their place in the queue; a notice is kept
//! until a shard has handled it.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot;

use klamm_base::ErrorCode;

use super::shard::Shard;

/// Capacity of a mailbox. A decision takes microseconds, so a full mailbox means that the log
/// accepts no appends.
pub(super) const MAILBOX: usize = 8192;

pub(super) type Reply<R> = oneshot::Sender<Result<R, ErrorCode>>;

pub(super) struct Envelope<S: Shard> {
    pub request: S::Request,
    pub reply: Reply<S::Response>,
}

/// The receiving ends, for the runtime.
pub(super) struct Inbox<S: Shard> {
    pub requests: mpsc::Receiver<Envelope<S>>,
    pub notices: mpsc::UnboundedReceiver<S::Request>,
}

pub(super) fn new<S: Shard>() -> (Mailbox<S>, Inbox<S>) {
    let (requests, requests_in) = mpsc::channel(MAILBOX);
    let (notices, notices_in) = mpsc::unbounded_channel();
    (
        Mailbox { requests, notices },
        Inbox {
            requests: requests_in,
            notices: notices_in,
        },
    )
}

/// Sends to a running shard. Cheap to clone.
pub struct Mailbox<S: Shard> {
    requests: mpsc::Sender<Envelope<S>>,
    notices: mpsc::UnboundedSender<S::Request>,
}

impl<S: Shard> Clone for Mailbox<S> {
    fn clone(&self) -> Self {
        Self {
            requests: self.requests.clone(),
            notices: self.notices.clone(),
        }
    }
}

impl<S: Shard> Mailbox<S> {
    /// Submits a request; requests are decided in the order of these calls. A full mailbox rejects
    /// it. Blocking instead would hold up other requests of the connection, whose replies this
    /// shard may be waiting for.
    pub fn submit(&self, request: S::Request) -> PendingResponse<S::Response> {
        let (reply, answer) = oneshot::channel();
        match self.requests.try_send(Envelope { request, reply }) {
            Ok(()) => {}
            Err(TrySendError::Full(envelope)) => {
                drop(envelope.reply.send(Err(ErrorCode::CoordinatorNotAvailable)))
            }
            // Dropping the envelope resolves its reply with an error.
            Err(TrySendError::Closed(_)) => {}
        }
        PendingResponse(answer)
    }

    /// Sends a notice, which is handled before requests submitted later. There is no reply.
    pub fn notify(&self, notice: S::Request) {
        // Ignored by a shard that has ended.
        let _ = self.notices.send(notice);
    }
}

/// The reply to a submitted request. Dropping it does not cancel the request.
#[must_use]
#[derive(Debug)]
pub struct PendingResponse<R>(oneshot::Receiver<Result<R, ErrorCode>>);

impl<R> Future for PendingResponse<R> {
    /// `NotCoordinator`, `CoordinatorLoadInProgress`, `CoordinatorNotAvailable`, or an error of the
    /// log.
    type Output = Result<R, ErrorCode>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0)
            .poll(cx)
            .map(|answer| answer.unwrap_or(Err(ErrorCode::NotCoordinator)))
    }
}

/// Translates errors of the runtime or the log into those that clients expect
/// (`CoordinatorOperationExceptionHelper.handleOperationException`).
pub fn client_error(error: ErrorCode) -> ErrorCode {
    use ErrorCode::*;
    match error {
        // The verification of a transaction can fail this way. Older clients do not retry on this
        // error, but do for a loading coordinator.
        NetworkException => CoordinatorLoadInProgress,
        UnknownTopicOrPartition | NotEnoughReplicas | RequestTimedOut => CoordinatorNotAvailable,
        NotLeaderOrFollower | KafkaStorageError => NotCoordinator,
        MessageTooLarge | RecordListTooLarge | InvalidFetchSize => UnknownServerError,
        other => other,
    }
}
