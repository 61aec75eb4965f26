//! `klamm topic copy`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use super::keys::{keyed, places};
use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::cluster::Cluster;
use crate::support::delaying_proxy::{ARRIVALS, DelayingProxy};
use crate::support::process::Launch;
use crate::transactions::by_hand::{Speaks, Txn};

#[test]
fn records_are_copied_completely_and_once() {
    let (here, there) = (TestNode::start(&[]), TestNode::start(&[]));
    let at = Terminal::at(&here);
    at.ok("topic create orders -p 3 --config retention.ms=-1");
    let input: String = (0..1000).map(|n| format!("key{n}:value{n}\n")).collect();
    at.ok_with(
        &input,
        "produce orders -K : -H a=b --timestamp 1700000000000",
    );
    let to = format!("--to {}", there.address());
    let copied = at.ok(&format!("topic copy orders {to}"));
    assert_eq!(
        copied,
        "Copied 1000 records of orders to orders, in 3 partitions.\n"
    );

    let all = "consume orders --from-beginning -e --output json";
    let sorted = |at: &Terminal| {
        let text = at.ok(all);
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let other = Terminal::at(&there);
    assert_eq!(
        sorted(&at),
        sorted(&other),
        "partitions, offsets and all fields"
    );
    assert!(
        other
            .ok("topic describe orders")
            .contains("retention.ms=-1")
    );

    let again = at.ok(&format!("topic copy orders {to}"));
    assert!(again.starts_with("Copied 0 records"), "{again}");
    at.ok_with("new\n", "produce orders");
    let later = at.ok(&format!("topic copy orders {to}"));
    assert!(later.starts_with("Copied 1 record "), "{later}");
    assert_eq!(sorted(&at), sorted(&other));
}

#[test]
fn killed_copy_continues_without_duplicates() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 2");
    // Some records are equal, so only their number and position show whether one was copied.
    let kills = klamm_base::skip::repetitions(4);
    let input: String = (0..50_000 * kills)
        .map(|n| format!("{}\n", n / 7))
        .collect();
    at.ok_with(&input, "produce orders --timestamp 1700000000000");
    for _ in 0..kills {
        let mut copy = Command::new(env!("CARGO_BIN_EXE_klamm"))
            .args(["topic", "copy", "orders", "backup"])
            .env("KLAMM_BOOTSTRAP_SERVER", node.address().to_string())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the binary starts");
        let before = copied(&at);
        while copied(&at) == before && copy.try_wait().expect("it can be waited for").is_none() {}
        let _ = copy.kill();
        copy.wait().expect("it ends");
    }
    at.ok("topic copy orders backup");
    for partition in ["0", "1"] {
        let read = |topic: &str| {
            at.ok(&format!(
                "consume {topic} -p {partition} --from-beginning -e"
            ))
        };
        assert!(
            read("orders") == read("backup"),
            "partition {partition} differs"
        );
    }
}

#[test]
fn late_request_of_a_killed_copy_writes_nothing_twice() {
    let mut broker = Launch::default().in_memory().on_own_port().start();
    let proxy = DelayingProxy::before(&mut broker);
    let at = Terminal::of(broker.bootstrap());
    at.ok("topic create orders -p 1");
    // With a new record, the batches of the two runs differ.
    for new in ["", "new\n"] {
        for arrival in ARRIVALS {
            at.ok_with("a\nb\nc\n", "produce orders");
            proxy.kill_and_run_again("topic copy orders backup", arrival, || {
                at.ok_with(new, "produce orders");
            });
            let read = |topic: &str| at.ok(&format!("consume {topic} --from-beginning -e"));
            assert_eq!(read("backup"), read("orders"), "{arrival:?}");
        }
    }
}

