//! Log directories that ignore case.

use super::manager::{config, open, shutdown};
use super::*;
use crate::checkpoint::partition_metadata;
use crate::{LogManager, Opened};

const FIRST: &str = "Orders";
const SECOND: &str = "orders";

fn name(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

fn id(topic: &str) -> TopicId {
    Uuid::from_u128(topic.bytes().map(u128::from).sum())
}

fn create(manager: &LogManager, topic: &str) -> Result<Log, LogError> {
    manager.create_log(&name(topic), Some(id(topic)), &Arc::default(), NOW)
}

fn dirs(disk: &SimulatedDisk, dir: &str) -> Vec<String> {
    let entries = disk.list(Path::new(dir)).unwrap().into_iter();
    entries.filter(|it| it.is_dir).map(|it| it.name).collect()
}

fn ignore_case(disk: &SimulatedDisk, dir: &str) {
    disk.create_dir_all(Path::new(dir)).unwrap();
    disk.ignore_case_in(Path::new(dir));
}

/// Both logs in `/a`, which distinguishes them. The `writers` have one record.
fn both(writers: &[&str]) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let manager = open(&disk, config(&["/a"])).unwrap().manager;
    let logs = [FIRST, SECOND].map(|topic| {
        let mut log = create(&manager, topic).unwrap();
        if writers.contains(&topic) {
            append(&mut log, &[topic]).unwrap();
            log.set_high_watermark(1);
        }
        log
    });
    assert!(shutdown(&manager, logs.into()));
    disk
}

/// What release 0.4 left: one directory with the first name and the second id.
fn shared(writers: &[&str]) -> SimulatedDisk {
    let disk = both(writers);
    let [first, second] = ["/a/Orders-0", "/a/orders-0"].map(Path::new);
    if writers.contains(&SECOND) {
        disk.remove_dir_all(first).unwrap();
        disk.rename(second, first).unwrap();
    } else {
        disk.remove_dir_all(second).unwrap();
        partition_metadata::write(&disk, first, id(SECOND)).unwrap();
    }
    ignore_case(&disk, "/a");
    disk
}

#[test]
fn second_name_is_refused_until_the_first_log_is_deleted() {
    let disk = SimulatedDisk::default();
    ignore_case(&disk, "/a");
    let manager = open(&disk, config(&["/a"])).unwrap().manager;
    let first = create(&manager, FIRST).unwrap();
    assert!(matches!(
        create(&manager, SECOND),
        Err(LogError::OtherCase { .. })
    ));
    assert_eq!(
        partition_metadata::read(&disk, &first.dir()).unwrap(),
        Some(id(FIRST))
    );
    assert!(manager.delete_logs(vec![first], NOW).is_empty());
    assert!(create(&manager, SECOND).is_ok());
}

#[test]
fn logs_that_differ_in_case_move_only_to_directories_that_distinguish_them() {
    let disk = both(&[FIRST, SECOND]);
    ignore_case(&disk, "/b");
    let Opened { manager, logs } = open(&disk, config(&["/a", "/b", "/c"])).unwrap();
    assert_eq!(logs.len(), 2);
    let refused = |number| {
        let to = manager.directories().nth(number).unwrap().id();
        manager
            .request_moves(&[(name(FIRST), to), (name(SECOND), to)].into())
            .len()
    };
    assert_eq!(refused(1), 2);
    assert!(dirs(&disk, "/b").is_empty());
    assert!(manager.failed_moves(NOW)[0].reason.contains("ignores case"));
    assert_eq!(refused(2), 0);
}

#[test]
fn shared_directory_goes_to_its_only_writer() {
    for (writers, owner, other) in [
        (&[][..], FIRST, SECOND),
        (&[FIRST][..], FIRST, SECOND),
        (&[SECOND][..], SECOND, FIRST),
    ] {
        let disk = shared(writers);
        for _start in 0..2 {
            let Opened { manager, mut logs } = open(&disk, config(&["/a"])).unwrap();
            let log = logs.remove(0).log;
            assert_eq!(*log.partition(), name(owner));
            assert_ne!(log.topic_id(), Some(id(other)));
            assert_eq!(log.high_watermark(), writers.len() as Offset);
            assert!(matches!(
                create(&manager, other),
                Err(LogError::OtherCase { .. })
            ));
            assert_eq!(dirs(&disk, "/a"), [format!("{owner}-0")]);
            assert!(shutdown(&manager, vec![log]));
        }
    }
}

#[test]
fn directory_of_two_writers_is_neither_served_nor_changed() {
    let disk = shared(&[FIRST, SECOND]);
    for _start in 0..2 {
        let Opened { manager, logs } = open(&disk, config(&["/a"])).unwrap();
        assert!(logs.is_empty());
        let unopened = manager.unopened(&name(FIRST)).unwrap();
        assert!(unopened.reason().to_string().contains("ignores case"));
        assert!(
            manager
                .delete_unopened(&name(FIRST), &unopened, 0, NOW)
                .is_err()
        );
        assert!(
            manager
                .put_unopened_aside(&name(FIRST), &unopened, NOW)
                .is_err()
        );
        assert!(create(&manager, FIRST).is_err() && create(&manager, SECOND).is_err());
        assert_eq!(dirs(&disk, "/a"), ["Orders-0"]);
        shutdown(&manager, Vec::new());
    }
}
