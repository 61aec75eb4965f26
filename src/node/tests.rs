//! Nodes of one process that create, join and leave clusters.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::{Node, StartError};
use klamm_base::config::{Inputs, load};
use klamm_network::connection::{Address, ClientOptions, Connection};
use klamm_network::peer::handshake::{Introduction, greet, introduce, open};
use klamm_network::peer::secret::Secret;
use klamm_protocol::peer::Purpose;

/// Starts a node on a free port.
async fn start(data: &Path, set: &[String]) -> Result<Node, StartError> {
    let own = [
        "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
        format!("log.dirs={}", data.display()),
    ];
    let inputs = Inputs {
        set: own.into_iter().chain(set.iter().cloned()).collect(),
        ..Inputs::default()
    };
    Node::start(load(inputs).unwrap()).await
}

fn address(node: &Node) -> SocketAddr {
    node.listening()[0].1
}

fn join(node: &Node) -> String {
    seeds(&[address(node)])
}

fn seeds(addresses: &[SocketAddr]) -> String {
    let addresses: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
    format!(
        "controller.quorum.bootstrap.servers={}",
        addresses.join(",")
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn member_restarts_without_options_and_at_another_address() {
    let (one, two) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let first = start(one.path(), &[]).await.unwrap();
    let second = start(two.path(), &[join(&first)]).await.unwrap();
    let cluster = |node: &Node| node.broker().replicas.logs.cluster_id().to_owned();
    assert_eq!((first.broker().id, second.broker().id), (1, 2));
    assert_eq!(cluster(&first), cluster(&second));
    let before = address(&second);
    second.stop().await;

    let second = start(two.path(), &[]).await.unwrap();
    assert_ne!(address(&second), before);
    assert_eq!(second.broker().id, 2);
    assert_eq!(second.standing().await.unwrap().nodes, 2);
    let known = first.broker().peers.address_of(2).unwrap();
    assert_eq!(known.port, address(&second).port());
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_secret_is_checked_and_kept() {
    let (one, two) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let secret = |text: &str| format!("cluster.secret={text}");
    let first = start(one.path(), &[secret("0123456789abcdef")])
        .await
        .unwrap();
    let wrong = [join(&first), secret("fedcba9876543210")];
    let refused = start(two.path(), &wrong).await.err().unwrap();
    assert!(matches!(refused, StartError::OtherSecret(_)), "{refused}");

    let right = [join(&first), secret("0123456789abcdef")];
    start(two.path(), &right).await.unwrap().stop().await;
    let second = start(two.path(), &[]).await.unwrap();
    assert_eq!(second.broker().id, 2);
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_the_same_configuration_create_one_cluster() {
    let dirs = [(); 3].map(|()| TempDir::new().unwrap());
    // The addresses must be known before the nodes start.
    let free = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = free.map(|socket| socket.local_addr().unwrap());
    let starting = [2, 1, 0].map(|n: usize| {
        let listener = format!("listeners=PLAINTEXT://{}", addresses[n]);
        let (data, set) = (dirs[n].path().to_owned(), [listener, seeds(&addresses)]);
        tokio::spawn(async move { start(&data, &set).await.unwrap() })
    });
    let mut nodes = Vec::new();
    for node in starting {
        nodes.push(node.await.unwrap());
    }
    let ids: Vec<i32> = nodes.iter().map(|node| node.broker().id).collect();
    assert_eq!(ids[2], 1, "the first node in the list creates the cluster");
    assert_eq!(ids.iter().sum::<i32>(), 6, "{ids:?}");
    let clusters = nodes
        .iter()
        .map(|node| node.broker().replicas.logs.cluster_id());
    let clusters: std::collections::HashSet<&str> = clusters.collect();
    assert_eq!(clusters.len(), 1);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_join_does_not_become_a_new_cluster() {
    let data = TempDir::new().unwrap();
    let metadata = data.path().join("metadata");
    std::fs::create_dir(&metadata).unwrap();
    std::fs::write(metadata.join("directory.id"), "cqDiqdEb7TX1YNzhe0cCWw").unwrap();
    let refused = start(data.path(), &[]).await.err().unwrap();
    assert!(
        matches!(refused, StartError::JoinInterrupted(_)),
        "{refused}"
    );
}

fn place(node: &Node) -> Address {
    address(node).to_string().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn node_returns_after_the_leader_got_a_wrong_address() {
    let (one, two) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let first = start(one.path(), &[]).await.unwrap();
    let second = start(two.path(), &[join(&first)]).await.unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let wrong = silent.local_addr().unwrap().to_string().parse().unwrap();
    first.broker().peers.learn(2, wrong);
    let begun = Instant::now();
    while first.broker().peers.address_of(2) != Some(place(&second)) {
        assert!(begun.elapsed() < Duration::from_secs(30), "it is lost");
        sleep(Duration::from_millis(20)).await;
    }
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_controller_stops_soon() {
    let (one, two) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let first = start(one.path(), &[]).await.unwrap();
    let second = start(two.path(), &[join(&first)]).await.unwrap();
    first.stop().await;
    let (address, options) = (place(&second), ClientOptions::default());
    let client = Connection::open(&address, &options).await.unwrap();
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("t")))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(60_000);
    let mut asking = std::pin::pin!(client.send(&request));
    let answer = timeout(Duration::from_millis(300), &mut asking).await;
    assert!(answer.is_err(), "only a controller can answer: {answer:?}");
    let begun = Instant::now();
    second.stop().await;
    assert!(
        begun.elapsed() < Duration::from_secs(15),
        "{:?}",
        begun.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_of_another_cluster_with_the_same_secret_is_not_mistaken() {
    let (one, two) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let secret = "cluster.secret=0123456789abcdef".to_owned();
    let first = start(one.path(), std::slice::from_ref(&secret))
        .await
        .unwrap();
    let other = start(two.path(), &[secret, "node.id=2".into()])
        .await
        .unwrap();
    let peers = &first.broker().peers;
    peers.suggest(2, place(&other));
    assert!(peers.connection(2, Purpose::Requests).await.is_err());
    assert!(peers.meet(&place(&other)).await.is_err());
    assert_eq!(other.broker().peers.address_of(1), None);
    other.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_wrong_proof_closes_the_connection() {
    let data = TempDir::new().unwrap();
    let node = start(data.path(), &[]).await.unwrap();
    let connection = open(&place(&node), 5, None, &Default::default())
        .await
        .unwrap();
    let greeted = greet(&connection, 5).await.unwrap();
    let wrong = Secret::random().into();
    for is_closed in [false, true] {
        let own = Introduction::default();
        let proven = introduce(&connection, &greeted, &wrong, Purpose::Requests, own);
        assert!(proven.await.is_err());
        assert_eq!(!connection.is_usable(), is_closed);
    }
    assert!(node.broker().peers.addresses().is_empty());
    node.stop().await;
}
