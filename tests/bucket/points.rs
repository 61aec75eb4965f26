//! Restore points: one moment of the cluster, and a way back from a mistake.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::json;

use super::restore::{
    DEFAULT_INTERVAL, await_snapshot, await_uploads, has_topic, offsets_of, restored, restored_with,
};
use super::*;
use crate::support::cluster::Cluster;
use crate::transactions::by_hand::{Speaks, Txn, patiently};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The time of a new restore point.
pub(super) fn backup_now(at: &Terminal) -> i64 {
    at.json("backup now")["restore_point"].as_i64().unwrap()
}

pub(super) fn committed(at: &Terminal, topic: &str) -> Vec<String> {
    let read = at.ok(&format!(
        "consume {topic} --from-beginning -e --isolation-level read_committed"
    ));
    read.lines()
        .map(|it| it.trim_end_matches('.').to_owned())
        .collect()
}

fn numbers(range: Range<i64>) -> Vec<String> {
    range.map(|it| it.to_string()).collect()
}

/// A segment of debits has about 17 of them, so they are uploaded long before the credits.
fn transfer(txn: &mut Txn, client: &mut Client, number: i64) {
    txn.send(client, "debits", 0, &format!("{number:.<60000}"))
        .unwrap();
    txn.send(client, "credits", 0, &number.to_string()).unwrap();
    txn.commit_offset(client, "bank", "orders", number + 1)
        .unwrap();
    txn.end(client, true);
}

#[test]
fn a_restore_is_one_restore_point_or_all_uploads_and_never_a_mixture() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create orders debits credits");
    write(&mut site.client, "orders", 0..5);
    let mut txn = Txn::init(&mut site.client, "bank", Speaks::V2);
    (0..5).for_each(|number| transfer(&mut txn, &mut site.client, number));
    let point = backup_now(&site.at);
    site.client.produce("debits", &[b"plain"]);
    site.at.ok("topic create later");
    write(&mut site.client, "orders", 5..45);
    (5..40).for_each(|number| transfer(&mut txn, &mut site.client, number));
    await_uploads(&site.at, &directory, |it| {
        [("debits", 60), ("orders", 30)]
            .iter()
            .all(|(topic, end)| offsets_of(it, topic).is_some_and(|it| it.end > *end))
            && has_topic(it, "later")
    });
    let before_the_mistake = Clock::system().wall_ms();
    assert_eq!(site.client.delete_records("orders", 45), Ok(45));
    await_uploads(&site.at, &directory, |it| {
        offsets_of(it, "orders").is_some_and(|it| it.start == 45)
    });
    site.node.kill();

    let (mut new, report) = restored(&site.at, &directory, "");
    assert_eq!(
        [&report["restore_point"], &report["complete_to"]],
        [&json!(point); 2]
    );
    assert_eq!(committed(&new.at, "credits"), numbers(0..5));
    assert_eq!(committed(&new.at, "debits"), numbers(0..5));
    assert_eq!(report["later_topics"], json!(["later"]));
    assert!(report["later_offsets"].as_i64() > Some(50), "{report}");
    assert_eq!(patiently(|| new.client.committed("bank", "orders")), Ok(5));
    assert_eq!(new.offset("orders", LATEST), 5);
    assert!(!new.node.said().contains("unclean"), "{}", new.node.said());

    let (torn, report) = restored(&new.at, &directory, "--latest");
    assert!(report["may_be_torn"] == true && committed(&torn.at, "debits").len() > 15);
    let options = format!("--latest --at {before_the_mistake}");
    let (mut earlier, _) = restored(&torn.at, &directory, &options);
    assert_reads(&mut earlier.client, "orders", 0..31);
}

#[test]
fn an_open_transaction_keeps_no_other_record_from_its_backup() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create t");
    let [mut open, mut done] =
        ["open", "done"].map(|id| Txn::init(&mut site.client, id, Speaks::V2));
    site.client.produce("t", &[b"before"]);
    open.send(&mut site.client, "t", 0, "open").unwrap();
    for round in ["first", "second"] {
        done.send(&mut site.client, "t", 0, round).unwrap();
        done.end(&mut site.client, true);
        site.client.produce("t", &[b"plain"]);
        backup_now(&site.at);
    }
    assert_eq!(site.bucket()["age_seconds"], 0.0);
    open.end(&mut site.client, true);
    site.node.kill();
    let (mut new, _) = restored(&site.at, &directory, "");
    new.client.produce("t", &[b"new"]);
    assert_eq!(
        committed(&new.at, "t"),
        ["before", "first", "plain", "second", "plain", "new"]
    );
}

