//! What this node knows of its cluster and tells clients: metadata, configuration and addresses.
//! [`publisher`] applies each change to the other parts of the broker.

pub mod current_config;
pub mod endpoints;
pub mod failovers;
pub mod first_topics;
pub mod metadata_cache;
pub mod publisher;
pub mod topics;
