//! The routes of the HTTP listener.

use std::io::Write;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::Full;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use tokio::sync::Semaphore;

use super::health::{Probe, Readiness};
use klamm_base::metrics::{Exporter, Format};
use klamm_base::nearby::Nearby;
use klamm_base::tasks::{blocking, catching};
use klamm_base::time::Clock;

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
const HTML: &str = "text/html; charset=utf-8";

const INDEX: &str = "<!doctype html><html lang=\"en\"><title>klamm</title><h1>klamm</h1><ul>\
<li><a href=\"/metrics\">metrics</a>, for Prometheus\
<li><a href=\"/healthz\">healthz</a>: the process is running\
<li><a href=\"/readyz\">readyz</a>: the node serves clients\
<li><a href=\"/in-sync\">in-sync</a>: the node has caught up since its start\
<li><a href=\"/connections\">connections</a>: the connected clients\
</ul></html>\n";

/// Smaller responses are never compressed.
const WORTH_COMPRESSING: usize = 1024;

/// The data behind the routes.
pub struct App {
    exporter: Exporter,
    clock: Clock,
    readiness: Box<dyn Fn(Probe) -> Readiness + Send + Sync>,
    connections: Box<dyn Fn() -> Option<String> + Send + Sync>,
    nearby: Nearby,
    /// Metrics of a broker with many partitions are expensive, so they are collected for one
    /// request at a time. The work keeps the permit, because it continues after a disconnect.
    scrape: Arc<Semaphore>,
}

impl App {
    /// `readiness` is called for each probe and must not block. `connections`
    /// returns the JSON of `/connections`, or `None` if the node is secured.
    pub fn new(
        exporter: Exporter,
        clock: Clock,
        readiness: impl Fn(Probe) -> Readiness + Send + Sync + 'static,
        connections: impl Fn() -> Option<String> + Send + Sync + 'static,
        nearby: Nearby,
    ) -> Arc<Self> {
        Arc::new(App {
            exporter,
            clock,
            readiness: Box::new(readiness),
            connections: Box::new(connections),
            nearby,
            scrape: Arc::new(Semaphore::new(1)),
        })
    }

    /// Answers one request, without reading its body.
    pub(super) async fn answer<B>(
        self: Arc<Self>,
        peer: IpAddr,
        request: Request<B>,
    ) -> Response<Full<Bytes>> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refused = respond(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET and HEAD\n");
            refused
                .headers_mut()
                .insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refused;
        }
        let refusal = self.nearby.check(peer, self.clock.mono()).err();
        let details = refusal.is_none().then(|| request.headers());
        match request.uri().path() {
            "/metrics" | "/connections" if let Some(why) = refusal => {
                respond(StatusCode::FORBIDDEN, TEXT, why + "\n")
            }
            "/" => respond(StatusCode::OK, HTML, INDEX),
            "/metrics" => self.metrics(request.headers()).await,
            "/healthz" if wants_json(request.headers()) => {
                respond(StatusCode::OK, JSON, r#"{"alive":true}"#)
            }
            "/healthz" => respond(StatusCode::OK, TEXT, "alive\n"),
            "/readyz" => self.probe(Probe::Ready, details),
            "/in-sync" => self.probe(Probe::InSync, details),
            "/connections" => self.connections().await,
            _ => respond(
                StatusCode::NOT_FOUND,
                TEXT,
                "not found; available are /metrics, /healthz, /readyz, /in-sync and /connections\n",
            ),
        }
    }

    /// Without `headers`, the response has only its status: the health checks of load balancers can have public addresses.
    fn probe(&self, probe: Probe, headers: Option<&HeaderMap>) -> Response<Full<Bytes>> {
        let readiness = (self.readiness)(probe);
        let status = if readiness.is_ready() {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        match headers {
            None => respond(status, TEXT, ""),
            Some(headers) if wants_json(headers) => respond(status, JSON, readiness.json()),
            Some(_) => respond(status, TEXT, readiness.text()),
        }
    }

    async fn connections(self: Arc<Self>) -> Response<Full<Bytes>> {
        let turn = self.scrape.clone().acquire_owned().await;
        let listed = catching(blocking(move || {
            let _turn = turn;
            (self.connections)()
        }));
        match listed.await {
            Ok(Some(json)) => respond(StatusCode::OK, JSON, json),
            Ok(None) => respond(
                StatusCode::FORBIDDEN,
                TEXT,
                "a secured node lists its connections only after authentication; use 'klamm cluster connections' without --http\n",
            ),
            Err(_) => respond(
                StatusCode::INTERNAL_SERVER_ERROR,
                TEXT,
                "cannot list the connections; see the broker's log\n",
            ),
        }
    }

    async fn metrics(self: Arc<Self>, headers: &HeaderMap) -> Response<Full<Bytes>> {
        let format = Format::of_accept(text_of(headers, header::ACCEPT));
        let gzip = accepts_gzip(text_of(headers, header::ACCEPT_ENCODING));
        let turn = self.scrape.clone().acquire_owned().await;
        // Collecting metrics may take milliseconds. That must not delay client connections.
        let rendered = catching(blocking(move || {
            let _turn = turn;
            let text = self.exporter.render(self.clock.mono(), format);
            if gzip && text.len() >= WORTH_COMPRESSING {
                compressed(&text).map_err(|_| text)
            } else {
                Err(text)
            }
        }));
        match rendered.await {
            Ok(Ok(compressed)) => {
                let mut response = respond(StatusCode::OK, format.content_type(), compressed);
                response
                    .headers_mut()
                    .insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
                response
            }
            Ok(Err(text)) => respond(StatusCode::OK, format.content_type(), text),
            Err(_) => respond(
                StatusCode::INTERNAL_SERVER_ERROR,
                TEXT,
                "cannot collect the metrics; see the broker's log\n",
            ),
        }
    }
}

fn respond(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(
        header::VARY,
        HeaderValue::from_static("accept, accept-encoding"),
    );
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    response
}

fn compressed(text: &str) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(text.len() / 8), Compression::fast());
    encoder.write_all(text.as_bytes())?;
    encoder.finish()
}

fn wants_json(headers: &HeaderMap) -> bool {
    text_of(headers, header::ACCEPT).contains(JSON)
}

/// Whether the client accepts `gzip`, that is, lists it without the weight 0 (RFC 9110, 12.5.3).
fn accepts_gzip(accept_encoding: &str) -> bool {
    accept_encoding.split(',').any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        let refused = weight
            .trim()
            .strip_prefix("q=")
            .and_then(|q| q.parse::<f32>().ok())
            == Some(0.0);
        name.trim().eq_ignore_ascii_case("gzip") && !refused
    })
}

fn text_of(headers: &HeaderMap, name: HeaderName) -> &str {
    headers
        .get(name)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_used_only_if_accepted() {
        for (accept_encoding, welcome) in [
            ("gzip", true),
            ("deflate, gzip;q=0.5", true),
            ("identity;q=1, GZIP", true),
            ("gzip;q=0", false),
            ("", false),
            ("deflate", false),
        ] {
            assert_eq!(accepts_gzip(accept_encoding), welcome, "{accept_encoding}");
        }
    }
}
