//! Work on all logs that no request asks for: retention, checkpoints and compaction. Also the
//! moves between log directories.

pub mod cleaning;
pub mod move_events;
pub mod moving;
pub mod periodic;
mod producers;
