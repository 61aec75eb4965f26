//! The HTTP servers of a node. [`front`] serves the schema registry, the REST proxy and the console to
//! the clients of the Kafka listeners. [`monitoring`] serves metrics and health checks at an address of its
//! own.

pub mod front;
pub mod monitoring;