#[test]
fn copy_waits_for_records_above_the_high_watermark_and_survives_their_leader() {
    let source = TestNode::start(&[]);
    let mut target = Cluster::start(3, &["broker.session.timeout.ms=60000"]);
    let (at, there) = (
        Terminal::at(&source),
        Terminal::of(target.nodes[1].bootstrap()),
    );
    at.ok("topic create orders -p 1");
    let input: String = (0..100).map(|n| format!("{n}\n")).collect();
    at.ok_with(&input, "produce orders");
    there.ok("topic create orders --replica-assignment 1:2:3");
    target.wait_until_in_sync("orders", 3);
    let segment = target.nodes[1]
        .log_of("orders", 0)
        .join(format!("{:020}.log", 0));
    let size = || std::fs::metadata(&segment).map_or(0, |it| it.len());
    let copy = format!("topic copy orders --to {}", target.nodes[1].address());

    target.nodes[2].pause();
    let mut killed = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(copy.split(' '))
        .env("KLAMM_BOOTSTRAP_SERVER", source.address().to_string())
        .spawn()
        .expect("the binary starts");
    crate::support::waiting::eventually("records at a follower", || (size() > 0).then_some(()));
    killed.kill().expect("it waits for the stalled follower");
    killed.wait().expect("it ends");
    at.fails(1, &format!("{copy} --timeout 3"), &["not replicated yet"]);

    target.nodes[0].kill();
    target.nodes[2].resume();
    at.ok(&format!("{copy} --timeout 60"));
    assert_eq!(there.ok("consume orders --from-beginning -e"), input);
}

#[test]
fn copy_continues_although_the_target_has_deleted_its_first_records() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders --config retention.ms=-1");
    at.ok("topic copy orders backup");
    let produce = |topic: &str, input: &str| {
        at.ok_with(input, &format!("produce {topic} --timestamp 1700000000000"));
    };
    let read = || at.ok("consume backup --from-beginning -e");
    // The state after a copy is killed before its next checkpoint.
    produce("orders", "a\nb\nc\nd\n");
    produce("backup", "a\nb\nc\n");
    at.ok("topic delete-records backup --offset 1");
    at.ok("topic copy orders backup");
    assert_eq!(read(), "b\nc\nd\n");

    // Deleted records of other producers do not count as copied.
    produce("backup", "x\ny\n");
    at.ok("topic delete-records backup --offset 5");
    produce("orders", "e\nf\n");
    at.ok("topic copy orders backup");
    assert_eq!(read(), "y\ne\nf\n");
}

/// Number of records in the target.
fn copied(at: &Terminal) -> i64 {
    let listed = at.json("topic list backup");
    listed[0]["records"].as_i64().unwrap_or_default()
}

#[test]
fn lossy_copies_are_rejected() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 2");
    at.ok_with("1\n", "produce orders");
    at.fails(
        2,
        "topic copy orders orders",
        &["cannot be copied to itself"],
    );
    at.fails(2, "topic copy orders", &["<TARGET>"]);

    at.ok("topic create full -p 2");
    at.ok_with("x\n", "produce full --partition 1");
    at.fails(
        1,
        "topic copy orders full",
        &["topic full has records already"],
    );
    at.ok("topic create stamped -p 2 --config message.timestamp.type=LogAppendTime");
    at.fails(
        1,
        "topic copy orders stamped",
        &["does not keep the timestamps"],
    );
}

#[test]
fn a_record_that_fits_only_compressed_is_copied() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders --config max.message.bytes=1000");
    let input = format!("a\n{}\nb\n", "x".repeat(5000));
    at.ok_with(&input, "produce orders -z zstd");
    at.ok("topic copy orders backup");
    assert_eq!(at.ok("consume backup --from-beginning -e"), input);
}

