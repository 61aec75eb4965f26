//! Reassignments: errors as in Kafka, the replicas at each step, and cancellation.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionRequest};

use crate::UNCLEAN_LEADER_ELECTION;
use crate::testing::{World, code_and_message, text};
use klamm_base::ErrorCode;
use klamm_base::metadata::ResourceType;

fn request(asked: &[(&str, i32, Option<&[i32]>)]) -> AlterPartitionReassignmentsRequest {
    let topics = asked.iter().map(|(name, index, target)| {
        let target = target.map(|ids| ids.iter().map(|id| (*id).into()).collect());
        let partition = ReassignablePartition::default()
            .with_partition_index(*index)
            .with_replicas(target);
        ReassignableTopic::default()
            .with_name(text(name).into())
            .with_partitions(vec![partition])
    });
    AlterPartitionReassignmentsRequest::default().with_topics(topics.collect())
}

/// Returns the code and message of each partition.
fn send(world: &mut World, request: &AlterPartitionReassignmentsRequest) -> Vec<String> {
    let decision = world
        .controller
        .alter_partition_reassignments(&world.image, request);
    let response = world.take(decision);
    assert_eq!((response.error_code, &response.error_message), (0, &None));
    let partitions = response.responses.iter().flat_map(|t| &t.partitions);
    partitions
        .map(|p| code_and_message(p.error_code, &p.error_message))
        .collect()
}

/// Sends a request for partition 0 of topic `t` that must succeed. Returns the new state.
fn reassign(world: &mut World, target: Option<&[i32]>) -> String {
    assert_eq!(send(world, &request(&[("t", 0, target)])), ["0"]);
    state(world)
}

/// Replicas, ISR and leader of partition 0 of topic `t`.
fn state(world: &World) -> String {
    let p = &world.image.topic("t").unwrap().partitions[0];
    assert_eq!(p.broken_invariant(), None);
    let moving = if p.is_reassigning() {
        format!(" +{:?} -{:?}", p.adding(), p.removing())
    } else {
        String::new()
    };
    format!(
        "{:?}{moving} isr {:?} led by {}",
        &p.replicas[..],
        &p.isr[..],
        p.leader
    )
}

/// The leader of partition 0 of topic `t` reports an ISR. Returns the error code.
fn report_isr(world: &mut World, isr: &[i32]) -> i16 {
    let topic = world.image.topic("t").unwrap().clone();
    let p = &topic.partitions[0];
    let members = isr.iter().map(|id| {
        BrokerState::default()
            .with_broker_id((*id).into())
            .with_broker_epoch(-1)
    });
    let data = PartitionData::default()
        .with_leader_epoch(p.leader_epoch)
        .with_partition_epoch(p.partition_epoch)
        .with_new_isr_with_epochs(members.collect());
    let request = AlterPartitionRequest::default()
        .with_broker_id(p.leader.into())
        .with_broker_epoch(world.epoch_of(p.leader))
        .with_topics(vec![
            TopicData::default()
                .with_topic_id(topic.id)
                .with_partitions(vec![data]),
        ]);
    let decision = world.controller.alter_partition(&world.image, &request, 3);
    world.take(decision).topics[0].partitions[0].error_code
}

fn world(replicas: &[i32]) -> World {
    let mut world = World::new(&[1, 2, 3, 4, 5]);
    world.create_on("t", &[replicas]);
    world
}

#[test]
fn errors_match_kafka() {
    let mut world = world(&[1, 2]);
    let asked: &[(&str, i32, Option<&[i32]>)] = &[
        ("nix", 0, Some(&[1])),
        ("t", 7, Some(&[1])),
        ("t", 0, Some(&[])),
        ("t", 0, None),
    ];
    assert_eq!(
        send(&mut world, &request(asked)),
        [
            "3: Unable to find a topic named nix.",
            "3: Unable to find partition t:7.",
            "39: The manual partition assignment includes an empty replica list.",
            "42: The request has partition t:0 more than once.",
        ]
    );
    for (target, expected) in [
        (
            Some(&[1, 9][..]),
            "39: The manual partition assignment includes broker 9, but no such broker is registered.",
        ),
        (
            Some(&[1, 1]),
            "39: The manual partition assignment includes the broker 1 more than once.",
        ),
        (None, "85: No partition reassignment is in progress."),
    ] {
        assert_eq!(send(&mut world, &request(&[("t", 0, target)])), [expected]);
    }
    assert_eq!(state(&world), "[1, 2] isr [1, 2] led by 1");
}

#[test]
fn replication_factor_changes_only_if_allowed() {
    let mut world = world(&[1, 2]);
    let same_factor =
        |target| request(&[("t", 0, Some(target))]).with_allow_replication_factor_change(false);
    assert_eq!(
        send(&mut world, &same_factor(&[1, 2, 3])),
        ["38: The replication factor is changed from 2 to 3"]
    );
    assert_eq!(send(&mut world, &same_factor(&[3, 4])), ["0"]);
    assert_eq!(
        send(&mut world, &same_factor(&[3, 4, 5, 1])),
        ["38: The replication factor is changed from 2 to 4"],
        "the target of the ongoing reassignment counts"
    );
    assert_eq!(send(&mut world, &same_factor(&[3, 5])), ["0"]);
}

