//! Logs that cannot be opened, or have lost their topic id.

use super::*;
use klamm_base::disk::simulated::{Crash, Operation};
use klamm_storage::LastStop;

#[test]
fn unopenable_log_is_not_served_and_stays_unchanged() {
    let disk = with_a_damaged_log();
    let files = || {
        let mut files: Vec<_> = disk
            .list(Path::new("/a/t-0"))
            .unwrap()
            .into_iter()
            .map(|entry| (entry.name, entry.len))
            .collect();
        files.sort();
        files
    };
    let before = files();
    let replicas = start(&disk, &["/a"]);
    for is_new in [false, true] {
        assert_eq!(
            apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), is_new),
            if is_new { vec![] } else { vec![1] }
        );
        assert_offline(&replicas, 0);
        assert_eq!(ends(&replicas), [None, Some(1)]);
        assert_eq!(
            *replicas.offline(),
            OfflinePartitions::from([(Uuid::from_u128(7), 0)])
        );
    }
    write(&replicas, 1);
    assert_eq!(files(), before);
    assert!(
        !replicas.close(6),
        "the directory is not clean: one of its logs was never opened"
    );
    drop(replicas);
    // After an unclean stop, the damaged file counts as not written back. It is rewritten, so that
    // it is still damaged after a clean stop.
    for stop in [LastStop::Killed, LastStop::Clean] {
        let replicas = start(&disk, &["/a"]);
        assert_eq!(replicas.logs.previous_run().stop, stop);
        apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), false);
        assert_eq!(ends(&replicas), [Some(1), Some(2)]);
        assert!(replicas.close(6));
    }
}

#[test]
fn log_that_lost_its_topic_id_in_a_power_loss_survives_restarts() {
    let (mut unknown, topic) = (0, topic(7, &[DIRECTORY_UNASSIGNED]));
    for seed in 0..100 {
        let disk = SimulatedDisk::default();
        apply(&open(1, &disk, &["/a"], "first"), &topic, true);
        disk.crash(Crash::Power { seed });
        let replicas = open(1, &disk, &["/a"], "second");
        unknown += replicas
            .found
            .lock()
            .values()
            .filter(|log| log.topic_id().is_none())
            .count();
        apply(&replicas, &topic, false);
        write(&replicas, 0);
        assert!(replicas.close(5));
        drop(replicas);
        let replicas = open(1, &disk, &["/a"], "second");
        assert_eq!(replicas.logs.previous_run().stop, LastStop::Clean);
        let told: Vec<_> = replicas
            .found
            .lock()
            .values()
            .map(|log| log.topic_id())
            .collect();
        assert_eq!(told, [Some(topic.id)], "seed {seed}");
        apply(&replicas, &topic, false);
        assert_eq!(ends(&replicas), [Some(1)], "seed {seed}");
    }
    assert!(unknown > 10, "{unknown}");
}

#[test]
fn log_whose_topic_id_cannot_be_saved_is_served() {
    let (disk, topic) = (with_a_damaged_log(), topic(7, &[DIRECTORY_UNASSIGNED; 2]));
    assert!(!start(&disk, &["/a"]).close(6));
    let replicas = start(&disk, &["/a"]);
    disk.fail_when(|operation, path| {
        (operation == Operation::Write && path.ends_with("partition.metadata.tmp"))
            .then_some(std::io::ErrorKind::StorageFull)
    });
    assert_eq!(apply(&replicas, &topic, false), [0, 1]);
    write(&replicas, 0);
    assert!(replicas.close(6));
    drop(replicas);
    disk.fail_no_more();
    for topic_id in [None, Some(topic.id)] {
        let replicas = start(&disk, &["/a"]);
        assert_eq!(
            replicas.found.lock()[&TopicPartition::new("t", 0)].topic_id(),
            topic_id
        );
        apply(&replicas, &topic, false);
        assert_eq!(ends(&replicas), [Some(2), Some(1)]);
        assert!(replicas.close(6));
    }
}

#[test]
fn unopenable_log_is_deleted_with_its_topic() {
    let disk = with_a_damaged_log();
    let replicas = start(&disk, &["/a"]);
    apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), false);
    assert_eq!(replicas.delete(&[Uuid::from_u128(7)], NOW), 1);
    assert!(replicas.offline().is_empty());
    let left = names(&disk, "/a");
    assert!(
        left.len() == 2 && left.iter().all(|name| name.ends_with("-delete")),
        "{left:?}"
    );
    assert_eq!(
        apply(&replicas, &topic(8, &[DIRECTORY_UNASSIGNED; 2]), true),
        [0, 1]
    );
    assert_eq!(ends(&replicas), [Some(0), Some(0)]);
    replicas.logs.tick(NOW + 60_000);
    assert_eq!(names(&disk, "/a"), ["t-0", "t-1"]);
    assert!(replicas.close(6));
}

#[test]
fn unopenable_log_is_set_aside_for_a_new_topic_of_its_name() {
    let disk = with_a_damaged_log();
    let replicas = start(&disk, &["/a"]);
    assert_eq!(
        apply(&replicas, &topic(8, &[DIRECTORY_UNASSIGNED; 2]), true),
        [0, 1]
    );
    assert_eq!(ends(&replicas), [Some(0), Some(0)]);
    let aside: Vec<_> = names(&disk, "/a")
        .into_iter()
        .filter(|name| name.ends_with("-stray"))
        .collect();
    let sizes = aside.iter().map(|name| {
        disk.read(&Path::new("/a").join(name).join("00000000000000000000.log"))
            .unwrap()
            .len()
    });
    assert!(
        aside.len() == 2 && sizes.into_iter().all(|size| size > 0),
        "{aside:?}"
    );
}

#[test]
fn new_topic_does_not_get_records_of_an_earlier_one_without_id() {
    let disk = with_a_damaged_log();
    // After an unclean stop, a log without a topic id can still be opened. No topic of its name
    // exists any more.
    start(&disk, &["/a"]).close(6);
    let replicas = start(&disk, &["/a"]);
    assert_eq!(
        replicas.found.lock()[&TopicPartition::new("t", 0)].topic_id(),
        None
    );
    assert_eq!(
        apply(&replicas, &topic(8, &[DIRECTORY_UNASSIGNED; 2]), true),
        [0, 1]
    );
    assert_eq!(ends(&replicas), [Some(0), Some(0)]);
    assert_eq!(
        names(&disk, "/a")
            .into_iter()
            .filter(|name| name.ends_with("-stray"))
            .count(),
        2
    );
}
