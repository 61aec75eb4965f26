//! The journal loses its records without a command.

use std::io::IoSlice;

use super::*;
use crate::flusher::SWEEP_INTERVAL_MS;
use klamm_base::disk::OpenMode;

const JOURNAL: &str = "/a/journal";

fn journal_has_secret(world: &World) -> bool {
    world.files_with_secret().contains(&JOURNAL.into())
}

fn journaled() -> World {
    let world = World::new(false);
    world.log(|log| log.set_config(Arc::default()));
    world.put(&["a=1"]);
    world.put(&["a=secret"]);
    assert!(journal_has_secret(&world));
    world
}

/// Returns the number of disk changes.
fn sweep(world: &World, n: i64) -> u64 {
    let before = world.disk.changes();
    world.manager.tick(NOW + n * SWEEP_INTERVAL_MS);
    world.manager.flush_pending();
    world.disk.changes() - before
}

#[test]
fn second_sweep_wipes_a_record_and_an_idle_journal_is_not_written() {
    let world = journaled();
    assert_eq!(sweep(&world, 1), 0);
    world.put(&["b=recent"]);
    assert!(sweep(&world, 2) > 0);
    assert!(!journal_has_secret(&world));
    assert!(sweep(&world, 3) > 0);
    world.manager.tick(NOW + 4 * SWEEP_INTERVAL_MS);
    let is_idle = |flusher: &Flusher| flusher.queue.take_background().is_none();
    assert!(world.manager.flushers().all(is_idle));
    let world = world.restart(Crash::Power { seed: 1 });
    assert_eq!(world.read(0).0.len(), 3);
}

#[test]
fn sweep_of_a_busy_journal_writes_nothing() {
    let world = journaled();
    for n in 1..4 {
        // More rounds than the journal has blocks.
        (0..40).for_each(|_| _ = world.put(&["b=1"]));
        assert_eq!(sweep(&world, n), 0);
    }
    assert!(!journal_has_secret(&world));
}

#[test]
fn records_of_a_deleted_log_are_swept() {
    let world = journaled();
    let log = world.owner.0.lock().take().unwrap();
    assert!(world.manager.delete_logs(vec![log], NOW).is_empty());
    (1..3).for_each(|n| _ = sweep(&world, n));
    assert_eq!(world.files_with_secret(), NONE);
}

#[test]
fn clean_stop_wipes_the_journal_and_the_next_start_does_not_write_to_it() {
    let world = journaled();
    let log = world.owner.0.lock().take().unwrap();
    assert!(super::super::manager::shutdown(&world.manager, vec![log]));
    assert!(!journal_has_secret(&world));
    let world = world.restart(Crash::Power { seed: 1 });
    assert_eq!(sweep(&world, 0), 0);
}

#[test]
fn start_wipes_what_an_earlier_process_has_left() {
    for is_clean in [false, true] {
        let world = journaled();
        if is_clean {
            let log = world.owner.0.lock().take().unwrap();
            assert!(super::super::manager::shutdown(&world.manager, vec![log]));
            // Release 0.6 changed only the header.
            let leave = |bytes: &mut Vec<u8>| bytes[60_000..60_006].copy_from_slice(b"secret");
            world.disk.damage(Path::new(JOURNAL), leave);
        }
        let unfinished = Path::new("/a/journal.tmp");
        let file = world.disk.open(unfinished, OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[IoSlice::new(b"secret")], 0).unwrap();
        let world = world.restart(Crash::Process);
        world.manager.flush_pending();
        let segment = world.log(|log| log.segments()[0].path());
        assert_eq!(world.files_with_secret(), [segment]);
    }
}

#[test]
fn journal_that_cannot_be_wiped_is_removed() {
    let world = journaled();
    world.disk.fail_when(|operation, path| {
        let is_journal = path.to_string_lossy().starts_with(JOURNAL);
        (operation == Operation::Write && is_journal).then_some(rustix::io::Errno::IO)
    });
    assert_eq!(world.erase_remains(KEY), []);
    assert!(!world.disk.exists(Path::new(JOURNAL)));
    let world = world.restart(Crash::Power { seed: 1 });
    assert_eq!(world.read(0).0.len(), 2);
}
