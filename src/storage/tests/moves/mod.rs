//! A log that moves between log directories keeps every acknowledged record, and there is always
//! exactly one of it.

mod world;

use std::io::ErrorKind;

use parking_lot::Mutex;

use self::world::{DIRS, World};
use super::compaction::Owner;
use super::manager::{create, shutdown, topic};
use super::*;
use crate::cleaner::LogOwner;
use klamm_base::disk::simulated::{Crash, Operation};

const ALL: u64 = 1 << 30;

/// Moves the log to `/b` and back, while everything else happens to it. Ignores errors.
fn there_and_back(world: &World) {
    world.request("/b");
    world.round(1500, false);
    world.compact();
    world.delete_before(3);
    world.abort_transaction();
    (0..2).for_each(|_| world.partition.write());
    world.round(world.log(|log| log.size()).unwrap() - 1000, false);
    world.truncate();
    *world.partition.is_busy.lock() = true;
    world.round(ALL, false);
    *world.partition.is_busy.lock() = false;
    world.write(1);
    world.request("/a");
    world.round(ALL, true);
    world.write(1);
    world.round(ALL, true);
}

/// Asserts that the moves of a restarted node end, and leave only the log.
fn finish(world: &World, case: &str) {
    world.check(case);
    world.forget_unacknowledged();
    (0..3).for_each(|_| _ = world.round(ALL, true));
    world.check(case);
    assert!(!world.manager.has_moves(), "{case}");
    let names = world.names();
    assert!(
        names == ["/a log"] || names == ["/b log"],
        "{case}: {names:?}"
    );
}

#[test]
fn log_survives_a_crash_at_every_operation_and_a_missing_disk_after_it() {
    let mut seen = std::collections::BTreeSet::new();
    for changes in 0.. {
        let world = World::new();
        world.disk.stop_after(changes);
        there_and_back(&world);
        if !world.disk.has_stopped() {
            world.disk.do_not_stop();
            assert_eq!(world.manager.finished_moves(), 2);
            finish(&world, "no crash");
            break;
        }
        let (disk, promised) = world.crash(Crash::Process);
        let killed = World::start(disk.copy(), promised.clone());
        // What the start has concluded must survive a power failure.
        killed.round(0, true);
        finish(
            &killed.restart(Crash::Power { seed: changes }),
            &format!("kill at {changes}"),
        );

        disk.crash(Crash::Power { seed: changes });
        let case = format!("power failure at {changes}");
        let world = World::start(disk.copy(), promised.clone());
        assert_eq!(world.log(|log| log.is_complete()), Some(true), "{case}");
        assert!(!world.manager.lacks_records(), "{case}");
        finish(&world, &case);

        let mut names: Vec<_> = DIRS
            .iter()
            .flat_map(|dir| disk.list(Path::new(dir)).unwrap())
            .collect();
        names.retain(|entry| entry.name.starts_with("t-0"));
        let names: Vec<_> = names.into_iter().map(|entry| entry.name.len()).collect();
        // The names decide what a start does, so a sample of the other cases is enough.
        if seen.insert(names) || changes % 8 == 0 {
            for missing in ["/a", "/b"] {
                let case = format!("{case} without {missing}");
                let world = World::start_without(disk.copy(), promised.clone(), missing);
                world.forget_unacknowledged();
                if world.log(|_| ()).is_some() {
                    world.check(&case);
                    world.write(1);
                }
                world.round(ALL, true);
                finish(&world.restart(Crash::Power { seed: changes }), &case);
            }
        }
    }
    assert!(seen.len() >= 7, "{seen:?}");
}

#[test]
fn failed_operation_of_a_move_loses_nothing() {
    for kind in [ErrorKind::StorageFull, ErrorKind::Other] {
        for failing in 0.. {
            let world = World::new();
            world.request("/b");
            let failed = Arc::new(Mutex::new(None));
            let (noted, mut count) = (failed.clone(), 0);
            world.disk.fail_when(move |operation, path| {
                count += u64::from(operation != Operation::Open);
                (operation != Operation::Open && count == failing + 1).then(|| {
                    *noted.lock() = Some((operation, path.to_owned()));
                    kind
                })
            });
            (0..2).for_each(|_| _ = world.round(ALL, true));
            world.disk.fail_no_more();
            let Some((operation, path)) = failed.lock().take() else {
                break;
            };
            let case = format!("{kind:?} at {operation:?} of {path:?}");
            let is_online = world.log(|log| log.check_online().is_ok()) == Some(true);
            let has_failed_disk = kind == ErrorKind::Other && operation == Operation::Rename;
            let is_in_doubt = world.names().iter().any(|name| name.ends_with("moved"));
            assert!(
                is_online || is_in_doubt || (has_failed_disk && path == Path::new("/a/t-0")),
                "{case}"
            );
            world.write(1);
            world.round(ALL, true);
            finish(&world.restart(Crash::Power { seed: failing }), &case);
        }
    }
}

