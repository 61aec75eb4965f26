//! Commands put a key where the existing records of the topic have it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::terminal::Terminal;
use crate::support::TestNode;

/// The partitions in which each key has records.
pub fn places(at: &Terminal, topic: &str) -> BTreeMap<String, BTreeSet<i64>> {
    let mut places = BTreeMap::<_, BTreeSet<_>>::new();
    for line in at
        .ok(&format!(
            "consume {topic} --from-beginning -e --output json"
        ))
        .lines()
    {
        let record: Value = serde_json::from_str(line).unwrap();
        let key = format!("{}{}", record["key"], record["key_base64"]);
        places
            .entry(key)
            .or_default()
            .insert(record["partition"].as_i64().unwrap());
    }
    places
}

pub fn keyed(count: usize) -> String {
    (0..count).map(|n| format!("key{n}:{n}\n")).collect()
}

#[test]
fn tombstones_reach_the_records_of_each_partitioner() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let mut layouts = BTreeSet::new();
    for hash in ["murmur2", "crc32", "fnv1a"] {
        at.ok(&format!("topic create {hash} -p 6"));
        at.ok_with(
            &keyed(20),
            &format!("produce {hash} -K : --partitioner {hash}"),
        );
        let before = places(&at, hash);
        let tombstones = String::from_iter((0..20).map(|n| format!("key{n}:NULL\n")));
        let ran = at.pipe(
            &tombstones,
            &format!("produce {hash} -K : --null-marker NULL"),
        );
        assert!(
            ran.code == Some(0) && !ran.stderr.contains("warning"),
            "{ran:?}"
        );
        assert_eq!(places(&at, hash), before);
        layouts.insert(before);
    }
    assert_eq!(layouts.len(), 3);
}

#[test]
fn mixture_is_reported_only_when_a_key_is_hashed() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create mixed -p 6");
    for hash in ["murmur2", "crc32"] {
        at.ok_with(
            &keyed(50),
            &format!("produce mixed -K : --partitioner {hash}"),
        );
    }
    let line = "produce mixed --input json";
    at.pipe(r#"{"key":"a","value":"1"}"#, line).failed(
        0,
        line,
        &["different partitioners", "--partitioner"],
    );
    let placed = at.pipe(r#"{"key":"a","value":"1","partition":2}"#, line);
    assert!(
        placed.code == Some(0) && !placed.stderr.contains("warning"),
        "{placed:?}"
    );
}

#[test]
fn adding_partitions_says_how_many_keys_move() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create keyed plain -p 2");
    at.ok_with(&keyed(200), "produce keyed -K :");
    at.ok_with("a\n", "produce plain");
    at.fails(
        0,
        "topic alter keyed --partitions 4 --dry-run",
        &["% of the keys of keyed move", "of 200 keys"],
    );
    at.fails(
        0,
        "topic add-partitions keyed -n 2",
        &["% of the keys of keyed move"],
    );
    assert_eq!(at.run("topic alter plain --partitions 4").stderr, "");
}
