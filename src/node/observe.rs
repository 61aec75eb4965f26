//! The data of the HTTP listener: metrics of all components of the node, and its readiness.
//!
//! The listener responds before the broker exists, because opening logs after a power loss can take
//! minutes. Until then the node is alive but not ready. Data is collected only on request.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::catching_up::{self, CatchingUp};
use klamm_base::config::BrokerConfig;
use klamm_base::ids::{BrokerId, NO_LEADER, TopicPartition};
use klamm_base::logging::EventCounts;
use klamm_base::metadata::MetadataImage;
use klamm_base::metrics::cleaner::CleanerGauges;
use klamm_base::metrics::controller::{BrokerState, ClusterGauges};
use klamm_base::metrics::log::LogDirectoryGauges;
use klamm_base::metrics::partitions::PartitionGauges;
use klamm_base::metrics::quorum::QuorumGauges;
use klamm_base::metrics::replication::FetchSessionGauges;
use klamm_base::metrics::{Exporter, Metrics, Samples};
use klamm_base::nearby::Nearby;
use klamm_base::time::Clock;
use klamm_broker::Broker;
use klamm_http::monitoring::{App, Check, Probe, Readiness};
use klamm_link::Links;
use klamm_network::quota::QuotaKind;
use klamm_replica::manager::OfflinePartitions;
use klamm_replica::partition::Partition;
use klamm_storage::cleaner::CleanerStats;
use klamm_tier::Tier;

/// A scrape must show a hanging disk, and not hang with it. It waits this long for one partition.
const STUCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The components of a running node that are observed.
pub(super) struct Observed {
    pub broker: Arc<Broker>,
    pub links: Arc<Links>,
    pub tier: Arc<Tier>,
    pub stop: CancellationToken,
}

/// The node stores its components here after it has created them.
pub(super) type Place = Arc<OnceLock<Observed>>;

/// The data that the HTTP listener serves.
pub(super) fn app(
    place: &Place,
    metrics: Arc<Metrics>,
    log: Option<Arc<EventCounts>>,
    clock: Clock,
    config: &BrokerConfig,
    is_preparing: Arc<AtomicBool>,
) -> Arc<App> {
    let (runtime, per_partition) = (Handle::current(), config.node.http_metrics_per_partition);
    let mut exporter = Exporter::new(metrics, runtime.metrics(), per_partition).source({
        let place = place.clone();
        move |out| match place.get() {
            Some(observed) => observed.collect(&runtime, out),
            None => {
                out.broker_state(BrokerState::Starting);
                // Without the series, no alert fires while all nodes wait for a majority.
                out.controller(None);
            }
        }
    });
    if let Some(log) = log {
        exporter = exporter.source(move |out| out.log_events(&log));
    }
    let (ready, connected) = (place.clone(), place.clone());
    let catching_up = Mutex::new(CatchingUp::default());
    let readiness = move |probe| match ready
        .get()
        .filter(|_| !is_preparing.load(Ordering::Acquire))
    {
        Some(observed) => {
            let mut checks = observed.checks();
            if probe == Probe::InSync {
                checks.extend(observed.progress(&mut catching_up.lock()));
            }
            Readiness::of(checks)
        }
        None => Readiness::of(vec![Check::new(
            "started",
            false,
            "the broker is opening logs, joining its cluster or registering",
        )]),
    };
    let connections = move || {
        let open = match connected.get() {
            Some(node) if node.broker.protection().is_secured() => return None,
            Some(node) => node.broker.connections.describe(node.broker.id),
            None => Default::default(),
        };
        Some(serde_json::to_string(&open).expect("strings and numbers can be written"))
    };
    let nearby = Nearby::new(&config.network.anonymous_allowed_networks);
    App::new(exporter, clock, readiness, connections, nearby)
}

