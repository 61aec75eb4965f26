//! Keeps the replicas on this node equal to those on others, and tells the controller about them.

pub mod directories;
pub mod following;
pub mod isr;
pub mod repair;
pub mod reports;
