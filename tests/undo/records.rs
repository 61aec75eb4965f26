//! Records that DeleteRecords or a changed config has removed.

use klamm_base::ErrorCode;

use super::*;

fn start_of(at: &Terminal, topic: &str) -> serde_json::Value {
    at.json(&format!("topic offsets {topic}"))[0]["earliest"].clone()
}

#[test]
fn deleted_records_are_hidden_and_return_in_place_or_in_a_copy() {
    let (mut node, at, mut client) = start(&[]);
    at.ok("topic create t --config segment.ms=1");
    for value in [b"a", b"b", b"c"] {
        client.produce("t", &[value]);
    }
    assert_eq!(client.delete_records("t", 2), Ok(2));
    let mut client = restart(&mut node);
    assert_eq!(
        client.try_fetch("t", 0, 0, 1).err(),
        Some(ErrorCode::OffsetOutOfRange)
    );
    assert_eq!(values(&at, "t"), ["c"]);
    assert_eq!(at.json("topic list --deleted")[0]["records"], 2);

    at.ok("topic restore t --as copy");
    assert_eq!((values(&at, "copy").len(), values(&at, "t").len()), (3, 1));
    client.produce("t", &[b"d"]);
    at.ok("topic restore t");
    assert_eq!(values(&at, "t"), ["a", "b", "c", "d"]);
}

#[test]
fn lowered_retention_is_undone_together_with_its_deletions() {
    let (_node, at, _) = start(&[]);
    at.ok("topic create t --config retention.ms=30d");
    at.ok_with("a\nb\n", "produce t");
    at.ok("topic alter t --config retention.ms=1 --yes");
    wait_until("the records expire", || start_of(&at, "t") == 2);
    assert!(
        at.ok("topic restore t")
            .contains("retention.ms is reset to 2592000000")
    );
    assert_eq!(values(&at, "t"), ["a", "b"]);
}

#[test]
fn ordinary_expiry_and_the_purges_of_kafka_streams_skip_the_trash() {
    let (_node, at, mut client) = start(&[]);
    at.ok("topic create short --config retention.ms=1");
    at.ok("topic create app-x-repartition");
    for topic in ["short", "app-x-repartition"] {
        at.ok_with("a\n", &format!("produce {topic}"));
    }
    assert_eq!(client.delete_records("app-x-repartition", 1), Ok(1));
    wait_until("the record expires", || start_of(&at, "short") == 1);
    assert_eq!(trash(&at), [""; 0]);
}

#[test]
fn every_replica_keeps_the_deleted_records() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.create_topic(0, "t", 1, 3);
    let leader = cluster.leader("t", 0);
    let at = Terminal::of(cluster.nodes[(leader + 1) % 3].bootstrap());
    at.ok_with("a\nb\n", "produce t");
    at.ok("topic delete-records t --all");
    cluster.nodes[leader].kill();
    cluster.leader_besides("t", 0, Some(leader));
    assert_eq!(values(&at, "t"), [""; 0]);
    at.ok("topic restore t");
    wait_until("the records", || values(&at, "t") == ["a", "b"]);
}
