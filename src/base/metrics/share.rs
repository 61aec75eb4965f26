//! Metrics of share groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::Samples;
use crate::lag::HeldRecords;
use crate::unaccepted::{Reason, Totals};

metrics! {
    /// The coordinator of a share group exports the group's lag, its unaccepted records, and the records that
    /// wait for their delivery time or their key. It does so even while no worker runs. The partition leaders
    /// export the other series, which disappear about a minute after the group's last fetch.
    area "Share groups";

    /// Share consumers that fetch from this broker.
    pub SESSIONS = gauge "kafka_server_sharesessioncache_sharesessionscount" [];
    /// Records that a group has not completed yet, without the scheduled ones.
    pub LAG = gauge "klamm_sharegroup_lag" ["group", "topic"];
    /// Incomplete records that were delivered at least once.
    pub IN_FLIGHT = gauge "klamm_sharegroup_in_flight" ["group", "topic"];
    /// Incomplete records that wait for an earlier record with the same key.
    pub WAITING = gauge "klamm_sharegroup_waiting_for_key" ["group", "topic"];
    /// Offset of the record that blocks the most other records of its partition. There is no series while no
    /// record is blocked.
    pub BLOCKING = gauge "klamm_sharegroup_blocking_offset" ["group", "topic", "partition"];
    /// Records whose delivery time has not come.
    pub SCHEDULED = gauge "klamm_sharegroup_scheduled" ["group", "topic"];
    /// Records that have ended without being accepted: `delivery_limit`, `rejected`, `skipped`, `deleted` or
    /// `compacted`. The counts are stored with the group, and begin at 0 when its offsets are reset.
    pub UNACCEPTED = counter "klamm_sharegroup_unaccepted_records" ["group", "topic", "reason"];
    /// Records of topics with `delivery.delay.max.ms` that were deleted or compacted before they were accepted.
    /// The count begins at 0 when the node starts.
    pub LOST_SCHEDULED = counter "klamm_sharegroup_lost_scheduled_records" [];
    /// Records that wait for their dead letter. If this stays above 0, the log says why.
    pub ARCHIVING = gauge "klamm_sharegroup_waiting_dead_letters" ["group", "topic"];
    /// Acknowledged records: Accept, Release, Reject or Renew.
    pub ACKNOWLEDGEMENTS = counter "kafka_server_sharegroupmetrics_recordacknowledgements" ["ackType"];
    /// Records written to dead-letter topics.
    pub DEAD_LETTERS = counter "klamm_sharegroup_dead_letters" [];
}

#[derive(Debug, Default)]
pub struct ShareMetrics {
    /// By the number of their type. Gaps are not shown.
    acknowledged: [AtomicU64; 5],
    dead_letters: AtomicU64,
    lost_scheduled: AtomicU64,
}

impl ShareMetrics {
    pub fn acknowledged(&self, kind: i8, records: u64) {
        self.acknowledged[kind as usize].fetch_add(records, Relaxed);
    }

    pub fn dead_letters_written(&self, records: u64) {
        self.dead_letters.fetch_add(records, Relaxed);
    }

    pub fn scheduled_lost(&self, records: u64) {
        self.lost_scheduled.fetch_add(records, Relaxed);
    }

    pub(super) fn collect(&self, out: &mut Samples) {
        for (count, name) in self.acknowledged[1..]
            .iter()
            .zip(["Accept", "Release", "Reject", "Renew"])
        {
            out.add(&ACKNOWLEDGEMENTS, &[name.into()], count.load(Relaxed));
        }
        out.add(&DEAD_LETTERS, &[], self.dead_letters.load(Relaxed));
        out.add(&LOST_SCHEDULED, &[], self.lost_scheduled.load(Relaxed));
    }
}

/// Numbers of records in one partition.
pub struct SharePartitionGauges {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub in_flight: i64,
    pub archiving: i64,
}

impl Samples {
    pub(super) fn unaccepted_records(&mut self, group: &Arc<str>, topic: &Arc<str>, all: Totals) {
        for (reason, total) in Reason::ALL.into_iter().zip(all) {
            let labels = [group.into(), topic.into(), reason.name().into()];
            self.add(&UNACCEPTED, &labels, total);
        }
    }

    pub(super) fn held_records(
        &mut self,
        group: &Arc<str>,
        topic: &Arc<str>,
        partitions: &[(i32, HeldRecords)],
    ) {
        if partitions.is_empty() {
            return;
        }
        let labels = [group.into(), topic.into()];
        let all = partitions.iter().map(|(_, held)| held);
        self.add(
            &SCHEDULED,
            &labels,
            all.clone().map(|it| it.scheduled).sum::<i64>(),
        );
        self.add(
            &WAITING,
            &labels,
            all.map(|it| it.waiting_for_key).sum::<i64>(),
        );
        for (partition, held) in partitions {
            if let Some(offset) = held.blocking_offset {
                self.add(
                    &BLOCKING,
                    &[group.into(), topic.into(), (*partition).into()],
                    offset,
                );
            }
        }
    }

    pub fn share_groups(&mut self, sessions: usize, mut partitions: Vec<SharePartitionGauges>) {
        self.add(&SESSIONS, &[], sessions);
        partitions.sort_by(|a, b| (&a.group, &a.topic).cmp(&(&b.group, &b.topic)));
        for same in partitions.chunk_by(|a, b| a.group == b.group && a.topic == b.topic) {
            let labels = [(&same[0].group).into(), (&same[0].topic).into()];
            let sum = |value: fn(&SharePartitionGauges) -> i64| same.iter().map(value).sum::<i64>();
            self.add(&IN_FLIGHT, &labels, sum(|it| it.in_flight));
            self.add(&ARCHIVING, &labels, sum(|it| it.archiving));
        }
    }
}
