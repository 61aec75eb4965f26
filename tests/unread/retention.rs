//! A record expires only after its arrival has, and stays while a group needs it.

use super::*;
use crate::cli::terminal::Terminal;
use crate::support::process::Launch;

/// Returns when every node has deleted a new record with a short retention.
fn wait_for_retention(cluster: &Cluster, witness: &str) {
    let count = cluster.nodes.len();
    cluster.runs(&format!(
        "topic create {witness} -r {count} -c retention.ms=1"
    ));
    backfill(cluster, witness, 1);
    for node in &cluster.nodes {
        let first = node.log_of(witness, 0).join(format!("{:020}.log", 0));
        cluster.wait_for("an expired record", || (!first.exists()).then_some(()));
    }
    wait_for_start(cluster, witness, 1);
}

fn arrival(log: &Path) -> SystemTime {
    let filled = segments(log).into_iter().map(|it| it.metadata().unwrap());
    let filled = filled.filter(|it| it.len() > 0);
    filled.map(|it| it.modified().unwrap()).max().unwrap()
}

#[test]
fn old_timestamps_stay_for_a_whole_retention_after_their_arrival() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.runs("topic create default");
    cluster.runs("topic create set -c retention.ms=3d");
    for topic in ["default", "set"] {
        backfill(&cluster, topic, 10);
    }
    wait_for_retention(&cluster, "first");
    assert_eq!(["default", "set"].map(|it| start_of(&cluster, it)), [0, 0]);

    age(&mut cluster, &["default", "set"], 4 * DAY);
    wait_for_start(&cluster, "set", 10);
    let leader = cluster.leader("default", 0);
    cluster.nodes[leader].stop();
    cluster.leader_besides("default", 0, Some(leader));
    cluster.nodes[leader].start_again();
    wait_for_retention(&cluster, "second");
    assert_eq!(start_of(&cluster, "default"), 0);

    age(&mut cluster, &["default"], 8 * DAY);
    wait_for_start(&cluster, "default", 10);
}

#[test]
fn arrival_survives_a_clean_restart_and_a_reassignment() {
    let mut cluster = Cluster::start(2, &QUICK);
    cluster.runs("topic create t --replica-assignment 1");
    backfill(&cluster, "t", 10);
    age(&mut cluster, &["t"], 6 * DAY);
    cluster.nodes[0].stop();
    cluster.nodes[0].start_again();
    cluster.runs("topic reassign t --replicas 2");
    cluster.nodes[1].stop();
    let age = arrival(&cluster.nodes[1].log_of("t", 0)).elapsed().unwrap();
    assert!((6 * DAY..7 * DAY).contains(&age), "{age:?}");

    cluster.nodes[1].start_again();
    cluster.runs("topic alter t -c retention.ms=5d");
    wait_for_start(&cluster, "t", 10);
}

#[test]
fn default_retention_waits_for_a_group_through_a_failover() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.runs("topic create set -c retention.ms=7d");
    cluster.runs("topic create unread");
    cluster.runs("topic create nobodys");
    let topics = ["set", "unread", "nobodys"];
    topics.iter().for_each(|it| backfill(&cluster, it, 10));
    commit(&cluster, "billing", "set", 4);
    commit(&cluster, "billing", "unread", 4);
    commit(&cluster, "search", "unread", 10);
    commit(&cluster, "klamm-copy-to-backup", "nobodys", 4);

    age(&mut cluster, &topics, 8 * DAY);
    wait_for_start(&cluster, "set", 10);
    wait_for_start(&cluster, "nobodys", 10);
    wait_for_description(&cluster, "unread", "6 expired records");
    wait_for_description(&cluster, "unread", "for group billing");

    let leader = cluster.leader("unread", 0);
    cluster.nodes[leader].kill();
    cluster.leader_besides("unread", 0, Some(leader));
    wait_for_description(&cluster, "unread", "for group billing");
    cluster.nodes[leader].start_again();
    cluster.wait_for_records("unread", 10);

    commit(&cluster, "billing", "unread", 10);
    wait_for_start(&cluster, "unread", 10);
}

#[test]
fn records_are_held_only_in_spare_space_of_every_replica() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.runs("topic create t --replica-assignment 1:2:3");
    backfill(&cluster, "t", 10);
    commit(&cluster, "billing", "t", 4);
    age(&mut cluster, &["t"], 8 * DAY);
    wait_for_description(&cluster, "t", "for group billing");

    let follower = (cluster.leader("t", 0) + 1) % 3;
    cluster.nodes[follower].stop();
    cluster.nodes[follower].start_with(&["log.retention.unread.min.free.percent=100"]);
    wait_for_start(&cluster, "t", 10);
}

