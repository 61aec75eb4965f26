//! Erasure: no file has the erased values afterwards, and nothing else is lost, wherever it is interrupted.

mod journal;
mod remains;
mod world;

use self::world::{ID, SECRET, World};
use super::*;
use crate::cleaner::{CleanError, LogOwner, OffsetMap};
use crate::erasure::{EraseError, Scope};
use klamm_base::disk::simulated::{Crash, Operation};
use klamm_protocol::record::control::TransactionResult::{Abort, Commit};

const NONE: [PathBuf; 0] = [];
const KEY: Scope<'static> = Scope::Key {
    id: ID,
    key: b"ann",
};

/// A log that starts inside a batch of its active segment, after the beginnings of two transactions.
/// Returns the log start offset.
fn trimmed(codec: Codec) -> (World, Offset) {
    let world = World::new(false);
    world.put(&[&format!("a=secret{}", "x".repeat(300))]);
    world.log(|log| {
        log.roll(NOW).unwrap();
        log.set_config(Arc::default());
    });
    world.put_in_transaction(7, &["a=secret"]);
    world.put_in_transaction(8, &["a=secret"]);
    let records = ["a=secret", "b=secret", "c=kept"];
    let start = world.put_with(BatchBuilder::new(codec), &records) + 2;
    world.end_transaction(7, Abort);
    world.put(&["d=kept"]);
    world.log(|log| log.maybe_increment_log_start_offset(start).unwrap());
    (world, start)
}

/// A compacted log with values of `ann` in all kinds of batches. Returns the offset of her tombstone.
fn with_tombstone() -> (World, Offset) {
    let world = World::new(true);
    world.put(&["ann=secret"]);
    world.put_with(BatchBuilder::new(Codec::Lz4), &["bob=1", "ann=secret"]);
    world.put_in_transaction(7, &["ann=secret"]);
    world.put_in_transaction(8, &["ann=secret", "bob=2"]);
    world.end_transaction(7, Abort);
    world.end_transaction(8, Commit);
    world.put(&["ann=secret", "eve=1"]);
    let tombstone = world.put(&["ann"]);
    world.put(&["ann=new"]);
    (world, tombstone)
}

/// Loses power at each disk change of `erase`. Readers must get the same records from `from` on,
/// except for erased ones, and a second attempt must complete the erasure.
fn crash_at_every_change(
    prepare: impl Fn() -> (World, Offset),
    from: impl Fn(Offset) -> Offset,
    erase: impl Fn(&World, Offset) -> bool,
) {
    let kept = |world: &World, offset| {
        let (mut records, aborted) = world.read(from(offset));
        records.retain(|(_, value)| !value.starts_with(SECRET));
        (records, aborted)
    };
    for changes in 0.. {
        let (world, offset) = prepare();
        let (before, case) = (kept(&world, offset), format!("after {changes} changes"));
        world.disk.stop_after(changes);
        let is_erased = erase(&world, offset);
        let is_last = !world.disk.has_stopped();
        let world = world.restart(Crash::Power { seed: changes });
        if is_erased {
            assert_eq!(world.files_with_secret(), NONE, "{case}");
        }
        assert_eq!(kept(&world, offset), before, "{case}");
        world.assert_intact(&case);
        assert!(erase(&world, offset), "{case}");
        assert_eq!(world.files_with_secret(), NONE, "{case}");
        assert_eq!(kept(&world, offset), before, "{case}");
        if is_last {
            return assert!(is_erased && changes > 30, "{case}");
        }
    }
}

#[test]
fn deleted_records_are_erased_despite_a_power_failure_at_every_disk_change() {
    let erase = |world: &World, start| {
        let offsets = &[(0, start)].into();
        let _ = world.log(|log| log.maybe_increment_log_start_offset(start));
        let scope = Scope::Before { id: ID, offsets };
        world.erase_before(start).is_ok() && world.erase_remains(scope).is_empty()
    };
    crash_at_every_change(|| trimmed(Codec::None), |start| start, erase);
}

#[test]
fn key_is_erased_despite_a_power_failure_at_every_disk_change() {
    let erase = |world: &World, tombstone| {
        world.erase_key(tombstone).is_ok() && world.erase_remains(KEY).is_empty()
    };
    crash_at_every_change(with_tombstone, |_| 0, erase);
}

