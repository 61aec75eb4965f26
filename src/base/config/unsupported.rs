//! Keys of Kafka that klamm does not have, with reasons. Users see them wherever they set such a
//! key: in the file, in a request, or in an imported `server.properties`. Declared keys are never
//! in this list.

use super::def::{BROKER, TOPIC};

/// The table in which `klamm config import` lists restrictions that klamm cannot apply. A file with
/// an entry in it does not start.
pub const NOT_IMPORTED: &str = "not-imported";

const PROVIDERS: &str =
    "klamm always has the providers file, directory and env, as in ${file:PATH:KEY}, and no others";
const NO_LOGIN: &str = "nodes authenticate each other with the cluster secret, not with SASL";
const NO_TOKENS: &str = "only clients request tokens";
const PLUGIN: &str = "klamm loads no Java classes";
const TIERED: &str = "klamm has tiered storage built in, and needs only remote.log.storage.url";
const ASSIGNED_BY_SIZE: &str = "klamm computes the assignment as soon as a group changes, but at most once a second for groups with more than 64 members";
const NO_LINGER: &str = "klamm writes pending records together and does not wait for more";
const QUORUM: &str = "the quorum has only the configs controller.quorum.fetch.timeout.ms, controller.quorum.election.timeout.ms and controller.quorum.request.timeout.ms";
const SEEDS: &str = "use controller.quorum.bootstrap.servers with the addresses only, for example n1:9092,n2:9092,n3:9092";
const JOINING: &str = "a klamm node with an empty data directory always joins the cluster in controller.quorum.bootstrap.servers or --join";
const METADATA_LOG: &str = "klamm keeps its metadata in log.dirs and deletes old entries itself";
const ZOOKEEPER: &str = "there is no ZooKeeper; metadata lives in klamm itself";
const DROPPED: &str = "Kafka 4 has removed it, too";
const THREADS: &str = "klamm runs one thread per core, and all share the work";
const PURGATORY: &str = "klamm has no purgatory";
const BUFFER: &str = "klamm needs no such buffer";
const NODE_TIMEOUT: &str = "requests between nodes have fixed timeouts";
const REPORTERS: &str = "http.listener serves metrics for Prometheus";
const ONE_LISTENER: &str = "every listener of a node serves clients, brokers and controllers alike";
const POLICY: &str = "klamm loads no policy classes";
const THROTTLE: &str = "throttles of klamm send at an even rate and need no samples";
const TAGS: &str = "the task assignor ignores client tags, like the one that Kafka has built in";
const CHOICE: &str = "this cannot be configured in klamm";

