//! APIs for groups and their committed offsets. Each request goes to the shard that coordinates its
//! group. The coordinator puts it into the shard's mailbox before the connection's next request is
//! handled, so the order is kept.

pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod delete_groups;
pub mod describe_groups;
pub mod find_coordinator;
pub mod heartbeat;
pub mod join_group;
pub mod leave_group;
pub mod list_groups;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod streams_group_describe;
pub mod streams_group_heartbeat;
pub mod sync_group;
