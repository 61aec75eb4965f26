//! What all HTTP calls have in common: the port, logins, other web pages, and limits.

use std::io::{Read, Write};

use kafka_protocol::messages::MetadataRequest;
use klamm_base::metadata::access::AclOperation::{self, Describe};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::metrics::http::Part;
use klamm_protocol::front::{ActAsRequest, AppendAtRequest, ForwardHttpRequest};
use serde_json::json;

use super::client::{Http, HttpResponse};
use super::secured::{self, allow, user};
use crate::support::TestNode;
use crate::support::everyday::text;
use crate::support::waiting::eventually;

/// A call of each part.
const CALLS: [&str; 3] = ["/subjects", "/topics", "/console/api/topics"];

#[test]
fn one_port_serves_kafka_and_all_parts() {
    let node = TestNode::start(&[]);
    node.connect().make_topic("t");
    let http = Http::to(node.address());
    assert_eq!(http.get("/").ok(), json!({}));
    assert_eq!(http.get("/subjects").ok(), json!([]));
    assert_eq!(http.get("/topics/").ok(), json!(["t"]));
    let page = http.with("accept", "text/html,*/*;q=0.8").get("/");
    assert!(
        page.header("content-type").starts_with("text/html"),
        "{page:?}"
    );
    for path in ["/metrics", "/healthz"] {
        let message = http.get(path).error(404);
        assert!(message.contains("http.listener"), "{message}");
    }
    assert_eq!(http.get("/nothing").error(404), "HTTP 404 Not Found");
    let refused = http.delete("/subjects");
    refused.error(405);
    assert_eq!(refused.header("allow"), "GET");
}

#[test]
fn requests_may_arrive_byte_by_byte_and_several_at_once() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    let mut socket = http.connect().unwrap();
    socket.get_ref().set_nodelay(true).unwrap();
    let request = http.request("GET", "/subjects", "");
    for byte in request.bytes() {
        socket.get_mut().write_all(&[byte]).unwrap();
    }
    socket
        .get_mut()
        .write_all(request.repeat(2).as_bytes())
        .unwrap();
    for _ in 0..3 {
        assert_eq!(HttpResponse::read(&mut socket).unwrap().ok(), json!([]));
    }
}

#[test]
fn each_part_can_be_turned_off() {
    let keys = [
        "schema.registry.enable=false",
        "rest.proxy.enable=false",
        "console.enable=false",
    ];
    for (off, key) in keys.into_iter().enumerate() {
        let node = TestNode::start(&[key]);
        for (part, path) in CALLS.into_iter().enumerate() {
            let status = Http::to(node.address()).get(path).status;
            assert_eq!(status, if part == off { 404 } else { 200 }, "{key}: {path}");
        }
    }
    let node = TestNode::start(&keys);
    assert!(Http::to(node.address()).try_call("GET", "/", "").is_err());
    node.connect().make_topic("t");
}

#[test]
fn further_addresses_serve_one_part_with_the_security_of_a_listener() {
    let node = secured::node(&[
        "schema.registry.listener=127.0.0.1:0",
        "rest.proxy.listener=127.0.0.1:0",
        "http.listener=127.0.0.1:0",
    ]);
    let parts = node.node().parts();
    assert_eq!([parts[0].0, parts[1].0], [Part::Registry, Part::Rest]);
    for (own, (_, address)) in parts.iter().enumerate() {
        Http::to(*address).get(CALLS[own]).error(401);
        for (part, path) in CALLS.into_iter().enumerate() {
            let status = Http::to(*address)
                .as_user("admin", "secret")
                .get(path)
                .status;
            assert_eq!(
                status,
                if part == own { 200 } else { 404 },
                "{address}{path}"
            );
        }
        let mut kafka = crate::support::node::Client::connect(*address);
        assert!(kafka.try_call(12, &MetadataRequest::default()).is_err());
    }
    let monitoring = Http::to(node.node().http().unwrap());
    for path in CALLS {
        assert_eq!(monitoring.get(path).status, 404);
    }
    let counted = r#"klamm_http_requests_total{part="schema_registry",status="2xx"} 1"#;
    assert!(monitoring.get("/metrics").body.contains(counted));
}

