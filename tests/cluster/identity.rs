//! Which process is which node: copies of data directories, empty disks, removed nodes, and changed
//! addresses.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest,
    UnregisterBrokerRequest,
};
use klamm_base::ErrorCode;

use crate::cli::terminal::Terminal;
use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, error, text, topic_name};
use crate::support::process::{BrokerProcess, Launch, own_port};

const TOPIC: &str = "orders";

/// Three nodes with a record on each.
fn cluster(settings: &[&str]) -> Cluster {
    let cluster = Cluster::start(3, settings);
    cluster.create_topic(0, TOPIC, 1, 3);
    write(&cluster);
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster
}

fn write(cluster: &Cluster) {
    cluster.wait_for("an acknowledgement", || {
        let mut client = cluster.connect(cluster.leader(TOPIC, 0));
        client.try_produce(TOPIC, 0, -1, batch(&[b"a"])).ok()
    });
}

/// Waits until the nodes have the ids 1, 2 and 3, and the same records.
fn assert_whole(cluster: &Cluster) {
    cluster.wait_for_members();
    for (node, id) in (1..=3).enumerate() {
        let is_there = || (cluster.node_of(id) == Some(node)).then_some(());
        cluster.wait_for(&format!("node {id} at its address"), is_there);
    }
    write(cluster);
    cluster.wait_until_in_sync(TOPIC, 3);
    let records = cluster
        .connect(cluster.leader(TOPIC, 0))
        .read_from(TOPIC, 0, 0);
    assert!(records.len() >= 2, "the first record is lost");
}

fn free_address() -> SocketAddr {
    ([127, 0, 0, 1], own_port()).into()
}

/// Stops a node, copies its data, and starts it again.
pub fn back_up(node: &mut BrokerProcess) -> tempfile::TempDir {
    node.stop();
    let copy = node.back_up();
    node.start_again();
    copy
}

#[test]
fn copy_of_a_running_node_is_rejected() {
    let mut cluster = cluster(&[]);
    let copy = back_up(&mut cluster.nodes[1]);
    let words = ["node 2", "copy", "klamm cluster recover"];
    Launch::default().data(&copy).refused().says(&words);
    cluster.nodes[1].wait_until_it_says("A copy of the data directory of node 2");

    // With the configuration of the original, only the other nodes can notice.
    let same = format!(
        "advertised.listeners=PLAINTEXT://{}",
        cluster.nodes[1].address()
    );
    Launch::with(&[&same]).data(&copy).refused().says(&words);
    assert_whole(&cluster);
    assert!(!cluster.nodes[1].said().contains("is fenced"));
}

#[test]
fn backup_is_rejected_while_its_node_restarts() {
    let mut cluster = cluster(&[]);
    let copy = back_up(&mut cluster.nodes[1]);
    cluster.nodes[1].stop();
    let words = ["node 2", "newer data", "klamm cluster recover"];
    // A service manager tries again.
    for _ in 0..2 {
        Launch::default().data(&copy).refused().says(&words);
    }
    cluster.nodes[1].start_again();
    assert_whole(&cluster);
}

#[test]
fn node_moves_to_another_address() {
    let mut cluster = cluster(&[]);
    cluster.nodes[0].kill();
    cluster.nodes[0].move_to(free_address());
    cluster.nodes[0].start_again();
    cluster.nodes[1].stop();
    cluster.nodes[1].move_to(free_address());
    cluster.nodes[1].start_again();
    assert_whole(&cluster);
}

#[test]
fn nodes_find_each_other_after_exchanging_addresses() {
    let mut cluster = cluster(&[]);
    let mut addresses: Vec<_> = cluster.nodes.iter().map(BrokerProcess::address).collect();
    addresses.rotate_left(1);
    cluster.nodes.iter_mut().for_each(BrokerProcess::kill);
    for (node, address) in cluster.nodes.iter_mut().zip(addresses) {
        node.move_to(address);
        // The other nodes have the first address in --join, which must not be their own.
        node.forget_cluster_address();
        node.begin_again();
    }
    for node in &mut cluster.nodes {
        node.wait_until_it_serves();
    }
    assert_whole(&cluster);
}

#[test]
fn moved_node_finds_a_moved_controller_through_another_node() {
    let mut cluster = cluster(&[]);
    for node in &mut cluster.nodes {
        node.kill();
        node.move_to(free_address());
        node.forget_cluster_address();
    }
    let seed =
        |node: &BrokerProcess| format!("controller.quorum.bootstrap.servers={}", node.address());
    cluster.nodes[0].begin_again();
    let first = seed(&cluster.nodes[0]);
    cluster.nodes[1].start_with(&[&first]);
    cluster.nodes[0].wait_until_it_serves();
    let controller = cluster.wait_for("a controller", || {
        cluster.node_of(cluster.quorum()?.leader_id.0)
    });
    let other = seed(&cluster.nodes[1 - controller]);
    cluster.nodes[2].start_with(&[&other]);
    assert_whole(&cluster);
}

