//! Leader elections after power failures and lost logs, and the output of the status and of `klamm
//! cluster elect`.

use std::fs;

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use serde_json::{Value, json};

use crate::cluster::identity::back_up;
use crate::support::cluster::Cluster;
use crate::support::process::Launch;

const TOPIC: &str = "orders";

/// Three nodes that all have 100 records. The first node leads.
fn cluster(flush: &str) -> Cluster {
    let cluster = Cluster::start(3, &[]);
    cluster.runs(&format!(
        "topic create {TOPIC} --replica-assignment 1:2:3 --config flush={flush}"
    ));
    (0..5).for_each(|_| cluster.write(TOPIC, 20));
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster.assert_replicas_are_equal(TOPIC);
    cluster
}

fn cut_in_half(cluster: &Cluster, node: usize) {
    let segment = cluster.nodes[node]
        .log_of(TOPIC, 0)
        .join(format!("{:020}.log", 0));
    let file = fs::File::options().write(true).open(segment).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
}

#[test]
fn replica_that_lost_its_directory_after_a_clean_stop_does_not_empty_the_others() {
    let mut cluster = cluster("auto");
    for node in [2, 1, 0] {
        cluster.nodes[node].stop();
    }
    fs::remove_dir_all(cluster.nodes[0].log_of(TOPIC, 0)).unwrap();
    cluster.start_together(&[0, 2]);
    cluster.wait_for_status("the latest records may be on stopped node 2");
    cluster.nodes[1].start_again();
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster.wait_for_records(TOPIC, 100);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn two_of_three_nodes_suffice_after_a_power_failure() {
    let mut cluster = cluster("auto");
    cluster.power_off(&[0, 1, 2]);
    cluster.start_together(&[1, 2]);
    cluster.wait_for_records(TOPIC, 100);
    cluster.write(TOPIC, 1);
    assert_eq!(
        cluster.wait_for_status("node 1 is down")["events"],
        json!([])
    );
}

#[test]
fn nodes_wait_for_the_leader_that_was_stopped_last() {
    let mut cluster = cluster("auto");
    for node in [2, 1] {
        cluster.nodes[node].stop();
    }
    let written = cluster.klamm(&["produce", TOPIC, "--acks", "1"], "alone\n");
    assert!(written.status.success(), "{written:?}");
    cluster.nodes[0].stop();
    cluster.start_together(&[1, 2]);
    cluster.wait_for_status("the latest records may be on stopped node 1");
    cluster.nodes[0].start_again();
    cluster.wait_for_records(TOPIC, 101);
}

#[test]
fn best_log_leads_after_a_power_failure_of_all_nodes_and_the_status_says_so() {
    let mut cluster = cluster("background");
    cluster.power_off(&[0, 1, 2]);
    cut_in_half(&cluster, 0);
    cut_in_half(&cluster, 1);
    cluster.start_together(&[0, 1]);
    cluster.wait_for_status("the latest records may be on stopped node 3");
    cluster.nodes[2].start_again();
    cluster.wait_for_records(TOPIC, 100);
    let status = cluster.wait_for_status("orders-0 from offset 100");
    // If a checkpoint of the high watermark was written in time, the torn batches are an event, too.
    let mut events = status["events"].as_array().unwrap().iter();
    assert!(
        events.any(|it| it["kind"] == "unclean_election"),
        "{status}"
    );
}

#[test]
fn unclean_election_shows_the_logs_asks_and_chooses_the_best_one() {
    let mut cluster = cluster("background");
    cluster.power_off(&[0, 1, 2]);
    cut_in_half(&cluster, 0);
    cluster.start_together(&[0, 1]);
    cluster.wait_for_status("klamm cluster elect --unclean");
    let plan = cluster.runs("cluster elect --unclean --dry-run --output json");
    let plan = &serde_json::from_str::<Value>(&plan).unwrap()[0];
    assert_eq!(
        (&plan["candidate"], &plan["loses_records_of"]),
        (&json!(2), &json!([3]))
    );
    assert_eq!(plan["replicas"][1]["end_offset"], 100);
    let unconfirmed = cluster.klamm(&["cluster", "elect", "--unclean"], "");
    assert_eq!(unconfirmed.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&unconfirmed.stderr).contains("nothing was changed"));
    cluster.runs("cluster elect --unclean --yes");
    cluster.wait_for_records(TOPIC, 100);
}

