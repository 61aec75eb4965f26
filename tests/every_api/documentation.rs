//! Generates `docs/protocol.md` from the table of APIs and compares it with the ApiVersions
//! response of Apache Kafka 4.4.0.
//!
//! `KLAMM_REGENERATE=1 cargo test --test integration every_api::documentation` writes the page.
//! Each difference from Kafka needs a note with the reason; a note without a difference fails the
//! test.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

use klamm_base::metadata::features::SUPPORTED;
use klamm_broker::api::table::{APIS, for_clients};

const KAFKA_APIS: &str = include_str!("kafka-4.4.0-apis.tsv");
const KAFKA_FEATURES: &str = include_str!("kafka-4.4.0-features.tsv");

const INTRODUCTION: &str = "\
# Protocol

This page is generated from the table in `src/broker/api/table.rs`. After a change, run
`KLAMM_REGENERATE=1 cargo test --test integration every_api::documentation`.

klamm supports the listed versions completely, with the errors and messages of Apache Kafka 4.4.0
unless the last column describes a difference. Clients learn the versions from ApiVersions and need
no configuration.

These rules apply to all APIs:

- **Unsupported requests.** klamm closes the connection after a request with an unlisted API or
  version, or with lengths that do not match its body. The exception is ApiVersions: klamm answers
  an unknown version in version 0 with UNSUPPORTED_VERSION (KIP-511).
- **Order.** Responses on one connection have the order of the requests.
- **Changes of topics and configuration.** klamm responds when the broker that received the request
  has applied the change. Later requests on the connection wait, so they see it. Kafka responds
  earlier, and its clients retry.
- **Controller.** Every broker accepts requests about the cluster and passes them to the controller.
  Clients may treat any broker as the controller.
- **Quotas.** Clients above a quota get `throttle_time_ms`, and klamm handles their next request
  after that time (KIP-219).
- **Authorization.** With `authorizer.class.name=StandardAuthorizer`, every API needs the same
  permissions as in Kafka, with the same errors. Without it, every client may do everything, and responses
  list all operations as authorized.
";

