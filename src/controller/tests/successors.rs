//! A running leader keeps its lead until it proposes a successor.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, ElectLeadersRequest};

use super::features::update;
use crate::testing::{World, text};
use klamm_base::ErrorCode;
use klamm_base::metadata::ELIGIBLE_LEADER_REPLICAS_VERSION;

fn world() -> World {
    let mut world = World::new(&[1, 2, 3]);
    world.create_on("t", &[&[1, 2, 3]]);
    world
}

/// The leader, its successors and the ISR.
fn roles(world: &World) -> String {
    let partition = world.image.topic("t").unwrap().partition(0).unwrap();
    let (leader, isr) = (partition.leader, &partition.isr[..]);
    format!("{leader} {:?} {isr:?}", partition.successors())
}

fn reassign(world: &mut World, replicas: Option<&[i32]>) {
    let replicas = replicas.map(|ids| ids.iter().map(|id| (*id).into()).collect());
    let topic = ReassignableTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![
            ReassignablePartition::default().with_replicas(replicas),
        ]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let decision = (world.controller).alter_partition_reassignments(&world.image, &request);
    world.take(decision);
}

#[test]
fn stopping_leader_is_released_only_after_it_has_chosen_its_successor() {
    let mut world = world();
    for _ in 0..2 {
        assert!(!world.beat(1, false, true).should_shut_down);
        world.beat(2, false, false);
        world.beat(3, false, false);
    }
    assert_eq!(roles(&world), "1 [2, 3] [1, 2, 3]");
    assert_eq!(world.propose("t", 0, 3), ErrorCode::NewLeaderElected.code());
    assert_eq!(roles(&world), "3 [] [2, 3]");
    assert!(
        !world.beat(1, false, true).should_shut_down,
        "the others do not know the leader"
    );
    world.beat(2, false, false);
    world.beat(3, false, false);
    assert!(world.beat(1, false, true).should_shut_down);
}

#[test]
fn successor_that_fails_is_not_elected() {
    let mut world = world();
    world.beat(1, false, true);
    world.beat(2, true, false);
    assert_eq!(roles(&world), "1 [3] [1, 3]");
    world.propose("t", 0, 2);
    assert_eq!(roles(&world), "1 [3] [1, 3]");
}

#[test]
fn without_elr_only_the_stopped_leader_stays_in_sync_if_its_last_successor_fails() {
    let mut world = world();
    update(&mut world, ELIGIBLE_LEADER_REPLICAS_VERSION, 0, 2, 1);
    world.beat(1, false, true);
    world.beat(2, true, false);
    world.beat(3, true, false);
    assert_eq!(roles(&world), "-1 [] [1]");
    world.beat(3, false, false);
    assert_eq!(roles(&world), "-1 [] [1]", "3 may have lost records");
}

#[test]
fn stop_that_must_go_on_is_like_a_failure() {
    let mut world = world();
    world.beat(1, false, true);
    assert!(world.beat(1, true, true).should_shut_down);
    assert_eq!(roles(&world), "2 [] [2, 3]");
}

#[test]
fn preferred_election_waits_for_the_preferred_replica() {
    let mut world = world();
    reassign(&mut world, Some(&[3, 2, 1]));
    let request = ElectLeadersRequest::default().with_topic_partitions(None);
    let decision = world
        .controller
        .elect_leaders(&world.image, world.now, &request);
    world.take(decision.unwrap());
    assert_eq!(roles(&world), "1 [3] [1, 2, 3]");
    world.propose("t", 0, 2);
    assert_eq!(roles(&world), "1 [3] [1, 2, 3]");
    world.propose("t", 0, 3);
    assert_eq!(roles(&world), "3 [] [1, 2, 3]");
}

#[test]
fn move_removes_the_leader_only_after_its_transfer() {
    let mut world = world();
    reassign(&mut world, Some(&[2, 3]));
    assert_eq!(roles(&world), "1 [2, 3] [1, 2, 3]");
    reassign(&mut world, None);
    assert_eq!(roles(&world), "1 [] [1, 2, 3]");

    reassign(&mut world, Some(&[2, 3]));
    world.propose("t", 0, 3);
    world.propose("t", 0, 3);
    assert_eq!(roles(&world), "3 [] [2, 3]");
}

#[test]
fn move_to_a_stopping_leader_waits_for_its_return() {
    let mut world = world();
    world.beat(1, false, true);
    reassign(&mut world, Some(&[1]));
    world.transfer_leadership();
    assert_eq!(roles(&world), "2 [] [2, 3]");
    assert!(world.image.topic("t").unwrap().partitions[0].is_reassigning());
}
