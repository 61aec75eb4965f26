//! Reads the documents of an identity provider from `file://`, `http://` or `https://` URLs, and posts forms to it,
//! with limits on size and time. `HTTPS_PROXY` and `NO_PROXY` apply.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Read};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper::StatusCode;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Response};
use serde_json::Value;

use super::discovery::{self, Endpoints};
use crate::security::tls::{TlsClient, reason};
use klamm_base::base64;
use klamm_base::config::def::sasl::{SaslConfig, file_of_url, jaas};
use klamm_base::config::def::tls::TlsConfig;
use klamm_base::tasks::blocking;
use klamm_base::urls::{Url, is_tls, server_of, web_url};

const SIZE: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);
const REDIRECTS: usize = 10;

/// Where the keys are, and which servers are trusted.
#[derive(Clone, PartialEq)]
pub struct Origin {
    /// Of the keys; or of the issuer, whose discovery document has their URL.
    url: String,
    is_issuer: bool,
    /// The options `ssl.*` of `sasl.jaas.config`.
    tls: BTreeMap<String, String>,
}

impl Origin {
    pub fn of(config: &SaslConfig) -> Result<Self, String> {
        let url = config.sasl_oauthbearer_jwks_endpoint_url.clone();
        let url = url.ok_or("sasl.oauthbearer.jwks.endpoint.url is not set")?;
        Self::new(url, false, config)
    }

    pub(super) fn of_issuer(issuer: &str, config: &SaslConfig) -> Result<Self, String> {
        Self::new(issuer.to_owned(), true, config)
    }

    fn new(url: String, is_issuer: bool, config: &SaslConfig) -> Result<Self, String> {
        let mut tls = match &config.sasl_jaas_config {
            Some(text) => jaas::options(jaas::parse(text.reveal())?.into_iter()),
            None => BTreeMap::new(),
        };
        // The contents of a store show its type.
        tls.retain(|name, value| {
            name.starts_with("ssl.") && !name.ends_with("store.type") && !value.is_empty()
        });
        Ok(Self {
            url,
            is_issuer,
            tls,
        })
    }

    pub fn is_file(&self) -> bool {
        self.url.starts_with("file:")
    }

    /// The URL without its query, which may contain a secret.
    pub fn shown(&self) -> &str {
        self.url.split(['?', '#']).next().unwrap_or_default()
    }

    pub async fn download(&self) -> Result<Vec<u8>, String> {
        let reading = async {
            match file_of_url(&self.url) {
                Some(path) => blocking(move || read_file(&path)).await,
                None if self.is_issuer => self.fetch(&self.discover().await?.keys).await,
                None => self.fetch(&self.url).await,
            }
        };
        let read = tokio::time::timeout(TIMEOUT, reading).await;
        read.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs())))
    }

    pub(super) async fn discover(&self) -> Result<Endpoints, String> {
        debug_assert!(self.is_issuer);
        let url = discovery::url_of(&self.url);
        let document = self.fetch(&url).await;
        let document = document.map_err(|why| discovery::unreadable(&url, &why))?;
        Endpoints::parse(&document, &self.url)
    }

    async fn fetch(&self, url: &str) -> Result<Vec<u8>, String> {
        let mut url = web_url(url).map_err(|error| error.to_string())?;
        for _ in 0..=REDIRECTS {
            if self.is_issuer && !discovery::may_contact(&self.url, url.as_str()) {
                return Err("the server redirects to a URL without https".into());
            }
            let response = self.get(&url).await?;
            match (response.status().as_u16(), response.headers().get(LOCATION)) {
                (200, _) => return body_of(response).await,
                (301..=303 | 307 | 308, Some(location)) => {
                    url = redirected(&url, &String::from_utf8_lossy(location.as_bytes()))?;
                }
                _ => return Err(format!("the server answered {}", response.status())),
            }
        }
        Err(format!("the server redirects more than {REDIRECTS} times"))
    }

    pub(super) async fn get(&self, url: &Url) -> Result<Response, String> {
        let client = client_with(self.tls_for(url).await?.as_ref())?;
        let accepted = "application/json, application/jwk-set+json, */*;q=0.1";
        send(client.get(url.clone()).header(ACCEPT, accepted), url).await
    }

    /// Reads the stores each time, so that renewed ones apply.
    pub(super) async fn tls_for(&self, url: &Url) -> Result<Option<TlsClient>, String> {
        if !is_tls(url) {
            return Ok(None);
        }
        let options = self.tls.clone();
        let opening = blocking(move || {
            let config = TlsConfig::of_client(|key| options.get(key).map(String::as_str))?;
            TlsClient::new(&config, true)
        });
        let client = opening.await;
        client
            .map(Some)
            .map_err(|why| format!("sasl.jaas.config: {why}"))
    }
}

/// As Java's `URLEncoder` writes it, but with `%20` for a blank.
pub(crate) fn url_encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'*')
        .remove(b'-')
        .remove(b'.')
        .remove(b'_');
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(super) fn query_of(fields: &[(&str, &str)]) -> String {
    let fields = fields
        .iter()
        .map(|(name, value)| format!("{name}={}", url_encoded(value)));
    Vec::from_iter(fields).join("&")
}