/// How an API differs from Kafka, in versions or behaviour.
const NOTES: &[(&str, &str)] = &[
    (
        "Produce",
        "ApiVersions lists versions 0 to 2, but they close the connection, as in Kafka: old librdkafka versions compress only if they are listed (KAFKA-18659). After a retriable error, the next batches of an idempotent producer get the same error instead of OUT_OF_ORDER_SEQUENCE_NUMBER. With acks=1, or with one replica in sync, a write can time out while it waits for the disk, but not within 5 s.",
    ),
    (
        "Fetch",
        "A broker that has lost contact with the other nodes answers NOT_LEADER_OR_FOLLOWER to fetches that have waited without getting records. Its next Metadata response on that connection lists only the other brokers.",
    ),
    (
        "Metadata",
        "When a request creates a topic, klamm responds when the topic is usable. Kafka responds with UNKNOWN_TOPIC_OR_PARTITION first. When a broker is killed, requests for specific topics wait up to 500 ms for the new leaders. While no broker is alive, the response lists the fenced ones.",
    ),
    (
        "FindCoordinator",
        "A broker that has lost contact with the other nodes closes the connection instead of returning itself as the coordinator again.",
    ),
    (
        "DescribeConfigs",
        "If a broker config in another unit sets a topic config, klamm reports it as the source; Kafka reports DEFAULT_CONFIG. A resource that is requested twice is returned once. Loggers (BROKER_LOGGER) have the names of klamm's modules.",
    ),
    (
        "AlterConfigs",
        "klamm rejects unknown broker configs; Kafka stores them. A cluster has no dynamic default of `min.insync.replicas` until one is set, and it can be deleted; Kafka always keeps one.",
    ),
    (
        "IncrementalAlterConfigs",
        "As AlterConfigs. For an unknown operation, klamm returns INVALID_REQUEST for every resource; Kafka returns UNKNOWN_SERVER_ERROR for topics.",
    ),
    (
        "CreateTopics",
        "`__consumer_offsets`, `__transaction_state` and `__share_group_state` always have `cleanup.policy=compact`. AlterConfigs and IncrementalAlterConfigs reject other values with INVALID_CONFIG, because records would be lost.",
    ),
    (
        "DeleteTopics",
        "`__consumer_offsets`, `__transaction_state` and `__share_group_state` are not deleted, and neither is the [registry's topic](schemas.md#storage) while it has schemas: INVALID_TOPIC_EXCEPTION. `klamm topic delete --force` deletes them.",
    ),
    (
        "CreatePartitions",
        "`__consumer_offsets`, `__transaction_state` and `__share_group_state` get no new partitions: INVALID_PARTITIONS. Kafka adds them, and groups lose their committed offsets.",
    ),
    (
        "AlterReplicaLogDirs",
        "Moves also start while another log directory is offline, and on a cordoned node. They run one after the other, and a restart begins the copy again.",
    ),
    (
        "DescribeLogDirs",
        "A node has all of its directories cordoned, or none.",
    ),
    (
        "DescribeTopicPartitions",
        "For an empty topic name, klamm returns INVALID_TOPIC_EXCEPTION for that name; Kafka returns UNKNOWN_SERVER_ERROR for all.",
    ),
    (
        "AddPartitionsToTxn",
        "If the markers of the previous transaction are still being written, klamm waits up to `add.partitions.to.txn.retry.backoff.max.ms` before it returns CONCURRENT_TRANSACTIONS. Kafka rejects explicit requests at once. The same applies to AddOffsetsToTxn.",
    ),
    (
        "CreateAcls",
        "The host of an ACL may be a network, such as 10.1.0.0/16, at every level of `metadata.version`. Kafka needs level 32.",
    ),
    (
        "EndTxn",
        "If the coordinator has already aborted the transaction, a commit returns PRODUCER_FENCED. Kafka returns INVALID_TXN_STATE (KAFKA-20785).",
    ),
    (
        "AlterPartitionReassignments",
        "A new request for a partition that is still being reassigned replaces only the target: a cancellation restores the replicas from before the first request. Kafka's controller also keeps replicas of the first target. klamm rejects a partition that is listed twice with INVALID_REQUEST.",
    ),
    (
        "ConsumerGroupHeartbeat",
        "While a group changes, klamm asks for heartbeats ten times as often. The same applies to share groups and streams groups. A classic group becomes a consumer group only between its rebalances; until then, klamm returns COORDINATOR_LOAD_IN_PROGRESS.",
    ),
    (
        "GetTelemetrySubscriptions",
        "ApiVersions lists it while a subscription exists. Kafka lists it if a plugin receives the metrics.",
    ),
    (
        "PushTelemetry",
        "As GetTelemetrySubscriptions. The metrics appear in `/metrics`.",
    ),
    (
        "ShareFetch",
        "klamm responds as soon as it has a record, and ignores `min_bytes` and `batch_size`. Only incomplete records count towards `share.partition.max.record.locks`, so one slow record does not stop its partition. A client above its fetch quota is throttled only when it has no records to acknowledge.",
    ),
    (
        "StreamsGroupHeartbeat",
        "Members that use version 1 get warm-up tasks. A group without running members accepts a new topology; Kafka needs a new group.",
    ),
    (
        "AddRaftVoter",
        "The node must have joined; the endpoints in the request are ignored. Only Kafka's controllers send version 1.",
    ),
    (
        "RemoveRaftVoter",
        "Another node may become a voter instead. klamm rejects a change after which no majority of the voters would be running.",
    ),
    (
        "DescribeQuorum",
        "Voters have the endpoints of their brokers: the quorum uses the same listeners.",
    ),
];

/// APIs that klamm does not serve, and why.
const ABSENT: &[(&[&str], &str)] = &[
    (
        &["StreamsGroupTopologyDescriptionUpdate"],
        "clients send it only if the broker asks for it; Kafka does so only with a Java plugin that stores the descriptions",
    ),
    (
        &["UnregisterController"],
        "a node has one registration for all its roles; UnregisterBroker and `klamm cluster remove` remove it",
    ),
];

/// Features that klamm lacks, and why.
const ABSENT_FEATURES: &[(&str, &str)] = &[(
    "kraft.version",
    "klamm's quorum stores its voters in its own log",
)];

/// Name, lowest and highest version by key.
fn kafka_apis() -> BTreeMap<i16, (&'static str, i16, i16)> {
    let row = |line: &'static str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let [key, name, min, max] = fields[..] else {
            panic!("{line}")
        };
        (
            key.parse().unwrap(),
            (name, min.parse().unwrap(), max.parse().unwrap()),
        )
    };
    KAFKA_APIS.lines().skip(1).map(row).collect()
}

/// Lowest and highest level by name.
fn kafka_features() -> BTreeMap<&'static str, (i16, i16)> {
    let row = |line: &'static str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let [name, min, max] = fields[..] else {
            panic!("{line}")
        };
        (name, (min.parse().unwrap(), max.parse().unwrap()))
    };
    KAFKA_FEATURES.lines().skip(1).map(row).collect()
}

