//! The responses of every API, over real sockets.

// Tables of test cases are easier to read in place than with named types.
#![allow(clippy::type_complexity)]

mod changed_limits;
mod cluster;
mod configs;
mod documentation;
mod every_version;
mod fetch;
mod job_ends;
mod jobs;
mod log_moves;
pub mod moved_jobs;
mod redrive;
mod replicas;
mod retries;
pub mod share;
mod told;
mod topics;
mod voters;
mod workers;
