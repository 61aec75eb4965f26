//! OAUTHBEARER with the keys of an issuer on this machine.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::http::client::Http;
use crate::sasl::login::{assert_refused, handshake, is_served, launch, send};
use crate::support::Client;
use crate::support::process::BrokerProcess;

const REJECTED: &str = r#"{"status":"invalid_token"}"#;
const NO_KEYS: &str = r#"{"keys":[]}"#;
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience=kafka";

/// A key that signs tokens.
pub struct Issuer {
    id: &'static str,
    key: EncodingKey,
}

impl Issuer {
    pub fn new(id: &'static str) -> Self {
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let key = EncodingKey::from_ec_der(&pair.serialize_der());
        Self { id, key }
    }

    /// The document with the public key.
    pub fn keys(&self) -> String {
        let mut key = Jwk::from_encoding_key(&self.key, Algorithm::ES256).unwrap();
        key.common.key_id = Some(self.id.into());
        json!({ "keys": [key] }).to_string()
    }

    /// A token of alice that is valid for a minute, with changed claims.
    pub fn token(&self, change: Value) -> String {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_secs();
        let mut claims =
            json!({ "sub": "alice", "iat": now, "exp": now + 60, "iss": "me", "aud": "kafka" });
        for (name, value) in change.as_object().unwrap() {
            claims[name] = match value.as_i64() {
                Some(seconds) => json!(now as i64 + seconds),
                None => value.clone(),
            };
        }
        let mut header = Header::new(Algorithm::ES256);
        header.kid = Some(self.id.into());
        encode(&header, &claims, &self.key).unwrap()
    }
}

fn log_in(broker: &BrokerProcess, token: &str) -> Result<i64, String> {
    let mut client = Client::connect(broker.address());
    assert_eq!(handshake(&mut client, "OAUTHBEARER").error_code, 0);
    let answer = send(&mut client, &format!("n,,\x01auth=Bearer {token}\x01\x01"));
    assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    if answer.auth_bytes.is_empty() {
        assert!(is_served(&mut client));
        return Ok(answer.session_lifetime_ms);
    }
    let reason = String::from_utf8(answer.auth_bytes.to_vec()).unwrap();
    let answer = send(&mut client, "\x01");
    assert_refused(&mut client, &answer, REJECTED);
    Err(reason)
}

/// Starts a web server, and returns its port. `answer` returns the response for a path.
pub fn provider(
    tls: Option<ServerConfig>,
    answer: impl Fn(&str) -> String + Send + 'static,
) -> u16 {
    fn serve(mut stream: impl Read + Write, answer: impl Fn(&str) -> String) {
        let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        // Firewalls of providers reject requests without this header.
        if head
            .iter()
            .any(|line| line.starts_with("user-agent: klamm/"))
        {
            let _ = stream.write_all(answer(head[0].split(' ').nth(1).unwrap()).as_bytes());
        }
    }
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, tls) = (server.local_addr().unwrap().port(), tls.map(Arc::new));
    std::thread::spawn(move || {
        for stream in server.incoming().map_while(Result::ok) {
            match tls.clone().map(|tls| ServerConnection::new(tls).unwrap()) {
                Some(session) => serve(StreamOwned::new(session, stream), &answer),
                None => serve(stream, &answer),
            }
        }
    });
    port
}

pub fn found(body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}")
}

fn moved(location: &str) -> String {
    format!("HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n")
}

#[test]
fn withdrawn_keys_disappear_without_a_login() {
    let issuer = Issuer::new("a");
    let response = Arc::new(Mutex::new(found(&issuer.keys())));
    let served = response.clone();
    let port = provider(None, move |_| served.lock().unwrap().clone());
    let broker = launch(&[
        &format!("sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1:{port}/keys?key=hush"),
        "sasl.oauthbearer.jwks.endpoint.refresh.ms=100",
        AUDIENCE,
    ])
    .start();
    log_in(&broker, &issuer.token(json!({}))).unwrap();
    *response.lock().unwrap() = found("<html>down for maintenance");
    broker.wait_until_it_says("previous keys still apply");
    log_in(&broker, &issuer.token(json!({}))).unwrap();
    *response.lock().unwrap() = found(NO_KEYS);
    broker.wait_until_it_says("keys=0");
    assert!(log_in(&broker, &issuer.token(json!({}))).is_err());
    assert!(!broker.said().contains("hush"), "{}", broker.said());
}

