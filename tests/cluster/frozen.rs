//! klamm's own commands, when a node neither answers nor closes its connections.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use kafka_protocol::messages::FindCoordinatorRequest;

use crate::support::cluster::Cluster;
use crate::support::everyday::text;

#[test]
fn member_of_a_group_outlasts_its_frozen_coordinator() {
    let settings = [
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
    ];
    let cluster = Cluster::start(3, &settings);
    cluster.create_topic(0, "t", 1, 3);
    let find = FindCoordinatorRequest::default().with_key(text("g"));
    let frozen = cluster.wait_for("a coordinator", || {
        cluster.node_of(cluster.ask(0, 3, &find)?.node_id.0)
    });
    cluster.wait_until_in_sync("__consumer_offsets", 3);
    let output = tempfile::NamedTempFile::new().unwrap();
    let mut member = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args("consume t --group g --from-beginning --max-messages 3 --timeout 8".split(' '))
        .env_clear()
        .env("KLAMM_BOOTSTRAP_SERVER", cluster.nodes[frozen].bootstrap())
        .stdout(File::create(output.path()).unwrap())
        .stderr(Stdio::inherit())
        .spawn()
        .unwrap();
    let wait_for_lines = |count| {
        cluster.wait_for("the records", || {
            let read = fs::read_to_string(output.path()).unwrap();
            (read.lines().count() == count).then_some(())
        })
    };
    cluster.write("t", 1);
    wait_for_lines(1);

    cluster.nodes[frozen].pause();
    let other = (frozen + 1) % 3;
    let at = cluster.nodes[other].bootstrap();
    cluster.wait_for("two nodes", || {
        (cluster.metadata_at(other, None)?.brokers.len() == 2).then_some(())
    });
    let written = cluster.klamm(&["produce", "t", "-b", &at], "1\n2\n");
    assert!(written.status.success(), "{written:?}");
    let ended = cluster.wait_for("the end of the member", || member.try_wait().unwrap());
    assert!(ended.success());
    wait_for_lines(3);
    let rest = format!("consume t --group g --from-beginning --exit-at-end -b {at}");
    assert_eq!(cluster.runs(&rest), "", "all offsets are committed");
}
