//! Client side of consumer groups: committed offsets, administration, and a member in the classic
//! protocol (KIP-62, KIP-394).

pub mod admin;
pub mod assignor;
pub mod describe;
pub mod lag;
pub mod many;
pub mod member;
pub mod offsets;
pub mod progress;
pub mod protocol;
pub mod reset;
pub mod share_offsets;

use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;

/// Converts a group id for requests.
pub fn group_id(group: &str) -> GroupId {
    StrBytes::from_string(group.to_owned()).into()
}

fn group_ids(groups: &[&str]) -> Vec<GroupId> {
    groups.iter().map(|it| group_id(it)).collect()
}