#[test]
fn a_listener_with_sasl_needs_the_right_password() {
    let node = secured::node(&[]);
    let http = Http::to(node.address());
    let asked = http.get("/topics");
    assert!(asked.error(401).contains("curl -u"));
    assert!(asked.header("www-authenticate").starts_with("Basic "));
    let from_console = http.with("x-klamm-console", "1").get("/topics");
    assert_eq!(
        (from_console.status, from_console.header("www-authenticate")),
        (401, "")
    );
    user(&node, "alice").get("/topics").ok();
    let reason = |user, password| http.as_user(user, password).get("/topics").error(401);
    assert_eq!(reason("alice", "wrong"), reason("unknown", "secret"));
    for header in [
        "Basic",
        "Basic !!",
        "Basic YWxpY2U=",
        "Basic YWxpY2U6",
        "Bearer x",
        "Digest x",
    ] {
        http.with("authorization", header).get("/topics").error(401);
    }
}

#[test]
fn passwords_of_a_mechanism_that_is_off_do_not_count() {
    let node = secured::node(&["sasl.enabled.mechanisms=SCRAM-SHA-256"]);
    user(&node, "admin").get("/topics").error(401);
}

/// A reverse proxy keeps its connections, and uses them for all its clients.
#[test]
fn each_request_of_a_connection_has_its_own_user() {
    let node = secured::node(&[]);
    let admin = user(&node, "admin");
    let cluster = admin.get("/v3/clusters").ok()["data"][0]["cluster_id"].clone();
    let topics = format!("/v3/clusters/{}/topics", cluster.as_str().unwrap());
    admin.post(&topics, json!({"topic_name": "t"})).ok();
    allow(&node, "alice", Describe, Topic, "t");
    let mut socket = admin.connect().unwrap();
    let mut call = |http: Http| {
        let request = http.request("GET", "/topics", "");
        socket.get_mut().write_all(request.as_bytes()).unwrap();
        HttpResponse::read(&mut socket).unwrap()
    };
    for (name, seen) in [
        ("admin", json!(["t"])),
        ("bob", json!([])),
        ("alice", json!(["t"])),
    ] {
        assert_eq!(call(user(&node, name)).ok(), seen, "{name}");
    }
    call(Http::to(node.address())).error(401);
}

#[test]
fn clients_cannot_send_what_nodes_send_for_them() {
    let node = TestNode::start(&[]);
    let act_as = ActAsRequest {
        listener: text("PLAINTEXT"),
        peer: text("127.0.0.1:1"),
        user: Some(text("admin")),
        ..ActAsRequest::default()
    };
    assert!(node.connect().try_call(0, &act_as).is_err());
    assert!(
        node.connect()
            .try_call(0, &ForwardHttpRequest::default())
            .is_err()
    );
    assert!(
        node.connect()
            .try_call(0, &AppendAtRequest::default())
            .is_err()
    );
}

#[test]
fn other_web_pages_can_neither_read_nor_change() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    let schema = json!({"schema": "\"int\""});
    for (header, value, key) in [
        ("origin", "https://page.example", "http.allowed.origins"),
        ("sec-fetch-site", "cross-site", "http.allowed.origins"),
        ("host", "page.example:9092", "http.allowed.hosts"),
    ] {
        let page = http.with(header, value);
        let changing = page.post("/subjects/s/versions", &schema);
        for answer in CALLS
            .map(|path| page.get(path))
            .into_iter()
            .chain([changing])
        {
            assert!(answer.error(403).contains(key), "{answer:?}");
            assert_eq!(answer.header("access-control-allow-origin"), "");
        }
        page.call("OPTIONS", "/subjects", "").error(403);
    }
    assert_eq!(http.get("/subjects").ok(), json!([]));
}

#[test]
fn named_hosts_and_origins_are_allowed() {
    let node = TestNode::start(&[
        "http.allowed.hosts=*.corp.example",
        "http.allowed.origins=https://tools.example,*",
    ]);
    let http = Http::to(node.address()).with("host", "klamm.corp.example");
    let cors = |origin: &str, method| {
        let answer = http.with("origin", origin).call(method, "/subjects", "");
        answer.ok();
        ["origin", "credentials"].map(|it| {
            answer
                .header(&format!("access-control-allow-{it}"))
                .to_owned()
        })
    };
    for method in ["OPTIONS", "GET"] {
        assert_eq!(
            cors("https://tools.example", method),
            ["https://tools.example", "true"]
        );
        assert_eq!(cors("https://page.example", method), ["*", ""]);
    }
}

