//! Version 2 of the REST proxy without producing: topics, consumer instances, and reading a partition.

mod cluster;
mod formats;
mod groups;
mod instances;
mod rights;
mod topics;

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::client::{Http, HttpResponse};
use crate::support::everyday::batch;
use crate::support::waiting::eventually;
use crate::support::{Client, TestNode};

/// Groups form at once, and topics have two partitions.
const QUICK: [&str; 3] = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "num.partitions=2",
];

/// A node with the topic `t`.
fn node(more: &[&str]) -> (TestNode, Http, Client) {
    let node = TestNode::start(&[&QUICK, more].concat());
    let (http, mut kafka) = (Http::to(node.address()), node.connect());
    kafka.make_topic("t");
    (node, http, kafka)
}

fn produce(kafka: &mut Client, partition: i32, values: &[&str]) {
    let values: Vec<_> = values.iter().map(|it| it.as_bytes()).collect();
    kafka
        .try_produce("t", partition, -1, batch(&values))
        .unwrap();
}

fn media_type(format: &str) -> String {
    format!("application/vnd.kafka.{format}.v2+json")
}

fn values(records: &Value) -> Value {
    let records = records.as_array().unwrap();
    records.iter().map(|it| it["value"].clone()).collect()
}

/// `{"partitions":[…]}` for partitions of `t`.
fn partitions(numbers: &[i32]) -> Value {
    let entry = |number| json!({"topic": "t", "partition": number});
    json!({"partitions": numbers.iter().map(entry).collect::<Value>()})
}

/// `{"offsets":[…]}` for partition 0 of `t`.
fn offset(offset: i64) -> Value {
    json!({"offsets": [{"topic": "t", "partition": 0, "offset": offset}]})
}

/// An instance in the group `g`.
#[derive(Clone)]
struct Instance {
    http: Http,
    path: String,
}

impl Instance {
    /// Unless the settings differ, it reads JSON from the beginning, and waits long for records.
    #[track_caller]
    fn create(http: &Http, settings: Value) -> Self {
        let mut all = json!({"format": "json", "auto.offset.reset": "earliest", "consumer.request.timeout.ms": 20_000});
        let more = settings.as_object().unwrap().clone();
        all.as_object_mut().unwrap().extend(more);
        let created = http.post("/consumers/g", all).ok();
        let (uri, base) = (created["base_uri"].as_str().unwrap(), &http.address);
        let path = uri.strip_prefix(&format!("http://{base}")).unwrap().into();
        let http = http.clone();
        Self { http, path }
    }

    #[track_caller]
    fn subscribed(http: &Http, settings: Value) -> Self {
        let instance = Self::create(http, settings);
        instance
            .post("/subscription", json!({"topics": ["t"]}))
            .ok();
        instance
    }

    /// It reads partition 0.
    #[track_caller]
    fn assigned(http: &Http, settings: Value) -> Self {
        let instance = Self::create(http, settings);
        instance.post("/assignments", partitions(&[0])).ok();
        instance
    }

    fn through(&self, address: SocketAddr) -> Self {
        let (http, path) = (Http::to(address), self.path.clone());
        Self { http, path }
    }

    fn call(&self, method: &str, path: &str, body: impl ToString) -> HttpResponse {
        self.http.call(method, &(self.path.clone() + path), body)
    }

    fn get(&self, path: &str) -> HttpResponse {
        self.call("GET", path, "")
    }

    fn post(&self, path: &str, body: impl ToString) -> HttpResponse {
        self.call("POST", path, body)
    }

    /// The values of one call.
    #[track_caller]
    fn read(&self) -> Value {
        values(&self.get("/records").ok())
    }

    /// The committed offset of partition 0; null if there is none.
    #[track_caller]
    fn committed(&self) -> Value {
        self.call("GET", "/offsets", partitions(&[0])).ok()["offsets"][0]["offset"].clone()
    }

    /// Returns the partitions when it has this many.
    fn wait_for_partitions(&self, count: usize) -> Value {
        eventually(&format!("an assignment of {count} partitions"), || {
            let assigned = self.get("/assignments").ok()["partitions"].clone();
            (assigned.as_array()?.len() == count).then_some(assigned)
        })
    }

    /// Sends a call for records, and disconnects without reading the response.
    fn abandon_read(&self) {
        use std::io::{Read, Write};
        let mut socket = self.http.connect().unwrap().into_inner();
        let request = self
            .http
            .request("GET", &format!("{}/records", self.path), "");
        socket.write_all(request.as_bytes()).unwrap();
        // This call takes longer than it takes the other one to begin waiting.
        assert_eq!(self.get("/records?timeout=200").ok(), json!([]));
        socket.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(socket.read(&mut [0]).unwrap_or(0), 0, "it has answered");
    }
}
