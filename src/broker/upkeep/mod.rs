//! Work on all logs that no request asks for: retention, checkpoints and compaction.

pub mod cleaning;
pub mod periodic;
