//! A broker process used through librdkafka, the library below the clients of most languages:
//! records, groups and admin operations, also across restarts.

mod admin;
pub mod client;
mod groups;
mod produce;
