//! Every job that is not accepted is counted, and an operator can list and skip single jobs.

use serde_json::{Value, json};

use super::jobs::Job::*;
use super::jobs::{BY_KEY, DELAYS, HOUR, now, queue, send, wait_for_metric, wait_for_row};
use super::share::{DEAD_LETTERS, assert_prints, dead_letters, klamm, member};
use crate::cli::terminal::Terminal;
use crate::support::Client;
use crate::support::process::BrokerProcess;
use crate::support::share::{ACCEPT, REJECT, RELEASE};
use crate::support::waiting::{eventually, wait_until};

const LONG_BACKOFF: &str = "share.retry.backoff.ms=900000";

#[track_caller]
fn wait_for_output(broker: &BrokerProcess, line: &str, words: &str) {
    let at = Terminal::of(broker.bootstrap());
    eventually(words, || at.run(line).stdout.contains(words).then_some(()));
}

/// `OFFSET STATE BLOCKED` for each listed job.
fn pending(broker: &BrokerProcess) -> Vec<String> {
    let all: Value = Terminal::of(broker.bootstrap()).json("share pending workers");
    let lists = ["unfinished", "scheduled"].map(|name| all[name].as_array().unwrap().clone());
    let line = |job: Value| {
        let state = job["state"].as_str().unwrap();
        format!("{} {state} {}", job["offset"], job["blocked_jobs"])
    };
    lists.into_iter().flatten().map(line).collect()
}

#[test]
fn jobs_that_are_given_up_are_counted_and_reported_also_after_a_kill() {
    let mut broker = queue(&[], &["share.delivery.count.limit=2"]);
    send(&broker, &[Plain; 5]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(3).len(), 3);
    let answers = [(0, ACCEPT), (1, REJECT), (2, RELEASE)];
    worker.acknowledge(&answers).unwrap();
    assert_eq!(worker.take(1), [(2, 2)]);
    worker.acknowledge(&[(2, RELEASE)]).unwrap();
    let failed = "1 job was archived, because it failed share.delivery.count.limit times";
    wait_for_output(&broker, "cluster events --group workers", failed);
    broker.wait_until_it_says(failed);

    broker.kill();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    client.delete_records("jobs", 4).unwrap();
    // No worker runs.
    let counts = json!({"delivery_limit": 1, "rejected": 1, "deleted": 1});
    wait_for_row(&broker, json!({"lag": 1, "unaccepted": counts}));
    wait_for_metric(
        r#"klamm_sharegroup_unaccepted_records_total{group="workers",topic="jobs",reason="rejected"} 1"#,
    );
    wait_for_output(&broker, "doctor", "2 dead letters");
    wait_for_output(&broker, "doctor --all", failed);
    wait_for_output(&broker, "doctor --all", "a worker rejected it");
    wait_for_output(&broker, "doctor --all", "deleted 1 record of jobs");
    assert_prints(
        &broker,
        "group describe workers",
        "archived 1 deleted, 1 delivery_limit",
    );
}

#[test]
fn jobs_that_a_new_group_skips_are_a_finding_until_it_is_reset() {
    let mut broker = queue(&[], &[]);
    let latest = "share.auto.offset.reset=latest";
    klamm(
        &broker,
        &format!("config alter --group workers --add-config {latest}"),
    );
    send(&broker, &[Plain; 5]);
    let mut worker = member(&broker);
    assert_eq!(eventually("an answer", || worker.fetch(9, 1000).ok()), []);
    wait_for_row(&broker, json!({"current_offset": 5, "lag": 0}));
    broker.kill();
    broker.start_again();
    wait_for_output(&broker, "doctor --all", "skipped 5 earlier records");
    assert!(!klamm(&broker, "group describe workers").contains("archived"));
    let reset = "group reset-offsets workers --topic jobs --to-earliest --execute";
    wait_for_output(&broker, "doctor --all", reset);
    klamm(&broker, reset);
    assert!(!klamm(&broker, "doctor --all").contains("earlier records"));
}

