//! The log of one node on a simulated disk.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use serde_json::Value;
use uuid::Uuid;

use super::*;
use crate::config::BrokerConfig;
use crate::disk::Disk;
use crate::disk::simulated::{Crash, Operation, SimulatedDisk};
use crate::metrics::Metrics;
use crate::time::{Clock, ManualClock};

struct Node {
    log: Arc<AuditLog>,
    clock: Arc<ManualClock>,
    metrics: Arc<Metrics>,
}

fn start(disk: Arc<dyn Disk>, incarnation: u128) -> Node {
    let mut config = BrokerConfig::default().audit;
    (config.is_enabled, config.buffer_bytes) = (true, 256 << 10);
    let ((clock, manual), metrics) = (Clock::manual(1000), Metrics::new([]));
    let log = AuditLog::new(
        &config,
        (1, Uuid::from_u128(incarnation)),
        (disk, Path::new("/data")),
        clock,
        metrics.clone(),
    );
    Node {
        log: log.unwrap(),
        clock: manual,
        metrics,
    }
}

fn record(class: Class, name: &str) -> Record {
    let client = Client::new("User:ann", "10.0.0.1", "app");
    Record::new(class, "READ", Outcome::Done, client).on(vec![Resource::new("topic", name)])
}

impl Node {
    /// Takes all records out of the buffer.
    fn copy(&self) -> Vec<Value> {
        let mut all = Vec::new();
        while let Some(chunk) = self.log.uncopied().unwrap() {
            all.extend(
                chunk
                    .records
                    .iter()
                    .map(|(_, json)| serde_json::from_slice::<Value>(json).unwrap()),
            );
            self.log.copied(&chunk).unwrap();
        }
        all
    }

    fn after_a_minute(&self) -> Vec<Value> {
        self.clock.advance(Duration::from_secs(60));
        self.log.queue_sums();
        self.log.write().unwrap();
        self.copy()
    }
}

fn name_in(record: &Value) -> &str {
    record["resources"][0]["name"].as_str().unwrap_or("")
}

fn new_disk() -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    disk.create_durable_dir(Path::new("/data")).unwrap();
    disk
}

#[test]
fn equal_records_are_one_at_once_and_a_sum_each_minute() {
    let node = start(Arc::new(new_disk()), 1);
    let tally = node.log.count(record(Class::Access, "t"));
    node.log.write().unwrap();
    assert_eq!(Vec::from_iter(node.copy().iter().map(name_in)), ["", "t"]);
    assert!(tally.add());
    node.log.count(record(Class::Access, "t"));
    let [sum] = &node.after_a_minute()[..] else {
        panic!()
    };
    assert_eq!(
        (&sum["count"], &sum["start_time"]),
        (&2.into(), &1000.into())
    );
    assert_eq!(node.after_a_minute().len(), 0);
    assert!(
        !tally.add(),
        "after an idle minute, the next record is a first one"
    );
}

#[test]
fn flood_of_denials_is_counted_and_displaces_no_change() {
    let node = start(Arc::new(new_disk()), 1);
    for number in 0..100_000 {
        node.log
            .count(record(Class::Denial, &format!("secret-{number}")));
        if number % 1000 == 0 {
            node.log.record_result(record(Class::Change, "kept"));
            node.log.write().unwrap();
        }
    }
    let mut records = node.copy();
    records.extend(node.after_a_minute());
    assert_eq!(
        records.iter().filter(|it| name_in(it) == "kept").count(),
        100
    );
    let others = records.iter().filter(|it| {
        it["metadata"]["event_code"] == "denial" || it["api"]["operation"] == operations::DROP
    });
    assert_eq!(
        others
            .map(|it| it["count"].as_u64().unwrap_or(1))
            .sum::<u64>(),
        100_000
    );
    assert!(node.metrics.audit.dropped.load(Relaxed) > 0);
}

#[test]
fn flood_of_one_principal_displaces_no_record_of_another_principal_or_class() {
    let node = start(Arc::new(new_disk()), 1);
    let of = |user: &str, class, name: &str| Record {
        client: Client::new(user, "10.0.0.2", "app"),
        ..record(class, name)
    };
    let mut tally = None;
    for number in 0..30_000 {
        tally = Some(
            node.log
                .count(of("User:tool", Class::Denial, &number.to_string())),
        );
        let failed = of("User:ann", Class::Login, &number.to_string());
        node.log.count(Record {
            outcome: Outcome::Failed,
            ..failed
        });
        if number % 10_000 == 9_000 {
            node.log.write().unwrap();
        }
    }
    let others = [
        ("User:ann", Class::Denial),
        ("User:ann", Class::Access),
        ("User:tool", Class::Access),
    ];
    for (user, class) in others {
        node.log.count(of(user, class, "salaries"));
    }
    node.log.count(of("User:ann", Class::Login, "salaries"));
    node.log.write().unwrap();
    let records = node.copy();
    assert_eq!(
        records
            .iter()
            .filter(|it| name_in(it) == "salaries")
            .count(),
        3
    );
    let is_login = |it: &&Value| it["auth_protocol"] == "READ" && it["status"] == "Success";
    assert_eq!(records.iter().filter(is_login).count(), 1);
    let counted = records
        .iter()
        .find(|it| it["api"]["operation"] == operations::VARIOUS);
    assert_eq!(counted.unwrap()["actor"]["user"]["name"], "User:tool");
    node.after_a_minute();
    assert!(
        !tally.unwrap().add(),
        "the next record can have its details again"
    );
}

