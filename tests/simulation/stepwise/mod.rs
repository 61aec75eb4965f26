//! A simulated cluster: the real partitions, logs, fetchers, group coordinator and controller of several
//! brokers, run step by step in one thread from one seed. Processes end at any point, machines lose
//! power, segments are damaged, messages are late, clocks disagree, and another controller can take over
//! at any moment.
//!
//! After each step, [`history`] checks that no committed record is lost or changed, that each leader
//! epoch has one leader, and that high watermarks never go back. After the last fault, the cluster
//! must get in sync again within a limited time.
//!
//! `SIMULATION=from..to cargo test --test simulation stepwise::seeds` runs other seeds, and
//! `benches/simulation` runs many of them with an optimized build.

mod broker;
mod cluster;
mod controller;
mod history;
mod messages;
mod plan;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use cluster::{Cluster, Summary};

use klamm_base::deliberate_bug::{Bug, switch_on};

/// Runs one seed. The error says what went wrong.
fn run(seed: u64) -> Result<Summary, String> {
    run_with(None, seed)
}

/// Runs one seed with a deliberate bug.
fn run_with(bug: Option<Bug>, seed: u64) -> Result<Summary, String> {
    let attempt = |is_traced| {
        switch_on(bug);
        let mut cluster = Cluster::new(seed, is_traced);
        let result = catch_unwind(AssertUnwindSafe(|| cluster.run()));
        let result = result.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| text.to_string()));
            Err(format!("panicked: {}", text.unwrap_or_default()))
        });
        switch_on(None);
        (result, cluster)
    };
    attempt(false).0.map_err(|why| {
        if bug.is_some() {
            return format!("seed {seed}: {why}");
        }
        let (again, mut cluster) = attempt(true);
        let trace = cluster.take_trace();
        let path = std::env::temp_dir().join(format!("simulation-{seed}.log"));
        let written = std::fs::write(&path, trace.join("\n"));
        let is_repeatable = again.err().as_ref() == Some(&why);
        format!(
            "seed {seed}: {why}\nsteps: {} {written:?}, repeatable: {is_repeatable}",
            path.display()
        )
    })
}

/// Number of failures after which no other seeds are run.
const ENOUGH: usize = 5;

/// Runs seeds on all cores. Returns the sums, and the failures.
fn run_all(seeds: std::ops::Range<u64>) -> (Summary, Vec<String>) {
    let (next, found) = (AtomicU64::new(seeds.start), Mutex::default());
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let result = run(seed);
            let mut found: MutexGuard<'_, (Summary, Vec<String>)> =
                found.lock().unwrap_or_else(PoisonError::into_inner);
            match result {
                Ok(summary) => found.0.add(summary),
                Err(why) => found.1.push(why),
            }
            if found.1.len() >= ENOUGH {
                return;
            }
        }
    };
    thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, |count| count.get());
        (0..threads).for_each(|_| drop(scope.spawn(work)));
    });
    found.into_inner().unwrap_or_else(PoisonError::into_inner)
}

#[test]
fn seeds() {
    let range = klamm_simulator::child::seeds_in("SIMULATION");
    let (summary, failures) =
        run_all(range.unwrap_or(0..klamm_base::skip::repetitions(200).into()));
    println!("{summary:?}");
    assert!(
        failures.is_empty(),
        "{} seeds failed:\n{}",
        failures.len(),
        failures.join("\n\n")
    );
}

/// A replica that leads, or may be elected, lacks committed records.
const LACKS_COMMITTED: &[&str] = &[
    "it is in the ISR, but its log ends",
    "the new leader lacks the committed record",
];

/// Runs seeds until the bug causes a violation with one of the `expected` texts. `from` only saves time:
/// a change of the simulation gives each seed another meaning.
fn finds(bug: Bug, from: u64, expected: &[&str]) {
    let seeds = from..from + 3000;
    let mut failed = seeds.filter_map(|seed| Some((seed, run_with(Some(bug), seed).err()?)));
    let found = failed.find(|(_, why)| expected.iter().any(|text| why.contains(text)));
    let (seed, why) = found.unwrap_or_else(|| panic!("{bug:?} never causes {expected:?}"));
    println!("{bug:?}: {why}");
    assert_eq!(run(seed).err(), None, "seed {seed} fails without the bug");
}

macro_rules! deliberate_bugs {
    ($( $test:ident $bug:ident $seed:literal $expected:expr, )*) => {
        $( #[test]
        fn $test() {
            finds(Bug::$bug, $seed, $expected);
        } )*
    };
}

// A fault that a seed has found becomes a row here, or a unit test. The other bugs are found by
// `faults`, by `storage/tests/model/` and by `controller/quorum/tests/lease.rs`.
deliberate_bugs! {
    finds_early_acknowledgement EarlyAcknowledgement 1 &["was acknowledged at offset"],
    finds_ignored_proposal IgnoredProposal 770 LACKS_COMMITTED,
    finds_diverging_progress DivergingProgress 217 LACKS_COMMITTED,
    finds_truncation_to_high_watermark TruncationToHighWatermark 530 LACKS_COMMITTED,
    finds_early_isr_entry EarlyIsrEntry 820 LACKS_COMMITTED,
    finds_unclean_replica_in_sync UncleanReplicaInSync 125 LACKS_COMMITTED,
    finds_unknown_epoch_start UnknownEpochStart 303 &["the high watermark went back"],
    finds_damaged_leader DamagedReplicaLeads 313 LACKS_COMMITTED,
    finds_unchecked_follower_epoch UncheckedFollowerEpoch 996 &[", it appends record"],
    finds_late_isr_response LateIsrResponse 552 &["not in sync after the last fault"],
    finds_unstored_epoch_counted_as_loss UnstoredEpochIsUnclean 1740 LACKS_COMMITTED,
    finds_sent_records_counted_as_confirmed SentCountsAsConfirmed 5 LACKS_COMMITTED,
    finds_stale_log_that_wins StaleLogWins 279 LACKS_COMMITTED,
    finds_gap_in_stream GapInStream 7 LACKS_COMMITTED,
}