#[test]
fn new_leader_finds_its_holds_before_the_next_check_of_retention() {
    let mut cluster = Cluster::start(3, &QUICK[1..]);
    cluster.runs("topic create t");
    backfill(&cluster, "t", 10);
    commit(&cluster, "billing", "t", 4);
    age(&mut cluster, &["t"], 8 * DAY);
    wait_for_description(&cluster, "t", "for group billing");
    let leader = cluster.leader("t", 0);
    cluster.nodes[leader].kill();
    cluster.leader_besides("t", 0, Some(leader));
    wait_for_description(&cluster, "t", "for group billing");
}

#[test]
fn setting_a_longer_retention_warns_of_the_held_records() {
    let mut cluster = Cluster::start(1, &QUICK);
    for topic in ["held", "fresh"] {
        cluster.runs(&format!("topic create {topic}"));
        backfill(&cluster, topic, 10);
        commit(&cluster, "billing", topic, 4);
    }
    age(&mut cluster, &["held"], 20 * DAY);
    wait_for_description(&cluster, "held", "for group billing");
    let at = Terminal::of(cluster.bootstrap());
    let warns = |topic| {
        let ran = at.run(&format!(
            "topic alter {topic} -c retention.ms=14d --dry-run"
        ));
        ran.stderr.contains("10 records")
    };
    assert_eq!(["held", "fresh"].map(warns), [true, false]);
}

#[test]
fn setting_a_longer_retention_warns_if_the_held_records_are_unknown() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create default --replica-assignment 3");
    cluster.runs("topic create set --replica-assignment 3 -c retention.ms=1d");
    cluster.nodes[2].stop();
    let at = Terminal::of(cluster.nodes[0].bootstrap());
    let warns = |topic| {
        let ran = at.run(&format!(
            "topic alter {topic} -c retention.ms=14d --dry-run"
        ));
        assert_eq!(ran.code, Some(0), "{ran:?}");
        ran.stderr.contains("may delete records")
    };
    assert_eq!(["default", "set"].map(warns), [true, false]);
}

#[test]
fn waiting_dead_letter_keeps_its_job() {
    let mut cluster = Cluster::start(1, &QUICK);
    cluster.runs("topic create jobs");
    backfill(&cluster, "jobs", 2);
    cluster.runs("consume jobs --share-group workers -n 1 --reject");
    cluster.runs("consume jobs --share-group workers -n 1");
    cluster.wait_for_records("__dead-letters-workers", 1);

    cluster.runs("topic create dlq.later -c errors.deadletterqueue.group.enable=true");
    cluster
        .runs("config alter --group workers --config errors.deadletterqueue.topic.name=dlq.later");

    age(&mut cluster, &["jobs"], 8 * DAY);
    wait_for_description(&cluster, "jobs", "2 expired records");
    cluster.runs("share redrive workers --from __dead-letters-workers --execute");
    assert_eq!(
        cluster.runs("consume jobs --share-group workers -n 1"),
        "old\n"
    );
    // The job that was sent back has a new timestamp.
    cluster.runs("topic delete-records jobs --offset 3");
    cluster.wait_for("no hold", || {
        (!cluster.runs("topic describe jobs").contains("expired")).then_some(())
    });
}

#[test]
fn node_refuses_to_start_without_the_retention_of_its_last_start() {
    for (before, on_purpose) in [
        ("log.retention.ms=-1", "log.retention.hours=168"),
        ("log.retention.hours=720", "log.retention.ms=604800000"),
        ("log.cleanup.policy=compact", "log.cleanup.policy=delete"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let launch = |settings: &[&str]| Launch::with(settings).data(dir.path());
        launch(&[before]).start().kill();
        for _ in 0..2 {
            launch(&[]).refused().says(&[before, "--config"]);
        }
        launch(&[on_purpose]).start().stop();
        launch(&[]).start().stop();
    }
}

#[test]
fn forgotten_retention_does_not_fall_back_to_one_in_another_unit() {
    let dir = tempfile::tempdir().unwrap();
    let both = ["log.retention.hours=1", "log.retention.ms=86400000"];
    let launch = |settings: &[&str]| Launch::with(settings).data(dir.path());
    launch(&both).start().stop();
    launch(&both[..1]).refused().says(&both[1..]);
}

#[test]
fn member_of_a_cluster_refuses_to_start_without_its_retention() {
    let mut cluster = Cluster::start(3, &["log.retention.ms=-1"]);
    cluster.runs("topic create t");
    cluster.nodes[2].stop();
    let forgetful = Launch::with(&[]).data(cluster.nodes[2].data());
    forgetful.refused().says(&["log.retention.ms=-1"]);
    cluster.nodes[2].start_again();
    cluster.wait_until_in_sync("t", 3);
}
