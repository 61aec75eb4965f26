//! One request to one server, on a connection of its own. Redirects are not followed, because they
//! would lead the login to another server.

use std::error::Error;
use std::io::{self, ErrorKind};

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::error::RegistryError;
use super::server::Server;
use klamm_network::http::{self, HttpError, LengthLimitError};
use klamm_protocol::front::{ForwardHttpRequest, Header};
use klamm_protocol::peer::VERSION;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const RESPONSE_BYTES: usize = 128 << 20;

pub(super) struct Call<'a> {
    pub method: Method,
    /// The path and the query.
    pub target: &'a str,
    pub body: Bytes,
}

#[derive(Deserialize)]
struct Refusal {
    error_code: u32,
    #[serde(default)]
    message: Option<String>,
}

/// Returns the body of a successful response.
pub(super) async fn exchange(server: &Server, call: &Call<'_>) -> Result<Bytes, RegistryError> {
    let (address, url) = (&server.url.address, server.url.to_string());
    let unreachable = |error: &dyn Error| RegistryError::Unreachable {
        url: url.clone(),
        why: error.to_string(),
    };
    if let Some(client) = &server.inside {
        let request = ForwardHttpRequest {
            method: call.method.to_string().into(),
            target: call.target.to_owned().into(),
            headers: vec![Header {
                name: CONTENT_TYPE.to_string().into(),
                value: MEDIA_TYPE.into(),
            }],
            body: call.body.clone(),
        };
        let answer = async { client.any().await?.send_version(&request, VERSION).await };
        let answer = answer.await.map_err(|error| unreachable(&error))?;
        return match StatusCode::from_u16(answer.status).map_err(|error| unreachable(&error))? {
            status if status.is_success() => Ok(answer.body),
            status => Err(refusal(url, status, &answer.body)),
        };
    }
    let login = match &server.login {
        Some(login) => {
            Some(
                login
                    .value()
                    .await
                    .map_err(|message| RegistryError::Unauthorized {
                        url: url.clone(),
                        message,
                    })?,
            )
        }
        None => None,
    };
    let socket = TcpStream::connect((&*address.host, address.port)).await;
    let socket = socket.map_err(|error| unreachable(&error))?;
    let peer = socket.peer_addr().map_err(|error| unreachable(&error))?;
    let is_withheld =
        (server.login.as_ref()).is_some_and(|it| !it.may_send_to(peer.ip(), server.tls.is_some()));
    let login = if is_withheld { None } else { login };
    let request = request(server, call, login.as_deref()).map_err(|error| unreachable(&error))?;
    let answer = match &server.tls {
        None => send(socket, request).await,
        Some(tls) => match tls.connect(&address.host, socket).await {
            Ok(socket) => send(socket, request).await,
            Err(why) => return Err(RegistryError::Tls { url, why }),
        },
    };
    match answer {
        Ok((status, body)) if status.is_success() => Ok(body),
        Ok((StatusCode::UNAUTHORIZED, _)) if is_withheld => {
            Err(RegistryError::PasswordWithheld { url })
        }
        Ok((status, body)) => Err(refusal(url, status, &body)),
        Err(error) => Err(broken(url, &*error)),
    }
}

fn request(
    server: &Server,
    call: &Call<'_>,
    login: Option<&str>,
) -> hyper::http::Result<Request<Bytes>> {
    let mut request = Request::builder()
        .method(&call.method)
        .uri([&server.url.path, call.target].concat())
        .header(HOST, server.url.address.to_string())
        .header(ACCEPT, MEDIA_TYPE)
        .header(CONTENT_TYPE, MEDIA_TYPE);
    if let Some(login) = login {
        request = request.header(AUTHORIZATION, login);
    }
    request.body(call.body.clone())
}

async fn send(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Bytes>,
) -> Result<(StatusCode, Bytes), HttpError> {
    http::read(http::send(socket, request).await?, RESPONSE_BYTES).await
}

/// A Kafka broker takes the first bytes of HTTP for a huge size, and closes the connection.
fn broken(url: String, error: &(dyn Error + 'static)) -> RegistryError {
    let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
    let is_reset = cause.is_some_and(|it| {
        matches!(
            it.kind(),
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
        )
    });
    let why = match error.downcast_ref::<hyper::Error>() {
        Some(error) if error.is_parse() => "the answer is not HTTP; the port may need TLS".into(),
        Some(error) if is_reset || error.is_incomplete_message() || error.is_canceled() => {
            "the server closed the connection, as Kafka brokers without a registry and ports with TLS do".into()
        }
        _ if error.is::<LengthLimitError>() => {
            format!("the answer is larger than {} MiB", RESPONSE_BYTES >> 20)
        }
        _ => {
            let why = cause.map_or_else(|| error.to_string(), ToString::to_string);
            return RegistryError::Unreachable { url, why };
        }
    };
    RegistryError::NoRegistry { url, why }
}

fn refusal(url: String, status: StatusCode, body: &[u8]) -> RegistryError {
    let told = serde_json::from_slice::<Refusal>(body).ok();
    let code = told.as_ref().map(|it| it.error_code);
    let message = told.and_then(|it| it.message);
    let message = message.unwrap_or_else(|| format!("HTTP {status}"));
    // A port with TLS can explain itself in a line of text.
    let line = str::from_utf8(body).unwrap_or_default().trim();
    let is_line = (1..200).contains(&line.len()) && !line.contains(['<', '{', '\n']);
    match (status.as_u16(), code) {
        (401, _) => RegistryError::Unauthorized { url, message },
        (400, None) if is_line => RegistryError::NoRegistry {
            url,
            why: format!("the server answered {line:?}"),
        },
        (..=399, _) => RegistryError::NoRegistry {
            url,
            why: format!("the server answered {status}"),
        },
        (status, code) => RegistryError::Refused {
            status,
            code: code.unwrap_or(status.into()),
            message,
        },
    }
}
