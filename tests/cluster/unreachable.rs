//! A healthy majority works while the port of a node is closed, or while the controller is silent.

use std::time::{Duration, Instant};

use kafka_protocol::messages::AlterConfigsRequest;
use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};

use super::status::metric;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, text};
use crate::support::process::network::Network;

const TOPIC: &str = "orders";
/// Matches only the first packet of a connection.
const NEW: &str = "tcp flags & (syn | ack) == syn";

/// Nodes get their ids in the order of their start.
fn node(id: i32) -> Option<usize> {
    usize::try_from(id - 1).ok()
}

fn controller(cluster: &Cluster, asked: usize) -> usize {
    cluster.wait_for("a controller", || {
        node(cluster.quorum_at(asked)?.leader_id.0)
    })
}

/// The leader of each partition with its epoch, as this node reports them.
fn leaders(cluster: &Cluster, asked: usize) -> Option<Vec<(usize, i32)>> {
    let topic = cluster.metadata_at(asked, Some(TOPIC))?.topics.pop()?;
    let partitions = topic.partitions.iter();
    partitions
        .map(|it| Some((node(it.leader_id.0)?, it.leader_epoch)))
        .collect()
}

/// Waits until other nodes than `failed` lead all partitions.
fn wait_for_other_leaders(cluster: &Cluster, failed: usize) -> Vec<(usize, i32)> {
    let asked = (failed + 1) % cluster.nodes.len();
    cluster.wait_for("other leaders", || {
        leaders(cluster, asked).filter(|all| all.iter().all(|(leader, _)| *leader != failed))
    })
}

fn write_to_each_partition(cluster: &Cluster, leaders: &[(usize, i32)]) {
    for (partition, (leader, _)) in leaders.iter().enumerate() {
        cluster.wait_for("an acknowledged write", || {
            let mut client = cluster.connect(*leader);
            let written = client.try_produce(TOPIC, partition as i32, -1, batch(&[b"x"]));
            written.ok()
        });
    }
}

/// Closes the port of the node at this distance from the controller.
fn others_work_until_the_port_opens(nodes: usize, distance: usize, rule: &str) {
    let Some(network) = Network::enter(nodes) else {
        return;
    };
    // A node that is unfenced by mistake would soon get its partitions back.
    let settings = [
        "leader.imbalance.check.interval.seconds=1",
        "http.listener=0.0.0.0:9405",
    ];
    let cluster = Cluster::start_on(&network.hosts, &settings);
    // Each node leads one partition.
    let min_isr = nodes - 1;
    cluster.runs(&format!(
        "topic create {TOPIC} -p {nodes} -r {nodes} --config min.insync.replicas={min_isr}"
    ));
    cluster.wait_until_in_sync(TOPIC, nodes);
    let closed = (controller(&cluster, 0) + distance) % nodes;
    let healthy = (closed + 1) % nodes;
    network.close(closed, cluster.nodes[closed].address().port(), rule, || {
        let leaders = wait_for_other_leaders(&cluster, closed);
        write_to_each_partition(&cluster, &leaders);
        cluster.nodes[closed].wait_until_it_says("the other nodes cannot connect to it");
        let monitoring = (cluster.nodes[closed].address().ip(), 9405);
        let state = metric(monitoring, "kafka_server_kafkaserver_brokerstate");
        assert_eq!(state, Some(2), "it reports that it is fenced");
        if nodes > 2 {
            cluster.wait_for("another controller", || {
                (controller(&cluster, healthy) != closed).then_some(())
            });
        }
        // Longer than a session.
        std::thread::sleep(Duration::from_secs(4));
        assert_eq!(self::leaders(&cluster, healthy), Some(leaders));
        assert!(nodes == 2 || controller(&cluster, healthy) != closed);
        let said = cluster.nodes[closed].said();
        assert!(!said.contains("fencing a broker"), "{said}");
    });
    cluster.wait_for("the return of its partition", || {
        let leaders = leaders(&cluster, healthy)?;
        leaders.into_iter().find(|(leader, _)| *leader == closed)
    });
    cluster.wait_until_in_sync(TOPIC, nodes);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn controller_whose_port_drops_all_packets_transfers_leadership_and_returns() {
    others_work_until_the_port_opens(3, 0, "drop");
}

#[test]
fn leader_whose_port_rejects_new_connections_transfers_leadership_and_returns() {
    others_work_until_the_port_opens(3, 1, &format!("{NEW} reject with tcp reset"));
}

#[test]
fn only_voter_whose_port_is_closed_gives_its_partitions_to_the_second_node() {
    others_work_until_the_port_opens(2, 0, "reject with tcp reset");
}

#[test]
fn silence_of_a_controller_counts_against_its_session() {
    let settings = [
        "controller.quorum.fetch.timeout.ms=8000",
        "broker.session.timeout.ms=8500",
    ];
    let cluster = Cluster::start(3, &settings);
    cluster.create_topic(0, TOPIC, 3, 3);
    cluster.wait_until_in_sync(TOPIC, 3);
    let silent = controller(&cluster, 0);
    let logged = |words: &str| -> usize {
        let logs = cluster.nodes.iter().map(|node| node.said());
        logs.map(|log| log.matches(words).count()).sum()
    };
    let steps = ["this node is the active controller", "fencing a broker"];
    let before = steps.map(|words| (words, logged(words)));
    cluster.nodes[silent].pause();
    let [elected, fenced] = before.map(|(words, count)| {
        cluster.wait_for(words, || (logged(words) > count).then(Instant::now))
    });
    // Only a timer runs between the two: of 1.4 s, or of 8.5 s if the election began a new session.
    let waited = fenced - elected;
    assert!(waited < Duration::from_secs(8), "{waited:?}");
    wait_for_other_leaders(&cluster, silent);
}

#[test]
fn followers_and_members_without_a_vote_snapshot_their_metadata_by_size() {
    let cluster = Cluster::start(4, &[]);
    const CLIENT_METRICS: i8 = 16;
    let mut client = cluster.connect(0);
    // 22 MB of changes. A snapshot is due after 20 MiB.
    for round in 0..37 {
        let config = AlterableConfig::default()
            .with_name(text("metrics"))
            .with_value(Some(text(&format!("{}{round}", "m".repeat(30_000)))));
        let resources = (0..20).map(|number| {
            AlterConfigsResource::default()
                .with_resource_type(CLIENT_METRICS)
                .with_resource_name(text(&format!("s{number}")))
                .with_configs(vec![config.clone()])
        });
        let request = AlterConfigsRequest::default().with_resources(resources.collect());
        // On a busy machine, a debug build needs so long for them that the controller may change.
        let responses = cluster.wait_for("a decision", || {
            let responses = client.call(2, &request).responses;
            let timed_out = klamm_base::ErrorCode::RequestTimedOut.code();
            responses
                .iter()
                .all(|it| it.error_code != timed_out)
                .then_some(responses)
        });
        assert!(
            responses.iter().all(|it| it.error_code == 0),
            "{responses:?}"
        );
    }
    for node in &cluster.nodes {
        cluster.wait_for("a snapshot", || {
            let mut files = std::fs::read_dir(node.data().join("metadata")).ok()?;
            files.find_map(|file| (file.ok()?.path().extension()? == "snapshot").then_some(()))
        });
    }
}
