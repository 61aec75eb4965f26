//! The audit log stops no client, and every loss shows.

use super::records::{summary, wait_for};
use super::{launch, login, terminal};
use crate::authorization::rights::log_in;
use crate::support::Client;
use crate::support::everyday::batch;
use crate::support::waiting::eventually;

#[test]
fn change_keeps_its_first_record_through_a_kill_which_is_a_gap() {
    let mut broker = launch(&[]).on_own_port().start();
    let (at, admin) = (terminal(broker.bootstrap()), login("admin"));
    at.ok(&format!("topic create t {admin}"));
    broker.kill();
    broker.start_again();
    wait_for(
        &at,
        &admin,
        &["User:admin change Unknown CreateTopics topic:t"],
    );
    let gaps = eventually("the gap", || {
        let check = at.run(&format!("audit --check {admin}"));
        (check.code == Some(1)).then_some(check.stdout)
    });
    assert!(
        gaps.contains("did not stop cleanly") && !gaps.contains("lacks"),
        "{gaps}"
    );
}

#[test]
fn failed_buffer_stops_only_required_changes_and_recovers_by_itself() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = launch(&["audit.enable=false"])
        .data(&data)
        .on_own_port()
        .start();
    let (at, admin) = (terminal(broker.bootstrap()), login("admin"));
    at.ok(&format!("topic create t {admin}"));
    let obstacle = data.path().join("audit-buffer");
    for (setting, code) in [("audit.required=false", 0), ("audit.required=true", 1)] {
        broker.stop();
        std::fs::create_dir_all(&obstacle).unwrap();
        broker.start_with(&["audit.enable=true", "audit.access.topics=*", setting]);
        let created = at.run(&format!("topic create n{code} {admin}"));
        assert_eq!(
            (created.code, created.stderr.contains("audit.required")),
            (Some(code), code == 1)
        );
        at.ok_with("x\n", &format!("produce t {admin}"));
        at.ok(&format!("consume t --from-beginning -n 1 {admin}"));
    }
    eventually("the problem", || {
        at.run(&format!("cluster status {admin}"))
            .stdout
            .contains("cannot write the buffer of its audit log")
            .then_some(())
    });
    std::fs::remove_dir(&obstacle).unwrap();
    wait_for(
        &at,
        &admin,
        &[
            "User:admin change Failure CreateTopics topic:n1",
            "User:admin access Success WRITE topic:t",
        ],
    );
    at.ok(&format!("topic create n1 {admin}"));
    // The process that has created n0 never got a buffer.
    let check = at.run(&format!("audit --check {admin}"));
    let gaps = check.stdout.matches("started without a buffer").count();
    assert_eq!((check.code, gaps), (Some(1), 1), "{}", check.stdout);
}

#[test]
fn records_wait_while_the_topic_is_unavailable_and_a_flood_is_reported() {
    let settings = ["cluster.secret=0123456789abcdef", "audit.buffer.bytes=1MiB"];
    let mut nodes = launch(&settings).start_cluster(3);
    let (at, admin) = (terminal(nodes[0].bootstrap()), login("admin"));
    nodes[0].wait_until_it_says("any one may fail");
    let described = at.json(&format!("topic describe __audit {admin}"));
    assert_eq!(
        described[0]["partitions"][0]["replicas"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
    nodes[1].pause();
    nodes[2].pause();
    let mut ann = Client::connect(nodes[0].address());
    log_in(&mut ann, "ann");
    for number in 0..3000 {
        assert!(
            ann.try_produce(&format!("secret-{number}"), 0, 1, batch(&[b"x"]))
                .is_err()
        );
    }
    nodes[0].wait_until_it_says("has dropped");
    log_in(&mut Client::connect(nodes[0].address()), "admin");
    nodes[1].resume();
    nodes[2].resume();
    let records = wait_for(
        &at,
        &admin,
        &[
            "User:ann denial Failure WRITE topic:secret-0",
            "node Failure DropRecords",
        ],
    );
    assert!(
        records
            .iter()
            .filter(|it| summary(it).contains("secret-"))
            .count()
            > 200
    );
    assert!(
        at.run(&format!("audit --check {admin}"))
            .stdout
            .contains("Node 1 dropped")
    );

    nodes[2].kill();
    let check = at.run(&format!("audit --check {admin}"));
    assert!(
        check.stdout.contains("no answer from node 3"),
        "{}{}",
        check.stdout,
        check.stderr
    );
}
