//! `klamm topic restore`.

use std::os::unix::fs::FileExt;

use super::restore::{
    DEFAULT_INTERVAL, await_snapshot, await_uploads, has_topic, offsets, restored,
};
use super::*;
use crate::cli::served::Served;
use crate::support::cluster::Cluster;
use crate::transactions::by_hand::{Speaks, Txn, patiently};
use klamm_protocol::record::builder::Producer;
use klamm_tier::format::names::SnapshotName;

const RATE: &str = "remote.log.manager.fetch.max.bytes.per.second";
const COMMITTED: &str = "--from-beginning -e --isolation-level read_committed";

/// Returns a time whose state has all that was written.
fn back_up(at: &Terminal) -> i64 {
    at.ok("backup now");
    Clock::system().wall_ms()
}

/// Restores `t` under this name, and interrupts the command.
fn begin_restore(bootstrap: &str, name: &str) {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_klamm"));
    command.args(["topic", "restore", "t", "--as", name, "-b", bootstrap]);
    let mut command = command.stdout(std::process::Stdio::null()).spawn().unwrap();
    let at = Terminal::of(bootstrap.into());
    eventually("the new topic", || {
        at.ok("topic list")
            .split_whitespace()
            .any(|it| it == name)
            .then_some(())
    });
    command.kill().unwrap();
    command.wait().unwrap();
}

fn set_default(at: &Terminal, config: &str) {
    at.ok(&format!(
        "config alter --broker-defaults --add-config {config}"
    ));
}

#[test]
fn a_deleted_topic_returns_with_its_offsets_configs_and_groups() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at
        .ok("topic create orders -p 3 --config max.message.bytes=77777");
    write(&mut site.client, "orders", 0..40);
    site.at.ok("topic delete-records orders:0 --offset 5");
    assert_eq!(site.client.commit("billing", "orders", 30), None);
    back_up(&site.at);
    site.at
        .fails(1, "topic restore orders", &["already exists", "--as"]);
    site.at.fails(1, "topic restore nothing", &["nothing"]);
    site.at.fails(
        1,
        "topic restore __consumer_offsets --as x",
        &["state of the cluster"],
    );
    site.client.delete_topic("orders");
    back_up(&site.at);
    site.at.fails(
        1,
        "topic restore orders -c retention.ms=-5",
        &["retention.ms"],
    );
    let planned = site.at.json("topic restore orders --dry-run");
    assert_eq!(
        (&planned["partitions"], &planned["offsets"]),
        (&3.into(), &35.into())
    );
    assert!(!site.at.ok("topic list").contains("orders"));

    site.at.ok("topic restore orders");
    site.restart();
    site.await_offset("orders", LATEST, 40);
    assert_eq!(site.offset("orders", EARLIEST), 5);
    assert_eq!(
        patiently(|| site.client.committed("billing", "orders")),
        Ok(30)
    );
    assert!(site.at.ok("topic describe orders").contains("77777"));
    write(&mut site.client, "orders", 40..42);
    assert_reads(&mut site.client, "orders", 5..42);
    assert!(
        site.at
            .ok("cluster events")
            .contains("The restore is complete")
    );
    site.at
        .fails(1, "topic restore orders", &["restored already"]);
}

