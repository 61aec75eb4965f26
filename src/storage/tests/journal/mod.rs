//! Compares logs that share a journal with a model: random operations on several logs, on a disk
//! that can stop at any change and then lose power.
//!
//! Checked after every crash: all acknowledged records exist; there is no record that was truncated
//! or belonged to a deleted log; logs have no gaps.
//!
//! `SIMULATION=from..to cargo test -p klamm-storage tests::journal` runs other seeds.

mod world;

use std::ops::Range;

use self::world::{LOGS, Step, World};
use super::*;
use klamm_base::disk::simulated::Operation;
use klamm_base::random::Random;

fn seeds() -> Range<u64> {
    let range = std::env::var("SIMULATION").ok().and_then(|text| {
        let (from, to) = text.split_once("..")?;
        Some(from.parse().ok()?..to.parse().ok()?)
    });
    range.unwrap_or(0..60)
}

fn random_step(random: &mut Random, scale: usize) -> Step {
    let log = random.below(LOGS as u64) as i32;
    let by = random.below(12) as Offset;
    match random.below(44) {
        0..14 => Step::Append {
            log,
            size: scale * random.pick(&[0, 10, 100, 400]),
        },
        14..24 => Step::Flush,
        24..27 => Step::Background { log },
        27..29 => Step::Truncate { log, by },
        29 => Step::TruncateFully { log, to: by },
        30..32 => Step::DeleteRecords { log, by },
        32 => Step::Retention { log },
        33 => Step::Roll { log },
        34 => Step::Recreate {
            log,
            same_topic: random.chance(2),
        },
        35 => Step::Checkpoint,
        36 => Step::CleanStop,
        37 => Step::Crash { power: None },
        38..41 => Step::Sweep,
        41 => Step::Wipe,
        _ => Step::Crash {
            power: Some(random.below(1 << 40)),
        },
    }
}

#[test]
fn random_operations_lose_no_acknowledged_record_and_revive_no_removed_one() {
    for seed in seeds() {
        let mut random = Random(seed);
        // Small records reach the journal from memory, large ones from their segment.
        let scale = if seed % 2 == 0 { 1 } else { 8 };
        let mut world = World::with_segments_of(600 * scale as i32);
        world.trace.push(format!("seed {seed}"));
        for _ in 0..60 {
            if random.chance(8) && !world.disk.has_stopped() {
                world.disk.stop_after(random.below(25));
            }
            if random.chance(4) {
                world.interruptions.push(random.below(30));
            }
            let step = random_step(&mut random, scale);
            world.step(step);
        }
    }
}

/// Loses power at every single change of a short life with all operations.
#[test]
fn journal_survives_a_power_failure_at_every_disk_change() {
    let append = |log, size| Step::Append { log, size };
    let life = [
        append(0, 10),
        append(1, 300),
        Step::Flush,
        append(0, 10),
        append(1, 300),
        append(2, 10),
        Step::Flush,
        Step::Sweep,
        append(0, 500),
        Step::Flush,
        Step::Sweep,
        Step::Truncate { log: 0, by: 2 },
        append(0, 20),
        Step::Flush,
        Step::DeleteRecords { log: 1, by: 2 },
        append(1, 20),
        Step::Flush,
        Step::Recreate {
            log: 0,
            same_topic: true,
        },
        append(0, 30),
        Step::Flush,
        append(0, 30),
        Step::Flush,
        Step::Background { log: 1 },
        Step::TruncateFully { log: 1, to: 1 },
        append(1, 40),
        Step::Flush,
        append(1, 40),
        Step::Flush,
        Step::Wipe,
    ];
    let changes = {
        let mut world = World::new();
        let before = world.disk.changes();
        life.iter().for_each(|step| world.step(*step));
        world.disk.changes() - before
    };
    assert!(changes > 60, "{changes}");
    for stop_after in 0..changes {
        for seed in 0..u64::from(klamm_base::skip::repetitions(2)) {
            let mut world = World::new();
            world.trace.push(format!("stop after {stop_after}, {seed}"));
            world.values = seed * 1000;
            world.disk.stop_after(stop_after);
            world.interruptions = vec![stop_after % 11];
            life.iter().for_each(|step| world.step(*step));
        }
    }
}

#[test]
fn one_write_makes_many_logs_durable() {
    let mut world = World::new();
    for log in 0..LOGS {
        world.append(log, 10);
    }
    world.manager().flush_pending();
    for log in 0..LOGS {
        world.append(log, 10);
    }
    let before = world.disk.changes();
    world.manager().flush_pending();
    assert_eq!(world.disk.changes() - before, 1);
    for log in world.logs.values() {
        assert_eq!((log.recovery_point(), log.durable_end()), (1, 2));
    }
}

/// Few new bytes of a log reach the journal from memory, more from the segment.
#[test]
fn rounds_with_small_and_large_records_survive_a_power_failure() {
    let rounds: [&[usize]; 5] = [&[10, 10], &[3000], &[10, 3000, 10], &[900; 3], &[10]];
    for (seed, segment_bytes) in (0..8).zip([3500, 1 << 20].into_iter().cycle()) {
        let mut world = World::new();
        let config = TopicConfig {
            segment_bytes,
            ..TopicConfig::default()
        };
        world.logs.get_mut(&0).unwrap().set_config(Arc::new(config));
        world.step(Step::Append { log: 0, size: 10 });
        world.step(Step::Flush);
        for sizes in rounds {
            sizes.iter().for_each(|size| world.append(0, *size));
            world.step(Step::Flush);
        }
        assert!(
            world.logs[&0].recovery_point() < 11,
            "the journal is needed"
        );
        world.step(Step::Crash { power: Some(seed) });
        assert_eq!(world.logs[&0].log_end_offset(), 11);
    }
}

#[test]
fn full_journal_is_emptied_by_syncing_segments() {
    let mut world = World::new();
    for _ in 0..100 {
        world.step(Step::Append { log: 0, size: 10 });
        world.step(Step::Flush);
    }
    let log = &world.logs[&0];
    assert!(log.recovery_point() > 50, "{}", log.recovery_point());
    world.step(Step::Crash { power: Some(3) });
    assert_eq!(world.logs[&0].log_end_offset(), 100);
}

#[test]
fn failing_journal_is_replaced_by_syncs_of_segments() {
    let mut world = World::new();
    for _ in 0..3 {
        world.step(Step::Append { log: 0, size: 10 });
        world.step(Step::Flush);
    }
    let journal = Path::new("/a/journal");
    assert!(world.disk.exists(journal));
    world.disk.fail_when(move |operation, path| {
        // The file was created under another name.
        let is_journal = path.to_string_lossy().starts_with("/a/journal");
        (operation == Operation::Write && is_journal).then_some(rustix::io::Errno::IO)
    });
    world.step(Step::Append { log: 0, size: 10 });
    world.step(Step::Flush);
    assert!(!world.disk.exists(journal));
    let log = &world.logs[&0];
    assert_eq!((log.recovery_point(), log.durable_end()), (4, 4));
    world.disk.fail_no_more();
    world.step(Step::Append { log: 0, size: 10 });
    world.step(Step::Flush);
    world.step(Step::Crash { power: Some(5) });
    assert_eq!(world.logs[&0].log_end_offset(), 5);
}
