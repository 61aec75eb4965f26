//! A log counts as complete only with proof, and a loss is remembered until the controller knows it.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::manager::{config, create, shutdown, topic};
use super::*;
use crate::{LogManager, LogManagerConfig, Opened};
use klamm_base::disk::simulated::{Crash, Operation};

const SEGMENT: &str = "/a/t-0/00000000000000000000.log";
const MARKER: &str = "/a/.klamm-running";

/// A node with one log directory, whose flusher runs only on request.
struct Node {
    disk: SimulatedDisk,
    boot: u64,
    manager: Option<LogManager>,
    logs: Vec<Log>,
}

impl Node {
    /// A registered node with two replicated logs of ten records.
    fn new(on_ack: bool) -> Self {
        let mut node = Self {
            disk: SimulatedDisk::default(),
            boot: 0,
            manager: None,
            logs: Vec::new(),
        };
        node.start();
        node.manager().set_broker_epoch(3);
        node.manager().create_journals(1 << 20).unwrap();
        node.logs = (0..2).map(|n| create(node.manager(), n)).collect();
        for log in &mut node.logs {
            log.set_replicated(true);
            log.set_flush_on_ack(on_ack);
        }
        node.manager().flush_pending();
        node.fill(10);
        node
    }

    fn manager(&self) -> &LogManager {
        self.manager.as_ref().unwrap()
    }

    fn fill(&mut self, count: usize) {
        for n in 0..count {
            for log in &mut self.logs {
                append(log, &[&format!("value {n}")]).unwrap();
            }
            self.manager().flush_pending();
        }
    }

    fn start(&mut self) {
        let config = LogManagerConfig {
            boot_id: format!("boot {}", self.boot),
            threads_per_dir: 1,
            ..config(&["/a"])
        };
        let disk = Arc::new(self.disk.clone());
        let Opened { manager, logs } =
            LogManager::open_without_flushers(disk, config, &|_| Arc::default(), NOW).unwrap();
        self.logs = logs.into_iter().map(|opened| opened.log).collect();
        self.manager = Some(manager);
    }

    fn stop(&mut self) -> bool {
        shutdown(
            &self.manager.take().unwrap(),
            std::mem::take(&mut self.logs),
        )
    }

    fn kill(&mut self) {
        self.logs.clear();
        self.manager = None;
        self.disk.crash(Crash::Process);
    }

    fn lose_power(&mut self, seed: u64) {
        self.kill();
        self.disk.crash(Crash::Power { seed });
        self.boot += 1;
    }

    fn complete(&self) -> Vec<bool> {
        self.logs.iter().map(Log::is_complete).collect()
    }

    fn ends(&self) -> Vec<Offset> {
        self.logs.iter().map(Log::log_end_offset).collect()
    }

    fn edit(&self, path: &str, from: &str, to: &str) {
        self.disk.damage(Path::new(path), |bytes| {
            let text = String::from_utf8_lossy(bytes).into_owned();
            assert!(text.contains(from), "{text}");
            *bytes = text.replace(from, to).into_bytes();
        });
    }

    /// Removes from the first log what was not synced, as a failed write-back does.
    fn lose_unsynced_records(&self) {
        let durable = self.disk.durable_contents(Path::new(SEGMENT)).unwrap();
        self.disk.damage(Path::new(SEGMENT), |bytes| {
            assert!(bytes.len() > durable.len());
            *bytes = durable;
        });
    }

    fn fail_next_sync_of_the_segment(&self) {
        let mut has_failed = false;
        self.disk.fail_when(move |operation, path| {
            let fails = operation == Operation::Sync && path == Path::new(SEGMENT) && !has_failed;
            has_failed |= fails;
            fails.then_some(ErrorKind::Other)
        });
    }
}

#[test]
fn logs_are_complete_after_a_clean_stop_and_after_a_kill() {
    let mut node = Node::new(false);
    assert_eq!(node.complete(), [false, false], "they were created");
    node.kill();
    node.start();
    assert_eq!(node.complete(), [true, true]);
    assert_eq!(node.manager().previous_epoch(), 3);
    assert!(node.stop());
    node.lose_power(1);
    node.start();
    assert_eq!(node.complete(), [true, true]);
}

#[test]
fn only_logs_that_waited_for_the_disk_are_complete_after_a_power_failure() {
    for seed in 0..10 {
        let mut node = Node::new(true);
        node.logs[1].set_flush_on_ack(false);
        node.manager().flush_pending();
        node.fill(5);
        node.lose_power(seed);
        node.start();
        assert_eq!(node.complete(), [true, false]);
        assert_eq!(node.ends()[0], 15);
        assert_eq!(node.manager().previous_epoch(), -1);
        assert_eq!(node.manager().last_epoch(), Some(3));
    }
}

