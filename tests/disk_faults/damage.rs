//! Logs with missing or damaged files.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, MetadataRequest};
use klamm_base::ErrorCode;

use crate::disk_faults::{
    assert_not_served, assert_records, files_below, stopped_with_records, write,
};
use crate::support::Client;
use crate::support::everyday::{error, topic_name};
use crate::support::process::BrokerProcess;

/// Asserts what clients see of partition 0 of a topic: error, leader, and offline replicas.
fn assert_seen(client: &mut Client, topic: &str, expected: (Option<ErrorCode>, i32, &[i32])) {
    for version in [0, 4, 5, 13] {
        let asked = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default().with_topics(Some(vec![asked]));
        let response = client.call(version, &request);
        let partition = &response.topics[0].partitions[0];
        let offline: Vec<i32> = partition.offline_replicas.iter().map(|id| id.0).collect();
        let (code, leader, mut expected_offline) = expected;
        if version < 5 {
            expected_offline = &[];
        }
        assert_eq!(
            (
                error(partition.error_code),
                partition.leader_id.0,
                &*offline
            ),
            (code, leader, expected_offline),
            "{topic}, v{version}"
        );
    }
    let asked = TopicRequest::default().with_name(topic_name(topic));
    let request = DescribeTopicPartitionsRequest::default()
        .with_topics(vec![asked])
        .with_response_partition_limit(10);
    let response = client.call(0, &request);
    let partition = &response.topics[0].partitions[0];
    let offline: Vec<i32> = partition.offline_replicas.iter().map(|id| id.0).collect();
    assert_eq!(
        (partition.leader_id.0, &*offline),
        (expected.1, expected.2),
        "{topic}"
    );
}

/// The files of a log with this extension, in the order of their offsets.
fn segments(log: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(log)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.retain(|path| path.extension().is_some_and(|found| found == extension));
    files.sort();
    assert!(
        files.len() > 2 || extension != "log",
        "several segments: {files:?}"
    );
    files
}

#[test]
fn missing_and_invalid_indexes_are_rebuilt() {
    for garbage in [None, Some(&b"garbage that is no index at all"[..])] {
        let (mut broker, count) = stopped_with_records(|broker| assert!(!broker.stop().is_zero()));
        let log = broker.log_of("t", 0);
        for path in segments(&log, "index")
            .into_iter()
            .chain(segments(&log, "timeindex"))
        {
            match garbage {
                None => fs::remove_file(path).unwrap(),
                Some(garbage) => fs::write(path, garbage).unwrap(),
            }
        }
        broker.start_again();
        let mut client = Client::connect(broker.address());
        assert_records(&mut client, "t", 0, count);
        assert_records(&mut client, "t", count - 5, count);
        assert_eq!(write(&mut client, "t", 0, count), Ok(count));
    }
}

#[test]
fn incomplete_batch_at_the_end_is_truncated() {
    let (mut broker, count) = stopped_with_records(BrokerProcess::kill);
    let last = segments(&broker.log_of("t", 0), "log").pop().unwrap();
    let mut log = fs::read(&last).unwrap();
    let incomplete = log[..2000].to_vec();
    log.extend(incomplete);
    fs::write(&last, log).unwrap();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_records(&mut client, "t", 0, count);
    assert_eq!(write(&mut client, "t", 0, count), Ok(count));
    assert_records(&mut client, "t", 0, count + 1);
}

#[test]
fn shortened_segment_keeps_its_intact_part_after_a_clean_stop() {
    let (mut broker, count) = stopped_with_records(|broker| assert!(!broker.stop().is_zero()));
    let last = segments(&broker.log_of("t", 0), "log").pop().unwrap();
    let bytes = fs::read(&last).unwrap();
    fs::write(&last, &bytes[..bytes.len() - 100]).unwrap();
    broker.start_again();
    broker.wait_until_it_says("a log lacks records that were flushed or committed");
    let mut client = Client::connect(broker.address());
    assert_records(&mut client, "t", 0, count - 1);
    let set_aside = fs::read_dir(broker.data().join("set-aside")).unwrap();
    let records = set_aside.last().unwrap().unwrap().path().join("t-0");
    let dumped = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .arg("dump")
        .arg(records)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&[dumped.stdout, dumped.stderr].concat()).into_owned();
    assert!(said.contains(&(count - 1).to_string()), "{said}");
}

