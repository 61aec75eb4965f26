//! Erased data outside the segments of open logs is removed or reported.

use super::*;
use crate::erasure::Cause;

const LIVE: TopicId = Uuid::from_u128(2000);

fn trash_name(topic: &str) -> String {
    format!("{topic}~{}", ID.simple())
}

fn written(world: &World, topic: &str, id: TopicId, value: &str) -> Log {
    let mut log = world.create(topic, id);
    for _ in 0..2 {
        append(&mut log, &[value]).unwrap();
        world.manager.flush_pending();
    }
    log
}

#[test]
fn deleted_topics_are_erased_and_the_live_one_is_left_alone() {
    let world = World::new(false);
    world.put(&["a=secret"]);
    let mut trashed = written(&world, &trash_name("t"), Uuid::from_u128(5), SECRET);
    trashed.truncate_to(1, NOW).unwrap();
    let log = world.owner.0.lock().take().unwrap();
    log.set_all_aside(NOW).unwrap();
    assert!(world.manager.delete_logs(vec![log], NOW).is_empty());
    let mut live = written(&world, "t", LIVE, "live");
    live.truncate_to(1, NOW).unwrap();

    let scope = Scope::DeletedTopics { live: Some(LIVE) };
    assert_eq!(world.erase_remains(scope), [Cause::Undeleted]);
    assert!(world.manager.delete_logs(vec![trashed], NOW).is_empty());
    assert_eq!(world.erase_remains(scope), []);
    assert_eq!(world.manager.set_aside_records().len(), 1);
    drop(live);
    let world = world.restart(Crash::Power { seed: 1 });
    assert_eq!(world.files_with_secret(), NONE);
    let set_aside = world.manager.set_aside_records();
    assert_eq!(set_aside[0].topic_id, Some(LIVE));
    assert_eq!(world.read(0).0, [(0, "live".into())]);
}

#[test]
fn set_aside_file_is_removed_only_if_it_has_nothing_else() {
    let world = World::new(true);
    let truncate = |records: &[&str]| {
        let offset = world.put(records);
        world.log(|log| log.truncate_to(offset, NOW).unwrap());
    };
    world.put(&["bob=1"]);
    truncate(&["ann=secret"]);
    truncate(&["bob=2"]);
    assert_eq!(world.erase_remains(KEY), []);
    assert_eq!(world.files_with_secret(), NONE);
    assert_eq!(world.manager.set_aside_records().len(), 1);

    truncate(&["ann=secret", "bob=3"]);
    let left = world.manager.erase_remains("t", KEY, NOW);
    assert_eq!(left[0].cause, Cause::SetAsideWithOthers);
    assert_eq!(world.files_with_secret(), [left[0].path.clone()]);
    for (offset, expected) in [(1, 0), (2, 1), (3, 0)] {
        let offsets = &[(0, offset)].into();
        let left = world.erase_remains(Scope::Before { id: ID, offsets });
        assert_eq!(left.len(), expected, "before {offset}");
    }
    assert_eq!(world.manager.set_aside_records(), []);
}

#[test]
fn places_that_cannot_be_erased_are_reported() {
    let deleted = Scope::DeletedTopics { live: None };
    let world = World::new(false);
    world.put(&["ann=secret"]);
    let mut stray = world.owner.0.lock().take().unwrap();
    world.manager.put_aside(&mut stray, NOW).unwrap();
    assert_eq!(world.erase_remains(deleted), [Cause::Stray]);
    assert_eq!(world.erase_remains(KEY), [Cause::Stray]);
    assert_eq!(world.manager.erase_remains("other", deleted, NOW), []);

    let world = World::new(false);
    world.put(&["ann=secret"]);
    let log = world.owner.0.lock().take().unwrap();
    let metadata = log.dir().join("partition.metadata");
    assert!(super::super::manager::shutdown(&world.manager, vec![log]));
    world.disk.damage(&metadata, |bytes| bytes.fill(b'x'));
    let world = world.restart(Crash::Process);
    assert!(matches!(world.erase_remains(KEY)[..], [Cause::Unopened(_)]));

    let world = World::new(false);
    let second = world.manager.directories().nth(1).unwrap();
    second.fail(&FileError::damaged(second.path(), "for the test"));
    assert!(matches!(world.erase_remains(KEY)[..], [Cause::Offline(_)]));
}

#[test]
fn copy_and_original_of_a_move_lose_the_erased_records() {
    for is_switched in [false, true] {
        let (world, tombstone) = with_tombstone();
        let owner_of = |_: &_| Some(world.owner.clone() as Arc<dyn LogOwner>);
        let advance = |budget| (world.manager).advance_moves(budget, &owner_of, &|_| false, NOW);
        let asked = [(partition(), world.directory_id(1))].into();
        assert!(world.manager.request_moves(&asked).is_empty());
        advance(if is_switched { u64::MAX } else { 200 });
        let is_in_b = |path: &PathBuf| path.starts_with("/b");
        assert!(world.files_with_secret().iter().any(is_in_b));

        world.erase_key(tombstone).unwrap();
        assert_eq!(world.erase_remains(KEY), []);
        assert_eq!(world.files_with_secret(), NONE);
        let before = world.read(0);
        advance(u64::MAX);
        let world = world.restart(Crash::Power { seed: 1 });
        assert!(is_in_b(&world.log(|log| log.dir())));
        assert_eq!(world.read(0), before);
    }
}
