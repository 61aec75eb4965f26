//! Configuration: one declaration per key, and the typed settings that the code reads.
//!
//! Does no I/O: files, environment variables and arguments are passed in as text. `def` has the
//! declarations, `settings` the layers of values, and `broker` and `topic` the typed settings.

pub mod agreed;
pub mod alter;
pub mod balance;
pub mod broker;
pub mod bucket_url;
pub mod check;
pub mod client_metrics;
pub mod copied_keys;
pub mod def;
mod derived;
pub mod describe;
#[cfg(test)]
mod docs;
mod dynamic;
pub mod file;
pub mod group;
pub mod http_addresses;
pub mod identity_sources;
pub mod key;
pub mod listener_keys;
pub mod listener_security;
pub mod listeners;
pub mod load;
pub mod mirror;
#[cfg(test)]
mod parity;
pub mod placeholder;
pub mod problem;
pub mod protection;
pub mod render;
pub mod replicas;
pub mod resource;
pub mod retention;
pub mod secrets;
pub mod settings;
pub mod sign_on;
#[cfg(test)]
mod testing;
pub mod throttled_replicas;
pub mod topic;
mod units;
pub mod unsupported;
pub mod uploads;
mod value;

pub use broker::BrokerConfig;
pub use group::{ConsumerGroupConfig, ShareGroupConfig, StreamsGroupConfig};
pub use load::{Inputs, load};
pub use resource::{Refused, Resource};
pub use settings::{Overrides, Settings};
pub use topic::TopicConfig;
