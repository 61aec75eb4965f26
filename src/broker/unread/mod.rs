//! Keeps the records that groups still have to read (decision 0079).
//!
//! ```text
//! expired segments ─▶ readers: all coordinators ─▶ dead letters (node/unread.rs) ─▶ clearance ─▶ retention
//!                                                        holds ─▶ space: all replicas ──┘
//! ```
//!
//! Invariants:
//! - while any coordinator has not answered, all expired records count as unread;
//! - nothing is asked while no record has expired, and no request of a client waits for a round.

mod holds;
pub mod idle_groups;
mod readers;
mod space;
mod starts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tracing::warn;

use self::holds::Hold;
use crate::Broker;
use crate::upkeep::periodic::delete_old_segments;
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::tasks::blocking;
use klamm_coordinator::group::record::owned;
use klamm_protocol::doctor::HeldRecords;
use klamm_protocol::readers::AwaitedQueue;
use klamm_replica::fetcher::PartitionId;
use klamm_replica::partition::Partition;
use klamm_storage::Clearance;

/// The partitions of this leader that keep expired records, as the last round has found them.
#[derive(Default)]
pub struct Holds {
    all: Mutex<BTreeMap<PartitionId, Hold>>,
    is_outdated: AtomicBool,
}

impl Holds {
    /// Asks for an early round. A new leader must know its holds before a disk needs their space.
    pub fn invalidate(&self) {
        self.is_outdated.store(true, Relaxed);
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(Relaxed)
    }
}

/// The partitions with expired records, and what is known of their readers.
pub struct Round {
    expired: BTreeMap<PartitionId, Hold>,
    /// The caller must add what their dead letters need.
    pub queues: Vec<AwaitedQueue>,
}

impl Round {
    /// The group needs the records from `offset` on. `None` stands for all partitions of the topic.
    pub fn add_reader(
        &mut self,
        group: &StrBytes,
        (topic, partition): (TopicId, Option<i32>),
        offset: Offset,
    ) {
        let (first, last) = (partition.unwrap_or(0), partition.unwrap_or(i32::MAX));
        for (_, hold) in self.expired.range_mut((topic, first)..=(topic, last)) {
            hold.add_reader(Some(group.clone()), offset);
        }
    }
}

impl Broker {
    /// Nodes of release 0.6 know neither the questions nor the records of this folder.
    fn can_wait_for_groups(&self) -> bool {
        self.metadata.image().klamm_version() >= KLAMM_VERSION_0_7
    }

    /// Finds the expired records, and asks the coordinators which groups need them.
    pub async fn begin_retention_round(self: &Arc<Self>) -> Round {
        self.holds.is_outdated.store(false, Relaxed);
        let broker = self.clone();
        let mut round = Round {
            expired: blocking(move || broker.find_expired()).await,
            queues: Vec::new(),
        };
        if round.expired.is_empty() || !self.can_wait_for_groups() {
            return round;
        }
        let found = self.find_readers(round.expired.keys().copied()).await;
        for (id, readers) in found.partitions {
            for reader in readers.awaited {
                round.add_reader(&reader.group, (id.0, Some(id.1)), reader.offset);
            }
        }
        if !found.is_complete {
            self.holds.invalidate();
            (round.expired.values_mut()).for_each(|hold| hold.add_reader(None, 0));
        }
        round.queues = found.queues;
        round
    }

    fn find_expired(&self) -> BTreeMap<PartitionId, Hold> {
        let mut expired = BTreeMap::new();
        let Some(now) = self.deletion_time().filter(|_| self.knows_defaults()) else {
            self.holds.invalidate();
            return expired;
        };
        self.each_partition(|partition| {
            let id = (partition.topic_id(), partition.name().partition);
            expired.extend(expired_records(partition, now).map(|hold| (id, hold)));
        });
        expired
    }

    /// Remembers the expired records that groups need. With `deletes`, it deletes the others.
    pub async fn end_retention_round(self: &Arc<Self>, round: Round, deletes: bool) {
        let (broker, mut expired) = (self.clone(), round.expired);
        let holds = blocking(move || {
            for (id, hold) in &mut expired {
                if let Some(partition) = broker.hosted(*id) {
                    hold.pass_markers(|offset| partition.first_record_from(offset));
                }
            }
            if deletes {
                broker.clear(expired.iter().map(|(id, hold)| (*id, hold.clearance())));
            }
            expired.retain(|_, hold| hold.keeps_records());
            expired
        });
        let holds = holds.await;
        *self.holds.all.lock() = holds;
    }

    /// Blocks on the disks, and may wait for the controller.
    fn clear(self: &Arc<Self>, clearances: impl Iterator<Item = (PartitionId, Clearance)>) {
        let mut has_any = false;
        for (id, clearance) in clearances {
            let partition = self.hosted(id);
            let set = partition.and_then(|it| it.with_log(|log| log.set_clearance(clearance)));
            has_any |= set.is_some();
        }
        if has_any {
            delete_old_segments(self);
        }
    }

    fn hosted(&self, (topic, partition): PartitionId) -> Option<Arc<Partition>> {
        self.replicas.topic_by_id(topic)?.partition(partition)
    }

    /// For each partition that this broker leads, the groups that hold most of its expired records.
    pub(crate) fn held_records(&self) -> Vec<HeldRecords> {
        let holds = self.holds.all.lock().clone();
        let mut all = Vec::new();
        for (id, hold) in &holds {
            let keeps =
                |it: &Arc<Partition>| it.with_log(|log| log.config().keeps_unread()) == Some(true);
            let Some(partition) = self
                .hosted(*id)
                .filter(|it| it.led_since().is_ok() && keeps(it))
            else {
                continue;
            };
            all.extend(hold.shares().map(|(group, offsets, bytes)| HeldRecords {
                topic: owned(&partition.name().topic),
                partition: id.1,
                group: group.cloned(),
                offsets,
                bytes: bytes as i64,
            }));
        }
        all
    }
}

fn expired_records(partition: &Partition, now: TimestampMs) -> Option<Hold> {
    let found = partition.with_log(|log| (log.visible_start(), log.awaiting_clearance(now)))?;
    match found {
        (start, Ok(segments)) => (!segments.is_empty()).then(|| Hold::new(now, start, segments)),
        (_, Err(error)) => {
            warn!(partition = %partition.name(), %error, "cannot find the expired segments; retrying later");
            None
        }
    }
}