#[test]
fn failed_logins_without_a_user_do_not_hide_those_of_a_user() {
    let mut counting = super::counting::Counting::new(1 << 20);
    let mut fail = |user: &str, client_id: &str| {
        let client = Client::new(user, "10.0.0.1", client_id);
        let record = Record::new(Class::Login, "PLAIN", Outcome::Failed, client);
        let (_, entry) = counting.add(record, crate::time::Mono::ZERO, 0);
        entry.map(|it| it.record.operation)
    };
    let flood = Vec::from_iter((0..10_000).map(|number| fail("", &number.to_string())));
    assert_eq!(flood.last(), Some(&None));
    assert_eq!(fail("User:admin", "guesser"), Some("PLAIN"));
}

#[test]
fn written_records_survive_a_power_failure_at_any_point() {
    for (stop, seed) in (0..40).flat_map(|stop| (0..4).map(move |seed| (stop, seed))) {
        let disk = new_disk();
        disk.stop_after(stop);
        let (node, mut written, mut copied) =
            (start(Arc::new(disk.clone()), 1), Vec::new(), Vec::new());
        // Each round fills a quarter of the ring.
        for round in 0..8 {
            let names = Vec::from_iter(
                (0..60).map(|number| format!("{round}-{number}-{}", "x".repeat(200))),
            );
            names
                .iter()
                .for_each(|name| node.log.record_result(record(Class::Change, name)));
            if node.log.write().is_err() {
                break;
            }
            written.extend(names);
            if round % 2 == 1
                && let Ok(Some(chunk)) = node.log.uncopied()
            {
                copied.extend(
                    chunk
                        .records
                        .iter()
                        .map(|(_, json)| serde_json::from_slice::<Value>(json).unwrap()),
                );
                let _ = node.log.copied(&chunk);
            }
        }
        drop(node);
        disk.crash(Crash::Power { seed });
        disk.do_not_stop();
        let node = start(Arc::new(disk), 2);
        node.log.write().unwrap();
        copied.extend(node.copy());
        let names = BTreeSet::from_iter(copied.iter().map(name_in));
        assert!(
            written.iter().all(|it| names.contains(&**it)),
            "{stop} {seed}"
        );
        let last_stop = &copied.last().unwrap()["unmapped"]["last_stop"];
        assert!(
            written.is_empty()
                || last_stop["is_clean"] == false
                    && last_stop["sequence"].as_u64() > Some(written.len() as u64)
        );
    }
}

#[tokio::test]
async fn changes_do_not_wait_for_a_failed_disk_and_are_written_later() {
    let disk = new_disk();
    let node = start(Arc::new(disk.clone()), 1);
    node.log.write().unwrap();
    disk.fail_when(|operation, _| {
        (operation == Operation::Sync).then_some(std::io::ErrorKind::Other)
    });
    let (first, _) = tokio::join!(node.log.record_request(record(Class::Change, "a")), async {
        node.log.write().unwrap_err()
    });
    assert_eq!(first, Err(Unrecorded::Failed));
    assert_eq!(
        node.log.record_request(record(Class::Change, "b")).await,
        Err(Unrecorded::Failed)
    );
    disk.fail_no_more();
    // The space is reserved.
    disk.set_capacity(Some(disk.used()));
    node.log.write().unwrap();
    assert!(!node.log.has_failed());
    assert_eq!(
        Vec::from_iter(node.copy().iter().map(name_in)),
        ["", "a", "b"]
    );
}

#[test]
fn next_start_knows_a_clean_stop_and_texts_are_cut() {
    let disk = new_disk();
    let first = start(Arc::new(disk.clone()), 1);
    first.log.count(record(Class::Login, ""));
    first.log.count(record(Class::Login, ""));
    first
        .log
        .record_result(record(Class::Change, &"ü".repeat(1000)));
    first.log.close().unwrap();
    let second = start(Arc::new(disk), 2);
    second.log.write().unwrap();
    let [_start, _login, change, sum, _stop, start] = &second.copy()[..] else {
        panic!()
    };
    assert_eq!((name_in(change).len(), &sum["count"]), (256, &1.into()));
    let last_stop: LastStop =
        serde_json::from_value(start["unmapped"]["last_stop"].clone()).unwrap();
    assert_eq!(
        last_stop,
        LastStop {
            incarnation: Uuid::from_u128(1),
            sequence: 5,
            is_clean: true
        }
    );
}
