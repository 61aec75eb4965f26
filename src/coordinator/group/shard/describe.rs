//! DescribeGroups and ListGroups. Pure.

use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::classic::State;
use crate::group::request::GroupFilter;
use klamm_base::ErrorCode;

/// From this version on, an unknown group is an error with a message (KIP-1043). Earlier versions
/// report the state "Dead".
const GROUP_ID_NOT_FOUND_SINCE: i16 = 6;

/// The response for a group that cannot be described.
pub fn describe_error(group: &StrBytes, error: ErrorCode) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(group.clone().into())
        .with_error_code(error.code())
}

impl GroupShard {
    pub(super) fn describe(&self, groups: &[StrBytes], version: i16) -> Vec<DescribedGroup> {
        groups
            .iter()
            .map(|id| self.describe_one(id, version))
            .collect()
    }

    fn describe_one(&self, id: &StrBytes, version: i16) -> DescribedGroup {
        let Some(Group::Classic(group)) = self.groups.get(id) else {
            let dead = DescribedGroup::default()
                .with_group_id(id.clone().into())
                .with_group_state(StrBytes::from_static_str("Dead"));
            if version < GROUP_ID_NOT_FOUND_SINCE {
                return dead;
            }
            return dead
                .with_error_code(ErrorCode::GroupIdNotFound.code())
                .with_error_message(Some(StrBytes::from_string(format!(
                    "Group {id} not found."
                ))));
        };
        // No protocol is chosen before the group is stable, so there is no metadata to show.
        let protocol = group
            .protocol_name()
            .filter(|_| group.state() == State::Stable);
        let members = group.members().map(|member| match protocol {
            Some(_) => member
                .describe()
                .with_member_metadata(member.metadata(protocol)),
            None => member.describe(),
        });
        DescribedGroup::default()
            .with_group_id(id.clone().into())
            .with_group_state(StrBytes::from_static_str(group.state().name()))
            .with_protocol_type(group.protocol_type().cloned().unwrap_or_default())
            .with_protocol_data(protocol.cloned().unwrap_or_default())
            .with_members(members.collect())
    }

    pub(super) fn list(&self, filter: &GroupFilter) -> Vec<ListedGroup> {
        let groups = self.groups.values().map(|group| match group {
            Group::Classic(group) => group.listed(),
            Group::Consumer(group) => group.listed(),
            Group::Share(group) => group.listed(group.state()),
            Group::Streams(group) => group.listed(group.state()),
        });
        groups.filter(|group| filter.admits(group)).collect()
    }
}
