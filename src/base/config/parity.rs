//! Compares klamm's DescribeConfigs with Kafka 4.4.0. `testdata/DescribeConfigs.java` recorded
//! Kafka's side and says how to record it again.

use std::collections::BTreeMap;

use super::def::{BROKER, GROUP, Scope, TOPIC};
use super::key::{Key, Update};
use super::unsupported;

const INTERNAL: &str = "An internal config in Kafka, whose DescribeConfigs does not show it.";

/// Keys that differ from Kafka, or that Kafka does not have, for `docs/configuration.md`. The tests
/// below fail if a difference is missing here, or if an entry is not a difference.
#[rustfmt::skip]
pub(super) const DIFFERENCES: &[(&str, &str)] = &[
    ("node.id", "Kafka has no default. In klamm, the first node has the id 1, and joining nodes get the next ones."),
    ("controller.quorum.bootstrap.servers", "Kafka needs formatted data directories. In klamm, a node with an empty data directory joins the cluster. If no cluster exists, the first node in the list creates it."),
    ("cluster.secret", "Only in klamm. Without an authorizer, Kafka lets any client that reaches a listener act as a broker."),
    ("cluster.previous.secret", "Only in klamm."),
    ("security.downgrade.enable", "Only in klamm. Kafka starts even if security configs were removed."),
    ("broker.heartbeat.interval.ms", "Kafka's default is 2 seconds."),
    ("broker.session.timeout.ms", "Kafka's default is 9 seconds. klamm's is shorter, because heartbeats have a connection of their own."),
    ("process.roles", "Kafka has no default. In klamm, a node has both roles by default, and a controller also answers clients."),
    ("cluster.voters", "Only in klamm. In Kafka, the operator chooses the voters."),
    ("cluster.voter.timeout.ms", "Only in klamm. Kafka never replaces a voter."),
    ("leader.replication.throttled.rate", "Kafka accepts it only as a dynamic value."),
    ("follower.replication.throttled.rate", "Kafka accepts it only as a dynamic value."),
    ("replica.alter.log.dirs.io.max.bytes.per.second", "Kafka accepts it only as a dynamic value."),
    ("reassignment.throttled.rate", "Only in klamm."),
    ("replica.selector.class", "Kafka also loads other classes, and needs a restart for a change."),
    ("auto.balance.enable", "Only in klamm."),
    ("auto.balance.delay.ms", "Only in klamm."),
    ("reassignment.max.moves.per.node", "Only in klamm."),
    ("cordoned.log.dirs", "Kafka also accepts single directories."),
    ("log.dir", "Kafka's default is in `/tmp`, which many systems empty at boot."),
    ("listeners", "By default, Kafka listens on all interfaces, and klamm only on localhost. klamm cannot change this config dynamically."),
    ("listener.security.protocol.map", "klamm cannot change this config dynamically."),
    ("advertised.listeners", "Without an entry, a listener on `localhost` or all interfaces advertises the address through which the client reached the node. Kafka advertises the host name, and cannot change this config while it runs."),
    ("super.users", "Kafka's DescribeConfigs does not show this authorizer config."),
    ("allow.everyone.if.no.acl.found", "Kafka's DescribeConfigs does not show this authorizer config."),
    ("sasl.enabled.mechanisms", "Kafka's default is GSSAPI, which klamm does not support."),
    ("socket.send.buffer.bytes", "Kafka's default is 100 KiB. In klamm, the kernel adapts the buffer unless a size is set."),
    ("socket.receive.buffer.bytes", "Kafka's default is 100 KiB. In klamm, the kernel adapts the buffer unless a size is set."),
    ("queued.max.request.bytes", "−1 is no limit in Kafka, and a quarter of the memory in klamm."),
    ("offsets.topic.replication.factor", "If there are fewer brokers, Kafka does not create the topic. klamm creates it with one replica per broker."),
    ("add.partitions.to.txn.retry.backoff.max.ms", "Kafka retries every `add.partitions.to.txn.retry.backoff.ms` during this time. klamm continues as soon as the previous transaction has ended. In klamm, explicit AddPartitionsToTxn and AddOffsetsToTxn requests also wait; Kafka rejects them at once."),
    ("log.flush.policy", "Only in klamm: whether records are on disk before they are acknowledged."),
    ("transaction.state.log.replication.factor", "If there are fewer brokers, Kafka does not create the topic. klamm creates it with one replica per broker."),
    ("flush", "Only in klamm: whether records are on disk before they are acknowledged."),
    ("log.dir.min.free.bytes", "Only in klamm. Kafka fills the disk completely and then takes the directory offline."),
    ("remote.log.storage.url", "Only in klamm. Kafka needs a plugin."),
    ("log.remote.storage.enable", "Only in klamm. Kafka uploads a topic only if its own config enables that, and never uploads compacted topics."),
    ("remote.copy.interval.ms", "Only in klamm. Kafka uploads only closed segments."),
    ("remote.log.delete.delay.ms", "Only in klamm."),
    ("remote.log.cache.bytes", "Only in klamm."),
    ("rsm.config.endpoint", "Only in klamm."),
    ("rsm.config.region", "Only in klamm."),
    ("rsm.config.access.key.id", "Only in klamm."),
    ("rsm.config.secret.access.key", "Only in klamm."),
    ("rsm.config.virtual.hosted.style.request", "Only in klamm."),
    ("rsm.config.server.side.encryption", "Only in klamm."),
    ("rsm.config.sse.kms.key.id", "Only in klamm."),
    ("rsm.config.azure.account.name", "Only in klamm."),
    ("rsm.config.azure.account.key", "Only in klamm."),
    ("rsm.config.azure.sas.token", "Only in klamm."),
    ("rsm.config.gcs.credentials.path", "Only in klamm."),
    ("rsm.config.gcs.credentials.json", "Only in klamm."),
    ("log.journal.bytes", "Only in klamm."),
    ("log.scrub.bytes.per.second", "Only in klamm."),
    ("disk.timeout.ms", "Only in klamm."),
    ("num.replica.fetchers", "Kafka's default is 1."),
    ("errors.deadletterqueue.copy.record.enable", "Kafka does not copy the headers of the record."),
    ("errors.deadletterqueue.owner", "Only in klamm. Kafka writes dead letters without checking ACLs."),
    ("errors.deadletterqueue.topic.name", "Kafka keeps no dead letters by default. klamm rejects the config if the topic cannot receive dead letters; Kafka accepts it."),
    ("share.auto.offset.reset", "Kafka's default is `latest`."),
    ("share.isolation.level", "Kafka's default is `read_uncommitted`."),
    ("offsets.retention.minutes", "Kafka's default is seven days."),
    ("log.retention.unread.min.free.percent", "Only in klamm. Kafka deletes expired records whether or not they were read."),
    ("log.trash.retention.ms", "Only in klamm. In Kafka, a deletion is final."),
    ("max.decompressed.message.bytes", "In Kafka, compaction and lookups by time fail on stored records above the limit. klamm checks only new records."),
    ("anonymous.allowed.networks", "Only in klamm. Kafka accepts unauthenticated clients from every address."),
    ("sasl.oauthbearer.required.claims", "Only in klamm."),
    ("sasl.oauthbearer.users.without.groups", "Only in klamm."),
    ("sasl.oauthbearer.user.prefix", "Only in klamm."),
    ("sasl.oauthbearer.groups.claim.name", "Only in klamm."),
    ("group.streams.num.warmup.replicas", INTERNAL),
    ("group.streams.max.warmup.replicas", INTERNAL),
    ("group.streams.acceptable.recovery.lag", INTERNAL),
    ("group.streams.task.offset.interval.ms", INTERNAL),
    ("group.streams.min.task.offset.interval.ms", INTERNAL),
    ("streams.num.warmup.replicas", INTERNAL),
    ("streams.acceptable.recovery.lag", INTERNAL),
    ("streams.task.offset.interval.ms", INTERNAL),
    ("delivery.delay.max.ms", "Only in klamm."),
    ("share.delivery.order", "Only in klamm."),
    ("share.retry.backoff.ms", "Only in klamm."),
    ("share.retry.backoff.max.ms", "Only in klamm."),
    ("share.partition.max.record.locks", "Kafka counts all records after the oldest incomplete one. klamm counts only incomplete records, so that one slow record does not stop its partition."),
    ("http.listener", "Only in klamm."),
    ("http.metrics.per.partition", "Only in klamm."),
    ("schema.registry.enable", "Only in klamm."),
    ("schema.registry.listener", "Only in klamm."),
    ("schema.registry.topic", "Only in klamm."),
    ("schema.registry.max.bytes", "Only in klamm."),
    ("rest.proxy.enable", "Only in klamm."),
    ("rest.proxy.listener", "Only in klamm."),
    ("rest.proxy.consumer.instances.max", "Only in klamm."),
    ("rest.proxy.consumer.instance.timeout.ms", "Only in klamm."),
    ("console.enable", "Only in klamm."),
    ("audit.enable", "Only in klamm."),
    ("audit.access.topics", "Only in klamm."),
    ("audit.retention.ms", "Only in klamm."),
    ("audit.buffer.bytes", "Only in klamm."),
    ("audit.required", "Only in klamm."),
    ("console.read.only", "Only in klamm."),
    ("console.oidc.client.id", "Only in klamm."),
    ("console.oidc.client.secret", "Only in klamm."),
    ("console.oidc.device.client.id", "Only in klamm."),
    ("console.oidc.device.client.secret", "Only in klamm."),
    ("console.oidc.parameters", "Only in klamm."),
    ("console.oidc.redirect.url", "Only in klamm."),
    ("console.oidc.scopes", "Only in klamm."),
    ("http.security.listener.name", "Only in klamm."),
    ("sasl.oauthbearer.allowed.urls", "Only in klamm. Kafka has a system property of this name."),
    ("http.allowed.hosts", "Only in klamm."),
    ("http.allowed.origins", "Only in klamm."),
    ("http.request.max.bytes", "Only in klamm."),
    ("confluent.key.schema.validation", "From Confluent Server."),
    ("confluent.key.subject.name.strategy", "From Confluent Server."),
    ("confluent.value.schema.validation", "From Confluent Server."),
    ("confluent.value.subject.name.strategy", "From Confluent Server."),
    ("shutdown.timeout.ms", "Only in klamm."),
    ("retention.ms", "Kafka measures a record's age only by its timestamp, and deletes expired records even if a group has not read them. If `log.retention.hours` or `.minutes` sets the value, klamm's DescribeConfigs reports that config as the source, and Kafka reports a default. The same applies to `segment.ms`, `segment.jitter.ms` and `flush.ms`."),
];

