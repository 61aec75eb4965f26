//! Whole nodes in simulated time, under seeded faults. A seed repeats its run exactly.
//!
//! [`generator`] turns a seed into a [`plan`]. [`run`] takes its steps on a [`cluster`] of real nodes
//! while [`clients`] work, [`inspection`] reads every replica, and the [`judge`] compares the
//! [`history`] with docs/guarantees.md. Every fourth seed has a [`pair`] of clusters with a link, which the judge
//! compares with docs/links.md. Another fourth has a [`bucket`], with the promises of docs/backup.md. In every
//! eighth seed, mostly the [`network`] fails. The first plan that fails is made smaller ([`shrinking`]).
//!
//! | Variable | Effect |
//! |---|---|
//! | `FAULTS=0..2000`, `FAULTS=7` | these seeds |
//! | `FAULTS_LOG=info,klamm_replica=debug` | prints the log of each run, with these levels, and shrinks no plan |
//! | `FAULTS_TWICE=1` | runs each seed again with a log, and compares the traces |
//! | `FAULTS_LINKS=1` | only the seeds with a link among them |
//! | `FAULTS_BUCKETS=1` | only those with a bucket |
//! | `FAULTS_JOBS=1` | only those whose share group has order by key and delivery times |
//! | `FAULTS_TRASH=1` | only those with [`mistakes`] |
//! | `FAULTS_DAYS=1` | only those in which the clocks skip days |
//! | `FAULTS_AUDIT=1` | the seeds without a link get an [`audit`] log, and only kills and power failures |
//! | `FAULTS_ONLY=Wipe,PowerAll` | only these [faults](generator::Fault) |
//! | `FAULTS_PLAN='{…}'` | this plan, as a failure prints it; with `FAULTS` once for each seed |
//! | `FAULTS_BUG=DamageStays` | with this deliberate bug |
//! | `FAULTS_SET='key=value …'` | more configs for all nodes |

mod audit;
mod backup;
mod bucket;
mod clients;
mod cluster;
mod commands;
mod deletion;
mod expected;
mod generator;
mod history;
mod inspection;
mod judge;
mod known;
mod machine;
mod mistakes;
mod names;
mod network;
mod operations;
mod pair;
mod plan;
mod process;
mod restore_points;
mod run;
mod shrinking;
mod site;
mod timeouts;
mod trial;
mod wire;

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::expected::Expected;
use self::generator::Fault;
use self::plan::{Hang, Plan, Step};
use self::trial::{Trial, in_parallel, variants};
use klamm_base::deliberate_bug::Bug;
use klamm_simulator::child::seeds_in;

/// A short seed of each kind: plain, with a bucket, about the network, with a link, and with mistakes.
const DEFAULT_SEEDS: [u64; 5] = [4, 1, 58, 23, 8];
/// Any change of the code changes the timing of a seed. If it no longer shows its bug, this many follow it.
const SPARE_SEEDS: u64 = 60;

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| value != "0")
}

#[test]
fn seeds() {
    let written: Option<Plan> = std::env::var("FAULTS_PLAN")
        .ok()
        .map(|json| serde_json::from_str(&json).expect("FAULTS_PLAN is a plan"));
    let own = written.as_ref().map(|plan| plan.seed..plan.seed + 1);
    let range = seeds_in("FAULTS").or(own);
    let allowed = variants("FAULTS_ONLY").unwrap_or(Fault::ALL.to_vec());
    let bug = variants("FAULTS_BUG").map(|bugs| bugs[0]);
    let only_links = is_set("FAULTS_LINKS");
    let only_buckets = is_set("FAULTS_BUCKETS");
    let only_jobs = is_set("FAULTS_JOBS");
    let only_days = is_set("FAULTS_DAYS");
    let only_mistakes = is_set("FAULTS_TRASH");
    let skips_days = |plan: Plan| plan.steps.iter().any(|it| matches!(it, Step::SkipDays(_)));
    let with_audit = is_set("FAULTS_AUDIT");
    let is_wanted = |seed: &u64| {
        (!with_audit || !generator::link::is_linked(*seed))
            && (!only_links || generator::link::is_linked(*seed))
            && (!only_buckets || generator::has_bucket(*seed))
            && (!only_jobs || generator::plan(*seed, &allowed).has(plan::Workload::Jobs))
            && (!only_mistakes || generator::plan(*seed, &allowed).has_mistakes())
            && (!only_days || skips_days(generator::plan(*seed, &allowed)))
    };
    assert_plans_pass(bug, |n| {
        let seed = match range.clone() {
            Some(range) => range.filter(is_wanted).nth(n)?,
            None => DEFAULT_SEEDS.into_iter().filter(is_wanted).nth(n)?,
        };
        Some(match written.clone() {
            Some(plan) => Plan { seed, ..plan },
            None if with_audit => audit::plan(seed)?,
            None => generator::plan(seed, &allowed),
        })
    });
}

#[test]
#[ignore = "takes minutes, so only .ci/run runs it"]
fn every_kind_of_fault() {
    let seeds = [
        generator::covering_seeds(),
        generator::link::covering_seeds(),
    ]
    .concat();
    println!("seeds with every kind of fault: {seeds:?}");
    assert_plans_pass(None, |n| Some(generator::plan(*seeds.get(n)?, Fault::ALL)));
}

