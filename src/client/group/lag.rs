//! Committed offsets and lag of a group by partition: the rows of `group describe`. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::bounds::Bounds;
use crate::group::describe::GroupMember;
use crate::group::offsets::CommittedOffset;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::lag::{HeldRecords, lag};

/// A partition with a committed offset or an assigned member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Progress {
    pub topic: String,
    pub partition: i32,
    /// The committed offset; null if there is none.
    pub current_offset: Option<Offset>,
    /// The first existing offset; null if the partition does not exist or has no leader.
    pub log_start_offset: Option<Offset>,
    /// The log end offset; null if the partition does not exist or has no leader.
    pub log_end_offset: Option<Offset>,
    /// Records that the group can still read; null without a committed offset or known log offsets.
    pub lag: Option<i64>,
    /// Only in a share group with order by key or delivery times.
    #[serde(flatten)]
    pub held: Option<HeldRecords>,
    /// The records that a share group has ended without accepting them, by their reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unaccepted: BTreeMap<&'static str, i64>,
    pub consumer_id: Option<String>,
    pub host: Option<String>,
    pub client_id: Option<String>,
}

/// One row per assigned or committed partition, in their order.
pub fn progress(
    members: &[GroupMember],
    committed: &BTreeMap<TopicPartition, CommittedOffset>,
    bounds: &BTreeMap<TopicPartition, Bounds>,
) -> Vec<Progress> {
    let owners: BTreeMap<&TopicPartition, &GroupMember> = members
        .iter()
        .flat_map(|member| {
            member
                .assignment
                .iter()
                .map(move |partition| (partition, member))
        })
        .collect();
    partitions(members, committed)
        .iter()
        .map(|partition| {
            let owner = owners.get(partition);
            let current_offset = committed.get(partition).map(|committed| committed.offset);
            let log = bounds.get(partition);
            Progress {
                topic: partition.topic.to_string(),
                partition: partition.partition,
                current_offset,
                log_start_offset: log.map(|log| log.earliest),
                log_end_offset: log.map(|log| log.latest),
                lag: current_offset
                    .zip(log)
                    .map(|(current, log)| lag(current, log.earliest, log.latest)),
                held: None,
                unaccepted: BTreeMap::new(),
                consumer_id: owner.map(|member| member.member_id.clone()),
                host: owner.map(|member| member.host.clone()),
                client_id: owner.map(|member| member.client_id.clone()),
            }
        })
        .collect()
}

/// Every partition that is assigned or committed.
pub fn partitions(
    members: &[GroupMember],
    committed: &BTreeMap<TopicPartition, CommittedOffset>,
) -> BTreeSet<TopicPartition> {
    members
        .iter()
        .flat_map(|member| &member.assignment)
        .chain(committed.keys())
        .cloned()
        .collect()
}

/// The total lag of the partitions whose lag is known; `None` if there are none.
pub fn total(rows: &[Progress]) -> Option<i64> {
    rows.iter().filter_map(|row| row.lag).reduce(|a, b| a + b)
}

/// The unaccepted records of all partitions, by their reason.
pub fn unaccepted(rows: &[Progress]) -> BTreeMap<&'static str, i64> {
    let mut all = BTreeMap::new();
    for (reason, count) in rows.iter().flat_map(|row| &row.unaccepted) {
        *all.entry(*reason).or_default() += count;
    }
    all
}

/// The number of partitions with an offset that the total leaves out.
pub fn unknown(rows: &[Progress]) -> usize {
    rows.iter()
        .filter(|row| row.current_offset.is_some() && row.lag.is_none())
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    fn rows(
        assigned: &[i32],
        committed: &[(i32, Offset)],
        ends: &[(i32, Offset, Offset)],
    ) -> Vec<Progress> {
        let member = GroupMember {
            member_id: "m".into(),
            instance_id: None,
            client_id: "c".into(),
            host: "/127.0.0.1".into(),
            assignment: assigned.iter().map(|p| at(*p)).collect(),
        };
        let offset = |offset| CommittedOffset {
            offset,
            leader_epoch: -1,
            metadata: String::new(),
        };
        let committed = committed
            .iter()
            .map(|(p, o)| (at(*p), offset(*o)))
            .collect();
        progress(
            &[member],
            &committed,
            &ends
                .iter()
                .map(|&(p, earliest, latest)| (at(p), Bounds { earliest, latest }))
                .collect(),
        )
    }

    #[test]
    fn lag_counts_readable_records() {
        let rows = rows(
            &[0, 1],
            &[(0, 5), (2, 9), (3, 4)],
            &[(0, 6, 12), (1, 0, 7), (2, 0, 8)],
        );
        let brief: Vec<_> = rows
            .iter()
            .map(|r| {
                (
                    r.partition,
                    r.current_offset,
                    r.log_end_offset,
                    r.lag,
                    r.consumer_id.as_deref(),
                )
            })
            .collect();
        assert_eq!(
            brief,
            [
                (0, Some(5), Some(12), Some(6), Some("m")),
                (1, None, Some(7), None, Some("m")),
                (2, Some(9), Some(8), Some(0), None),
                (3, Some(4), None, None, None),
            ]
        );
        assert_eq!(total(&rows), Some(6));
        assert_eq!(total(&rows[1..2]), None);
    }
}
