//! Consumer instances: Kafka consumers that a client controls over HTTP.
//!
//! An instance lives on the node that created it. Any node takes its calls ([`entry`]), and forwards them
//! if necessary ([`others`]). Its [`task`] keeps it in its group between calls.

mod calls;
pub mod entry;
mod others;
mod progress;
mod reading;
mod settings;
mod state;
mod table;
mod task;
