//! The result of a handler: a response in two phases.
//!
//! In the ordered phase, the handler runs to its end before the connection's next frame is read.
//! Appends happen here. Its result says how the response is completed. Responses are always sent in
//! request order.

use std::pin::Pin;
use std::task::{Context, Poll};

/// The waiting phase. It owns all its data.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

pub enum Reply<T> {
    /// The response is complete.
    Now(T),
    /// The response must wait. The connection's next requests are handled meanwhile.
    Later(Pending<T>),
    /// Like `Later`, and it keeps no part of the request, whose memory is therefore free.
    Detached(Pending<T>),
    /// The response must wait, and the connection's next request is not handled before it is
    /// complete. For requests whose effect the next one may need, such as topic creation.
    Alone(Pending<T>),
    /// The ordered phase continues after a wait. The connection's next request is not handled before the
    /// response is complete.
    Postponed(Pending<Reply<T>>),
    /// No response: a successful produce request with acks=0.
    Silent,
    /// Close the connection. This is the only way to report an error to a producer with acks=0, and
    /// Kafka's reaction to invalid requests.
    Close(&'static str),
}

impl<T> Reply<T> {
    pub fn later(future: impl Future<Output = T> + Send + 'static) -> Self {
        Reply::Later(Box::pin(future))
    }

    pub fn alone(future: impl Future<Output = T> + Send + 'static) -> Self {
        Reply::Alone(Box::pin(future))
    }
}

impl<T: 'static> Reply<T> {
    pub(super) fn map<U: 'static>(self, convert: fn(T) -> U) -> Reply<U> {
        let later = |pending: Pending<T>| -> Pending<U> { Box::pin(Mapped { pending, convert }) };
        match self {
            Reply::Now(response) => Reply::Now(convert(response)),
            Reply::Later(pending) => Reply::Later(later(pending)),
            Reply::Detached(pending) => Reply::Detached(later(pending)),
            Reply::Alone(pending) => Reply::Alone(later(pending)),
            Reply::Postponed(pending) => {
                let convert = move |reply: Self| reply.map(convert);
                Reply::Postponed(Box::pin(Mapped { pending, convert }))
            }
            Reply::Silent => Reply::Silent,
            Reply::Close(reason) => Reply::Close(reason),
        }
    }
}

/// Much less code than an `async` block, which matters for a hundred APIs.
struct Mapped<T, F> {
    pending: Pending<T>,
    convert: F,
}

impl<T, U, F: Fn(T) -> U + Unpin> Future for Mapped<T, F> {
    type Output = U;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<U> {
        let polled = self.pending.as_mut().poll(cx);
        polled.map(&self.convert)
    }
}
