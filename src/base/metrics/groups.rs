//! Metrics of the groups that this broker coordinates: their states, members and lag.
//!
//! In each scrape, the coordinator asks the leaders of the partitions for the lag.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::{Label, Samples};
use super::share;
use crate::lag::{Age, HeldRecords};
use crate::unaccepted::Totals;

metrics! {
    /// Groups that this broker coordinates. Lag and offsets have the names of the widespread
    /// kafka_exporter. Series with the label `topic` are sums over the topic's partitions, unless
    /// `http.metrics.per.partition` is on. Of the groups that have been idle for an hour, only the
    /// latest 100 of each partition of `__consumer_offsets` have series.
    area "Groups";

    /// Groups that this broker coordinates.
    pub GROUPS = gauge "kafka_coordinator_group_groupmetadatamanager_numgroups" [];

    /// Groups whose members all have their assignment.
    pub STABLE = gauge "kafka_coordinator_group_groupmetadatamanager_numgroupsstable" [];

    /// Groups that wait for members to join.
    pub PREPARING = gauge "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance" [];

    /// Groups that wait for the assignment.
    pub COMPLETING = gauge "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance" [];

    /// Groups without members.
    pub EMPTY = gauge "kafka_coordinator_group_groupmetadatamanager_numgroupsempty" [];

    /// Committed offsets: one per group and partition.
    pub OFFSETS = gauge "kafka_coordinator_group_groupmetadatamanager_numoffsets" [];

    /// Members of a group.
    pub MEMBERS = gauge "kafka_consumergroup_members" ["consumergroup"];

    /// Committed offset of a group.
    pub CURRENT_OFFSET = gauge "kafka_consumergroup_current_offset" ["consumergroup", "topic", "partition"];

    /// Records that a group can still read: from its committed offset, or the log start offset if
    /// that is later, to the high watermark.
    pub LAG = gauge "kafka_consumergroup_lag" ["consumergroup", "topic", "partition"];

    /// Largest lag of a group in any partition of a topic.
    pub MAX_LAG = gauge "klamm_consumergroup_max_lag" ["consumergroup", "topic"];

    /// Age of the oldest unread record, by its timestamp; 0 if there is none. Also for share groups.
    pub LAG_SECONDS = gauge "klamm_consumergroup_lag_seconds" ["consumergroup", "topic", "partition"];

    /// Partitions of a group whose `lag` or `age` is unknown, so that its other series may be too low. The lag
    /// needs a leader. The age also needs the record on the leader's disk. There is no series for 0.
    pub UNKNOWN_PARTITIONS = gauge "klamm_consumergroup_unknown_partitions" ["consumergroup", "topic", "unknown"];

    /// Committed offsets.
    pub COMMITS = counter "kafka_server_group_coordinator_metrics_offset_commit" [];
}

/// Counters of the group coordinator.
#[derive(Debug, Default)]
pub struct GroupMetrics {
    commits: AtomicU64,
}

impl GroupMetrics {
    pub fn committed(&self, offsets: u64) {
        self.commits.fetch_add(offsets, Relaxed);
    }

    pub(super) fn collect(&self, out: &mut Samples) {
        out.add(&COMMITS, &[], self.commits.load(Relaxed));
    }
}

/// The state of a group. States of the newer protocols are mapped to the most similar one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub enum GroupState {
    Stable,
    PreparingRebalance,
    CompletingRebalance,
    Empty,
}

/// The current state of a group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupGauges {
    pub group: Arc<str>,
    pub state: GroupState,
    pub members: usize,
    pub is_share: bool,
    /// Its committed offsets; each topic occurs once.
    pub topics: Vec<TopicOffsets>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TopicOffsets {
    pub topic: Arc<str>,
    pub partitions: Vec<CommittedOffset>,
    /// By partition. Empty without order by key and delivery times.
    pub held: Vec<(i32, HeldRecords)>,
    /// Of a share group. `None` while a partition is unknown, because a counter must not fall.
    pub unaccepted: Option<Totals>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CommittedOffset {
    pub partition: i32,
    pub offset: i64,
    pub lag: Option<i64>,
    pub age: Age,
}

impl TopicOffsets {
    fn lags(&self) -> impl Iterator<Item = i64> {
        self.partitions.iter().filter_map(|it| it.lag)
    }
}

/// The groups that have been idle for so long that they have no series of their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdleCounts {
    pub groups: usize,
    pub offsets: usize,
}

impl Samples {
    /// All groups that this broker coordinates.
    pub fn groups(&mut self, groups: impl IntoIterator<Item = GroupGauges>, left_out: IdleCounts) {
        let mut by_state = [0i64; 4];
        by_state[GroupState::Empty as usize] = left_out.groups as i64;
        let mut offsets = left_out.offsets;
        for GroupGauges {
            group,
            state,
            members,
            is_share,
            topics,
        } in groups
        {
            by_state[state as usize] += 1;
            self.add(&MEMBERS, &[(&group).into()], members);
            for topic in topics {
                if !is_share {
                    offsets += topic.partitions.len();
                    self.offsets(&group, &topic);
                } else if let Some(lag) = topic.lags().reduce(i64::saturating_add) {
                    self.add(&share::LAG, &[(&group).into(), (&topic.topic).into()], lag);
                }
                if let Some(totals) = topic.unaccepted {
                    self.unaccepted_records(&group, &topic.topic, totals);
                }
                self.held_records(&group, &topic.topic, &topic.held);
                self.ages(&group, &topic);
                self.unknown_partitions(&group, &topic);
            }
        }
        self.add(&GROUPS, &[], by_state.iter().sum::<i64>());
        for (metric, count) in [&STABLE, &PREPARING, &COMPLETING, &EMPTY]
            .into_iter()
            .zip(by_state)
        {
            self.add(metric, &[], count);
        }
        self.add(&OFFSETS, &[], offsets);
    }