#[test]
fn original_is_not_served_while_the_new_directory_is_missing() {
    let world = World::new();
    world.request("/b");
    world.round(ALL, false);
    world.write(1);
    world.round(ALL, false);
    assert_eq!(world.names(), ["/a moved", "/b log"]);
    assert_eq!(world.manager.unconfirmed_moves(), [partition()].into());
    assert!(world.request("/a"));
    world.round(ALL, false);
    assert!(world.is_in("/b"), "the next move waits for the metadata");

    let (disk, promised) = world.crash(Crash::Process);
    let world = World::start_without(disk, promised, "/b");
    let reason = world
        .manager
        .unopened(&partition())
        .unwrap()
        .reason()
        .to_string();
    assert!(reason.contains("may be outdated"), "{reason}");
    assert_eq!(world.manager.orphans_of_moves().len(), 1, "the new copy");
    assert!(
        (world
            .manager
            .create_log(&partition(), None, &Arc::default(), NOW))
        .is_err()
    );
    let world = world.restart(Crash::Process);
    finish(&world, "the directory is back");
    assert!(world.is_in("/a"));
}

#[test]
fn move_shows_its_progress_and_can_be_cancelled_redirected_and_resumed() {
    let world = World::new();
    let future = |world: &World| {
        let future = world.manager.future_logs().pop();
        future.map(|it| (it.directory.path().to_owned(), it.size, it.lag))
    };
    let end = world.log(|log| log.log_end_offset()).unwrap();
    assert!(world.request("/b"));
    assert_eq!(future(&world), Some(("/b".into(), 0, end)));
    assert_eq!(world.round(0, true) + world.round(900, true), 900);
    assert!(world.request("/b"), "a repeated request changes nothing");
    let (_, size, lag) = future(&world).unwrap();
    assert!(size == 900 && (1..end).contains(&lag), "{size} {lag}");
    assert!(world.request("/a"));
    assert_eq!(
        (future(&world), world.names()),
        (None, vec!["/a log".into()])
    );

    assert!(world.request("/b") && world.request("/first"));
    assert_eq!(world.names(), ["/a log", "/first moving"]);
    world.round(900, true);
    let log = world.partition.log.lock().take().unwrap();
    assert!(shutdown(&world.manager, vec![log]));
    let world = world.restart(Crash::Power { seed: 1 });
    assert_eq!(future(&world), Some(("/first".into(), 0, end)));
    (0..2).for_each(|_| _ = world.round(ALL, true));
    assert_eq!(world.names(), ["/first log"]);
    let log = world.partition.log.lock().take().unwrap();
    assert!(shutdown(&world.manager, vec![log]));
    let world = world.restart(Crash::Power { seed: 2 });
    world.check("after a clean stop");
    assert_eq!(world.manager.previous_epoch(), 9);
}

#[test]
fn move_ends_with_its_log_and_leaves_the_next_one_of_that_name_alone() {
    let world = World::new();
    world.request("/b");
    world.round(900, true);
    let log = world.partition.log.lock().take().unwrap();
    assert!(world.manager.delete_logs(vec![log], NOW).is_empty());
    assert!(world.manager.future_logs().is_empty());
    world.manager.prefer_directory(partition(), world.id("/b"));
    *world.partition.log.lock() = Some(create(&world.manager, 0));
    (0..2).for_each(|_| _ = world.round(ALL, true));
    assert_eq!(world.names(), ["/a delete", "/b log"]);
    assert_eq!(world.log(|log| log.log_end_offset()), Some(0));
    assert!(world.manager.failed_moves(NOW).is_empty());
}

