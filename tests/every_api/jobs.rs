//! Work queues with order by key and delivery times.

use bytes::Bytes;
use klamm_base::ErrorCode;
use klamm_base::time::Clock;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::owned::decode;
use serde_json::{Value, json};

use super::share::{DEAD_LETTERS, assert_prints, dead_letters, klamm, member};
use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::Client;
use crate::support::process::{BrokerProcess, own_port};
use crate::support::share::{ACCEPT, REJECT, RELEASE, create_group};
use crate::support::waiting::eventually;
use crate::transactions::by_hand::{Speaks, Txn, patiently};

pub(super) const BY_KEY: &str = "share.delivery.order=key";
pub(super) const DELAYS: &[(&str, &str)] = &[("delivery.delay.max.ms", "7200000")];
pub(super) const HOUR: i64 = 3_600_000;

thread_local! {
    static METRICS_PORT: u16 = own_port();
}

#[derive(Clone, Copy)]
pub(super) enum Job {
    Plain,
    Key(&'static str),
    At(i64),
}
use Job::*;

pub(super) fn now() -> i64 {
    Clock::system().wall_ms()
}

fn batch(codec: Codec, jobs: &[Job], value_bytes: usize) -> Bytes {
    builder(codec, jobs, value_bytes).build()
}

fn builder(codec: Codec, jobs: &[Job], value_bytes: usize) -> BatchBuilder {
    let mut batch = BatchBuilder::new(codec);
    let mut random = klamm_base::random::Random(1);
    for job in jobs {
        let (key, time) = match job {
            Plain => (None, None),
            Key(key) => (Some(key.as_bytes()), None),
            At(time) => (Some(&b"a"[..]), Some(time.to_string())),
        };
        let value = Vec::from_iter((0..value_bytes).map(|_| random.number() as u8));
        let header = time
            .iter()
            .map(|it| (&b"klamm.deliver.at"[..], Some(it.as_bytes())));
        batch.push(now(), key, Some(&value), header);
    }
    batch
}

pub(super) fn queue(topic: &[(&str, &str)], group: &[&str]) -> BrokerProcess {
    let http = format!("http.listener=127.0.0.1:{}", METRICS_PORT.with(|it| *it));
    let broker = BrokerProcess::start(&[
        &http,
        "log.cleaner.backoff.ms=100",
        "log.retention.check.interval.ms=100",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
        "errors.deadletterqueue.auto.create.topics.enable=true",
    ]);
    Client::connect(broker.address()).create_topic("jobs", topic);
    create_group(broker.address(), "jobs", group);
    broker
}

pub(super) fn send(broker: &BrokerProcess, jobs: &[Job]) {
    Client::connect(broker.address())
        .try_produce("jobs", 0, -1, batch(Codec::Zstd, jobs, 0))
        .unwrap();
}

/// Waits until `group describe` has these values for the partition.
pub(super) fn wait_for_row(broker: &BrokerProcess, expected: Value) {
    eventually(&expected.to_string(), || {
        let described: Value =
            serde_json::from_str(&klamm(broker, "group describe workers --output json")).unwrap();
        let row = &described[0]["offsets"][0];
        expected
            .as_object()
            .unwrap()
            .iter()
            .all(|(name, value)| row[name] == *value)
            .then_some(())
    });
}

pub(super) fn wait_for_metric(line: &str) {
    let http = Http::to(([127, 0, 0, 1], METRICS_PORT.with(|it| *it)).into());
    eventually(line, || {
        http.get("/metrics")
            .body
            .lines()
            .any(|it| it == line)
            .then_some(())
    });
}

#[test]
fn scattered_records_are_delivered_again_without_their_neighbours() {
    for codec in [Codec::None, Codec::Lz4] {
        let broker = queue(&[], &[]);
        let mut client = Client::connect(broker.address());
        for _ in 0..5 {
            client
                .try_produce("jobs", 0, -1, batch(codec, &[Plain; 100], 1000))
                .unwrap();
        }
        let mut worker = member(&broker);
        assert_eq!(worker.take(500).len(), 500);
        let failed = [3, 250, 499];
        let answers = (0..500).map(|it| {
            (
                it,
                if failed.contains(&it) {
                    RELEASE
                } else {
                    ACCEPT
                },
            )
        });
        worker.acknowledge(&Vec::from_iter(answers)).unwrap();
        assert_eq!(worker.take(500), failed.map(|it| (it, 2)));
        assert!(worker.batches.len() < 3500);
        let records =
            decode(&worker.batches, 1 << 20).flat_map(|it| Vec::from_iter(it.unwrap().records()));
        assert_eq!(Vec::from_iter(records.map(|it| it.unwrap().offset)), failed);
    }
}

#[test]
fn one_record_of_a_key_is_in_work_through_retries_and_a_kill() {
    let mut broker = queue(&[], &[BY_KEY]);
    send(
        &broker,
        &[Key("a"), Key("a"), Key(""), Key(""), Plain, Plain, Key("a")],
    );
    let (mut one, mut two) = (member(&broker), member(&broker));
    assert_eq!(one.take(9), [(0, 1), (2, 1), (4, 1), (5, 1)]);
    assert_eq!(two.fetch(9, 0), Ok(vec![]));
    wait_for_row(
        &broker,
        json!({"lag": 7, "waiting_for_key": 3, "blocking_offset": 0}),
    );
    wait_for_metric(r#"klamm_sharegroup_waiting_for_key{group="workers",topic="jobs"} 3"#);
    wait_for_metric(
        r#"klamm_sharegroup_blocking_offset{group="workers",topic="jobs",partition="0"} 0"#,
    );
    one.acknowledge(&[(0, RELEASE), (2, ACCEPT), (4, ACCEPT), (5, ACCEPT)])
        .unwrap();
    assert_eq!(two.take(9), [(0, 2), (3, 1)]);
    two.acknowledge(&[(3, ACCEPT)]).unwrap();
    broker.kill();
    broker.start_again();
    let mut next = member(&broker);
    for (offset, count) in [(0, 2), (1, 1), (6, 1)] {
        assert_eq!(next.take(9), [(offset, count)]);
        next.acknowledge(&[(offset, ACCEPT)]).unwrap();
    }
    wait_for_row(
        &broker,
        json!({"lag": 0, "waiting_for_key": 0, "blocking_offset": null}),
    );
}

#[test]
fn failing_key_holds_back_no_other_until_the_window_is_full() {
    let broker = queue(&[], &[BY_KEY]);
    send(&broker, &vec![Key("a"); 19_999]);
    send(&broker, &[Key("b"), Key("c")]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(1), [(0, 1)]);
    assert_eq!(worker.take(9), [(19_999, 1)]);
    assert_eq!(worker.fetch(9, 0), Ok(vec![]));
    worker.acknowledge(&[(19_999, ACCEPT)]).unwrap();
    assert_eq!(worker.take(9), [(20_000, 1)]);
}

#[test]
fn order_applies_to_a_group_that_is_running() {
    let broker = queue(&[], &[]);
    let mut worker = member(&broker);
    assert_eq!(worker.fetch(9, 0), Ok(vec![]));
    klamm(
        &broker,
        &format!("config alter --group workers --config {BY_KEY}"),
    );
    send(&broker, &[Key("a"), Key("a"), Key("b")]);
    assert_eq!(worker.take(9), [(0, 1), (2, 1)]);
    klamm(
        &broker,
        "config alter --group workers --config share.delivery.order=none",
    );
    assert_eq!(worker.take(9).len(), 3);
}

#[test]
fn records_that_are_given_up_get_dead_letters_and_free_their_key() {
    let broker = queue(DELAYS, &[&DEAD_LETTERS[..], &[BY_KEY]].concat());
    send(&broker, &[Key("a"), Key("a"), At(now() + 500)]);
    let mut worker = member(&broker);
    for offset in 0..3 {
        assert_eq!(worker.take(1), [(offset, 1)]);
        worker.acknowledge(&[(offset, REJECT)]).unwrap();
    }
    assert_eq!(
        dead_letters(&mut Client::connect(broker.address()), 3).len(),
        3
    );
    wait_for_row(&broker, json!({"lag": 0, "current_offset": 3}));
}

#[test]
fn scheduled_records_wait_through_a_kill_and_are_in_nobodys_way() {
    let mut broker = queue(DELAYS, &[BY_KEY]);
    let soon = now() + 1500;
    send(&broker, &vec![At(soon + HOUR); 25_000]);
    send(&broker, &[Key("b"), At(soon), At(soon + HOUR)]);
    assert_eq!(member(&broker).take(1), [(25_000, 1)]);
    broker.kill();
    broker.start_again();
    let mut worker = member(&broker);
    // A record that is due has no order with the others.
    let mut offsets = [(); 2].map(|()| worker.take(1)[0].0);
    offsets.sort_unstable();
    assert_eq!(offsets, [25_000, 25_001]);
    assert!(now() >= soon);
    worker
        .acknowledge(&[(25_000, ACCEPT), (25_001, ACCEPT)])
        .unwrap();
    wait_for_row(
        &broker,
        json!({"current_offset": 0, "lag": 0, "lag_seconds": 0, "scheduled": 25_001}),
    );
    wait_for_metric(r#"klamm_sharegroup_scheduled{group="workers",topic="jobs"} 25001"#);
    wait_for_metric(r#"klamm_sharegroup_lag{group="workers",topic="jobs"} 0"#);
    assert_prints(
        &broker,
        "group describe workers",
        "SCHEDULED WAITING-FOR-KEY BLOCKING-OFFSET",
    );

    klamm(&broker, "topic alter jobs --config delivery.delay.max.ms=0");
    send(&broker, &[At(now() + 1)]);
    assert_eq!(worker.take(9), [(25_003, 1)]);
}

#[test]
fn time_that_has_passed_keeps_the_order_of_its_key() {
    for scheduled in [0, 1] {
        let broker = queue(DELAYS, &[BY_KEY]);
        let mut worker = member(&broker);
        send(&broker, &[[Plain, At(now() + HOUR)][scheduled as usize]]);
        let first = worker.fetch(9, 0).unwrap();
        wait_for_row(&broker, json!({"scheduled": scheduled}));
        if scheduled == 0 && first.is_empty() {
            worker.take(1);
        }
        send(&broker, &[Key("a"), At(0), At(now()), Key("a")]);
        for offset in 1..5 {
            assert_eq!(worker.take(9), [(offset, 1)]);
            assert_eq!(worker.fetch(9, 0), Ok(vec![]));
            worker.acknowledge(&[(offset, ACCEPT)]).unwrap();
        }
    }
}

#[test]
fn due_records_leave_locks_for_new_ones() {
    let broker = queue(DELAYS, &["share.partition.max.record.locks=100"]);
    let mut worker = member(&broker);
    send(&broker, &[At(now() + HOUR)]);
    assert_eq!(worker.fetch(9, 0), Ok(vec![]));
    wait_for_row(&broker, json!({"scheduled": 1}));
    send(&broker, &[At(now() + 1); 200]);
    assert_eq!(worker.take(500).len(), 75);
    send(&broker, &[Plain]);
    assert_eq!(worker.take(500), [(201, 1)]);
}

#[test]
fn aborted_records_hold_no_key_and_are_not_scheduled() {
    let mut broker = queue(DELAYS, &[BY_KEY, "share.isolation.level=read_committed"]);
    let mut client = Client::connect(broker.address());
    let mut txn = Txn::init(&mut client, "writer", Speaks::V2);
    let mut worker = member(&broker);
    send(&broker, &[At(now() + HOUR)]);
    for commits in [false, true] {
        let mut jobs = builder(
            Codec::Lz4,
            &[Key("a"), At(now() + HOUR), At(now() + 1000)],
            0,
        );
        jobs.transactional = true;
        jobs.producer = Producer {
            id: txn.producer_id,
            epoch: txn.epoch,
            base_sequence: 0,
        };
        let jobs = jobs.build();
        patiently(|| txn.produce_as(&mut client, 12, "jobs", 0, jobs.clone())).unwrap();
        assert_eq!(worker.fetch(9, 100), Ok(vec![]));
        txn.end(&mut client, commits);
    }
    assert_eq!(worker.take(1), [(5, 1)]);
    worker.acknowledge(&[(5, ACCEPT)]).unwrap();
    broker.kill();
    broker.start_again();
    let mut worker = member(&broker);
    assert_eq!(worker.take(9), [(7, 1)]);
    worker.acknowledge(&[(7, ACCEPT)]).unwrap();
    wait_for_row(&broker, json!({"lag": 0, "scheduled": 2}));
}

#[test]
fn record_that_becomes_due_without_workers_is_lag() {
    let mut broker = queue(DELAYS, &[]);
    send(&broker, &[At(now() + 1000), Plain]);
    let mut worker = member(&broker);
    while !worker.take(9).contains(&(1, 1)) {}
    worker.acknowledge(&[(1, ACCEPT)]).unwrap();
    broker.kill();
    broker.start_again();
    wait_for_row(&broker, json!({"lag": 1, "scheduled": 0}));
}

#[test]
fn scheduled_records_that_a_lower_default_deletes_are_reported() {
    let broker = queue(DELAYS, &[]);
    send(&broker, &[At(now() + HOUR); 3]);
    assert_eq!(member(&broker).fetch(9, 0), Ok(vec![]));
    wait_for_row(&broker, json!({"scheduled": 3}));
    klamm(
        &broker,
        "config alter --broker-defaults --config log.retention.ms=1 --yes",
    );
    wait_for_row(&broker, json!({"scheduled": 0}));
    wait_for_metric("klamm_sharegroup_lost_scheduled_records_total 3");
}

#[test]
fn deleted_scheduled_records_are_reported_also_after_a_restart() {
    for restarts in [false, true] {
        let mut broker = queue(DELAYS, &[]);
        send(&broker, &[At(now() + HOUR); 3]);
        assert_eq!(member(&broker).fetch(9, 0), Ok(vec![]));
        wait_for_row(&broker, json!({"scheduled": 3}));
        if restarts {
            broker.kill();
            broker.start_again();
        }
        let mut worker = member(&broker);
        Client::connect(broker.address())
            .delete_records("jobs", 2)
            .unwrap();
        assert_eq!(worker.fetch(9, 0), Ok(vec![]));
        wait_for_row(&broker, json!({"scheduled": 1, "current_offset": 2}));
        wait_for_metric("klamm_sharegroup_lost_scheduled_records_total 2");
        let at = Terminal::of(broker.bootstrap());
        eventually("a finding", || {
            at.run("doctor --all")
                .stdout
                .contains("2 records of jobs")
                .then_some(())
        });
    }
}

#[test]
fn scheduled_records_that_are_deleted_while_no_worker_runs_are_reported() {
    let mut broker = queue(DELAYS, &[]);
    send(&broker, &[Plain]);
    let mut first = member(&broker);
    assert_eq!(first.take(1), [(0, 1)]);
    first.acknowledge(&[(0, ACCEPT)]).unwrap();
    broker.kill();
    broker.start_again();
    let mut worker = member(&broker);
    send(&broker, &[At(now() + HOUR); 3]);
    Client::connect(broker.address())
        .delete_records("jobs", 4)
        .unwrap();
    assert_eq!(worker.fetch(9, 0), Ok(vec![]));
    wait_for_metric("klamm_sharegroup_lost_scheduled_records_total 3");
}

#[test]
fn deleted_record_frees_its_key_before_its_retry() {
    let broker = queue(&[], &[BY_KEY, "share.retry.backoff.ms=900000"]);
    send(&broker, &[Key("a"); 3]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(9), [(0, 1)]);
    worker.acknowledge(&[(0, RELEASE)]).unwrap();
    wait_for_row(&broker, json!({"blocking_offset": 0}));
    Client::connect(broker.address())
        .delete_records("jobs", 2)
        .unwrap();
    assert_eq!(worker.take(9), [(2, 1)]);
}

#[test]
fn compacted_records_free_their_key_and_are_counted() {
    let mut broker = queue(&[DELAYS[0], ("max.compaction.lag.ms", "100")], &[BY_KEY]);
    let mut worker = member(&broker);
    send(&broker, &[Key("a")]);
    assert_eq!(worker.take(1), [(0, 1)]);
    send(&broker, &[At(now() + HOUR)]);
    wait_for_row(&broker, json!({"scheduled": 1}));
    send(&broker, &[Key("a"); 3]);
    wait_for_row(&broker, json!({"waiting_for_key": 3, "lag": 4}));
    klamm(
        &broker,
        "config alter --broker-defaults --config log.cleanup.policy=compact --config log.trash.retention.ms=0 --yes",
    );
    eventually("compaction", || {
        (klamm(
            &broker,
            "consume jobs --from-beginning --exit-at-end --format %o",
        ) == "4")
            .then_some(())
    });
    worker.acknowledge(&[(0, RELEASE)]).unwrap();
    assert_eq!(worker.take(9), [(4, 1)]);
    wait_for_row(&broker, json!({"unaccepted": {"compacted": 3}}));
    // A new leader looks for the scheduled one.
    broker.kill();
    broker.start_again();
    assert_eq!(member(&broker).take(9), [(4, 1)]);
    wait_for_row(&broker, json!({"unaccepted": {"compacted": 4}}));
    wait_for_metric("klamm_sharegroup_lost_scheduled_records_total 1");
    let line = "produce jobs -K : --deliver-in 1m";
    Terminal::of(broker.bootstrap()).pipe("a:x\n", line).failed(
        1,
        line,
        &["could delete the record"],
    );
}

#[test]
fn wrong_times_are_rejected_with_their_reason() {
    let broker = queue(DELAYS, &[]);
    let at = Terminal::of(broker.bootstrap());
    let nearly_expired = now() - 7 * 24 * HOUR + 60_000;
    for (options, reason) in [
        ("-H klamm.deliver.at=tomorrow", "not a number"),
        ("-H klamm.deliver.at", "not a number"),
        ("-H klamm.deliver.at=1800000000", "too low for milliseconds"),
        ("--deliver-in 3h", "further ahead than"),
        (
            &format!("--deliver-in 1h --timestamp {nearly_expired}"),
            "retention.ms ends before",
        ),
    ] {
        let line = format!("produce jobs {options}");
        at.pipe("x\n", &line).failed(1, &line, &[reason]);
    }
    assert!(at.run("doctor").stdout.contains("klamm.deliver.at"));
    let mixed = batch(Codec::Gzip, &[Plain, At(-1)], 0);
    assert_eq!(
        Client::connect(broker.address()).try_produce("jobs", 0, -1, mixed),
        Err(ErrorCode::InvalidRecord)
    );
}

#[test]
fn delays_need_a_topic_that_keeps_its_records() {
    let broker = queue(&[], &[]);
    let at = Terminal::of(broker.bootstrap());
    at.fails(
        1,
        "produce jobs --deliver-in 1m",
        &["delivers all records at once"],
    );
    for (config, advice) in [
        ("retention.ms=2d", "a longer retention.ms"),
        ("retention.bytes=1GiB", "retention.bytes=-1"),
        ("cleanup.policy=compact", "cleanup.policy=delete"),
    ] {
        at.fails(
            1,
            &format!("topic create other -c delivery.delay.max.ms=2d -c {config}"),
            &[advice],
        );
    }
    at.ok("topic alter jobs --config delivery.delay.max.ms=2d");
    let sent = now();
    at.ok_with("hello\n", "produce jobs --deliver-in 1s");
    assert_eq!(member(&broker).take(9), [(0, 1)]);
    assert!(now() >= sent + 1000);
}
