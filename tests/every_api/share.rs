//! Share groups as work queues: locks, retries, dead letters, and the commands of an operator.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use klamm_base::ErrorCode;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::owned::{Record, decode};

use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, text, topic_name};
use crate::support::process::BrokerProcess;
use crate::support::share::{ACCEPT, GROUP, REJECT, RELEASE, Session, create_group};
use crate::support::waiting::eventually;

pub const DEAD_LETTERS: [&str; 3] = [
    "errors.deadletterqueue.topic.name=dlq.jobs",
    "errors.deadletterqueue.copy.record.enable=true",
    "share.delivery.count.limit=2",
];

/// A broker with four jobs, and a group with these settings.
pub fn queue(settings: &[&str]) -> BrokerProcess {
    let broker = BrokerProcess::start(&["group.share.min.record.lock.duration.ms=1000"]);
    let mut client = Client::connect(broker.address());
    client.create_topic("jobs", &[]);
    client.produce("jobs", &[b"a", b"b", b"c", b"d"]);
    if settings.contains(&DEAD_LETTERS[0]) {
        client.create_topic(
            "dlq.jobs",
            &[("errors.deadletterqueue.group.enable", "true")],
        );
    }
    create_group(broker.address(), "jobs", settings);
    broker
}

pub fn member(broker: &BrokerProcess) -> Session {
    eventually("a leader", || {
        Session::open(broker.address(), "jobs", 0).ok()
    })
}

pub fn run(broker: &BrokerProcess, line: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args(line.split(' '))
        .args(["--bootstrap-server", &broker.bootstrap()])
        .output()
        .unwrap()
}

/// The output of a command, with single spaces.
pub fn klamm(broker: &BrokerProcess, line: &str) -> String {
    let output = run(broker, line);
    assert!(output.status.success(), "{line}: {output:?}");
    Vec::from_iter(String::from_utf8(output.stdout).unwrap().split_whitespace()).join(" ")
}

#[track_caller]
pub fn assert_prints(broker: &BrokerProcess, line: &str, words: &str) {
    let printed = klamm(broker, line);
    assert!(printed.contains(words), "{line}: {printed}");
}

/// Waits for dead letters; returns the value and the values of Kafka's headers of each.
pub fn dead_letters(client: &mut Client, count: i64) -> Vec<String> {
    let fetched = eventually("dead letters", || {
        client
            .try_fetch("dlq.jobs", 0, 0, 1 << 20)
            .ok()
            .filter(|it| it.high_watermark >= count)
    });
    let line = |record: Record| {
        let values = [record.value]
            .into_iter()
            .chain(record.headers.into_iter().take(6).map(|it| it.1));
        let words: Vec<_> = values
            .map(|it| String::from_utf8(it.unwrap_or_default().into()).unwrap())
            .collect();
        words.join(" ")
    };
    decode(&fetched.records, 1 << 20)
        .flat_map(|batch| Vec::from_iter(batch.unwrap().records().map(|it| line(it.unwrap()))))
        .collect()
}

