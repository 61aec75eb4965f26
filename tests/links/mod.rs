//! Links between two klamm nodes, judged by docs/links.md. `tests/simulation/faults/` adds failures, and
//! `tests/frameworks/` has Kafka as the source.

mod failover;
mod faulty_source;
mod forwarding;
mod groups;
mod logins;
mod other_registries;
mod other_sources;
mod promotion;
mod records;
mod relay;
mod schemas;
mod security;
mod stops;
mod surfaces;

use klamm_base::ErrorCode;
use serde_json::Value;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::everyday::{batch, error, produce_request};
use crate::support::node::Client;
use crate::support::waiting::eventually;

const SMALL: [&str; 6] = [
    // Batches with old and new timestamps share a segment, so that one fetch reads all.
    "log.roll.hours=1000000",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=250",
];

/// A node with a terminal and a connection.
struct Site {
    client: Client,
    at: Terminal,
    node: TestNode,
}

impl Site {
    fn start(settings: &[&str]) -> Self {
        let node = TestNode::start(&[&SMALL, settings].concat());
        Self {
            client: node.connect(),
            at: Terminal::at(&node),
            node,
        }
    }

    /// A source with the topic `t`, which has the values `a` and `b`, and a node that mirrors it.
    fn pair(options: &str) -> (Self, Self) {
        let (mut source, mut target) = (Self::start(&[]), Self::start(&[]));
        source.client.create_topic("t", &[]);
        source.client.produce("t", &[b"a", b"b"]);
        target.link(&source, options);
        target.await_end("t", 2);
        (source, target)
    }

    fn link(&self, source: &Self, options: &str) {
        self.at.ok(&format!(
            "link create old --from {} --topics .* {options}",
            source.node.address()
        ));
    }

    fn status(&self) -> Value {
        self.at.json("link status old")
    }

    /// Waits until the status has these words.
    fn await_status(&self, words: &str) -> String {
        eventually(words, || {
            Some(self.at.ok("link status old")).filter(|it| it.contains(words))
        })
    }

    fn await_end(&mut self, topic: &str, end: i64) {
        eventually(&format!("offset {end} of {topic}"), || {
            let offsets = self.at.run(&format!("topic offsets {topic} --output json"));
            let offsets: Value = serde_json::from_str(&offsets.stdout).ok()?;
            (offsets[0]["latest"] == end).then_some(())
        });
    }

    fn start_of(&self, topic: &str) -> i64 {
        self.at.json(&format!("topic offsets {topic}"))[0]["earliest"]
            .as_i64()
            .unwrap()
    }

    /// The warnings of a successful command.
    fn warnings(&self, line: &str) -> String {
        let ran = self.at.run(line);
        ran.failed(0, line, &[]);
        ran.stderr
    }

    /// Writes one record to `t` without idempotence.
    fn write_within(&mut self, timeout_ms: i32, value: &str) -> Option<ErrorCode> {
        let request =
            produce_request("t", 0, -1, batch(&[value.as_bytes()])).with_timeout_ms(timeout_ms);
        error(self.client.call(9, &request).responses[0].partition_responses[0].error_code)
    }

    /// The offsets and values of partition 0.
    fn records(&mut self, topic: &str, from: i64) -> Vec<(i64, String)> {
        let records = self.client.read_from(topic, 0, from).into_iter();
        records
            .map(|(offset, value)| (offset, String::from_utf8(value).unwrap()))
            .collect()
    }

    fn values(&mut self, topic: &str) -> Vec<String> {
        self.records(topic, 0)
            .into_iter()
            .map(|(_, value)| value)
            .collect()
    }
}
