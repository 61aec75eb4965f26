//! Tests of the controller, one file per subject, and its invariants under random requests.

mod alter_partition;
mod comparison;
mod configs;
mod create_partitions;
mod create_topics;
mod default_replicas;
mod delete_topics;
mod elect_leaders;
mod features;
mod handle;
mod heartbeat;
mod invariants;
mod leadership_transfer;
mod partition_change;
mod reassign;
mod registration;
mod successors;