/// `login` is `ID:SECRET`. The answer is null if it is not JSON. Redirects are not followed, because they would lead
/// the secret to another server.
pub(crate) async fn post_form(
    url: &Url,
    tls: Option<&TlsClient>,
    login: Option<&str>,
    fields: &[(&str, &str)],
) -> Result<(StatusCode, Value), String> {
    let mut request = client_with(tls)?
        .post(url.clone())
        .header(ACCEPT, "application/json")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    if let Some(login) = login {
        request = request.header(
            AUTHORIZATION,
            format!("Basic {}", base64::encode(login.as_bytes())),
        );
    }
    let response = send(request.body(query_of(fields)), url).await?;
    let (status, body) = (response.status(), body_of(response).await?);
    Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
}

/// The code in an error of OAuth. Its description is never shown, because it could repeat a secret.
pub(crate) fn error_code(answer: &Value) -> Option<&str> {
    let code = answer["error"].as_str()?;
    let is_plain = code
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    (code.len() < 40 && is_plain).then_some(code)
}

/// Some providers send numbers as texts.
pub(crate) fn seconds_in(field: &Value) -> Option<u32> {
    field.to_string().trim_matches('"').parse().ok()
}

fn client_with(tls: Option<&TlsClient>) -> Result<Client, String> {
    let builder = Client::builder()
        .user_agent(concat!("klamm/", env!("CARGO_PKG_VERSION")))
        .http1_only()
        .redirect(Policy::none());
    let builder = match tls {
        Some(tls) => builder.tls_backend_preconfigured(tls.rustls_config()),
        // A proxy could read and change requests without TLS.
        None => builder.no_proxy().tls_certs_only([]),
    };
    builder.build().map_err(|error| error.to_string())
}

/// The errors have only the server of `url`, because its query may contain a secret.
fn send(request: RequestBuilder, url: &Url) -> BoxFuture<'_, Result<Response, String>> {
    Box::pin(async move {
        let (host, port) = server_of(url);
        request.send().await.map_err(|error| {
            let error = error.without_url();
            let causes = || std::iter::successors(Some(&error as &(dyn Error + 'static)), cause_of);
            let last = causes().last().map(ToString::to_string).unwrap_or_default();
            match causes().find_map(|it| reason::of_io(it.downcast_ref()?)) {
                Some(why) => format!("no TLS with {host}:{port}: {why}; the option ssl.truststore.location in sasl.jaas.config specifies a private CA"),
                None if causes().any(|it| it.to_string().starts_with("tunnel error")) => {
                    format!("cannot connect to {host}:{port} through the proxy: {last}; check the variables HTTPS_PROXY and NO_PROXY")
                }
                None if error.is_connect() => format!("cannot connect to {host}:{port}: {last}"),
                None => format!("the request to {host}:{port} has failed: {last}"),
            }
        })
    })
}

/// `io::Error::source` skips the error that it wraps.
fn cause_of<'a>(error: &&'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error
        .downcast_ref::<io::Error>()
        .and_then(io::Error::get_ref)
    {
        Some(inner) => Some(inner),
        None => (*error).source(),
    }
}

async fn body_of(mut response: Response) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|_| "the answer is incomplete")?
    {
        if body.len() + chunk.len() > SIZE {
            return Err("the answer is larger than 1 MiB".into());
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

pub(crate) fn read_file(path: &str) -> Result<Vec<u8>, String> {
    let mut document = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(SIZE as u64 + 1).read_to_end(&mut document))
        .map_err(|error| error.to_string())?;
    match document.len() > SIZE {
        true => Err("the file is larger than 1 MiB".into()),
        false => Ok(document),
    }
}

/// The target of a redirect.
fn redirected(from: &Url, location: &str) -> Result<Url, String> {
    let target = from.join(location).ok();
    let target = target.and_then(|target| web_url(target.as_str()).ok());
    let target = target.ok_or("the server redirects to an unsupported URL")?;
    if is_tls(from) && !is_tls(&target) {
        let why = "the server redirects from https to http, where anybody could replace the keys";
        return Err(why.into());
    }
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_never_lower_security() {
        let secure = web_url("https://a.example/x/keys?v=1").unwrap();
        for (location, target) in [
            ("https://b.example/k", Some("https://b.example/k")),
            ("//b.example/k", Some("https://b.example/k")),
            ("/k?u=http://c", Some("https://a.example/k?u=http://c")),
            ("keys.json", Some("https://a.example/x/keys.json")),
            ("?v=2", Some("https://a.example/x/keys?v=2")),
            ("http://a.example/k", None),
            ("HTTP://a.example/k", None),
            ("file:///etc/keys.json", None),
            ("https://user:secret@b.example/k", None),
        ] {
            let found = redirected(&secure, location).ok();
            assert_eq!(found.map(|url| url.to_string()).as_deref(), target);
        }
        let plain = web_url("http://a.example/").unwrap();
        assert!(redirected(&plain, "https://a.example/k").is_ok());
    }
}
