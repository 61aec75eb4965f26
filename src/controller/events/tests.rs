//! The events of decisions, as a round records them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, CreateTopicsRequest,
    alter_partition_request,
};

use crate::runtime::{Decided, Round};
use crate::testing::{World, heartbeat, text, topic};
use crate::{Controller, Decision};
use klamm_base::ErrorCode;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::events::Events;
use klamm_base::metadata::{ConfigResource, MetadataImage, MetadataRecord, ResourceType};
use klamm_base::time::{Clock, Mono};

/// The events of a decision as lines. The decision takes effect if it `is_committed`.
fn events_if<T>(
    is_committed: bool,
    world: &mut World,
    decide: impl FnOnce(&mut Controller, &MetadataImage) -> Decision<T>,
) -> Vec<String> {
    let (events, disk) = (Arc::new(Events::default()), SimulatedDisk::default());
    events.open(1, Clock::manual(0).0, Arc::new(disk), Path::new("/"));
    world.controller.events = events.clone();
    world.controller.circumstances = Default::default();
    let records = decide(&mut world.controller, &world.image).records;
    let mut round = Round::new(world.image.clone());
    let decided = Decided::internal(Decision::divisible(records.clone(), ()));
    round.take(&mut world.controller, world.now, decided);
    assert_eq!(events.newest_first(), []);
    let (_, reply) = round.finish().1.remove(0);
    if is_committed {
        reply(Ok(()));
        world.take(Decision::divisible(records, ()));
    } else {
        reply(Err(ErrorCode::RequestTimedOut.into()));
    }
    let all = events.newest_first().into_iter().rev();
    all.map(|it| format!("[{}] {}", it.topics, it.message))
        .collect()
}

fn events<T>(
    world: &mut World,
    decide: impl FnOnce(&mut Controller, &MetadataImage) -> Decision<T>,
) -> Vec<String> {
    events_if(true, world, decide)
}

fn transfer_leadership(world: &mut World, successor: i32) -> Vec<String> {
    let request = world.proposal("t", 0, successor);
    events(world, |c, image| c.alter_partition(image, &request, 3))
}

/// The leader of `t-0` asks for these in-sync replicas.
fn set_isr(world: &mut World, isr: &[i32]) -> Vec<String> {
    let topic = world.image.topic("t").unwrap().clone();
    let partition = topic.partition(0).unwrap();
    let data = alter_partition_request::PartitionData::default()
        .with_leader_epoch(partition.leader_epoch)
        .with_partition_epoch(partition.partition_epoch)
        .with_new_isr(isr.iter().map(|id| (*id).into()).collect());
    let asked = alter_partition_request::TopicData::default()
        .with_topic_id(topic.id)
        .with_partitions(vec![data]);
    let request = AlterPartitionRequest::default()
        .with_broker_id(partition.leader.into())
        .with_broker_epoch(world.epoch_of(partition.leader))
        .with_topics(vec![asked]);
    events(world, |c, image| c.alter_partition(image, &request, 2))
}

fn reassign(world: &mut World, target: Option<&[i32]>) -> Vec<String> {
    let replicas = target.map(|ids| ids.iter().map(|id| (*id).into()).collect());
    let asked = ReassignableTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![
            ReassignablePartition::default().with_replicas(replicas),
        ]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![asked]);
    events(world, |c, image| {
        c.because("of a test");
        c.alter_partition_reassignments(image, &request)
    })
}

#[test]
fn fencing_gives_one_event_for_each_consequence() {
    let mut world = World::new(&[1, 2, 3]);
    world.create_on("t", &[&[2, 1], &[2, 3], &[1, 2], &[3, 2], &[2, 1]]);
    world.create_on("single", &[&[2]]);
    while world.controller.next_stale(world.now).is_none() {
        world.now = world.now + Duration::from_millis(100);
        world.beat(1, false, false);
        world.beat(3, false, false);
        world.controller.is_due(world.now);
    }
    let now = world.now;
    let timeout = world
        .controller
        .config
        .replication
        .broker_session_timeout_ms;
    let why = format!(
        ", because the controller received no heartbeat from node 2 for {timeout} ms (broker.session.timeout.ms)"
    );
    assert_eq!(
        events(&mut world, |c, image| c.on_time(image, now)),
        [
            format!("[] Node 2 was fenced{why}."),
            format!("[t-0, t-1, t-4] The leader changed from node 2 to nodes 1, 3{why}."),
            format!("[single-0] Partitions lost their leader{why}. No other replica can lead."),
            format!(
                "[single-0, t-0, t-1 and 3 more partitions] Node 2 left the in-sync replicas{why}."
            ),
        ]
    );
}

