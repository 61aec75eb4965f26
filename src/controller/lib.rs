//! The controller: decides about topics, partitions, brokers, configurations and features. Pure.
//!
//! Everything outside `runtime/` is pure. A [`Controller`] takes a draft of the metadata, the time
//! and a request, and returns a [`Decision`]: the records to write, and the response to send after
//! they are committed. Each file handles one subject and has the name of its Kafka counterpart if
//! there is one.
//!
//! [`runtime::start`] runs the quorum and the driver on a thread of their own. The driver claims
//! leadership and then works in rounds: it decides all waiting requests on one draft, proposes
//! their records as one batch, and responds after the batch is applied.
//!
//! Invariant: a response never reports a state that a crash could undo.

mod access;
pub mod balance;
mod balance_notes;
mod brokers;
mod cluster;
mod decision;
mod events;
mod links;
mod partitions;
pub mod quorum;
mod random;
mod request;
mod runtime;
#[cfg(debug_assertions)]
pub mod testing;
#[cfg(test)]
mod tests;
mod topics;
mod trash;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub use cluster::defaults::ClusterSettings;
pub use decision::{Decision, MAX_RECORDS_PER_USER_OP};
pub use links::{check_new_link, find_link};
pub use runtime::{
    ControllerHandle, ControllerOptions, RunningController, StartedController, start,
};
pub use topics::coordinator_topics::check_deletion as check_coordinator_topic_deletion;

use self::access::token_index::TokenIndex;
use brokers::flapping::Failures;
use brokers::heartbeat_manager::BrokerHeartbeatManager;
use brokers::restarts::Restarts;
use cluster::own_level::{higher_level, level_record};
use cluster::voters::VoterNews;
use events::Circumstances;
use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, MinIsr};
use klamm_base::config::retention::Retention;
use klamm_base::config::{BrokerConfig, Overrides, Settings, TopicConfig};
use klamm_base::events::{Actor, Events};
use klamm_base::ids::{BrokerId, NO_LEADER, TimestampMs};
use klamm_base::metadata::balance::BalanceRecord;
use klamm_base::metadata::features::KLAMM_VERSION;
use klamm_base::metadata::{
    BrokerRegistration, ConfigMap, MetadataImage, MetadataRecord, ResourceType,
};
use klamm_base::metrics::controller::{ControllerMetrics, FencingCause};
use klamm_base::time::Mono;
use klamm_base::{ApiError, ErrorCode};
use partitions::comparison::Comparisons;
use partitions::fitness::Fitness;
use random::Random;

const UNCLEAN_LEADER_ELECTION: &str = "unclean.leader.election.enable";

/// The topic settings that affect decisions about partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TopicRules {
    min_insync_replicas: MinIsr,
    unclean_leader_election: bool,
}

/// The active controller. All state outside the metadata image is soft: a new active controller
/// starts without it.
pub struct Controller {
    node_id: BrokerId,
    /// The settings at startup, without dynamic values.
    started_with: Arc<Settings>,
    /// `started_with`, overridden by the dynamic values and the cluster's defaults in the draft.
    settings: Settings,
    config: BrokerConfig,
    /// Apply to topics that do not override them.
    topic_defaults: TopicRules,
    default_retention: Retention,
    /// The time of the current round.
    wall_ms: TimestampMs,
    /// See [`ControllerOptions::ignores_case`].
    ignores_case: bool,
    heartbeats: BrokerHeartbeatManager,
    /// Brokers that were unfenced when this controller became active, and have sent nothing since.
    unheard: BTreeSet<BrokerId>,
    failures: Failures,
    comparisons: Comparisons,
    restarts: Restarts,
    fitness: Fitness,
    random: Random,
    tokens: TokenIndex,
    metrics: Arc<ControllerMetrics>,
    events: Arc<Events>,
    circumstances: Circumstances,
    next_election: Mono,
    /// Stopped nodes that must also leave the metadata quorum.
    departed: Vec<BrokerId>,
    voter_news: VoterNews,
    /// When to raise `klamm.version`.
    next_raise: Option<Mono>,
    /// When to look at the planned moves.
    next_moves: Option<Mono>,
}

impl Controller {
    /// Creates a controller that has just become active. Every registered broker gets a full
    /// session timeout to send its first heartbeat.
    pub fn new(started_with: Arc<Settings>, seed: u128, image: &MetadataImage, now: Mono) -> Self {
        let config = BrokerConfig::of(&started_with);
        let session_timeout =
            Duration::from_millis(config.replication.broker_session_timeout_ms.max(0) as u64);
        let mut heartbeats = BrokerHeartbeatManager::new(config.node.node_id, session_timeout);
        for broker in image.brokers().values() {
            heartbeats.register(broker.id, broker.fenced, now);
        }
        let mut controller = Self {
            node_id: config.node.node_id,
            settings: Settings::clone(&started_with),
            started_with,
            next_election: now + election_interval(&config),
            config,
            topic_defaults: TopicRules {
                min_insync_replicas: MinIsr::Set(1),
                unclean_leader_election: false,
            },
            default_retention: Retention::of(&TopicConfig::default()),
            wall_ms: 0,
            ignores_case: false,
            heartbeats,
            unheard: image
                .brokers()
                .values()
                .filter(|b| !b.fenced)
                .map(|b| b.id)
                .collect(),
            failures: Failures::default(),
            comparisons: Comparisons::default(),
            restarts: Restarts::new(image, session_timeout, now),
            fitness: Fitness::default(),
            random: Random::new(seed),
            tokens: TokenIndex::default(),
            metrics: Arc::default(),
            events: Arc::default(),
            circumstances: Circumstances::default(),
            next_raise: None,
            next_moves: None,
            departed: Vec::new(),
            voter_news: VoterNews::default(),
        };
        controller.load_settings(image);
        controller.look_for_raise(image, now);
        controller.watch_moves(image, now);
        controller
    }

