//! A broker process used through librdkafka, the library below the clients of most languages:
//! records, groups and admin operations, also across restarts.

#[path = "../support/process.rs"]
#[allow(unused)]
mod process;

mod admin;
mod client;
mod groups;
mod produce;
