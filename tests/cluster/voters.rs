//! Which nodes vote: racks, silent voters, roles, and changes by hand.

use std::fs;

use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeClusterRequest, RemoveRaftVoterRequest,
};
use klamm_base::ErrorCode;
use serde_json::{Value, json};

use crate::cluster::load::Load;
use crate::support::cluster::Cluster;
use crate::support::everyday::error;
use crate::support::process::Launch;

/// A node for each element, with these settings. They join one after the other.
fn cluster_of(nodes: &[&[&str]]) -> Cluster {
    let launch = |settings| Launch::with(settings).in_memory().on_own_port();
    let mut cluster = Cluster::of(launch(nodes[0]).start());
    for settings in &nodes[1..] {
        let joining = launch(settings).joining(cluster.nodes[0].address());
        cluster.nodes.push(joining.start());
    }
    cluster
}

impl Cluster {
    /// The leader and the voters, as the last node reports them.
    fn voters(&self) -> Option<(i32, Vec<i32>)> {
        let quorum = self.quorum_at(self.nodes.len() - 1)?;
        let voters = quorum.current_voters.iter().map(|it| it.replica_id.0);
        Some((quorum.leader_id.0, voters.collect()))
    }

    /// Returns the leader.
    fn wait_for_voters(&self, ids: &[i32]) -> i32 {
        let found = || self.voters().filter(|(_, voters)| voters == ids);
        self.wait_for(&format!("the voters {ids:?}"), found).0
    }
}

/// Waits until a command fails with these words.
fn refuses(cluster: &Cluster, line: &str, words: &str) {
    cluster.wait_for(&format!("{line} fails with {words:?}"), || {
        let output = cluster.klamm(&line.split(' ').collect::<Vec<_>>(), "");
        let says_it = String::from_utf8_lossy(&output.stderr).contains(words);
        (says_it && !output.status.success()).then_some(())
    });
}

#[test]
fn cluster_survives_a_rack_and_then_another_voter() {
    let (a, b, c) = (["broker.rack=a"], ["broker.rack=b"], ["broker.rack=c"]);
    let mut cluster = cluster_of(&[&a, &a, &b, &b, &c]);
    cluster.wait_for_voters(&[1, 3, 5]);
    cluster.create_topic(0, "orders", 3, 3);
    cluster.runs("topic create crowded --replica-assignment 3:4");
    let status = cluster.wait_for_status("crowded");
    let racks = status["tolerance"]["racks"].as_array().unwrap();
    let may_fail: Vec<_> = racks.iter().map(|rack| &rack["may_fail"]).collect();
    assert_eq!(may_fail, [true, false, true], "{status}");
    assert_eq!(
        status["tolerance"]["topics_in_too_few_racks"],
        json!(["crowded"])
    );

    let load = Load::start(&cluster, "orders", 3);
    cluster.runs("config alter --broker-defaults --add-config cluster.voter.timeout.ms=3000");
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    load.wait_for_each_partition();
    cluster.wait_for_voters(&[3, 4, 5]);
    // Rack a gets its vote back.
    cluster.nodes[1].start_again();
    cluster.wait_for("a voter in rack a", || {
        cluster.voters().filter(|(_, voters)| voters.contains(&2))
    });
    cluster.nodes[0].start_again();
    cluster.runs("config alter --broker-defaults --add-config cluster.voters=5");
    cluster.wait_for_voters(&[1, 2, 3, 4, 5]);
    cluster.wait_until_in_sync("orders", 3);
    load.finish(&cluster);
    let said: String = cluster.nodes.iter().map(|node| node.said()).collect();
    assert!(said.contains("node 1 has not answered for"), "{said}");
}

