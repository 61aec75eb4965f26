//! Kafka's wire protocol, based on the kafka-protocol crate: frames, request headers, the
//! validation of request bodies, the buffer for responses, and [`record`] batches.

pub mod agreement;
pub mod backup;
pub mod balance;
pub mod bucket;
mod codec;
pub mod conditional_commit;
pub mod connections;
pub mod dead_letter;
pub mod doctor;
pub mod events;
pub mod fast_path;
pub mod fields;
pub mod frame;
pub mod front;
pub mod header;
pub mod jobs;
pub mod links;
pub mod log_dirs;
pub mod messages;
pub mod node_state;
pub mod outbox;
pub mod peer;
pub mod readers;
pub mod record;
pub mod repair;
pub mod replicas;
pub mod replication;
pub mod restores;
pub mod schema_ids;
pub mod session;
pub mod shape;
pub mod share;
pub mod share_state;
pub mod streams;
pub mod trash;
pub mod voters;
mod wire;

pub use codec::{ApiMessage, ApiRequest, CodecError};
pub use messages::{decode_request, encode_response};
