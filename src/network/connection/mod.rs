//! Connections to brokers of any Kafka cluster: addresses, requests with their versions, and errors.
//!
//! Nodes use them to reach each other, and [`client`](crate::client) is based on them.

pub mod address;
mod connection;
mod credentials;
mod error;
pub mod error_explanation;
mod options;
pub mod versions;

pub use address::Address;
pub use connection::{Connection, Started};
pub use credentials::Credentials;
pub use error::{ClientError, kafka_name};
pub use options::ClientOptions;
