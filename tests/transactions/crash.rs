//! `kill -9` at each crash point of a transaction, followed by a restart. The transaction has the
//! outcome that was decided, in every partition and for the offsets; the producer continues, and
//! nothing hangs.
//!
//! The crash points are those of `base/crash_point.rs`, in debug builds only.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use klamm_base::ErrorCode::{self, *};
use rdkafka::TopicPartitionList;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::Offset;

use crate::support::Client;
use crate::support::process::{BrokerProcess, Launch};
use crate::transactions::by_hand::*;

const PARTITIONS: i32 = 3;
const WAIT: Duration = Duration::from_secs(60);

/// Before the outcome is durable: after a crash here, nothing is decided.
const UNDECIDED: &[&str] = &[
    "transaction-id-taken",
    "transaction-partitions-added",
    "transaction-offsets-staged",
    "transaction-ending",
];

/// After the outcome is durable. There is a marker for each of three partitions and one for the
/// group's offsets, so the third is in the middle.
const DECIDED: &[&str] = &[
    "transaction-prepared",
    "transaction-marker-appended",
    "transaction-marker-appended:3",
    "transaction-marker-written",
    "transaction-marker-written:4",
    "transaction-markers-written",
    "transaction-complete",
];

fn crashing_at(point: &str) -> BrokerProcess {
    Launch::with(&[
        "num.partitions=3",
        "transaction.state.log.num.partitions=1",
        "offsets.topic.num.partitions=1",
    ])
    .in_memory()
    .crashing_at(point)
    .start()
}

/// Waits until the broker died at its crash point, and starts it again.
fn revive(broker: &mut BrokerProcess, point: &str) {
    let (status, said) = broker.wait();
    assert_eq!(
        status.signal(),
        Some(9),
        "the broker did not stop at {point}:\n{said}"
    );
    broker.start_again();
}

/// Writes `value` to every partition and an offset in one transaction, and requests its end.
fn transact(
    txn: &mut Txn,
    client: &mut Client,
    value: &str,
    offset: i64,
    commits: bool,
) -> Result<(), ErrorCode> {
    for partition in 0..PARTITIONS {
        txn.send(client, "out", partition, value)?;
    }
    txn.commit_offset(client, "g", "out", offset)?;
    patiently(|| txn.try_end(client, commits))
}

fn assert_outcome(client: &mut Client, values: &[&str], offset: i64, when: &str) {
    for partition in 0..PARTITIONS {
        assert_eq!(
            read_settled(client, "out", partition),
            values,
            "{when}, partition {partition}"
        );
    }
    assert_eq!(
        patiently(|| stable_offset(client, "g", "out")),
        Ok(offset),
        "{when}: offsets and records have different outcomes"
    );
}

/// The producer dies with the broker. A new producer with the same id finds one outcome, and the
/// old one is fenced.
fn new_producer_finds_one_outcome(point: &str, speaks: Speaks, commits: bool) {
    let when = format!(
        "{point}, {speaks:?}, {}",
        if commits { "commit" } else { "abort" }
    );
    let mut broker = crashing_at(point);
    let mut client = Client::connect(broker.address());
    client.make_topic("out");
    let mut former = Txn::try_init(&mut client, "t", speaks);
    if let Ok(former) = &mut former {
        // The response may or may not arrive before the broker dies.
        let answer = transact(&mut former.clone(), &mut client, "first", 77, commits);
        assert!(
            matches!(answer, Ok(()) | Err(NetworkException)),
            "{when}: {answer:?}"
        );
    }
    revive(&mut broker, &when);

    let mut client = Client::connect(broker.address());
    let mut newer = Txn::init(&mut client, "t", speaks);
    let held = former.as_ref().map_or((newer.producer_id, 0), |former| {
        (former.producer_id, former.epoch)
    });
    assert!(
        newer.producer_id == held.0 && newer.epoch > held.1,
        "{when}: {newer:?} does not fence {held:?}"
    );
    let (mut values, offset) = if DECIDED.contains(&point) && commits {
        (vec!["first"], 77)
    } else {
        (vec![], -1)
    };
    assert_outcome(&mut client, &values, offset, &when);
    if let Ok(former) = &mut former {
        let late = former.batch("out", 0, "late");
        let produced = former.produce_as(
            &mut client,
            if speaks == Speaks::V1 { 11 } else { 12 },
            "out",
            0,
            late,
        );
        assert_eq!(
            produced,
            Err(InvalidProducerEpoch),
            "{when}: the former producer is not fenced"
        );
        assert_eq!(
            former.try_end(&mut client, true),
            Err(ProducerFenced),
            "{when}: the former producer is not fenced"
        );
    }
    assert_eq!(
        transact(&mut newer, &mut client, "second", 78, true),
        Ok(()),
        "{when}"
    );
    values.push("second");
    assert_outcome(&mut client, &values, 78, &when);
    broker.stop();
}

fn new_producers_find_one_outcome(speaks: Speaks, commits: bool) {
    if cfg!(debug_assertions) {
        UNDECIDED
            .iter()
            .chain(DECIDED)
            .for_each(|point| new_producer_finds_one_outcome(point, speaks, commits));
    }
}

#[test]
fn commit_of_version_1_survives_every_crash() {
    new_producers_find_one_outcome(Speaks::V1, true);
}

#[test]
fn abort_of_version_1_survives_every_crash() {
    new_producers_find_one_outcome(Speaks::V1, false);
}

#[test]
fn commit_of_version_2_survives_every_crash() {
    new_producers_find_one_outcome(Speaks::V2, true);
}

