//! What the replicas have when a record is acknowledged.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use tempfile::TempDir;

use std::sync::Arc;

use klamm_base::config::{Inputs, load};
use klamm_client::Client;
use klamm_client::producer::accumulator::NewRecord;
use klamm_client::producer::{Producer, ProducerOptions};
use klamm_network::connection::{Address, ClientOptions};
use klamm_node::Node;
use klamm_storage::Log;

async fn start(data: &TempDir, number: usize, first: Option<&Node>) -> Node {
    let mut set = vec![
        "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
        format!(
            "log.dirs={}",
            data.path().join(number.to_string()).display()
        ),
    ];
    set.extend(first.map(|first| {
        let address = first.listening()[0].1;
        format!("controller.quorum.bootstrap.servers={address}")
    }));
    let inputs = Inputs {
        set,
        ..Inputs::default()
    };
    Node::start(load(inputs).unwrap()).await.unwrap()
}

fn topic(name: &str, flush: &str) -> CreatableTopic {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let config = |(key, value)| {
        CreatableTopicConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(TopicName(text(name)))
        .with_num_partitions(2)
        .with_replication_factor(3)
        .with_configs(
            [("min.insync.replicas", "3"), ("flush", flush)]
                .map(config)
                .into(),
        )
}

/// An acknowledged record is on every replica, and durable there if the topic asks for that.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_are_on_every_replica() {
    let data = TempDir::new().unwrap();
    let first = start(&data, 1, None).await;
    let second = start(&data, 2, Some(&first)).await;
    let third = start(&data, 3, Some(&first)).await;
    let nodes = [first, second, third];
    let topics = vec![topic("plain", "background"), topic("durable", "on-ack")];
    let request = CreateTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(10_000);
    let controller = &nodes[1].broker().controller;
    let created = controller.create_topics(request).await.unwrap();
    let errors = created.topics.iter().map(|topic| topic.error_code);
    assert_eq!(errors.collect::<Vec<_>>(), [0, 0], "{created:?}");
    // This node has applied what it has decided; others may still be behind.
    nodes[1].broker().catch_up().await;
    let at = nodes[1].listening()[0].1;
    let bootstrap = vec![Address::new(at.ip().to_string(), at.port())];
    let client = Arc::new(Client::new(bootstrap, ClientOptions::default()));
    for name in ["plain", "durable"] {
        let options = ProducerOptions::default();
        let (producer, mut deliveries) =
            Producer::open(client.clone(), name, options).await.unwrap();
        // The follower writes few records inline, and many on another thread.
        for size in [10, 10, 900_000, 900_000, 10] {
            for partition in 0..2 {
                let record = NewRecord {
                    timestamp: 0,
                    key: None,
                    value: Some(vec![b'x'; size].into()),
                    headers: Vec::new(),
                };
                assert!(producer.send(Some(partition), record).await);
                let delivery = deliveries.next().await.unwrap();
                let end = delivery.result.unwrap().base_offset + 1;
                for node in &nodes {
                    let partition = node.broker().replicas.partition(name, partition).unwrap();
                    let reached = |log: &mut Log| match name {
                        "durable" => log.durable_end(),
                        _ => log.log_end_offset(),
                    };
                    assert_eq!(partition.with_log(reached), Some(end), "{name}");
                }
            }
        }
    }
    for node in nodes {
        node.stop().await;
    }
}
