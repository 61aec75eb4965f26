//! A link outlasts its tokens and its SASL sessions.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use serde_json::json;

use super::*;
use crate::sasl::oauthbearer::{Issuer, found};

const OAUTH: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url";

/// A source with the topic `t`, whose sessions last two seconds. Its terminal has the files `token` and `login`.
fn source(issuer: &Issuer) -> (TestNode, Terminal) {
    let at = Terminal::without_broker();
    at.file("keys", issuer.keys());
    at.file("token", issuer.token(json!({})));
    at.file(
        "login",
        format!("{OAUTH}=file://{}/token", at.dir().display()),
    );
    let node = TestNode::start(&[
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "sasl.oauthbearer.expected.issuer=me",
        "sasl.oauthbearer.expected.audience=kafka",
        "sasl.oauthbearer.user.prefix=",
        "sasl.oauthbearer.clock.skew.seconds=0",
        "connections.max.reauth.ms=2000",
        &format!(
            "sasl.oauthbearer.jwks.endpoint.url=file://{}/keys",
            at.dir().display()
        ),
    ]);
    at.ok(&format!(
        "topic create t -b {} --command-config login",
        node.address()
    ));
    (node, at)
}

/// Gives tokens for four seconds to the client `id` with the secret `hu\sh`, and counts them.
fn provider(issuer: Issuer, count: Arc<AtomicUsize>) -> String {
    const FORM: &[u8] = b"grant_type=client_credentials&scope=a%20b";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    let login = format!(
        "authorization: Basic {}",
        klamm_base::base64::encode(br"id:hu\sh")
    );
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().map(BufReader::new) {
            let head: Vec<String> = (&mut stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|it| !it.is_empty())
                .collect();
            let mut form = [0; FORM.len()];
            let answer =
                if stream.read_exact(&mut form).is_ok() && form == FORM && head.contains(&login) {
                    count.fetch_add(1, Relaxed);
                    found(
                    &json!({ "access_token": issuer.token(json!({ "exp": 5 })), "expires_in": 4 })
                        .to_string(),
                )
                } else {
                    found(r#"{"error":"invalid_client"}"#).replace("200 OK", "401 Unauthorized")
                };
            let _ = stream.get_mut().write_all(answer.as_bytes());
        }
    });
    url
}

#[test]
fn no_forwarded_write_fails_while_tokens_and_sessions_expire() {
    let issuer = Issuer::new("a");
    let (source, _files) = source(&issuer);
    let tokens = Arc::new(AtomicUsize::new(0));
    let url = provider(issuer, tokens.clone());
    let mut target = Site::start(&[]);
    let of_java = |secret: &str| {
        format!(
            "{OAUTH}={url}\nsasl.jaas.config=M required clientId=id clientSecret=\"{secret}\" scope=\"a b\";"
        )
    };
    target.at.file("wrong", of_java("other"));
    target.at.file("java", of_java(r"hu\\\\sh"));
    target.at.file("librdkafka", format!("{OAUTH}={url}\nsasl.oauthbearer.client.id=id\nsasl.oauthbearer.client.secret=hu\\sh\nsasl.oauthbearer.scope=a b\nsasl.oauthbearer.extensions=logicalCluster=x"));
    let create = format!(
        "link create old --from {} --topics t --forward-writes --client-config",
        source.address()
    );
    target.at.fails(
        1,
        &format!("{create} wrong"),
        &["no token from", "invalid_client"],
    );
    let warnings = target.warnings(&format!("{create} librdkafka"));
    assert!(
        warnings.contains("write to the source with the link's credentials"),
        "{warnings}"
    );
    let enough = tokens.load(Relaxed) + 4;
    eventually("new tokens", || {
        assert_eq!(target.write_within(30_000, "x"), None);
        (tokens.load(Relaxed) >= enough).then_some(())
    });
    target.at.ok("link verify old --client-config java");
    target.at.file(
        "unused",
        of_java(r"hu\\\\sh") + "\nsasl.oauthbearer.assertion.file=a",
    );
    let warnings = target.warnings("link verify old --client-config unused");
    assert!(
        warnings.contains("klamm does not use sasl.oauthbearer.assertion.file"),
        "{warnings}"
    );
}

#[test]
fn a_token_file_is_read_again_only_if_the_node_allows_it() {
    let (source, files) = source(&Issuer::new("a"));
    let dir = files.dir().display();
    let mut allowing = Site::start(&[&format!("sasl.oauthbearer.allowed.urls=file://{dir}/token")]);
    let other = Site::start(&[]);
    let create = format!(
        "link create old --from {} --topics t --client-config {dir}/login",
        source.address()
    );
    assert_eq!(
        [&allowing, &other].map(|it| it.warnings(&create).contains("allowed.urls")),
        [false, true]
    );
    let next = Issuer::new("b");
    files.file("keys", next.keys());
    files.file("token", next.token(json!({})) + "\r\n");
    other.await_status("cannot authenticate");
    files.ok_with(
        "a\n",
        &format!("produce t -b {} --command-config login", source.address()),
    );
    allowing.await_end("t", 1);
    allowing.at.ok("link promote old --quiet-for 0");
}