#[test]
fn erased_log_is_intact_without_its_checkpoints() {
    let (world, start) = trimmed(Codec::Zstd);
    let (before, stable) = (world.read(start), world.log(|it| it.last_stable_offset()));
    world.erase_before(start).unwrap();
    let offsets = &[(0, start)].into();
    assert_eq!(world.erase_remains(Scope::Before { id: ID, offsets }), []);
    assert_eq!(world.files_with_secret(), NONE);
    assert_eq!(world.log(|log| log.last_stable_offset()), stable);
    let changes = world.disk.changes();
    world.erase_before(start).unwrap();
    assert_eq!(world.disk.changes(), changes, "nothing is left to rewrite");

    for name in [offsets::LOG_START, offsets::RECOVERY_POINT] {
        world.disk.remove_file(&Path::new("/a").join(name)).unwrap();
    }
    let world = world.restart(Crash::Process);
    assert_eq!(world.log(|log| log.log_start_offset()), 1);
    assert_eq!(world.read(1).0, before.0);
    assert!(world.log(|log| log.producers().entry(8).is_some()));
    world.assert_intact("without checkpoints");
}

#[test]
fn log_without_records_loses_its_active_segment() {
    let world = World::new(false);
    world.put(&["a=secret"]);
    let error = world.erase_before(1).unwrap_err();
    assert!(matches!(error, EraseError::NotDeleted { .. }) && error.is_temporary());
    world.log(|log| log.maybe_increment_log_start_offset(1).unwrap());
    world.erase_before(1).unwrap();
    let offsets = &[(0, 1)].into();
    assert_eq!(world.erase_remains(Scope::Before { id: ID, offsets }), []);
    assert_eq!(world.files_with_secret(), NONE);
    assert_eq!(world.put(&["b=1"]), 1);
}

#[test]
fn key_is_not_erased_before_all_readers_can_see_its_tombstone() {
    let world = World::new(true);
    world.put(&["ann=secret"]);
    let cut = world.log(|log| log.begin_cut(3));
    world.put_in_transaction(7, &["bob=1"]);
    let tombstone = world.put(&["ann"]);
    let refusal = |below| {
        let error = world.erase_key(below).unwrap_err();
        assert!(error.is_temporary(), "{error}");
        error.to_string()
    };
    assert!(refusal(tombstone + 2).contains("high watermark 3"));
    assert!(refusal(tombstone).contains("transaction that began at offset 1"));
    world.end_transaction(7, Commit);
    assert!(refusal(tombstone + 2).contains("restore point"));
    world.log(|log| log.end_cut(&cut));
    world.erase_key(tombstone).unwrap();

    let error = World::new(false).erase_key(0).unwrap_err();
    assert!(matches!(error, EraseError::NotCompacted) && !error.is_temporary());
}

#[test]
fn full_disk_and_damage_fail_the_erasure_of_a_key() {
    let (world, tombstone) = with_tombstone();
    let before = world.read(0);
    world.disk.fail_when(|operation, path| {
        let is_new = path.extension().is_some_and(|it| it == "cleaned");
        (operation == Operation::Write && is_new).then_some(rustix::io::Errno::NOSPC)
    });
    let error = world.erase_key(tombstone).unwrap_err();
    assert!(matches!(
        error,
        EraseError::Disk(CleanError::Refused { .. })
    ));
    assert!(!error.is_temporary());
    world.disk.fail_no_more();
    assert_eq!(world.read(0), before);

    let path = world.log(|log| log.segments()[0].path());
    world.disk.damage(&path, |bytes| bytes[66] ^= 1);
    let error = world.erase_key(tombstone).unwrap_err();
    assert!(matches!(error, EraseError::Damaged { .. }), "{error}");
}

#[test]
fn erasure_and_compaction_exclude_each_other() {
    let (world, tombstone) = with_tombstone();
    world.log(|log| log.set_config(Arc::new(super::compaction::compacted_config())));
    let owners = [world.owner.clone() as Arc<dyn LogOwner>];
    let compact = || (world.cleaner).clean_filthiest(0, &mut OffsetMap::new(1), &owners);
    let shared = world.log(|log| log.shared().clone());
    assert_eq!(world.cleaner.preempt(&shared, compact), Some(false));

    let (began, has_begun) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            world.cleaner.repair(&shared, || {
                began.send(()).unwrap();
                std::thread::sleep(std::time::Duration::from_millis(20));
                let has_secret = |(_, value): &(_, String)| value == SECRET;
                assert!(world.read(0).0.iter().any(has_secret));
                Ok::<_, CleanError>(())
            })
        });
        has_begun.recv().unwrap();
        world.erase_key(tombstone).unwrap();
    });
    assert!(compact());
    world.assert_intact("after a compaction");
}
