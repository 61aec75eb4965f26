//! Reads a key set from a `file://`, `http://` or `https://` URL, with limits on size and time.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, HOST, LOCATION};
use hyper::http::request::Builder;
use hyper::{Request, Response, Uri};
use tokio::net::TcpStream;

use crate::http;
use crate::security::tls::TlsClient;
use klamm_base::config::def::sasl::{SaslConfig, file_of_url, jaas};
use klamm_base::config::def::tls::TlsConfig;
use klamm_base::tasks::blocking;

const SIZE: usize = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(10);
const REDIRECTS: usize = 10;

/// Where the keys are, and which servers are trusted.
#[derive(PartialEq)]
pub struct Origin {
    url: String,
    /// The options `ssl.*` of `sasl.jaas.config`.
    tls: BTreeMap<String, String>,
}

impl Origin {
    pub fn of(config: &SaslConfig) -> Result<Self, String> {
        let url = config.sasl_oauthbearer_jwks_endpoint_url.clone();
        let url = url.ok_or("sasl.oauthbearer.jwks.endpoint.url is not set")?;
        let mut tls = match &config.sasl_jaas_config {
            Some(text) => jaas::options(jaas::parse(text.reveal())?.into_iter()),
            None => BTreeMap::new(),
        };
        // The contents of a store show its type.
        tls.retain(|name, value| {
            name.starts_with("ssl.") && !name.ends_with("store.type") && !value.is_empty()
        });
        Ok(Self { url, tls })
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
                None => self.fetch().await,
            }
        };
        let read = tokio::time::timeout(PATIENCE, reading).await;
        read.unwrap_or_else(|_| Err(format!("no answer within {} s", PATIENCE.as_secs())))
    }

    async fn fetch(&self) -> Result<Vec<u8>, String> {
        let mut uri: Uri = self.url.parse().map_err(|_| "the URL is invalid")?;
        for _ in 0..=REDIRECTS {
            let response = self.get(&uri).await?;
            match (response.status().as_u16(), response.headers().get(LOCATION)) {
                (200, _) => {
                    let body = http::read(response, SIZE).await;
                    let (_, body) =
                        body.map_err(|_| "the answer is incomplete or larger than 1 MiB")?;
                    return Ok(body.to_vec());
                }
                (301..=303 | 307 | 308, Some(location)) => {
                    uri = redirected(&uri, &String::from_utf8_lossy(location.as_bytes()))?;
                }
                _ => return Err(format!("the server answered {}", response.status())),
            }
        }
        Err(format!("the server redirects more than {REDIRECTS} times"))
    }

    async fn get(&self, uri: &Uri) -> Result<Response<Incoming>, String> {
        let tls = match is_tls(uri) {
            true => Some(self.tls_client().await?),
            false => None,
        };
        let accepted = "application/json, application/jwk-set+json, */*;q=0.1";
        let request = Request::builder().header(ACCEPT, accepted);
        send_to(uri, tls.as_ref(), request, Bytes::new()).await
    }

    /// Reads the stores each time, so that renewed ones apply.
    async fn tls_client(&self) -> Result<TlsClient, String> {
        let options = self.tls.clone();
        let opening = blocking(move || {
            let config = TlsConfig::of_client(|key| options.get(key).map(String::as_str))?;
            TlsClient::new(&config, true)
        });
        let client = opening.await;
        client.map_err(|why| format!("sasl.jaas.config: {why}"))
    }
}

/// Sends a request to an identity provider. `request` gets the path and the host of `uri`.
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
        return http::send(socket, request)
            .await
            .map_err(|error| error.to_string());
    };
    let socket = tls.connect(host, socket).await.map_err(|why| {
        format!("no TLS with {host}:{port}: {why}; the option ssl.truststore.location in sasl.jaas.config names a private authority")
    })?;
    http::send(socket, request)
        .await
        .map_err(|error| error.to_string())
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

fn is_tls(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// The target of a redirect. The server resolves `.` and `..` in its path.
fn redirected(from: &Uri, location: &str) -> Result<Uri, String> {
    let scheme = from.scheme_str().unwrap_or_default();
    let server = from.authority().map_or("", |server| server.as_str());
    let first = location.split(['/', '?', '#']).next().unwrap_or_default();
    let target = match location.as_bytes() {
        _ if first.contains(':') => location.to_owned(),
        [b'/', b'/', ..] => format!("{scheme}:{location}"),
        [b'/', ..] => format!("{scheme}://{server}{location}"),
        [b'?', ..] => format!("{scheme}://{server}{}{location}", from.path()),
        _ => {
            let (directory, _) = from.path().rsplit_once('/').unwrap_or_default();
            format!("{scheme}://{server}{directory}/{location}")
        }
    };
    let target = target.parse::<Uri>().ok();
    let has_no_user = |uri: &Uri| {
        uri.authority()
            .is_some_and(|one| !one.as_str().contains('@'))
    };
    let unsupported = "the server redirects to an unsupported URL";
    let target = target.filter(has_no_user).ok_or(unsupported)?;
    match target.scheme_str() {
        Some("http") if is_tls(from) => Err(
            "the server redirects from https to http, where anybody could replace the keys".into(),
        ),
        Some("http" | "https") => Ok(target),
        _ => Err(unsupported.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_never_lower_security() {
        let secure = Uri::from_static("https://a.example/x/keys?v=1");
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
            assert_eq!(found.map(|uri| uri.to_string()).as_deref(), target);
        }
        let plain = Uri::from_static("http://a.example/");
        assert!(redirected(&plain, "https://a.example/k").is_ok());
    }
}
