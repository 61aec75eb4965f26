//! The manual's lines for nginx work.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::*;
use crate::support::node::DEADLINE;
use crate::support::process::own_port;
use crate::support::skip::skip;
use crate::support::waiting::eventually;

const MANUAL: &str = include_str!("../../../docs/http-api.md");

struct Nginx {
    process: Child,
    http: Http,
    _dir: TempDir,
}

fn nginx_lines(page: &str) -> &str {
    let (_, rest) = page.split_once("```nginx\n").expect("lines for nginx");
    rest.split_once("```").unwrap().0
}

impl Nginx {
    /// `None` if nginx is not installed.
    fn before(node: &TestNode) -> Option<Self> {
        let dir = TempDir::new().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], own_port()));
        let lines = nginx_lines(MANUAL).replace("127.0.0.1:9092", &node.address().to_string());
        let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let paths = kinds.map(|it| format!("{it}_temp_path {it};")).concat();
        let config = format!(
            "daemon off; master_process off; pid pid; events {{}}
             http {{ access_log off; {paths} server {{ listen {address}; {lines} }} }}"
        );
        std::fs::write(dir.path().join("nginx.conf"), config).unwrap();
        let started = ["nginx", "/usr/sbin/nginx"]
            .into_iter()
            .find_map(|program| {
                let mut command = Command::new(program);
                command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]);
                command.arg(dir.path()).stdin(Stdio::null()).spawn().ok()
            });
        let Some(process) = started else {
            skip("nginx is not installed");
            return None;
        };
        let nginx = Self {
            process,
            http: Http::to(address),
            _dir: dir,
        };
        eventually("nginx", || nginx.http.connect().ok());
        Some(nginx)
    }

    #[track_caller]
    fn path_of<'a>(&self, link: &'a str) -> &'a str {
        let path = link.strip_prefix(&format!("http://{}", self.http.address));
        path.unwrap_or_else(|| panic!("{link} does not lead to the proxy"))
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn names_and_links_work_behind_nginx() {
    let node = TestNode::start(&[]);
    let Some(nginx) = Nginx::before(&node) else {
        return;
    };
    let http = &nginx.http;
    for (name, escaped) in [("a/b.proto", "a%2Fb.proto"), ("a b+?%", "a%20b+%3F%25")] {
        let versions = format!("/kafka/subjects/{escaped}/versions");
        http.post(&versions, schema(0, 1)).ok();
        assert_eq!(http.get(&(versions + "/1")).ok()["subject"], name);
    }
    let listed = http.get("/kafka/subjects?subjectPrefix=a%2F");
    assert_eq!(listed.ok(), json!(["a/b.proto"]));

    let instance = http.post("/kafka/consumers/a%2Fb", "{}").ok();
    let instance = nginx.path_of(instance["base_uri"].as_str().unwrap());
    http.get(&format!("{instance}/subscription")).ok();
    for path in ["/kafka/v3/clusters", "/kafka/kafka/v3/clusters"] {
        let clusters = http.get(path).ok();
        let brokers = clusters["data"][0]["brokers"]["related"].as_str().unwrap();
        assert_eq!(
            http.get(nginx.path_of(brokers)).ok()["kind"],
            "KafkaBrokerList"
        );
    }

    let page = http.with("accept", "text/html").get("/kafka/");
    assert!(page.header("content-type").starts_with("text/html"));
    let from_page = http.with("origin", &format!("http://{}", http.address));
    from_page.get("/kafka/console/api/session").ok();
}

#[test]
fn streams_and_large_bodies_work_behind_nginx() {
    let node = TestNode::start(&[]);
    let Some(nginx) = Nginx::before(&node) else {
        return;
    };
    let mut stream = Stream::open(&nginx.http, "/kafka");
    for offset in 0..3 {
        assert_eq!(stream.receive()["offset"], offset);
        stream.send();
    }
    assert_eq!(stream.receive()["offset"], 3);
    let records = json!({"records": vec![json!({"value": "x".repeat(500_000)}); 4]});
    let v2 = nginx.http.with("content-type", JSON_RECORDS);
    let answer = v2.post("/kafka/topics/t", records).ok();
    assert_eq!(answer["offsets"][3]["offset"], 7);

    // More than the sockets can hold, and faster than the node can write it.
    let record = json!({"value": {"type": "STRING", "data": "x".repeat(500_000)}}).to_string();
    let chunked = nginx.http.with("transfer-encoding", "chunked");
    let mut upload = chunked.head("POST", "/kafka/v3/clusters/any/topics/t/records");
    upload += &format!("{:x}\r\n{record}\r\n", record.len()).repeat(50);
    let mut socket = chunked.connect().unwrap();
    socket.get_ref().set_write_timeout(Some(DEADLINE)).unwrap();
    socket
        .get_mut()
        .write_all((upload + "0\r\n\r\n").as_bytes())
        .unwrap();
    let receipts = HttpResponse::read(&mut socket).unwrap().body;
    assert_eq!(receipts.matches(r#""error_code":200"#).count(), 50);
}

#[test]
fn links_have_the_forwarded_scheme_host_and_prefix() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address())
        .with("x-forwarded-proto", "HTTPS")
        .with("x-forwarded-host", "example.com, inner")
        .with("x-forwarded-prefix", "/a/b/");
    assert_eq!(
        http.get("/v3/clusters").ok()["metadata"]["self"],
        "https://example.com/a/b/v3/clusters"
    );
}
