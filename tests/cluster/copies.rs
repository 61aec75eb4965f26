//! All replicas give the same answers, although one was away or its disk has damaged records.

use std::fs;
use std::os::unix::fs::FileExt;
use std::process::Command;

use klamm_base::ErrorCode;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::records::records;

use crate::support::cluster::Cluster;
use crate::support::share::{Session, create_group};

const TOPIC: &str = "orders";
const OFTEN_CHECKPOINTS: &str = "log.flush.offset.checkpoint.interval.ms=100";

/// What a command prints.
fn klamm(cluster: &Cluster, words: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(words.split(' '))
        .env("KLAMM_BOOTSTRAP_SERVER", cluster.bootstrap())
        .output()
        .unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Three nodes and a topic with one partition, whose replicas are in sync.
fn cluster(settings: &[&str], replicas: &str, configs: &[&str]) -> Cluster {
    let cluster = Cluster::start(3, settings);
    let configs: String = configs.iter().map(|it| format!(" -c {it}")).collect();
    let create = format!("topic create {TOPIC} --replica-assignment {replicas}{configs}");
    println!("{}", klamm(&cluster, &create));
    cluster.wait_until_in_sync(TOPIC, replicas.split(':').count());
    cluster
}

/// The same, with three replicas that remove tombstones as soon as they may.
fn compacting_cluster() -> Cluster {
    let configs = [
        "cleanup.policy=compact",
        "delete.retention.ms=1",
        "segment.ms=100",
        "min.cleanable.dirty.ratio=0",
    ];
    cluster(&["log.cleaner.backoff.ms=50"], "1:2:3", &configs)
}

/// Produces one record at node 0.
fn put(cluster: &Cluster, key: &str, value: Option<&str>) {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push_plain(
        1_700_000_000_000,
        Some(key.as_bytes()),
        value.map(str::as_bytes),
    );
    let batch = batch.build();
    cluster.wait_for("an acknowledgement", || {
        let mut client = cluster.connect(0);
        client.try_produce(TOPIC, 0, -1, batch.clone()).ok()
    });
}

fn wait_for_status(cluster: &Cluster, words: &str) -> String {
    cluster.wait_for(words, || {
        Some(klamm(cluster, "cluster status")).filter(|status| status.contains(words))
    })
}

/// The contents of a node's segments; `None` while they are being replaced.
fn segments(cluster: &Cluster, node: usize) -> Option<Vec<u8>> {
    let files = fs::read_dir(cluster.nodes[node].log_of(TOPIC, 0)).ok()?;
    let mut paths: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    let has =
        |path: &std::path::Path, extension| path.extension().is_some_and(|it| it == extension);
    if paths.iter().any(|path| has(path, "swap")) {
        return None;
    }
    paths.retain(|path| has(path, "log"));
    paths.sort();
    let contents: Option<Vec<_>> = paths.iter().map(|path| fs::read(path).ok()).collect();
    Some(contents?.concat())
}

/// For each record with this key on a node, whether it has a value.
fn versions(cluster: &Cluster, node: usize, key: &str) -> Option<Vec<bool>> {
    let (bytes, mut found) = (segments(cluster, node)?, Vec::new());
    for batch in batches(&bytes).map_while(Result::ok) {
        let all = records(&batch.header, batch.body()).map(Result::unwrap);
        let of_key = all.filter(|record| record.key == Some(key.as_bytes()));
        found.extend(of_key.map(|record| record.value.is_some()));
    }
    Some(found)
}

/// The offsets that a consumer gets, one per line.
fn offsets(cluster: &Cluster) -> String {
    let consume = format!("consume {TOPIC} --from-beginning -e --format %o\\n");
    klamm(cluster, &consume)
}

fn damage(cluster: &Cluster, node: usize, position: u64) {
    overwrite(cluster, node, position, b"damaged");
}

fn overwrite(cluster: &Cluster, node: usize, position: u64, bytes: &[u8]) {
    let path = cluster.nodes[node].log_of(TOPIC, 0);
    let path = path.join("00000000000000000000.log");
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(bytes, position).unwrap();
}

#[test]
fn deleted_records_stay_deleted_when_a_replica_that_was_away_leads() {
    let configs = [
        "min.insync.replicas=1",
        "unclean.leader.election.enable=true",
    ];
    let mut cluster = cluster(&[], "1:3", &configs);
    (0..10).for_each(|_| put(&cluster, "key", Some("value")));
    cluster.nodes[2].stop();
    let deleted = cluster.wait_for("the deletion", || {
        cluster.connect(0).delete_records(TOPIC, 6).ok()
    });
    assert_eq!(deleted, 6);
    cluster.nodes[0].kill();
    cluster.nodes[2].start_again();
    let fetched = cluster.wait_for("node 3 to lead", || {
        cluster.connect(2).try_fetch(TOPIC, 0, 6, 1000).ok()
    });
    assert_eq!(fetched.log_start_offset, 6);
}

#[test]
fn tombstone_stays_until_a_replica_that_was_away_has_it() {
    let mut cluster = compacting_cluster();
    put(&cluster, "deleted", Some("secret"));
    cluster.nodes[2].stop();
    put(&cluster, "deleted", None);
    for node in [1, 2] {
        let status = wait_for_status(&cluster, &format!("Node {node} keeps tombstones"));
        assert!(status.contains("klamm cluster remove 3"), "{status}");
        assert_eq!(versions(&cluster, node - 1, "deleted"), Some(vec![false]));
    }
    cluster.nodes[2].start_again();
    for node in 0..3 {
        cluster.wait_for("the key to disappear", || {
            versions(&cluster, node, "deleted").filter(Vec::is_empty)
        });
    }
}

#[test]
fn replica_that_is_restored_from_before_a_removed_tombstone_drops_the_key() {
    let mut cluster = compacting_cluster();
    let wait_until_it_is_gone = |cluster: &Cluster, node| {
        cluster.wait_for("the key to disappear", || {
            versions(cluster, node, "deleted").filter(Vec::is_empty)
        });
    };
    put(&cluster, "deleted", Some("secret"));
    cluster.nodes[2].stop();
    let log = cluster.nodes[2].log_of(TOPIC, 0);
    let files = fs::read_dir(&log).unwrap().map(|file| file.unwrap().path());
    let backup: Vec<_> = files.map(|it| (fs::read(&it).unwrap(), it)).collect();
    cluster.nodes[2].start_again();
    put(&cluster, "deleted", None);
    put(&cluster, "kept", Some("value"));
    (0..3).for_each(|node| wait_until_it_is_gone(&cluster, node));
    cluster.nodes[2].stop();
    fs::remove_dir_all(&log).unwrap();
    fs::create_dir(&log).unwrap();
    for (contents, path) in backup {
        fs::write(path, contents).unwrap();
    }
    cluster.nodes[2].start_again();
    cluster.wait_for("node 3 to catch up", || {
        versions(&cluster, 2, "kept").filter(|found| found == &[true])
    });
    wait_until_it_is_gone(&cluster, 2);
}

#[test]
fn follower_that_receives_damaged_records_makes_the_leader_repair_them() {
    let mut cluster = cluster(&["log.scrub.bytes.per.second=0"], "1:2:3", &[]);
    cluster.nodes[2].stop();
    (0..10).for_each(|_| put(&cluster, "key", Some("value")));
    damage(&cluster, 0, 300);
    cluster.nodes[2].start_again();
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster.assert_replicas_are_equal(TOPIC);
    assert_eq!(cluster.connect(0).read_from(TOPIC, 0, 0).len(), 10);
}

#[test]
fn scrub_repairs_two_replicas_and_reports_damage_without_a_copy() {
    let cluster = cluster(&["log.scrub.bytes.per.second=1000000000"], "1:2", &[]);
    (0..10).for_each(|_| put(&cluster, "key", Some("value")));
    let intact = segments(&cluster, 0);
    damage(&cluster, 0, 140);
    damage(&cluster, 1, 520);
    cluster.wait_for("two intact replicas", || {
        (0..2)
            .all(|node| segments(&cluster, node) == intact)
            .then_some(())
    });
    cluster.nodes[1].pause();
    damage(&cluster, 0, 140);
    damage(&cluster, 1, 140);
    cluster.nodes[1].resume();
    wait_for_status(&cluster, "has damaged records of orders-0 at offset 1");
}

#[test]
fn replica_that_has_lost_a_segment_gets_its_records_back() {
    let mut cluster = cluster(
        &["log.scrub.bytes.per.second=0"],
        "1:2:3",
        &["segment.bytes=1048576"],
    );
    let value = "x".repeat(600_000);
    (0..4).for_each(|_| put(&cluster, "key", Some(&value)));
    let intact = segments(&cluster, 0);
    for (lost, is_killed) in [(0, false), (2, false), (0, true)] {
        if is_killed {
            cluster.nodes[2].kill();
        } else {
            cluster.nodes[2].stop();
        }
        let log = cluster.nodes[2].log_of(TOPIC, 0);
        fs::remove_file(log.join(format!("{lost:020}.log"))).unwrap();
        cluster.nodes[2].start_again();
        cluster.wait_for(&format!("segment {lost} to return"), || {
            (segments(&cluster, 2) == intact).then_some(())
        });
        cluster.wait_until_in_sync(TOPIC, 3);
    }
}

#[test]
fn fetch_of_a_damaged_batch_fails_until_the_leader_has_repaired_it() {
    let cluster = cluster(&["log.scrub.bytes.per.second=0"], "1:2:3", &[]);
    (0..4).for_each(|_| put(&cluster, "key", Some("an intact value")));
    let intact = segments(&cluster, 0).unwrap();
    let size = intact.len() / 4;
    let mut client = cluster.connect(0);
    let mut fetch = |offset| {
        client
            .try_fetch(TOPIC, 0, offset, 1 << 20)
            .map(|it| it.records)
    };
    // The value of the second batch, and the leader epoch of the third one.
    for (batch, byte) in [(1, size - 5), (2, 15)] {
        assert_eq!(fetch(0).unwrap(), intact);
        let position = batch * size + byte;
        overwrite(&cluster, 0, position as u64, &[intact[position] ^ 1]);
        assert_eq!(fetch(0).unwrap(), intact[..batch * size]);
        assert_eq!(fetch(batch as i64), Err(ErrorCode::KafkaStorageError));
        let repaired = cluster.wait_for("the repair", || fetch(batch as i64).ok());
        assert_eq!(repaired, intact[batch * size..]);
    }
}

#[test]
fn consumer_gets_every_record_although_offsets_on_the_leader_are_damaged() {
    let settings = ["log.scrub.bytes.per.second=0"];
    let cluster = cluster(&settings, "1:2:3", &["segment.bytes=1048576"]);
    let value = "x".repeat(400_000);
    (0..6).for_each(|_| put(&cluster, "key", Some(&value)));
    // The base offset of the first batch becomes a very large one.
    damage(&cluster, 0, 0);
    assert_eq!(offsets(&cluster), "0\n1\n2\n3\n4\n5\n");
    cluster.assert_replicas_are_equal(TOPIC);
}

/// Six records in three segments. The first node is stopped, and lacks the second record.
fn cluster_with_a_hole(settings: &[&str], replicas: &str) -> Cluster {
    let configs = ["segment.bytes=1048576", "index.interval.bytes=2000000"];
    let mut cluster = cluster(settings, replicas, &configs);
    let value = "x".repeat(400_000);
    (0..6).for_each(|_| put(&cluster, "key", Some(&value)));
    let checkpoint = cluster.nodes[0].log_of(TOPIC, 0);
    let checkpoint = checkpoint.with_file_name("recovery-point-offset-checkpoint");
    cluster.wait_for("a recovery point after the old segments", || {
        let text = fs::read_to_string(&checkpoint).ok()?;
        let line = text.lines().find(|line| line.starts_with(TOPIC))?;
        (line.rsplit(' ').next()?.parse::<i64>().ok()? >= 4).then_some(())
    });
    cluster.nodes[0].kill();
    let path = cluster.nodes[0].log_of(TOPIC, 0);
    let path = path.join("00000000000000000000.log");
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
    cluster
}

#[test]
fn status_names_records_that_the_only_replica_has_lost_in_an_old_segment() {
    let settings = ["log.scrub.bytes.per.second=1000000000", OFTEN_CHECKPOINTS];
    let mut cluster = cluster_with_a_hole(&settings, "1");
    cluster.nodes[0].start_again();
    wait_for_status(&cluster, "orders-0 from offset 1");
}

#[test]
fn consumer_waits_for_missing_records_until_the_other_replica_returns() {
    let settings = ["log.scrub.bytes.per.second=0", OFTEN_CHECKPOINTS];
    let mut cluster = cluster_with_a_hole(&settings, "1:2");
    cluster.nodes[0].start_again();
    cluster.wait_until_in_sync(TOPIC, 2);
    cluster.wait_for("node 1 to lead", || {
        klamm(&cluster, "cluster elect");
        (cluster.leader(TOPIC, 0) == 0).then_some(())
    });
    cluster.nodes[1].stop();
    let is_refused = |cluster: &Cluster| cluster.connect(0).try_fetch(TOPIC, 0, 1, 1000).is_err();
    assert!(is_refused(&cluster));
    wait_for_status(&cluster, "records are missing");
    assert!(is_refused(&cluster));
    cluster.nodes[1].start_again();
    assert_eq!(offsets(&cluster), "0\n1\n2\n3\n4\n5\n");
}

#[test]
fn share_group_gets_a_damaged_record_only_after_its_repair() {
    let cluster = cluster(
        &[
            "log.scrub.bytes.per.second=0",
            "share.coordinator.state.topic.num.partitions=1",
        ],
        "1:2:3",
        &[],
    );
    let address = cluster.nodes[0].address();
    create_group(address, TOPIC, &[]);
    put(&cluster, "key", Some("an intact value"));
    let intact = segments(&cluster, 0).unwrap();
    damage(&cluster, 0, intact.len() as u64 - 10);
    let open = || Session::open(address, TOPIC, 0).ok();
    let mut session = cluster.wait_for("a share session", open);
    assert_eq!(session.take(10), [(0, 1)]);
    assert_eq!(segments(&cluster, 0), Some(intact));
}
