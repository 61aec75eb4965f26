//! APIs between the nodes of a cluster ([`crate::protocol::peer`]). Clients do not see them.

pub mod forward;
pub mod hello;
pub mod join;
pub mod join_token;
pub mod proof;
pub mod quorum_message;
pub mod compare_nodes;
pub mod read_replica;
