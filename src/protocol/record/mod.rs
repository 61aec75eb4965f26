//! Kafka's record batch format v2, read in place. Uses no clock and no files.

pub mod batch;
pub mod batches;
pub mod builder;
pub mod compression;
pub mod control;
pub mod delivery_time;
pub mod legacy;
pub mod owned;
pub mod records;
pub mod retain;
pub mod validate;
pub mod varint;

#[cfg(test)]
mod tests;