/// Differences that the recorded data do not show.
const OF_MEANING: &[&str] = &[
    "controller.quorum.bootstrap.servers",
    "queued.max.request.bytes",
    "cordoned.log.dirs",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "add.partitions.to.txn.retry.backoff.max.ms",
    "retention.ms",
    "errors.deadletterqueue.copy.record.enable",
    "max.decompressed.message.bytes",
    "share.partition.max.record.locks",
];

struct Recorded {
    value_type: String,
    /// `None` if Kafka returned no default.
    default: Option<String>,
    read_only: bool,
    synonyms: Vec<String>,
}

/// Kafka's keys of one resource type.
fn recorded(kind: &str) -> BTreeMap<String, Recorded> {
    include_str!("testdata/kafka-4.4.0-configs.tsv")
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>())
        .filter(|fields| fields[0] == kind)
        .map(|fields| {
            let recorded = Recorded {
                value_type: fields[2].to_owned(),
                default: Some(fields[3].to_owned()).filter(|default| default != "?"),
                read_only: fields[4] == "read-only",
                synonyms: fields[5]
                    .split(',')
                    .filter(|name| !name.is_empty())
                    .map(str::to_owned)
                    .collect(),
            };
            (fields[1].to_owned(), recorded)
        })
        .collect()
}