#[test]
fn log_leaves_a_full_disk_and_stays_if_the_copy_fails() {
    let reason = |world: &World| world.manager.failed_moves(NOW).pop().map(|it| it.reason);
    let gives_up = |world: &World, words: &str| {
        assert!(world.request("/b"));
        (0..4).for_each(|_| _ = world.round(ALL, true));
        assert!(
            reason(world).unwrap().contains(words),
            "{:?}",
            reason(world)
        );
        world.disk.fail_no_more();
        world.disk.set_capacity(None);
        world.write(1);
        world.check(words);
        assert_eq!(world.names(), ["/a log"]);
    };
    let world = World::new();
    world.disk.set_capacity(Some(world.disk.used() + 500));
    gives_up(&world, "has no room");
    world.disk.fail_when(|operation, path| {
        let is_segment = path.starts_with("/a") && path.extension().is_some_and(|it| it == "log");
        (operation == Operation::Read && is_segment).then_some(rustix::io::Errno::IO)
    });
    gives_up(&world, "cannot read");

    world.disk.fail_when(|operation, path| {
        let takes_space = matches!(operation, Operation::Write | Operation::Create);
        (takes_space && path.starts_with("/a")).then_some(ErrorKind::StorageFull)
    });
    assert!(world.request("/b"));
    (0..2).for_each(|_| _ = world.round(ALL, true));
    assert!(world.is_in("/b") && reason(&world).is_none());
    let original = world.disk.list(Path::new("/a")).unwrap();
    let original = original
        .iter()
        .find(|it| it.name.ends_with("-moved"))
        .unwrap();
    let files = world.disk.list(&Path::new("/a").join(&original.name));
    assert_eq!(files.unwrap(), [], "the space is free");
    world.disk.fail_no_more();
    finish(&world, "the disk has space again");
}

#[test]
fn changes_just_before_the_switch_reach_the_new_directory() {
    /// Deletes and truncates records before the last visit of a round, which switches.
    struct Late(Arc<World>, Mutex<u32>);
    impl LogOwner for Late {
        fn visit_log(&self, visit: &mut dyn FnMut(&mut Log)) -> bool {
            *self.1.lock() += 1;
            if *self.1.lock() == 3 {
                self.0.delete_before(5);
                self.0.truncate();
            }
            self.0.partition.visit_log(visit)
        }
    }
    let world = Arc::new(World::new());
    world.partition.write();
    world.request("/b");
    let late: Arc<dyn LogOwner> = Arc::new(Late(world.clone(), Mutex::default()));
    (world.manager).advance_moves(ALL, &|_| Some(late.clone()), &|_| true, NOW);
    drop(late);
    let world = Arc::into_inner(world).unwrap();
    let world = world.restart(Crash::Power { seed: 0 });
    world.check("after the switch");
    assert!(world.is_in("/b"));
    assert_eq!(world.log(|log| log.log_start_offset()), Some(5));
}

#[test]
fn late_sync_of_an_original_does_not_free_the_journal_of_the_returned_log() {
    let world = World::new();
    let original = world.log(|log| log.shared().clone()).unwrap();
    for to in ["/b", "/a"] {
        world.request(to);
        world.round(ALL, true);
    }
    world.write(1);
    let is_needed = || !original.flusher.journal.oldest_logs().is_empty();
    assert!(is_needed());
    flusher::sync(&original).unwrap();
    assert!(is_needed());
}

#[test]
fn many_logs_share_the_writes_of_the_checkpoints() {
    let world = World::new();
    let new = |n| {
        world.manager.prefer_directory(topic(n), world.id("/a"));
        let mut log = create(&world.manager, n);
        append(&mut log, &["value"]).unwrap();
        Arc::new(Owner(Mutex::new(Some(log)))) as Arc<dyn LogOwner>
    };
    let owners: Vec<_> = (1..=130).map(new).collect();
    let asked = (1..=130).map(|n| (topic(n), world.id("/b"))).collect();
    assert!(world.manager.request_moves(&asked).is_empty());
    let writes = Arc::new(Mutex::new(0));
    let counted = writes.clone();
    world.disk.fail_when(move |operation, path| {
        let is_checkpoint = path.to_string_lossy().contains("offset-checkpoint");
        *counted.lock() += u32::from(operation == Operation::Rename && is_checkpoint);
        None::<ErrorKind>
    });
    let owner_of = |log: &TopicPartition| Some(owners[log.partition as usize - 1].clone());
    for left in [66, 2, 0, 0] {
        world.manager.advance_moves(ALL, &owner_of, &|_| true, NOW);
        assert_eq!(world.manager.future_logs().len(), left);
    }
    assert!(!world.manager.has_moves());
    assert_eq!((world.manager.finished_moves(), *writes.lock()), (130, 6));
}