#[test]
fn provider_can_have_a_private_authority_and_redirect_but_not_to_http() {
    let issuer = Issuer::new("a");
    let (keys, same_keys) = (issuer.keys(), issuer.keys());
    let plain = provider(None, move |_| found(&same_keys));
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let store = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(store.path(), own.cert.pem()).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let tls = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into());
    let tls = tls.with_safe_default_protocol_versions().unwrap();
    let tls = tls.with_no_client_auth();
    let tls = tls.with_single_cert(vec![own.cert.der().clone()], key);
    let port = provider(Some(tls.unwrap()), move |path| match path {
        "/moved" => moved("keys"),
        "/circle" => moved("/circle"),
        "/lower" => moved(&format!("http://127.0.0.1:{plain}/keys")),
        _ => found(&keys),
    });
    let jaas = format!(
        "sasl.jaas.config=OAuthBearerLoginModule required ssl.truststore.location=\"{}\";",
        store.path().display()
    );
    for (path, setting, refusal) in [
        ("moved", &*jaas, None),
        ("lower", &jaas, Some("from https to http")),
        ("circle", &jaas, Some("redirects more than")),
        ("keys", AUDIENCE, Some("ssl.truststore.location")),
    ] {
        let url = format!("sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:{port}/{path}");
        let broker = launch(&[&url, AUDIENCE, setting]).start();
        let outcome = log_in(&broker, &issuer.token(json!({})));
        assert_eq!(outcome.is_ok(), refusal.is_none(), "{}", broker.said());
        broker.wait_until_it_says(refusal.unwrap_or("keys=1"));
    }
}

#[test]
fn tokens_are_checked_with_keys_from_a_server() {
    let (first, second) = (Issuer::new("first"), Issuer::new("second"));
    let document = Arc::new(Mutex::new(first.keys()));
    let served = document.clone();
    let port = provider(None, move |_| found(&served.lock().unwrap()));
    let url = format!("http://127.0.0.1:{port}/keys");
    let broker = launch(&[
        &format!("sasl.oauthbearer.jwks.endpoint.url={url}"),
        "sasl.oauthbearer.jwks.endpoint.refresh.ms=100",
        "sasl.oauthbearer.expected.issuer=me",
        "sasl.oauthbearer.expected.audience=kafka,klamm",
        "sasl.oauthbearer.clock.skew.seconds=5",
    ])
    .start();
    let lifetime = log_in(&broker, &first.token(json!({}))).unwrap();
    assert!((50_000..=60_000).contains(&lifetime), "{lifetime}");
    for (change, is_valid) in [
        (json!({ "aud": ["x", "klamm"] }), true),
        (json!({ "aud": "x" }), false),
        (json!({ "iss": "x" }), false),
        (json!({ "exp": -60, "iat": -120 }), false),
        (json!({ "nbf": 30 }), false),
        (json!({ "scope": "read write" }), true),
    ] {
        let outcome = log_in(&broker, &first.token(change.clone()));
        assert_eq!(outcome.is_ok(), is_valid, "{change}: {outcome:?}");
    }
    let refused = log_in(&broker, &second.token(json!({})));
    assert_eq!(refused, Err(REJECTED.into()), "an unknown key");
    *document.lock().unwrap() = second.keys();
    crate::support::waiting::eventually("the new key", || {
        log_in(&broker, &second.token(json!({}))).ok()
    });
    assert!(
        log_in(&broker, &first.token(json!({}))).is_err(),
        "a withdrawn key"
    );
}

#[test]
fn keys_can_be_in_a_file() {
    let issuer = Issuer::new("a");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), issuer.keys()).unwrap();
    let url = format!(
        "sasl.oauthbearer.jwks.endpoint.url=file://{}",
        file.path().display()
    );
    let broker = launch(&[&url, AUDIENCE]).start();
    log_in(&broker, &issuer.token(json!({}))).unwrap();
    assert!(
        log_in(&broker, &Issuer::new("a").token(json!({}))).is_err(),
        "of another issuer"
    );
    std::fs::write(file.path(), NO_KEYS).unwrap();
    let outcome = log_in(&broker, &issuer.token(json!({})));
    assert!(outcome.is_err(), "a withdrawn key");
    std::fs::write(file.path(), issuer.keys()).unwrap();
    log_in(&broker, &issuer.token(json!({}))).unwrap();
    std::fs::write(file.path(), "{\"keys\": [").unwrap();
    log_in(&broker, &issuer.token(json!({}))).expect("half a file");
    file.close().unwrap();
    let outcome = log_in(&broker, &issuer.token(json!({})));
    assert!(outcome.is_err(), "a removed file");
}

#[test]
fn tokens_log_in_over_http() {
    let issuer = Issuer::new("a");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), issuer.keys()).unwrap();
    let url = format!(
        "sasl.oauthbearer.jwks.endpoint.url=file://{}",
        file.path().display()
    );
    let broker = launch(&[&url, AUDIENCE]).start();
    let status = |token: String| {
        let http = Http::to(broker.address()).with("authorization", &format!("Bearer {token}"));
        http.get("/topics").status
    };
    assert_eq!(status(issuer.token(json!({}))), 200);
    assert_eq!(status(issuer.token(json!({"iat": -900, "exp": -600}))), 401);
    assert_eq!(status(issuer.token(json!({"aud": "other"}))), 401);
    assert_eq!(status(Issuer::new("a").token(json!({}))), 401);
}
