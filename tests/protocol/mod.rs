//! Encoding and decoding of every message, without a broker.

mod messages;
mod responses;
pub mod support;
