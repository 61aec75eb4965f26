//! One partition on this broker: a lock around its log and role, and the requests that wait for it.
//!
//! Invariants: `log_start ≤ high_watermark ≤ log_end`; the high watermark never decreases within a
//! leader epoch; unless `flush = background`, that of a leader never exceeds its durable end; waiters are
//! woken after the lock is released; the lock is never held across an await.

mod append;
mod durability;
mod follow;
mod followers;
mod incomplete;
mod leadership_transfer;
mod lock;
mod marked;
mod mirror;
mod nearby;
mod observation;
mod offsets;
mod read;
mod refill;
mod replicate;
mod report;
mod role;
mod state;
mod trash;
mod unread;
mod upkeep;
mod uploads;
mod watch;

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

pub use self::append::PartitionAppend;
pub(crate) use self::durability::commits_from_disk;
pub use self::follow::{FetchPosition, FetchedRecords, FollowError};
use self::lock::PartitionLock;
use self::marked::MarkedFollowers;
pub use self::mirror::{MirrorError, MirrorOffsets, check_producer_id};
pub use self::offsets::{Deletion, Found, ListOffset, NewStart, OffsetQuestion};
pub use self::read::{PartitionRead, ReadRequest};
pub use self::replicate::{Backlog, FollowerFetch, FollowerRead, IsrRequest, Restriction};
pub use self::report::LeaderlessLog;
use self::role::{Leadership, Role};
pub use self::state::Acks;
use self::state::{State, raise};
use self::upkeep::NO_SUSPICION;
pub use self::upkeep::PurgeQuestion;
pub use self::uploads::{UploadStamp, UploadState};
pub use self::watch::OffsetWatch;
use crate::waiters::{Signal, Signals};
use klamm_base::config::topic::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, NO_LEADER_EPOCH, TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::PartitionRegistration;
use klamm_base::metrics::TopicMetrics;
use klamm_base::metrics::partitions::{LeaderGauges, LogGauges, PartitionGauges};
use klamm_storage::{Log, LogDirectory};

/// The result of [`Partition::apply`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleChange {
    /// This broker became the leader. A new epoch of the same lead is no election.
    Elected,
    /// This broker is no longer the leader.
    Resigned,
    None,
}

pub struct Partition {
    name: TopicPartition,
    topic_id: TopicId,
    metrics: Arc<TopicMetrics>,
    state: PartitionLock<State>,
    /// See [`Self::take_suspicion`].
    suspicion: AtomicI64,
    /// See [`ReplicaManager::read_has_failed`](crate::manager::ReplicaManager::read_has_failed).
    read_has_failed: Arc<Signal>,
    /// See [`Self::take_activity`].
    is_active: AtomicBool,
    /// See [`Self::disk`].
    disk: AtomicU64,
}

