//! What the commands send to a registry, and how they cope with its failures.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, channel};

use super::records::raw;
use super::start;
use crate::cli::terminal::Terminal;

/// A server that gives each of its answers once. Status 0 closes the connection, as Kafka does.
struct Scripted {
    address: SocketAddr,
    requests: Receiver<String>,
}

impl Scripted {
    fn start(answers: &[(u16, &'static str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, answers) = (listener.local_addr().unwrap(), answers.to_vec());
        let (sender, requests) = channel();
        std::thread::spawn(move || {
            for (status, body) in answers {
                let (mut socket, _) = listener.accept().unwrap();
                let mut reader = BufReader::new(&socket);
                let lines = reader.by_ref().lines().map(Result::unwrap);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let length = head
                    .iter()
                    .find_map(|it| it.strip_prefix("content-length: "));
                let length = length.map_or(0, |it| it.parse().unwrap());
                reader.read_exact(&mut vec![0; length]).unwrap();
                sender.send(head.join("\n")).unwrap();
                if status > 0 {
                    let length = body.len();
                    let answer =
                        format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}");
                    socket.write_all(answer.as_bytes()).unwrap();
                }
            }
        });
        Self { address, requests }
    }
}

#[test]
fn login_of_the_brokers_goes_elsewhere_only_on_request() {
    let (other, broker) = (
        Scripted::start(&[(200, "[]"); 4]),
        Scripted::start(&[(200, "[]"); 2]),
    );
    let at = Terminal::of(broker.address.to_string());
    at.file("a", "a\n");
    at.file("b", "b\n");
    let login_at = |server: &Scripted, more: &str| {
        at.ok(&format!(
            "schema list --names --user a --password-file a {more}"
        ));
        let request = server.requests.try_recv().unwrap();
        let login = request
            .lines()
            .find_map(|it| it.strip_prefix("authorization: "));
        login.unwrap_or_default().to_owned()
    };
    assert_eq!(login_at(&broker, ""), "Basic YTph");
    assert_eq!(login_at(&broker, "--mechanism OAUTHBEARER"), "Bearer a");
    for (more, login) in [
        ("", ""),
        ("--registry-same-login", "Basic YTph"),
        ("--registry-user b --registry-password-file b", "Basic Yjpi"),
        ("--registry-password-file b", "Bearer b"),
    ] {
        assert_eq!(
            login_at(
                &other,
                &format!("--registry http://{} {more}", other.address)
            ),
            login
        );
    }
    let ran = at.run("schema list --registry http://a:hunter2@localhost");
    ran.failed(2, "a URL with a password", &["--registry-user"]);
    assert!(!ran.stderr.contains("hunter2"));
}

#[test]
fn failures_are_retried_or_explained() {
    let kafka = Scripted::start(&[(0, ""); 4]);
    let flaky = Scripted::start(&[(503, ""), (500, "{}"), (200, r#"["a"]"#)]);
    let at = Terminal::of(kafka.address.to_string());
    at.fails(
        1,
        "schema list",
        &["no schema registry", "Kafka brokers", "--registry URL"],
    );
    let both = format!("schema list --names -b {},{}", kafka.address, flaky.address);
    assert_eq!(at.ok(&both), "a\n");

    let website = Scripted::start(&[(200, "<html>"), (404, "<html>"), (404, "<html>"), (302, "")]);
    for _ in 0..3 {
        at.fails(
            1,
            &format!("schema list -b {}", website.address),
            &["no schema registry"],
        );
    }
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let waiting = format!(
        "schema list --timeout 0.1 -b {}",
        silent.local_addr().unwrap()
    );
    at.fails(1, &waiting, &["no answer in time"]);
}

#[test]
fn schema_is_fetched_once_and_a_refusal_commits_nothing() {
    let (_node, at) = start();
    at.ok("topic create t");
    let records = raw(b"\0\0\0\0\x07\x02").repeat(50);
    at.ok_with(&records, "produce t --input json --batch-size 100");
    let denied = r#"{"error_code":403,"message":"denied"}"#;
    let registry = Scripted::start(&[(403, denied), (200, r#"{"schema":"\"int\""}"#)]);
    let url = format!("http://{}/base/", registry.address);
    let consume = format!("consume t --group g --from-beginning -e --decode --registry {url}");
    at.fails(1, &consume, &["denied"]);
    assert_eq!(at.ok(&consume), "1\n".repeat(50));
    let request = registry.requests.try_recv().unwrap();
    assert!(
        request.starts_with("GET /base/schemas/ids/7?subject=t-value "),
        "{request}"
    );
}

#[test]
fn check_without_a_dry_run_reads_the_mode_and_needs_registered_imports() {
    let missing = (404, r#"{"error_code":40403,"message":"Schema not found"}"#);
    let compatible = (200, r#"{"is_compatible":true}"#);
    let read_only = (200, r#"{"mode":"READONLY"}"#);
    let no_alias = (404, r#"{"error_code":40408,"message":"No settings"}"#);
    let answers = [
        missing, compatible, read_only, no_alias, missing, compatible,
    ];
    let registry = Scripted::start(&answers);
    let at = Terminal::of(registry.address.to_string());
    at.file("a.proto", "import 'b.proto'; message A {}");
    at.file("b.proto", "message B {}");
    at.fails(1, "schema check b b.proto", &["mode READONLY"]);
    at.fails(
        1,
        "schema check a a.proto",
        &["klamm schema register b.proto"],
    );
}