#[test]
fn skip_frees_the_key_of_a_failed_job_while_the_workers_run() {
    let broker = queue(&[], &[&DEAD_LETTERS[..], &[BY_KEY, LONG_BACKOFF]].concat());
    send(&broker, &["a", "b", "a", "b", "b", "b"].map(Key));
    let mut worker = member(&broker);
    assert_eq!(worker.take(9), [(0, 1), (1, 1)]);
    worker.acknowledge(&[(1, RELEASE)]).unwrap();
    assert_eq!(pending(&broker), ["1 backoff 3", "0 locked 1"]);

    assert_prints(&broker, "share skip workers jobs:0 3", "with a dead letter");
    assert_prints(&broker, "share skip workers jobs:0 1", "blocked 2 jobs");
    assert_eq!(worker.take(9), [(4, 1)]);
    assert_prints(
        &broker,
        "share skip workers jobs:0 0",
        "may still finish it",
    );
    // The worker does not know, and its other acknowledgements must count.
    worker.acknowledge(&[(0, RELEASE), (4, ACCEPT)]).unwrap();
    let mut rest = [(); 2].map(|()| worker.take(1)[0]);
    rest.sort_unstable();
    assert_eq!(rest, [(2, 1), (5, 1)]);

    let mut letters = dead_letters(&mut Client::connect(broker.address()), 3);
    letters.sort();
    assert_eq!(
        letters[0],
        " jobs 0 0 workers 1 Offset skipped by an operator."
    );
    wait_for_row(&broker, json!({"lag": 2, "unaccepted": {"skipped": 3}}));
    wait_for_output(
        &broker,
        "cluster events --group workers",
        "offset 3 was skipped",
    );

    let at = Terminal::of(broker.bootstrap());
    at.fails(1, "share skip workers jobs:0 4", &["has already ended"]);
    at.fails(1, "share skip workers jobs:0 6", &["only below offset 6"]);
    at.fails(1, "share skip nobody jobs:0 2", &["nobody"]);
}

#[test]
fn new_job_is_skipped_only_within_the_locks_of_its_group() {
    let broker = queue(&[], &["share.partition.max.record.locks=100"]);
    let at = Terminal::of(broker.bootstrap());
    send(&broker, &[Plain; 200]);
    at.fails(1, "share skip workers jobs:0 1", &["has not begun"]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(1), [(0, 1)]);
    at.fails(1, "share skip workers jobs:0 150", &["has not reached"]);
    at.ok("share skip workers jobs:0 2");
    assert_eq!(worker.take(1), [(1, 1)]);
    assert_eq!(worker.take(1), [(3, 1)]);
}

#[test]
fn cancelled_job_stays_cancelled_after_a_kill_and_repeats_no_other() {
    let mut broker = queue(DELAYS, &[]);
    send(&broker, &[At(now() + HOUR), At(now() + HOUR - 1000), Plain]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(9), [(2, 1)]);
    worker.acknowledge(&[(2, ACCEPT)]).unwrap();
    assert_eq!(pending(&broker), ["1 scheduled 0", "0 scheduled 0"]);
    assert_prints(&broker, "share skip workers jobs:0 1", "Canceled");
    broker.kill();
    broker.start_again();
    // The cancelled job is listed until its dead letter is written.
    wait_until("one job is left", || pending(&broker) == ["0 scheduled 0"]);
    wait_for_row(&broker, json!({"lag": 0, "scheduled": 1}));
    klamm(&broker, "share skip workers jobs:0 0");
    let counts = json!({"skipped": 2});
    wait_for_row(&broker, json!({"current_offset": 3, "unaccepted": counts}));
    assert_eq!(member(&broker).fetch(9, 100), Ok(vec![]));
}

#[test]
fn redrive_can_send_a_skipped_job_back_but_not_a_cancelled_one() {
    let broker = queue(DELAYS, &DEAD_LETTERS);
    send(&broker, &[At(now() + HOUR), Plain]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(9), [(1, 1)]);
    let mut client = Client::connect(broker.address());
    klamm(&broker, "share skip workers jobs:0 0");
    dead_letters(&mut client, 1);
    assert_prints(&broker, "doctor --group workers", "No problems");
    klamm(&broker, "share skip workers jobs:0 1");
    dead_letters(&mut client, 2);
    assert_prints(&broker, "doctor --group workers", "No problems");
    let redrive = "share redrive workers --execute --skipped-jobs";
    assert_prints(&broker, redrive, "Sent 1 record");
}