#[test]
fn a_deleted_topic_returns_from_a_restore_point_that_was_written_after_later_snapshots() {
    for is_written_after_deletion in [false, true] {
        let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
        let snapshots = || {
            let paths = files(&directory.root().join("cluster")).into_iter();
            let names = paths.filter_map(|it| SnapshotName::parse(it.file_name()?.to_str()?));
            Vec::from_iter(names)
        };
        site.at.ok("topic create orders");
        write(&mut site.client, "orders", 0..40);
        assert_eq!(site.client.commit("billing", "orders", 10), None);
        back_up(&site.at);
        assert_eq!(site.client.commit("billing", "orders", 30), None);
        back_up(&site.at);
        let point = snapshots().into_iter().rfind(|it| it.is_point()).unwrap();
        site.at.ok("topic create other");
        await_uploads(&site.at, &directory, |it| has_topic(it, "other"));
        let with_topic = *snapshots().last().unwrap();
        site.client.delete_topic("orders");
        await_uploads(&site.at, &directory, |it| !has_topic(it, "orders"));
        site.node.kill();

        // The restore point gets the number that it would have after slow uploads.
        let last = match is_written_after_deletion {
            true => *snapshots().last().unwrap(),
            false => with_topic,
        };
        let later = snapshots().into_iter().filter(|it| *it > last);
        let moves = later.map(|it| (it, it.number + 1));
        for (name, number) in moves.chain([(point, last.number + 1)]) {
            let [from, to] =
                [name, SnapshotName { number, ..name }].map(|it| directory.root().join(it.path()));
            fs::rename(from, to).unwrap();
        }
        site.start_again();
        site.node.wait_until_it_says("uploading to the bucket");
        site.at.ok("topic restore orders");
        assert_reads(&mut site.client, "orders", 0..40);
        let committed = patiently(|| site.client.committed("billing", "orders"));
        assert_eq!(committed, Ok(30));
    }
}

#[test]
fn an_earlier_state_has_only_its_committed_records_beside_the_topic() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    site.at
        .ok("topic create table --config cleanup.policy=compact");
    site.tiered("tiered", &[40, 2]);
    site.at
        .ok_with("a:1\nb:2\n", "produce table --key-separator :");
    let [mut committed, mut aborted, mut later] =
        ["a", "b", "c"].map(|id| Txn::init(&mut site.client, id, Speaks::V2));
    aborted.send(&mut site.client, "t", 0, "no").unwrap();
    committed.send(&mut site.client, "t", 0, "yes").unwrap();
    aborted.end(&mut site.client, false);
    committed.end(&mut site.client, true);
    later.send(&mut site.client, "t", 0, "later").unwrap();
    let time = back_up(&site.at);
    later.end(&mut site.client, true);
    site.at
        .ok_with("a:wrong\n", "produce table --key-separator :");
    back_up(&site.at);
    for topic in ["t", "table", "tiered"] {
        site.at.ok(&format!(
            "topic restore {topic} --at {time} --as {topic}-before"
        ));
    }
    site.at.ok_with("new\n", "produce t-before");
    assert_eq!(
        site.at.ok(&format!("consume t-before {COMMITTED}")),
        "yes\nnew\n"
    );
    assert_eq!(
        site.at.ok(&format!("consume table-before {COMMITTED}")),
        "1\n2\n"
    );
    // The copy has objects of its own.
    site.await_offset("tiered-before", EARLIEST_LOCAL, 42);
    site.client.delete_topic("tiered");
    assert_reads(&mut site.client, "tiered-before", 0..42);
}

#[test]
fn a_running_producer_is_not_taken_for_its_restored_batches() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    let mut batch = BatchBuilder::new(Codec::None);
    batch.producer = Producer {
        id: 7,
        epoch: 0,
        base_sequence: 0,
    };
    batch.push_plain(Clock::system().wall_ms(), None, Some(b"value"));
    let batch = batch.build();
    assert_eq!(site.client.try_produce("t", 0, -1, batch.clone()), Ok(0));
    back_up(&site.at);
    site.at.ok("topic restore t --as copy");
    assert_eq!(site.client.try_produce("copy", 0, -1, batch), Ok(1));
}