#[test]
fn new_replicas_are_added_first_and_old_ones_removed_once_they_are_in_sync() {
    let mut world = world(&[1, 2]);
    assert_eq!(
        reassign(&mut world, Some(&[3, 4])),
        "[3, 4, 1, 2] +[3, 4] -[1, 2] isr [1, 2] led by 1"
    );
    assert_eq!(report_isr(&mut world, &[1, 2, 3]), 0);
    assert_eq!(
        state(&world),
        "[3, 4, 1, 2] +[3, 4] -[1, 2] isr [1, 2, 3] led by 1"
    );
    assert_eq!(report_isr(&mut world, &[1, 2, 3, 4]), 0);
    assert_eq!(
        world.propose("t", 0, 3),
        ErrorCode::NewLeaderElected.code(),
        "the old leader gets NEW_LEADER_ELECTED"
    );
    assert_eq!(report_isr(&mut world, &[1, 2, 3, 4]), 0);
    assert_eq!(state(&world), "[3, 4] isr [3, 4] led by 3");
}

#[test]
fn replicas_are_dropped_after_a_leader_that_stays_has_confirmed_its_flush() {
    let mut world = world(&[1, 2, 3]);
    assert_eq!(
        reassign(&mut world, Some(&[3, 2, 1])),
        "[3, 2, 1] isr [1, 2, 3] led by 1"
    );
    assert_eq!(
        reassign(&mut world, Some(&[3, 2])),
        "[3, 2, 1] +[] -[1] isr [1, 2, 3] led by 1"
    );
    world.transfer_leadership();
    assert_eq!(state(&world), "[3, 2, 1] +[] -[1] isr [1, 2, 3] led by 3");
    assert_eq!(report_isr(&mut world, &[1, 2, 3]), 0);
    assert_eq!(state(&world), "[3, 2] isr [2, 3] led by 3");
    let before = world.image.offset();
    reassign(&mut world, Some(&[3, 2]));
    assert_eq!(world.image.offset(), before, "nothing to write");
}

#[test]
fn offline_replicas_that_stay_do_not_delay_a_move() {
    let mut world = world(&[1, 2, 3]);
    world.beat(3, true, false);
    assert_eq!(
        reassign(&mut world, Some(&[1, 3, 4])),
        "[1, 3, 4, 2] +[4] -[2] isr [1, 2] led by 1"
    );
    assert_eq!(report_isr(&mut world, &[1, 2, 4]), 0);
    assert_eq!(state(&world), "[1, 3, 4] isr [1, 4] led by 1");
    assert_eq!(
        reassign(&mut world, Some(&[3, 4])),
        "[3, 4, 1] +[] -[1] isr [1, 4] led by 1",
        "with fewer replicas than before, all must be in sync"
    );
}

#[test]
fn offline_target_delays_only_its_own_partition() {
    let mut world = World::new(&[1, 2, 3, 4]);
    world.create_on("u", &[&[1]]);
    world.create_on("t", &[&[1]]);
    world.beat(4, true, false);
    let asked: &[(&str, i32, Option<&[i32]>)] = &[("u", 0, Some(&[4])), ("t", 0, Some(&[2]))];
    assert_eq!(send(&mut world, &request(asked)), ["0", "0"]);
    report_isr(&mut world, &[1, 2]);
    world.transfer_leadership();
    report_isr(&mut world, &[1, 2]);
    assert_eq!(state(&world), "[2] isr [2] led by 2");
    assert!(world.image.topic("u").unwrap().partitions[0].is_reassigning());
}

#[test]
fn cancellation_restores_the_replicas() {
    let mut world = world(&[1, 2]);
    reassign(&mut world, Some(&[3, 2, 4]));
    assert_eq!(report_isr(&mut world, &[1, 2, 3]), 0);
    assert_eq!(reassign(&mut world, None), "[2, 1] isr [1, 2] led by 1");
}

#[test]
fn new_target_replaces_the_previous_one() {
    let mut world = world(&[1, 2]);
    reassign(&mut world, Some(&[3, 4]));
    assert_eq!(report_isr(&mut world, &[1, 2, 3]), 0);
    assert_eq!(
        reassign(&mut world, Some(&[4, 5])),
        "[4, 5, 1, 2, 3] +[4, 5, 3] -[1, 2, 3] isr [1, 2, 3] led by 1",
        "3 is in sync and stays until the others are"
    );
    assert_eq!(
        reassign(&mut world, Some(&[5, 2])),
        "[5, 2, 1, 3] +[5, 3] -[1, 3] isr [1, 2, 3] led by 1",
        "4 has no records to offer"
    );
    assert_eq!(reassign(&mut world, None), "[2, 1] isr [1, 2] led by 1");

    reassign(&mut world, Some(&[3, 4]));
    assert_eq!(
        reassign(&mut world, Some(&[1, 2])),
        "[1, 2] isr [1, 2] led by 1",
        "back to the original replicas"
    );
}

#[test]
fn cancellation_never_loses_committed_records_unless_allowed() {
    let mut world = world(&[1]);
    reassign(&mut world, Some(&[2, 3]));
    assert_eq!(report_isr(&mut world, &[1, 2]), 0);
    world.start(1, 2);
    // Broker 1 has lost its unflushed records, and only 2 has everything.
    world.beat(1, false, false);
    assert_eq!(state(&world), "[2, 3, 1] +[2, 3] -[1] isr [2] led by 2");
    assert_eq!(
        send(&mut world, &request(&[("t", 0, None)])),
        [
            "39: Unable to revert partition assignment for t:0 because it would require an unclean leader election."
        ]
    );
    world.set(ResourceType::Topic, "t", UNCLEAN_LEADER_ELECTION, "true");
    assert_eq!(reassign(&mut world, None), "[1] isr [1] led by 1");
    assert!(world.image.topic("t").unwrap().partitions[0].recovering);
}