#[test]
fn flipped_bit_damages_only_its_batch() {
    let (mut broker, count) = stopped_with_records(|broker| assert!(!broker.stop().is_zero()));
    let first = segments(&broker.log_of("t", 0), "log").remove(0);
    let file = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(&first)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, 10_000).unwrap();
    file.write_all_at(&[byte[0] ^ 4], 10_000).unwrap();
    let verified = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(["dump", "--verify"])
        .arg(broker.log_of("t", 0))
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&verified.stdout).into_owned()
        + &String::from_utf8_lossy(&verified.stderr);
    assert!(
        !verified.status.success()
            && said.contains("batch is corrupt")
            && said.contains("offset 0"),
        "{said}"
    );
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_records(&mut client, "t", 1, count);
    // No other replica can repair it.
    let fetched = client.try_fetch("t", 0, 0, 1 << 20);
    assert_eq!(fetched.err(), Some(ErrorCode::CorruptMessage));
    assert_eq!(write(&mut client, "t", 0, count), Ok(count));
}

#[test]
fn unopenable_log_is_not_served_and_stays_unchanged() {
    let (mut broker, count) = stopped_with_records(|broker| assert!(!broker.stop().is_zero()));
    let log = broker.log_of("t", 0);
    // After a clean stop, every file must be complete.
    let damage = || fs::write(log.join("partition.metadata"), "version").unwrap();
    damage();
    let before = files_below(&log);
    broker.start_again();
    broker.wait_until_it_says("cannot open a log");
    let mut client = Client::connect(broker.address());
    assert_not_served(&mut client, "t", 0);
    assert_eq!(client.make_topic("t"), 1, "the topic still exists");
    assert_seen(
        &mut client,
        "t",
        (Some(ErrorCode::LeaderNotAvailable), -1, &[1]),
    );
    assert_eq!(client.make_topic("other"), 1);
    assert_seen(&mut client, "other", (None, 1, &[]));
    assert_eq!(write(&mut client, "other", 0, 0), Ok(0));
    assert_not_served(&mut client, "t", 0);
    broker.stop();
    assert!(files_below(&log) == before, "files have changed");

    // The directory was not closed cleanly, so the next start recovers the log and repairs the file.
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_records(&mut client, "t", 0, count);
    assert_eq!(write(&mut client, "t", 0, count), Ok(count));
    broker.stop();

    // The repair is permanent.
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_records(&mut client, "t", 0, count + 1);
    broker.stop();

    damage();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_not_served(&mut client, "t", 0);
    assert_eq!(client.delete_topic("t"), None);
    assert_eq!(client.make_topic("t"), 1);
    assert_eq!(write(&mut client, "t", 0, 0), Ok(0));
    let names: Vec<String> = fs::read_dir(broker.data())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
        .collect();
    assert!(names.iter().any(|name| name.starts_with("t~")), "{names:?}");
    broker.stop();
}

#[test]
fn recreated_topic_keeps_its_log_if_the_commit_position_is_outdated() {
    let mut broker = BrokerProcess::start(&[]);
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    assert_eq!(write(&mut client, "t", 0, 0), Ok(0));
    // The commit position of the metadata log is written without a flush, so an earlier one can
    // return after a power loss.
    let position = broker.data().join("metadata/committed");
    let outdated = fs::read(&position).unwrap();
    assert_eq!(client.delete_topic("t"), None);
    client.make_topic("t");
    for n in 0..3 {
        assert_eq!(write(&mut client, "t", 0, n), Ok(n));
    }
    broker.kill();
    assert_ne!(fs::read(&position).unwrap(), outdated);
    fs::write(&position, outdated).unwrap();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    assert_records(&mut client, "t", 0, 3);
}