fn resources() -> [(&'static Scope, BTreeMap<String, Recorded>); 3] {
    [
        (&BROKER, recorded("BROKER")),
        (&TOPIC, recorded("TOPIC")),
        (&GROUP, recorded("GROUP")),
    ]
}

/// How a key differs from the recorded one.
fn difference(key: &Key, kafka: Option<&Recorded>, of_broker: bool) -> Option<String> {
    let Some(kafka) = kafka else {
        return Some("Kafka does not have it".into());
    };
    let default = key.default.unwrap_or("\\N");
    if key.value_type.name() != kafka.value_type {
        return Some(format!("its type is {} in Kafka", kafka.value_type));
    }
    if kafka.default.as_deref() != Some(default) {
        return Some(format!("its default is {:?} in Kafka", kafka.default));
    }
    if of_broker && kafka.read_only != (key.update == Update::ReadOnly) {
        return Some(format!(
            "whether it can be changed is {} in Kafka",
            !kafka.read_only
        ));
    }
    None
}

#[test]
fn differences_from_kafka_are_documented() {
    for (scope, kafka) in resources() {
        for key in scope.keys() {
            // The recording broker had values for these keys, so their defaults are not recorded.
            // Both are null.
            if ["advertised.listeners", "log.dirs"].contains(&key.name) {
                assert_eq!(
                    (key.default, key.value_type.name()),
                    (None, kafka[key.name].value_type.as_str())
                );
                continue;
            }
            let found = difference(key, kafka.get(key.name), std::ptr::eq(scope, &BROKER));
            let explained = DIFFERENCES.iter().any(|(name, _)| *name == key.name);
            let shows = explained && !OF_MEANING.contains(&key.name);
            assert_eq!(
                found.is_some(),
                shows,
                "{}: {}",
                key.name,
                found.unwrap_or_default()
            );
        }
    }
}

#[test]
fn kafkas_keys_are_declared_or_listed_as_unsupported() {
    for (scope, kafka) in resources() {
        for name in kafka.keys() {
            assert!(
                scope.find(name).is_some() || unsupported::why_absent(name).is_some(),
                "{} {name}",
                scope.name
            );
        }
    }
}

#[test]
fn topics_have_every_key_that_kafka_has() {
    let mut ours: Vec<&str> = TOPIC
        .keys()
        .map(|key| key.name)
        .filter(|name| !["flush", "delivery.delay.max.ms"].contains(name))
        .filter(|name| !name.starts_with("confluent."))
        .collect();
    ours.sort_unstable();
    assert_eq!(ours, recorded("TOPIC").keys().collect::<Vec<_>>());
}

#[test]
fn topic_and_group_keys_have_kafkas_broker_defaults() {
    for (scope, kafka) in resources().into_iter().skip(1) {
        for key in scope.keys() {
            // Kafka returns no synonyms if the default of the broker key is null.
            let Some(first) = kafka.get(key.name).and_then(|kafka| kafka.synonyms.first()) else {
                continue;
            };
            // A group key without a broker key is its own synonym.
            let is_own = first == key.name && BROKER.find(first).is_none();
            if !is_own && unsupported::why_absent(first).is_none() {
                assert_eq!(
                    key.synonyms.first().map(|synonym| synonym.name),
                    Some(first.as_str()),
                    "{}",
                    key.name
                );
            }
        }
    }
}