/// A browser sends a saved login or a client certificate also for pages that may not read the answer.
#[test]
fn a_page_that_only_the_wildcard_allows_cannot_use_saved_logins() {
    let node = secured::node(&["http.allowed.origins=*"]);
    let page = user(&node, "admin").with("origin", "https://page.example");
    let schema = json!({"schema": "\"int\""});
    for simple in ["", "text/plain"] {
        page.with("content-type", simple)
            .post("/subjects/s/versions", &schema)
            .error(403);
    }
    page.post("/subjects/s/versions", &schema).ok();
}

#[test]
fn large_bodies_and_heads_are_refused_with_the_reason() {
    let node = TestNode::start(&["http.request.max.bytes=10000"]);
    let (http, path) = (Http::to(node.address()), "/subjects/s/versions");
    let key = "http.request.max.bytes";
    assert!(
        http.post(path, "x".repeat(5 << 20))
            .error(413)
            .contains(key)
    );
    let send = |bytes: String| {
        let mut socket = http.connect().unwrap();
        socket.get_mut().write_all(bytes.as_bytes()).unwrap();
        HttpResponse::read(&mut socket).unwrap()
    };
    send(
        http.with("content-length", "99999999999")
            .head("POST", path),
    )
    .error(413);
    let chunked = http.with("transfer-encoding", "chunked").head("POST", path);
    send(chunked + &format!("3e8\r\n{}\r\n", " ".repeat(1000)).repeat(11)).error(413);
    assert_eq!(
        send(http.with("x", &"x".repeat(300_000)).head("GET", "/")).status,
        431
    );
    http.post(path, "[".repeat(9000)).error(400);
}

#[test]
fn one_user_cannot_take_all_memory_for_bodies() {
    let node = secured::node(&["http.request.max.bytes=1000000"]);
    allow(&node, "bob", AclOperation::Write, Topic, "t");
    let records = "application/vnd.kafka.json.v2+json";
    let [admin, bob] = ["admin", "bob"].map(|it| user(&node, it).with("content-type", records));
    let body = " ".repeat(999_000) + r#"{"records":[{"value":1}]}"#;
    admin.post("/topics/t", &body).ok();
    let (request, mut stalled) = (bob.request("POST", "/topics/t", &body), Vec::new());
    eventually("the end of bob's share", || {
        let mut socket = bob.connect().unwrap().into_inner();
        socket
            .write_all(&request.as_bytes()[..request.len() - 1])
            .unwrap();
        stalled.push(socket);
        (bob.post("/topics/t", &body).status == 503).then_some(())
    });
    assert!(admin.post("/topics/t", &body).ok()["offsets"][0]["offset"].is_i64());
    drop(stalled);
    eventually("the release of bob's share", || {
        (bob.post("/topics/t", &body).status == 200).then_some(())
    });
}

#[test]
fn compressed_bodies_are_refused_with_the_reason() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address()).with("content-encoding", "gzip");
    for path in [
        "/subjects/s/versions",
        "/consumers/g",
        "/v3/clusters/any/topics/t/records",
    ] {
        let message = http.post(path, "{}").error(415);
        assert!(message.contains("compressed bodies"), "{message}");
    }
    http.get("/topics").ok();
    let plain = http.with("content-encoding", "identity");
    plain.post("/consumers/g", "{}").ok();
}

#[test]
fn a_stop_closes_idle_connections_and_frees_the_broker() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    http.post("/subjects/s/versions", json!({"schema": "\"int\""}))
        .ok();
    http.post("/consumers/g", "{}").ok();
    let mut socket = http.connect().unwrap();
    for path in CALLS {
        socket
            .get_mut()
            .write_all(http.request("GET", path, "").as_bytes())
            .unwrap();
        HttpResponse::read(&mut socket).unwrap().ok();
    }
    let broker = std::sync::Arc::downgrade(node.node().broker());
    drop(node);
    assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    assert_eq!(broker.strong_count(), 0);
}
