//! The log manager: log directories, starts and stops, deletion, and failing directories.

use std::time::Duration;

use super::*;
use crate::{LogManager, LogManagerConfig, OpenError, Opened};
use klamm_base::disk::RealDisk;
use klamm_base::disk::simulated::{Crash, Operation};

pub(super) fn config(dirs: &[&str]) -> LogManagerConfig {
    LogManagerConfig {
        log_dirs: dirs.iter().map(PathBuf::from).collect(),
        node_id: 1,
        cluster_id: None,
        boot_id: "boot-1".into(),
        threads_per_dir: 2,
        open_files: 100,
        settings: Arc::default(),
    }
}

pub(super) fn open(disk: &SimulatedDisk, config: LogManagerConfig) -> Result<Opened, OpenError> {
    LogManager::open(Arc::new(disk.clone()), config, &|_| Arc::default(), NOW)
}

pub(super) fn topic(n: i32) -> TopicPartition {
    TopicPartition::new("t", n)
}

pub(super) fn create(manager: &LogManager, n: i32) -> Log {
    manager
        .create_log(
            &topic(n),
            Some(Uuid::from_u128(n as u128 + 1000)),
            &Arc::default(),
            NOW,
        )
        .unwrap()
}

pub(super) fn shutdown(manager: &LogManager, logs: Vec<Log>) -> bool {
    let owners: Vec<_> = logs.into_iter().map(parking_lot::Mutex::new).collect();
    manager.shutdown(&owners, |log| log.lock().close(), Some(9))
}

#[test]
fn logs_are_distributed_over_directories_and_found_after_a_restart() {
    let disk = SimulatedDisk::default();
    let dirs = config(&["/a", "/b"]);
    let Opened { manager, logs, .. } = open(&disk, dirs.clone()).unwrap();
    assert!(logs.is_empty());
    let mut logs: Vec<Log> = (0..10).map(|n| create(&manager, n)).collect();
    for (n, log) in logs.iter_mut().enumerate() {
        for k in 0..n {
            append(log, &[&format!("{n} {k}")]).unwrap();
        }
        log.set_high_watermark(n as Offset / 2);
    }
    for dir in manager.directories() {
        assert_eq!(
            logs.iter()
                .filter(|log| Arc::ptr_eq(log.directory(), dir))
                .count(),
            5
        );
    }
    let cluster_id = manager.cluster_id().to_owned();
    assert!(shutdown(&manager, logs));
    drop(manager);
    disk.crash(Crash::Power { seed: 1 });

    let Opened { manager, logs } = open(&disk, dirs).unwrap();
    assert_eq!(manager.cluster_id(), cluster_id);
    let previous = manager.previous_run();
    assert_eq!(
        (previous.stop, previous.broker_epoch),
        (LastStop::Clean, Some(9))
    );
    assert_eq!(logs.len(), 10);
    for opened in &logs {
        let (log, n) = (&opened.log, opened.log.partition().partition as Offset);
        assert!(opened.loss.is_none());
        assert_eq!(
            (
                log.log_end_offset(),
                log.high_watermark(),
                log.durable_end()
            ),
            (n, n / 2, n)
        );
        assert_eq!(log.topic_id(), Some(Uuid::from_u128(n as u128 + 1000)));
        let expected: Vec<_> = (0..n).map(|k| (k, format!("{n} {k}"))).collect();
        assert_eq!(read_all(log, 0, n, 1000), expected);
    }
}