#[test]
fn abort_of_version_2_survives_every_crash() {
    new_producers_find_one_outcome(Speaks::V2, false);
}

/// The producer survives the broker and repeats the request that got no response. With version 2
/// the broker recognises the retry.
#[test]
fn repeated_end_of_version_2_is_accepted() {
    for point in ["transaction-ending"].iter().chain(DECIDED) {
        for commits in [true, false] {
            let mut broker = crashing_at(point);
            let mut client = Client::connect(broker.address());
            client.make_topic("out");
            let mut txn = Txn::init(&mut client, "t", Speaks::V2);
            let answer = transact(&mut txn.clone(), &mut client, "first", 77, commits);
            assert!(
                matches!(answer, Ok(()) | Err(NetworkException)),
                "{point}: {answer:?}"
            );
            revive(&mut broker, point);

            let mut client = Client::connect(broker.address());
            txn.end(&mut client, commits);
            assert_eq!(
                txn.epoch, 1,
                "{point}: a repeated EndTxn raises the epoch once"
            );
            assert_eq!(
                transact(&mut txn, &mut client, "second", 78, true),
                Ok(()),
                "{point}"
            );
            assert_eq!(txn.epoch, 2);
            assert_outcome(
                &mut client,
                if commits {
                    &["first", "second"]
                } else {
                    &["second"]
                },
                78,
                point,
            );
            broker.stop();
        }
    }
}

fn settings(broker: &BrokerProcess) -> ClientConfig {
    let mut settings = ClientConfig::new();
    settings
        .set("bootstrap.servers", broker.bootstrap())
        .set("retry.backoff.ms", "20")
        .set("reconnect.backoff.ms", "20")
        .set("reconnect.backoff.max.ms", "100");
    settings
}

/// One librdkafka transaction over all partitions and the offsets of a group. The broker dies at
/// `point`; the producer only notices a delay.
fn librdkafka_goes_on(point: &str, commits: bool) {
    let mut broker = crashing_at(point);
    Client::connect(broker.address()).make_topic("out");
    let producer: BaseProducer = settings(&broker)
        .set("transactional.id", "t")
        .create()
        .unwrap();
    let group = settings(&broker)
        .set("group.id", "g")
        .create::<BaseConsumer>()
        .unwrap();
    let outcome = std::thread::spawn(move || {
        producer.init_transactions(WAIT).unwrap();
        producer.begin_transaction().unwrap();
        for partition in 0..PARTITIONS {
            producer
                .send(
                    BaseRecord::<(), str>::to("out")
                        .payload("first")
                        .partition(partition),
                )
                .unwrap();
        }
        let mut offsets = TopicPartitionList::new();
        offsets
            .add_partition_offset("out", 0, Offset::Offset(77))
            .unwrap();
        let metadata = group.group_metadata().unwrap();
        producer
            .send_offsets_to_transaction(&offsets, &metadata, WAIT)
            .unwrap();
        producer.flush(WAIT).unwrap();
        if commits {
            producer.commit_transaction(WAIT).unwrap()
        } else {
            producer.abort_transaction(WAIT).unwrap()
        }
        producer
    });
    revive(&mut broker, point);
    let producer = outcome
        .join()
        .unwrap_or_else(|_| panic!("{point}: the producer failed"));

    producer.begin_transaction().unwrap();
    for partition in 0..PARTITIONS {
        producer
            .send(
                BaseRecord::<(), str>::to("out")
                    .payload("second")
                    .partition(partition),
            )
            .unwrap();
    }
    producer.commit_transaction(WAIT).unwrap();

    let expected: &[&str] = if commits {
        &["first", "second"]
    } else {
        &["second"]
    };
    let mut client = Client::connect(broker.address());
    assert_outcome(&mut client, expected, if commits { 77 } else { -1 }, point);
    let consumed = consumed(&broker, PARTITIONS as usize * expected.len());
    for partition in 0..PARTITIONS {
        let values = consumed
            .iter()
            .filter(|(of, _)| *of == partition)
            .map(|(_, value)| &**value);
        assert_eq!(
            values.collect::<Vec<_>>(),
            expected,
            "{point}, partition {partition}, read by librdkafka"
        );
    }
    broker.stop();
}

/// Partitions and values that librdkafka reads with `read_committed`.
fn consumed(broker: &BrokerProcess, wanted: usize) -> Vec<(i32, String)> {
    let consumer: BaseConsumer = settings(broker)
        .set("group.id", "reader")
        .set("isolation.level", "read_committed")
        .create()
        .unwrap();
    let mut assignment = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        assignment
            .add_partition_offset("out", partition, Offset::Beginning)
            .unwrap();
    }
    consumer.assign(&assignment).unwrap();
    let mut values = Vec::new();
    while values.len() < wanted {
        let message = consumer
            .poll(WAIT)
            .expect("the next record arrives in time")
            .unwrap();
        values.push((
            message.partition(),
            String::from_utf8(message.payload().unwrap().to_vec()).unwrap(),
        ));
    }
    values
}

#[test]
fn librdkafka_commits_through_kill_9() {
    librdkafka_goes_on("transaction-partitions-added", true);
    librdkafka_goes_on("transaction-prepared", true);
    librdkafka_goes_on("transaction-marker-appended:3", true);
}

#[test]
fn librdkafka_aborts_through_kill_9() {
    librdkafka_goes_on("transaction-offsets-staged", false);
    librdkafka_goes_on("transaction-ending", false);
    librdkafka_goes_on("transaction-marker-written", false);
}