    /// Counts the decisions for the metrics of this node.
    fn counted_by(mut self, metrics: Arc<ControllerMetrics>) -> Self {
        self.metrics = metrics;
        self
    }

    /// Records the events of committed decisions.
    fn reporting_to(mut self, events: Arc<Events>) -> Self {
        self.events = events;
        self
    }

    /// Gives the cause for the events of the current decision. It continues a sentence after
    /// "because", and names no topic or group.
    fn because(&mut self, cause: impl Into<String>) {
        self.circumstances.cause = Some(cause.into());
    }

    /// Names the client that has requested the current decision.
    fn requested_by(&mut self, client: Option<Actor>) {
        self.circumstances.by = client;
    }

    /// Counts a record that is about to be applied to the draft.
    fn count(&self, record: &MetadataRecord, draft: &MetadataImage) {
        let MetadataRecord::PartitionChange(change) = record else {
            return;
        };
        let topic = draft.topic_by_id(change.topic_id);
        let present = topic.and_then(|topic| topic.partition(change.partition));
        let elected = change.leader.filter(|leader| *leader != NO_LEADER);
        if elected.is_some() && elected != present.map(|partition| partition.leader) {
            self.metrics.elected(change.recovering == Some(true));
        }
    }

    /// Must be called for every record of this controller's decisions, after the record is applied
    /// to the draft.
    pub fn observe(&mut self, record: &MetadataRecord, draft: &MetadataImage, now: Mono) {
        self.comparisons.reconsider(now);
        self.voter_news.observe(record);
        match record {
            MetadataRecord::RegisterBroker(broker) => {
                self.heartbeats.register(broker.id, broker.fenced, now);
                // The number of brokers and their defaults may have changed.
                self.load_settings(draft);
            }
            MetadataRecord::NodeDefaults { .. } => {
                let before = self.topic_defaults;
                self.load_settings(draft);
                if self.topic_defaults != before {
                    self.next_election = now;
                }
            }
            MetadataRecord::BrokerRegistrationChange { broker_id, .. } => {
                if let Some(broker) = draft.broker(*broker_id) {
                    self.heartbeats.register(*broker_id, broker.fenced, now);
                }
                self.look_for_raise(draft, now);
            }
            MetadataRecord::PartitionChange(change) if change.directories.is_some() => {
                let topic = draft.topic_by_id(change.topic_id);
                let partition = topic.and_then(|topic| topic.partition(change.partition));
                if partition.is_some_and(|partition| !partition.has_leader()) {
                    // The replica in the new directory may be able to lead now.
                    self.next_election = now;
                }
            }
            MetadataRecord::UnregisterBroker { broker_id, .. } => {
                self.heartbeats.remove(*broker_id);
                self.load_settings(draft);
                self.look_for_raise(draft, now);
            }
            MetadataRecord::FeatureLevel { name, .. } if **name == *KLAMM_VERSION => {
                self.load_settings(draft);
                self.look_for_raise(draft, now);
            }
            MetadataRecord::Balance(BalanceRecord::State(_)) => {
                self.watch_moves(draft, now);
                // Numbers of replicas depend on how many nodes stay.
                self.load_settings(draft);
            }
            MetadataRecord::Balance(_) | MetadataRecord::Trash(_) => self.watch_moves(draft, now),
            MetadataRecord::BucketClaim(_) => self.load_settings(draft),
            MetadataRecord::Config { resource, key, .. } => {
                if resource.kind == ResourceType::Broker {
                    self.load_settings(draft);
                }
                if **key == *UNCLEAN_LEADER_ELECTION {
                    // Partitions without a leader may be able to elect one now.
                    self.next_election = now;
                }
            }
            _ => {}
        }
    }

    /// The nodes that must leave the metadata quorum after the latest decisions are committed.
    pub fn take_departed(&mut self) -> Vec<BrokerId> {
        std::mem::take(&mut self.departed)
    }

    /// Whether [`on_time`](Self::on_time) must be called. Call this after all received heartbeats
    /// have been decided: a session may expire only if the controller was attentive.
    pub fn is_due(&mut self, now: Mono) -> bool {
        self.heartbeats.check(now);
        self.next_deadline() <= now
    }

