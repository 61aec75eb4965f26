//! The effective configuration of this broker as typed values, and the rules between keys.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::def::BROKER;
use super::def::audit::AuditConfig;
use super::def::authorizer::AuthorizerConfig;
use super::def::balance::BalanceConfig;
use super::def::bucket::BucketConfig;
use super::def::cleaner::CleanerConfig;
use super::def::cluster::ClusterConfig;
use super::def::group::GroupCoordinatorConfig;
use super::def::http::HttpConfig;
use super::def::log::{LogDefaults, LogUpkeepConfig};
use super::def::network::NetworkConfig;
use super::def::node::NodeConfig;
use super::def::quota::QuotaConfig;
use super::def::replication::ReplicationConfig;
use super::def::sasl::SaslConfig;
use super::def::share::ShareConfig;
use super::def::streams::StreamsConfig;
use super::def::transaction::TransactionCoordinatorConfig;
use super::key::Key;
use super::listener_security::ListenerSecurity;
use super::listeners::{self, AdvertisedListener, Listener};
use super::settings::Settings;

/// The whole configuration of one broker, by area. It is cheap to create, and replaced whenever a
/// dynamic value changes.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerConfig {
    pub node: NodeConfig,
    pub network: NetworkConfig,
    pub http: HttpConfig,
    pub sasl: SaslConfig,
    /// By name of the listener, in upper case.
    pub listener_security: BTreeMap<String, ListenerSecurity>,
    pub authorizer: AuthorizerConfig,
    pub audit: AuditConfig,
    pub quota: QuotaConfig,
    pub cluster: ClusterConfig,
    /// The defaults of new topics. For the values of one topic, use
    /// [`TopicConfig`](super::topic::TopicConfig).
    pub log: LogDefaults,
    pub log_upkeep: LogUpkeepConfig,
    pub cleaner: CleanerConfig,
    pub bucket: BucketConfig,
    pub replication: ReplicationConfig,
    pub balance: BalanceConfig,
    pub group: GroupCoordinatorConfig,
    pub share: ShareConfig,
    pub streams: StreamsConfig,
    pub transaction: TransactionCoordinatorConfig,
}

/// Two values that contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The key to change.
    pub key: &'static str,
    /// The key that it contradicts.
    pub with: &'static str,
    pub message: String,
}

/// Session timeout if only a long `broker.heartbeat.interval.ms` is configured: Kafka's default.
const LONG_SESSION_MS: i32 = 9000;

impl BrokerConfig {
    pub fn of(settings: &Settings) -> Self {
        let text = |key: &'static Key| settings.text(key).map(Cow::Borrowed);
        let mut config = BrokerConfig {
            node: NodeConfig::read(text),
            network: NetworkConfig::read(text),
            http: HttpConfig::read(text),
            sasl: SaslConfig::read(text),
            listener_security: BTreeMap::new(),
            authorizer: AuthorizerConfig::read(text),
            audit: AuditConfig::read(text),
            quota: QuotaConfig::read(text),
            cluster: ClusterConfig::read(text),
            log: LogDefaults::read(text),
            log_upkeep: LogUpkeepConfig::read(text),
            cleaner: CleanerConfig::read(text),
            bucket: BucketConfig::read(text),
            replication: ReplicationConfig::read(text),
            balance: BalanceConfig::read(text),
            group: GroupCoordinatorConfig::read(text),
            share: ShareConfig::read(text),
            streams: StreamsConfig::read(text),
            transaction: TransactionCoordinatorConfig::read(text),
        };
        let protocols = config.network.protocols();
        config.listener_security = protocols
            .into_iter()
            .map(|(name, protocol)| {
                let security = ListenerSecurity::of(settings, &name, protocol);
                (name, security)
            })
            .collect();
        let session = BROKER.find("broker.session.timeout.ms");
        let is_session_chosen = session.is_some_and(|key| settings.fixed(key).is_some());
        let replication = &mut config.replication;
        if !is_session_chosen
            && replication.broker_heartbeat_interval_ms >= replication.broker_session_timeout_ms
        {
            replication.broker_session_timeout_ms = LONG_SESSION_MS;
        }
        config
    }