impl Observed {
    /// Queries the coordinator's shards. Call it only where blocking is allowed.
    fn collect(&self, runtime: &Handle, out: &mut Samples) {
        let broker = &self.broker;
        let image = broker.metadata.image();
        out.broker_state(self.state(&image));
        // The image still names a controller that has lost its majority.
        let is_controller = broker.controller.is_active() && image.controller_id() == broker.id;
        out.controller(
            is_controller.then(|| cluster(&image, broker.id, &broker.replicas.offline())),
        );
        out.decisions(broker.controller.metrics());
        let quorum = broker.controller.quorum().status();
        out.quorum(QuorumGauges {
            state: quorum.role.name(),
            leader: quorum.leader,
            voted_for: quorum.voted_for,
            epoch: image.claim_epoch().into(),
            committed_offset: broker.controller.image().offset(),
            log_end_offset: quorum.log_end,
            applied_offset: image.offset(),
            voters: quorum.voters,
            observers: quorum.observers,
        });
        out.request_memory(broker.request_memory.limit(), broker.request_memory.free());
        out.fetch_sessions({
            let sessions = &broker.fetch_sessions;
            let (streams, streamed) = broker.replication.senders.size();
            FetchSessionGauges {
                sessions: sessions.count() + streams,
                partitions: sessions.partitions() + streamed,
                evictions: sessions.evictions(),
            }
        });
        let now = broker.clock.mono();
        let quotas = QuotaKind::ALL.map(|kind| broker.quotas.gauges(kind, now));
        out.quotas(quotas, !broker.protection().is_secured());
        out.replication_lag(broker.replication.following.max_lag());
        broker.replication.collect(out, now);
        let time_limit = Cell::new(STUCK_TIMEOUT);
        let is_stuck = |partition: &Partition| {
            let is_stuck = partition.stays_stuck(time_limit.get());
            if is_stuck {
                time_limit.set(Duration::ZERO);
            }
            is_stuck
        };
        self.collect_partitions(out, is_stuck);
        self.collect_cleaner(out);
        let (groups, left_out) = runtime.block_on(broker.group_gauges());
        out.groups(groups, left_out);
        out.links(runtime.block_on(self.links.gauges()));
        if let Some(gauges) = self.tier.gauges() {
            out.bucket(&gauges);
        }
        let sessions = broker.shares.sessions.lock().count();
        out.share_groups(sessions, broker.shares.gauges());
        let reports = broker.client_metrics.lock().reports(now);
        out.client_metrics(&reports);
    }

    fn collect_partitions(&self, out: &mut Samples, is_stuck: impl Fn(&Partition) -> bool) {
        let replicas = &self.broker.replicas;
        let hosted: Vec<Arc<Partition>> = replicas
            .topics()
            .iter()
            .filter(|topic| !topic.is_in_trash())
            .flat_map(|topic| topic.partitions())
            .flatten()
            .collect();
        let (now, timeout) = (
            self.broker.clock.wall_ms(),
            self.broker.config().transaction.max_timeout_ms.into(),
        );
        let gauges: Vec<PartitionGauges<'_>> = hosted
            .iter()
            .filter_map(|partition| {
                if is_stuck(partition) {
                    Some(partition.stuck_gauges())
                } else {
                    partition.gauges(now, timeout)
                }
            })
            .collect();
        out.partitions(gauges);
        let mut sizes = HashMap::new();
        for log in replicas.logs.logs() {
            *sizes.entry(log.directory().id()).or_insert(0) += log.size();
        }
        let directories = replicas
            .logs
            .directories()
            .map(|directory| LogDirectoryGauges {
                path: directory.path(),
                online: directory.failure().is_none(),
                bytes: sizes.get(&directory.id()).copied().unwrap_or(0),
                space: directory.disk().space(directory.path()).ok(),
                flushes: directory.flushes(),
            });
        out.log_directories(
            directories,
            replicas
                .logs
                .unusable_directories()
                .iter()
                .map(|directory| &*directory.path),
        );
        out.journals(replicas.logs.journals());
    }

    fn collect_cleaner(&self, out: &mut Samples) {
        let (state, logs) = (self.broker.cleaner.state(), &self.broker.replicas.logs);
        let homes = logs.logs();
        let home =
            |partition: &TopicPartition| homes.iter().find(|log| log.partition() == partition);
        let uncleanable = state
            .uncleanable
            .iter()
            .filter_map(|(partition, bytes)| Some((home(partition)?.directory().path(), *bytes)));
        let longest =
            |value: fn(&CleanerStats) -> f64| state.last.iter().map(value).fold(0.0, f64::max);
        out.cleaner(&CleanerGauges {
            max_dirty_ratio: state.max_dirty_ratio,
            since_last_run_ms: state.since_last_run_ms,
            max_compaction_delay_ms: state.max_compaction_delay_ms,
            last_bytes_read: state.last.iter().map(|last| last.bytes_read).sum(),
            last_bytes_written: state.last.iter().map(|last| last.bytes_written).sum(),
            max_clean_time_secs: longest(|last| last.elapsed_secs),
            max_buffer_utilization: longest(|last| last.buffer_utilization),
            dead_threads: state.dead_threads,
            bytes_read: state.bytes_read,
            bytes_written: state.bytes_written,
            directories: logs
                .directories()
                .map(|directory| directory.path())
                .collect(),
            uncleanable: uncleanable.collect(),
        });
    }

