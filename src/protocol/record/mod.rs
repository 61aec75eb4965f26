//! Kafka's record batch format v2, read in place. Uses no clock and no files.

pub mod varint;
pub mod batch;
pub mod batches;
pub mod records;
pub mod compression;
pub mod owned;
pub mod builder;
pub mod control;
pub mod retain;
pub mod validate;

#[cfg(test)]
mod tests;