    /// Values that are valid by themselves but not together (`KafkaConfig.validateValues`,
    /// `GroupCoordinatorConfig`).
    pub fn conflicts(&self) -> Vec<Conflict> {
        let mut found = self.network.conflicts();
        found.extend(self.missing_certificates());
        found.extend(self.incomplete_sign_on());
        for (key, message) in self.ambiguous_http_addresses() {
            let with = "listeners";
            found.push(Conflict { key, with, message });
        }
        let mut rule =
            |holds: bool, key: &'static str, relation: &str, with: &'static str, why: &str| {
                if !holds {
                    found.push(Conflict {
                        key,
                        with,
                        message: format!("{key} must {relation} {with}{why}"),
                    });
                }
            };
        let BrokerConfig {
            node,
            network,
            cluster,
            log,
            cleaner,
            replication,
            group,
            ..
        } = self;
        for (key, address) in [
            ("http.listener", &node.http_listener),
            ("schema.registry.listener", &self.http.registry_listener),
            ("rest.proxy.listener", &self.http.rest_listener),
        ] {
            let is_taken = |at: &String| network.listeners().iter().any(|one| one.takes_http(at));
            let is_free = !address.as_ref().is_some_and(is_taken);
            rule(is_free, key, "have a different port than", "listeners", "");
        }
        for (key, is_set) in [
            ("audit.access.topics", !self.audit.access_topics.is_empty()),
            ("audit.required", self.audit.is_required),
        ] {
            rule(
                self.audit.is_enabled || !is_set,
                key,
                "be set together with",
                "audit.enable",
                ", or nothing is recorded",
            );
        }
        rule(
            self.http_security_listener().is_some(),
            "http.security.listener.name",
            "be the name of one of the",
            "listeners",
            "",
        );
        rule(
            cluster.cluster_previous_secret.is_none() || cluster.cluster_secret.is_some(),
            "cluster.previous.secret",
            "be set together with",
            "cluster.secret",
            "",
        );
        let is_listener = |name: &String| {
            let listeners = network.listeners();
            listeners
                .iter()
                .any(|one| one.name.eq_ignore_ascii_case(name))
        };
        rule(
            cluster
                .inter_broker_listener_name
                .as_ref()
                .is_none_or(is_listener),
            "inter.broker.listener.name",
            "be the name of one of the",
            "listeners",
            "",
        );
        rule(
            log.cleaner_min_compaction_lag_ms <= log.cleaner_max_compaction_lag_ms,
            "log.cleaner.min.compaction.lag.ms",
            "not be more than",
            "log.cleaner.max.compaction.lag.ms",
            "",
        );
        rule(
            cleaner.dedupe_buffer_size / i64::from(cleaner.threads) > 1024 * 1024,
            "log.cleaner.dedupe.buffer.size",
            "be more than 1 MiB for each of",
            "log.cleaner.threads",
            "",
        );
        rule(
            replication.replica_fetch_wait_max_ms <= replication.replica_socket_timeout_ms,
            "replica.fetch.wait.max.ms",
            "not be more than",
            "replica.socket.timeout.ms",
            "",
        );
        rule(
            i64::from(replication.replica_fetch_wait_max_ms) <= replication.replica_lag_time_max_ms,
            "replica.fetch.wait.max.ms",
            "not be more than",
            "replica.lag.time.max.ms",
            ", or followers would often leave the in-sync replicas",
        );
        rule(
            replication.broker_heartbeat_interval_ms < replication.broker_session_timeout_ms,
            "broker.heartbeat.interval.ms",
            "be less than",
            "broker.session.timeout.ms",
            ", or the controller fences running brokers",
        );
        rule(
            group.group_min_session_timeout_ms <= group.group_max_session_timeout_ms,
            "group.min.session.timeout.ms",
            "not be more than",
            "group.max.session.timeout.ms",
            "",
        );
        let between = |min: i32, value: i32, max: i32| min <= value && value <= max;
        rule(
            between(
                group.group_consumer_min_session_timeout_ms,
                group.group_consumer_session_timeout_ms,
                group.group_consumer_max_session_timeout_ms,
            ),
            "group.consumer.session.timeout.ms",
            "be between group.consumer.min.session.timeout.ms and",
            "group.consumer.max.session.timeout.ms",
            "",
        );
        rule(
            between(
                group.group_consumer_min_heartbeat_interval_ms,
                group.group_consumer_heartbeat_interval_ms,
                group.group_consumer_max_heartbeat_interval_ms,
            ),
            "group.consumer.heartbeat.interval.ms",
            "be between group.consumer.min.heartbeat.interval.ms and",
            "group.consumer.max.heartbeat.interval.ms",
            "",
        );
        rule(
            group.group_consumer_heartbeat_interval_ms < group.group_consumer_session_timeout_ms,
            "group.consumer.heartbeat.interval.ms",
            "be less than",
            "group.consumer.session.timeout.ms",
            "",
        );
        found
    }
}