#[test]
fn members_share_a_partition_and_acknowledgements_survive_a_kill() {
    let mut broker = queue(&[]);
    let (mut one, mut two) = (member(&broker), member(&broker));
    assert_eq!(one.take(2), [(0, 1), (1, 1)]);
    assert_eq!(two.take(9), [(2, 1), (3, 1)]);
    assert_eq!(two.fetch(9, 0), Ok(vec![]));
    assert_eq!(
        two.acknowledge(&[(0, ACCEPT)]),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(two.acknowledge(&[(2, 9)]), Err(ErrorCode::InvalidRequest));
    one.acknowledge(&[(0, RELEASE), (1, ACCEPT)]).unwrap();
    two.acknowledge(&[(2, REJECT)]).unwrap();
    one.epoch += 5;
    assert_eq!(one.fetch(9, 0), Err(ErrorCode::InvalidShareSessionEpoch));
    broker.kill();
    broker.start_again();
    assert_eq!(member(&broker).take(9), [(0, 2), (3, 1)]);
}

#[test]
fn records_of_a_closed_connection_are_delivered_again_at_once() {
    let broker = queue(&[
        "share.record.lock.duration.ms=60000",
        "share.retry.backoff.ms=60000",
    ]);
    assert_eq!(member(&broker).take(9).len(), 4);
    assert_eq!(member(&broker).take(2), [(0, 2), (1, 2)]);
}

#[test]
fn records_with_an_expired_lock_are_delivered_again_after_the_delay() {
    let broker = queue(&[
        "share.record.lock.duration.ms=1000",
        "share.retry.backoff.ms=500",
    ]);
    let (mut slow, mut other, start) = (member(&broker), member(&broker), Instant::now());
    assert_eq!(slow.take(9).len(), 4);
    assert_eq!(other.take(1), [(0, 2)]);
    assert!(start.elapsed() > Duration::from_millis(1490));
    assert_eq!(
        slow.acknowledge(&[(0, ACCEPT)]),
        Err(ErrorCode::InvalidRecordState)
    );
}

#[test]
fn dead_letters_wait_for_their_topic_and_are_sent_back_once() {
    let mut broker = queue(&DEAD_LETTERS);
    Client::connect(broker.address()).delete_topic("dlq.jobs");
    let mut worker = member(&broker);
    worker.take(9);
    worker
        .acknowledge(&[(0, ACCEPT), (1, REJECT), (2, RELEASE), (3, ACCEPT)])
        .unwrap();
    assert_eq!(worker.take(9), [(2, 2)]);
    worker.acknowledge(&[(2, RELEASE)]).unwrap();
    broker.wait_until_it_says("topic dlq.jobs does not exist");
    broker.kill();
    broker.start_again();
    let (mut worker, mut client) = (member(&broker), Client::connect(broker.address()));
    client.create_topic(
        "dlq.jobs",
        &[("errors.deadletterqueue.group.enable", "true")],
    );
    eventually("a written dead letter", || {
        assert_eq!(worker.fetch(9, 100).unwrap_or_default(), []);
        client.read_from("dlq.jobs", 0, 0).pop()
    });
    assert_eq!(
        dead_letters(&mut client, 2),
        [
            "b jobs 0 1 workers 1 Offset rejected by client.",
            "c jobs 0 2 workers 2 Offset delivery count exceeded the threshold."
        ]
    );
    klamm(&broker, "share redrive workers");
    assert_eq!(client.read_from("jobs", 0, 4), []);
    for _ in 0..2 {
        klamm(&broker, "share redrive workers --execute");
        assert_eq!(
            client.read_from("jobs", 0, 4),
            [(4, b"b".to_vec()), (5, b"c".to_vec())]
        );
    }
    assert_eq!(worker.take(9), [(4, 1), (5, 1)]);
}

#[test]
fn dead_letters_without_a_copy_are_sent_back_from_their_origin() {
    // Copies are off, or the record is too large for the topic.
    for (settings, limit) in [(&DEAD_LETTERS[..1], "100000"), (&DEAD_LETTERS[..], "1000")] {
        let (broker, large) = (queue(settings), vec![b'x'; 2000]);
        let mut client = Client::connect(broker.address());
        klamm(
            &broker,
            &format!("topic alter dlq.jobs -c max.message.bytes={limit}"),
        );
        client.produce("jobs", &[&large]);
        let mut worker = member(&broker);
        assert_eq!(worker.take(9).len(), 5);
        worker.acknowledge(&[(4, REJECT)]).unwrap();
        assert_eq!(
            dead_letters(&mut client, 1),
            [" jobs 0 4 workers 1 Offset rejected by client."]
        );
        klamm(&broker, "share redrive workers --execute");
        assert_eq!(client.read_from("jobs", 0, 5), [(5, large)]);
    }
}

#[test]
fn a_dead_letter_is_not_sent_to_a_topic_that_its_group_does_not_read() {
    let broker = queue(&DEAD_LETTERS);
    let mut client = Client::connect(broker.address());
    client.create_topic("payments", &[]);
    let headers = [
        ("__dlq.errors.topic", "payments"),
        ("__dlq.errors.partition", "0"),
        ("__dlq.errors.offset", "0"),
        ("__dlq.errors.group", "workers"),
    ];
    let headers = headers
        .iter()
        .map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
    let mut forged = BatchBuilder::new(Codec::None);
    forged.push(-1, None, Some(b"pay"), headers);
    client
        .try_produce("dlq.jobs", 0, -1, forged.build())
        .unwrap();
    let output = run(&broker, "share redrive workers --execute");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("not from a partition that the group reads"),
        "{output:?}"
    );
    assert_eq!(client.read_from("payments", 0, 0), []);
}

#[test]
fn dead_letters_reach_a_topic_on_another_node() {
    let cluster = Cluster::start(
        3,
        &["errors.deadletterqueue.auto.create.topics.enable=true"],
    );
    cluster.create_topic(0, "jobs", 3, 3);
    let address = cluster.nodes[0].address();
    create_group(address, "jobs", &DEAD_LETTERS);
    for partition in 0..3 {
        let mut leader = cluster.connect(cluster.leader("jobs", partition as usize));
        leader
            .try_produce("jobs", partition, -1, batch(&[b"a"]))
            .unwrap();
        let mut worker = Session::open(address, "jobs", partition).unwrap();
        worker.take(1);
        worker.acknowledge(&[(0, REJECT)]).unwrap();
    }
    let mut letters = dead_letters(&mut cluster.connect(cluster.leader("dlq.jobs", 0)), 3);
    letters.sort();
    assert_eq!(
        letters,
        [0, 1, 2].map(|n| format!("a jobs {n} 0 workers 1 Offset rejected by client."))
    );
}

#[test]
fn deleted_records_are_skipped() {
    let broker = queue(&[]);
    let mut worker = member(&broker);
    worker.take(1);
    worker.acknowledge(&[(0, RELEASE)]).unwrap();
    Client::connect(broker.address())
        .delete_records("jobs", 3)
        .unwrap();
    assert_eq!(worker.take(9), [(3, 1)]);
}