#[test]
fn progress_is_committed_with_a_retention_of_its_own() {
    let node = TestNode::start(&["offsets.topic.num.partitions=1"]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok("topic copy orders backup");
    let (_, commit) = node
        .connect()
        .read_from("__consumer_offsets", 0, 0)
        .pop()
        .unwrap();
    // Version 1 of a committed offset ends with the time of its expiry.
    let expiry = i64::from_be_bytes(*commit.last_chunk().unwrap());
    let year_2500 = 530 * 365 * 24 * 3_600_000;
    assert!(
        commit.starts_with(&[0, 1]) && expiry > year_2500,
        "{commit:?}"
    );
}

#[test]
fn copy_with_more_partitions_has_each_key_where_its_producers_put_it() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 3");
    at.ok("topic create direct -p 8");
    for (input, copied) in [
        (keyed(100), "Copied 100 records"),
        (keyed(50), "Copied 50 records"),
    ] {
        for topic in ["orders", "direct"] {
            at.ok_with(&input, &format!("produce {topic} -K : --partitioner crc32"));
        }
        assert!(
            at.ok("topic copy orders wide --partitions 8")
                .starts_with(copied)
        );
    }
    assert_eq!(places(&at, "wide"), places(&at, "direct"));
    assert_eq!(at.json("topic list wide")[0]["records"], 150);
}

#[test]
fn records_keep_their_meaning_in_a_cluster_with_other_schema_ids() {
    let (source, target) = (TestNode::start(&[]), TestNode::start(&[]));
    let (at, there) = (Terminal::at(&source), Terminal::at(&target));
    let record = |name: &str, first: &str, second: &str| {
        format!(
            r#"{{"type":"record","name":"{name}","fields":[{{"name":"{first}","type":"long"}},{{"name":"{second}","type":"long"}}]}}"#
        )
    };
    at.ok_with(
        &record("Payment", "order", "cents"),
        "schema register payments-value -",
    );
    at.ok_with("\"long\"", "schema register payments-key -");
    there.ok_with(
        &record("Refund", "cents", "order"),
        "schema register refunds-value -",
    );
    at.ok("topic create payments -p 4");
    let input =
        String::from_iter((0..20).map(|n| format!("{n}\t{{\"order\":{n},\"cents\":1999}}\n")));
    let produce = "produce payments -K '\t' --encode=key,value";
    at.ok_with(&input, produce);

    at.ok(&format!("topic copy payments --to {}", target.address()));
    let decoded = |at: &Terminal| {
        let lines = at.ok("consume payments --from-beginning -e --decode --print key");
        std::collections::BTreeSet::from_iter(lines.lines().map(str::to_owned))
    };
    assert_eq!(decoded(&there), decoded(&at));
    let keeping = format!(
        "topic copy payments --keep-schema-ids --to {}",
        target.address()
    );
    at.fails(1, &keeping, &["other schema ids"]);
    let copied = places(&there, "payments");
    there.ok_with(&input, &format!("{produce} --partitioner murmur2"));
    assert_eq!(
        places(&there, "payments"),
        copied,
        "producers there find the keys"
    );

    at.ok(&format!(
        "topic copy payments raw --keep-schema-ids --to {}",
        target.address()
    ));
    assert_eq!(places(&there, "raw"), places(&at, "payments"));

    there.ok_with("\"int\"", "schema register taken-value -");
    let refused = format!("topic copy payments taken --to {}", target.address());
    at.fails(1, &refused, &["schema"]);
    assert_eq!(there.json("topic list taken")[0]["records"], 0);
}

#[test]
fn binary_data_that_looks_like_a_schema_id_is_never_changed() {
    let (source, target) = (TestNode::start(&[]), TestNode::start(&[]));
    let (at, there) = (Terminal::at(&source), Terminal::at(&target));
    at.ok_with("\"int\"", "schema register other-value -");
    there.ok_with("\"string\"", "schema register taken-value -");
    at.ok("topic create cents");
    // The key is the Long 25224514, and the value has the schema of the other topic.
    at.ok_with(
        r#"{"key_base64":"AAAAAAGA5UI=","value_base64":"AAAAAAEC"}"#,
        "produce cents --input json",
    );
    there.file(
        "profile.toml",
        format!("bootstrap-server = '{}'", target.address()),
    );
    let copy = format!(
        "topic copy cents --to-profile {}",
        there.dir().join("profile.toml").display()
    );
    at.fails(1, &copy, &["subject other-value", "--with-schemas"]);
    at.ok(&format!("{copy} --with-schemas value"));
    let copied = there.json("consume cents --from-beginning -e");
    assert_eq!(copied["key_base64"], "AAAAAAGA5UI=");
    assert_eq!(
        there.ok("consume cents --from-beginning -e --decode=value"),
        "1\n"
    );
}

