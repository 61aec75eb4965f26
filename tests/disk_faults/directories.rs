//! Data directories that are missing, fail, or belong to another node or user.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use klamm_base::ErrorCode;

use crate::disk_faults::{
    STORAGE, SmallDisk, assert_not_served, files_below, stopped_with_records, value, write,
};
use crate::support::Client;
use crate::support::process::{BrokerProcess, Launch};
use crate::support::skip::skip;

/// A broker with the topic t, which has partitions in both directories. Returns those in the second
/// one, too.
fn on_two_disks(settings: &[&str], dirs: [&Path; 2]) -> (BrokerProcess, Client, Vec<i32>) {
    let settings = [&["num.partitions=6"], settings].concat();
    let broker = Launch::with(&settings).data(dirs[0]).data(dirs[1]).start();
    let mut client = Client::connect(broker.address());
    assert_eq!(client.make_topic("t"), 6);
    let is_second = |number: &i32| dirs[1].join(format!("t-{number}")).is_dir();
    let second: Vec<i32> = (0..6).filter(is_second).collect();
    assert!(matches!(second.len(), 1..6), "{second:?}");
    (broker, client, second)
}

#[test]
fn failed_directory_goes_offline_and_the_other_one_serves() {
    let (healthy, failing) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let data = failing.path().join("data");
    let (mut broker, mut client, on_failing) =
        on_two_disks(&["log.segment.bytes=1048576"], [healthy.path(), &data]);
    // The disk is gone: open files still work, but new ones cannot be created.
    fs::rename(&data, failing.path().join("gone")).unwrap();
    let first = on_failing[0];
    let refused = (0..100).find_map(|n| write(&mut client, "t", first, n).err());
    assert_eq!(refused, STORAGE, "the second segment cannot be created");
    broker.wait_until_it_says("log directory is offline");
    for partition in 0..6 {
        let outcome = write(&mut client, "t", partition, 0);
        match on_failing.contains(&partition) {
            true => assert_eq!(outcome.err(), STORAGE, "partition {partition}"),
            false => assert_eq!(outcome, Ok(0), "partition {partition}"),
        }
    }
    assert!(broker.is_running());
}

/// The committed offset of a group, after its coordinator has loaded.
fn committed(client: &mut Client, group: &str, topic: &str) -> i64 {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        match client.committed(group, topic) {
            Ok(offset) => return offset,
            Err(ErrorCode::CoordinatorLoadInProgress) => {
                assert!(
                    Instant::now() < deadline,
                    "the coordinator is still loading"
                )
            }
            Err(code) => panic!("{code:?}"),
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn log_in_an_unusable_directory_is_not_created_where_the_metadata_expects_it() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (mut broker, mut client, on_second) = on_two_disks(&[], [first.path(), second.path()]);
    let moved = (0..6).find(|it| !on_second.contains(it)).unwrap();
    assert_eq!(write(&mut client, "t", moved, 0), Ok(0));
    broker.stop();

    let name = format!("t-{moved}");
    fs::rename(first.path().join(&name), second.path().join(&name)).unwrap();
    let lock = second.path().join(".lock");
    fs::remove_file(&lock).unwrap();
    fs::create_dir(&lock).unwrap();
    broker.start_again();
    broker.wait_until_it_says("cannot use a log directory");
    assert_not_served(&mut Client::connect(broker.address()), "t", moved);
    broker.stop();

    fs::remove_dir(&lock).unwrap();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_eq!(write(&mut client, "t", moved, 1), Ok(1));
}

#[test]
fn partitions_on_a_missing_disk_are_served_when_it_is_back() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let data = second.path().join("data");
    let (mut broker, mut client, missing) =
        on_two_disks(&["offsets.topic.num.partitions=4"], [first.path(), &data]);
    for partition in 0..6 {
        assert_eq!(write(&mut client, "t", partition, 0), Ok(0));
    }
    for n in 0..8 {
        assert_eq!(client.commit(&format!("group {n}"), "t", n), None);
    }
    broker.stop();

    let away = second.path().join("away");
    fs::rename(&data, &away).unwrap();
    fs::write(&data, "the mount point").unwrap();
    broker.start_again();
    broker.wait_until_it_says("cannot use a log directory");
    broker.wait_until_it_says(
        "partitions are not served, because their logs may be in an unavailable log directory",
    );
    let mut client = Client::connect(broker.address());
    for partition in 0..6 {
        match missing.contains(&partition) {
            true => assert_not_served(&mut client, "t", partition),
            false => assert_eq!(write(&mut client, "t", partition, 1), Ok(1)),
        }
    }
    assert_eq!(client.make_topic("new"), 6);
    for partition in 0..6 {
        assert_eq!(write(&mut client, "new", partition, 0), Ok(0));
    }
    broker.stop();

    fs::remove_file(&data).unwrap();
    fs::rename(&away, &data).unwrap();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    for partition in 0..6 {
        let records = if missing.contains(&partition) { 1 } else { 2 };
        let expected: Vec<_> = (0..records).map(|n| (n, value(n))).collect();
        assert!(
            client.read_from("t", partition, 0) == expected,
            "partition {partition}"
        );
        assert_eq!(write(&mut client, "t", partition, records), Ok(records));
        assert_eq!(client.read_from("new", partition, 0), [(0, value(0))]);
    }
    for n in 0..8 {
        assert_eq!(committed(&mut client, &format!("group {n}"), "t"), n);
    }
    broker.stop();
}