#[test]
fn restored_records_arrive_at_their_restore() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    assert_eq!(write_at(&mut site.client, "t", 0, 1_700_000_000_000), Ok(0));
    back_up(&site.at);
    let by_size = site
        .at
        .ok("topic restore t --as u --dry-run -c retention.bytes=1000");
    assert!(by_size.contains("A larger retention.bytes"), "{by_size}");
    let assert_kept = |site: &mut Site, topic: &str| {
        // Retention has run when a newer record has expired.
        site.at
            .ok(&format!("topic create {topic}2 -c retention.ms=1"));
        write(&mut site.client, &format!("{topic}2"), 0..1);
        site.await_offset(&format!("{topic}2"), EARLIEST, 1);
        assert_reads(&mut site.client, topic, 0..1);
    };
    site.at.ok("topic restore t --as u -c retention.ms=1h");
    assert_kept(&mut site, "u");
    site.node.stop();
    let (mut again, _) = restore::restored(&site.at, &directory, "");
    assert_kept(&mut again, "t");
}

#[test]
fn clients_wait_while_a_restore_survives_its_command_and_its_leader() {
    let directory = Directory::new();
    let mut cluster = Cluster::start(3, &[&QUICK[..], &[NO_TRASH, &directory.setting()]].concat());
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic create t -r 3");
    // At the lowest rate, each node gets only its first upload.
    let mut client = cluster.connect(cluster.leader("t", 0));
    for start in (0..100).step_by(25) {
        write(&mut client, "t", start..start + 25);
        await_offset(&mut client, "t", LAST_UPLOADED, start + 24);
    }
    assert_eq!(cluster.coordinator(0, "g").commit("g", "t", 60), None);
    back_up(&at);
    at.ok(&format!(
        "config alter --broker-defaults --add-config {RATE}=1"
    ));
    at.ok("topic delete t");
    begin_restore(&cluster.bootstrap(), "copy");
    let leader = cluster.leader("copy", 0);

    let mut client = cluster.connect(leader);
    let refusal = || {
        (list_offset(&mut client, "copy", LATEST) == Err(ErrorCode::OffsetNotAvailable))
            .then_some(())
    };
    eventually("the leader", refusal);
    assert_eq!(
        fetch(&mut client, "copy", 0),
        Err(ErrorCode::ReplicaNotAvailable)
    );
    assert_eq!(
        write_at(&mut client, "copy", 0, 0),
        Err(ErrorCode::NotEnoughReplicas)
    );
    assert!(at.ok("topic list").contains("copy"));
    let mut coordinator = cluster.coordinator(0, "g");
    assert_eq!(patiently(|| coordinator.committed("g", "copy")), Ok(60));
    assert_eq!(coordinator.commit("g", "copy", 70), None);

    cluster.nodes[leader].stop();
    let leader = cluster.leader_besides("copy", 0, Some(leader));
    assert_eq!(
        at.json("topic restore t --as copy --dry-run")["continued"],
        true
    );
    at.ok(&format!(
        "config alter --broker-defaults --add-config {RATE}=1GiB"
    ));
    let mut client = cluster.connect(leader);
    await_offset(&mut client, "copy", LATEST, 100);
    assert_reads(&mut client, "copy", 0..100);
    assert_eq!(
        patiently(|| cluster.coordinator(leader, "g").committed("g", "copy")),
        Ok(70)
    );
}

#[test]
fn a_restore_needs_alter_on_the_cluster_and_create_for_the_new_name() {
    let (at, directory) = (Terminal::without_broker(), Directory::new());
    let serve = format!(
        "--listen 127.0.0.1:0 --secure --data data --set {}",
        directory.setting()
    );
    let node = Served::start(&at, &serve);
    let admin = "--profile ./.config/klamm/secure.toml";
    at.file("pw", "the password of bob");
    at.ok(&format!("topic create salaries {admin}"));
    at.ok_with("secret\n", &format!("produce salaries {admin}"));
    at.ok(&format!("user create bob --new-password-file pw {admin}"));
    at.ok(&format!("acl allow bob create mine {admin}"));
    at.ok(&format!("backup now {admin}"));
    let bob = format!(
        "-b {} --user bob --password-file pw --ca data/security/ca.pem",
        node.address()
    );
    at.fails(
        1,
        &format!("topic restore salaries --as mine {bob}"),
        &["not authorized"],
    );
    at.ok(&format!("acl allow bob alter --cluster {admin}"));
    at.fails(
        1,
        &format!("topic restore salaries --as other {bob}"),
        &["not authorized"],
    );
    at.ok(&format!("topic restore salaries --as mine {bob}"));
}

