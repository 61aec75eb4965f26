//! Fetches of several partitions.

use kafka_protocol::messages::fetch_request::{FetchTopic, ReplicaState};
use kafka_protocol::messages::{BrokerId, FetchRequest};
use klamm_base::ErrorCode;

use crate::support::TestNode;
use crate::support::everyday::{batch, error, fetch_request, topic_name};

/// KIP-74: the first batch of the first partition with data is returned whole, however large. A
/// later batch that does not fit is left out, because a client would take a partial batch for a
/// record larger than its limit.
#[test]
fn batch_that_does_not_fit_is_left_for_the_next_fetch() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    for topic in ["one", "two"] {
        client.make_topic(topic);
        client
            .try_produce(topic, 0, -1, batch(&[&[7; 300_000]]))
            .unwrap();
        client
            .try_produce(topic, 0, -1, batch(&[b"small"]))
            .unwrap();
    }
    let mut both = fetch_request("one", 0, 0, 100_000).with_max_bytes(1 << 20);
    let two = both.topics[0].partitions.clone();
    both.topics.push(
        FetchTopic::default()
            .with_topic(topic_name("two"))
            .with_partitions(two),
    );
    let mut sizes = |request: &FetchRequest| {
        let response = client.call(11, request);
        let partitions = response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions);
        let sizes = partitions.map(|partition| {
            assert_eq!(
                (error(partition.error_code), partition.high_watermark),
                (None, 2)
            );
            partition.records.map_or(0, |records| records.len())
        });
        sizes.collect::<Vec<_>>()
    };
    let first = sizes(&both);
    assert!(first[0] > 300_000 && first[1] == 0, "{first:?}");
    both.topics.remove(0);
    let second = sizes(&both);
    assert!(second[0] > 300_000, "{second:?}");
}

/// A client must not move the high watermark by pretending to be a follower.
#[test]
fn fetch_with_a_replica_id_is_refused() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    client.make_topic("one");
    let follower = ReplicaState::default()
        .with_replica_id(BrokerId(2))
        .with_replica_epoch(1);
    let request = FetchRequest::default().with_replica_state(follower);
    let refused = ErrorCode::ClusterAuthorizationFailed;
    for version in [16, 18] {
        let response = client.call(version, &request);
        assert_eq!(error(response.error_code), Some(refused));
    }
}