    /// When [`is_due`](Self::is_due) must be called next.
    pub fn next_deadline(&self) -> Mono {
        let others = [
            self.heartbeats.next_check(),
            self.comparisons.due,
            self.restarts.deadline(),
            self.next_raise,
            self.next_moves,
        ];
        let others = others.into_iter().flatten();
        others.fold(self.next_election, Mono::min)
    }

    /// Fences one broker whose session has expired. Only one, because the next decision must see
    /// its effects. If no session has expired, runs the leader elections that are
    /// due, advances the planned moves, or raises `klamm.version`.
    pub fn on_time(&mut self, draft: &MetadataImage, now: Mono) -> Decision<()> {
        let mut records = Vec::new();
        if self.restarts.expire(now) {
            self.comparisons.reconsider(now);
        }
        if let Some(stale) = self.next_stale(now) {
            tracing::info!(broker = stale, "fencing a broker: its session timed out");
            let timeout = self.config.replication.broker_session_timeout_ms;
            self.because(format!(
                "the controller received no heartbeat from node {stale} for {timeout} ms (broker.session.timeout.ms)"
            ));
            self.fence(draft, stale, &mut records);
            self.metrics.fenced(FencingCause::Timeout);
            self.heartbeats.fence(stale);
            self.failures.note(stale, now);
        } else if self.comparisons.due.is_some_and(|due| due <= now) {
            self.because("no in-sync replica was left, and this replica has the best log");
            records = self.compare_logs(draft, now);
        } else if self.next_election <= now {
            self.because(
                "the periodic leader election chose the preferred replica, or a leader for a partition that had none",
            );
            let all = self.run_periodic_elections(draft, now, &mut records);
            self.next_election = match all {
                true => now + election_interval(&self.config),
                false => now,
            };
        } else if self.next_moves.take_if(|at| *at <= now).is_some() {
            records = self.advance_moves(draft, now);
        } else if self.next_raise.take_if(|at| *at <= now).is_some()
            && let Some(level) = higher_level(draft)
        {
            records.push(level_record(level));
            records.extend(self.convert_to_level(draft, level));
            return Decision::atomic(records, ());
        }
        Decision::divisible(records, ())
    }

    /// # Errors
    /// STALE_BROKER_EPOCH if the request does not come from the registered incarnation.
    fn check_broker_epoch(
        draft: &MetadataImage,
        id: BrokerId,
        epoch: i64,
    ) -> Result<&Arc<BrokerRegistration>, ApiError> {
        match draft.broker(id) {
            Some(broker) if broker.epoch == epoch => Ok(broker),
            Some(broker) => Err(ApiError::new(
                ErrorCode::StaleBrokerEpoch,
                format!(
                    "Expected broker epoch {}, but got broker epoch {epoch}",
                    broker.epoch
                ),
            )),
            None => Err(ApiError::new(
                ErrorCode::StaleBrokerEpoch,
                format!("No broker registration found for broker id {id}"),
            )),
        }
    }

    /// Called after changes that may allow a higher `klamm.version`.
    fn look_for_raise(&mut self, draft: &MetadataImage, now: Mono) {
        self.next_raise = higher_level(draft).map(|_| now);
    }

    fn load_settings(&mut self, image: &MetadataImage) {
        let ClusterSettings {
            settings, problems, ..
        } = ClusterSettings::of(self.node_id, &self.started_with, image);
        for problem in problems {
            tracing::warn!(%problem, "ignoring an invalid dynamic configuration value");
        }
        self.config = BrokerConfig::of(&settings);
        let defaults = TopicConfig::resolve(&settings, &Overrides::new());
        self.topic_defaults = TopicRules {
            min_insync_replicas: defaults.min_insync_replicas,
            unclean_leader_election: defaults.unclean_leader_election,
        };
        self.default_retention = Retention::of(&defaults);
        self.settings = settings;
    }

    fn topic_rules(&self, draft: &MetadataImage, topic: &str) -> TopicRules {
        let configs = draft.configs().get(ResourceType::Topic, topic);
        let min_isr = configs
            .get(MIN_INSYNC_REPLICAS)
            .and_then(|text| text.trim().parse().ok())
            .map(MinIsr::Set);
        let unclean = configs
            .get(UNCLEAN_LEADER_ELECTION)
            .map(|text| text.trim().eq_ignore_ascii_case("true"));
        TopicRules {
            min_insync_replicas: min_isr.unwrap_or(self.topic_defaults.min_insync_replicas),
            unclean_leader_election: unclean.unwrap_or(self.topic_defaults.unclean_leader_election),
        }
    }
}

/// Kafka runs unclean elections at the same interval (`unclean.leader.election.interval.ms`).
fn election_interval(config: &BrokerConfig) -> Duration {
    let seconds = config.replication.leader_imbalance_check_interval_seconds;
    Duration::from_secs(seconds.max(1) as u64)
}

/// Converts dynamic values to the type that `config` uses.
fn overrides(configs: &ConfigMap) -> Overrides {
    configs
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}
