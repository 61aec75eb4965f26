//! APIs for the cluster and its brokers: versions, features, metadata, quorum and log directories.

pub mod alter_replica_log_dirs;
pub mod alter_voter;
pub mod api_versions;
pub mod balance;
pub mod bucket;
pub mod describe_cluster;
pub mod describe_connections;
pub mod describe_events;
pub mod describe_log_dirs;
pub mod describe_node;
pub mod describe_problems;
pub mod describe_quorum;
pub mod get_telemetry_subscriptions;
pub mod links;
pub mod metadata;
pub mod push_telemetry;
pub mod raft_voter;
pub mod restores;
pub mod trash;
pub mod unregister_broker;
pub mod update_features;