#[test]
fn a_running_restore_keeps_its_restore_point() {
    let (mut site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    // More uploads than the node downloads in advance.
    for offset in 0..10 {
        write(&mut site.client, "t", offset..offset + 1);
        back_up(&site.at);
    }
    site.client.delete_topic("t");
    set_default(&site.at, &format!("{RATE}=1"));
    begin_restore(&site.node.bootstrap(), "copy");
    site.at.fails(1, "backup purge --yes", &["being restored"]);
    site.await_status("Topic copy is being restored");
    set_default(&site.at, ONE_POINT);
    set_default(&site.at, "remote.copy.interval.ms=200");
    back_up(&site.at);
    // Nothing may expire in this time.
    std::thread::sleep(std::time::Duration::from_secs(3));
    site.restart();
    set_default(&site.at, &format!("{RATE}=1GiB"));
    site.await_offset("copy", LATEST, 10);
    assert_reads(&mut site.client, "copy", 0..10);
    eventually("the expiry", || {
        let listed = site.at.run("backup list");
        (listed.code == Some(0) && !listed.stdout.contains("DELETED")).then_some(())
    });
}

/// The cluster is lost before it has a restore point with the restored topic. `stopped` is a rate.
fn assert_restored_topic_outlives_its_cluster(stopped: Option<&str>) {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create t");
    site.client.produce("t", &[b"deleted"]);
    assert_eq!(site.client.delete_records("t", 1), Ok(1));
    assert_eq!(site.client.commit("g", "t", 5), None);
    let mut txn = Txn::init(&mut site.client, "a", Speaks::V2);
    for value in ["a", "b", "c"] {
        txn.send(&mut site.client, "t", 0, value).unwrap();
        txn.end(&mut site.client, true);
        back_up(&site.at);
    }
    let before = files(&directory.root());
    site.client.delete_topic("t");
    let deleted = Clock::system().wall_ms();
    if let Some(rate) = stopped {
        set_default(&site.at, &format!("{rate}=1"));
    }
    begin_restore(&site.node.bootstrap(), "copy");
    if stopped != Some(RATE) {
        site.await_offset("copy", LATEST, 7);
    }
    if stopped.is_none() {
        await_snapshot(&site.at, &directory, |it| {
            it["restore_point"].as_i64() > Some(deleted)
        });
    }
    site.at.ok("topic create later");
    await_uploads(&site.at, &directory, |it| has_topic(it, "later"));
    site.node.kill();
    for path in files(&directory.root()).difference(&before) {
        if path.extension().is_some_and(|it| it == "point") {
            fs::remove_file(path).unwrap();
        }
    }

    let (mut new, _) = restored(&site.at, &directory, "--latest");
    set_default(&new.at, &format!("{RATE}=1GiB"));
    new.await_offset("copy", LATEST, 7);
    assert_eq!(new.offset("copy", EARLIEST), 1);
    assert_eq!(new.at.ok(&format!("consume copy {COMMITTED}")), "a\nb\nc\n");
    assert_eq!(patiently(|| new.client.committed("g", "copy")), Ok(5));
}

#[test]
fn a_restored_cluster_continues_the_restore_of_a_topic() {
    assert_restored_topic_outlives_its_cluster(Some(RATE));
}

#[test]
fn a_restored_cluster_repeats_a_restore_whose_records_were_not_uploaded() {
    assert_restored_topic_outlives_its_cluster(Some(
        "remote.log.manager.copy.max.bytes.per.second",
    ));
}

#[test]
fn a_restored_cluster_keeps_the_transactions_of_a_topic_that_was_just_restored() {
    assert_restored_topic_outlives_its_cluster(None);
}

#[test]
fn later_topics_with_the_same_name_do_not_hide_a_deleted_one() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.tiered("t", &[2, 3]);
    back_up(&site.at);
    site.client.delete_topic("t");
    set_default(&site.at, &format!("{RATE}=1"));
    begin_restore(&site.node.bootstrap(), "t");
    back_up(&site.at);
    site.client.delete_topic("t");
    for _ in 0..2 {
        assert_eq!(site.at.json("topic restore t --dry-run")["offsets"], 5);
        back_up(&site.at);
    }

    site.at.ok("topic create t");
    back_up(&site.at);
    site.at
        .fails(1, "topic restore t", &["created the topic again"]);
    let said = site.at.ok("topic restore t --as u --dry-run");
    let (_, advice) = said.split_once("To restore that one, add ").unwrap();
    let (option, _) = advice.split_once(".\n").unwrap();
    let report = site
        .at
        .json(&format!("topic restore t --as u --dry-run {option}"));
    assert_eq!(report["offsets"], 5);
}

