//! AlterReplicaLogDirs, and the future replicas of DescribeLogDirs.

use std::time::{Duration, Instant};

use kafka_protocol::messages::DescribeLogDirsRequest;
use klamm_base::ErrorCode::*;

use crate::support::{Client, DEADLINE, TestNode};

const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second=0";

/// All replicas, as `a t-0` or `b t-0 future, 3 behind`.
fn replicas(client: &mut Client) -> Vec<String> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut all = Vec::new();
    for dir in client.call(4, &request).results {
        let name = dir.log_dir.rsplit('/').next().unwrap();
        for topic in &dir.topics {
            all.extend(topic.partitions.iter().map(|it| {
                let future = it
                    .is_future_key
                    .then(|| format!(" future, {} behind", it.offset_lag));
                let (number, future) = (it.partition_index, future.unwrap_or_default());
                format!("{name} {}-{number}{future}", *topic.name)
            }));
        }
    }
    all
}

#[test]
fn alter_replica_log_dirs_starts_cancels_and_rejects_moves() {
    let node = TestNode::start(&["log.dirs={data}/a,{data}/b,/proc/version/c", THROTTLE]);
    let [a, b, offline] = [0, 1, 2].map(|n| node.node().data_dirs()[n].to_str().unwrap());
    let mut client = node.connect();
    client.make_topic("t");
    client.produce("t", &[b"one", b"two", b"three"]);
    let long = "x".repeat(249);
    for version in 1..=2 {
        assert_eq!(client.alter_log_dirs(version, &[("t", 0, b)]), [None]);
        assert_eq!(replicas(&mut client), ["a t-0", "b t-0 future, 3 behind"]);
        assert_eq!(client.alter_log_dirs(version, &[("t", 0, a)]), [None]);
        assert_eq!(replicas(&mut client), ["a t-0"]);
        for (asked, code) in [
            (("t", 0, "/elsewhere"), LogDirNotFound),
            (("t", 0, "b"), LogDirNotFound),
            (("t", 0, offline), KafkaStorageError),
            (("t", -1, b), UnknownTopicOrPartition),
            (("../t", 0, b), UnknownTopicOrPartition),
            ((&long, 0, b), InvalidTopicException),
        ] {
            assert_eq!(
                client.alter_log_dirs(version, &[asked]),
                [Some(code)],
                "{asked:?}"
            );
        }
    }

    // Without the request, the new replica would go to the directory that has none.
    let preferred = client.alter_log_dirs(2, &[("u", 0, a)]);
    assert_eq!(preferred, [Some(UnknownTopicOrPartition)]);
    client.make_topic("u");
    assert_eq!(replicas(&mut client), ["a t-0", "a u-0"]);
    // An empty log needs no bytes of the throttle.
    assert_eq!(client.alter_log_dirs(2, &[("u", 0, b)]), [None]);
    let deadline = Instant::now() + DEADLINE;
    while replicas(&mut client) != ["a t-0", "b u-0"] {
        assert!(Instant::now() < deadline, "{:?}", replicas(&mut client));
        std::thread::sleep(Duration::from_millis(10));
    }
}
