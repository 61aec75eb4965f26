//! Whole nodes in one process, on simulated disks, under seeded mishaps.
//!
//! [`generator`] turns a seed into a [`plan`]. [`run`] takes its steps on a [`cluster`] of real nodes
//! while [`clients`] work, [`inspection`] reads every replica, and the [`judge`] compares the
//! [`history`] with docs/guarantees.md. A seed repeats the plan, but not the timing. Every fourth seed
//! has a [`pair`] of clusters with a link, which the judge compares with docs/links.md. Another fourth has a
//! [`bucket`], with the promises of docs/backup.md. In every eighth seed, mostly the [`network`] fails.
//!
//! | Variable | Effect |
//! |---|---|
//! | `MISHAPS=0..2000` | these seeds, instead of as many as begin within 15 s |
//! | `MISHAPS_LINKS=1` | only the seeds with a link among them |
//! | `MISHAPS_BUCKETS=1` | only those with a bucket |
//! | `MISHAPS_ONLY=Wipe,PowerAll` | only these [mishaps](generator::Mishap) |
//! | `MISHAPS_PLAN='{…}'` | this plan, as a failure prints it; with `MISHAPS` once for each seed |
//! | `MISHAPS_BUG=DamageStays` | with this deliberate bug |
//! | `MISHAPS_PARALLEL=4` | this many runs at a time |
//! | `MISHAPS_PATIENCE=10` | seconds that a cluster has to heal |
//! | `MISHAPS_SET='key=value …'` | more settings for all nodes |
//! | `MISHAPS_LOG=debug,openraft=off` | these log levels, and a log file for passed runs, too |

mod backup;
mod bucket;
mod clients;
mod cluster;
mod commands;
mod expected;
mod generator;
mod history;
mod inspection;
mod judge;
mod known;
mod machine;
mod names;
mod network;
mod operations;
mod pair;
mod patience;
mod plan;
mod process;
mod restore_points;
mod run;
mod site;
mod trial;
mod wire;

use std::ops::Range;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::expected::Expected;
use self::generator::Mishap;
use self::plan::Plan;
use self::trial::{Trial, in_parallel, variants};
use klamm_base::deliberate_bug::Bug;

/// Without a range of seeds, no run begins after this time.
const DEFAULT_TIME: Duration = Duration::from_secs(15);
/// Some bugs depend on the timing of a run, so their plans are repeated.
const ATTEMPTS: u64 = 60;
/// After this many runs with only other violations, a bug counts as not found. Each may take a minute.
const OTHER_FAILURES: usize = 10;

fn chosen_seeds() -> Option<Range<u64>> {
    let range = std::env::var("MISHAPS").ok()?;
    let parsed = range
        .split_once("..")
        .and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    Some(parsed.expect("MISHAPS is a range, for example 0..100"))
}

/// Prints the report of a failed run. Returns whether the run has passed.
fn passes(trial: &Trial) -> bool {
    if !trial.violations.is_empty() || std::env::var_os("MISHAPS_LOG").is_some() {
        println!("{}", trial.report());
    }
    trial.violations.is_empty()
}

#[test]
fn seeds() {
    let written: Option<Plan> = std::env::var("MISHAPS_PLAN")
        .ok()
        .map(|json| serde_json::from_str(&json).expect("MISHAPS_PLAN is a plan"));
    let chosen = chosen_seeds().or(written.as_ref().map(|plan| plan.seed..plan.seed + 1));
    let allowed = variants("MISHAPS_ONLY").unwrap_or(Mishap::ALL.to_vec());
    let bug = variants("MISHAPS_BUG").map(|bugs| bugs[0]);
    let only_links = std::env::var_os("MISHAPS_LINKS").is_some();
    let only_buckets = std::env::var_os("MISHAPS_BUCKETS").is_some();
    let is_wanted = |seed: &u64| {
        (!only_links || generator::link::is_linked(*seed))
            && (!only_buckets || generator::has_bucket(*seed))
    };
    let begun = Instant::now();
    assert_plans_pass(bug, |n| {
        let seeds = chosen
            .clone()
            .or((begun.elapsed() < DEFAULT_TIME).then_some(0..u64::MAX));
        let seed = seeds?.filter(is_wanted).nth(n)?;
        Some(match written.clone() {
            Some(plan) => Plan { seed, ..plan },
            None => generator::plan(seed, &allowed),
        })
    });
}