#[test]
fn decisions_by_hand_outlast_the_controller() {
    let mut cluster = cluster_of(&[&[], &[], &[], &[], &[]]);
    cluster.wait_for_voters(&[1, 2, 3]);
    cluster.create_topic(0, "orders", 3, 3);
    let load = Load::start(&cluster, "orders", 3);
    let quorum = cluster.wait_for("the quorum", || cluster.quorum());
    let dir = |id: i32| {
        let mut members = quorum.current_voters.iter().chain(&quorum.observers);
        let member = members.find(|it| it.replica_id.0 == id).unwrap();
        member.replica_directory_id
    };
    let add = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_timeout_ms(30_000)
        .with_voter_id(5)
        .with_voter_directory_id(dir(5));
    let added = cluster.wait_for("node 5 has caught up", || {
        let answer = error(cluster.connect(3).call(0, &add).error_code);
        (answer != Some(ErrorCode::RequestTimedOut)).then_some(answer)
    });
    assert_eq!(added, None);
    assert_eq!(cluster.voters().unwrap().1, [1, 2, 3, 5]);

    // The controller loses its vote, and is killed as soon as that is decided.
    let leader = cluster.wait_for_voters(&[1, 2, 3, 5]);
    let leader = if leader == 5 { 1 } else { leader };
    let remove = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(leader)
        .with_voter_directory_id(dir(leader));
    let mut client = cluster.connect(3);
    let request = remove.clone();
    let removing = std::thread::spawn(move || client.call(0, &request).error_code);
    let is_decided = || {
        let rows = cluster.runs("cluster voters --output json");
        (rows.matches("operator").count() == 2).then_some(())
    };
    cluster.wait_for("the decision", is_decided);
    let node = leader as usize - 1;
    cluster.nodes[node].kill();
    let answer = error(removing.join().unwrap());
    assert!(
        matches!(answer, None | Some(ErrorCode::RequestTimedOut)),
        "{answer:?}"
    );
    let rest: Vec<i32> = [1, 2, 3, 5]
        .into_iter()
        .filter(|id| *id != leader)
        .collect();
    cluster.wait_for_voters(&rest);
    let again = cluster.connect(3).call(0, &remove).error_code;
    assert_eq!(error(again), Some(ErrorCode::VoterNotFound));
    let line = format!("cluster voters add {leader} --dry-run");
    refuses(&cluster, &line, "cannot become a voter now");

    // Five would vote, but for the decision.
    cluster.nodes[node].start_again();
    cluster.runs("config alter --broker-defaults --add-config cluster.voters=5");
    let plan = cluster.runs("cluster voters auto 4 --dry-run");
    assert!(
        plan.contains(&format!("would be {},{},5;", rest[0], rest[1])),
        "{plan}"
    );
    cluster.runs(&format!("cluster voters auto {leader}"));
    cluster.wait_for_voters(&[1, 2, 3, 4, 5]);
    cluster.wait_until_in_sync("orders", 3);
    load.finish(&cluster);

    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    refuses(&cluster, "cluster voters remove 3 --dry-run", "no majority");
    refuses(&cluster, "cluster voters remove 3", "no majority");
    cluster.runs("cluster voters remove 1");
    cluster.wait_for_voters(&[2, 3, 4, 5]);
}

#[test]
fn metadata_lists_the_fenced_brokers_while_no_broker_is_alive() {
    let mut cluster = cluster_of(&[&["process.roles=controller"], &["process.roles=broker"]]);
    cluster.wait_for("a live broker", || {
        (cluster.metadata_at(0, None)?.controller_id.0 == 2).then_some(())
    });
    cluster.nodes[1].stop();
    let listed = cluster.wait_for("no live broker", || {
        let response = cluster.metadata_at(0, None)?;
        (response.controller_id.0 == -1).then_some(response.brokers)
    });
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.node_id.0)), [2]);
}

#[test]
fn metadata_lists_the_controller_while_no_broker_is_registered() {
    let node = Launch::with(&["process.roles=controller"]).start();
    let port = i32::from(node.address().port());
    let listed = Cluster::of(node).metadata_at(0, None).unwrap().brokers;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.port)), [port]);
}

