//! The entrance to the schema registry, the REST proxy and the console.
//!
//! The path of a request: [`connection`] → [`guard`] against other web pages → the table of routes →
//! [`login`] → the handler, with a Kafka client that has the caller's rights.

mod answer;
mod connection;
mod guard;
mod login;
mod socket;

use std::sync::Arc;

use self::answer::Entrance;
use klamm_registry::Registry;
use klamm_server::protocol_detection::ServeHttp;
use klamm_server::shared::Shared;
use klamm_web::{Node, Routes};

/// The routes of the parts that are enabled.
pub fn routes(node: &Arc<Node>) -> Routes {
    let config = node.broker().config().http.clone();
    let mut routes = Routes::default();
    let registry = config.has_registry.then(|| Registry::start(node));
    if let Some(registry) = &registry {
        klamm_registry::add_routes(&mut routes, registry);
    }
    if config.has_rest_proxy {
        klamm_rest::add_routes(&mut routes, node, registry.clone());
    }
    if config.has_console {
        klamm_console::add_routes(&mut routes, node, registry);
    }
    routes
}

/// Starts the parts that are enabled. `None` if there is none.
pub fn start(shared: Shared) -> Option<ServeHttp> {
    let node = Node::new(shared);
    let routes = routes(&node);
    routes.iter().next()?;
    let entrance = Arc::new(Entrance::new(node.clone(), routes));
    let weak = Arc::downgrade(&entrance);
    let forwarded = &node.broker().front.forwarded;
    let _ = forwarded.set(Box::new(move |session, request| {
        Box::pin(answer::forwarded(weak.upgrade(), session, request))
    }));
    Some(Arc::new(move |connection| {
        Box::pin(connection::serve(entrance.clone(), connection))
    }))
}
