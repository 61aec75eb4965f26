//! Partitions work without the replicas on full disks.

use kafka_protocol::messages::ElectLeadersRequest;
use uuid::Uuid;

use crate::testing::World;
use klamm_base::metadata::ResourceType;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::ReportReplicasRequest;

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
    state(world).0
}

#[test]
fn full_leader_hands_over_to_a_replica_with_room_and_leads_again_when_it_has_some() {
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