#[test]
fn empty_node_takes_the_place_of_the_member_at_its_address() {
    let mut cluster = cluster(&[]);
    cluster.nodes[2].kill();
    cluster.nodes[2].wipe();
    cluster.nodes[2].start_again();
    assert_whole(&cluster);
    cluster.assert_replicas_are_equal(TOPIC);

    cluster.wait_until_it_votes(2);
    cluster.nodes[0].kill();
    cluster.leader_besides(TOPIC, 0, Some(0));
    write(&cluster);
}

#[test]
fn empty_nodes_take_the_places_of_lost_ones_after_a_recovery() {
    let mut cluster = cluster(&[]);
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    cluster.nodes[0].stop();
    let data = cluster.nodes[0].data().display();
    cluster.runs(&format!(
        "cluster recover --from-this-node --yes --data {data}"
    ));
    cluster.nodes[0].start_again();
    for node in [2, 1] {
        cluster.nodes[node].wipe();
        cluster.nodes[node].start_again();
    }
    assert_whole(&cluster);
}

#[test]
fn empty_node_takes_the_id_of_a_member_only_after_that_has_ended() {
    let mut cluster = cluster(&[]);
    let same_id = Launch::with(&["node.id=3"]).joining(cluster.nodes[0].address());
    let data = tempfile::tempdir().unwrap();
    let refused = same_id.clone().data(&data).refused();
    refused.says(&["node 3 is running"]);

    cluster.nodes[2].kill();
    let successor = same_id.in_memory().on_own_port().start();
    let old = std::mem::replace(&mut cluster.nodes[2], successor);
    assert_whole(&cluster);
    cluster.wait_until_it_votes(2);
    let refused = Launch::default().data(old.data()).refused();
    refused.says(&["Node 3 was replaced"]);
}

#[test]
fn disk_that_was_not_mounted_takes_its_place_back() {
    let mut cluster = cluster(&[]);
    cluster.nodes[2].stop();
    let disk = cluster.nodes[2].back_up();
    cluster.nodes[2].wipe();
    cluster.nodes[2].start_again();
    cluster.wait_until_it_votes(2);
    cluster.nodes[2].stop();
    let port = cluster.nodes[2].address().port();
    cluster.nodes[2] = Launch::default().data(&disk).on_port(port).start();
    assert_whole(&cluster);
    cluster.wait_until_it_votes(2);
}

#[test]
fn first_node_with_an_empty_disk_returns_to_its_cluster() {
    for settings in [&[][..], &["cluster.secret=0123456789abcdef"]] {
        let mut cluster = cluster(settings);
        let id_at = |cluster: &Cluster, node| cluster.metadata_at(node, None)?.cluster_id;
        let id = id_at(&cluster, 0);
        cluster.nodes[0].kill();
        cluster.nodes[0].wipe();
        cluster.nodes[0].begin_again();
        // A coordinator of the empty node would tell the group that it has no offsets.
        let request = FindCoordinatorRequest::default().with_key(text("readers"));
        cluster.wait_for("a coordinator", || {
            let found = cluster.ask(0, 3, &request)?;
            (found.error_code == 0).then_some(())
        });
        assert_eq!(id_at(&cluster, 0), id);
        assert_whole(&cluster);
        cluster.assert_replicas_are_equal(TOPIC);
    }
}

#[test]
fn empty_first_node_that_cannot_check_its_callers_accepts_nothing() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.nodes[0].kill();
    cluster.nodes[0].wipe();
    cluster.nodes[0].start_with(&[
        "authorizer.class.name=StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    cluster.nodes[0].wait_until_it_says("creates no topics");
    let mut client = cluster.connect(0);
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
    let automatic = MetadataRequest::default().with_topics(Some(vec![topic]));
    let code = client.call(9, &automatic).topics[0].error_code;
    assert_eq!(error(code), Some(ErrorCode::LeaderNotAvailable));
    let topic = CreatableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let explicit = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    let code = client.call(5, &explicit).topics[0].error_code;
    assert_eq!(error(code), Some(ErrorCode::PolicyViolation));
    let producer = InitProducerIdRequest::default().with_transactional_id(None);
    assert_ne!(client.call(4, &producer).error_code, 0);
}

#[test]
fn other_cluster_at_the_address_of_a_member_keeps_its_topics() {
    let mut cluster = Cluster::start(2, &[]);
    let mut other = Launch::default().in_memory().start();
    Client::connect(other.address()).create_topic("own", &[]);
    other.stop();
    cluster.nodes[1].kill();
    other.move_to(cluster.nodes[1].address());
    other.start_again();
    other.wait_until_it_says("another cluster expects its node 2");
    cluster.nodes[0].wait_until_it_says("A node of another cluster answers");
    let mut client = Client::connect(other.address());
    assert_eq!(client.produce("own", &[b"a"]), 0);
    client.create_topic("another", &[]);
}

#[test]
fn removed_node_is_rejected() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.nodes[1].stop();
    cluster.runs("cluster remove 2");
    let refused = Launch::default().data(cluster.nodes[1].data()).refused();
    refused.says(&["Node 2 was removed", "--join"]);
    cluster.nodes[0].wait_until_it_says("but it still connects");
    let request = UnregisterBrokerRequest::default().with_broker_id(2.into());
    let again = cluster.ask(0, 0, &request).unwrap();
    assert_ne!(again.error_code, 0, "it has registered again");
}