#[test]
fn killed_process_restarts_with_all_written_records() {
    let disk = SimulatedDisk::default();
    let opened = open(&disk, config(&["/a"])).unwrap();
    opened.manager.set_broker_epoch(3);
    let mut log = create(&opened.manager, 0);
    append(&mut log, &["one", "two"]).unwrap();
    drop((log, opened));
    disk.crash(Crash::Process);
    let Opened { manager, logs, .. } = open(&disk, config(&["/a"])).unwrap();
    let previous = manager.previous_run();
    assert_eq!(
        (previous.stop, previous.broker_epoch),
        (LastStop::Killed, Some(3))
    );
    assert_eq!(read_all(&logs[0].log, 0, 2, 1000).len(), 2);
    drop(manager);
    disk.crash(Crash::Process);
    let other_boot = LogManagerConfig {
        boot_id: "boot-2".into(),
        ..config(&["/a"])
    };
    assert_eq!(
        open(&disk, other_boot).unwrap().manager.previous_run().stop,
        LastStop::Lost
    );
}

/// The controller must know, even if the process that found it is killed before it can tell.
#[test]
fn loss_of_committed_records_is_remembered_until_the_broker_has_registered_again() {
    let disk = SimulatedDisk::default();
    let opened = open(&disk, config(&["/a"])).unwrap();
    opened.manager.set_broker_epoch(3);
    let mut log = create(&opened.manager, 0);
    append(&mut log, &["one"]).unwrap();
    append(&mut log, &["two"]).unwrap();
    log.set_high_watermark(2);
    opened.manager.checkpoint_high_watermarks();
    assert!(!opened.manager.lacks_records());
    let file = log.segments()[0].path();
    drop((log, opened));
    disk.crash(Crash::Process);
    disk.damage(&file, |bytes| *bytes.last_mut().unwrap() ^= 1);
    let reopen = || {
        let manager = open(&disk, config(&["/a"])).unwrap().manager;
        let found = (manager.lacks_records(), manager.previous_run().broker_epoch);
        (manager, found)
    };
    let (manager, found) = reopen();
    assert_eq!(found, (true, Some(3)));
    manager.checkpoint_high_watermarks();
    drop(manager);
    disk.crash(Crash::Process);
    let (manager, found) = reopen();
    assert_eq!(found, (true, None), "the log is repaired, but shorter");
    manager.set_broker_epoch(4);
    drop(manager);
    disk.crash(Crash::Process);
    assert_eq!(reopen().1, (false, Some(4)));
}

#[test]
fn power_failure_is_remembered_until_the_broker_has_registered_again() {
    let disk = SimulatedDisk::default();
    let reopen = |boot_id: &str| {
        let boot_id = boot_id.to_owned();
        let config = LogManagerConfig {
            boot_id,
            ..config(&["/a"])
        };
        open(&disk, config).unwrap().manager
    };
    reopen("boot 1").set_broker_epoch(3);
    disk.crash(Crash::Power { seed: 1 });
    assert_eq!(reopen("boot 2").previous_epoch(), -1);
    disk.crash(Crash::Process);
    let manager = reopen("boot 2");
    assert_eq!(manager.previous_epoch(), -1, "the process ended too early");
    manager.set_broker_epoch(4);
    drop(manager);
    disk.crash(Crash::Process);
    assert_eq!(reopen("boot 2").previous_epoch(), 4);
}

#[test]
fn log_start_offsets_survive_a_power_failure_with_one_sync_per_directory() {
    for seed in 0..20 {
        let disk = SimulatedDisk::default();
        let Opened { manager, .. } = open(&disk, config(&["/a", "/b"])).unwrap();
        let mut logs: Vec<Log> = (0..6).map(|n| create(&manager, n)).collect();
        for log in &mut logs {
            append(log, &["one", "two", "three"]).unwrap();
            log.set_high_watermark(3);
            log.maybe_increment_log_start_offset(2).unwrap();
        }
        let syncs = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let seen = syncs.clone();
        disk.fail_when(move |operation, path| {
            if operation == Operation::Sync && path.to_string_lossy().contains("log-start") {
                seen.lock().push(path.to_owned());
            }
            None::<std::io::ErrorKind>
        });
        for log in &logs {
            manager.sync_log_start_offsets(log.directory()).unwrap();
        }
        assert_eq!(syncs.lock().len(), 2, "{:?}", syncs.lock());
        drop((logs, manager));
        disk.crash(Crash::Power { seed });
        let other_boot = LogManagerConfig {
            boot_id: "boot-2".into(),
            ..config(&["/a", "/b"])
        };
        for opened in open(&disk, other_boot).unwrap().logs {
            // Records that were never synced may be lost, but deleted ones must not reappear.
            assert_eq!(opened.log.log_start_offset(), 2, "seed {seed}");
        }
    }
}