#[test]
fn unusable_data_directory_is_reported_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "not a directory").unwrap();
    Launch::default()
        .data(&file)
        .refused()
        .says(&["file", "not a directory", "--data DIR"]);
    Launch::default()
        .data(file.join("below"))
        .refused()
        .says(&["below"]);
    let second = dir.path().join("second");
    let refused = Launch::default().data(&file).data(second).refused();
    refused.says(&[
        "the first log directory",
        "file",
        "not a directory",
        "it contains the metadata of this node",
    ]);

    let running = BrokerProcess::start(&[]);
    Launch::default()
        .data(running.data())
        .refused()
        .says(&["in use", &running.pid().to_string()]);

    let Some(disk) = SmallDisk::mount(1 << 20) else {
        return;
    };
    disk.remount("ro");
    Launch::default()
        .data(disk.data())
        .refused()
        .says(&["data", "Read-only"]);
}

/// A broker with these data directories.
fn launch_on(dirs: &[&Path]) -> Launch {
    dirs.iter()
        .fold(Launch::with(&["num.partitions=4"]), |launch, dir| {
            launch.data(dir)
        })
}

#[test]
fn node_needs_its_metadata_in_the_first_directory() {
    let root = tempfile::tempdir().unwrap();
    let [first, second, third, lost] =
        ["first", "second", "third", "lost"].map(|name| root.path().join(name));
    let mut broker = launch_on(&[&first, &second]).start();
    let mut client = Client::connect(broker.address());
    assert_eq!(client.make_topic("t"), 4);
    for partition in 0..4 {
        assert_eq!(write(&mut client, "t", partition, 0), Ok(0));
    }
    assert!(
        !broker.said().contains("stop="),
        "a new directory has no earlier stop: {}",
        broker.said()
    );
    broker.stop();
    let before = files_below(root.path());
    let refused = |dirs: &[&Path], words: &[&str]| {
        launch_on(dirs).refused().says(words);
        assert!(
            files_below(root.path()) == before,
            "{dirs:?}: files have changed"
        );
    };
    refused(
        &[&second, &first],
        &[
            "the first directory in log.dirs is",
            "second",
            "metadata/, are in",
            "first",
            "Nothing has been changed",
        ],
    );
    refused(&[&third, &first, &second], &["third", "metadata/, are in"]);
    refused(
        &[&second],
        &["second contains no metadata of klamm", "belongs to cluster"],
    );
    refused(
        &[&lost, &second],
        &["lost contains no metadata of klamm", "mount or restore it"],
    );

    // Older versions created a second metadata directory when the order was changed.
    fs::create_dir(second.join("metadata")).unwrap();
    fs::write(second.join("metadata/voter"), "of another cluster").unwrap();
    launch_on(&[&first, &second])
        .refused()
        .says(&["both contain metadata/", "the newer"]);
    fs::remove_dir_all(second.join("metadata")).unwrap();

    let mut broker = launch_on(&[&first, &second, &third]).start();
    broker.wait_until_it_says("stop=Clean");
    let mut client = Client::connect(broker.address());
    for partition in 0..4 {
        assert_eq!(client.read_from("t", partition, 0), [(0, value(0))]);
    }
    broker.stop();
}