    fn offsets(&mut self, group: &Arc<str>, offsets: &TopicOffsets) {
        let TopicOffsets {
            topic, partitions, ..
        } = offsets;
        let of_topic = [Label::from(group), topic.into()];
        if self.per_partition {
            for committed in partitions {
                let labels = [group.into(), topic.into(), committed.partition.into()];
                self.add(&CURRENT_OFFSET, &labels, committed.offset);
                if let Some(lag) = committed.lag {
                    self.add(&LAG, &labels, lag);
                }
            }
        } else {
            let sum = |a: i64, b: i64| a.saturating_add(b);
            self.add(
                &CURRENT_OFFSET,
                &of_topic,
                partitions
                    .iter()
                    .map(|committed| committed.offset)
                    .fold(0, sum),
            );
            if let Some(lag) = offsets.lags().reduce(sum) {
                self.add(&LAG, &of_topic, lag);
            }
        }
        if let Some(lag) = offsets.lags().max() {
            self.add(&MAX_LAG, &of_topic, lag);
        }
    }

    fn ages(
        &mut self,
        group: &Arc<str>,
        TopicOffsets {
            topic, partitions, ..
        }: &TopicOffsets,
    ) {
        if self.per_partition {
            for committed in partitions {
                if let Some(ms) = committed.age.least_ms() {
                    let labels = [group.into(), topic.into(), committed.partition.into()];
                    self.add(&LAG_SECONDS, &labels, ms / 1000);
                }
            }
        } else if let Some(ms) = partitions.iter().filter_map(|it| it.age.least_ms()).max() {
            self.add(&LAG_SECONDS, &[group.into(), topic.into()], ms / 1000);
        }
    }

    fn unknown_partitions(&mut self, group: &Arc<str>, offsets: &TopicOffsets) {
        let all = offsets.partitions.iter();
        let lags = all.clone().filter(|it| it.lag.is_none()).count();
        let ages = all.filter(|it| !it.age.is_known()).count();
        for (unknown, count) in [("lag", lags), ("age", ages)] {
            if count > 0 {
                let labels = [group.into(), (&offsets.topic).into(), unknown.into()];
                self.add(&UNKNOWN_PARTITIONS, &labels, count);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Mono;

    fn text(per_partition: bool) -> String {
        let committed = |partition, offset, lag: Option<i64>| CommittedOffset {
            partition,
            offset,
            lag,
            age: lag.map_or(Age::Unknown, |lag| Age::Exactly(lag * 2000)),
        };
        let group = |group: &str, state, partitions| GroupGauges {
            group: group.into(),
            state,
            members: 2,
            is_share: false,
            topics: vec![TopicOffsets {
                held: Vec::new(),
                unaccepted: None,
                topic: "orders".into(),
                partitions,
            }],
        };
        let behind = vec![
            committed(0, 10, Some(5)),
            committed(1, 0, Some(100)),
            committed(2, 5, None),
        ];
        let mut out = Samples::new(Mono::ZERO, per_partition);
        out.groups(
            [
                group("billing", GroupState::Stable, behind),
                group("ahead", GroupState::Empty, vec![committed(0, 20, Some(0))]),
            ],
            IdleCounts::default(),
        );
        out.render(crate::metrics::Format::OpenMetrics)
    }

    #[test]
    fn lag_is_summed_per_topic_and_unknown_partitions_are_counted() {
        let text = text(false);
        for line in [
            "kafka_consumergroup_lag{consumergroup=\"billing\",topic=\"orders\"} 105\n",
            "klamm_consumergroup_max_lag{consumergroup=\"billing\",topic=\"orders\"} 100\n",
            "kafka_consumergroup_lag{consumergroup=\"ahead\",topic=\"orders\"} 0\n",
            "klamm_consumergroup_lag_seconds{consumergroup=\"billing\",topic=\"orders\"} 200\n",
            "klamm_consumergroup_unknown_partitions{consumergroup=\"billing\",topic=\"orders\",unknown=\"lag\"} 1\n",
            "kafka_consumergroup_members{consumergroup=\"billing\"} 2\n",
            "kafka_coordinator_group_groupmetadatamanager_numgroups 2\n",
            "kafka_coordinator_group_groupmetadatamanager_numgroupsempty 1\n",
            "kafka_coordinator_group_groupmetadatamanager_numoffsets 4\n",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }

    #[test]
    fn partitions_have_series_if_enabled() {
        let text = text(true);
        assert!(
            text.contains("kafka_consumergroup_lag{consumergroup=\"billing\",topic=\"orders\",partition=\"1\"} 100\n"),
            "{text}"
        );
        assert!(
            text.contains("kafka_consumergroup_current_offset{consumergroup=\"billing\",topic=\"orders\",partition=\"2\"} 5\n")
        );
        assert!(!text.contains(
            "kafka_consumergroup_lag{consumergroup=\"billing\",topic=\"orders\",partition=\"2\"}"
        ));
        assert!(
            !text.contains("kafka_consumergroup_lag{consumergroup=\"billing\",topic=\"orders\"} ")
        );
    }
}