#[test]
fn failed_sync_of_log_start_offsets_is_repeated() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let mut log = create(&manager, 0);
    append(&mut log, &["one", "two"]).unwrap();
    log.set_high_watermark(2);
    log.maybe_increment_log_start_offset(1).unwrap();
    disk.fail_when(|_, _| Some(std::io::ErrorKind::StorageFull));
    let refused = manager.sync_log_start_offsets(log.directory());
    assert!(
        matches!(refused, Err(LogError::Refused { .. })),
        "{refused:?}"
    );
    disk.fail_no_more();
    manager.sync_log_start_offsets(log.directory()).unwrap();
    drop((log, manager));
    disk.crash(Crash::Process);
    let opened = open(&disk, config(&["/a"])).unwrap();
    assert_eq!(opened.logs[0].log.log_start_offset(), 1);
}

#[test]
fn records_are_synced_before_the_durable_end_covers_them_after_a_kill() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let mut log = create(&manager, 0);
    append(&mut log, &["one", "two"]).unwrap();
    log.set_high_watermark(2);
    log.maybe_increment_log_start_offset(2).unwrap();
    manager.checkpoint_log_start_offsets();
    drop((log, manager));
    disk.crash(Crash::Process);
    let Opened { manager, logs } = open(&disk, config(&["/a"])).unwrap();
    assert_eq!(
        (manager.previous_run().stop, logs[0].log.log_start_offset()),
        (LastStop::Killed, 2)
    );
    let path = logs[0].log.segments()[0].path();
    assert_eq!(logs[0].log.durable_end(), 2);
    assert_eq!(
        disk.durable_contents(&path),
        Some(disk.read(&path).unwrap())
    );
}

#[test]
fn directory_of_another_node_or_cluster_is_rejected_unchanged() {
    let disk = SimulatedDisk::default();
    drop(open(&disk, config(&["/a", "/b"])).unwrap());
    let before = disk.read(Path::new("/a/meta.properties")).unwrap();
    let other_node = open(
        &disk,
        LogManagerConfig {
            node_id: 2,
            ..config(&["/a"])
        },
    );
    assert!(matches!(
        other_node,
        Err(OpenError::OtherNode {
            found: 1,
            expected: 2,
            ..
        })
    ));
    let other_cluster = open(
        &disk,
        LogManagerConfig {
            cluster_id: Some("other".into()),
            ..config(&["/a", "/new"])
        },
    );
    assert!(matches!(other_cluster, Err(OpenError::OtherCluster { .. })));
    assert_eq!(disk.read(Path::new("/a/meta.properties")).unwrap(), before);
    assert!(
        !disk.exists(Path::new("/new/meta.properties")),
        "nothing is written before all checks have passed"
    );
    let twice = open(&disk, config(&["/a", "/a"]));
    assert!(matches!(twice, Err(OpenError::ConfiguredTwice(_))));
    disk.create_dir_all(Path::new("/copy")).unwrap();
    disk.replace(Path::new("/copy/meta.properties"), &before)
        .unwrap();
    assert!(matches!(
        open(&disk, config(&["/a", "/copy"])),
        Err(OpenError::SameDirectoryId(_))
    ));
}

