//! The time between the verification request of a transaction's first batch and its append
//! (KIP-890). The test steps the handler by hand.

use klamm_base::ErrorCode;
use klamm_broker::api::Served;
use klamm_broker::api::reply::Reply;
use klamm_broker::api::session::Context;
use klamm_protocol::fast_path::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};

use crate::support::TestNode;
use crate::support::everyday::{error, text, topic_name};
use crate::transactions::by_hand::*;

/// Otherwise the batch would be appended without verification, to a transaction whose coordinator
/// does not know the partition, and no marker would ever end it there.
#[test]
fn partition_created_during_verification_is_still_unknown() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    client.make_topic("here");
    let mut txn = Txn::init(&mut client, "id", Speaks::V2);
    let topics = ["here", "late"].map(|topic| {
        let partition = PartitionProduceData {
            index: 0,
            records: Some(txn.batch(topic, 0, "v")),
        };
        TopicProduceData {
            name: topic_name(topic),
            partition_data: [partition].into(),
            ..Default::default()
        }
    });
    let request = ProduceRequest {
        transactional_id: Some(text("id").into()),
        acks: -1,
        timeout_ms: 30_000,
        topic_data: topics.into_iter().collect(),
    };

    let (session, header) = context_for::<ProduceRequest>(&node, 12);
    let Reply::Postponed(asking) = request.handle(&Context {
        session: &session,
        header: &header,
    }) else {
        panic!("the first batch of a transaction must wait for its verification")
    };
    client.make_topic("late");
    let response = match node.block_on(asking) {
        Reply::Now(response) => response,
        Reply::Detached(acknowledged) => node.block_on(acknowledged),
        _ => panic!("a verified request is answered"),
    };
    let codes: Vec<_> = response
        .responses
        .iter()
        .map(|topic| error(topic.partition_responses[0].error_code))
        .collect();
    assert_eq!(codes, [None, Some(ErrorCode::UnknownTopicOrPartition)]);

    txn.end(&mut client, true);
    assert_eq!(read_settled(&mut client, "here", 0), ["v"]);
    let late = read_committed(&mut client, "late", 0);
    assert_eq!(
        (late.last_stable_offset, late.high_watermark),
        (0, 0),
        "an unverified batch was written"
    );
}
