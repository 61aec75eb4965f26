//! `klamm consume --share-group`.

use crate::support::TestNode;
use crate::support::cluster::Cluster;
use crate::terminal::Terminal;

#[test]
fn a_worker_takes_only_the_records_that_it_prints() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true");
    at.ok("config alter --group workers -a share.delivery.count.limit=2 \
           -a errors.deadletterqueue.topic.name=dlq.jobs -a errors.deadletterqueue.copy.record.enable=true");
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