#[test]
#[ignore = "takes a minute, so only .ci/run runs it"]
fn every_kind_of_mishap() {
    let seeds = [
        generator::covering_seeds(),
        generator::link::covering_seeds(),
    ]
    .concat();
    println!("seeds with every kind of mishap: {seeds:?}");
    assert_plans_pass(None, |n| Some(generator::plan(*seeds.get(n)?, Mishap::ALL)));
}

/// Runs the plans that `nth` returns for 0, 1, 2, …, until it returns `None`.
fn assert_plans_pass(bug: Option<Bug>, nth: impl Fn(usize) -> Option<Plan> + Sync) {
    let (begun, results) = (Instant::now(), Mutex::new(Vec::new()));
    in_parallel(|n| {
        let Some(plan) = nth(n) else { return false };
        let seed = plan.seed;
        let has_passed = passes(&Trial::run(plan, bug));
        results.lock().push((seed, has_passed));
        true
    });
    let results = results.into_inner();
    let failed = results.iter().filter(|(_, has_passed)| !has_passed);
    let failed: Vec<u64> = failed.map(|(seed, _)| *seed).collect();
    println!("{} runs in {:.0?}", results.len(), begun.elapsed());
    assert!(failed.is_empty(), "{} failed: {failed:?}", failed.len());
}

#[test]
#[ignore = "takes minutes, so only .ci/run runs it"]
fn deliberate_bugs_are_found() {
    let chosen: Option<Vec<Bug>> = variants("MISHAPS_BUG");
    let mut plans = known::plans();
    plans.retain(|(bug, ..)| chosen.as_ref().is_none_or(|bugs| bugs.contains(bug)));
    // It needs the most attempts, so it must not begin last.
    plans.sort_by_key(|(bug, ..)| *bug != Bug::IncompleteProducerState);
    let problems = Mutex::new(Vec::new());
    in_parallel(|n| {
        let Some((bug, expected, plan)) = plans.get(n) else {
            return false;
        };
        let control = Plan {
            seed: n as u64,
            ..plan.clone()
        };
        if !passes(&Trial::run(control, None)) {
            problems.lock().push(format!("{bug:?}: fails without it"));
        } else if !is_found(*bug, *expected, plan) {
            problems
                .lock()
                .push(format!("{bug:?}: no run has {expected:?}"));
        }
        true
    });
    assert_eq!(problems.into_inner(), [""; 0]);
}

fn is_found(bug: Bug, expected: Expected, plan: &Plan) -> bool {
    let run = |seed| {
        (
            seed,
            Trial::run(
                Plan {
                    seed,
                    ..plan.clone()
                },
                Some(bug),
            ),
        )
    };
    let trials = (0..ATTEMPTS).map(run);
    let failed = trials.filter(|(_, trial)| !trial.violations.is_empty());
    for (seed, trial) in failed.take(OTHER_FAILURES) {
        if let Some(violation) = trial.violations.iter().find(|it| expected.matches(it)) {
            println!("{bug:?}, seed {seed}: {violation}");
            return true;
        }
        println!("{bug:?}, with other violations, {}", trial.report());
    }
    false
}

fn assert_all_pass(plans: &[Plan]) {
    assert_plans_pass(None, |n| {
        Some(Plan {
            seed: n as u64,
            ..plans.get(n)?.clone()
        })
    });
}

#[test]
fn transactions_survive_late_markers_and_dead_connections() {
    assert_all_pass(&[known::late_markers(), known::dead_connections()]);
}

#[test]
fn status_reports_stalled_transactions_and_partitions() {
    assert_all_pass(&known::stalls());
}

#[test]
fn power_failure_during_a_raise_from_one_replica_loses_no_record() {
    assert_all_pass(&known::raises());
}

#[test]
fn clients_are_served_while_a_wall_clock_jumps() {
    assert_all_pass(&known::clock_jumps());
}

#[test]
fn records_can_be_deleted_while_a_follower_has_a_full_disk() {
    assert_all_pass(&known::full_followers());
}

#[test]
fn clients_are_served_while_only_the_syncs_of_records_hang() {
    assert_all_pass(&known::hung_records());
}

#[test]
fn controller_stops_although_the_disk_of_its_last_voter_hangs() {
    assert_all_pass(&known::stops_without_commits());
}

#[test]
fn a_delayed_response_does_not_hide_missed_tombstones_from_a_mirror() {
    assert_all_pass(&known::delayed_fetches());
}
