//! Removes the members of groups whose topic is replaced by a restore (decision 0064). Pure.
//!
//! A member may keep its position in the deleted topic, and would skip the new records below it. After its removal,
//! it joins again and fetches the restored offsets.

use kafka_protocol::messages::LeaveGroupRequest;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::request::GroupResponse;
use crate::group::timer::Timer;
use crate::shard::{At, Effects, RequestId};

const REASON: &str = "a topic of its group is being restored";

impl GroupShard {
    /// Each removal is a decision of its own.
    pub(super) fn restore_began(
        &mut self,
        at: &At,
        id: RequestId,
        topic: &StrBytes,
    ) -> Effects<Self> {
        for (name, group) in self
            .groups
            .iter()
            .filter(|(_, it)| it.is_subscribed_to(topic))
        {
            let members: Vec<&StrBytes> = match group {
                Group::Classic(group) => group.members().map(|it| &it.id).collect(),
                Group::Consumer(group) => group.members().map(|(id, _)| id).collect(),
                Group::Streams(group) => group.members.keys().collect(),
                // The leaders have its positions.
                Group::Share(_) => continue,
            };
            for member in members {
                let timer = Timer::Restore {
                    group: name.clone(),
                    member: member.clone(),
                };
                self.timers.schedule(timer, at.now);
            }
        }
        Effects::reply(id, GroupResponse::Done(()))
    }

    pub(super) fn remove_for_restore(
        &mut self,
        at: &At,
        group: &StrBytes,
        member: StrBytes,
    ) -> Effects<Self> {
        if !matches!(self.groups.get(group), Some(Group::Classic(_))) {
            return self.fence(at, group, &member, REASON);
        }
        let member = MemberIdentity::default()
            .with_member_id(member)
            .with_reason(Some(StrBytes::from_static_str(REASON)));
        let request = LeaveGroupRequest::default().with_members(vec![member]);
        self.timed(at, group, |group, step| drop(group.leave(step, &request)))
    }
}