#[test]
fn log_waits_for_the_disk_until_its_mark_is_removed() {
    let mut node = Node::new(true);
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    node.logs[0].set_flush_listener(Arc::new(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
    }));
    node.disk.fail_when(|operation, _| {
        (operation == Operation::Write).then_some(ErrorKind::StorageFull)
    });
    node.logs[0].set_flush_on_ack(false);
    node.manager().flush_pending();
    assert!(node.logs[0].flush_on_ack(), "the mark still exists");
    node.disk.fail_no_more();
    node.manager().tick(NOW);
    node.manager().flush_pending();
    assert!(!node.logs[0].flush_on_ack());
    assert_eq!(calls.load(Ordering::Relaxed), 1);
}

#[test]
fn mark_never_proves_records_that_were_confirmed_without_a_flush() {
    let mut proven = 0;
    for changes in 0..40 {
        let mut node = Node::new(false);
        node.disk.stop_after(changes);
        node.logs[0].set_flush_on_ack(true);
        node.manager().flush_pending();
        node.lose_power(changes);
        node.start();
        for log in node.logs.iter().filter(|log| log.is_complete()) {
            assert_eq!((log.partition(), log.log_end_offset()), (&topic(0), 10));
            proven += 1;
        }
    }
    assert!(proven > 0);
}

#[test]
fn log_with_one_replica_gets_no_mark() {
    let mut node = Node::new(false);
    node.logs[0].set_replicated(false);
    node.logs[0].set_flush_on_ack(true);
    node.manager().flush_pending();
    assert!(
        !node
            .disk
            .exists(&Path::new("/a").join(offsets::FLUSH_ON_ACK))
    );
}

