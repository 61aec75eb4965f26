//! How far a member has copied the state of its standby and warm-up tasks. Pure.
//!
//! Progress is not stored. Members report it again to a new coordinator.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::streams_group_describe_response as described;
use kafka_protocol::protocol::StrBytes;

use super::tasks::{Role, Task, TaskId};
use klamm_base::config::StreamsGroupConfig;
use klamm_base::time::{Mono, millis};
use klamm_protocol::streams::{StreamsGroupHeartbeatRequest, TaskOffset};

/// Members report their progress from this version of the heartbeat on.
pub const REPORTED_SINCE: i16 = 1;

/// Members report this for an offset that they do not know.
const UNKNOWN: i64 = i64::MAX;

/// For each task, the sum of the offsets in its changelogs.
type Offsets = BTreeMap<TaskId, i64>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    offsets: Offsets,
    end_offsets: Offsets,
    /// When the coordinator first saw each standby and warm-up task at the member.
    copying_since: BTreeMap<TaskId, Mono>,
}

impl Progress {
    /// Keeps the offsets of a heartbeat. `task_counts` has the number of tasks of each subtopology;
    /// offsets of other tasks are ignored.
    pub fn update(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        task_counts: &BTreeMap<StrBytes, i32>,
    ) {
        let existing = |reported: &Vec<TaskOffset>| {
            let offsets = reported.iter().filter_map(|it| {
                let (subtopology, count) = task_counts.get_key_value(&it.subtopology_id)?;
                let exists = (0..*count).contains(&it.partition);
                exists.then(|| ((subtopology.clone(), it.partition), it.offset))
            });
            offsets.collect()
        };
        if let Some(reported) = &request.task_offsets {
            self.offsets = existing(reported);
        }
        if let Some(reported) = &request.task_end_offsets {
            self.end_offsets = existing(reported);
        }
    }

    /// Records which tasks the member has now.
    pub fn assigned<'a>(&mut self, tasks: impl Iterator<Item = &'a Task>, now: Mono) {
        let copies = tasks.filter(|(role, _)| *role != Role::Active);
        let since = |id| *self.copying_since.get(id).unwrap_or(&now);
        self.copying_since = copies.map(|(_, id)| (id.clone(), since(id))).collect();
    }

    /// The standby and warm-up tasks that could become active without a long restoration.
    pub fn caught_up(&self, config: &StreamsGroupConfig, now: Mono) -> BTreeSet<TaskId> {
        let is_caught_up = |id: &TaskId, since: Mono| match self.lag(id) {
            Some(lag) => lag <= config.acceptable_recovery_lag,
            // A member learns the end of a changelog from its records, so never that of an empty one.
            None => now >= since + millis(config.task_offset_interval_ms),
        };
        let copies = self.copying_since.iter();
        let copies = copies.filter(|(id, since)| is_caught_up(id, **since));
        copies.map(|(id, _)| id.clone()).collect()
    }

    fn lag(&self, id: &TaskId) -> Option<i64> {
        let known = |offsets: &Offsets| offsets.get(id).copied().filter(|it| *it != UNKNOWN);
        Some(known(&self.end_offsets)?.saturating_sub(known(&self.offsets)?))
    }

    /// The offsets and the end offsets, for StreamsGroupDescribe.
    pub fn describe(&self) -> [Vec<described::TaskOffset>; 2] {
        [&self.offsets, &self.end_offsets].map(|offsets| {
            let offsets = offsets.iter().map(|((id, partition), offset)| {
                described::TaskOffset::default()
                    .with_subtopology_id(id.clone())
                    .with_partition(*partition)
                    .with_offset(*offset)
            });
            offsets.collect()
        })
    }
}