    fn state(&self, image: &MetadataImage) -> BrokerState {
        if self.stop.is_cancelled() {
            return BrokerState::ShuttingDown;
        }
        if image.is_active(self.broker.id) && !self.is_unreachable() {
            BrokerState::Running
        } else {
            BrokerState::Recovery
        }
    }

    /// Such a node gets no new metadata, so its image does not show that it is fenced.
    fn is_unreachable(&self) -> bool {
        self.broker.controller.quorum().is_unreachable()
    }

    /// Whether the replicas and the vote of this node are complete again.
    fn progress(&self, catching_up: &mut CatchingUp) -> [Check; 2] {
        let Broker { id, controller, .. } = &*self.broker;
        let quorum = controller.quorum();
        let members = quorum.member_keys();
        [
            catching_up.check(&self.broker.metadata.image(), *id),
            catching_up::check_vote(
                members.iter().map(|member| member.id),
                *id,
                quorum.has_rejoined(),
            ),
        ]
    }

    fn checks(&self) -> Vec<Check> {
        let image = self.broker.metadata.image();
        let registered = image.broker(self.broker.id);
        let mut checks = vec![
            Check::new(
                "started",
                !self.stop.is_cancelled(),
                if self.stop.is_cancelled() {
                    "it stops"
                } else {
                    ""
                },
            ),
            Check::new("registered", registered.is_some(), ""),
            if self.is_unreachable() {
                Check::new("unfenced", false, "the other nodes cannot connect to it")
            } else {
                Check::new("unfenced", registered.is_some_and(|b| !b.fenced), "")
            },
        ];
        checks.extend(self.broker.replicas.logs.directories().map(|directory| {
            let failure = directory.failure();
            Check::new(
                format!("log directory {}", directory.path().display()),
                failure.is_none(),
                failure.unwrap_or_default(),
            )
        }));
        checks.extend(
            self.broker
                .replicas
                .logs
                .unusable_directories()
                .iter()
                .map(|directory| {
                    Check::new(
                        format!("log directory {}", directory.path.display()),
                        false,
                        directory.reason.to_string(),
                    )
                }),
        );
        checks
    }
}

/// `offline` contains partitions that this broker hosts without their logs. They count as offline
/// although the metadata name a leader.
fn cluster(image: &MetadataImage, this: BrokerId, offline: &OfflinePartitions) -> ClusterGauges {
    let mut cluster = ClusterGauges {
        topics: image.topics().len(),
        ..ClusterGauges::default()
    };
    for broker in image.brokers().values().filter(|it| it.holds_partitions()) {
        if broker.fenced {
            cluster.fenced_brokers += 1;
        } else {
            cluster.active_brokers += 1;
        }
    }
    let partitions = image
        .topics()
        .iter_by_id()
        .filter(|topic| !topic.is_in_trash())
        .flat_map(|topic| topic.iter().map(|(number, p)| ((topic.id, number), p)));
    for (id, partition) in partitions {
        cluster.partitions += 1;
        cluster.offline_partitions += usize::from(
            partition.leader == NO_LEADER || partition.leader == this && offline.contains(&id),
        );
        cluster.not_preferred += usize::from(partition.replicas.first() != Some(&partition.leader));
    }
    cluster
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use klamm_base::metadata::testing::{broker, claim, partition, replay_all, topic};
    use klamm_base::metadata::{MetadataRecord, RecordBatch};

    #[test]
    fn partition_without_a_log_on_its_leader_is_offline() {
        let records = vec![
            MetadataRecord::RegisterBroker(Box::new(broker(1))),
            topic(7, "t"),
            partition(7, 0),
            partition(7, 1),
        ];
        let image = replay_all(
            MetadataImage::default(),
            &[
                claim(1),
                RecordBatch {
                    claim_epoch: 1,
                    seq: 1,
                    records,
                },
            ],
        );
        let led = image
            .topics()
            .iter()
            .flat_map(|topic| topic.iter())
            .all(|(_, partition)| partition.leader == 1);
        assert!(led, "the broker in question leads them");
        let offline = |this, partitions: &[i32]| {
            let partitions = partitions
                .iter()
                .map(|number| (Uuid::from_u128(7), *number))
                .collect();
            cluster(&image, this, &partitions).offline_partitions
        };
        assert_eq!(
            (
                offline(1, &[]),
                offline(1, &[1]),
                offline(1, &[0, 1]),
                offline(2, &[1])
            ),
            (0, 1, 2, 0)
        );
    }
}
