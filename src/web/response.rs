//! Responses: complete ones, and streams.

use std::borrow::Cow;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use tokio::sync::mpsc;

use crate::quota;
use klamm_broker::api::session::Session;

/// Without a `Content-Type`, a response with a body gets the media type of its route.
pub type Response = hyper::Response<Body>;

pub enum Body {
    Complete(Bytes),
    Stream(Box<Stream>),
}

/// The connection polls the writer, so it needs no task and ends with the connection.
pub struct Stream {
    writer: Option<BoxFuture<'static, ()>>,
    parts: mpsc::Receiver<Bytes>,
}

/// Takes the parts of a stream.
pub struct Sink(mpsc::Sender<Bytes>);

impl Sink {
    /// Waits while the client is behind.
    pub async fn send(&self, part: impl Into<Bytes>) {
        // The receiver lives as long as the writer.
        let _ = self.0.send(part.into()).await;
        // The writer is not polled while the client is behind. It must not be in the queue for a
        // thread then, or it would get the thread and keep it from others.
        let _ = self.0.reserve().await;
    }
}

impl Stream {
    /// The work for the parts counts for the quotas of this client.
    pub fn charge_to(&mut self, session: Arc<Session>) {
        if let Some(writer) = self.writer.take() {
            self.writer = Some(Box::pin(quota::charged(session, writer)));
        }
    }
}

pub fn bytes(body: impl Into<Bytes>) -> Response {
    Response::new(Body::Complete(body.into()))
}

/// Marks a response whose handler has counted its memory.
#[derive(Clone, Copy)]
pub struct Counted;

/// For a body from [`ResponseMemory::attach_to`](crate::ResponseMemory::attach_to).
pub fn counted(body: Bytes) -> Response {
    let mut response = bytes(body);
    response.extensions_mut().insert(Counted);
    response
}

pub fn json(value: &impl Serialize) -> Response {
    bytes(serde_json::to_vec(value).expect("responses have only strings as keys"))
}

pub fn no_content() -> Response {
    with_status(StatusCode::NO_CONTENT, bytes(Bytes::new()))
}

/// Each part leaves at once. The stream ends when the future does.
pub fn stream<F: Future<Output = ()> + Send + 'static>(write: impl FnOnce(Sink) -> F) -> Response {
    let (sender, parts) = mpsc::channel(1);
    let writer: Option<BoxFuture<'static, ()>> = Some(Box::pin(write(Sink(sender))));
    Response::new(Body::Stream(Box::new(Stream { writer, parts })))
}

pub fn with_status(status: StatusCode, mut response: Response) -> Response {
    *response.status_mut() = status;
    response
}

pub fn with_type(media_type: &'static str, mut response: Response) -> Response {
    let value = HeaderValue::from_static(media_type);
    response.headers_mut().insert(CONTENT_TYPE, value);
    response
}

/// A name as a part of a link.
pub fn escaped(name: &str) -> Cow<'_, str> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(name, RESERVED).into()
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let part = match self.get_mut() {
            Self::Complete(all) => {
                Poll::Ready(Some(std::mem::take(all)).filter(|it| !it.is_empty()))
            }
            Self::Stream(stream) => {
                stream.writer.take_if(|it| it.as_mut().poll(cx).is_ready());
                stream.parts.poll_recv(cx)
            }
        };
        part.map(|part| part.map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Complete(all) if all.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Complete(all) => SizeHint::with_exact(all.len() as u64),
            Self::Stream(_) => SizeHint::default(),
        }
    }
}
