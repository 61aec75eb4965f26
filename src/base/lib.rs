//! Types and tools for all layers. Imports nothing else of klamm.

pub mod base64;
pub mod bind;
pub mod cluster_clock;
pub mod concerns;
#[cfg(test)]
pub mod generated_page;
pub mod crash_point;
pub mod deliberate_bug;
pub mod disk;
pub mod home;
pub mod ids;
pub mod kernel;
pub mod lag;
pub mod logging;
pub mod pattern;
pub mod random;
pub mod remedy;
pub mod replace_file;
pub mod supervisor;
pub mod tasks;
pub mod time;
pub mod units;
pub mod visible;

/// Kafka's error codes. The absence of an error (code 0) is `Ok` or `None`, never a value of this
/// type.
pub use kafka_protocol::error::ResponseError as ErrorCode;