/// Names, or prefixes that end in a dot. The first match counts.
#[rustfmt::skip]
pub(super) const ABSENT: &[(&str, &str)] = &[
    ("add.partitions.to.txn.retry.backoff.ms", "klamm waits for the end of a transaction and does not poll"),
    ("advertised.host.name", DROPPED),
    ("advertised.port", DROPPED),
    ("alter.config.policy.class.name", POLICY),
    ("alter.log.dirs.replication.quota.", THROTTLE),
    ("background.threads", THREADS),
    ("broker.id", "use node.id"),
    ("broker.id.generation.enable", ZOOKEEPER),
    ("client.quota.callback.class", PLUGIN),
    ("config.providers", PROVIDERS),
    ("config.providers.", PROVIDERS),
    ("confluent.", "it belongs to Confluent's distribution"),
    ("control.plane.listener.name", DROPPED),
    ("consumer.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("consumer.assignor.offload.enable", ASSIGNED_BY_SIZE),
    ("controlled.shutdown.max.retries", DROPPED),
    ("controlled.shutdown.retry.backoff.ms", DROPPED),
    ("controller.listener.names", ONE_LISTENER),
    ("controller.quorum.append.linger.ms", QUORUM),
    ("controller.quorum.auto.join.enable", JOINING),
    ("controller.quorum.election.backoff.max.ms", QUORUM),
    ("controller.quorum.fetch.max.bytes", QUORUM),
    ("controller.quorum.fetch.snapshot.max.bytes", QUORUM),
    ("controller.quorum.retry.backoff.ms", QUORUM),
    ("controller.quorum.voters", SEEDS),
    ("controller.socket.timeout.ms", QUORUM),
    ("create.topic.policy.class.name", POLICY),
    ("delegation.token.expiry.check.interval.ms", "klamm rejects expired tokens at once, and deletes them when the next one is created"),
    ("delete.records.purgatory.purge.interval.requests", PURGATORY),
    ("early.start.listeners", ONE_LISTENER),
    ("fetch.purgatory.purge.interval.requests", PURGATORY),
    ("follower.fetch.last.tiered.offset.enable", "a new replica never copies records that are past their local retention"),
    ("group.consumer.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.consumer.assignor.offload.enable", ASSIGNED_BY_SIZE),
    ("group.consumer.assignors", "klamm has two assignors: uniform (the default) and range"),
    ("group.consumer.max.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.consumer.min.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.consumer.regex.refresh.interval.ms", "klamm looks for matching topics whenever topics change"),
    ("group.coordinator.append.linger.ms", NO_LINGER),
    ("group.coordinator.background.threads", THREADS),
    ("group.coordinator.cached.buffer.max.bytes", BUFFER),
    ("group.coordinator.new.enable", DROPPED),
    ("group.coordinator.rebalance.protocols", "every group protocol that klamm has is on"),
    ("group.coordinator.threads", THREADS),
    ("group.share.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.share.assignor.offload.enable", ASSIGNED_BY_SIZE),
    ("group.share.assignors", "klamm has the assignor simple"),
    ("group.share.enable", "the feature share.version turns share groups on and off"),
    ("group.share.max.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.share.min.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.streams.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.streams.assignor.offload.enable", ASSIGNED_BY_SIZE),
    ("group.streams.assignors", "klamm has the task assignor sticky"),
    ("group.streams.max.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.streams.min.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("group.streams.rack.aware.assignment.tags", TAGS),
    ("group.streams.topology.description.plugin.class", PLUGIN),
    ("host.name", DROPPED),
    ("inter.broker.protocol.version", DROPPED),
    ("kafka.metrics.", REPORTERS),
    ("leader.imbalance.per.broker.percentage", "klamm returns every partition to its preferred leader, at the interval leader.imbalance.check.interval.seconds"),
    ("listener.name.", "only TLS and SASL configs can be set for one listener, and only in the configuration of the node"),
    ("log.cleaner.io.buffer.load.factor", CHOICE),
    ("log.cleaner.io.buffer.size", BUFFER),
    ("log.dir.failure.timeout.ms", CHOICE),
    ("log.message.downconversion.enable", DROPPED),
    ("log.message.format.version", DROPPED),
    ("log.message.timestamp.difference.max.ms", "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"),
    ("log.remote.copy.lag.", "klamm uploads a segment as soon as it is closed"),
    ("max.request.partition.size.limit", CHOICE),
    ("message.downconversion.enable", DROPPED),
    ("message.format.version", DROPPED),
    ("message.timestamp.difference.max.ms", "use message.timestamp.before.max.ms and message.timestamp.after.max.ms"),
    ("metadata.log.", METADATA_LOG),
    ("metadata.max.", METADATA_LOG),
    ("metric.reporters", REPORTERS),
    ("metrics.", REPORTERS),
    ("num.io.threads", THREADS),
    ("num.network.threads", THREADS),
    ("num.replica.alter.log.dirs.threads", "one thread moves the partitions of a node, one after the other"),
    ("offsets.load.buffer.size", BUFFER),
    ("offsets.topic.compression.codec", "klamm does not compress committed offsets"),
    ("offsets.topic.retention.minutes", "use offsets.retention.minutes"),
    ("password.encoder.", ZOOKEEPER),
    ("port", DROPPED),
    ("principal.builder.class", PLUGIN),
    ("producer.purgatory.purge.interval.requests", PURGATORY),
    ("queued.max.requests", "klamm limits requests by their size: queued.max.request.bytes"),
    ("remote.fetch.max.wait.ms", "a download continues after its fetch has been answered"),
    ("remote.list.offsets.request.timeout.ms", "an offset lookup in the bucket has the timeout of its request, or 30 seconds"),
    ("remote.log.index.", "remote.log.cache.bytes limits all memory for reads from the bucket"),
    ("remote.log.manager.", TIERED),
    ("remote.log.metadata.", TIERED),
    ("remote.log.reader.", TIERED),
    ("remote.log.storage.", TIERED),
    ("replica.socket.receive.buffer.bytes", "the kernel adapts the buffers between nodes"),
    ("replication.quota.", THROTTLE),
    ("request.timeout.ms", NODE_TIMEOUT),
    ("reserved.broker.max.id", ZOOKEEPER),
    ("rlmm.config.", TIERED),
    ("sasl.client.callback.handler.class", PLUGIN),
    ("sasl.kerberos.", "klamm does not support GSSAPI (Kerberos)"),
    ("sasl.login.", "only clients use SASL; nodes authenticate each other with the cluster secret"),
    ("sasl.mechanism.controller.protocol", NO_LOGIN),
    ("sasl.mechanism.inter.broker.protocol", NO_LOGIN),
    ("sasl.oauthbearer.allow.unverified.audience", "klamm always checks the claim aud: set sasl.oauthbearer.expected.audience"),
    ("sasl.oauthbearer.allow.unverified.issuer", "klamm always checks the claim iss: set sasl.oauthbearer.expected.issuer"),
    ("sasl.oauthbearer.assertion.", NO_TOKENS),
    ("sasl.oauthbearer.client.credentials.", NO_TOKENS),
    ("sasl.oauthbearer.header.urlencode", NO_TOKENS),
    ("sasl.oauthbearer.jwt.retriever.class", PLUGIN),
    ("sasl.oauthbearer.jwt.validator.class", PLUGIN),
    ("sasl.oauthbearer.scope", NO_TOKENS),
    ("sasl.oauthbearer.token.endpoint.url", NO_TOKENS),
    ("sasl.server.callback.handler.class", PLUGIN),
    ("security.providers", PLUGIN),
    ("share.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("share.assignor.offload.enable", ASSIGNED_BY_SIZE),
    ("share.coordinator.append.linger.ms", NO_LINGER),
    ("share.coordinator.cached.buffer.max.bytes", BUFFER),
    ("share.coordinator.load.buffer.size", BUFFER),
    ("share.coordinator.snapshot.update.records.per.snapshot", "klamm writes a snapshot whenever that is cheaper than an update"),
    ("share.coordinator.state.topic.compression.codec", CHOICE),
    ("share.coordinator.threads", THREADS),
    ("share.fetch.purgatory.purge.interval.requests", PURGATORY),
    ("socket.connection.setup.timeout.", NODE_TIMEOUT),
    ("ssl.allow.", "klamm accepts any new certificate that the files contain"),
    ("ssl.cipher.suites", "klamm offers only cipher suites that are considered safe"),
    ("ssl.endpoint.identification.algorithm", "nodes authenticate each other with the cluster secret, and do not verify host names in certificates"),
    ("ssl.engine.factory.class", PLUGIN),
    ("ssl.keymanager.algorithm", PLUGIN),
    ("ssl.protocol", "use ssl.enabled.protocols"),
    ("ssl.provider", PLUGIN),
    ("ssl.secure.random.implementation", PLUGIN),
    ("ssl.trustmanager.algorithm", PLUGIN),
    ("streams.assignment.interval.ms", ASSIGNED_BY_SIZE),
    ("streams.assignor.offload.enable", ASSIGNED_BY_SIZE),
    ("streams.rack.aware.assignment.tags", TAGS),
    ("transaction.state.log.load.buffer.size", BUFFER),
    ("transaction.two.phase.commit.enable", "klamm does not take part in external two-phase commits"),
    ("zookeeper.", ZOOKEEPER),
];

/// Why klamm does not have a key of Kafka; `None` if it does, or if the key is unknown.
pub fn why_absent(name: &str) -> Option<&'static str> {
    let fits =
        |pattern: &str| name == pattern || pattern.ends_with('.') && name.starts_with(pattern);
    ABSENT
        .iter()
        .find(|(pattern, _)| fits(pattern))
        .filter(|_| TOPIC.find(name).is_none() && BROKER.find(name).is_none())
        .map(|(_, why)| *why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::def::GROUP;

    #[test]
    fn no_declared_key_is_called_absent() {
        for key in BROKER.keys().chain(TOPIC.keys()).chain(GROUP.keys()) {
            assert_eq!(why_absent(key.name), None, "{} is declared", key.name);
        }
    }
}
