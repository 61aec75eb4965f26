//! Compares the log with a model: random sequences of appends, rolls, truncations, deletions,
//! flushes, restarts and crashes, on a simulated disk that can stop at any change and lose unsynced
//! data.
//!
//! Checked after every step: all durable records exist exactly once and in order; there are no
//! records that were never written; a killed process loses no written record; producer state,
//! leader epochs and aborted transactions match the existing records.

mod expected;
mod run;

use proptest::prelude::*;

use self::run::{Run, Step};
use klamm_base::deliberate_bug::{Bug, switch_on};
use klamm_base::disk::simulated::Crash;

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (1usize..4, 0usize..150).prop_map(|(records, size)| Step::Append { records, size }),
        3 => (1usize..3).prop_map(|records| Step::AppendIdempotent { records }),
        3 => Just(Step::AppendTransactional),
        2 => any::<bool>().prop_map(|abort| Step::EndTransaction { abort }),
        1 => Just(Step::Roll),
        3 => (1i64..20).prop_map(|by| Step::RaiseHighWatermark { by }),
        2 => (1i64..20).prop_map(|by| Step::Truncate { by }),
        1 => (0i64..100).prop_map(|to| Step::TruncateFully { to }),
        1 => (1i64..20).prop_map(|by| Step::DeleteRecords { by }),
        1 => Just(Step::Retention),
        2 => Just(Step::Flush),
        2 => Just(Step::Checkpoint),
        1 => Just(Step::Reopen),
        1 => Just(Step::Kill),
        1 => any::<u64>().prop_map(|seed| Step::LosePower { seed }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: klamm_base::skip::repetitions(200), max_shrink_iters: 2000, ..ProptestConfig::default() })]

    #[test]
    fn random_operations_match_the_model(
        steps in prop::collection::vec(step(), 1..60),
        stop_after in prop::option::of(0u64..400),
        power in any::<Option<u64>>(),
        interruptions in prop::collection::vec(0u64..30, 0..3),
    ) {
        let mut run = Run::new(600);
        run.interruptions = interruptions;
        if let Some(changes) = stop_after {
            run.bench.disk.stop_after(changes);
        }
        for step in &steps {
            if let Some(before) = run.step(step) {
                let crash = power.map_or(Crash::Process, |seed| Crash::Power { seed });
                run.crash(crash, Some(before));
            }
            run.check();
        }
    }
}

/// Stops the process or machine at every single change of a short run that contains all operations.
#[test]
fn log_survives_a_crash_at_every_disk_change() {
    let life = [
        Step::Append {
            records: 2,
            size: 100,
        },
        Step::AppendIdempotent { records: 2 },
        Step::Flush,
        Step::AppendTransactional,
        Step::Append {
            records: 3,
            size: 130,
        },
        Step::Checkpoint,
        Step::EndTransaction { abort: true },
        Step::Append {
            records: 1,
            size: 200,
        },
        Step::RaiseHighWatermark { by: 4 },
        Step::Truncate { by: 3 },
        Step::AppendIdempotent { records: 1 },
        Step::Append {
            records: 2,
            size: 200,
        },
        Step::Flush,
        Step::RaiseHighWatermark { by: 100 },
        Step::DeleteRecords { by: 3 },
        Step::Retention,
        Step::Checkpoint,
        Step::Reopen,
        Step::Append {
            records: 2,
            size: 220,
        },
        Step::TruncateFully { to: 5 },
        Step::Append {
            records: 2,
            size: 10,
        },
        Step::Reopen,
    ];
    let changes = {
        let mut run = Run::new(600);
        for step in &life {
            assert!(run.step(step).is_none());
            run.check();
        }
        run.bench.disk.changes()
    };
    assert!(changes > 60, "{changes}");
    let crashes: Vec<Crash> = std::iter::once(Crash::Process)
        .chain(
            (0..u64::from(klamm_base::skip::repetitions(8))).map(|seed| Crash::Power {
                seed: seed * 7919 + 1,
            }),
        )
        .collect();
    // From the end, where the deliberate bug of the next test shows.
    for stop_after in (0..changes).rev() {
        for crash in &crashes {
            let mut run = Run::new(600);
            run.bench
                .disk
                .stop_after(stop_after.saturating_sub(run.bench.disk.changes()));
            run.interruptions = vec![stop_after % 7];
            for step in &life {
                if let Some(before) = run.step(step) {
                    run.crash(*crash, Some(before));
                }
                run.check();
            }
        }
    }
}

#[test]
fn finds_unsynced_truncation() {
    switch_on(Some(Bug::UnsyncedTruncation));
    let result = std::panic::catch_unwind(log_survives_a_crash_at_every_disk_change);
    switch_on(None);
    assert!(result.is_err());
}