#[test]
fn an_offline_partition_holds_back_only_its_own_transactions() {
    let directory = Directory::new();
    let settings = [
        &QUICK[..],
        &[
            DEFAULT_INTERVAL,
            LONG_RETENTION,
            "broker.session.timeout.ms=3000",
        ],
    ]
    .concat();
    let mut cluster = Cluster::start(3, &[&settings[..], &[&directory.setting()]].concat());
    let (at, mut client) = (
        Terminal::of(cluster.nodes[0].bootstrap()),
        cluster.connect(0),
    );
    at.ok("topic create t --replica-assignment 1");
    at.ok("topic create lonely --replica-assignment 3");
    let first = cluster.nodes[0].bootstrap();
    let commit = |value: &str, topic: &str| {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &first)
            .set("transactional.id", "id");
        let producer: BaseProducer = config.create().unwrap();
        producer.init_transactions(TIMEOUT).unwrap();
        producer.begin_transaction().unwrap();
        producer
            .send(BaseRecord::<(), str>::to(topic).payload(value))
            .unwrap();
        producer.commit_transaction(TIMEOUT).unwrap();
    };
    commit("0", "t");
    commit("0", "lonely");
    eventually("a complete restore point", || {
        (at.run("backup now").code == Some(0)).then_some(())
    });
    cluster.nodes[2].kill();
    commit("1", "t");
    let partial = eventually("a partial restore point", || {
        Some(at.run("backup now")).filter(|it| it.stdout.contains("partial"))
    });
    partial.failed(1, "backup now", &["lonely-0"]);
    let (new, report) = restored(&at, &directory, "");
    assert_eq!(report["partitions_behind"], json!(["lonely-0"]));
    assert!(report["complete_to"].as_i64() < report["restore_point"].as_i64());
    assert_eq!(
        [committed(&new.at, "t"), committed(&new.at, "lonely")],
        [numbers(0..2), numbers(0..1)]
    );

    cluster.nodes[2].start_again();
    commit("1", "lonely");
    assert_eq!(committed(&at, "lonely"), numbers(0..2));
    cluster.nodes[2].kill();
    client.produce("t", &[b"2"]);
    eventually("the refusal", || {
        let ran = at.run("backup now");
        assert_eq!((ran.code, &*ran.stdout), (Some(1), ""), "{}", ran.stderr);
        ran.stderr.contains("partial transactions").then_some(())
    });
    let (newer, _) = restored(&new.at, &directory, "");
    assert_eq!(committed(&newer.at, "t"), numbers(0..2));
    let (latest, _) = restored(&newer.at, &directory, "--latest");
    assert_eq!(committed(&latest.at, "t"), numbers(0..3));
}

#[test]
fn a_restore_point_undoes_retention_deletions_and_tombstones() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("expired", &[3]);
    site.at.ok("topic create trimmed deleted");
    site.at.ok("topic create table -c cleanup.policy=compact -c delete.retention.ms=0 -c max.compaction.lag.ms=1");
    write(&mut site.client, "trimmed", 0..3);
    write(&mut site.client, "deleted", 0..3);
    site.at
        .ok_with("key:value\n", "produce table --key-separator :");
    assert_eq!(site.client.commit("billing", "deleted", 2), None);
    let point = backup_now(&site.at);

    site.at.ok("topic alter expired --config retention.ms=1");
    assert_eq!(site.client.delete_records("trimmed", 3), Ok(3));
    site.client.delete_topic("deleted");
    site.at.ok_with(
        "key:NULL\n",
        "produce table --key-separator : --null-marker NULL",
    );
    site.await_offset("expired", EARLIEST, 3);
    await_snapshot(&site.at, &directory, |it| {
        offsets_of(it, "expired") == Some(3..3) && !has_topic(it, "deleted")
    });
    backup_now(&site.at);
    let listed = site.at.json("backup list");
    assert_eq!(listed["deleted_topics"][0]["name"], "deleted");
    assert!(
        listed["restore_points"]
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["time"] == point)
    );
    assert_eq!(
        site.at
            .json(&format!("backup list --from-bucket {}", directory.url()))["deleted_topics"],
        listed["deleted_topics"]
    );

    let (mut new, _) = restored(&site.at, &directory, &format!("--at {point}"));
    for topic in ["expired", "trimmed", "deleted"] {
        assert_reads(&mut new.client, topic, 0..3);
    }
    assert_eq!(committed(&new.at, "table"), ["value"]);
    assert_eq!(
        patiently(|| new.client.committed("billing", "deleted")),
        Ok(2)
    );
}

