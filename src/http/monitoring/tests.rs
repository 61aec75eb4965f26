//! Tests of the HTTP listener from the view of Prometheus and of health checks.

use std::io::Read;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use flate2::read::GzDecoder;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::*;
use klamm_base::metrics::{Exporter, Metrics};
use klamm_base::nearby::Nearby;
use klamm_base::time::Clock;

struct Server {
    address: SocketAddr,
    online: Arc<AtomicBool>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

async fn start() -> Server {
    let online = Arc::new(AtomicBool::new(true));
    let metrics = Metrics::new(["Produce"]);
    metrics.listener("PLAINTEXT").accepted();
    let app = App::new(
        Exporter::new(metrics, Handle::current().metrics(), false),
        Clock::system(),
        {
            let online = online.clone();
            move |_| {
                Readiness::of(vec![Check::new(
                    "log directory /data",
                    online.load(SeqCst),
                    "",
                )])
            }
        },
        || Some("{}".to_owned()),
        Nearby::new(&[]),
    );
    let listener = HttpListener::bind(Some("127.0.0.1"), 0).unwrap();
    let address = listener.local_addr().unwrap();
    let stop = CancellationToken::new();
    let task = tokio::spawn(listener.serve(app, stop.clone()));
    Server {
        address,
        online,
        stop,
        task,
    }
}

struct HttpResponse {
    status: u16,
    head: String,
    body: Vec<u8>,
}

/// Sends one request and reads until the server closes.
async fn ask(address: SocketAddr, first_line: &str, headers: &str) -> HttpResponse {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("{first_line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n");
    // A server that rejects a request early may close the connection before everything is sent.
    let _ = stream.write_all(request.as_bytes()).await;
    let mut bytes = Vec::new();
    let _ = stream.read_to_end(&mut bytes).await;
    let end = bytes
        .windows(4)
        .position(|w| w == b"\r\n\r\n")
        .expect("an answer with a head");
    let head = String::from_utf8(bytes[..end].to_vec())
        .unwrap()
        .to_ascii_lowercase();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    HttpResponse {
        status,
        head,
        body: bytes[end + 4..].to_vec(),
    }
}

impl HttpResponse {
    fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }
}

#[tokio::test]
async fn metrics_use_the_requested_format() {
    let server = start().await;
    let plain = ask(server.address, "GET /metrics", "").await;
    assert_eq!(plain.status, 200);
    assert!(
        plain
            .head
            .contains("content-type: text/plain; version=0.0.4"),
        "{}",
        plain.head
    );
    assert!(
        plain.text().contains(
            "# TYPE kafka_server_socket_server_metrics_connection_creation_total counter\n"
        )
    );
    assert!(!plain.text().contains("# EOF"));
    let open = ask(
        server.address,
        "GET /metrics",
        "Accept: application/openmetrics-text;version=1.0.0,text/plain;q=0.5\r\n",
    )
    .await;
    assert!(
        open.head
            .contains("content-type: application/openmetrics-text; version=1.0.0"),
        "{}",
        open.head
    );
    assert!(open.text().ends_with("# EOF\n"));
    assert!(open.text().contains(
        "kafka_server_socket_server_metrics_connection_count{listener=\"PLAINTEXT\"} 1\n"
    ));
}

#[tokio::test]
async fn large_responses_are_compressed_if_accepted() {
    let server = start().await;
    let answer = ask(server.address, "GET /metrics", "Accept-Encoding: gzip\r\n").await;
    assert!(
        answer.head.contains("content-encoding: gzip"),
        "{}",
        answer.head
    );
    let mut text = String::new();
    GzDecoder::new(&answer.body[..])
        .read_to_string(&mut text)
        .unwrap();
    assert!(text.contains("process_open_fds "));
    assert!(answer.body.len() < text.len() / 2);
}

#[tokio::test]
async fn readyz_lists_failed_checks() {
    let server = start().await;
    let ready = ask(server.address, "GET /readyz", "").await;
    assert_eq!(
        (ready.status, ready.text()),
        (200, "ready\nlog directory /data ok\n")
    );
    server.online.store(false, SeqCst);
    let failed = ask(
        server.address,
        "GET /readyz",
        "Accept: application/json\r\n",
    )
    .await;
    assert_eq!(failed.status, 503);
    assert_eq!(
        failed.text(),
        r#"{"ready":false,"checks":[{"name":"log directory /data","ok":false}]}"#
    );
    let alive = ask(server.address, "GET /healthz", "").await;
    assert_eq!(
        (alive.status, alive.text()),
        (200, "alive\n"),
        "a broker that is not ready lives"
    );
}

#[tokio::test]
async fn unknown_paths_and_methods_are_rejected() {
    let server = start().await;
    assert_eq!(ask(server.address, "GET /", "").await.status, 200);
    assert_eq!(
        ask(server.address, "GET /metrics/../etc/passwd", "")
            .await
            .status,
        404
    );
    let post = ask(server.address, "POST /metrics", "Content-Length: 0\r\n").await;
    assert_eq!(post.status, 405);
    assert!(post.head.contains("allow: get, head"));
    let head = ask(server.address, "HEAD /healthz", "").await;
    assert_eq!((head.status, head.text()), (200, ""));
    assert!(head.head.contains("content-length: 6"));
}

#[tokio::test]
async fn oversized_request_head_is_rejected() {
    let server = start().await;
    let long = format!("X-Long: {}\r\n", "a".repeat(64 * 1024));
    assert_eq!(ask(server.address, "GET /healthz", &long).await.status, 431);
    let many: String = (0..100).map(|i| format!("X-{i}: 1\r\n")).collect();
    assert_eq!(ask(server.address, "GET /healthz", &many).await.status, 431);
    assert_eq!(
        ask(server.address, "GET /healthz", "").await.status,
        200,
        "others are served"
    );
}

#[tokio::test]
async fn probe_is_answered_beside_idle_and_stalled_connections() {
    let server = start().await;
    for sent in [
        "",
        "GET /metrics HTTP/1.1\r\nHo",
        "GET /metrics HTTP/1.1\r\n\r\n",
    ] {
        let mut others = Vec::new();
        for _ in 0..100 {
            let mut other = TcpStream::connect(server.address).await.unwrap();
            other.write_all(sent.as_bytes()).await.unwrap();
            others.push(other);
        }
        let probe = ask(server.address, "GET /healthz", "");
        let answer = tokio::time::timeout(std::time::Duration::from_secs(30), probe).await;
        assert_eq!(answer.expect(sent).status, 200);
    }
}

#[tokio::test]
async fn a_stop_ends_idle_connections_and_the_listener() {
    let server = start().await;
    let mut idle = TcpStream::connect(server.address).await.unwrap();
    idle.write_all(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .unwrap();
    let mut byte = [0];
    idle.read_exact(&mut byte).await.unwrap();
    server.stop.cancel();
    server.task.await.unwrap();
    let mut rest = Vec::new();
    idle.read_to_end(&mut rest).await.unwrap();
    assert!(TcpStream::connect(server.address).await.is_err());
}

#[tokio::test]
async fn error_names_the_address_in_use() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let error = HttpListener::bind(Some("127.0.0.1"), address.port())
        .err()
        .expect("the address is taken");
    assert_eq!(error.address, address.to_string());
}