#[test]
fn operators_see_reset_and_delete_a_share_group() {
    let broker = queue(&[]);
    let mut worker = member(&broker);
    worker.take(9);
    worker
        .acknowledge(&[(0, ACCEPT), (1, RELEASE), (2, ACCEPT), (3, ACCEPT)])
        .unwrap();
    drop(worker);
    assert_prints(&broker, "group list --type share", "workers");
    // Start offset 1, end offset 4, lag 1.
    assert_prints(&broker, "group describe workers", "jobs 0 1 4 1");
    klamm(
        &broker,
        "group reset-offsets workers --topic jobs --to-offset 2 --execute",
    );
    assert_eq!(member(&broker).take(9), [(2, 1), (3, 1)]);
    klamm(&broker, "group delete workers --yes");
    create_group(broker.address(), "jobs", &[]);
    assert_eq!(member(&broker).take(1), [(0, 1)]);
}

#[test]
fn an_added_partition_has_a_lag_and_is_read_from_its_first_record() {
    let broker = queue(&[]);
    assert_eq!(member(&broker).take(9).len(), 4);
    klamm(
        &broker,
        "config alter --group workers --config share.auto.offset.reset=latest",
    );
    klamm(&broker, "topic add-partitions jobs -n 1");
    let mut client = Client::connect(broker.address());
    eventually("the new partition", || {
        client.try_produce("jobs", 1, -1, batch(&[b"e", b"f"])).ok()
    });
    // Start offset 0, end offset 2, lag 2.
    assert_prints(&broker, "group describe workers", "jobs 1 0 2 2");
    let printed = klamm(&broker, "consume jobs --share-group workers -e");
    assert!(printed.contains("e f"), "{printed}");
}

#[test]
fn a_fetch_quota_delays_records_but_no_acknowledgement() {
    let broker = queue(&[]);
    let mut client = Client::connect(broker.address());
    client.produce("jobs", &[&[0; 900_000]]);
    client.produce("jobs", &[b"later"]);
    let mut worker = member(&broker);
    assert_eq!(worker.take(4).len(), 4);
    // The large record costs a quarter of an hour.
    klamm(&broker, "quota set --client-id * --fetch 1KB");
    assert_eq!((worker.take(1), worker.throttle_ms), (vec![(4, 1)], 0));
    assert_eq!((worker.fetch(9, 0), worker.throttle_ms), (Ok(vec![]), 0));
    worker
        .acknowledge(&[0, 1, 2, 3, 4].map(|it| (it, ACCEPT)))
        .unwrap();
    assert_eq!(worker.fetch(9, 0), Ok(vec![]));
    assert!(worker.throttle_ms > 600_000, "{}", worker.throttle_ms);
}

#[test]
fn a_clean_restart_is_no_failed_delivery() {
    let mut broker = queue(&DEAD_LETTERS);
    for _ in 0..2 {
        let mut worker = member(&broker);
        assert_eq!(worker.take(1), [(0, 1)]);
        broker.stop();
        broker.start_again();
    }
}

#[test]
fn deleted_records_get_no_dead_letters() {
    let broker = queue(&DEAD_LETTERS);
    let (mut worker, mut client) = (member(&broker), Client::connect(broker.address()));
    assert_eq!(worker.take(9).len(), 4);
    client.delete_records("jobs", 3).unwrap();
    worker
        .acknowledge(&[0, 1, 2, 3].map(|it| (it, REJECT)))
        .unwrap();
    assert_eq!(
        dead_letters(&mut client, 1),
        ["d jobs 0 3 workers 1 Offset rejected by client."]
    );
}

#[test]
fn oversized_and_repeated_lists_are_rejected_with_their_limit() {
    let broker = queue(&[]);
    let mut client = Client::connect(broker.address());
    let request = ShareFetchRequest::default()
        .with_group_id(Some(text(GROUP).into()))
        .with_member_id(Some(text("m")));
    let forgotten = ForgottenTopic::default().with_partitions((0..30_000).collect());
    let many = request.clone().with_forgotten_topics_data(vec![forgotten]);
    let entry = FetchPartition::default()
        .with_acknowledgement_batches(vec![AcknowledgementBatch::default()]);
    let repeated = request
        .with_share_session_epoch(1)
        .with_topics(vec![FetchTopic::default().with_partitions(vec![entry; 2])]);
    let subscription = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text("m"))
        .with_subscribed_topic_names(Some(vec![topic_name("t"); 2000]));
    let errors = [
        client.call(2, &many).error_message,
        client.call(2, &repeated).error_message,
        client.call(1, &subscription).error_message,
    ];
    for (error, limit) in errors
        .into_iter()
        .zip(["20000 more", "one list", "1000 more"])
    {
        assert!(
            error.as_ref().is_some_and(|it| it.contains(limit)),
            "{error:?}"
        );
    }
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("jobs"))
        .with_partitions(vec![0; 1000]);
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(GROUP).into())
        .with_topics(Some(vec![topic; 100]));
    let described = client.call(
        1,
        &DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]),
    );
    let topics = described.groups[0].topics.iter();
    assert_eq!(topics.map(|it| it.partitions.len()).sum::<usize>(), 1);
}
