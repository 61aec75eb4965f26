//! Converts a stream of lines, JSON objects or bytes to records, and sends them.

pub mod encoder;
pub mod encoding;
pub mod feeder;
pub mod lookup;
mod object;
mod order;
pub mod pieces;
pub mod template;
