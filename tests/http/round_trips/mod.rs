//! What klamm hands out can be given back, and is stored unchanged or refused.
//!
//! The records are generated as bytes, without klamm's encoders. Case `n` uses the seed `n`.
//! `ROUND_TRIPS=100..200` runs other seeds.

mod avro;
mod cases;
mod json_schema;
mod protobuf;
mod random;
mod topic;
mod ways;

use std::ops::Range;

use bytes::Bytes;

use self::random::{Random, Sample};
use self::topic::{PARTITIONS, Stored, Topic};
use crate::support::TestNode;

const RECORDS: usize = 8;

fn seeds() -> Range<u32> {
    let Ok(text) = std::env::var("ROUND_TRIPS") else {
        return 0..klamm_base::skip::repetitions(12);
    };
    let (first, end) = text.split_once("..").expect("a range such as 100..200");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Sorted by partition, as they are read.
fn records(random: &mut Random, part: &dyn Fn(&mut Random) -> Option<Bytes>) -> Vec<Stored> {
    let record = |random: &mut Random| Stored {
        partition: random.below(PARTITIONS) as i32,
        timestamp: random.pick(&[0, 1, 1_714_557_600, 1_714_557_600_123]),
        key: part(random),
        value: part(random),
        headers: random.several(3, |it| (it.pick(&["a", "a", "", "é\n"]).into(), it.bytes())),
    };
    let mut all: Vec<_> = (0..RECORDS).map(|_| record(random)).collect();
    all.sort_by_key(|it| it.partition);
    all
}

fn check_schemas(generate: fn(&mut Random) -> Sample) {
    let node = TestNode::start(&[]);
    for seed in seeds() {
        let mut random = Random::new(seed);
        let sample = generate(&mut random);
        let mut topic = Topic::create(&node, &format!("seed-{seed}"));
        let prefix = topic.register(sample.format, &sample.schema);
        topic.write(records(&mut random, &|random| {
            let payload = &sample.payloads[random.below(sample.payloads.len())];
            (random.below(6) > 0).then(|| [&prefix[..], payload].concat().into())
        }));
        ways::as_bytes(&topic);
        ways::decoded_by_consume(&topic);
        if sample.is_all_in_json {
            ways::decoded_by_console(&topic, sample.message);
            ways::decoded_by_rest(&topic, &sample);
        }
    }
}

#[test]
fn avro_records_survive_every_way_out_and_in() {
    check_schemas(avro::sample);
}

#[test]
fn json_schema_records_survive_every_way_out_and_in() {
    check_schemas(json_schema::sample);
}

#[test]
fn protobuf_records_survive_every_way_out_and_in() {
    check_schemas(protobuf::sample);
}

#[test]
fn records_without_a_schema_survive_every_way_out_and_in() {
    let node = TestNode::start(&[]);
    for seed in seeds() {
        let mut topic = Topic::create(&node, &format!("seed-{seed}"));
        topic.write(records(&mut Random::new(seed), &Random::bytes));
        ways::as_bytes(&topic);
        ways::as_text(&topic);
    }
}
