//! Groups without members, which expire when their share of the memory is used up (decision 0079). Pure.

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::facts::IdleGroup;
use crate::shard::{Effects, RequestId, Write};
use klamm_base::ids::TimestampMs;
use klamm_base::progress_groups::is_progress_group;

/// An estimate of the memory of a group without members and offsets.
pub(super) const GROUP_BYTES: usize = 1500;

impl GroupShard {
    /// Notes a record of a group. Returns whether the group had none before.
    pub(super) fn note_activity(&mut self, group: &StrBytes, time: TimestampMs) -> bool {
        if let Some(last) = self.last_active.get_mut(group) {
            *last = time.max(*last);
            return false;
        }
        self.last_active.insert(group.clone(), time);
        self.grown_by += GROUP_BYTES;
        true
    }

    /// The time of the last commit or member of a group. `None` while it has members.
    pub(super) fn idle_since(&self, id: &StrBytes, group: &Group) -> Option<TimestampMs> {
        let is_in_use = !group.is_empty() || group.has_pending_members();
        self.last_active.get(id).copied().filter(|_| !is_in_use)
    }

    /// The groups that may expire. The state of a share group is at other coordinators, and stays.
    fn expirable(&self) -> impl Iterator<Item = (&StrBytes, &Group, TimestampMs)> {
        self.groups.iter().filter_map(|(id, group)| {
            let stays = matches!(group, Group::Share(_))
                || is_progress_group(id)
                || self.offsets.is_group_pending(id);
            Some((id, group, self.idle_since(id, group).filter(|_| !stays)?))
        })
    }

    pub(super) fn idle_groups(&self) -> Vec<IdleGroup> {
        let groups = self.expirable().map(|(id, _, since)| IdleGroup {
            since,
            bytes: GROUP_BYTES + 3 * id.len() + self.offsets.bytes_of(id),
        });
        groups.collect()
    }

    /// Deletes the groups that have been idle since `time` or longer, and replies with their number.
    pub(super) fn expire_idle(&self, id: RequestId, time: TimestampMs) -> Effects<Self> {
        let (mut records, mut count) = (Vec::new(), 0_usize);
        for (group_id, group, _) in self.expirable().filter(|(.., since)| *since <= time) {
            self.delete_group(group_id, group, &mut records);
            count += 1;
        }
        Effects {
            write: Write::Records(records),
            replies: vec![(id, count.into())],
        }
    }
}
