//! Reads records and returns them as JSON, for consumer instances and for the call without a group.

pub mod format;
pub mod page;
pub mod reader;
pub mod single;
