//! The changes of links and their topics.

use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};

use super::*;
use crate::testing::World;
use klamm_base::metadata::snapshot::{self, SnapshotHeader, SnapshotLoader};
use klamm_protocol::links::MirrorChange;
use klamm_protocol::links::SOURCE_START;
use klamm_protocol::repair::tag_offset;

fn request(action: Action, topics: Vec<MirrorChange>) -> ChangeLinksRequest {
    ChangeLinksRequest {
        action: action as i8,
        name: "old".into(),
        link: Some(Link::default()),
        topics,
        ..Default::default()
    }
}

fn change(
    world: &mut World,
    request: &ChangeLinksRequest,
    now: TimestampMs,
) -> Result<ChangeLinksResponse, ApiError> {
    let decision = world.controller.change_links(&world.image, request, now)?;
    Ok(world.take(decision))
}

fn whole(world: &mut World, action: Action, now: TimestampMs) {
    change(
        world,
        &ChangeLinksRequest {
            is_whole: true,
            ..request(action, vec![])
        },
        now,
    )
    .unwrap();
}

fn follow(world: &mut World, name: &str) -> ChangeLinksResponse {
    let new = MirrorChange {
        name: name.into(),
        partitions: 1,
        ..Default::default()
    };
    change(world, &request(Action::Follow, vec![new]), 0).unwrap()
}

fn complete(
    world: &mut World,
    name: &str,
    since_ms: TimestampMs,
) -> Result<ChangeLinksResponse, ApiError> {
    let topic_id = world.image.topic(name).unwrap().id;
    let checked = MirrorChange {
        topic_id,
        since_ms,
        ends: vec![7],
        ..Default::default()
    };
    change(world, &request(Action::CompletePromotion, vec![checked]), 0)
}

fn state(world: &World, name: &str) -> Option<&'static str> {
    Some(world.image.mirror_role(name)?.state.name())
}

fn world_with_mirror() -> World {
    let mut world = World::new(&[1, 2]);
    change(&mut world, &request(Action::Create, vec![]), 0).unwrap();
    follow(&mut world, "t");
    world
}

#[test]
fn only_the_attempt_that_was_checked_is_completed() {
    let mut world = world_with_mirror();
    assert!(complete(&mut world, "t", 0).is_err());
    whole(&mut world, Action::BeginPromotion, 1);
    whole(&mut world, Action::CancelPromotion, 2);
    whole(&mut world, Action::BeginPromotion, 3);
    assert!(complete(&mut world, "t", 1).is_err());
    complete(&mut world, "t", 3).unwrap();
    whole(&mut world, Action::CancelPromotion, 4);
    assert_eq!(state(&world, "t"), Some("promoted"));
    follow(&mut world, "later");
    assert!(world.image.topic("later").is_none(), "the link has ended");
}

#[test]
fn a_new_topic_joins_the_promotion_of_the_whole_link_and_takes_no_existing_name() {
    let mut world = world_with_mirror();
    world.create_on("own", &[&[1]]);
    assert_eq!(follow(&mut world, "own").notes.len(), 1);
    whole(&mut world, Action::BeginPromotion, 1);
    follow(&mut world, "new");
    assert_eq!(
        ["own", "new"].map(|it| state(&world, it)),
        [None, Some("promoting")]
    );
}

#[test]
fn a_promoted_topic_never_skips_to_the_start_of_its_source() {
    let mut world = world_with_mirror();
    let skip = |world: &mut World, offset| {
        let topic = world.image.topic("t").unwrap().clone();
        let (leader, epoch) = (topic.partitions[0].leader, topic.partitions[0].leader_epoch);
        let row = PartitionData::default()
            .with_leader_epoch(epoch)
            .with_unknown_tagged_fields(tag_offset(SOURCE_START, offset));
        let request = AlterPartitionRequest::default()
            .with_broker_id(leader.into())
            .with_broker_epoch(world.epoch_of(leader))
            .with_topics(vec![
                TopicData::default()
                    .with_topic_id(topic.id)
                    .with_partitions(vec![row]),
            ]);
        let decision = world.controller.alter_partition(&world.image, &request, 3);
        world.take(decision);
        let after = &world.image.topic("t").unwrap().partitions[0];
        (after.deleted_before, after.leader_epoch)
    };
    assert_eq!(skip(&mut world, 10), (10, 1));
    whole(&mut world, Action::ForcePromotion, 1);
    assert_eq!(skip(&mut world, 20), (10, 1));
}

#[test]
fn links_and_the_topics_of_deleted_links_survive_a_snapshot() {
    let mut world = world_with_mirror();
    let is_restored = |image: &MetadataImage| {
        let (mut loader, mut bytes) = (SnapshotLoader::new(SnapshotHeader::of(image)), Vec::new());
        snapshot::encode_some(&mut snapshot::records(image), usize::MAX, &mut bytes);
        loader.load(&bytes).unwrap();
        loader.finish() == *image
    };
    assert!(is_restored(&world.image));
    assert!(change(&mut world, &request(Action::Delete, vec![]), 0).is_err());
    whole(&mut world, Action::ForcePromotion, 1);
    change(&mut world, &request(Action::Delete, vec![]), 0).unwrap();
    assert!(is_restored(&world.image));
    change(&mut world, &request(Action::Create, vec![]), 0).unwrap();
    assert_eq!(
        (
            state(&world, "t"),
            world.image.topics_of_link("old").count()
        ),
        (Some("promoted"), 0)
    );
}

#[test]
fn a_link_has_one_promotion_at_a_time() {
    let mut world = world_with_mirror();
    follow(&mut world, "u");
    follow(&mut world, "v");
    let mut ask = |action, names: &[&str]| {
        let ids = names.iter().map(|it| world.image.topic(it).unwrap().id);
        let topics = ids
            .map(|topic_id| MirrorChange {
                topic_id,
                ..Default::default()
            })
            .collect();
        change(&mut world, &request(action, topics), 1).is_ok()
    };
    let begun =
        [&["t", "u"][..], &["v"], &["t"], &["t", "u"]].map(|it| ask(Action::BeginPromotion, it));
    assert_eq!(begun, [true, false, false, true]);
    assert!(ask(Action::CancelPromotion, &["t"]));
    assert_eq!(state(&world, "u"), Some("mirroring"));
}