#[test]
fn directory_in_use_by_another_process_is_rejected() {
    let disk = SimulatedDisk::default();
    let first = open(&disk, config(&["/a"])).unwrap();
    match open(&disk, config(&["/b", "/a"])) {
        Err(error @ OpenError::InUse { .. }) => assert!(
            error.to_string().contains("/a is in use by klamm process"),
            "{error}"
        ),
        _ => panic!("two processes"),
    }
    drop(first);
    assert!(open(&disk, config(&["/b", "/a"])).is_ok());
}

#[test]
fn deleted_log_frees_its_name_immediately_and_its_files_later() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let mut log = create(&manager, 0);
    append(&mut log, &["old"]).unwrap();
    let mut plan = log.read(0, 1000, true, 1).unwrap();
    assert!(manager.delete_logs(vec![log], NOW).is_empty());
    assert!(manager.logs().is_empty());
    let mut again = create(&manager, 0);
    append(&mut again, &["new"]).unwrap();
    assert!(
        !plan.finish().unwrap().records.is_empty(),
        "reads in progress continue"
    );
    let dirs = |disk: &SimulatedDisk| {
        disk.list(Path::new("/a"))
            .unwrap()
            .into_iter()
            .filter(|e| e.is_dir)
            .count()
    };
    manager.tick(NOW + 59_999);
    assert_eq!(dirs(&disk), 2);
    manager.tick(NOW + 60_000);
    assert_eq!(dirs(&disk), 1);
    assert_eq!(read_all(&again, 0, 1, 1000), [(0, "new".to_owned())]);
    assert!(manager.delete_logs(vec![again], NOW).is_empty());
    drop(manager);
    let Opened { manager, logs, .. } = open(&disk, config(&["/a"])).unwrap();
    assert!(logs.is_empty());
    manager.tick(NOW);
    assert_eq!(dirs(&disk), 0, "the next process removes leftover files");
}

#[test]
fn deleted_files_go_before_producers_are_rejected() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let mut log = create(&manager, 0);
    append(&mut log, &[&"x".repeat(900_000)]).unwrap();
    assert!(manager.delete_logs(vec![log], NOW).is_empty());
    let before = disk.used();
    disk.set_capacity(Some(before + before / 12));
    assert!(!manager.wants_room());
    manager.tick(NOW);
    assert!(disk.used() <= before - 900_000);
}

#[test]
fn deletion_and_flushes_continue_after_the_clock_is_set_back() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let deleted = create(&manager, 0);
    assert!(manager.delete_logs(vec![deleted], NOW).is_empty());
    let mut log = create(&manager, 1);
    append(&mut log, &["x"]).unwrap();
    assert_eq!(log.durable_end(), 0);
    let files = disk.list(Path::new("/a")).unwrap().len();
    manager.tick(NOW - 86_400_000);
    assert_eq!(disk.list(Path::new("/a")).unwrap().len(), files - 1);
    while log.durable_end() == 0 {
        std::thread::yield_now();
    }
}

#[test]
fn failed_directory_affects_only_its_own_logs() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a", "/b"])).unwrap();
    let told = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let listener = told.clone();
    manager.set_offline_listener(Arc::new(move |offline| {
        listener.lock().push(offline.path.clone())
    }));
    let (mut first, mut second) = (create(&manager, 0), create(&manager, 1));
    let failing = first.directory().path().to_owned();
    let prefix = failing.clone();
    disk.fail_when(move |operation, path| {
        (operation == Operation::Write && path.starts_with(&prefix))
            .then_some(std::io::ErrorKind::Other)
    });
    assert!(matches!(
        append(&mut first, &["x"]),
        Err(AppendError::Offline(_))
    ));
    assert!(append(&mut second, &["x"]).is_ok());
    disk.fail_no_more();
    assert!(
        matches!(append(&mut first, &["x"]), Err(AppendError::Offline(_))),
        "the directory stays offline"
    );
    assert!(first.read(0, 1, true, 0).is_err());
    assert_eq!(*told.lock(), std::slice::from_ref(&failing));
    let third = create(&manager, 2);
    assert_ne!(third.directory().path(), failing);
    assert!(!shutdown(&manager, vec![first, second, third]));
    assert!(!disk.exists(&failing.join(".kafka_cleanshutdown")));
}

