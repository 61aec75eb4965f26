//! Producing through the REST proxy. The records are read back with Kafka's protocol.

mod cluster;
mod limits;
mod schemas;
mod stream;
mod v2;
mod v3;

use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};

use klamm_protocol::record::owned::{Record, decode};
use serde_json::{Value, json};

use super::client::{Http, HttpResponse, read_chunk};
use super::v3::cluster_path;
use crate::support::Client;

/// A client for one format of version 2.
fn v2(http: &Http, format: &str) -> Http {
    http.with(
        "content-type",
        &format!("application/vnd.kafka.{format}.v2+json"),
    )
}

fn create_topic(http: &Http, name: &str, partitions: i32, configs: &[(&str, &str)]) {
    let configs = configs
        .iter()
        .map(|it| json!({"name": it.0, "value": it.1}));
    let configs = Value::from_iter(configs);
    let topic = json!({"topic_name": name, "partitions_count": partitions, "configs": configs});
    http.post(&format!("{}/topics", cluster_path(http)), topic)
        .ok();
}

fn records_path(topic: &str) -> String {
    format!("/v3/clusters/any/topics/{topic}/records")
}

/// Sends records in version 3, and returns the receipts.
#[track_caller]
fn send(http: &Http, topic: &str, records: &[Value]) -> Vec<Value> {
    let body: String = records.iter().map(Value::to_string).collect();
    let answer = http.post(&records_path(topic), body);
    assert_eq!(answer.status, 200, "{answer:?}");
    receipts(&answer.body)
}

fn receipts(text: &str) -> Vec<Value> {
    text.lines()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

fn string(text: &str) -> Value {
    json!({"type": "STRING", "data": text})
}

/// One field of each item.
fn each(items: &[Value], field: &str) -> Value {
    items.iter().map(|it| it[field].clone()).collect()
}

fn stored(address: SocketAddr, topic: &str, partition: i32) -> Vec<Record> {
    let fetched = Client::connect(address).try_fetch(topic, partition, 0, 50 << 20);
    let bytes = fetched.unwrap().records;
    let mut all = Vec::new();
    for batch in decode(&bytes, usize::MAX) {
        all.extend(batch.unwrap().records().map(Result::unwrap));
    }
    all
}

/// Null is `-`.
fn values(records: &[Record]) -> Vec<&str> {
    let values = records.iter().map(|it| it.value.as_deref().unwrap_or(b"-"));
    values.map(|it| str::from_utf8(it).unwrap()).collect()
}

/// A chunked request whose response has begun.
struct Stream(BufReader<TcpStream>);

impl Stream {
    fn open(http: &Http, topic: &str) -> Self {
        let mut socket = http.connect().unwrap();
        let head = http
            .with("transfer-encoding", "chunked")
            .head("POST", &records_path(topic));
        socket.get_mut().write_all(head.as_bytes()).unwrap();
        assert_eq!(HttpResponse::read_head(&mut socket).unwrap().status, 200);
        Self(socket)
    }

    /// Sends all chunks at once. An empty one ends the request.
    fn send(&mut self, chunks: &[impl AsRef<str>]) {
        let chunks = chunks.iter().map(AsRef::as_ref);
        let all: String = chunks
            .map(|it| format!("{:x}\r\n{it}\r\n", it.len()))
            .collect();
        self.0.get_mut().write_all(all.as_bytes()).unwrap();
    }

    fn receive(&mut self, count: usize) -> Vec<Value> {
        let mut all = Vec::new();
        while all.len() < count {
            all.extend(receipts(
                &read_chunk(&mut self.0).unwrap().expect("a receipt"),
            ));
        }
        all
    }

    /// The receipts up to the end of the response.
    fn rest(mut self) -> Vec<Value> {
        let chunks = std::iter::from_fn(|| read_chunk(&mut self.0).unwrap());
        receipts(&chunks.collect::<String>())
    }
}
