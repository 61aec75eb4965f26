//! The serialized form of a schema, a `FileDescriptorProto`. Dynamic messages are used for it,
//! because generated types drop Confluent's options.

mod read;
mod write;

pub use read::to_text;
pub use write::{empty_file, serialize};
