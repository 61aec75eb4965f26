//! Single sign-on with mocks that deviate from the RFCs as real providers do. `tests/console/` uses real ones.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::login::launch;
use super::oauthbearer::Issuer;
use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::process::BrokerProcess;
use klamm_base::urls::Url;

#[derive(Clone, Debug)]
struct Call {
    path: String,
    form: HashMap<String, String>,
    has_header: bool,
}

impl Call {
    fn field(&self, name: &str) -> &str {
        self.form.get(name).map_or("", String::as_str)
    }

    fn has_secret(&self) -> bool {
        self.has_header || self.form.contains_key("client_secret")
    }
}

/// Logs alice in at once, unless `refusal` returns the code of an error.
struct Provider {
    url: String,
    calls: Arc<Mutex<Vec<Call>>>,
}

impl Provider {
    fn start(refusal: fn(&Call) -> Option<&'static str>) -> Self {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", server.local_addr().unwrap());
        let provider = Self {
            url: url.clone(),
            calls: Arc::default(),
        };
        let (calls, issuer) = (provider.calls.clone(), Issuer::new("a"));
        std::thread::spawn(move || {
            for mut stream in server.incoming().map_while(Result::ok) {
                let call = read_call(&mut stream);
                let (status, body) = match refusal(&call) {
                    Some(code) => (400, json!({ "error": code }).to_string()),
                    None => (200, answer(&call, &url, &issuer)),
                };
                calls.lock().unwrap().push(call);
                let _ = write!(
                    stream,
                    "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                );
            }
        });
        provider
    }

    fn node(&self, settings: &[&str]) -> BrokerProcess {
        let own = [
            &format!("sasl.oauthbearer.expected.issuer={}", self.url),
            "sasl.oauthbearer.expected.audience=klamm,cli",
            "console.oidc.client.id=klamm",
            "console.oidc.client.secret=hush",
        ];
        launch(&[&own, settings].concat()).start()
    }

    fn last_call(&self, path: &str) -> Call {
        let calls = self.calls.lock().unwrap();
        calls.iter().rfind(|it| it.path == path).unwrap().clone()
    }
}

fn read_call(stream: &mut impl Read) -> Call {
    let mut reader = BufReader::new(stream);
    let lines = (&mut reader).lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
    let mut body = vec![0; header("content-length: ").map_or(0, |it| it.parse().unwrap())];
    reader.read_exact(&mut body).unwrap();
    let form = Url::parse(&format!("x:?{}", String::from_utf8(body).unwrap())).unwrap();
    Call {
        path: head[0].split([' ', '?']).nth(1).unwrap().to_owned(),
        form: form.query_pairs().into_owned().collect(),
        has_header: header("authorization: ").is_some(),
    }
}

fn answer(call: &Call, url: &str, issuer: &Issuer) -> String {
    let client = call.form.get("client_id").map_or("klamm", String::as_str);
    let answer = match &*call.path {
        "/keys" => return issuer.keys(),
        "/device" => {
            json!({"device_code": "d", "user_code": "u", "verification_uri": url, "interval": 1})
        }
        "/token" => {
            json!({"id_token": issuer.token(json!({"iss": url, "aud": client})), "refresh_token": "r"})
        }
        "/revoke" => json!({}),
        _ => json!({
            "issuer": url,
            "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/auth"),
            "token_endpoint": format!("{url}/token"),
            "device_authorization_endpoint": format!("{url}/device"),
            "revocation_endpoint": format!("{url}/revoke"),
            "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
        }),
    };
    answer.to_string()
}

fn log_in(node: &BrokerProcess) -> Terminal {
    let at = Terminal::of(node.bootstrap());
    at.ok(&format!(
        "login --profile ./work.toml -b {}",
        node.bootstrap()
    ));
    at
}

fn expire_token(at: &Terminal) {
    let mut saved: Value =
        serde_json::from_slice(&std::fs::read(at.dir().join("work.tokens")).unwrap()).unwrap();
    (saved["renew_at"], saved["expires_at"]) = (0.into(), 0.into());
    at.file("work.tokens", saved.to_string());
}

