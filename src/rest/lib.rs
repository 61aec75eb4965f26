//! The REST proxy, with the calls of Confluent's versions 2 and 3. It is a Kafka client with the rights of
//! each caller, and keeps no state but the consumer instances of version 2.

mod produce;
mod spelling;
mod v2;
mod v3;

use std::sync::Arc;

use klamm_registry::Registry;
use klamm_web::{Node, Routes};

/// Without a registry, only records without schemas can be written and read.
pub fn add_routes(routes: &mut Routes, node: &Arc<Node>, registry: Option<Arc<Registry>>) {
    produce::add_routes(routes, registry.clone());
    v2::add_routes(routes, node, registry);
    v3::add_routes(routes);
}