#[test]
fn blocking_job_is_skipped_although_compaction_has_removed_its_record() {
    let compacted = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "100"),
    ];
    let broker = queue(&compacted, &[BY_KEY, LONG_BACKOFF]);
    let mut worker = member(&broker);
    send(&broker, &[Key("a")]);
    assert_eq!(worker.take(1), [(0, 1)]);
    worker.acknowledge(&[(0, RELEASE)]).unwrap();
    send(&broker, &[Key("a")]);
    let read = "consume jobs --from-beginning --exit-at-end --format %o";
    eventually("compaction", || (klamm(&broker, read) == "1").then_some(()));
    klamm(&broker, "share skip workers jobs:0 0");
    assert_eq!(worker.take(1), [(1, 1)]);
}

#[test]
fn commands_say_how_many_jobs_they_repeat_drop_or_bring_forward() {
    let broker = queue(DELAYS, &[]);
    send(&broker, &[At(now() + HOUR)]);
    send(&broker, &[Plain; 50]);
    let mut worker = member(&broker);
    let accepted = worker
        .take(99)
        .into_iter()
        .map(|(offset, _)| (offset, ACCEPT));
    worker.acknowledge(&Vec::from_iter(accepted)).unwrap();
    wait_for_row(&broker, json!({"lag": 0, "scheduled": 1}));
    let at = Terminal::of(broker.bootstrap());
    let shift = "group reset-offsets workers --topic jobs --shift-by 1";
    assert_eq!(at.json(shift)[0]["repeated_jobs"], 50);
    for (line, warning) in [
        (
            shift,
            "run 50 finished jobs again, and drop 1 scheduled job",
        ),
        (
            "topic alter jobs -c retention.ms=3h",
            "up to 1 scheduled job can be deleted",
        ),
        (
            "topic alter jobs -c delivery.delay.max.ms=0",
            "runs 1 scheduled job at once",
        ),
        ("group delete workers", "drop 1 scheduled job"),
    ] {
        at.fails(0, line, &[warning]);
    }
}

#[test]
fn commands_warn_of_scheduled_jobs_that_no_group_has_reached() {
    let broker = queue(DELAYS, &[]);
    send(&broker, &[At(now() + HOUR); 5]);
    let at = Terminal::of(broker.bootstrap());
    for (line, jobs) in [
        ("topic alter jobs -c retention.ms=3h", 5),
        ("topic delete-records jobs --offset 2", 2),
        ("topic alter jobs -c delivery.delay.max.ms=0", 3),
    ] {
        let warning = format!("any scheduled jobs among {jobs} unfinished jobs");
        at.fails(0, line, &[&warning]);
    }
}

#[test]
fn deletion_of_a_topic_names_its_unfinished_jobs() {
    let broker = queue(&[], &[]);
    send(&broker, &[Plain]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(1), [(0, 1)]);
    worker.acknowledge(&[(0, ACCEPT)]).unwrap();
    send(&broker, &[Plain; 7]);
    let warning = "share groups lose up to 7 unfinished jobs";
    Terminal::of(broker.bootstrap()).fails(0, "topic delete jobs", &[warning]);
}

#[test]
fn delivery_time_that_a_topic_ignores_is_a_finding() {
    let broker = queue(&[], &[]);
    let at = Terminal::of(broker.bootstrap());
    send(&broker, &[Plain, At(0), At(now())]);
    assert_eq!(at.ok("doctor --topic jobs"), "No problems were found.\n");
    send(&broker, &[Plain, At(now() + HOUR), At(now() + HOUR)]);
    let findings = &at.json("doctor --topic jobs")["findings"];
    assert_eq!(findings[0]["kind"], "delivery_time_ignored");
    assert_eq!(findings[0]["count"], 2);
    assert_prints(
        &broker,
        "doctor",
        "topic alter jobs --config delivery.delay.max.ms=",
    );
}
