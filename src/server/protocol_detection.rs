//! Tells HTTP from Kafka's protocol, and hands such connections over.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use klamm_base::metrics::http::Part;
use klamm_broker::api::session::Session;

pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A connection whose client speaks HTTP. TLS has been set up, but no login has happened.
pub struct HttpConnection {
    pub io: Box<dyn Io>,
    /// What was read from it already.
    pub received: Bytes,
    pub session: Arc<Session>,
    /// Set if its address serves only this part.
    pub only: Option<Part>,
}

/// Serves a connection until it ends.
pub type ServeHttp = Arc<dyn Fn(HttpConnection) -> BoxFuture<'static, ()> + Send + Sync>;

/// Whether these are the first bytes of an HTTP request. As the length of a frame, each of the words
/// would be more than a gigabyte.
pub(super) fn begins_http(received: &[u8]) -> bool {
    let methods = [
        b"GET ", b"POST", b"PUT ", b"DELE", b"HEAD", b"OPTI", b"PATC",
    ];
    methods.iter().any(|method| received.starts_with(*method))
}