impl NodeConfig {
    /// The data directories, at least one.
    pub fn data_dirs(&self) -> &[String] {
        self.log_dirs.as_ref().unwrap_or(&self.log_dir)
    }

    /// Host and port of `http.listener`, if it is set. No host means all interfaces.
    pub fn http_address(&self) -> Option<(Option<String>, u16)> {
        listeners::host_and_port(self.http_listener.as_deref()?)
    }
}

impl BrokerConfig {
    /// The security of the listener with this name. `None` if there is none.
    pub fn listener(&self, name: &str) -> Option<&ListenerSecurity> {
        self.listener_security.get(name)
    }

    fn missing_certificates(&self) -> impl Iterator<Item = Conflict> {
        let all = self.listener_security.iter();
        let without = all.filter(|(_, ListenerSecurity { protocol, tls, .. })| {
            protocol.has_tls()
                && tls.ssl_keystore_location.is_none()
                && tls.ssl_keystore_key.is_none()
        });
        without.map(|(name, security)| Conflict {
            key: "listeners",
            with: "ssl.keystore.location",
            message: format!(
                "listener {name} uses {}, but has no certificate; set ssl.keystore.location to a PEM or PKCS12 file",
                security.protocol.name()
            ),
        })
    }

    /// The position of the listener that other nodes use.
    pub fn node_listener(&self) -> usize {
        let wanted = self.cluster.inter_broker_listener_name.as_ref();
        let wanted = wanted.unwrap_or(&self.network.security_inter_broker_protocol);
        let is_wanted = |one: &Listener| one.name.eq_ignore_ascii_case(wanted);
        self.network
            .listeners()
            .iter()
            .position(is_wanted)
            .unwrap_or(0)
    }
}

impl NetworkConfig {
    /// Addresses to listen on, at least one.
    pub fn listeners(&self) -> Vec<Listener> {
        listeners::listeners(&self.listeners)
    }

    /// The security protocol of each listener that has one.
    fn protocols(&self) -> BTreeMap<String, listeners::Protocol> {
        let known = listeners::protocol_map(&self.listener_security_protocol_map);
        let mut known = known.unwrap_or_default();
        let listeners = self.listeners().into_iter();
        listeners
            .filter_map(|Listener { name, .. }| Some((name.clone(), known.remove(&name)?)))
            .collect()
    }

    /// Addresses for clients, in the order of [`listeners`](Self::listeners).
    pub fn advertised_listeners(&self) -> Vec<AdvertisedListener> {
        listeners::advertised(&self.listeners(), self.advertised_listeners.as_deref())
    }

    /// The addresses that these elements of `advertised.listeners` set: those of the named listeners,
    /// or those of all listeners for a host or `auto`.
    pub fn advertised_by(&self, elements: &[String]) -> Vec<AdvertisedListener> {
        let named = listeners::listeners(elements);
        let mut all = listeners::advertised(&self.listeners(), Some(elements));
        all.retain(|one| named.is_empty() || named.iter().any(|it| it.name == one.name));
        all
    }

    /// Connection limits by address, as configured: an IP address or a host name.
    pub fn max_connections_per_ip_overrides(&self) -> BTreeMap<String, i32> {
        listeners::overrides(&self.max_connections_per_ip_overrides).unwrap_or_default()
    }

