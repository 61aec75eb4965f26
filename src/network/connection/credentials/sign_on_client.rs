//! Sends the steps of a sign-on to the nodes of a cluster.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connection::Address;
use crate::http;
use crate::security::sasl::sign_on::TIMEOUT;
use crate::security::sasl::sign_on::messages::{Outcome, PATH, Refusal, Step};
use crate::security::tls::TlsClient;
use klamm_base::urls::is_loopback_host;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A node delays its refusals by up to five seconds.
const ANSWER_TIMEOUT: Duration = TIMEOUT.saturating_add(Duration::from_secs(7));
const ANSWER_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub struct SignOnClient {
    pub servers: Vec<Address>,
    pub tls: Option<TlsClient>,
}

impl SignOnClient {
    /// Tries the servers until one answers for the provider.
    pub async fn send(&self, step: &Step) -> Result<Outcome, Refusal> {
        let body = Bytes::from(serde_json::to_vec(step).expect("a step is plain data"));
        let mut first_error = None;
        for server in &self.servers {
            let answer = timeout(ANSWER_TIMEOUT, self.post(server, body.clone())).await;
            let why = match answer.unwrap_or_else(|_| Err("no answer in time".into())) {
                Ok((StatusCode::OK, body)) => match serde_json::from_slice(&body) {
                    Ok(outcome) => return Ok(outcome),
                    Err(_) => "its answer is not that of klamm".into(),
                },
                Ok((StatusCode::UNAUTHORIZED, body)) => {
                    return Err(Refusal::Rejected(message_in(&body)));
                }
                Ok((StatusCode::BAD_GATEWAY, body)) => {
                    return Err(Refusal::Unavailable(message_in(&body)));
                }
                Ok((StatusCode::NOT_FOUND, _)) => {
                    "it has no single sign-on: its console is off, it is an older version, or this is the address of a proxy and not of a broker".into()
                }
                Ok((status, body)) => format!("it answers {status}: {}", message_in(&body)),
                Err(why) => why,
            };
            first_error.get_or_insert(format!("cannot sign on at {server}: {why}"));
        }
        Err(Refusal::Unavailable(first_error.unwrap_or_else(|| {
            "the profile has no bootstrap-server".into()
        })))
    }

    async fn post(&self, server: &Address, body: Bytes) -> Result<(StatusCode, Bytes), String> {
        if self.tls.is_none() && !is_loopback_host(&server.host) {
            return Err("without TLS, others on the network could take over the login; use --tls or --ca FILE".into());
        }
        let request = Request::post(PATH)
            .header(HOST, server.to_string())
            .header(CONTENT_TYPE, "application/json");
        let request = request.body(body).map_err(|error| error.to_string())?;
        let socket = timeout(
            CONNECT_TIMEOUT,
            TcpStream::connect((&*server.host, server.port)),
        )
        .await;
        let socket = socket
            .map_err(|_| "no connection in time")?
            .map_err(|error| error.to_string())?;
        let response = match &self.tls {
            Some(tls) => http::send(tls.connect(&server.host, socket).await?, request).await,
            None => http::send(socket, request).await,
        };
        let broken = |error| {
            format!("no answer over HTTP ({error}); this needs klamm, and the right TLS options")
        };
        http::read(response.map_err(broken)?, ANSWER_BYTES)
            .await
            .map_err(broken)
    }
}

/// A port with TLS explains itself in a line of text.
fn message_in(body: &[u8]) -> String {
    let error: Value = serde_json::from_slice(body).unwrap_or_default();
    let line = || {
        String::from_utf8_lossy(&body[..body.len().min(200)])
            .trim()
            .to_owned()
    };
    error["message"].as_str().map_or_else(line, str::to_owned)
}
