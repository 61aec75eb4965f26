//! Fetches of several partitions.

use std::fs::File;
use std::os::unix::fs::FileExt;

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

#[test]
fn response_has_only_complete_batches_but_the_rest_counts_for_min_bytes() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    let records = batch(&[&[7; 6000]]);
    for topic in ["full", "idle"] {
        client.make_topic(topic);
    }
    for _ in 0..2 {
        client.try_produce("full", 0, -1, records.clone()).unwrap();
    }
    let mut request = fetch_request("full", 0, 0, 10_000)
        .with_min_bytes(10_000)
        .with_max_wait_ms(i32::MAX);
    request
        .topics
        .extend(fetch_request("idle", 0, 0, 10_000).topics);
    let response = client.call(11, &request);
    let fetched = response.responses[0].partitions[0].records.as_ref();
    assert_eq!(fetched.unwrap().len(), records.len());
}

#[test]
fn damaged_partition_leaves_its_room_in_the_response_to_the_others() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    let records = batch(&[&[7; 6000]]);
    for topic in ["damaged", "intact"] {
        client.make_topic(topic);
        client.try_produce(topic, 0, -1, records.clone()).unwrap();
        client.try_fetch(topic, 0, 0, 1).unwrap();
    }
    let log = node.node().data_dirs()[0].join("damaged-0/00000000000000000000.log");
    let log = File::options().write(true).open(log).unwrap();
    log.write_all_at(b"damaged", 1000).unwrap();
    let mut request = fetch_request("damaged", 0, 0, 1000);
    request
        .topics
        .extend(fetch_request("intact", 0, 0, 1000).topics);
    let response = client.call(11, &request);
    let [damaged, intact] = [0, 1].map(|n| &response.responses[n].partitions[0]);
    assert_eq!(error(damaged.error_code), Some(ErrorCode::CorruptMessage));
    assert_eq!(intact.records.as_ref().unwrap().len(), records.len());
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
