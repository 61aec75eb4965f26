//! Partitions work without the replicas that make no progress.

use kafka_protocol::messages::ElectLeadersRequest;
use uuid::Uuid;

use crate::testing::World;
use klamm_base::metadata::ResourceType;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::{ReportReplicasRequest, StalledLead};

fn world() -> World {
    let mut world = World::new(&[1, 2, 3]);
    world.create_on("t", &[&[1, 2, 3]]);
    world.set(ResourceType::Topic, "t", "min.insync.replicas", "2");
    world
}

/// Reports a full disk. Returns the leader and the ISR afterwards.
fn fill(world: &mut World, id: i32, refuses: bool) -> (i32, Vec<i32>) {
    let topic = world.image.topic("t").unwrap().id;
    let report = ReportReplicasRequest {
        full_directories: vec![Uuid::from_u128(500 + id as u128)],
        refusing: ByTopic::group(refuses.then_some((topic, 0))),
        ..Default::default()
    };
    world.report(id, report);
    state(world)
}

fn state(world: &World) -> (i32, Vec<i32>) {
    let partition = world.image.topic("t").unwrap().partition(0).unwrap();
    (partition.leader, partition.isr.to_vec())
}

fn elect_preferred(world: &mut World) -> i32 {
    let request = ElectLeadersRequest::default().with_topic_partitions(None);
    let decision = world
        .controller
        .elect_leaders(&world.image, world.now, &request);
    world.take(decision.unwrap());
    world.transfer_leadership();
    state(world).0
}

#[test]
fn full_leader_transfers_leadership_to_a_replica_with_room_and_leads_again_when_it_has_some() {
    let mut world = world();
    assert_eq!(fill(&mut world, 2, false), (1, vec![1, 2, 3]));
    assert_eq!(fill(&mut world, 1, false), (3, vec![1, 2, 3]));
    assert_eq!(elect_preferred(&mut world), 3);
    world.report(1, ReportReplicasRequest::default());
    assert_eq!(elect_preferred(&mut world), 1);
}

#[test]
fn partition_keeps_its_leader_if_all_disks_are_full() {
    let mut world = world();
    for id in [2, 3, 1] {
        assert_eq!(fill(&mut world, id, false), (1, vec![1, 2, 3]));
    }
}

#[test]
fn refusing_follower_leaves_the_isr_unless_writes_need_it() {
    let mut world = world();
    assert_eq!(fill(&mut world, 3, true), (1, vec![1, 2]));
    assert_eq!(fill(&mut world, 2, true), (1, vec![1, 2]));
}

/// The report of a leader whose large packets do not reach these followers.
fn stalled(world: &World, followers: [i32; 2]) -> ReportReplicasRequest {
    let topic = world.image.topic("t").unwrap();
    let lead = StalledLead {
        partition: 0,
        partition_epoch: topic.partition(0).unwrap().partition_epoch,
        followers: followers.into(),
    };
    ReportReplicasRequest {
        stalled: ByTopic::group([(topic.id, lead)]),
        unreached: followers.into(),
        ..Default::default()
    }
}

fn failing(world: &World) -> ReportReplicasRequest {
    ReportReplicasRequest {
        failing: ByTopic::group([(world.image.topic("t").unwrap().id, 0)]),
        ..Default::default()
    }
}

#[test]
fn lead_does_not_circle_or_return_while_all_replicas_have_the_problem() {
    for is_network in [false, true] {
        let mut world = world();
        world.set(ResourceType::Topic, "t", "min.insync.replicas", "3");
        for (id, others, next) in [(1, [2, 3], 2), (2, [1, 3], 3), (3, [1, 2], 3)] {
            let report = if is_network {
                stalled(&world, others)
            } else {
                failing(&world)
            };
            world.report(id, report);
            assert_eq!(elect_preferred(&mut world), next);
            let mut records = Vec::new();
            world
                .controller
                .run_periodic_elections(&world.image, world.now, &mut records);
            assert!(records.is_empty());
        }
        world.report(1, ReportReplicasRequest::default());
        assert_eq!(elect_preferred(&mut world), 1);
    }
}

#[test]
fn stalled_leader_transfers_leadership_to_an_eligible_replica_outside_of_the_isr() {
    let mut world = world();
    let outdated = stalled(&world, [2, 3]);
    for id in [2, 3] {
        world.beat(id, true, false);
        world.beat(id, false, false);
    }
    world.report(1, outdated);
    assert_eq!(state(&world), (1, vec![1]));
    world.report(1, stalled(&world, [2, 3]));
    assert_eq!(state(&world), (3, vec![3]), "2 may lack committed records");
}

#[test]
fn stalled_leader_stays_if_its_followers_are_the_cause() {
    let mut world = world();
    for id in [2, 3] {
        world.report(id, failing(&world));
    }
    world.report(1, stalled(&world, [2, 3]));
    world.report(2, ReportReplicasRequest::default());
    world.report(1, stalled(&world, [2, 3]));
    assert_eq!(state(&world), (1, vec![1, 2, 3]));
}

#[test]
fn late_report_changes_nothing() {
    let mut world = world();
    let newer = ReportReplicasRequest {
        sequence: 1,
        ..Default::default()
    };
    world.report(1, newer);
    world.report(1, failing(&world));
    world.report(1, stalled(&world, [2, 3]));
    assert_eq!(fill(&mut world, 1, false), (1, vec![1, 2, 3]));
}