#[test]
fn preferred_election_gives_a_restarted_node_its_partitions() {
    let mut cluster = cluster("auto");
    cluster.nodes[0].stop();
    cluster.nodes[0].start_again();
    cluster.wait_until_in_sync(TOPIC, 3);
    assert_ne!(cluster.leader(TOPIC, 0), 0);
    assert!(
        cluster
            .runs("cluster elect")
            .ends_with("Elected 1 leader.\n")
    );
    cluster.wait_for("the first node leads", || {
        (cluster.leader(TOPIC, 0) == 0).then_some(())
    });
}

#[test]
fn log_of_a_topic_that_was_deleted_while_a_node_was_down_is_removed() {
    let mut cluster = cluster("auto");
    cluster.nodes[2].kill();
    cluster.runs(&format!("topic delete {TOPIC}"));
    cluster.nodes[2].start_again();
    assert!(!cluster.nodes[2].log_of(TOPIC, 0).exists());
}

#[test]
fn status_names_the_only_replica_on_a_disk_that_is_gone() {
    let mut cluster = Cluster::start(1, &[]);
    let disks = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let launch = Launch::default()
        .data(disks[0].path())
        .data(disks[1].path());
    let first = cluster.nodes[0].address();
    cluster
        .nodes
        .push(launch.on_own_port().joining(first).start());
    cluster.runs("topic create single --replica-assignment 2,2");
    let number = cluster.wait_for("a log on the second disk", || {
        (0..2).find(|n| disks[1].path().join(format!("single-{n}")).exists())
    });
    cluster.nodes[1].stop();
    fs::remove_dir_all(disks[1].path()).unwrap();
    cluster.nodes[1].start_again();
    cluster.wait_for_status(&format!("single-{number} from offset 0"));
}

#[test]
fn empty_node_that_waits_to_join_lists_its_apis_and_is_named_by_the_status() {
    let mut cluster = cluster("auto");
    for node in [1, 2] {
        cluster.nodes[node].kill();
    }
    cluster.wait_for_status("no_controller");
    fs::remove_dir_all(cluster.nodes[1].data()).unwrap();
    cluster.nodes[1].begin_again();
    let status = cluster.wait_for_status("an empty node that waits to join answers");
    assert!(
        status["next_step"]
            .as_str()
            .unwrap()
            .contains("klamm cluster recover")
    );
    // librdkafka gives up idempotence for good if InitProducerId is missing.
    let versions = cluster.ask(1, 3, &ApiVersionsRequest::default()).unwrap();
    assert!(
        versions
            .api_keys
            .iter()
            .any(|api| api.api_key == ApiKey::InitProducerId as i16)
    );
}

#[test]
fn status_explains_a_node_that_waits_for_the_others() {
    let mut cluster = cluster("auto");
    cluster.power_off(&[0, 1, 2]);
    cluster.nodes[1].begin_again();
    cluster.wait_for("the status names the waiting node", || {
        let said = String::from_utf8(cluster.klamm(&["cluster", "status"], "").stderr).unwrap();
        (said.contains("(2) have not joined") && said.contains("klamm cluster recover"))
            .then_some(())
    });
}

#[test]
fn status_names_the_only_replica_on_a_disk_that_was_set_back() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs(&format!("topic create {TOPIC} --replica-assignment 3"));
    cluster.write(TOPIC, 20);
    let snapshot = back_up(&mut cluster.nodes[2]);
    cluster.write(TOPIC, 20);
    cluster.nodes[2].stop();
    fs::remove_dir_all(cluster.nodes[2].data()).unwrap();
    fs::rename(snapshot.path(), cluster.nodes[2].data()).unwrap();
    cluster.nodes[2].start_again();
    cluster.wait_for_status("orders-0 from offset 20");
}
