//! APIs between the nodes of a cluster ([`klamm_protocol::peer`]). Clients do not see them.

pub mod act_as;
pub mod append_at;
mod call;
pub mod compare_nodes;
pub mod copy_events;
pub mod find_unread;
pub mod forward;
pub mod forward_http;
pub mod hello;
pub mod join;
pub mod join_token;
mod membership;
pub mod proof;
pub mod quorum_message;
pub mod read_replica;
pub mod readers;
pub mod workers;