#[test]
fn device_endpoint_gets_the_secret_in_the_form_as_dex_and_okta_need() {
    let provider = Provider::start(|_| None);
    log_in(&provider.node(&["console.oidc.parameters=audience=api"]));
    let call = provider.last_call("/device");
    assert_eq!(
        (call.field("client_secret"), call.has_header),
        ("hush", false)
    );
    assert_eq!(call.field("audience"), "api");
}

#[test]
fn login_of_a_command_is_renewed_without_the_secret_as_entra_id_needs() {
    let provider = Provider::start(|call| {
        (call.path == "/token" && call.has_secret()).then_some("invalid_client")
    });
    let node = provider.node(&[]);
    let at = log_in(&node);
    expire_token(&at);
    at.ok("whoami --profile ./work.toml");
    assert_eq!(provider.last_call("/token").field("refresh_token"), "r");
    let of_console = json!({"step": "renew", "refresh_token": "r"});
    Http::to(node.address())
        .post("/console/api/sign-on", of_console)
        .error(502);
}

#[test]
fn commands_can_have_a_client_of_their_own_and_log_out() {
    let provider = Provider::start(|_| None);
    let node = provider.node(&["console.oidc.device.client.id=cli"]);
    let at = log_in(&node);
    expire_token(&at);
    at.ok("whoami --profile ./work.toml");
    assert_eq!(at.ok("logout --profile ./work.toml"), "Logged out.\n");
    for call in ["/device", "/token", "/revoke"].map(|path| provider.last_call(path)) {
        assert!(
            call.field("client_id") == "cli" && !call.has_secret(),
            "{call:?}"
        );
    }
    assert_eq!(provider.last_call("/revoke").field("token"), "r");
    at.fails(1, "whoami --profile ./work.toml", &["not logged in"]);
    assert!(
        at.ok("logout --profile ./work.toml")
            .contains("not logged in")
    );
}

#[test]
fn failed_logout_keeps_the_tokens_for_another_attempt() {
    let provider = Provider::start(|call| (call.path == "/revoke").then_some("server_error"));
    let node = provider.node(&[]);
    let at = log_in(&node);
    at.fails(
        1,
        "logout --profile ./work.toml",
        &["server_error", "try again later"],
    );
    assert!(at.dir().join("work.tokens").exists());
}

#[test]
fn codes_of_single_providers_end_a_login() {
    let provider = Provider::start(|call| {
        (call.field("grant_type") == "refresh_token").then_some("interaction_required")
    });
    let node = provider.node(&[]);
    let at = log_in(&node);
    expire_token(&at);
    at.fails(1, "whoami --profile ./work.toml", &["run 'klamm login"]);

    let node = Provider::start(|call| (call.path == "/token").then_some("authorization_declined"))
        .node(&[]);
    let login = format!("login --profile ./other.toml -b {}", node.bootstrap());
    at.fails(1, &login, &["authorization_declined"]);
}

#[test]
fn provider_is_reached_through_the_proxy() {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let node = launch(&[
        "sasl.oauthbearer.expected.issuer=https://127.0.0.1:1",
        "sasl.oauthbearer.expected.audience=klamm",
        "console.oidc.client.id=klamm",
    ]);
    let node = node.variable(
        "HTTPS_PROXY",
        &format!("http://{}", proxy.local_addr().unwrap()),
    );
    let node = node.variable("NO_PROXY", "other.example").start();
    let refusing = std::thread::spawn(move || {
        let (mut stream, _) = proxy.accept().unwrap();
        let call = read_call(&mut stream);
        stream.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").unwrap();
        call.path
    });
    let answer =
        Http::to(node.address()).post("/console/api/sign-on", json!({"step": "start_device"}));
    assert!(
        answer
            .error(502)
            .contains("check the variables HTTPS_PROXY and NO_PROXY"),
        "{answer:?}"
    );
    assert_eq!(refusing.join().unwrap(), "127.0.0.1:1");
}