#[test]
fn the_gaps_of_a_restored_topic_are_no_loss() {
    let (mut site, _directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create damaged");
    write(&mut site.client, "damaged", 0..1);
    site.at
        .ok("topic create t -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0.01");
    site.at.ok_with("first:1\n", "produce t --key-separator :");
    write(&mut site.client, "t", 1..100);
    eventually("the compaction", || {
        (offsets(&site.at, "t")[1] > 60).then_some(())
    });
    site.at.ok("backup purge --yes");
    site.at
        .ok("topic restore t --as u --config cleanup.policy=delete");
    site.node.stop();
    site.node.start_with(&["log.scrub.bytes.per.second=1GiB"]);
    // After three repairs, the scrub has been through all logs.
    let segment = site
        .node
        .log_of("damaged", 0)
        .join("00000000000000000000.log");
    let intact = fs::read(&segment).unwrap();
    for _ in 0..3 {
        let file = fs::OpenOptions::new().write(true).open(&segment).unwrap();
        file.write_all_at(&[!intact[100]], 100).unwrap();
        eventually("the repair", || {
            (fs::read(&segment).ok()? == intact).then_some(())
        });
    }
    assert!(
        !site.node.said().contains("may be lost"),
        "{}",
        site.node.said()
    );
}

#[test]
fn restored_topics_get_their_replicas_when_the_cluster_grows() {
    let directory = Directory::new();
    let launch = || Site::launch(&[directory.setting()], &[]);
    let mut site = Site::start(&[directory.setting()], &[]);
    site.at.ok("topic create default deleted-default");
    site.at.ok("topic create one deleted-one -r 1");
    let second = launch().joining(site.node.address()).start();
    eventually("a topic on both nodes", || {
        (site.at.run("topic create two -r 2").code == Some(0)).then_some(())
    });
    for topic in ["default", "deleted-default", "one", "deleted-one"] {
        write(&mut site.client, topic, 0..10);
    }
    back_up(&site.at);

    let (new, _) = restored(&site.at, &directory, "");
    drop((site.node, second));
    new.at.ok("backup take-over --yes --accept-loss");
    for topic in ["deleted-default", "deleted-one"] {
        new.at.ok(&format!("topic delete {topic} --yes"));
        new.at.ok(&format!("topic restore {topic}"));
    }
    new.at.ok("topic restore default --as copy");
    new.at
        .ok("topic restore default --as asked --replication-factor 1");
    let mut cluster = Cluster::of(new.node);
    for _ in 0..2 {
        let joined = launch().joining(cluster.nodes[0].address()).start();
        cluster.nodes.push(joined);
    }
    for (topic, replicas) in [
        ("default", 3),
        ("deleted-default", 3),
        ("copy", 3),
        ("two", 2),
        ("one", 1),
        ("deleted-one", 3),
        ("asked", 1),
    ] {
        cluster.wait_until_in_sync(topic, replicas);
    }
}