#[test]
fn a_key_that_was_deleted_after_the_restore_point_does_not_return_beside_later_records() {
    let (mut site, directory) =
        Site::with_directory(&[DEFAULT_INTERVAL, "log.cleaner.backoff.ms=50"]);
    site.at.ok("topic create table -c cleanup.policy=compact -c delete.retention.ms=0 -c max.compaction.lag.ms=1");
    let produce = "produce table --key-separator : --null-marker NULL";
    let lines = |value: &str| {
        ["a", "b", "c"]
            .map(|key| format!("{key}:{value}\n"))
            .concat()
    };
    site.at.ok_with(
        &format!("gone:old\n{}", lines(&".".repeat(900_000))),
        produce,
    );
    backup_now(&site.at);
    site.at.ok_with("gone:NULL\nkept:new\n", produce);
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", site.node.address().to_string())
        .set("transactional.id", "late")
        .create()
        .unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer
        .send(BaseRecord::to("table").key("other").payload("undone"))
        .unwrap();
    producer.commit_transaction(TIMEOUT).unwrap();
    eventually("the removal of the tombstone", || {
        (!site
            .at
            .ok("consume table --from-beginning -e -f %k")
            .contains("gone"))
        .then_some(())
    });
    // A log that has shrunk is uploaded again.
    site.at.ok_with(&lines("small"), produce);
    await_snapshot(&site.at, &directory, |report| {
        let mut topics = report["topics"].as_array().unwrap().iter();
        topics.any(|it| it["name"] == "table" && it["offsets_left_out"] != 0)
    });
    site.node.kill();

    let (new, _) = restored(&site.at, &directory, "");
    assert_eq!(committed(&new.at, "table"), ["old", "", "", ""]);
    // This topic keeps no tombstone, so the cleaner could remove it between two fetches of the reader.
    let (latest, _) = restored_with(
        &new.at,
        &directory,
        "--latest",
        &["log.cleaner.enable=false"],
    );
    let lines = latest
        .at
        .ok("consume table --from-beginning -e -f '%k:%v\\n'");
    let last = lines.lines().rfind(|line| line.starts_with("gone:"));
    assert_ne!(last, Some("gone:old"));
}

#[test]
fn input_that_an_application_has_deleted_after_the_restore_point_comes_back() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at
        .ok("topic create repartition --config retention.ms=-1");
    write(&mut site.client, "repartition", 0..10);
    assert_eq!(site.client.commit("app", "repartition", 4), None);
    backup_now(&site.at);
    assert_eq!(site.client.commit("app", "repartition", 10), None);
    assert_eq!(site.client.delete_records("repartition", 10), Ok(10));
    write(&mut site.client, "repartition", 10..50);
    await_uploads(&site.at, &directory, |it| {
        offsets_of(it, "repartition").is_some_and(|it| it.end > 30)
    });
    let (mut new, _) = restored(&site.at, &directory, "");
    assert_eq!(
        patiently(|| new.client.committed("app", "repartition")),
        Ok(4)
    );
    assert_reads(&mut new.client, "repartition", 4..10);
}

#[test]
fn a_clean_stop_takes_a_restore_point_or_says_that_it_cannot() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..1);
    backup_now(&site.at);
    write(&mut site.client, "t", 1..3);
    site.node.stop();
    let (mut new, _) = restored(&site.at, &directory, "");
    assert_reads(&mut new.client, "t", 0..3);

    let (mut site, mock) = Site::with_mock(&[DEFAULT_INTERVAL, "shutdown.timeout.ms=3000"]);
    site.at.ok("topic create t");
    mock.hold(true);
    write(&mut site.client, "t", 0..1);
    site.node.terminate();
    let (status, said) = site.node.wait();
    assert!(
        status.success() && said.contains("the backup may lack the newest records"),
        "{said}"
    );
}

