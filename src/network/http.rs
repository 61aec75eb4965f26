//! One HTTP request to a server, on a connection of its own. Callers set their own timeouts.

use klamm_base::tasks::spawn_isolated;
use std::error::Error;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue, USER_AGENT};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub use http_body_util::LengthLimitError;

/// An error of hyper or of the socket, or a [`LengthLimitError`].
pub type HttpError = Box<dyn Error + Send + Sync>;

/// Sends the request, and returns when the head of the response has arrived. Redirects are not followed.
pub async fn send(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    mut request: Request<Bytes>,
) -> Result<Response<Incoming>, HttpError> {
    let agent = HeaderValue::from_static(concat!("klamm/", env!("CARGO_PKG_VERSION")));
    request.headers_mut().insert(USER_AGENT, agent);
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(socket));
    let (mut sender, connection) = handshake.await?;
    // Ends when `sender` and the response are dropped.
    spawn_isolated(connection);
    Ok(sender.send_request(request.map(Full::new)).await?)
}

/// Reads a body of at most `max_bytes`.
pub async fn read(
    response: Response<Incoming>,
    max_bytes: usize,
) -> Result<(StatusCode, Bytes), HttpError> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, max_bytes).collect().await?;
    Ok((head.status, body.to_bytes()))
}

/// A GET request to `host:port`, without TLS or login.
pub async fn get(
    address: &str,
    path: &str,
    max_bytes: usize,
) -> Result<(StatusCode, Bytes), HttpError> {
    let socket = TcpStream::connect(address).await?;
    let request = Request::get(path).header(HOST, address);
    read(send(socket, request.body(Bytes::new())?).await?, max_bytes).await
}
