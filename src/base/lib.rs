//! What every crate of klamm builds on: identifiers, time, the disk, the log of the process, and the
//! data that all layers read: [`config`], [`metadata`] and [`metrics`].

mod api_error;
pub mod audit;
pub mod base64;
pub mod bind;
pub mod cluster_clock;
pub mod concerns;
pub mod config;
pub mod coordinator_topics;
pub mod crash_point;
pub mod deliberate_bug;
pub mod disk;
pub mod events;
pub mod findings;
#[cfg(debug_assertions)]
pub mod generated_page;
pub mod hash;
pub mod home;
pub mod ids;
pub mod image;
pub mod lag;
pub mod logging;
pub mod memory;
pub mod metadata;
pub mod metrics;
pub mod nearby;
pub mod nearest;
pub mod open_connections;
pub mod own_topics;
pub mod pattern;
pub mod planner;
pub mod progress_groups;
pub mod random;
pub mod remedy;
pub mod replace_file;
pub mod skip;
mod stripe;
pub mod supervisor;
pub mod system;
pub mod tasks;
pub mod time;
pub mod topic_name;
pub mod unaccepted;
pub mod units;
pub mod urls;
pub mod visible;
pub mod words;

pub use api_error::ApiError;
/// Kafka's error codes. The absence of an error (code 0) is `Ok` or `None`, never a value of this
/// type.
pub use kafka_protocol::error::ResponseError as ErrorCode;
