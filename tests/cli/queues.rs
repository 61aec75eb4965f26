//! `klamm consume --share-group`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::cluster::Cluster;

#[test]
fn a_worker_takes_only_the_records_that_it_prints() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true");
    at.ok("config alter --group workers --config share.delivery.count.limit=2 \
           --config errors.deadletterqueue.topic.name=dlq.jobs --config errors.deadletterqueue.copy.record.enable=true");
    at.ok_with("a\nb\nc\nd\n", "produce jobs");
    let work = |options: &str| at.ok(&format!("consume jobs --share-group workers {options}"));
    assert_eq!(work("--from-beginning -n 1"), "a\n");
    assert_eq!(work("--from-beginning -n 1 --release"), "b\n");
    assert_eq!(work("-n 1"), "b\n");
    assert_eq!(work("-n 1 --reject"), "c\n");
    assert_eq!(work("--exit-at-end"), "d\n");
    assert_eq!(work("--timeout-ms 100"), "");
    assert_eq!(at.ok("consume dlq.jobs --from-beginning -n 1"), "c\n");
    assert_eq!(at.json("group describe workers")[0]["state"], "Empty");
    at.fails(
        2,
        "consume jobs --share-group workers --grep a",
        &["cannot be used with"],
    );
}

#[test]
fn a_worker_reads_from_all_leaders() {
    let cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, "jobs", 3, 3);
    let at = Terminal::of(cluster.bootstrap());
    let input: String = (0..2000).map(|n| format!("{n}:{n}\n")).collect();
    at.ok_with(&input, "produce jobs -K :");
    let printed = at.ok("consume jobs --share-group workers --from-beginning -n 2000");
    let mut numbers: Vec<i32> = printed.lines().map(|it| it.parse().unwrap()).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..2000));
}

#[test]
fn a_worker_keeps_its_locks_while_its_reader_is_slow() {
    let node = TestNode::start(&["group.share.min.record.lock.duration.ms=1000"]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok("config alter --group workers --config share.record.lock.duration.ms=3000");
    // More than a pipe holds.
    at.ok_with(&format!("{:0>2000}\n", 1).repeat(100), "produce jobs");
    let mut worker = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args("consume jobs --share-group workers --from-beginning -n 100".split(' '))
        .env("KLAMM_BOOTSTRAP_SERVER", node.address().to_string())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut lines = BufReader::new(worker.stdout.take().unwrap()).lines();
    lines.next().expect("the first job").unwrap();
    // Another worker waits for longer than a lock lasts.
    assert_eq!(
        at.ok("consume jobs --share-group workers --timeout-ms 4500"),
        ""
    );
    assert_eq!(lines.count(), 99);
    assert!(worker.wait().unwrap().success());
    assert_eq!(at.ok("consume jobs --share-group workers -e"), "");
}

#[test]
fn reset_to_the_current_offsets_repeats_no_finished_job() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok("config alter --group workers --config share.retry.backoff.ms=600000");
    at.ok_with("a\nb\n", "produce jobs");
    let work = |options: &str| at.ok(&format!("consume jobs --share-group workers {options}"));
    assert_eq!(work("--from-beginning -n 1 --release"), "a\n");
    assert_eq!(work("-n 1"), "b\n");
    at.ok("group reset-offsets workers --all-topics --to-current --execute");
    assert!(!work("--timeout-ms 1000").contains('b'));
}

#[test]
fn redrive_keeps_the_headers_that_the_broker_does_not_write() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true");
    at.ok(
        "config alter --group workers --config errors.deadletterqueue.topic.name=dlq.jobs \
           --config errors.deadletterqueue.copy.record.enable=true",
    );
    at.ok_with(
        "a\n",
        "produce jobs -H __dlq.errors.topic=forged -H __dlq.errors.mine=1",
    );
    at.ok("consume jobs --share-group workers --from-beginning -n 1 --reject");
    at.ok("consume dlq.jobs --from-beginning -n 1");
    at.ok("share redrive workers --execute");
    assert_eq!(
        at.ok("consume jobs -o 1 -n 1 --print headers"),
        "__dlq.errors.mine=1\ta\n"
    );
}

#[test]
fn line_break_in_a_group_name_stays_text_when_the_group_is_configured() {
    let node = TestNode::start(&[]);
    let said = Terminal::at(&node)
        .ok("config alter --group 'a\nb' --config share.auto.offset.reset=earliest");
    assert_eq!(said, "Altered the configuration of group a\\nb.\n");
}

#[test]
fn a_worker_prints_no_misleading_note_about_its_start() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok_with("a\n", "produce jobs");
    at.ok("config alter --group workers --config share.auto.offset.reset=earliest");
    let ran = at.run("consume jobs --share-group workers -n 1");
    assert_eq!(ran.stdout, "a\n");
    assert!(
        !ran.stderr.contains("share.auto.offset.reset"),
        "{}",
        ran.stderr
    );

    at.ok("consume jobs --group billing --from-beginning -n 1");
    let line = "consume jobs --share-group billing --timeout-ms 5000";
    let ran = at.run(line);
    ran.failed(1, line, &["GROUP_ID_NOT_FOUND"]);
    assert!(
        !ran.stderr.contains("share.auto.offset.reset"),
        "{}",
        ran.stderr
    );
}
