//! Metrics of replication, waiting requests and fetch sessions.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// In-sync replicas, waiting requests and fetch sessions (KIP-227).
    area "Replication and waiting requests";

    /// Times that a replica of a partition led by this broker fell out of sync.
    pub ISR_SHRINKS = counter "kafka_server_replicamanager_isrshrinks" [];

    /// Times that a replica of a partition led by this broker came back in sync.
    pub ISR_EXPANDS = counter "kafka_server_replicamanager_isrexpands" [];

    /// Bytes of batches copied from the leaders of followed partitions.
    pub REPLICATION_BYTES_IN = counter "kafka_server_brokertopicmetrics_replicationbytesin" [];

    /// Bytes of batches sent to followers.
    pub REPLICATION_BYTES_OUT = counter "kafka_server_brokertopicmetrics_replicationbytesout" [];

    /// Bytes of batches copied into replicas that a reassignment adds, until they are in sync.
    pub REASSIGNMENT_BYTES_IN = counter "kafka_server_brokertopicmetrics_reassignmentbytesin" [];

    /// Bytes of batches sent to replicas that a reassignment adds, until they are in sync.
    pub REASSIGNMENT_BYTES_OUT = counter "kafka_server_brokertopicmetrics_reassignmentbytesout" [];

    /// Throttled bytes per second that this node copies as a follower, over at least 10 seconds.
    pub FOLLOWER_BYTE_RATE = gauge "kafka_server_followerreplication_byte_rate" [];

    /// Throttled bytes per second that this node sends as a leader, over at least 10 seconds.
    pub LEADER_BYTE_RATE = gauge "kafka_server_leaderreplication_byte_rate" [];

    /// Largest number of committed records that a followed partition has not copied yet.
    pub MAX_LAG = gauge "kafka_server_replicafetchermanager_maxlag" [];

    /// Partitions led by this broker that cannot append, or whose records have waited for twice
    /// `broker.session.timeout.ms` without a commit.
    pub STALLED_PARTITIONS = gauge "klamm_stalled_partitions" [];

    /// Time that an in-sync follower needs to confirm records, above the shortest such time of its
    /// connection. Writes with `acks=all` wait for it.
    pub FOLLOWER_DELAY = gauge "klamm_follower_delay_seconds" ["follower"];

    /// 1 for an in-sync follower that keeps delaying the writes to this broker.
    pub SLOW_FOLLOWER = gauge "klamm_follower_slow" ["follower"];

    /// Waiting requests: Produce for replicas or the disk, Fetch for data. A request counts once
    /// per partition. The idle partitions of a fetch session count as long as it exists.
    pub WAITING = gauge "kafka_server_delayedoperationpurgatory_purgatorysize" ["delayedOperation"];

    /// Fetch sessions of consumers, and replication streams to followers.
    pub FETCH_SESSIONS = gauge "kafka_server_fetchsessioncache_numincrementalfetchsessions" [];

    /// Partitions in fetch sessions.
    pub FETCH_SESSION_PARTITIONS = gauge "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached" [];

    /// Fetch sessions that were dropped to make room for new ones.
    pub FETCH_SESSION_EVICTIONS = counter "kafka_server_fetchsessioncache_incrementalfetchsessionevictions" [];
}

/// Counters for changes of in-sync replicas.
#[derive(Debug, Default)]
pub struct IsrMetrics {
    shrinks: AtomicU64,
    expands: AtomicU64,
}

impl IsrMetrics {
    /// Counts a change of a led partition from `before` to `after` in-sync replicas.
    pub fn changed(&self, before: usize, after: usize) {
        if after < before {
            self.shrinks.fetch_add(1, Relaxed);
        } else if after > before {
            self.expands.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn collect(&self, out: &mut Samples) {
        out.add(&ISR_SHRINKS, &[], self.shrinks.load(Relaxed));
        out.add(&ISR_EXPANDS, &[], self.expands.load(Relaxed));
    }
}

/// Counters of copied records.
#[derive(Debug, Default)]
pub struct ReplicationMetrics {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

impl ReplicationMetrics {
    /// Counts batches that a leader has sent to this broker.
    pub fn copied(&self, bytes: usize) {
        self.bytes_in.fetch_add(bytes as u64, Relaxed);
    }

    /// Counts batches that this broker sends to a follower.
    pub fn sent(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn collect(&self, out: &mut Samples) {
        out.add(&REPLICATION_BYTES_IN, &[], self.bytes_in.load(Relaxed));
        out.add(&REPLICATION_BYTES_OUT, &[], self.bytes_out.load(Relaxed));
    }
}

/// The current state of the cache of fetch sessions.
#[derive(Clone, Copy, Debug)]
pub struct FetchSessionGauges {
    pub sessions: usize,
    pub partitions: usize,
    /// Since the start of the process.
    pub evictions: u64,
}

/// The state of the replication throttles of one direction.
#[derive(Clone, Copy, Debug)]
pub struct ThrottleGauges {
    pub byte_rate: f64,
    /// Since the start of the process.
    pub reassigned_bytes: u64,
}

impl Samples {
    pub fn replication_throttles(&mut self, follower: ThrottleGauges, leader: ThrottleGauges) {
        self.add(&REASSIGNMENT_BYTES_IN, &[], follower.reassigned_bytes);
        self.add(&REASSIGNMENT_BYTES_OUT, &[], leader.reassigned_bytes);
        self.add_real(&FOLLOWER_BYTE_RATE, &[], follower.byte_rate);
        self.add_real(&LEADER_BYTE_RATE, &[], leader.byte_rate);
    }

    /// The lag of the followed partition that is furthest behind.
    pub fn replication_lag(&mut self, records: i64) {
        self.add(&MAX_LAG, &[], records);
    }

    pub fn stalled_partitions(&mut self, count: usize) {
        self.add(&STALLED_PARTITIONS, &[], count);
    }

    pub fn follower_delay(&mut self, follower: i32, seconds: f64, is_slow: bool) {
        self.add_real(&FOLLOWER_DELAY, &[follower.into()], seconds);
        self.add(&SLOW_FOLLOWER, &[follower.into()], i64::from(is_slow));
    }

    pub fn fetch_sessions(
        &mut self,
        FetchSessionGauges {
            sessions,
            partitions,
            evictions,
        }: FetchSessionGauges,
    ) {
        self.add(&FETCH_SESSIONS, &[], sessions);
        self.add(&FETCH_SESSION_PARTITIONS, &[], partitions);
        self.add(&FETCH_SESSION_EVICTIONS, &[], evictions);
    }
}
