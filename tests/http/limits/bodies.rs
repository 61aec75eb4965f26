//! The size of bodies, and the memory that they take.

use klamm_base::metadata::access::AclOperation;
use klamm_base::metadata::access::AclResourceType::Topic;

use super::*;
use crate::http::secured::{allow, set_quota};
use crate::support::waiting::eventually;

#[test]
fn large_body_of_records_is_not_read_without_the_right_to_write() {
    let node = node_with_topic(&[]);
    let bob = user(&node, "bob");
    let v2 = bob.with("content-type", JSON_RECORDS);
    for (http, path) in [
        (&v2, "/topics/t"),
        (&v2, "/topics/t/partitions/0"),
        (&bob, "/v3/clusters/any/topics/t/records"),
        (&bob, "/v3/clusters/any/topics/t/records:batch"),
    ] {
        let answer = http.call_without_body("POST", path, 1 << 20);
        assert!(answer.error(40301).contains("WRITE on topic t"), "{path}");
    }
    let many = json!({"records": vec![json!({}); 10_000]});
    v2.post("/topics/t", many).error(40301);
    let few = v2.post("/topics/t", json!({"records": [{}]}));
    assert_eq!(few.json()["offsets"][0]["error_code"], 40301);
}

#[test]
fn bodies_without_records_are_small_also_when_parsed() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    let topics = cluster_path(&http) + "/topics";
    let many_values = json!({"a": vec![json!({"": 0}); 100_000]}).to_string();
    for (method, path) in [
        ("PUT", "/config"),
        ("PUT", "/mode"),
        ("POST", "/subjects/s/versions"),
        ("POST", "/consumers/g"),
        ("POST", &topics),
        ("POST", "/console/api/topics"),
    ] {
        let large = http.call_without_body(method, path, 5 << 20);
        assert!(large.error(413).contains("without records"), "{path}");
        let message = http.call(method, path, &many_values).error(413);
        assert!(message.contains("too many JSON values"), "{path}");
    }
    http.put("/config", json!({"a": many_values})).ok();
    let records = " ".repeat(5 << 20) + r#"{"records":[{"value":1}]}"#;
    let v2 = http.with("content-type", JSON_RECORDS);
    assert_eq!(
        v2.post("/topics/t", records).ok()["offsets"][0]["offset"],
        0
    );
}

#[test]
fn records_count_with_the_memory_that_they_take_when_parsed() {
    let node = node_with_topic(&["http.request.max.bytes=1000000"]);
    allow(&node, "bob", AclOperation::Write, Topic, "t");
    set_quota(&node, "bob", "producer_byte_rate", 100.0);
    let bob = user(&node, "bob").with("content-type", JSON_RECORDS);
    // The quota keeps the requests waiting. Their text alone would not count at all.
    let body = json!({"records": vec![json!({}); 20_000]});
    let waiting = [(); 3].map(|()| begin(&bob, "POST", "/topics/t", &body));
    let mut refused = eventually("a response", || {
        let has_response = |socket: &&BufReader<TcpStream>| {
            socket.get_ref().set_nonblocking(true).unwrap();
            socket.get_ref().peek(&mut [0]).is_ok()
        };
        let socket = waiting.iter().find(has_response)?.get_ref();
        socket.set_nonblocking(false).unwrap();
        Some(BufReader::new(socket))
    });
    let message = HttpResponse::read(&mut refused).unwrap().error(503);
    assert!(message.contains("this user"), "{message}");
}

#[test]
fn size_limit_of_kafka_requests_applies() {
    let node = TestNode::start(&["socket.request.max.bytes=100000"]);
    let http = Http::to(node.address()).with("content-type", JSON_RECORDS);
    let answer = http.call_without_body("POST", "/topics/t", 100_001);
    assert!(answer.error(413).contains("socket.request.max.bytes"));
    let record = json!({"value": {"type": "STRING", "data": "x".repeat(100_001)}});
    let path = "/v3/clusters/any/topics/t/records";
    let line = Http::to(node.address()).post(path, record).body;
    assert!(line.contains("socket.request.max.bytes"), "{line}");
}

#[test]
fn memory_limit_of_kafka_requests_applies() {
    let node = TestNode::start(&[
        "socket.request.max.bytes=1000000",
        "queued.max.request.bytes=2000000",
    ]);
    let http = Http::to(node.address()).with("content-type", JSON_RECORDS);
    let body = " ".repeat(999_000) + r#"{"records":[{"value":1}]}"#;
    http.post("/topics/t", &body).ok();
    let unfinished = http.with("content-length", "1000000");
    let unfinished = unfinished.head("POST", "/topics/t") + &" ".repeat(500_000);
    let mut socket = http.connect().unwrap().into_inner();
    socket.write_all(unfinished.as_bytes()).unwrap();
    let body = body.replacen(&" ".repeat(200_000), "", 1);
    eventually("the end of the memory", || {
        if http.post("/topics/t", &body).status == 503 {
            return Some(());
        }
        // The unfinished request may have been the one that was refused.
        socket = http.connect().unwrap().into_inner();
        socket.write_all(unfinished.as_bytes()).unwrap();
        None
    });
}
