//! Converts a stream of lines, JSON objects or bytes to records, and sends them.

pub mod encoder;
pub mod encoding;
pub mod feeder;
mod pieces;
pub mod template;
