//! A request as a handler sees it.

use std::borrow::Cow;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{self, AsHeaderName};
use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use crate::caller::Caller;
use crate::error::Error;
use crate::media;
use crate::request_body::RequestBody;

pub struct Request {
    pub head: Parts,
    pub body: RequestBody,
    /// The variable parts of the path, decoded.
    pub params: Vec<(&'static str, String)>,
    pub caller: Arc<Caller>,
    /// Whether another node has sent it. It must not be forwarded again.
    pub is_forwarded: bool,
}

impl Request {
    /// The value of `{name}` in the path of the route.
    ///
    /// # Panics
    /// If the route has no such part.
    pub fn param(&self, name: &str) -> &str {
        self.optional_param(name).expect("the route has this part")
    }

    pub fn optional_param(&self, name: &str) -> Option<&str> {
        let found = self.params.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| value.as_str())
    }

    /// All values of a parameter in the query, decoded.
    pub fn queries<'a>(&'a self, name: &str) -> impl Iterator<Item = Cow<'a, str>> {
        let pairs = self.head.uri.query().unwrap_or_default().split('&');
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let values = pairs.filter(move |(key, _)| *key == name);
        values.map(|(_, value)| match value.contains('+') {
            true => decoded(&value.replace('+', " ")).into_owned().into(),
            false => decoded(value),
        })
    }

    pub fn query(&self, name: &str) -> Option<Cow<'_, str>> {
        self.queries(name).next()
    }

    /// As in Confluent's servers, an empty number or choice counts as missing.
    pub fn non_empty_query(&self, name: &str) -> Option<Cow<'_, str>> {
        self.query(name).filter(|it| !it.is_empty())
    }

    /// Whether a parameter is `true`. Python's clients send `True`.
    pub fn flag(&self, name: &str) -> bool {
        let value = self.query(name);
        value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Error> {
        let parse = |text: Cow<'_, str>| {
            let invalid = format!("the parameter {name} is `{text}`, which is not a usable number");
            text.parse().map_err(|_| Error::new(400, invalid))
        };
        self.non_empty_query(name).map(parse).transpose()
    }

    /// Empty if the header is missing.
    pub fn header(&self, name: impl AsHeaderName) -> &str {
        let value = self.head.headers.get(name);
        value.and_then(|it| it.to_str().ok()).unwrap_or_default()
    }

    /// The offered media type that the client prefers, or 406.
    pub fn accepted<'a>(&self, offered: &[&'a str]) -> Result<&'a str, Error> {
        let accept = self.header(header::ACCEPT);
        media::choose(accept, offered).ok_or_else(|| {
            let offered = offered.join(", ");
            Error::new(406, format!("Accept is {accept}; use one of {offered}"))
        })
    }

    /// Which of the allowed media types the body has, or 415. Without the header, it is the first.
    pub fn content_type<'a>(&self, allowed: &[&'a str]) -> Result<&'a str, Error> {
        let given = self.header(header::CONTENT_TYPE);
        let mut types = allowed.iter().copied();
        let found = types.find(|it| given.is_empty() || media::is(given, it));
        found.ok_or_else(|| {
            let allowed = allowed.join(", ");
            Error::new(
                415,
                format!("Content-Type is {given}; use one of {allowed}"),
            )
        })
    }

    /// The scheme, host, port and prefix as the client has written them, also behind a reverse proxy.
    pub fn base_url(&self) -> String {
        let session = &self.caller.session;
        let first = |name| {
            self.header(name)
                .split(',')
                .next()
                .unwrap_or_default()
                .trim()
        };
        let config = session.broker.config();
        let listener = config.listener(&session.listener);
        let has_tls = listener.is_some_and(|it| it.protocol.has_tls());
        let scheme = match &*first("x-forwarded-proto").to_ascii_lowercase() {
            "http" => "http",
            "https" => "https",
            _ if has_tls => "https",
            _ => "http",
        };
        let prefix = first("x-forwarded-prefix").trim_matches('/');
        let slash = if prefix.is_empty() { "" } else { "/" };
        match [first("x-forwarded-host"), first("host")] {
            ["", ""] => format!("{scheme}://{}{slash}{prefix}", session.local),
            ["", host] | [host, _] => format!("{scheme}://{host}{slash}{prefix}"),
        }
    }

    /// The whole body. A second call returns nothing.
    pub async fn bytes(&mut self) -> Result<Bytes, Error> {
        self.body.whole(&self.caller).await
    }

    /// The whole body, read with [`parse_json`].
    pub async fn json<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        parse_json(&self.bytes().await?)
    }

    /// The next part of a body that is a stream; `None` at its end. It waits for
    /// `connections.max.idle.ms` at most.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        self.body.chunk(&self.caller).await
    }

    /// Says which part of a stream the handler parses now. Call [`hold`](Self::hold) next.
    pub fn count_parsing(&mut self, json: &[u8]) -> Result<(), Error> {
        self.body.count_parsing(json)
    }

    /// Says how many bytes of a stream the handler keeps now. Fails like a body of that size.
    pub fn hold(&mut self, bytes: usize) -> Result<(), Error> {
        self.body.hold(bytes, &self.caller)
    }
}

/// Skips a byte order mark. An empty body counts as `{}`.
pub fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let json = match bytes
        .strip_prefix(b"\xef\xbb\xbf")
        .unwrap_or(bytes)
        .trim_ascii()
    {
        [] => b"{}",
        json => json,
    };
    let invalid = |error| Error::new(400, format!("the body is not the expected JSON: {error}"));
    serde_json::from_slice(json).map_err(invalid)
}

fn decoded(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}
