//! HTTP has the limits, deadlines and quotas of the Kafka protocol.

mod bodies;
mod console;
mod deadlines;
mod proxy;
mod quotas;
mod refusals;
mod shares;

use std::io::{BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::client::{Http, HttpResponse, read_chunk};
use super::secured::user;
use super::v3::cluster_path;
use crate::support::TestNode;

const JSON_RECORDS: &str = "application/vnd.kafka.json.v2+json";

fn create_topic(http: &Http, name: &str) {
    let topics = cluster_path(http) + "/topics";
    http.post(&topics, json!({ "topic_name": name })).ok();
}

/// A secured node with the topic `t`.
fn node_with_topic(more: &[&str]) -> TestNode {
    let node = super::secured::node(&[&["offsets.topic.num.partitions=1"], more].concat());
    create_topic(&user(&node, "admin"), "t");
    node
}

/// A schema whose text has a little more than `bytes`. Each `number` gives another one.
fn schema(number: usize, bytes: usize) -> Value {
    let doc = format!("{number} {}", "x".repeat(bytes));
    let text = json!({"type": "record", "name": "R", "doc": doc, "fields": []});
    json!({"schema": text.to_string()})
}

/// Sends a request, and leaves its response unread.
fn begin(http: &Http, method: &str, path: &str, body: impl ToString) -> BufReader<TcpStream> {
    let (mut socket, request) = (http.connect().unwrap(), http.request(method, path, body));
    socket.get_mut().write_all(request.as_bytes()).unwrap();
    socket
}

/// A stream of records for the topic `t`.
struct Stream(BufReader<TcpStream>);

impl Stream {
    /// Sends the first record, too.
    fn open(http: &Http, prefix: &str) -> Self {
        let path = format!("{prefix}/v3/clusters/any/topics/t/records");
        let head = http
            .with("transfer-encoding", "chunked")
            .head("POST", &path);
        let mut stream = Self(http.connect().unwrap());
        stream.0.get_mut().write_all(head.as_bytes()).unwrap();
        stream.send();
        assert_eq!(HttpResponse::read_head(&mut stream.0).unwrap().status, 200);
        stream
    }

    fn send(&mut self) {
        self.0.get_mut().write_all(b"2\r\n{}\r\n").unwrap();
    }

    /// The next line; null at the end.
    fn receive(&mut self) -> Value {
        let line = read_chunk(&mut self.0).unwrap();
        line.map_or(Value::Null, |it| it.parse().unwrap())
    }
}
