//! The result of producing a batch.

use klamm_base::ids::{Offset, TimestampMs};
use klamm_network::connection::ClientError;

/// The result of a batch.
#[derive(Debug)]
pub struct Delivery {
    pub partition: i32,
    pub records: usize,
    pub result: Result<Delivered, ClientError>,
}

/// The position of a batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// Offset of the first record; −1 if unknown, as with acks=0.
    pub base_offset: Offset,
    /// Set if the topic uses log append time.
    pub log_append_time: Option<TimestampMs>,
}
