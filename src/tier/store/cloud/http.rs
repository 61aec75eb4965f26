//! The HTTP client below the library. It reports the progress of a request, has no limit on its total time,
//! follows no redirect, and trusts certificates as klamm's other clients do.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::BodyExt;
use hyper::header::{CONTENT_LENGTH, RANGE};
use hyper::{Response, StatusCode};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::redirect::Policy;
use reqwest::{Body, Certificate, NoProxy, Proxy};

use super::response::{self, Expected, Rejection};
use super::settings::is_true;
use crate::store::Progress;
use klamm_base::config::def::tls::TlsConfig;
use klamm_network::security::tls::TlsClient;

/// A body is sent in pieces of this size, each of which counts as progress.
const PIECE_BYTES: usize = 128 << 10;
const MAX_ERROR_BYTES: usize = 64 << 10;
const MAX_PAGE_BYTES: usize = 64 << 20;
/// Longer than the time for a connection, and shorter than the silence that ends an attempt. So the error
/// names the service.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(12);

tokio::task_local! {
    /// The library passes nothing through to its HTTP client for some requests.
    static WATCHED: (Expected, Progress);
}

/// The HTTP requests of `work` go to the store. All others fetch credentials.
pub(super) async fn watched<T>(
    expected: Expected,
    progress: Progress,
    work: impl Future<Output = T>,
) -> T {
    WATCHED.scope((expected, progress), work).await
}

#[derive(Debug)]
pub(super) struct Connector {
    /// `None` on a machine without certificates, which can still use `http://`.
    tls: Option<TlsClient>,
}

impl Connector {
    pub fn new() -> Self {
        let tls = TlsConfig::of_client(|_| None).and_then(|config| TlsClient::new(&config, true));
        Self { tls: tls.ok() }
    }

    /// `options` come from variables such as `AWS_PROXY_URL`.
    fn client(&self, options: &ClientOptions) -> reqwest::Result<reqwest::Client> {
        use ClientConfigKey as Key;
        let option = |key| options.get_config_value(&key);
        let is_on = |key| option(key).is_some_and(|it| is_true(&it));
        let seconds = option(Key::ConnectTimeout).and_then(|it| it.strip_suffix('s')?.parse().ok());
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("klamm/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .https_only(!is_on(Key::AllowHttp))
            // The signature is valid only for the first address.
            .redirect(Policy::none())
            .connect_timeout(seconds.map_or(CREDENTIALS_TIMEOUT, Duration::from_secs));
        #[cfg(target_os = "linux")]
        {
            // It would end a connection whose peer reads slowly.
            builder = builder.tcp_user_timeout(None);
        }
        if let Some(url) = option(Key::ProxyUrl) {
            let excluded = option(Key::ProxyExcludes).and_then(|it| NoProxy::from_string(&it));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        }
        let builder = if is_on(Key::AllowInvalidCertificates) {
            builder.tls_danger_accept_invalid_certs(true)
        } else if let Some(pem) = option(Key::ProxyCaCertificate) {
            builder.tls_certs_merge([Certificate::from_pem(pem.as_bytes())?])
        } else if let Some(tls) = &self.tls {
            builder.tls_backend_preconfigured(tls.rustls_config())
        } else {
            builder.tls_certs_only([])
        };
        builder.build()
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self
            .client(options)
            .map_err(|error| object_store::Error::Generic {
                store: "HTTP client",
                source: error.into(),
            })?;
        Ok(HttpClient::new(Service(client)))
    }
}

#[derive(Debug)]
struct Service(reqwest::Client);

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, mut body) = request.into_parts();
        let length = body.content_length();
        let mut pieces = Vec::new();
        while let Some(frame) = body.frame().await {
            let mut rest = frame?.into_data().unwrap_or_default();
            while !rest.is_empty() {
                pieces.push(rest.split_to(rest.len().min(PIECE_BYTES)));
            }
        }
        let mut headers = head.headers;
        let range = headers.get(RANGE).and_then(|it| it.to_str().ok());
        let range = range.map(str::to_owned);
        if length > 0 {
            headers.insert(CONTENT_LENGTH, length.into());
        }
        let request = self
            .0
            .request(head.method, head.uri.to_string())
            .headers(headers);
        let Ok((expected, progress)) = WATCHED.try_with(Clone::clone) else {
            let request = request.body(pieces.concat()).timeout(CREDENTIALS_TIMEOUT);
            let response = Response::from(request.send().await.map_err(failed)?);
            return Ok(response.map(|body| HttpResponseBody::new(body.map_err(failed))));
        };
        let request = request.body(reporting(pieces, progress.clone()));
        let response = Response::from(request.send().await.map_err(failed)?);
        progress.received(0);
        let response = response.map(|body| {
            let body = body.map_err(failed).map_frame(move |frame| {
                progress.received(frame.data_ref().map_or(0, Bytes::len));
                frame
            });
            HttpResponseBody::new(body)
        });
        checked(response, expected, range).await
    }
}

fn reporting(pieces: Vec<Bytes>, progress: Progress) -> Body {
    if pieces.is_empty() {
        return Bytes::new().into();
    }
    Body::wrap_stream(stream::iter(pieces.into_iter().map(move |piece| {
        progress.sent(piece.len());
        Ok::<_, Infallible>(piece)
    })))
}

/// The library would take each 404 for a missing object, and most texts for an empty listing. It accepts a `range`
/// only with the status 206.
async fn checked(
    response: HttpResponse,
    expected: Expected,
    range: Option<String>,
) -> Result<HttpResponse, HttpError> {
    let (mut head, body) = response.into_parts();
    if !head.status.is_success() {
        let body = read(body, MAX_ERROR_BYTES).await?;
        return Err(failed(Rejection::of(
            head.status.as_u16(),
            &head.headers,
            &body,
        )));
    }
    let body = match expected {
        Expected::Anything => body,
        Expected::Object => {
            response::check_object(&head.headers).map_err(failed)?;
            if let Some(range) = range {
                response::check_range(&range, &head.headers).map_err(failed)?;
                head.status = StatusCode::PARTIAL_CONTENT;
            }
            body
        }
        Expected::Listing => {
            let page = read(body, MAX_PAGE_BYTES).await?;
            response::check_listing(&page).map_err(failed)?;
            page.into()
        }
    };
    Ok(Response::from_parts(head, body))
}

/// Reads at most about `limit` bytes.
async fn read(mut body: HttpResponseBody, limit: usize) -> Result<Bytes, HttpError> {
    let mut bytes = Vec::new();
    while bytes.len() < limit
        && let Some(frame) = body.frame().await
    {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(bytes.into())
}

/// The library needs the kind only for its own retries.
fn failed(error: impl Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
