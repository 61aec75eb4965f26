//! The record of what a cluster did and why, for `klamm cluster events`. Each node keeps the events
//! that it has seen itself, and copies of those of some other nodes.
//!
//! To record something that has happened for certain:
//!
//! ```text
//! broker.events().record(Event::new(Kind::Repaired, "Node 2 has …, because ….").node(2).partition("orders", 0));
//! ```
//!
//! The controller and the group coordinator record their decisions after the commit.

mod event;
mod file;
mod journal;
mod resets;
mod store;
#[cfg(test)]
mod tests;
mod topics;

pub use event::{Actor, Event, Filter, Kind, Part};
pub use file::NAME as FILE_NAME;
pub use journal::Events;
pub use topics::{NamedTopic, Topics};
