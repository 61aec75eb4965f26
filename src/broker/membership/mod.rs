//! This node as a member of its cluster: its registration and heartbeats, whether it is cut off, and
//! what it must agree on with the other nodes.

pub mod agreement;
pub mod cut_off;
pub mod health;
pub mod joined;
pub mod lifecycle;
