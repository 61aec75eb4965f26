//! Full disks.

use std::fs;
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, FindCoordinatorRequest};
use klamm_base::ErrorCode;

use crate::audit::records::{ON, wait_for};
use crate::bucket::{Directory, QUICK, assert_reads};
use crate::cli::served::Served;
use crate::cli::terminal::Terminal;
use crate::disk_faults::{STORAGE, SmallDisk, assert_records, write};
use crate::support::Client;
use crate::support::everyday::{error, text, topic_name};
use crate::support::process::{Launch, own_port};

/// Writes records of 32 KiB until the broker rejects one. Returns the offset of that one.
fn write_until_rejected(client: &mut Client, topic: &str, from: i64) -> i64 {
    for n in from..10_000 {
        match write(client, topic, 0, n) {
            Ok(offset) => assert_eq!(offset, n),
            Err(code) => {
                assert_eq!(Some(code), STORAGE);
                return n;
            }
        }
    }
    panic!("the disk never gets full");
}

/// Writes a record as soon as the broker accepts it again.
fn write_when_possible(client: &mut Client, topic: &str, n: i64) {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        match write(client, topic, 0, n) {
            Ok(offset) => return assert_eq!(offset, n),
            Err(code) => assert_eq!(Some(code), STORAGE),
        }
        assert!(
            Instant::now() < deadline,
            "the broker still rejects records after there is space"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn full_disk_rejects_producers_and_serves_everything_else() {
    let Some(disk) = SmallDisk::mount(24 << 20) else {
        return;
    };
    let mut broker = Launch::with(&[
        "log.segment.bytes=1048576",
        "log.segment.delete.delay.ms=0",
        "log.retention.ms=-1",
    ])
    .data(disk.data())
    .start();
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    client.make_topic("other");
    let count = write_until_rejected(&mut client, "t", 0);
    assert!(
        count > 400,
        "only {count} records of 32 KiB on a disk of 24 MiB"
    );

    // Reads, commits and new topics use the reserve.
    assert_records(&mut client, "t", 0, count);
    assert_eq!(client.commit("group", "t", count / 2), None);
    assert_eq!(client.committed("group", "t"), Ok(count / 2));
    assert_eq!(client.make_topic("while-full"), 1);
    assert_eq!(write(&mut client, "other", 0, 0).err(), STORAGE);
    assert!(
        broker.said().contains("log.dir.min.free.bytes"),
        "{}",
        broker.said()
    );

    // Deleting records frees space. The broker accepts records again without a restart.
    assert_eq!(client.delete_records("t", count / 2), Ok(count / 2));
    write_when_possible(&mut client, "t", count);
    let count = write_until_rejected(&mut client, "t", count + 1);
    assert_records(&mut client, "t", count - 100, count);

    // A crash in this state loses nothing.
    broker.kill();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_records(&mut client, "t", count - 100, count);
    assert_eq!(client.delete_topic("t"), None);
    write_when_possible(&mut client, "other", 0);
    assert!(broker.is_running());
}

#[test]
fn broker_continues_when_a_completely_full_disk_has_space_again() {
    let Some(disk) = SmallDisk::mount(24 << 20) else {
        return;
    };
    let mut broker = Launch::with(&["log.segment.bytes=1048576"])
        .data(disk.data())
        .start();
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    for n in 0..50 {
        assert_eq!(write(&mut client, "t", 0, n), Ok(n));
    }
    assert_eq!(client.commit("group", "t", 7), None);
    let ballast = disk.fill();
    let count = write_until_rejected(&mut client, "t", 50);
    assert_records(&mut client, "t", 0, count);
    assert_eq!(client.committed("group", "t"), Ok(7));
    broker.kill();
    fs::remove_file(ballast).unwrap();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    write_when_possible(&mut client, "t", count);
    let ballast = disk.fill();
    let count = write_until_rejected(&mut client, "t", count + 1);
    fs::remove_file(ballast).unwrap();
    write_when_possible(&mut client, "t", count);
    assert_eq!(client.commit("group", "t", 8), None);
    assert_records(&mut client, "t", 0, count + 1);
    broker.stop();
}

#[test]
fn secured_node_starts_on_a_full_disk() {
    let Some(disk) = SmallDisk::mount(24 << 20) else {
        return;
    };
    let (at, data) = (Terminal::without_broker(), disk.data());
    let data = data.display();
    let serve = format!("--secure --data {data} --listen 127.0.0.1:{}", own_port());
    let login = format!("--command-config {data}/security/client.properties");
    let node = Served::start(&at, &serve);
    at.ok(&format!("topic create orders {login}"));
    at.ok_with("one\n", &format!("produce orders {login}"));
    disk.fill();
    node.stop();
    // The stop may have freed some space.
    fs::write(disk.dir.path().join("more"), vec![0; 24 << 20]).unwrap_err();

    let node = Served::start(&at, &serve);
    assert!(node.said().contains("cannot write a new certificate"));
    let read = at.ok(&format!("consume orders --from-beginning -e {login}"));
    assert_eq!(read, "one\n");
    at.ok(&format!("topic delete orders --yes {login}"));
}

#[test]
fn partitions_without_disk_space_are_created_later() {
    let Some(disk) = SmallDisk::mount(24 << 20) else {
        return;
    };
    let first = tempfile::tempdir().unwrap();
    let settings = [
        "num.partitions=4",
        "offsets.topic.num.partitions=4",
        // Or the broker would soon notice the full disk, and put the partitions on the other one.
        "log.dir.min.free.bytes=0",
    ];
    let mut broker = Launch::with(&settings)
        .data(first.path())
        .data(disk.data())
        .start();
    let mut client = Client::connect(broker.address());
    let ballast = disk.fill();
    assert_eq!(client.make_topic("t"), 4);
    broker.wait_until_it_says("cannot host a partition");
    let produce = |client: &mut Client, partition| write(client, "t", partition, 0);
    let absent: Vec<i32> = (0..4)
        .filter(|p| produce(&mut client, *p).is_err())
        .collect();
    assert!(!absent.is_empty(), "both directories get partitions");
    assert_eq!(
        produce(&mut client, absent[0]),
        Err(ErrorCode::NotLeaderOrFollower),
        "the partition exists, but has no leader here"
    );
    assert_eq!(
        produce(&mut client, 4),
        Err(ErrorCode::UnknownTopicOrPartition)
    );
    // __consumer_offsets is created on the same disks.
    let find = |n| FindCoordinatorRequest::default().with_key(text(&format!("group {n}")));
    (0..8).for_each(|n| drop(client.call(3, &find(n))));
    broker.wait_until_it_says("cannot host a partition partition=__consumer_offsets-");
    fs::remove_file(ballast).unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    for partition in absent {
        while produce(&mut client, partition) != Ok(0) {
            assert!(
                Instant::now() < deadline,
                "partition {partition} is still missing after there is space"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    for n in 0..8 {
        assert_eq!(client.commit(&format!("group {n}"), "t", n), None);
    }
    assert_eq!(
        broker
            .said()
            .matches("cannot host a partition partition=t-")
            .count(),
        3,
        "each partition is reported once\n{}",
        broker.said()
    );
    broker.stop();
}

#[test]
fn full_metadata_disk_rejects_new_topics_until_it_has_space() {
    let Some(disk) = SmallDisk::mount(24 << 20) else {
        return;
    };
    let second = tempfile::tempdir().unwrap();
    let mut broker = Launch::with(&[])
        .data(disk.data())
        .data(second.path())
        .start();
    let mut client = Client::connect(broker.address());
    let create = |client: &mut Client, name: &str| {
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(1)
            .with_replication_factor(1);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(30_000);
        error(client.call(5, &request).topics[0].error_code)
    };
    assert_eq!(create(&mut client, "before"), None);
    let ballast = disk.fill();
    for _ in 0..3 {
        assert_eq!(create(&mut client, "after"), STORAGE);
    }
    fs::remove_file(ballast).unwrap();
    assert_eq!(create(&mut client, "after"), None);
    broker.stop();
}

#[test]
fn full_disk_gives_up_uploaded_segments_of_a_tiered_topic() {
    let (Some(disk), directory) = (SmallDisk::mount(24 << 20), Directory::new()) else {
        return;
    };
    // The records of these tests are years old.
    let own = ["log.local.retention.bytes=1000000000", &directory.setting()];
    let settings = [&QUICK[..], &own].concat();
    let broker = Launch::with(&settings).data(disk.data()).start();
    let mut client = Client::connect(broker.address());
    client.create_topic(
        "t",
        &[("retention.ms", "-1"), ("segment.ms", "9999999999999")],
    );
    // Twice the disk.
    (0..1500).for_each(|n| write_when_possible(&mut client, "t", n));
    assert_reads(&mut client, "t", 0..1500);
}

#[test]
fn topic_is_deleted_and_recorded_on_a_full_disk_although_the_audit_log_is_required() {
    let Some(disk) = SmallDisk::mount(24 << 20) else {
        return;
    };
    let settings = [
        ON[0],
        ON[1],
        "audit.required=true",
        "log.segment.delete.delay.ms=0",
    ];
    let broker = Launch::with(&settings).data(disk.data()).start();
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    write_until_rejected(&mut client, "t", 0);
    disk.fill();
    let at = Terminal::of(broker.bootstrap());
    // More than fits into the last block of the topic.
    for _ in 0..100 {
        client.delete_records("unknown", 1).unwrap_err();
    }
    let check = at.run("audit --check --output json").stdout;
    let report: serde_json::Value = serde_json::from_str(&check).unwrap();
    let is_complete = report["records"].as_u64() > Some(200);
    assert!(is_complete || check.contains("has not copied"), "{check}");
    assert_eq!(client.delete_topic("t"), None);
    let deleted = "User:ANONYMOUS change Success DeleteTopics topic:t";
    wait_for(&at, "", &[deleted]);
}

#[test]
fn buffer_of_the_audit_log_does_not_fill_a_small_disk() {
    let Some(disk) = SmallDisk::mount(24 << 20) else {
        return;
    };
    let settings = [ON[0], "audit.buffer.bytes=20MiB"];
    let broker = Launch::with(&settings).data(disk.data()).start();
    broker.wait_until_it_says("more than half of the free space");
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    client.produce("t", &[b"x"]);
}