#[test]
#[ignore = "takes a minute, so only .ci/run runs it"]
fn every_applied_change_is_in_the_audit_log() {
    assert_plans_pass(None, |n| (0..5).filter_map(audit::plan).nth(n));
}

/// Runs the plans that `nth` returns for 0, 1, 2, …, until it returns `None`.
fn assert_plans_pass(bug: Option<Bug>, nth: impl Fn(usize) -> Option<Plan> + Sync) {
    let begun = Instant::now();
    let times = Mutex::new(Vec::new());
    let failed = Mutex::new(Vec::new());
    in_parallel(|n| {
        let Some(plan) = nth(n) else { return false };
        let trial = run_and_report(plan, bug);
        times.lock().push(trial.summary.simulated);
        if !trial.violations.is_empty() {
            failed.lock().push(trial);
        }
        true
    });
    let times = times.into_inner();
    assert!(!times.is_empty(), "the variables leave no seed to run");
    let simulated: Duration = times.iter().sum();
    println!(
        "{} runs have simulated {simulated:.0?} in {:.0?}",
        times.len(),
        begun.elapsed()
    );
    let mut failed = failed.into_inner();
    failed.sort_by_key(|trial| trial.plan.seed);
    let seeds: Vec<u64> = failed.iter().map(|trial| trial.plan.seed).collect();
    if let Some(first) = failed
        .into_iter()
        .next()
        .filter(|_| !is_set("FAULTS_LOG") && !is_set("FAULTS_TWICE"))
    {
        println!(
            "the smallest plan that fails like the first: {}",
            shrinking::shrink(first).report()
        );
    }
    assert!(
        seeds.is_empty(),
        "these seeds have failed: {seeds:?}; FAULTS_LOG=info shows their logs"
    );
}

fn run_and_report(plan: Plan, bug: Option<Bug>) -> Trial {
    let mut trial = Trial::run(plan, bug);
    let shows_log = is_set("FAULTS_LOG");
    if shows_log || is_set("FAULTS_TWICE") {
        let again = trial.repeat_with_log();
        if again.summary != trial.summary {
            trial.violations.push(format!(
                "a second run has the trace {:x}",
                again.summary.trace
            ));
        }
        if shows_log {
            println!("{}", again.log);
        }
    }
    if shows_log || !trial.violations.is_empty() {
        println!("{}", trial.report());
    }
    trial
}

#[test]
fn seed_repeats_its_run_with_or_without_a_log() {
    let run = |seed| {
        Trial::run(
            Plan {
                seed,
                ..known::short_outage()
            },
            None,
        )
    };
    let first = run(1);
    let again = first.repeat_with_log();
    assert_eq!(first.violations, [""; 0]);
    assert!(again.log.contains("node 3.1") && !first.log.contains("node 3.1"));
    assert_eq!(first.summary, again.summary);
    assert_ne!(first.summary.trace, run(2).summary.trace);
}

#[test]
#[ignore = "takes minutes, so only .ci/run runs it"]
fn deliberate_bugs_are_found() {
    let chosen: Option<Vec<Bug>> = variants("FAULTS_BUG");
    let mut plans = known::plans();
    plans.retain(|(bug, ..)| chosen.as_ref().is_none_or(|bugs| bugs.contains(bug)));
    let problems = Mutex::new(Vec::new());
    in_parallel(|n| {
        let Some((bug, expected, plan)) = plans.get(n) else {
            return false;
        };
        if let Err(problem) = find(*bug, *expected, plan) {
            problems.lock().push(format!("{bug:?}: {problem}"));
        }
        true
    });
    assert_eq!(problems.into_inner(), [""; 0]);
}

/// Succeeds if a seed has the expected violation with the bug, and none without it.
fn find(bug: Bug, expected: Expected, plan: &Plan) -> Result<(), String> {
    let fixed = known::seed_of(bug);
    for seed in fixed..=fixed + SPARE_SEEDS {
        let trial = Trial::run(
            Plan {
                seed,
                ..plan.clone()
            },
            Some(bug),
        );
        let Some(violation) = trial.violations.iter().find(|it| expected.matches(it)) else {
            println!(
                "{bug:?} is not found, so `known::seed_of` needs an update: {}",
                trial.report()
            );
            continue;
        };
        println!("{bug:?}, seed {seed}: {violation}");
        let control = Trial::run(trial.plan, None);
        if !control.violations.is_empty() {
            return Err(format!("its plan fails without it: {}", control.report()));
        }
        return Ok(());
    }
    Err(format!("no seed has {expected:?}"))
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
fn maintenance_loses_no_record_of_a_producer_with_acks_1() {
    assert_all_pass(&[known::maintenance()]);
}

#[test]
fn move_ends_only_when_the_new_leader_has_flushed_all_acknowledged_records() {
    assert_all_pass(&[(); 6].map(|()| known::move_to_slow_disk()));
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

#[test]
fn nodes_blame_the_network_for_lost_packets_but_not_for_a_hanging_disk() {
    let blames_network = |failure| {
        let trial = Trial::run_with(known::compaction_during(failure), None, "warn");
        assert_eq!(trial.violations, [""; 0]);
        trial.log.contains("does not answer large messages")
    };
    assert!(blames_network(Step::LoseLargePackets(0)));
    assert!(!blames_network(Step::Hang(0, Hang::Changes)));
}
