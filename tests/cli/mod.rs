//! The command line as users and scripts see it: runs the real binary against a real node, and
//! checks output, errors and exit codes.

mod bench;
mod brokerless;
mod clusters;
mod configs;
mod containers;
mod copies;
mod dry_runs;
mod dumps;
mod endings;
mod failing_closed;
mod files;
mod filters;
mod first_mistakes;
mod first_topics;
mod groups;
pub mod keys;
mod operating;
mod other_clusters;
mod queues;
mod records;
mod restarts;
mod secured_clusters;
mod security;
pub mod served;
mod setup;
mod signals;
mod temporary;
pub mod terminal;
mod topics;
mod unhealthy;
