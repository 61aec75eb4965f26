//! Who is at the other end of a connection, and how to reach others.
//!
//! - [`security`]: principals, TLS, SASL and access control lists
//! - [`quota`]: how much a user, a client id or an address may use
//! - [`connection`]: outgoing connections to brokers of any Kafka cluster
//! - [`peer`]: outgoing connections to the other nodes of this cluster
//! - [`http`]: single HTTP requests

pub mod connection;
pub mod http;
pub mod peer;
pub mod quota;
pub mod security;