#[test]
fn a_purge_erases_deleted_records_and_topics() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create t gone");
    site.at
        .ok("topic create table -c cleanup.policy=compact -c max.compaction.lag.ms=1");
    site.at
        .ok_with("key:secret in table\n", "produce table --key-separator :");
    site.client.produce("t", &[b"secret in t"]);
    site.client.produce("t", &[b"kept"]);
    site.client.produce("gone", &[b"secret in gone"]);
    backup_now(&site.at);
    site.at
        .ok_with("key:kept\n", "produce table --key-separator :");
    assert_eq!(site.client.delete_records("t", 1), Ok(1));
    site.client.delete_topic("gone");
    eventually("the compaction", || {
        (committed(&site.at, "table") == ["kept"]).then_some(())
    });
    let secrets = || {
        let texts = files(&directory.root()).into_iter().flat_map(fs::read);
        texts
            .filter(|it| String::from_utf8_lossy(it).contains("secret in"))
            .count()
    };
    site.at
        .fails(1, "backup purge", &["--yes", "1 deleted topic"]);
    assert_eq!(secrets(), 3);
    site.at.ok("backup purge --yes");
    assert_eq!(secrets(), 0);
    let listed = site.at.json("backup list");
    assert_eq!(
        (
            listed["restore_points"].as_array().unwrap().len(),
            &listed["deleted_topics"]
        ),
        (1, &json!([]))
    );
    assert!(site.at.ok("cluster events").contains("purge"));
    let (new, _) = restored(&site.at, &directory, "");
    assert_eq!(
        [committed(&new.at, "t"), committed(&new.at, "table")],
        [["kept"]; 2]
    );
}

#[test]
fn a_share_group_that_is_ahead_of_its_topic_skips_no_new_record() {
    let (mut site, directory) = Site::with_directory(&[LONG_RETENTION]);
    site.at.ok(&format!("topic create jobs {TIERED}"));
    let work = |at: &Terminal, count: usize| {
        at.ok(&format!(
            "consume jobs --share-group workers --from-beginning -n {count}"
        ))
    };
    site.client.produce("jobs", &[b"old"]);
    backup_now(&site.at);
    site.at.ok(&format!("topic alter jobs {PAUSED}"));
    site.client.produce("jobs", &[b"lost", b"lost"]);
    work(&site.at, 3);
    backup_now(&site.at);
    site.node.kill();
    let (mut new, _) = restored(&site.at, &directory, "");
    new.at.ok("backup take-over --yes");
    new.at.ok(&format!("topic alter jobs {RESUMED}"));
    new.client.produce("jobs", &[b"a", b"b", b"c"]);
    new.await_offset("jobs", EARLIEST_LOCAL, 4);
    assert_eq!(work(&new.at, 3), "a\nb\nc\n");
}

#[test]
fn the_retention_of_a_single_node_outlives_it() {
    let (mut site, directory) = Site::with_directory(&["log.retention.hours=1"]);
    site.at
        .ok("config alter --broker 1 --add-config log.retention.ms=-1");
    site.at.ok("topic create t");
    backup_now(&site.at);
    site.node.kill();
    let (new, report) = restored(&site.at, &directory, "");
    assert_eq!(report["kept_configs"], json!(["log.retention.ms=-1"]));
    assert!(
        new.at
            .ok("config describe --broker-defaults")
            .contains("log.retention.ms")
    );
}

#[test]
fn an_interrupted_restore_continues_without_the_objects_that_it_has() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at
        .ok("topic create t --config cleanup.policy=compact --config min.compaction.lag.ms=1h");
    for offset in 0..3 {
        write(&mut site.client, "t", offset..offset + 1);
        backup_now(&site.at);
    }
    site.node.kill();
    let parts = directory.objects(".log");
    let damage = |part: &PathBuf| {
        let mut bytes = fs::read(part).unwrap();
        bytes[100] ^= 1;
        fs::write(part, bytes).unwrap();
    };
    damage(&parts[2]);
    let recover = format!(
        "backup restore --from-bucket {} --data restored",
        directory.url()
    );
    site.at.fails(1, &recover, &["damaged", "continues"]);
    parts.iter().for_each(damage);
    let (mut new, _) = restored(&site.at, &directory, "");
    assert_reads(&mut new.client, "t", 0..3);
    site.at.fails(1, &recover, &["not empty"]);
}

#[test]
fn a_restored_mirror_gets_its_markers_from_its_link() {
    let mut source = Site::of(Site::launch(&[], &[]).start());
    let (mut site, directory) = Site::with_directory(&[]);
    source.at.ok("topic create t");
    let [mut first, mut second] =
        ["a", "b"].map(|id| Txn::init(&mut source.client, id, Speaks::V2));
    first.send(&mut source.client, "t", 0, "first").unwrap();
    second.send(&mut source.client, "t", 0, "second").unwrap();
    first.end(&mut source.client, true);
    let from = format!("--from {}", source.node.address());
    site.at.ok(&format!("link create old {from} --topics t"));
    site.await_offset("t", LATEST, 3);
    backup_now(&site.at);
    site.node.kill();
    second.end(&mut source.client, true);
    let (mut new, _) = restored(&site.at, &directory, "");
    new.at.ok(&format!("link alter old {from} --resume"));
    new.await_offset("t", LATEST, 4);
    assert_eq!(committed(&new.at, "t"), ["first", "second"]);
}
