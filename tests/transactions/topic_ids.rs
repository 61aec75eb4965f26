//! TxnOffsetCommit with topic ids, and with the errors that come with them.

use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, MetadataRequest, TxnOffsetCommitRequest,
};
use klamm_base::ErrorCode::{self, *};
use uuid::Uuid;

use crate::support::everyday::{error, text, topic_name};
use crate::support::{Client, TestNode};
use crate::transactions::by_hand::{Speaks, Txn, patiently, stable_offset};

/// A commit of offset 42 by a member with this epoch. All topics are named `t`.
fn request(
    txn: &Txn,
    group: &str,
    epoch: i32,
    partitions: &[(Uuid, i32)],
) -> TxnOffsetCommitRequest {
    let topic = |(id, number): &(Uuid, i32)| {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(*number)
            .with_committed_offset(42);
        TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name("t"))
            .with_topic_id(*id)
            .with_partitions(vec![partition])
    };
    TxnOffsetCommitRequest::default()
        .with_transactional_id(text(&txn.id).into())
        .with_group_id(text(group).into())
        .with_producer_id(txn.producer_id.into())
        .with_producer_epoch(txn.epoch)
        .with_member_id(text(if epoch < 0 { "" } else { "m" }))
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(partitions.iter().map(topic).collect())
}

fn id_of(client: &mut Client, name: &str) -> Uuid {
    let all = client.call(12, &MetadataRequest::default().with_topics(None));
    let mut topics = all.topics.into_iter();
    let found = topics.find(|it| it.name == Some(topic_name(name)));
    found.unwrap().topic_id
}

#[test]
fn offsets_are_committed_by_topic_id() {
    let node = TestNode::start(&[
        "transaction.state.log.num.partitions=1",
        "offsets.topic.num.partitions=1",
    ]);
    let mut client = node.connect();
    client.create_topic("t", &[]);
    let deleted = id_of(&mut client, "t");
    assert_eq!(client.delete_topic("t"), None);
    client.create_topic("t", &[]);
    let id = id_of(&mut client, "t");
    assert_eq!(client.commit("g", "t", 1), None);
    let mut txn = Txn::init(&mut client, "id", Speaks::V2);

    let answer = client.call(
        6,
        &request(&txn, "g", -1, &[(deleted, 0), (id, 9), (id, 0)]),
    );
    let mut results = Vec::new();
    for topic in &answer.topics {
        let partitions = topic.partitions.iter();
        results.extend(
            partitions.map(|it| (topic.topic_id, it.partition_index, error(it.error_code))),
        );
    }
    results.sort_by_key(|(of, number, _)| (*of == id, *number));
    let expected = [
        (deleted, 0, Some(UnknownTopicId)),
        (id, 0, None),
        (id, 9, Some(UnknownTopicOrPartition)),
    ];
    assert_eq!(results, expected);

    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("members").into())
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(10_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    assert_eq!(client.call(1, &join).error_code, 0);
    let mut refusal = |version, group| -> Option<ErrorCode> {
        let answer = client.call(version, &request(&txn, group, 0, &[(id, 0)]));
        error(answer.topics[0].partitions[0].error_code)
    };
    for (group, newest) in [("unknown", GroupIdNotFound), ("members", StaleMemberEpoch)] {
        assert_eq!(refusal(6, group), Some(newest));
        assert_eq!(refusal(5, group), Some(IllegalGeneration));
    }

    txn.end(&mut client, true);
    assert_eq!(patiently(|| stable_offset(&mut client, "g", "t")), Ok(42));
}