    fn conflicts(&self) -> Vec<Conflict> {
        let mut found = Vec::new();
        let listeners = self.listeners();
        let protocols = self.protocols();
        for Listener { name, .. } in &listeners {
            if !protocols.contains_key(name) {
                found.push(Conflict {
                    key: "listeners",
                    with: "listener.security.protocol.map",
                    message: format!(
                        "listener {name} has no protocol in listener.security.protocol.map"
                    ),
                });
            }
        }
        for Listener { name, .. } in
            listeners::listeners(self.advertised_listeners.as_deref().unwrap_or_default())
        {
            if !listeners.iter().any(|listener| listener.name == name) {
                let message =
                    format!("advertised.listeners contains {name}, which is not in listeners");
                found.push(Conflict {
                    key: "advertised.listeners",
                    with: "listeners",
                    message,
                });
            }
        }
        if self.queued_max_request_bytes >= 0
            && self.queued_max_request_bytes < i64::from(self.socket_request_max_bytes)
        {
            let message = "queued.max.request.bytes must not be less than socket.request.max.bytes"
                .to_owned();
            found.push(Conflict {
                key: "queued.max.request.bytes",
                with: "socket.request.max.bytes",
                message,
            });
        }
        if self.max_connections_per_ip == 0 && self.max_connections_per_ip_overrides.is_empty() {
            let message =
                "max.connections.per.ip can be 0 only if max.connections.per.ip.overrides is set"
                    .to_owned();
            found.push(Conflict {
                key: "max.connections.per.ip",
                with: "max.connections.per.ip.overrides",
                message,
            });
        }
        found
    }
}

impl Default for BrokerConfig {
    fn default() -> Self {
        BrokerConfig::of(&Settings::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_do_not_contradict_each_other() {
        let config = BrokerConfig::default();
        assert_eq!(config.conflicts(), []);
        assert_eq!(config.network.socket_request_max_bytes, 104_857_600);
        assert_eq!(config.node.data_dirs(), ["klamm-data"]);
        assert_eq!(config.network.listeners().len(), 1);
        assert_eq!(config.log.retention_ms, None);
    }

    #[test]
    fn contradicting_values_are_reported() {
        let keys = |change: fn(&mut BrokerConfig)| {
            let mut config = BrokerConfig::default();
            change(&mut config);
            config
                .conflicts()
                .into_iter()
                .map(|conflict| conflict.key)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            keys(|c| c.network.listeners = vec!["SSL://:9093".into(), "OTHER://:1".into()]),
            ["listeners"]
        );
        assert_eq!(
            keys(|c| c.network.advertised_listeners = Some(vec!["X://h:1".into()])),
            ["advertised.listeners"]
        );
        for (http, listener, taken) in [
            ("127.0.0.1:9092", "PLAINTEXT://127.0.0.1:9092", true),
            (":9092", "PLAINTEXT://127.0.0.1:9092", true),
            ("127.0.0.1:9092", "PLAINTEXT://0.0.0.0:9092", true),
            ("127.0.0.1:8080", "PLAINTEXT://127.0.0.1:9092", false),
            ("127.0.0.2:9092", "PLAINTEXT://127.0.0.1:9092", false),
            ("127.0.0.1:0", "PLAINTEXT://127.0.0.1:0", false),
        ] {
            let mut config = BrokerConfig::default();
            (config.node.http_listener, config.network.listeners) =
                (Some(http.into()), vec![listener.into()]);
            let told: Vec<_> = config
                .conflicts()
                .into_iter()
                .map(|conflict| conflict.message)
                .collect();
            let expected =
                taken.then(|| "http.listener must have a different port than listeners".to_owned());
            assert_eq!(
                told,
                expected.into_iter().collect::<Vec<_>>(),
                "{http} {listener}"
            );
        }
        assert_eq!(
            keys(|c| c.network.queued_max_request_bytes = 1000),
            ["queued.max.request.bytes"]
        );
        assert_eq!(
            keys(|c| c.network.max_connections_per_ip = 0),
            ["max.connections.per.ip"]
        );
        assert_eq!(
            keys(|c| c.cleaner.threads = 200),
            ["log.cleaner.dedupe.buffer.size"]
        );
        assert_eq!(
            keys(|c| c.log.cleaner_max_compaction_lag_ms = 0),
            [] as [&str; 0]
        );
        assert_eq!(
            keys(|c| c.log.cleaner_min_compaction_lag_ms = i64::MAX),
            [] as [&str; 0]
        );
        assert_eq!(
            keys(|c| c.replication.broker_session_timeout_ms = 500),
            ["broker.heartbeat.interval.ms"]
        );
        assert_eq!(
            keys(|c| c.replication.replica_lag_time_max_ms = 400),
            ["replica.fetch.wait.max.ms"]
        );
        assert_eq!(
            keys(|c| c.cluster.inter_broker_listener_name = Some("OTHER".into())),
            ["inter.broker.listener.name"]
        );
        assert_eq!(
            keys(|c| c.group.group_max_session_timeout_ms = 10),
            ["group.min.session.timeout.ms"]
        );
    }
}
