//! The metadata of the cluster: topics, partitions, brokers, configurations and features.
//!
//! Three types:
//! - [`MetadataRecord`]: one change, as written to the metadata log
//! - [`MetadataImage`]: the state after all records up to an offset; immutable and cheap to clone
//! - [`MetadataDelta`]: what some records changed, so that readers need not compare two images
//!
//! Only `replay` changes an image. This folder uses no clock, file or socket.

pub mod access;
pub mod balance;
mod batch;
mod broker;
mod configs;
mod defaults;
pub mod deleted_topics;
mod delta;
pub mod features;
mod image;
pub mod links;
mod log_end;
mod partition;
mod record;
mod record_codec;
mod replay;
mod replica_goal;
pub mod restores;
pub mod schema_ids;
pub mod snapshot;
pub mod sorted_map;
#[cfg(test)]
mod strategies;
#[cfg(debug_assertions)]
pub mod testing;
mod topics;
pub mod trash;
pub mod uploads;
pub mod uuid64;
mod wire;

pub use batch::{Applied, RecordBatch};
pub use broker::{
    BrokerRegistration, DIRECTORY_LOST, DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED, Endpoint, Roles,
    VersionRange, Voting,
};
pub use configs::{ConfigMap, ConfigResource, ConfigsImage, ResourceType};
pub use defaults::{NodeDefaults, PublishedDefaults};
pub use delta::{MetadataDelta, TopicDelta};
pub use features::{
    ELIGIBLE_LEADER_REPLICAS_VERSION, GROUP_VERSION, METADATA_VERSION, SHARE_VERSION,
    STREAMS_VERSION, TRANSACTION_VERSION,
};
pub use image::{ClusterInfo, MetadataImage};
pub use log_end::LogEnd;
pub use partition::{
    Directories, PartitionChange, PartitionRegistration, Replicas, is_under_replicated,
};
pub use record::MetadataRecord;
pub use replay::ReplayError;
pub use replica_goal::ReplicaGoal;
pub use topics::{TopicImage, TopicsImage, unify};
pub use wire::DecodeError;
pub use wire::{Reader as WireReader, Writer as WireWriter};