impl Partition {
    /// `metrics` are those of the topic.
    pub fn new(
        name: TopicPartition,
        topic_id: TopicId,
        log: Log,
        metrics: Arc<TopicMetrics>,
        read_has_failed: Arc<Signal>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|partition: &Weak<Partition>| {
            let partition = partition.clone();
            log.set_flush_listener(Arc::new(move |_| {
                if let Some(partition) = partition.upgrade() {
                    partition.on_flushed();
                }
            }));
            let damage = log.incomplete().map_or(NO_SUSPICION, |it| it.offset);
            let disk = AtomicU64::new(disk_of(log.directory()));
            let state = State::new(Some(log), Role::unknown(NO_LEADER_EPOCH));
            Self {
                name,
                topic_id,
                metrics,
                state: PartitionLock::new(state),
                suspicion: AtomicI64::new(damage),
                read_has_failed,
                disk,
                is_active: AtomicBool::new(false),
            }
        })
    }

    /// A partition that cannot be served because its log is unavailable.
    pub fn offline(
        name: TopicPartition,
        topic_id: TopicId,
        metrics: Arc<TopicMetrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            topic_id,
            metrics,
            state: PartitionLock::new(State::new(None, Role::Offline)),
            suspicion: AtomicI64::new(NO_SUSPICION),
            read_has_failed: Arc::default(),
            disk: AtomicU64::new(0),
            is_active: AtomicBool::new(false),
        })
    }

    /// Whether the partition is hosted without its log, or is the leader and may not serve.
    pub fn is_offline(&self) -> bool {
        matches!(self.state.lock().role, Role::Offline)
    }

    pub fn name(&self) -> &TopicPartition {
        &self.name
    }

    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// Metrics of the topic.
    pub fn metrics(&self) -> &TopicMetrics {
        &self.metrics
    }

    /// The state for metrics; `None` without a log.
    pub fn gauges(
        &self,
        now: TimestampMs,
        max_transaction_timeout_ms: i64,
    ) -> Option<PartitionGauges<'_>> {
        let state = self.state.lock();
        let log = state.log.as_ref().map(|log| log.shared());
        let start = state.log.as_ref().map_or(0, Log::visible_start);
        if log.is_none() && !matches!(state.role, Role::Offline) {
            return None;
        }
        let is_late = |log: &Log| {
            log.producers()
                .has_late_transaction(now, max_transaction_timeout_ms)
        };
        let leader = state.role.leadership().ok().map(|leadership| LeaderGauges {
            replicas: leadership.replicas,
            in_sync: leadership.isr.len(),
            min_in_sync: state.min_insync_replicas().required(leadership.replicas),
            late_transaction: state.log.as_ref().is_some_and(is_late),
        });
        Some(PartitionGauges {
            topic: &self.name.topic,
            partition: self.name.partition,
            offline: !state.is_online() || matches!(state.role, Role::Offline),
            leader,
            log: log.map(|log| LogGauges {
                size: log.size(),
                segments: log.segment_count(),
                start_offset: start,
                end_offset: log.log_end_offset(),
            }),
            waiting_produces: state.committed.len() + state.durable.len(),
            waiting_fetches: state.readable.len() + state.stable.len(),
        })
    }

    /// Applies the role from the metadata. Wakes waiting requests that can no longer succeed here.
    pub fn apply(
        &self,
        broker_id: BrokerId,
        registration: &PartitionRegistration,
        config: &Arc<TopicConfig>,
        now: TimestampMs,
    ) -> RoleChange {
        let mut guard = self.lock_active();
        let state = &mut *guard;
        state.set_replicas(broker_id, &registration.replicas);
        state.follow_membership(broker_id, registration);
        state.offline_transfer = None;
        state.expects_replacement = false;
        let Some(log) = &mut state.log else {
            state.offline_transfer = leadership_transfer::offline_request(broker_id, registration);
            return RoleChange::None;
        };
        let leader_epoch = registration.leader_epoch;
        state.flushes_acks_1 = durability::flushes_acks_1(broker_id, registration, config);
        let flush_on_ack =
            commits_from_disk(config) || durability::keeps_last_copy(broker_id, registration);
        log.set_config(config.clone());
        let start = log.visible_start();
        log.set_trash(registration);
        log.set_uploads(registration.uploads(), registration.deleted_before);
        let has_new_start = log.visible_start() != start || registration.hidden_before() > start;
        log.set_replicated(registration.replicas.len() > 1);
        log.set_catching_up(false);
        log.set_flush_on_ack(flush_on_ack);
        log.set_follower(registration.leader != broker_id);
        let mut signals = Signals::new();
        let mut before = std::mem::replace(&mut state.role, Role::unknown(leader_epoch));
        let (led, epoch_before) = (before.is_leader(), before.leader_epoch());
        if leader_epoch != epoch_before
            && let Role::Leader(leadership) = &mut before
            && let Some(followers) = &mut leadership.followers
        {
            followers.wake(&mut signals);
        }
        let is_elected = registration.leader == broker_id;
        let leads = is_elected
            && (led
                || (incomplete::may_lead(log, broker_id, registration)
                    && uploads::continue_after_uploads(log, registration, now)));
        let mut is_same_lead = false;
        state.role = if leads {
            offsets::apply_deletion(log, registration);
            // A leader records the start offset of its epoch before it serves (KIP-101), so that
            // followers can find where they diverge.
            let end = log.log_end_offset();
            let is_new = !led || epoch_before != leader_epoch;
            if is_new && !has_bug(Bug::UnknownEpochStart) {
                log.assign_epoch(leader_epoch, end);
            }
            // Every change of the leader raises the epoch by one. After a larger step, another
            // broker may have led in between.
            let before = match before {
                Role::Leader(before) if leader_epoch - before.leader_epoch <= 1 => Some(before),
                _ => None,
            };
            is_same_lead = before.is_some();
            let mut leadership = Leadership::new(broker_id, registration, end, before);
            if let Some(followers) = &mut leadership.followers {
                let number = self.name.partition;
                let marked = MarkedFollowers::of(number, registration, config, log.size());
                followers.mark(marked, &mut signals);
            }
            Role::Leader(leadership)
        } else if is_elected {
            state.offline_transfer = leadership_transfer::offline_request(broker_id, registration);
            Role::Offline
        } else {
            if let Role::Leader(before) = &before {
                let successor = registration.has_leader().then_some(registration.leader);
                state.left_behind = before.uncopied(successor).map(Box::new);
            }
            if led && has_bug(Bug::TruncationToHighWatermark) {
                let _ = log.truncate_to(log.high_watermark(), 0);
            }
            Role::Follower {
                leader: registration.leader,
                leader_epoch,
                in_sync: registration.isr.contains(&broker_id) && !registration.recovering,
                recovering: registration.recovering,
            }
        };
        if registration.recovering {
            // An unclean election is reported as such.
            state.uncompared_end = None;
        }
        // An in-sync replica must keep its records.
        state.doubts_log_start &=
            !registration.isr.contains(&broker_id) || !registration.has_leader();
        state.flush_to_join();
        signals.append(&mut state.advance());
        // Acknowledgements no longer wait for the disk if the ISR has grown.
        let acknowledged = state.reached(Acks::Leader);
        state.durable.reached(acknowledged, &mut signals);
        if has_new_start {
            signals.append(&mut state.deletions);
        }
        if !is_same_lead {
            state.wake_all(&mut signals);
        }
        // A follower may no longer have to wait for its disk.
        let flushes = state.flushes.take();
        raise(guard, signals);
        self.report_flush(flushes);
        match (led, leads) {
            (_, true) if !is_same_lead => RoleChange::Elected,
            (true, false) => RoleChange::Resigned,
            _ => RoleChange::None,
        }
    }

    /// The epoch in which this broker leads; `None` if it does not.
    #[cfg(debug_assertions)]
    pub fn leads_in(&self) -> Option<klamm_base::ids::LeaderEpoch> {
        let state = self.state.lock();
        state.role.leadership().ok().map(|l| l.leader_epoch)
    }

    /// Takes the log, to close or delete it. Later requests get NOT_LEADER_OR_FOLLOWER.
    pub fn take_log(&self) -> Option<Log> {
        let mut state = self.state.lock();
        state.role = Role::unknown(state.role.leader_epoch());
        let mut signals = Signals::new();
        state.wake_all(&mut signals);
        let log = state.log.take();
        raise(state, signals);
        log
    }

    /// Runs `visit` on the log under its lock; `None` without a log.
    pub fn with_log<T>(&self, work: impl FnOnce(&mut Log) -> T) -> Option<T> {
        let mut state = self.state.lock();
        let log = state.log.as_mut()?;
        let result = work(log);
        // A move replaces the log.
        self.disk.store(disk_of(log.directory()), Relaxed);
        Some(result)
    }

    /// Tells log directories apart, without the lock.
    pub fn disk(&self) -> u64 {
        self.disk.load(Relaxed)
    }

    pub fn is_in(&self, directory: &LogDirectory) -> bool {
        self.disk() == disk_of(directory)
    }

    /// Whether the holder of the lock waits for the disk for longer than this time.
    pub fn stays_stuck(&self, timeout: Duration) -> bool {
        self.is_stuck() && self.state.try_lock_for(timeout).is_none()
    }

    /// The state for metrics if it [stays stuck](Self::stays_stuck).
    pub fn stuck_gauges(&self) -> PartitionGauges<'_> {
        PartitionGauges {
            topic: &self.name.topic,
            partition: self.name.partition,
            offline: true,
            leader: None,
            log: None,
            waiting_produces: 0,
            waiting_fetches: 0,
        }
    }

    /// Whether the holder of the lock seems to wait for the disk.
    pub fn is_stuck(&self) -> bool {
        self.state.is_stuck()
    }
}

fn disk_of(directory: &LogDirectory) -> u64 {
    directory.id().as_u64_pair().1
}

#[cfg(test)]
mod tests;