fn range(min: i16, max: i16) -> String {
    if min == max {
        min.to_string()
    } else {
        format!("{min}–{max}")
    }
}

fn reason(name: &str) -> Option<&'static str> {
    ABSENT
        .iter()
        .find(|(names, _)| names.contains(&name))
        .map(|(_, reason)| *reason)
}

fn protocol_md() -> String {
    let kafka = kafka_apis();
    let mut page = INTRODUCTION.to_owned();
    page.push_str("\n## Supported APIs\n\n| Key | API | klamm | Kafka 4.4.0 | Differences |\n|--:|---|---|---|---|\n");
    for api in for_clients() {
        let theirs = kafka
            .get(&api.key)
            .map_or("—".to_owned(), |(_, min, max)| range(*min, *max));
        let note = NOTES
            .iter()
            .find(|(name, _)| *name == api.name)
            .map_or("", |(_, note)| note);
        writeln!(
            page,
            "| {} | {} | {} | {theirs} | {note} |",
            api.key,
            api.name,
            range(api.advertised_min, api.max)
        )
        .unwrap();
    }
    page.push_str(
        "\n## Unsupported APIs\n\n| Key | API | Kafka 4.4.0 | Why |\n|--:|---|---|---|\n",
    );
    for (key, (name, min, max)) in kafka
        .iter()
        .filter(|(key, _)| APIS.iter().all(|api| api.key != **key))
    {
        writeln!(
            page,
            "| {key} | {name} | {} | {} |",
            range(*min, *max),
            reason(name).unwrap_or_default()
        )
        .unwrap();
    }
    page.push_str("\nBrokers and controllers use klamm's own protocol among themselves, so a klamm node cannot join a Kafka cluster.\n");
    page.push_str(
        "\n## Features\n\n`kafka-features` and `klamm cluster features` show these levels (KIP-584).\n\n",
    );
    page.push_str("| Feature | klamm | Kafka 4.4.0 | Differences |\n|---|---|---|---|\n");
    for (name, (min, max)) in kafka_features() {
        let ours = SUPPORTED
            .iter()
            .find(|f| f.name == name)
            .map_or("—".to_owned(), |f| range(f.min, f.max));
        let note = ABSENT_FEATURES
            .iter()
            .find(|(absent, _)| *absent == name)
            .map_or("", |(_, note)| note);
        writeln!(page, "| `{name}` | {ours} | {} | {note} |", range(min, max)).unwrap();
    }
    page
}

#[test]
fn the_committed_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/protocol.md");
    let expected = protocol_md();
    if std::env::var_os("KLAMM_REGENERATE").is_some() {
        std::fs::write(&path, &expected).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == expected,
        "docs/protocol.md is out of date: KLAMM_REGENERATE=1 cargo test --test integration every_api::documentation"
    );
}

#[test]
fn versions_that_differ_from_kafka_have_a_note() {
    let kafka = kafka_apis();
    for api in for_clients() {
        let same = kafka.get(&api.key) == Some(&(api.name, api.advertised_min, api.max));
        assert!(
            same || NOTES.iter().any(|(name, _)| *name == api.name),
            "{} needs a note on its versions",
            api.name
        );
    }
    for (name, _) in NOTES {
        assert!(
            APIS.iter().any(|api| api.name == *name),
            "there is a note on {name}, which is not served"
        );
    }
}

#[test]
fn only_missing_apis_have_a_reason() {
    let reasons: Vec<&str> = ABSENT
        .iter()
        .flat_map(|(names, _)| names.iter().copied())
        .collect();
    let kafka = kafka_apis();
    let absent: BTreeSet<&str> = kafka
        .iter()
        .filter(|(key, _)| APIS.iter().all(|api| api.key != **key))
        .map(|(_, (name, ..))| *name)
        .collect();
    assert_eq!(reasons.iter().copied().collect::<BTreeSet<_>>(), absent);
    assert_eq!(reasons.len(), absent.len(), "one reason each");
    let missing: BTreeSet<&str> = kafka_features()
        .into_iter()
        .filter(|(name, _)| SUPPORTED.iter().all(|f| f.name != *name))
        .map(|(name, _)| name)
        .collect();
    assert_eq!(
        ABSENT_FEATURES
            .iter()
            .map(|(name, _)| *name)
            .collect::<BTreeSet<_>>(),
        missing
    );
}

#[test]
fn table_cells_stay_on_one_line() {
    for line in protocol_md().lines().filter(|line| line.starts_with('|')) {
        assert!(
            matches!(line.matches('|').count(), 5 | 6),
            "a cell contains a bar: {line}"
        );
    }
}