#[test]
fn failed_sync_is_reported_and_takes_the_directory_offline() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let mut log = create(&manager, 0);
    log.set_flush_on_ack(true);
    let (tell, told) = std::sync::mpsc::channel();
    log.set_flush_listener(Arc::new(move |result| tell.send(result).unwrap()));
    append(&mut log, &["x"]).unwrap();
    assert_eq!(
        told.recv_timeout(Duration::from_secs(10)).unwrap().unwrap(),
        1
    );
    assert_eq!(log.durable_end(), 1);
    disk.fail_when(|operation, _| {
        (operation == Operation::Sync).then_some(std::io::ErrorKind::Other)
    });
    append(&mut log, &["y"]).unwrap();
    assert!(told.recv_timeout(Duration::from_secs(10)).unwrap().is_err());
    disk.fail_no_more();
    assert!(append(&mut log, &["z"]).is_err());
    assert_eq!(log.durable_end(), 1);
}

#[test]
fn foreign_files_are_not_changed() {
    let disk = SimulatedDisk::default();
    for dir in [
        "/a/__cluster_metadata-0",
        "/a/lost+found",
        "/a/t-0.00000000000000000000000000000001-stray",
    ] {
        disk.create_dir_all(Path::new(dir)).unwrap();
    }
    disk.replace(Path::new("/a/bootstrap.checkpoint"), b"kafka's")
        .unwrap();
    let Opened { manager, logs } = open(&disk, config(&["/a"])).unwrap();
    assert!(logs.is_empty());
    manager.tick(i64::MAX);
    for name in [
        "__cluster_metadata-0",
        "lost+found",
        "t-0.00000000000000000000000000000001-stray",
        "bootstrap.checkpoint",
    ] {
        assert!(disk.exists(&Path::new("/a").join(name)), "{name}");
    }
}

#[test]
fn shutdown_is_clean_only_if_all_checkpoints_were_written() {
    for name in [
        offsets::RECOVERY_POINT,
        offsets::HIGH_WATERMARK,
        offsets::LOG_START,
    ] {
        let disk = SimulatedDisk::default();
        let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
        let mut log = create(&manager, 0);
        append(&mut log, &["one"]).unwrap();
        append(&mut log, &["two"]).unwrap();
        log.set_high_watermark(2);
        log.maybe_increment_log_start_offset(1).unwrap();
        disk.fail_when(move |operation, path| {
            let is_its = path.to_string_lossy().starts_with(&format!("/a/{name}"));
            (operation == Operation::Write && is_its).then_some(std::io::ErrorKind::StorageFull)
        });
        assert!(!shutdown(&manager, vec![log]), "{name}");
        disk.fail_no_more();
        drop(manager);
        let Opened { manager, logs } = open(&disk, config(&["/a"])).unwrap();
        assert_eq!(
            (manager.previous_run().stop, logs[0].log.log_end_offset()),
            (LastStop::Killed, 2),
            "{name}"
        );
    }
}

#[test]
fn unopened_log_does_not_affect_other_logs() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let logs = (0..3).map(|n| create(&manager, n)).collect();
    assert!(shutdown(&manager, logs));
    drop(manager);
    disk.damage(Path::new("/a/t-1/partition.metadata"), |text| {
        text.truncate(3)
    });
    let Opened { manager, logs } = open(&disk, config(&["/a"])).unwrap();
    assert_eq!((logs.len(), manager.logs().len()), (2, 2));
    let unopened = manager.unopened(&topic(1)).unwrap();
    assert!(
        unopened
            .reason()
            .to_string()
            .contains("partition.metadata is damaged"),
        "{}",
        unopened.reason()
    );
    assert_eq!(unopened.dir(), Path::new("/a/t-1"));
    assert!(manager.unopened(&topic(0)).is_none());
}

