//! The limits of the trash, and late requests.

use kafka_protocol::messages::DeleteTopicsRequest;

use super::topics::MAX_PARTITIONS;
use super::trims::with_trim;
use crate::testing::{World, text, topic};
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_protocol::restores::{BeginRestoreRequest, Scope};
use klamm_protocol::trash::{Cause, EmptyTrashRequest, TrashItem};

fn delete(world: &mut World, name: &str, now: TimestampMs) {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![text(name).into()]);
    let decision = world
        .controller
        .delete_topics(&world.image, &request, 5, now);
    assert_eq!(world.take(decision.unwrap()).responses[0].error_code, 0);
}

fn empty(world: &mut World, topic_id: TopicId, up_to_ms: TimestampMs) {
    let request = EmptyTrashRequest {
        broker_id: 1,
        broker_epoch: world.epoch_of(1),
        cause: Cause::Space as i8,
        items: vec![TrashItem { topic_id, up_to_ms }],
        ..EmptyTrashRequest::default()
    };
    let decision = world.controller.empty_trash(&world.image, &request);
    world.take(decision.unwrap());
}

fn trashed(world: &World) -> Vec<String> {
    let mut names = Vec::from_iter(
        world
            .image
            .trashed_topics()
            .map(|(_, it)| it.name().to_string()),
    );
    names.sort();
    names
}

#[test]
fn oldest_topics_make_room_for_a_deletion() {
    let mut world = World::new(&[1]);
    for (time, name) in (1..).zip(["c", "b", "a"]) {
        let created = world.create(topic(name).with_num_partitions(MAX_PARTITIONS as i32 / 2));
        assert_eq!(created.error_code, 0);
        delete(&mut world, name, time);
    }
    assert_eq!(trashed(&world), ["a", "b"]);
}

#[test]
fn late_request_spares_a_restored_topic_and_its_next_deletion() {
    let mut world = World::new(&[1]);
    let id = world.create_on("t", &[&[1]]);
    delete(&mut world, "t", 10);
    let restore = BeginRestoreRequest {
        name: "t".into(),
        source: "t".into(),
        source_id: id,
        at_ms: 10,
        scope: Scope::TrashedTopic as i8,
        ..BeginRestoreRequest::default()
    };
    let decision = world.controller.begin_restore(&world.image, &restore, 20);
    world.take(decision.unwrap());
    empty(&mut world, id, 10);
    assert_eq!(world.image.topics().id_of("t"), Some(id));

    // The clock of a new controller is behind.
    delete(&mut world, "t", 5);
    empty(&mut world, id, 10);
    assert_eq!(trashed(&world), ["t"]);
    empty(&mut world, id, 30);
    assert!(world.image.topic_by_id(id).is_none() && world.image.trash().is_empty());
}

#[test]
fn frequent_deletions_of_records_have_few_trims() {
    let retention_ms = 24_000;
    let trims =
        (1..=retention_ms).fold(Vec::new(), |trims, n| with_trim(&trims, n, n, retention_ms));
    assert_eq!(trims.len(), 25);
    assert_eq!(trims.last().map(|it| it.before), Some(retention_ms));
}
