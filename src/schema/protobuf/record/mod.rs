//! Converts records between Protobuf's binary encoding and its JSON mapping.

pub mod decode;
pub mod encode;
pub mod example;
pub mod indexes;
mod numbers;
mod wire;