#[test]
fn data_directory_of_kafka_is_rejected_and_stays_unchanged() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("kafka");
    for (file, contents) in [
        (
            "meta.properties",
            "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\nnode.id=1\ndirectory.id=cqDiqdEb7TX1YNzhe0cCWw\n",
        ),
        ("bootstrap.checkpoint", ""),
        ("recovery-point-offset-checkpoint", "0\n1\norders 0 0\n"),
        ("__cluster_metadata-0/00000000000000000000.log", ""),
        ("orders-0/00000000000000000000.log", ""),
        (
            "orders-0/partition.metadata",
            "version: 0\ntopic_id: u1ybRdRYTgmTnXkmvuSULg",
        ),
    ] {
        fs::create_dir_all(data.join(file).parent().unwrap()).unwrap();
        fs::write(data.join(file), contents).unwrap();
    }
    let refused = |words: &[&str]| {
        let before = files_below(root.path());
        Launch::default()
            .data(&data)
            .refused()
            .says(&[&["docs/from-kafka.md"], words].concat());
        assert!(files_below(root.path()) == before, "files have changed");
    };
    refused(&["kafka is a data directory of Kafka", "klamm cannot use it"]);
    fs::remove_dir_all(data.join("__cluster_metadata-0")).unwrap();
    refused(&[
        "kafka contains no metadata of klamm",
        "already belongs to cluster MkU3OEVBNTcwNTJENDM2Qk",
    ]);
    fs::write(
        data.join("meta.properties"),
        "version=0\nbroker.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n",
    )
    .unwrap();
    refused(&["version 0 was written by Kafka with ZooKeeper"]);
    fs::remove_file(data.join("meta.properties")).unwrap();
    refused(&["kafka contains no metadata of klamm", "holds partitions"]);
}

#[test]
fn failed_start_changes_no_data() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().to_string();
    let fails = |listen: &str, data: &Path, word: &str| {
        let mut serve = Command::new(env!("CARGO_BIN_EXE_klamm"));
        let ran = serve
            .args(["serve", "--listen", listen, "--data"])
            .arg(data)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&ran.stderr);
        assert!(
            ran.status.code() == Some(1) && said.contains(word),
            "{said}"
        );
    };
    let root = tempfile::tempdir().unwrap();
    let addresses = [
        (&*port, "that port is in use"),
        (
            "no.such.host.invalid:9092",
            "cannot listen on no.such.host.invalid",
        ),
    ];
    for (listen, word) in addresses {
        fails(listen, &root.path().join("new"), word);
        assert!(!root.path().join("new").exists());
    }

    let (mut broker, count) = stopped_with_records(|broker| {
        broker.stop();
    });
    let before = files_below(broker.data());
    for (listen, word) in addresses {
        fails(listen, broker.data(), word);
        assert!(
            files_below(broker.data()) == before,
            "{listen}: files have changed"
        );
    }
    // The broker notices this after it has opened the logs.
    let voter = broker.data().join("metadata/voter");
    let whole = fs::read(&voter).unwrap();
    fs::write(&voter, "damaged").unwrap();
    fails(
        "127.0.0.1:0",
        broker.data(),
        "the metadata log cannot be opened",
    );
    fs::write(&voter, whole).unwrap();
    broker.start_again();
    broker.wait_until_it_says("stop=Clean");
    let records = Client::connect(broker.address()).read_from("t", 0, 0);
    assert_eq!(records.len() as i64, count);
    broker.stop();
}

/// A user has run the broker once as root. The service runs as another user, and cannot write the new
/// files.
#[test]
fn files_of_another_user_reject_writes_until_their_owner_is_changed() {
    const NOBODY: u32 = 65534;
    let data = tempfile::tempdir().unwrap();
    if fs::metadata(data.path()).unwrap().uid() != 0 {
        skip("only root can run klamm as another user");
        return;
    }
    chown(data.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    let service = Launch::with(&[]).data(data.path()).user(NOBODY);
    let mut broker = service.clone().start();
    Client::connect(broker.address()).make_topic("orders");
    broker.stop();
    let mut broker = Launch::with(&[]).data(data.path()).start();
    let mut client = Client::connect(broker.address());
    client.make_topic("debug");
    client.produce("debug", &[b"by hand"]);
    broker.stop();
    (service.clone().refused()).says(&["belongs to user root", "chown -R 65534:65534"]);

    // Release 0.6 left its files readable.
    let mut chmod = std::process::Command::new("chmod");
    assert!(
        chmod
            .args(["-R", "o+rX"])
            .arg(data.path())
            .status()
            .unwrap()
            .success()
    );
    let broker = service.start();
    broker.wait_until_it_says("no permission to write log files");
    let said = broker.said();
    assert!(
        said.contains("belongs to user root") && said.contains("chown -R 65534:65534"),
        "{said}"
    );
    let mut client = Client::connect(broker.address());
    let write = |client: &mut Client, topic| write(client, topic, 0, 0);
    assert_eq!(write(&mut client, "debug").err(), STORAGE);
    assert_eq!(write(&mut client, "orders"), Ok(0));
    assert_eq!(client.commit("group", "orders", 1), None);
    let readable = client.read_from("debug", 0, 0);
    assert_eq!(readable, [(0, b"by hand".to_vec())]);

    let log = broker.log_of("debug", 0);
    for entry in fs::read_dir(&log).unwrap() {
        chown(entry.unwrap().path(), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    chown(&log, Some(NOBODY), Some(NOBODY)).unwrap();
    assert_eq!(write(&mut client, "debug"), Ok(1));
}