#[test]
fn node_that_outlives_its_removal_ends_and_is_no_problem() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.wait_for_members();
    cluster.nodes[1].pause();
    cluster.runs("cluster remove 2");
    cluster.nodes[1].resume();
    let (_, said) = cluster.nodes[1].wait();
    assert!(said.contains("Node 2 was removed"), "{said}");
    let status = Terminal::of(cluster.nodes[0].bootstrap()).run("cluster status");
    assert_eq!(status.code, Some(0), "{}", status.stdout);
}

#[test]
fn member_waits_for_a_majority_and_can_be_stopped_meanwhile() {
    let mut cluster = cluster(&["initial.broker.registration.timeout.ms=2000"]);
    cluster.nodes[1].stop();
    cluster.nodes[0].kill();
    cluster.nodes[2].kill();
    cluster.nodes[1].begin_again();
    cluster.nodes[1].wait_until_it_says("waits for a majority");
    let said = cluster.nodes[1].said();
    assert!(said.contains(&cluster.nodes[2].bootstrap()), "{said}");
    cluster.nodes[1].terminate();
    let (status, said) = cluster.nodes[1].wait();
    assert!(
        status.success() && said.contains("all logs are closed"),
        "{said}"
    );
    cluster
        .nodes
        .iter_mut()
        .for_each(BrokerProcess::begin_again);
    for node in &mut cluster.nodes {
        node.wait_until_it_serves();
    }
    assert_whole(&cluster);
}

/// An ApiVersions request with a client id.
fn api_versions(client_id: &str) -> Vec<u8> {
    let length = client_id.len() as u8;
    let header = [0, 0, 0, 10 + length, 0, 18, 0, 0, 0, 0, 0, 1, 0, length];
    [&header, client_id.as_bytes()].concat()
}

/// Opens connections, of which every second one sends a request.
fn crowd(address: SocketAddr) -> Vec<TcpStream> {
    let connect = |n: usize| {
        let mut client = TcpStream::connect(address).unwrap();
        if n % 2 == 1 {
            // The broker may have closed it already.
            let _ = client.write_all(&api_versions("client"));
        }
        client
    };
    (0..60).map(connect).collect()
}

#[test]
fn node_returns_although_clients_exceed_the_connection_limits() {
    for limit in [
        "max.connections=30",
        "max.connections.per.ip=30",
        "max.connection.creation.rate=3",
    ] {
        let launch = Launch::default().in_memory();
        let mut nodes = launch.start_cluster(2);
        nodes[1].stop();
        nodes[0].stop();
        nodes[0].start_with(&[limit]);
        let _crowd = crowd(nodes[0].address());
        nodes[1].start_again();
    }
}

#[test]
fn client_waits_at_the_limit_of_a_member_whatever_it_claims_to_be() {
    let nodes = Launch::with(&["max.connections=30"]).start_cluster(2);
    let crowd = crowd(nodes[0].address());
    let connect = |client_id| {
        let mut client = TcpStream::connect(nodes[0].address()).unwrap();
        client.write_all(&api_versions(client_id)).unwrap();
        client
    };
    let mut waiting = connect("client");

    let mut pretender = connect("klamm-node-2");
    let metadata = [0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0];
    pretender.write_all(&metadata).unwrap();
    let mut answers = Vec::new();
    pretender.read_to_end(&mut answers).unwrap();
    let first = u32::from_be_bytes(answers[..4].try_into().unwrap());
    assert_eq!(answers.len(), 4 + first as usize, "only ApiVersions");

    waiting.set_nonblocking(true).unwrap();
    assert!(waiting.read(&mut [0]).is_err(), "it is above the limit");
    waiting.set_nonblocking(false).unwrap();
    let time_limit = Some(Duration::from_secs(30));
    waiting.set_read_timeout(time_limit).unwrap();
    drop(crowd);
    waiting.read_exact(&mut [0; 8]).unwrap();
}

#[test]
fn status_names_a_member_with_another_secret() {
    let mut cluster = cluster(&[]);
    cluster.nodes[1].stop();
    let path = cluster.nodes[1].data().join("metadata/secret");
    let secret = std::fs::read_to_string(&path).unwrap();
    std::fs::write(path, "a-secret-that-no-other-node-has\n").unwrap();
    cluster.nodes[1].begin_again();
    let status = cluster.wait_for_status("Node 2 has another cluster secret");
    assert!(!status.to_string().contains("cluster recover"), "{status}");
    cluster.nodes[1].kill();
    cluster.nodes[1].start_with(&[&format!("cluster.secret={}", secret.trim())]);
    assert_whole(&cluster);
}
