//! A cluster whose only listener needs a login. Nodes prove the cluster secret instead.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, MetadataRequest};

use crate::sasl::delegation_tokens::{create, log_in};
use crate::sasl::login::{alice, launch};
use crate::support::everyday::{batch, topic_name};
use crate::support::waiting::eventually;

#[test]
fn a_node_without_the_secret_learns_what_is_missing() {
    let broker = launch(&[]).start();
    let data = tempfile::tempdir().unwrap();
    let stranger = launch(&[]).data(&data).joining(broker.address());
    stranger.refused().says(&["need the cluster secret"]);
}

#[test]
fn nodes_need_no_login_and_know_the_same_users() {
    let settings = [
        "cluster.secret=0123456789abcdef",
        "delegation.token.secret.key=k",
    ];
    let mut nodes = launch(&settings).start_cluster(3);
    eventually("three nodes", || {
        let known = nodes.iter().map(|node| {
            let metadata = alice(node).call(9, &MetadataRequest::default());
            metadata.brokers.len()
        });
        known.min().filter(|count| *count == 3)
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name("t"))
        .with_num_partitions(1)
        .with_replication_factor(3);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    // One of them is not the controller, and forwards it.
    assert_eq!(alice(&nodes[2]).call(7, &request).topics[0].error_code, 0);
    let leader = |nodes: &[crate::support::process::BrokerProcess]| {
        let at = |node| alice(node).try_produce("t", 0, -1, batch(&[b"x"])).is_ok();
        nodes.iter().position(at)
    };
    let first = eventually("a leader", || leader(&nodes));
    let token = create(&mut alice(&nodes[(first + 1) % 3]), "bob");
    assert_eq!(token.error_code, 0);
    assert_eq!(
        &*token.token_requester_principal_name, "alice",
        "forwarded requests have a user"
    );
    for node in &nodes {
        eventually("the token", || (log_in(node, &token) == 0).then_some(()));
    }
    nodes[0].wait_until_it_says("any one may fail");
    nodes[first].kill();
    nodes.remove(first);
    eventually("another leader", || leader(&nodes));
}
