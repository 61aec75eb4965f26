//! Kafka's wire protocol, based on the kafka-protocol crate: frames, request headers, the
//! validation of request bodies, the buffer for responses, and [`record`] batches.

pub mod record;
pub mod frame;
pub mod front;
pub mod header;
pub mod replicas;
pub mod shape;
mod codec;
pub mod messages;
mod wire;
pub mod fields;
pub mod peer;
pub mod repair;
pub mod replication;
pub mod agreement;
pub mod balance;
pub mod dead_letter;
pub mod events;
pub mod bucket;
pub mod links;
pub mod schema_ids;
pub mod share;
pub mod share_state;
pub mod streams;
pub mod supplement;
pub mod node_state;
pub mod outbox;
pub mod voters;

pub use codec::{ApiMessage, ApiRequest, CodecError};
pub use messages::{decode_request, encode_response};