#[test]
fn unusable_directory_is_an_error_that_names_it() {
    let disk = SimulatedDisk::default();
    disk.replace(Path::new("/a"), b"a file").unwrap();
    assert!(matches!(
        open(&disk, config(&["/a"])),
        Err(OpenError::NoDirectory(_))
    ));
    let Opened { manager, .. } = open(&disk, config(&["/b", "/a"])).unwrap();
    assert_eq!(
        manager
            .directories()
            .map(|d| d.path().to_owned())
            .collect::<Vec<_>>(),
        [PathBuf::from("/b")]
    );
    let [unusable] = manager.unusable_directories() else {
        panic!("{:?}", manager.unusable_directories())
    };
    assert_eq!(unusable.path, Path::new("/a"));
    drop(manager);
    match open(&disk, config(&["/a", "/c"])) {
        Err(error @ OpenError::FirstDirectory(_)) => {
            assert!(
                error.to_string().contains("the first log directory, /a,"),
                "{error}"
            )
        }
        _ => panic!("the first directory is required"),
    }
    assert!(
        !disk.exists(Path::new("/c/meta.properties")),
        "nothing is written if the first directory is unusable"
    );
    disk.fail_when(|operation, path| {
        (matches!(operation, Operation::Create | Operation::Write) && path.starts_with("/c"))
            .then_some(std::io::ErrorKind::ReadOnlyFilesystem)
    });
    disk.create_dir_all(Path::new("/c")).unwrap();
    assert!(matches!(
        open(&disk, config(&["/c"])),
        Err(OpenError::NoDirectory(_))
    ));
}

#[test]
fn manager_works_on_a_real_disk() {
    let dir = tempfile::tempdir().unwrap();
    let config = LogManagerConfig {
        log_dirs: vec![dir.path().join("data")],
        ..config(&[])
    };
    let open =
        || LogManager::open(Arc::new(RealDisk), config.clone(), &|_| Arc::default(), NOW).unwrap();
    let Opened { manager, .. } = open();
    let mut log = create(&manager, 0);
    for n in 0..1000 {
        append(&mut log, &[&format!("value {n}")]).unwrap();
    }
    let expected = read_all(&log, 0, 1000, 5000);
    assert_eq!(expected.len(), 1000);
    assert!(shutdown(&manager, vec![log]));
    drop(manager);
    let Opened {
        manager, mut logs, ..
    } = open();
    assert_eq!(manager.previous_run().stop, LastStop::Clean);
    let mut log = logs.remove(0).log;
    assert_eq!(read_all(&log, 0, 1000, 5000), expected);
    append(&mut log, &["more"]).unwrap();
    drop((log, manager)); // as if killed
    let Opened { manager, logs, .. } = open();
    // On the portable path, a kill counts as a power failure.
    let is_provable = klamm_base::system::system().boot_id().is_some();
    let stop = if is_provable {
        LastStop::Killed
    } else {
        LastStop::Lost
    };
    assert_eq!(manager.previous_run().stop, stop);
    assert!(logs[0].loss.is_none());
    assert_eq!(read_all(&logs[0].log, 0, 1001, 5000).len(), 1001);
}

#[test]
fn new_logs_avoid_a_full_directory() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a", "/b"])).unwrap();
    let mut first = create(&manager, 0);
    append(&mut first, &[&"x".repeat(900_000)]).unwrap();
    disk.set_capacity(Some(disk.used() + 20_000));
    let other = manager
        .directories()
        .find(|it| !Arc::ptr_eq(it, first.directory()));
    let full = other.unwrap();
    full.room.set_min_free(1 << 30);
    full.refresh_room();
    assert!(full.is_full());
    assert!(Arc::ptr_eq(
        create(&manager, 1).directory(),
        first.directory()
    ));
}
