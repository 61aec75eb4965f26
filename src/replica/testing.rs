//! A broker's partitions on a simulated disk, with followers played by the test.

use std::path::PathBuf;
use std::sync::Arc;

use uuid::Uuid;

use super::fetch_subscription::Subscription;
use super::isolation::Isolation;
use super::isr_tracker::FollowerIdentity;
use super::manager::{Applied, ReplicaManager};
use super::partition::{
    Backlog, FetchPosition, FollowerFetch, FollowerRead, Partition, ReadRequest,
};
use klamm_base::ErrorCode;
use klamm_base::config::topic::{Flush, TopicConfig};
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicId};
use klamm_base::metadata::{DIRECTORY_UNASSIGNED, PartitionRegistration, TopicImage};
use klamm_base::metrics::Metrics;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_storage::{LogManager, LogManagerConfig};

pub const NOW: TimestampMs = 1_700_000_000_000;
pub const TOPIC: TopicId = Uuid::from_u128(7);
/// The broker under test.
pub const OWN: BrokerId = 1;
/// The broker epoch of every follower.
pub const BROKER_EPOCH: i64 = 7;

pub struct Replicas {
    pub manager: ReplicaManager,
    pub config: TopicConfig,
    /// The partitions of the only topic.
    pub partitions: Vec<PartitionRegistration>,
}

/// A partition with the replicas 1, 2 and 3.
pub fn registration(leader: BrokerId, isr: &[BrokerId]) -> PartitionRegistration {
    let replicas = [1, 2, 3].into_iter().collect();
    let directories = [DIRECTORY_UNASSIGNED; 3].into_iter().collect();
    let mut partition =
        PartitionRegistration::new(replicas, directories, isr.iter().copied().collect());
    partition.leader = leader;
    partition
}

/// With this, the high watermark does not wait for the threads that flush.
pub fn from_memory() -> TopicConfig {
    TopicConfig {
        flush: Flush::Background,
        ..TopicConfig::default()
    }
}

/// A broker without partitions, on a simulated disk.
pub fn replica_manager(id: BrokerId) -> ReplicaManager {
    open(id, &SimulatedDisk::default(), &["/a"], "boot")
}

/// The same, but records become durable only when the test calls `logs.flush_pending()`.
pub fn replica_manager_without_flushers(id: BrokerId) -> ReplicaManager {
    let (disk, config) = (
        Arc::new(SimulatedDisk::default()),
        config(id, &["/a"], "boot"),
    );
    let opened = LogManager::open_without_flushers(disk, config, &|_| Arc::default(), NOW);
    ReplicaManager::new(id, opened.unwrap().manager, Vec::new(), Metrics::new([]))
}

/// A broker with the logs in these directories.
pub fn open(id: BrokerId, disk: &SimulatedDisk, dirs: &[&str], boot_id: &str) -> ReplicaManager {
    let (disk, config) = (Arc::new(disk.clone()), config(id, dirs, boot_id));
    let opened = LogManager::open(disk, config, &|_| Arc::default(), NOW).unwrap();
    let logs = opened.logs.into_iter().map(|opened| opened.log).collect();
    ReplicaManager::new(id, opened.manager, logs, Metrics::new([]))
}

fn config(id: BrokerId, dirs: &[&str], boot_id: &str) -> LogManagerConfig {
    LogManagerConfig {
        log_dirs: dirs.iter().map(PathBuf::from).collect(),
        node_id: id,
        cluster_id: None,
        boot_id: boot_id.into(),
        threads_per_dir: 1,
        open_files: 5000,
        settings: Arc::default(),
    }
}

impl Replicas {
    /// Hosts these partitions.
    pub fn new(partitions: Vec<PartitionRegistration>) -> Self {
        Self::on(replica_manager(OWN), partitions)
    }

    pub fn on(manager: ReplicaManager, partitions: Vec<PartitionRegistration>) -> Self {
        let mut replicas = Self {
            manager,
            config: from_memory(),
            partitions,
        };
        replicas.apply();
        replicas
    }

    /// Applies the current registrations and configuration.
    pub fn apply(&mut self) -> Applied {
        self.manager
            .apply(&self.topic(), false, self.config.clone(), true, NOW)
    }

    pub fn topic(&self) -> TopicImage {
        TopicImage {
            id: TOPIC,
            name: "t".into(),
            partitions: self.partitions.iter().cloned().map(Arc::new).collect(),
        }
    }

    /// Changes partition 0 as the controller would: with a new partition epoch.
    pub fn change(&mut self, change: impl FnOnce(&mut PartitionRegistration)) -> Applied {
        let partition = &mut self.partitions[0];
        partition.partition_epoch += 1;
        change(partition);
        self.apply()
    }

    pub fn partition(&self, number: i32) -> Arc<Partition> {
        self.manager.partition("t", number).unwrap()
    }
}

/// Appends one record as the leader's coordinator does. Returns the new log end offset.
pub fn append(partition: &Partition) -> Offset {
    append_value(partition, b"value")
}

pub fn append_value(partition: &Partition, value: &[u8]) -> Offset {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push_plain(NOW, None, Some(value));
    let led_since = partition.led_since().unwrap();
    partition
        .append_built(&batch.build(), 0, None, led_since, NOW)
        .unwrap()
}

pub fn follower(id: BrokerId) -> FollowerIdentity {
    FollowerIdentity {
        id,
        broker_epoch: BROKER_EPOCH,
        is_eligible: true,
    }
}

/// Confirms `offset` for a follower, and reads from there on.
pub fn fetch(
    partition: &Arc<Partition>,
    id: BrokerId,
    offset: Offset,
    last_fetched_epoch: LeaderEpoch,
) -> Result<FollowerRead, ErrorCode> {
    partition.read_for_follower(&FollowerFetch {
        from: follower(id),
        is_progress: true,
        request: ReadRequest {
            offset,
            max_bytes: 1000,
            at_least_one_batch: true,
            current_leader_epoch: -1,
            last_fetched_epoch,
            isolation: Isolation::ReadUncommitted,
        },
        sent_to: offset,
        log_start: 0,
        subscription: &Arc::<Subscription>::default(),
        place: 0,
        backlog: Backlog::Check,
        has_readers: false,
    })
}

/// The position that a follower confirms next, after the flush that it may have to wait for.
pub fn flushed_position(partition: &Partition, epoch: LeaderEpoch) -> Option<FetchPosition> {
    loop {
        let position = partition.fetch_position(epoch, &Arc::default())?;
        if !position.awaits_flush() {
            return Some(position);
        }
        std::thread::yield_now();
    }
}
