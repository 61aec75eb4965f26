//! One HTTP request to a server, on a connection of its own. Callers set their own timeouts.

use klamm_base::tasks::spawn_isolated;
use std::error::Error;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::security::tls::TlsClient;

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

/// Like [`send`], to an identity provider. `request` gets the path and the host of `uri`.
pub(crate) async fn send_to(
    uri: &Uri,
    tls: Option<&TlsClient>,
    request: Builder,
    body: Bytes,
) -> Result<Response<Incoming>, String> {
    let authority = uri.authority().ok_or("the URL has no host")?;
    let host = authority.host().trim_matches(['[', ']']);
    let port = uri
        .port_u16()
        .unwrap_or(if tls.is_some() { 443 } else { 80 });
    let query = uri.query().map(|it| format!("?{it}")).unwrap_or_default();
    let request = request
        .uri([uri.path(), &query].concat())
        .header(HOST, authority.as_str());
    let request = request.body(body).map_err(|error| error.to_string())?;
    let socket = TcpStream::connect((host, port)).await;
    let socket = socket.map_err(|error| format!("cannot connect to {host}:{port}: {error}"))?;
    let Some(tls) = tls else {
        return send(socket, request)
            .await
            .map_err(|error| error.to_string());
    };
    let socket = tls.connect(host, socket).await.map_err(|why| {
        format!("no TLS with {host}:{port}: {why}; the option ssl.truststore.location in sasl.jaas.config names a private authority")
    })?;
    send(socket, request)
        .await
        .map_err(|error| error.to_string())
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
