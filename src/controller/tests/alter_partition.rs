//! Results of AlterPartition: errors in Kafka's order, and the state after each change.

use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::alter_partition_response::PartitionData as PartitionResult;

use crate::decision::Decision;
use crate::testing::World;
use klamm_base::ErrorCode;
use klamm_base::metadata::{MetadataRecord, PartitionChange};

/// Topic `t`: partition 0 on brokers 1, 2 and 3, led by 1. Broker 4 has no replica.
fn world() -> (World, uuid::Uuid) {
    let mut world = World::new(&[1, 2, 3, 4]);
    let id = world.create_on("t", &[&[1, 2, 3]]);
    (world, id)
}

fn data(leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> PartitionData {
    let members = isr
        .iter()
        .map(|id| {
            BrokerState::default()
                .with_broker_id((*id).into())
                .with_broker_epoch(-1)
        })
        .collect();
    PartitionData::default()
        .with_leader_epoch(leader_epoch)
        .with_partition_epoch(partition_epoch)
        .with_new_isr_with_epochs(members)
}

fn alter(world: &mut World, sender: i32, id: uuid::Uuid, data: PartitionData) -> PartitionResult {
    let topic = TopicData::default()
        .with_topic_id(id)
        .with_partitions(vec![data]);
    let request = AlterPartitionRequest::default()
        .with_broker_id(sender.into())
        .with_broker_epoch(world.epoch_of(sender))
        .with_topics(vec![topic]);
    let decision = world.controller.alter_partition(&world.image, &request, 3);
    world.take(decision).topics[0].partitions[0].clone()
}

#[test]
fn errors_and_their_order_match_kafka() {
    let unknown = uuid::Uuid::from_u128(4_000);
    for (sender, topic, data, code) in [
        (
            1,
            Some(unknown),
            data(0, 0, &[1]),
            ErrorCode::UnknownTopicId,
        ),
        (
            1,
            None,
            data(0, 0, &[1]).with_partition_index(7),
            ErrorCode::UnknownTopicOrPartition,
        ),
        (1, None, data(1, 0, &[1]), ErrorCode::NotController),
        (1, None, data(0, 2, &[1]), ErrorCode::NotController),
        (1, None, data(-1, 1, &[1]), ErrorCode::FencedLeaderEpoch),
        (2, None, data(0, 1, &[2]), ErrorCode::InvalidRequest),
        (1, None, data(0, 0, &[1]), ErrorCode::InvalidUpdateVersion),
        (1, None, data(0, 1, &[1, 4]), ErrorCode::InvalidRequest),
        (1, None, data(0, 1, &[1, 2, 2]), ErrorCode::InvalidRequest),
        (1, None, data(0, 1, &[2, 3]), ErrorCode::InvalidRequest),
        (
            1,
            None,
            data(0, 1, &[1]).with_leader_recovery_state(1),
            ErrorCode::InvalidRequest,
        ),
        (
            1,
            None,
            data(0, 1, &[1]).with_leader_recovery_state(5),
            ErrorCode::InvalidRequest,
        ),
        (
            1,
            None,
            data(0, 1, &[1, 2, 3]),
            ErrorCode::IneligibleReplica,
        ),
    ] {
        let (mut world, id) = world();
        world.beat(3, true, false);
        assert_eq!(world.state("t", 0), "1@0 [1, 2] []/[] 1");
        let asked = format!("{sender}: {data:?}");
        let result = alter(&mut world, sender, topic.unwrap_or(id), data);
        assert_eq!(result.error_code, code.code(), "{asked}");
        assert_eq!(world.state("t", 0), "1@0 [1, 2] []/[] 1", "{asked}");
    }
}

#[test]
fn stale_broker_epoch_rejects_the_whole_request() {
    let (mut world, _) = world();
    let request = AlterPartitionRequest::default()
        .with_broker_id(1.into())
        .with_broker_epoch(99);
    let decision = world.controller.alter_partition(&world.image, &request, 3);
    assert_eq!(
        decision.response.error_code,
        ErrorCode::StaleBrokerEpoch.code()
    );
}

#[test]
fn isr_changes_raise_only_the_partition_epoch() {
    let (mut world, id) = world();
    let result = alter(&mut world, 1, id, data(0, 0, &[1, 3]));
    assert_eq!(
        (
            result.error_code,
            result.leader_id.0,
            result.leader_epoch,
            result.partition_epoch
        ),
        (0, 1, 0, 1)
    );
    assert_eq!(result.isr.iter().map(|id| id.0).collect::<Vec<_>>(), [1, 3]);
    let result = alter(&mut world, 1, id, data(0, 1, &[1, 3, 2]));
    assert_eq!(
        (
            result.error_code,
            result.leader_epoch,
            result.partition_epoch
        ),
        (0, 0, 2)
    );
    assert_eq!(world.state("t", 0), "1@0 [1, 3, 2] []/[] 2");
}

#[test]
fn unchanged_isr_writes_no_record() {
    let (mut world, id) = world();
    let result = alter(&mut world, 1, id, data(0, 0, &[1, 2, 3]));
    assert_eq!((result.error_code, result.partition_epoch), (0, 0));
    assert_eq!(world.state("t", 0), "1@0 [1, 2, 3] []/[] 0");
}

#[test]
fn isr_member_with_another_broker_epoch_is_ineligible() {
    let (mut world, id) = world();
    alter(&mut world, 1, id, data(0, 0, &[1]));
    let mut data = data(0, 1, &[1, 2]);
    data.new_isr_with_epochs[1].broker_epoch = world.epoch_of(2) - 1;
    assert_eq!(
        alter(&mut world, 1, id, data.clone()).error_code,
        ErrorCode::IneligibleReplica.code()
    );
    data.new_isr_with_epochs[1].broker_epoch = world.epoch_of(2);
    assert_eq!(alter(&mut world, 1, id, data).error_code, 0);
}

#[test]
fn version_2_has_isr_members_without_epochs() {
    let (mut world, id) = world();
    let data = PartitionData::default().with_new_isr(vec![1.into()]);
    let topic = TopicData::default()
        .with_topic_id(id)
        .with_partitions(vec![data]);
    let request = AlterPartitionRequest::default()
        .with_broker_id(1.into())
        .with_broker_epoch(world.epoch_of(1))
        .with_topics(vec![topic]);
    let decision = world.controller.alter_partition(&world.image, &request, 2);
    world.take(decision);
    assert_eq!(world.state("t", 0), "1@0 [1] [2, 3]/[] 1");
}

#[test]
fn leader_reports_that_it_has_recovered() {
    let (mut world, id) = world();
    let recovering = PartitionChange {
        topic_id: id,
        isr: Some([1][..].into()),
        recovering: Some(true),
        ..Default::default()
    };
    world.take(Decision::atomic(
        vec![MetadataRecord::PartitionChange(Box::new(recovering))],
        (),
    ));
    let two = data(0, 1, &[1, 2]).with_leader_recovery_state(1);
    assert_eq!(
        alter(&mut world, 1, id, two).error_code,
        ErrorCode::InvalidRequest.code(),
        "the only ISR member until it has recovered"
    );
    let result = alter(&mut world, 1, id, data(0, 1, &[1]));
    assert_eq!((result.error_code, result.leader_recovery_state), (0, 0));
    assert_eq!(world.state("t", 0), "1@0 [1] []/[] 2");
}

#[test]
fn reassignment_that_moves_leadership_returns_new_leader_elected() {
    let (mut world, id) = world();
    let moving = PartitionChange {
        topic_id: id,
        removing: Some([1][..].into()),
        ..Default::default()
    };
    world.take(Decision::atomic(
        vec![MetadataRecord::PartitionChange(Box::new(moving))],
        (),
    ));
    let result = alter(&mut world, 1, id, data(0, 1, &[1, 2, 3]));
    assert_eq!(result.error_code, 0);
    assert_eq!(world.propose("t", 0, 2), ErrorCode::NewLeaderElected.code());
    assert_eq!(world.state("t", 0), "2@1 [1, 2, 3] []/[] 3");
    // The new leader confirms its flush.
    assert_eq!(
        alter(&mut world, 2, id, data(1, 3, &[1, 2, 3])).error_code,
        0
    );
    assert_eq!(
        world.image.topic("t").unwrap().partitions[0].replicas[..],
        [2, 3]
    );
}
