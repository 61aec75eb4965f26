//! A Kafka client: metadata, producing, consuming, groups and transactions. The commands use it, and
//! it works with any Kafka broker.
//!
//! A [`Client`] stands for a cluster: it finds brokers, leaders and coordinators, and retries
//! requests until a deadline. [`Producer`] and [`Consumer`] are based on it. Code that needs no
//! socket is in separate files that do not use tokio: partitioner, assignor, accumulator, aborted
//! transactions.
//!
//! The crate of the commands is compiled without optimization, so all their work per record is done
//! here. A generic function or an `async fn` is compiled in the crate that uses it. The entry points
//! of such work are therefore plain functions, which return a boxed future if they wait.

pub mod aborted;
pub mod acls;
pub mod activity;
pub mod audit;
pub mod balance;
pub mod bounds;
pub mod bucket;
mod client_metrics;
pub mod cluster;
pub mod configs;
mod connections;
pub mod consumer;
pub mod coordinator;
pub mod copy;
mod created;
pub mod credentials;
pub mod deletions;
pub mod doctor;
pub mod erasure;
pub mod events;
mod every_node;
pub mod group;
pub mod input;
pub mod jobs;
pub mod keys;
mod leaders;
pub mod link;
pub mod load;
pub mod log_dirs;
pub mod log_moves;
pub mod metadata;
pub mod moves;
pub mod name;
pub mod nodes;
pub mod offsets;
pub mod old_passwords;
pub mod problem;
pub mod producer;
mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod records;
pub mod redrive;
pub mod registered;
pub mod registry;
pub mod restores;
pub mod retry;
pub mod search;
mod session;
pub mod setup;
pub mod share;
pub mod status;
pub mod times;
pub mod topics;
pub mod transactions;
pub mod trash;
pub mod voters;
pub mod watch;

pub use cluster::Client;
pub use consumer::Consumer;
pub use klamm_base::words;
pub use leaders::{PerPartition, Surveyed};
pub use metadata::ClusterMetadata;
pub use producer::Producer;