#[test]
fn decision_that_is_not_committed_gives_no_event() {
    let mut world = World::new(&[1, 2]);
    let request = heartbeat(2, world.epoch_of(2), world.image.offset()).with_want_fence(true);
    let fence =
        |c: &mut Controller, image: &MetadataImage| c.broker_heartbeat(image, Mono::ZERO, &request);
    assert_eq!(events_if(false, &mut world, fence), [""; 0]);
}

#[test]
fn followers_and_moves_are_reported_with_their_nodes() {
    let mut world = World::new(&[1, 2, 3]);
    world.create_on("t", &[&[1, 2]]);
    let all = [
        set_isr(&mut world, &[1]),
        set_isr(&mut world, &[1, 2]),
        reassign(&mut world, Some(&[3, 2])),
        reassign(&mut world, None),
        reassign(&mut world, Some(&[3, 2])),
        set_isr(&mut world, &[1, 2, 3]),
        transfer_leadership(&mut world, 3),
        set_isr(&mut world, &[1, 2, 3]),
        reassign(&mut world, Some(&[3])),
        set_isr(&mut world, &[3, 2]),
    ];
    assert_eq!(
        all.concat(),
        [
            "[t-0] Node 2 left the in-sync replicas, because it copied nothing from its leader, node 1, or did not catch up within replica.lag.time.max.ms.",
            "[t-0] Node 2 joined the in-sync replicas, because it has caught up with the leader.",
            "[t-0] The reassignment of replicas from node 1 to node 3 began, because of a test.",
            "[t-0] The reassignment of replicas from node 1 to node 3 was canceled, because of a test.",
            "[t-0] The reassignment of replicas from node 1 to node 3 began, because of a test.",
            "[t-0] Node 3 joined the in-sync replicas, because it has caught up with the leader.",
            "[t-0] The leader changed from node 1 to node 3, because the leader's replica was reassigned.",
            "[t-0] The reassignment of replicas from node 1 to node 3 ended, because the new replicas are in sync.",
            "[t-0] The removal of replicas from node 2 began, because of a test.",
            "[t-0] Replicas were removed from node 2, because the others have the records on disk.",
        ]
    );
}

#[test]
fn large_requests_give_few_events_and_values_of_nodes_stay_secret() {
    let mut world = World::new(&[1]);
    let topics = (0..300).map(|n| topic(&format!("t{n:03}"))).collect();
    let request = CreateTopicsRequest::default().with_topics(topics);
    assert_eq!(
        events(&mut world, |c, image| c
            .create_topics(image, &request)
            .unwrap()),
        [
            "[t000, t001, t002 and 297 more topics] The topic was created (partitions: 1, replicas: 1)."
        ]
    );
    let set = |kind, name: &str, key: &str, value: &str| MetadataRecord::Config {
        resource: ConfigResource::new(kind, name),
        key: key.into(),
        value: Some(value.into()),
    };
    let secret = set(ResourceType::Broker, "1", "ssl.key.password", "hunter2");
    assert_eq!(
        events(&mut world, |_, _| Decision::atomic(vec![secret], ())),
        ["[] The configuration of node 1 was changed: ssl.key.password was set."]
    );
    let retention = |n| {
        set(
            ResourceType::Topic,
            &format!("t{n:03}"),
            "retention.ms",
            &format!("{n}"),
        )
    };
    let records = (0..150).map(retention).collect();
    let all = events(&mut world, |_, _| Decision::atomic(records, ()));
    assert_eq!(
        all[99..],
        [
            "[t099] The configuration of the topic was changed: retention.ms=99.",
            "[t100, t101, t102 and 47 more topics] The same request made 50 more such changes."
        ]
    );
}
