//! How a broker applies changes of the metadata.

use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, TopicName};
use tempfile::TempDir;

use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use klamm_base::config::{Inputs, load};
use klamm_base::metadata::testing::{partition, topic};
use klamm_base::metadata::{MetadataDelta, MetadataImage};
use klamm_base::metadata::{MetadataRecord, RecordBatch};
use klamm_broker::cluster_view::publisher::publish;
use klamm_controller::quorum::MetadataChange;
use klamm_node::Node;

/// The change that these records make.
fn step(old: &Arc<MetadataImage>, records: Vec<MetadataRecord>) -> MetadataChange {
    let (mut new, mut delta) = (MetadataImage::clone(old), MetadataDelta::default());
    let batch = RecordBatch {
        claim_epoch: old.claim_epoch(),
        seq: old.last_seq() + 1,
        records,
    };
    new.apply(old.offset() + 1, &batch, &mut delta).unwrap();
    MetadataChange {
        old: old.clone(),
        new: Arc::new(new),
        delta: Arc::new(delta),
    }
}

async fn start(data: &Path) -> Node {
    let set = vec![
        "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
        format!("log.dirs={}", data.display()),
    ];
    Node::start(
        load(Inputs {
            set,
            ..Inputs::default()
        })
        .unwrap(),
    )
    .await
    .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_can_reuse_a_name_deleted_in_the_same_change() {
    let data = TempDir::new().unwrap();
    let node = start(data.path()).await;
    let broker = node.broker().clone();
    let publishing = klamm_base::tasks::blocking(move || {
        let made = step(
            &broker.metadata.image(),
            vec![topic(2, "t"), partition(2, 0)],
        );
        publish(&broker, &made, true);
        let gone = MetadataRecord::RemoveTopic {
            topic_id: Uuid::from_u128(2),
        };
        let replaced = step(&made.new, vec![gone, topic(1, "t"), partition(1, 0)]);
        assert_eq!(replaced.delta.topics.len(), 2);
        publish(&broker, &replaced, true);
        let hosted = broker.replicas.topic("t").unwrap();
        assert_eq!(hosted.id(), Uuid::from_u128(1));
        assert_eq!(
            hosted.partition(0).unwrap().with_log(|log| log.topic_id()),
            Some(Some(Uuid::from_u128(1)))
        );
        assert!(broker.replicas.topic_by_id(Uuid::from_u128(2)).is_none());
    });
    publishing.await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_are_applied_before_the_logs_are_closed() {
    let data = TempDir::new().unwrap();
    let node = start(data.path()).await;
    let broker = node.broker().clone();
    let name = |topic: &str| TopicName(StrBytes::from_string(topic.to_owned()));
    let made = |topic| {
        CreatableTopic::default()
            .with_name(name(topic))
            .with_num_partitions(1)
            .with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default().with_topics(vec![made("slow"), made("t")]);
    broker.controller.create_topics(request).await.unwrap();
    broker.catch_up().await;
    // A lock on a log delays the deletion of its topic, and every later change.
    let (slow, (held, is_held), (release, released)) = (
        broker.replicas.partition("slow", 0).unwrap(),
        mpsc::channel(),
        mpsc::channel::<()>(),
    );
    let holder = thread::spawn(move || slow.with_log(|_| held.send(()).map(|()| released.recv())));
    is_held.recv().unwrap();
    for topic in ["slow", "t"] {
        let state = DeleteTopicState::default().with_name(Some(name(topic)));
        broker
            .controller
            .delete_topics(DeleteTopicsRequest::default().with_topics(vec![state]), 6)
            .await
            .unwrap();
    }
    let stopping = tokio::spawn(node.stop());
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!stopping.is_finished());
    drop(release);
    stopping.await.unwrap();
    holder.join().unwrap();
    for topic in ["slow", "t"] {
        assert!(
            !data.path().join(format!("{topic}-0")).exists(),
            "the log of a deleted topic remains: {topic}"
        );
    }
    assert!(data.path().join(".kafka_cleanshutdown").exists());
}