#[test]
fn controller_holds_no_partitions_and_broker_never_votes() {
    let (controller, broker) = (["process.roles=controller"], ["process.roles=broker"]);
    let empty = tempfile::tempdir().unwrap();
    let founder = Launch::with(&broker).data(empty.path());
    founder.refused().says(&["process.roles=broker", "--join"]);
    let mut cluster = cluster_of(&[&controller, &broker, &[]]);
    let listed = cluster.wait_for("two brokers", || {
        let brokers = cluster.metadata_at(0, None)?.brokers;
        let ids: Vec<_> = brokers.iter().map(|it| it.node_id.0).collect();
        (ids.len() == 2).then_some(ids)
    });
    assert_eq!(listed, [2, 3]);
    let controllers = DescribeClusterRequest::default().with_endpoint_type(2);
    let controllers = cluster.connect(0).call(1, &controllers);
    assert_eq!(
        (controllers.brokers.len(), controllers.controller_id.0),
        (1, 1)
    );

    // The commands start at the first node.
    cluster.runs("topic create orders -p 4");
    cluster.write("orders", 8);
    cluster.runs("consume orders --group g --from-beginning --exit-at-end");
    for (topic, replicas) in [("orders", 1), ("__consumer_offsets", 2)] {
        for partition in cluster.wait_for(topic, || cluster.partitions(topic)) {
            let ids: Vec<_> = partition.replica_nodes.iter().map(|id| id.0).collect();
            assert!(
                ids.len() == replicas && !ids.contains(&1),
                "{topic}: {ids:?}"
            );
        }
    }
    refuses(
        &cluster,
        "topic create t --replica-assignment 1",
        "process.roles=controller",
    );
    refuses(&cluster, "cluster voters add 2", "process.roles=broker");
    let even = "config alter --broker-defaults --add-config cluster.voters=4";
    refuses(&cluster, even, "must be 1, 3 or 5");
    refuses(
        &cluster,
        "topic reassign orders:0 --replicas 1",
        "process.roles=controller",
    );
    let status = cluster.wait_for_status("everything works");
    assert_eq!(status["nodes"][0]["process_roles"], "controller");
    assert_eq!(status["tolerance"]["voters"], json!([1]));
    cluster.runs("config describe --broker 1");
    // The first event is older than the other nodes, so they have no copy.
    let kept = fs::read_to_string(cluster.nodes[0].data().join("events.jsonl")).unwrap();
    let first: Value = serde_json::from_str(kept.lines().next().unwrap()).unwrap();
    let shown = cluster.runs("cluster events --limit 1000");
    assert!(
        shown.contains(first["message"].as_str().unwrap()),
        "{first}: {shown}"
    );

    cluster.nodes[1].stop();
    let data = cluster.nodes[1].data().to_owned();
    let changed = Launch::with(&controller).data(data);
    changed.refused().says(&["still has replicas"]);
    cluster.nodes[1].start_again();

    // The only voter passes its vote on before it may stop.
    let removed = std::thread::scope(|scope| {
        let removing = scope.spawn(|| cluster.klamm(&["cluster", "remove", "1"], ""));
        cluster.wait_for_voters(&[3]);
        cluster.nodes[0].terminate();
        removing.join().unwrap()
    });
    assert!(removed.status.success(), "{removed:?}");
    cluster.wait_for_records("orders", 8);
}

#[test]
fn only_possible_voter_is_not_removed() {
    let cluster = cluster_of(&[&[], &["process.roles=broker"]]);
    cluster.wait_for_status("2 nodes");
    cluster.runs("topic create orders --replica-assignment 1");
    refuses(&cluster, "cluster remove 1 --dry-run", "vote");
    refuses(&cluster, "cluster remove 1", "vote");
    let partitions = cluster.partitions("orders").unwrap();
    assert_eq!(partitions[0].replica_nodes, [1]);
}
