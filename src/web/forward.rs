//! Sends a request to the node that must answer it, with the rights of its caller.

use bytes::Bytes;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use kafka_protocol::protocol::StrBytes;

use crate::request::Request;
use crate::response::{self, Response};
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::front::{ForwardHttpRequest, Header};
use klamm_protocol::peer::VERSION;

impl Request {
    /// Makes a call with the headers of this request at another node. `connection` comes from a client of
    /// the caller, and handles nothing else meanwhile. The response must not be a stream.
    pub fn forward<'a>(
        &self,
        connection: &'a Connection,
        method: &Method,
        target: &str,
        body: Bytes,
    ) -> impl Future<Output = Result<Response, ClientError>> + use<'a> {
        assert!(!self.is_forwarded, "a request is forwarded only once");
        let request = ForwardHttpRequest {
            method: StrBytes::from_string(method.to_string()),
            target: StrBytes::from_string(target.to_owned()),
            headers: to_wire(&self.head.headers),
            body,
        };
        async move {
            let answer = connection.send_version(&request, VERSION).await?;
            let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY);
            let mut response = response::with_status(status, response::bytes(answer.body));
            *response.headers_mut() = from_wire(answer.headers);
            Ok(response)
        }
    }
}

/// Leaves out the password, which only the first node needs.
pub fn to_wire(headers: &HeaderMap) -> Vec<Header> {
    let harmless = headers
        .iter()
        .filter(|(name, _)| *name != header::AUTHORIZATION);
    let header = |(name, value): (&HeaderName, &HeaderValue)| Header {
        name: StrBytes::from_string(name.to_string()),
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    harmless.map(header).collect()
}

pub fn from_wire(headers: Vec<Header>) -> HeaderMap {
    let header = |Header { name, value }| {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        Some((name, HeaderValue::from_maybe_shared(value).ok()?))
    };
    headers.into_iter().filter_map(header).collect()
}
