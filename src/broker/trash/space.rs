//! Chooses what leaves the trash when a disk has no spare space. Everything here blocks on the disks.

use std::collections::BTreeMap;

use crate::Broker;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::trash::ALL_TOPICS;
use klamm_protocol::trash::TrashItem;
use klamm_storage::{Log, LogDirectory};

/// The trash leaves this much more free than the records that groups hold, so that it goes first.
const MARGIN_PERCENT: u64 = 5;

/// What one topic has in the trash on one disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    time: TimestampMs,
    bytes: u64,
}

impl Broker {
    fn missing_for_trash(&self, directory: &LogDirectory) -> u64 {
        let percent = self.config().log_upkeep.unread_min_free_percent as u64 + MARGIN_PERCENT;
        match directory.offline() {
            None => self
                .replicas
                .logs
                .missing_space(directory, percent.min(100)),
            Some(_) => 0,
        }
    }

    pub(super) fn lacks_space_for_trash(&self) -> bool {
        self.replicas
            .logs
            .directories()
            .any(|it| self.missing_for_trash(it) > 0)
    }

    /// Whether the trash is about to give this disk space.
    pub(crate) fn can_empty_trash_in(&self, directory: &LogDirectory) -> bool {
        !self.trash_in(directory).is_empty()
    }

    /// What must leave the trash for the disks of this broker.
    pub(super) fn trash_to_give_up(&self) -> Vec<TrashItem> {
        let of_all = self.metadata.image().trash().former_retention(ALL_TOPICS);
        let mut items = Vec::new();
        for directory in self.replicas.logs.directories() {
            let missing = self.missing_for_trash(directory);
            if missing > 0 {
                let mut usage = self.trash_in(directory);
                // It frees nothing by itself, but all further expired records would go to the trash.
                let last = Usage {
                    time: TimestampMs::MAX,
                    bytes: 0,
                };
                usage.extend(of_all.map(|_| (ALL_TOPICS, last)));
                items.extend(oldest(usage, missing));
            }
        }
        items
    }

    /// Leaves out what frees nothing, and what a restore reads.
    fn trash_in(&self, directory: &LogDirectory) -> BTreeMap<TopicId, Usage> {
        let image = self.metadata.image();
        let mut all = BTreeMap::<TopicId, Usage>::new();
        let mut add = |id: TopicId, number: i32, time: TimestampMs, bytes: fn(&Log) -> u64| {
            let partition = self
                .replicas
                .topic_by_id(id)
                .and_then(|it| it.partition(number));
            let here = partition.filter(|it| it.is_in(directory) && !it.is_stuck());
            let usage = all.entry(id).or_default();
            usage.time = usage.time.max(time);
            usage.bytes += here
                .and_then(|it| it.with_log(|log| bytes(log)))
                .unwrap_or(0);
        };
        for (topic, deleted) in image.trashed_topics() {
            topic
                .iter()
                .for_each(|(number, _)| add(topic.id, number, deleted.since_ms, Log::size));
        }
        for (id, number) in image.trash().trimmed_partitions() {
            let partition = image.live_topic(id).and_then(|it| it.partition(number));
            if let Some(last) = partition.and_then(|it| it.trims().last()) {
                add(id, number, last.time, Log::hidden_bytes);
            }
        }
        for (id, former) in image.trash().former_retentions() {
            let uncompacted = |log: &Log| {
                if log.config().trash.delays_compaction {
                    log.size()
                } else {
                    0
                }
            };
            for (number, _) in image.live_topic(id).into_iter().flat_map(|it| it.iter()) {
                add(id, number, former.until_ms, uncompacted);
            }
        }
        all.retain(|id, usage| usage.bytes > 0 && !image.is_source_of_restore(*id));
        all
    }
}

/// The oldest entries that together free the `missing` bytes, or all.
fn oldest(usage: BTreeMap<TopicId, Usage>, mut missing: u64) -> Vec<TrashItem> {
    let mut usage = Vec::from_iter(usage);
    usage.sort_by_key(|(_, it)| it.time);
    let mut items = Vec::new();
    for (topic_id, Usage { time, bytes }) in usage {
        if missing == 0 {
            break;
        }
        missing = missing.saturating_sub(bytes);
        items.push(TrashItem {
            topic_id,
            up_to_ms: time,
        });
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_entries_go_and_no_more_than_the_disk_needs() {
        let usage = [(1, 30), (2, 10), (3, 20)]
            .map(|(id, time)| (TopicId::from_u128(id), Usage { time, bytes: 100 }));
        let times =
            |missing| Vec::from_iter(oldest(usage.into(), missing).iter().map(|it| it.up_to_ms));
        assert_eq!(times(100), [10]);
        assert_eq!(times(101), [10, 20]);
        assert_eq!(times(999), [10, 20, 30]);
    }
}