#[test]
fn copy_of_a_grown_topic_ends_with_the_newest_record_of_each_key() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create grown -p 3");
    // Several fetches for each partition.
    let old = String::from_iter((0..12_000).map(|n| format!("key{}:{n:0>1000}\n", n % 100)));
    at.ok_with(&old, "produce grown -K : --timestamp '1h ago'");
    at.ok("topic alter grown --partitions 6");
    at.ok_with(&keyed(100), "produce grown -K :");
    at.ok("topic copy grown wide --partitions 12 --partitioner murmur2");
    let all = at.ok("consume wide --from-beginning -e --print key");
    let last =
        std::collections::BTreeMap::from_iter(all.lines().filter_map(|it| it.split_once('\t')));
    assert_eq!((all.lines().count(), last.len()), (12_100, 100));
    assert!(last.iter().all(|(key, value)| key[3..] == **value));
}

#[test]
fn copy_does_not_guess_the_partitioner() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create one -p 1");
    at.ok_with(&keyed(20), "produce one -K :");
    at.fails(1, "topic copy one wide --partitions 8", &["--partitioner"]);
    at.ok("topic copy one wide --partitioner crc32");
    at.ok_with(&keyed(20), "produce one -K :");
    at.fails(
        1,
        "topic copy one wide --partitioner murmur2",
        &["with crc32"],
    );
    at.ok("topic copy one wide");
    assert!(places(&at, "wide").values().all(|it| it.len() == 1));
}

#[test]
fn copies_that_start_together_write_each_record_once() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 2");
    at.ok("topic copy orders backup");
    for round in 1..=5 {
        at.ok_with(&keyed(100), "produce orders -K :");
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| at.run("topic copy orders backup"));
            }
        });
        at.ok("topic copy orders backup");
        assert_eq!(copied(&at), round * 100);
    }
}

#[test]
fn merging_copy_waits_for_the_older_records_behind_an_open_transaction() {
    let node = TestNode::start(&[]);
    let (at, mut client) = (Terminal::at(&node), node.connect());
    at.ok("topic create grown -p 2");
    let mut txn = Txn::init(&mut client, "payments", Speaks::V2);
    txn.send(&mut client, "grown", 0, "other").unwrap();
    at.ok_with("old", "produce grown --key k -p 0");
    at.ok_with("new", "produce grown --key k -p 1");
    let mut copy = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args("topic copy grown one --partitions 1".split(' '))
        .env("KLAMM_BOOTSTRAP_SERVER", node.address().to_string())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(copy.stderr.take().unwrap()).lines();
    assert!(said.any(|line| line.unwrap().contains("the copy waits")));
    txn.end(&mut client, true);
    assert!(copy.wait().unwrap().success());
    assert_eq!(
        at.ok("consume one --from-beginning -e --key k"),
        "old\nnew\n"
    );
}

#[test]
fn schema_versions_keep_their_order_whatever_the_order_of_the_records() {
    let (source, target) = (TestNode::start(&[]), TestNode::start(&[]));
    let (at, there) = (Terminal::at(&source), Terminal::at(&target));
    at.ok("topic create counts");
    for schema in ["\"int\"", "\"long\""] {
        at.ok_with(schema, "schema register shop.Count -");
    }
    for value in ["AAAAAAIC", "AAAAAAEC"] {
        at.ok_with(
            &format!(r#"{{"value_base64":"{value}"}}"#),
            "produce counts --input json",
        );
    }
    at.ok(&format!(
        "topic copy counts --with-schemas value --to {}",
        target.address()
    ));
    assert_eq!(
        there.ok("export --only schemas"),
        at.ok("export --only schemas")
    );
}
