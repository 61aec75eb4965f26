//! A topic and a worker are a complete queue.

use std::thread;

use super::*;
use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::share::{ACCEPT, RELEASE, Session};

const LETTERS: &str = "__dead-letters-workers";

fn work(at: &Terminal, options: &str) -> String {
    at.ok(&format!("consume jobs --share-group workers {options}"))
}

#[test]
fn only_the_first_group_of_a_topic_begins_at_its_earliest_record() {
    let cluster = Cluster::start(3, &[]);
    let at = Terminal::of(cluster.bootstrap());
    for topic in ["jobs", "events"] {
        at.ok(&format!("topic create {topic}"));
        at.ok_with("a\nb\n", &format!("produce {topic}"));
    }
    commit(&cluster, "billing", "events", 2);
    assert_eq!(work(&at, "-n 2"), "a\nb\n");
    assert_eq!(at.ok("consume jobs --share-group audit -e"), "");
    assert_eq!(at.ok("consume events --share-group workers -e"), "");
}

#[test]
fn first_retry_is_immediate_and_the_second_waits() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create jobs");
    at.ok_with("a\nb\n", "produce jobs");
    assert_eq!(work(&at, "-n 1"), "a\n");
    let mut worker = Session::open(node.address(), "jobs", 0).unwrap();
    for delivery in [1, 2] {
        assert_eq!(worker.take(10), [(1, delivery)]);
        worker.acknowledge(&[(1, RELEASE)]).unwrap();
    }
    at.ok_with("c\n", "produce jobs");
    assert_eq!(worker.take(10), [(2, 1)]);
    worker.acknowledge(&[(2, ACCEPT)]).unwrap();
    assert_eq!(worker.take(10), [(1, 3)]);
}

#[test]
fn dead_letters_need_no_config_and_survive_a_failover() {
    let mut cluster = Cluster::start(3, &[]);
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic create jobs");
    at.ok_with("secret\nfine\n", "produce jobs");
    assert_eq!(work(&at, "-n 1 --reject"), "secret\n");
    cluster.wait_for_records(LETTERS, 1);
    let letter = at.ok(&format!(
        "consume {LETTERS} --from-beginning -e --print headers"
    ));
    assert!(!letter.contains("secret"), "{letter}");

    cluster.wait_until_in_sync(LETTERS, 3);
    let leader = cluster.leader(LETTERS, 0);
    cluster.nodes[leader].kill();
    cluster.leader_besides(LETTERS, 0, Some(leader));
    at.ok("share redrive workers --execute");
    assert_eq!(work(&at, "-n 2"), "fine\nsecret\n");
}

#[test]
fn topic_that_cannot_take_dead_letters_is_refused() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let set = "config alter --group workers --config errors.deadletterqueue.topic.name=dlq.jobs";
    at.fails(1, set, &["dlq.jobs", "does not exist"]);
    at.ok("topic create dlq.jobs");
    at.fails(1, set, &["errors.deadletterqueue.group.enable"]);
    at.ok("topic alter dlq.jobs -c errors.deadletterqueue.group.enable=true");
    at.ok(set);
}

#[test]
fn skipped_job_is_sent_back_only_on_request() {
    let cluster = Cluster::start(1, &[]);
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic create jobs");
    at.ok_with("failed\nskipped\n", "produce jobs");
    work(&at, "-n 1 --reject");
    work(&at, "-n 1 --release");
    at.ok("share skip workers jobs:0 1");
    cluster.wait_for_records(LETTERS, 2);
    let sent = |options: &str| {
        at.ok(&format!("share redrive workers --execute {options}"));
        at.ok("consume jobs --offset 2 -e")
    };
    assert_eq!(sent(""), "failed\n");
    assert_eq!(sent(""), "failed\n");
    assert_eq!(sent("--skipped-jobs"), "failed\nskipped\n");
    assert_eq!(sent("--skipped-jobs"), "failed\nskipped\n");
}

#[test]
fn redrives_at_the_same_time_send_each_job_once() {
    const JOBS: usize = 600;
    let cluster = Cluster::start(3, &[]);
    cluster.runs("topic create jobs");
    cluster.write("jobs", JOBS);
    cluster.runs(&format!(
        "consume jobs --share-group workers -n {JOBS} --reject"
    ));
    cluster.wait_for_records(LETTERS, JOBS);
    thread::scope(|scope| {
        for node in &cluster.nodes {
            let at = Terminal::of(node.bootstrap());
            scope.spawn(move || at.run("share redrive workers --execute"));
        }
    });
    cluster.runs("share redrive workers --execute");
    let sent = cluster.runs(&format!("consume jobs --offset {JOBS} -e"));
    let mut sent = Vec::from_iter(sent.lines().map(|it| it.parse::<usize>().unwrap()));
    sent.sort_unstable();
    assert_eq!(sent, Vec::from_iter(0..JOBS));
}
