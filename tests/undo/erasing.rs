//! `--permanent` and `klamm topic erase`.

use super::*;

const NONE: [&str; 0] = [];

#[test]
fn permanent_deletions_leave_no_byte_in_any_file() {
    let (node, at, mut client) = start(&[]);
    at.ok("topic create t u");
    client.produce("t", &[b"FIRST-TOPIC"]);
    client.delete_topic("t");
    at.ok("topic create t");
    client.produce("t", &[b"SECOND-TOPIC"]);
    client.produce("u", &[b"TRIMMED", b"ERASED", b"kept"]);
    assert_eq!(client.delete_records("u", 1), Ok(1));

    for (line, text) in [
        ("topic delete t --deleted --permanent", "FIRST-TOPIC"),
        ("topic delete t --permanent", "SECOND-TOPIC"),
        ("topic delete-records u --deleted --permanent", "TRIMMED"),
        ("topic delete-records u --offset 2 --permanent", "ERASED"),
    ] {
        assert_ne!(files_with(node.data(), text), NONE, "before {line}");
        assert!(at.ok(line).contains("No disk has"));
        assert_eq!(files_with(node.data(), text), NONE, "after {line}");
    }
    assert_eq!(trash(&at), NONE);
    assert_eq!(values(&at, "u"), ["kept"]);
}

#[test]
fn key_is_erased_in_every_partition_and_a_stopped_node_is_named() {
    let mut cluster = Cluster::start(3, &QUICK);
    let at = Terminal::of(cluster.nodes[0].bootstrap());
    at.ok("topic create customers -p 3 -r 3 --config cleanup.policy=compact");
    for partition in [0, 2] {
        at.ok_with(
            "4711:SECRET\n7:kept\n",
            &format!("produce customers --partition {partition} --key-separator :"),
        );
    }
    let id = (1..=3).find(|id| cluster.node_of(*id) == Some(2)).unwrap();
    cluster.nodes[2].stop();
    at.run("topic erase customers --key 4711").failed(
        1,
        "topic erase customers --key 4711",
        &[&format!("node {id}"), "repeat"],
    );
    assert_eq!(files_with(cluster.nodes[1].data(), "SECRET"), NONE);

    cluster.nodes[2].start_again();
    cluster.wait_until_in_sync("customers", 3);
    let report = at.json("topic erase customers --key 4711");
    assert_eq!(report["erased"], true);
    for node in &cluster.nodes {
        assert_eq!(files_with(node.data(), "SECRET"), NONE);
    }
    let read = at.ok("consume customers --from-beginning -e -f %k=%V,");
    let mut read = Vec::from_iter(read.trim().split_terminator(','));
    read.sort();
    assert_eq!(read, ["4711=-1", "4711=-1", "7=4", "7=4"]);
}

#[test]
fn key_is_erased_in_deleted_records_and_with_a_schema() {
    let (node, at, _) = start(&[]);
    at.ok("topic create t --config cleanup.policy=compact,delete");
    at.ok_with("key:HIDDEN\n", "produce t --key-separator :");
    at.ok("topic delete-records t --all");
    assert_eq!(at.json("topic erase t --key key")["values"], 0);
    assert_eq!(files_with(node.data(), "HIDDEN"), NONE);

    at.ok_with("0x41:text\nA:BYTES\n", "produce t --key-separator :");
    at.fails(
        1,
        "topic erase t --key 0x41",
        &["two such keys", "0x30783431"],
    );
    assert_eq!(at.json("topic erase t --key 0x41 --hex")["values"], 1);
    assert!(values(&at, "t").contains(&"text".to_owned()));

    at.ok_with("\"long\"", "schema register t-key -");
    at.ok_with("4711:ENCODED\n", "produce t --key-separator : --encode=key");
    at.fails(1, "topic erase t --key 4712", &["not text"]);
    assert_eq!(at.json("topic erase t --key 4711")["values"], 1);
    assert_eq!(files_with(node.data(), "ENCODED"), NONE);
}

#[test]
fn erasure_names_the_trash_and_dead_letters_with_commands_that_work() {
    let (node, at, mut client) = start(&[]);
    at.ok("topic create jobs");
    at.ok_with("k:SECRET\n", "produce jobs --key-separator :");
    at.fails(
        1,
        "topic erase jobs --key k",
        &["compacted", "delete-records"],
    );
    at.ok("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true");
    at.ok("config alter --group workers --config errors.deadletterqueue.topic.name=dlq.jobs --config errors.deadletterqueue.copy.record.enable=true");
    at.ok("consume jobs --share-group workers --from-beginning -n 1 --reject");
    wait_until("the letter", || {
        at.run("share redrive workers").stdout.contains("1 record")
    });
    client.delete_topic("jobs");
    at.ok("topic create jobs --config cleanup.policy=compact");

    let said = at.run("topic erase jobs --key k");
    assert_eq!(said.code, Some(1));
    assert!(
        said.stderr.contains("the trash") && said.stderr.contains("dead-letter topic"),
        "{}",
        said.stderr
    );
    for advice in said
        .stderr
        .split('`')
        .filter_map(|it| it.strip_prefix("klamm "))
    {
        at.ok(advice);
    }
    at.ok("topic erase jobs --key k");
    assert_eq!(files_with(node.data(), "SECRET"), NONE);
}

#[test]
fn erasure_names_a_mirror_which_is_erased_with_the_same_command() {
    let ((source, at, _), (target, there, _)) = (start(&[]), start(&[]));
    at.ok("topic create t --config cleanup.policy=compact");
    at.ok_with("k:SECRET\n", "produce t --key-separator :");
    there.ok(&format!(
        "link create east --topics t --from {}",
        source.bootstrap()
    ));
    let mirrored = || {
        there
            .run("consume t --from-beginning -e -f %k,")
            .stdout
            .matches(',')
            .count()
    };
    wait_until("the record is mirrored", || mirrored() == 1);
    at.run("topic erase t --key k")
        .failed(1, "topic erase t --key k", &["link east"]);
    wait_until("the tombstone is mirrored", || mirrored() == 2);
    there.ok("topic erase t --key k");
    assert_eq!(files_with(target.data(), "SECRET"), NONE);
}
