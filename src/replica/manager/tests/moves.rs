//! Partitions that move to another broker.

use super::*;

/// The same topic after partition 0 has moved to another broker.
fn moved_away(topic: &TopicImage) -> TopicImage {
    let mut moved = topic.clone();
    let partition = Arc::make_mut(&mut moved.partitions[0]);
    (partition.replicas, partition.isr) = ([2].into(), [2].into());
    (partition.leader, partition.leader_epoch) = (2, 1);
    moved
}

#[test]
fn partition_that_moves_away_resigns_and_loses_its_log() {
    let disk = SimulatedDisk::default();
    let replicas = start(&disk, &["/a"]);
    let topic = topic(7, &[DIRECTORY_UNASSIGNED; 2]);
    apply(&replicas, &topic, true);
    write(&replicas, 0);
    let moved = moved_away(&topic);
    let applied = replicas.apply(&moved, false, TopicConfig::default(), true, NOW);
    assert_eq!((applied.resigned, applied.stopped.len()), (vec![0], 1));
    let held = applied.stopped[0].clone();
    assert_eq!(held.led_since(), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(
        replicas.partition_or_error("t", 0).err(),
        Some(ErrorCode::NotLeaderOrFollower)
    );
    replicas.delete_partitions(applied.stopped, NOW);
    assert!(names(&disk, "/a").iter().all(|name| name != "t-0"));
    assert_eq!(ends(&replicas), [None, Some(0)]);
    // It may come back, and starts empty.
    assert_eq!(apply(&replicas, &topic, true), [0]);
    assert_eq!(ends(&replicas), [Some(0), Some(0)]);
}

#[test]
fn partition_without_a_log_is_no_longer_offline_after_it_has_moved_away() {
    let (disk, topic) = (with_a_damaged_log(), topic(7, &[DIRECTORY_UNASSIGNED; 2]));
    let replicas = start(&disk, &["/a"]);
    apply(&replicas, &topic, false);
    assert_eq!(replicas.offline().len(), 1);
    let applied = replicas.apply(
        &moved_away(&topic),
        false,
        TopicConfig::default(),
        true,
        NOW,
    );
    replicas.delete_partitions(applied.stopped, NOW);
    assert!(replicas.offline().is_empty());
    assert!(names(&disk, "/a").iter().all(|name| name != "t-0"));
}

#[test]
fn log_of_a_partition_that_moved_away_while_the_broker_was_down_is_set_aside() {
    let disk = SimulatedDisk::default();
    let replicas = start(&disk, &["/a"]);
    let known = topic(7, &[DIRECTORY_UNASSIGNED; 2]);
    apply(&replicas, &known, true);
    write(&replicas, 0);
    replicas.close(1);
    drop(replicas);
    let replicas = start(&disk, &["/a"]);
    // A log of another topic with this name is left alone.
    apply(
        &replicas,
        &moved_away(&topic(8, &[DIRECTORY_UNASSIGNED])),
        false,
    );
    assert!(names(&disk, "/a").contains(&"t-0".to_owned()));
    drop(replicas);
    let replicas = start(&disk, &["/a"]);
    assert_eq!(apply(&replicas, &moved_away(&known), false), [1]);
    assert!(!names(&disk, "/a").contains(&"t-0".to_owned()));
    assert_eq!(ends(&replicas), [None, Some(0)]);
    let kept = replicas.logs.set_aside_records();
    assert_eq!((kept.len(), kept[0].offsets.start), (1, 0));
    let segment = kept[0].path.join("00000000000000000000.log");
    assert_eq!(disk.read(&segment).unwrap().len() as u64, kept[0].bytes);
}

#[test]
fn change_of_some_partitions_does_not_visit_the_others() {
    let replicas = start(&SimulatedDisk::default(), &["/a"]);
    let before = topic(7, &[DIRECTORY_UNASSIGNED; 2]);
    let unknown = replicas.apply_changed(&before, &[0, 1].into(), NOW);
    assert!(unknown.is_none(), "a new topic needs its configuration");
    apply(&replicas, &before, true);
    let after = moved_away(&topic(7, &[DIRECTORY_UNASSIGNED; 3]));
    let applied = replicas.apply_changed(&after, &[2].into(), NOW).unwrap();
    assert_eq!((applied.elected, applied.resigned), (vec![(2, 0)], vec![]));
    assert_eq!(ends(&replicas), [Some(0); 3]);
    let applied = replicas.apply_changed(&after, &[0].into(), NOW).unwrap();
    assert_eq!((applied.resigned, applied.stopped.len()), (vec![0], 1));
    assert_eq!(ends(&replicas), [None, Some(0), Some(0)]);
}