#[test]
fn marks_are_ignored_after_an_older_release_has_run() {
    let mut node = Node::new(true);
    node.lose_power(1);
    node.edit(MARKER, r#""proofs":true,"#, "");
    for _ in 0..2 {
        node.start();
        assert_eq!(node.complete(), [false, false]);
        node.manager().set_broker_epoch(4);
        node.lose_power(2);
    }
}

#[test]
fn damaged_journal_voids_the_marks() {
    let mut node = Node::new(true);
    node.lose_power(1);
    node.disk
        .damage(Path::new("/a/journal"), |bytes| bytes[3 * 4096 + 50] ^= 1);
    node.start();
    assert_eq!(node.complete(), [false, false]);
}

#[test]
fn journal_is_replayed_after_a_kill() {
    let mut node = Node::new(true);
    node.kill();
    node.lose_unsynced_records();
    node.start();
    assert_eq!((node.ends(), node.complete()), (vec![10; 2], vec![true; 2]));
}

#[test]
fn mark_is_no_proof_for_a_log_that_ends_inside_a_batch_after_a_kill() {
    let mut node = Node::new(true);
    // Too large for the journal, so only the segment has it.
    append(&mut node.logs[0], &[&"x".repeat(200_000)]).unwrap();
    node.manager().flush_pending();
    node.kill();
    node.disk
        .damage(Path::new(SEGMENT), |bytes| bytes.truncate(bytes.len() / 2));
    node.start();
    assert_eq!(
        (node.ends(), node.complete()),
        (vec![10; 2], vec![false, true])
    );
    assert!(!node.logs[0].is_damaged(), "no checkpoint shows the loss");
    assert_eq!(node.manager().previous_epoch(), -1);
}

#[test]
fn page_cache_is_no_proof_if_the_disk_cannot_show_journaled_records() {
    let mut node = Node::new(true);
    node.kill();
    // The first read is served by the cache, the second one by the disk.
    let mut reads = 0;
    node.disk.fail_when(move |operation, path| {
        let is_read = operation == Operation::Read && path == Path::new(SEGMENT);
        reads += usize::from(is_read);
        (is_read && reads == 2).then_some(ErrorKind::Other)
    });
    node.start();
    assert_eq!(node.manager().previous_run().stop, LastStop::Lost);
    assert_eq!(node.ends(), [10, 10]);
}

#[test]
fn page_cache_of_another_mount_is_no_proof() {
    let mut node = Node::new(false);
    node.kill();
    node.edit(MARKER, r#""cache":""#, r#""cache":"another "#);
    node.start();
    assert_eq!(node.complete(), [false, false]);
    assert_eq!(node.manager().previous_epoch(), -1);
}

#[test]
fn failed_write_back_voids_the_page_cache_and_the_clean_stop() {
    for is_stopped in [false, true] {
        let mut node = Node::new(false);
        if is_stopped {
            node.fail_next_sync_of_the_segment();
            assert!(!node.stop());
        } else {
            node.kill();
            node.fail_next_sync_of_the_segment();
        }
        node.start();
        assert_eq!(node.manager().previous_run().stop, LastStop::Lost);
        assert_eq!(node.complete(), [false, false]);
        node.manager().set_broker_epoch(4);
        node.kill();
        node.start();
        assert_eq!(node.complete(), [true, true]);
    }
}

#[test]
fn shortened_log_is_damaged_and_keeps_its_intact_part() {
    for (is_clean, at_a_batch) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut node = Node::new(false);
        node.logs[0].set_high_watermark(10);
        node.manager().checkpoint_high_watermarks();
        if is_clean {
            node.stop();
        }
        node.kill();
        node.disk.damage(Path::new(SEGMENT), |bytes| {
            bytes.truncate(bytes.len() / 2 + usize::from(!at_a_batch) * 20)
        });
        node.start();
        assert_eq!(node.ends(), [5, 10]);
        assert_eq!(read_all(&node.logs[0], 0, 5, 100).len(), 5);
        for _ in 0..2 {
            assert!(node.logs[0].is_damaged() && !node.logs[1].is_damaged());
            assert_eq!(node.complete(), [false, true]);
            assert_eq!(node.manager().previous_epoch(), -1);
            assert!(node.stop());
            node.start();
        }
        node.manager().set_broker_epoch(4);
        node.kill();
        node.start();
        assert_eq!(node.complete(), [true, true]);
    }
}

#[test]
fn checkpoint_from_before_a_loss_commits_no_new_records() {
    let mut node = Node::new(false);
    node.logs[0].set_high_watermark(10);
    node.manager().checkpoint_high_watermarks();
    node.kill();
    node.disk
        .damage(Path::new(SEGMENT), |bytes| bytes.truncate(bytes.len() / 2));
    node.start();
    node.manager().set_broker_epoch(4);
    node.fill(7);
    node.kill();
    node.start();
    assert_eq!((node.ends()[0], node.logs[0].high_watermark()), (12, 5));
}

#[test]
fn missing_segment_is_noticed_after_a_clean_stop() {
    let mut node = Node::new(false);
    node.logs[0].roll(NOW).unwrap();
    node.fill(1);
    assert!(node.stop());
    node.disk.remove_file(Path::new(SEGMENT)).unwrap();
    node.start();
    assert!(node.logs[0].is_damaged());
    assert_eq!(node.complete(), [false, true]);
}

#[test]
fn log_that_replaces_a_missing_one_is_incomplete_until_the_controller_knows() {
    let mut node = Node::new(true);
    assert!(node.stop());
    node.disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    node.start();
    assert_eq!(node.manager().previous_epoch(), -1);
    let mut log = create(node.manager(), 0);
    assert!(log.is_damaged() && !log.is_complete());
    log.set_replicated(true);
    log.set_flush_on_ack(true);
    node.manager().flush_pending();
    node.logs.push(log);
    node.lose_power(1);
    node.start();
    assert_eq!(node.complete(), [false, true]);
    assert_eq!(node.manager().last_epoch(), Some(3));
    node.manager().set_broker_epoch(4);
    node.lose_power(2);
    node.start();
    assert_eq!(node.complete(), [true, true]);
    assert_eq!(node.manager().last_epoch(), Some(4));
}

#[test]
fn interrupted_starts_do_not_forget_a_power_failure() {
    for changes in 0..40 {
        let mut node = Node::new(false);
        node.disk.sync_all(Path::new("/")).unwrap();
        node.lose_power(changes);
        node.disk.stop_after(changes);
        let config = LogManagerConfig {
            boot_id: format!("boot {}", node.boot),
            ..config(&["/a"])
        };
        drop(super::manager::open(&node.disk, config));
        node.kill();
        node.start();
        assert_eq!(node.complete(), [false, false], "{changes}");
        assert_eq!(node.manager().last_epoch(), Some(3));
    }
}

#[test]
fn node_starts_after_a_power_failure_on_a_full_disk() {
    let mut node = Node::new(false);
    node.disk.sync_all(Path::new("/")).unwrap();
    node.lose_power(1);
    node.disk.set_capacity(Some(node.disk.used()));
    for _ in 0..2 {
        node.start();
        assert_eq!(
            (node.ends(), node.complete()),
            (vec![10; 2], vec![false; 2])
        );
        node.kill();
    }
}
