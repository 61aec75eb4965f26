//! A topic with original records. It is written and read with Kafka's protocol.

use std::cell::RefCell;

use bytes::Bytes;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::owned::decode;
use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::{Client, TestNode};

pub const PARTITIONS: usize = 3;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stored {
    pub partition: i32,
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// What a way in can set beside partition, key and value.
#[derive(Clone, Copy, PartialEq)]
pub enum Keeps {
    Nothing,
    Headers,
    All,
}

pub struct Topic {
    pub name: String,
    pub at: Terminal,
    pub http: Http,
    pub originals: Vec<Stored>,
    pub schema_id: i64,
    schema: String,
    kafka: RefCell<Client>,
    /// The end of each partition when it was last read.
    ends: RefCell<[i64; PARTITIONS]>,
}

impl Topic {
    pub fn create(node: &TestNode, name: &str) -> Self {
        let at = Terminal::at(node);
        at.ok(&format!(
            "topic create {name} -p {PARTITIONS} --config retention.ms=-1"
        ));
        Self {
            name: name.into(),
            at,
            http: Http::to(node.address()),
            originals: Vec::new(),
            schema_id: 0,
            schema: String::new(),
            kafka: RefCell::new(node.connect()),
            ends: RefCell::default(),
        }
    }

    /// Registers a schema for the keys and the values. Returns the bytes before a payload.
    pub fn register(&mut self, format: &str, schema: &str) -> Vec<u8> {
        for part in ["key", "value"] {
            let path = format!("/subjects/{}-{part}/versions", self.name);
            let answer = self
                .http
                .post(&path, json!({"schemaType": format, "schema": schema}));
            self.schema_id = answer.ok()["id"].as_i64().unwrap();
        }
        self.schema = schema.into();
        [&[0][..], &(self.schema_id as i32).to_be_bytes()].concat()
    }

    /// The records must be sorted by partition.
    pub fn write(&mut self, records: Vec<Stored>) {
        for it in &records {
            let mut batch = BatchBuilder::new(Codec::None);
            let headers = it
                .headers
                .iter()
                .map(|(name, value)| (&name[..], value.as_deref()));
            batch.push(
                it.timestamp,
                it.key.as_deref(),
                it.value.as_deref(),
                headers,
            );
            let kafka = self.kafka.get_mut();
            kafka
                .try_produce(&self.name, it.partition, -1, batch.build())
                .unwrap();
        }
        assert_eq!(self.appended(), records);
        self.originals = records;
    }

    /// The partition and the offset of each original.
    pub fn positions(&self) -> Vec<(i32, usize)> {
        let partitions = self.originals.chunk_by(|a, b| a.partition == b.partition);
        let positions =
            partitions.flat_map(|records| records.iter().map(|it| it.partition).zip(0..));
        positions.collect()
    }

    /// The records since the previous call, sorted by partition.
    pub fn appended(&self) -> Vec<Stored> {
        let mut all = Vec::new();
        for (partition, end) in (0..).zip(self.ends.borrow_mut().iter_mut()) {
            // A response ends with its segment, and distant timestamps start new ones.
            loop {
                let mut kafka = self.kafka.borrow_mut();
                let fetched = kafka.try_fetch(&self.name, partition, *end, 50 << 20);
                let bytes = fetched.unwrap().records;
                if bytes.is_empty() {
                    break;
                }
                for batch in decode(&bytes, usize::MAX) {
                    for record in batch.unwrap().records().map(Result::unwrap) {
                        *end = record.offset + 1;
                        all.push(Stored {
                            partition,
                            timestamp: record.timestamp,
                            key: record.key,
                            value: record.value,
                            headers: record.headers,
                        });
                    }
                }
            }
        }
        all
    }

    /// Asserts that the records since the previous check are these.
    #[track_caller]
    pub fn assert_appended(&self, expected: &[Stored], keeps: Keeps, way: &str) {
        let compared = |mut it: Stored| {
            if keeps != Keeps::All {
                it.timestamp = 0;
            }
            if keeps == Keeps::Nothing {
                it.headers.clear();
            }
            it
        };
        let (name, schema, appended) = (&self.name, &self.schema, self.appended());
        assert_eq!(appended.len(), expected.len(), "{name}, {way}: {schema}");
        for (copy, original) in appended.into_iter().zip(expected) {
            assert_eq!(
                compared(copy),
                compared(original.clone()),
                "{name}, {way}: {schema}"
            );
        }
    }

    #[track_caller]
    pub fn assert_copied(&self, keeps: Keeps, way: &str) {
        self.assert_appended(&self.originals, keeps, way);
    }
}
