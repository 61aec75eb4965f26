//! Operations that the authorizer denied.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// Decisions of the authorizer. For each denied operation, the node logs the client, the operation and the
    /// ACL.
    area "Authorization";

    /// Operations that clients were not allowed to do, by type of resource.
    pub DENIED = counter "klamm_authorization_denied" ["resource"];
}

/// The types of resources, in the order of Kafka's numbers.
const RESOURCES: [&str; 7] = [
    "topic",
    "group",
    "cluster",
    "transactional_id",
    "delegation_token",
    "user",
    "subject",
];

#[derive(Debug, Default)]
pub struct AuthorizationMetrics {
    denied: [AtomicU64; RESOURCES.len()],
}

impl AuthorizationMetrics {
    /// Counts a denial. `resource` is the place of the resource type in Kafka's order.
    pub fn denied(&self, resource: usize) {
        self.denied[resource].fetch_add(1, Relaxed);
    }

    pub(super) fn collect(&self, out: &mut Samples) {
        for (resource, denied) in RESOURCES.into_iter().zip(&self.denied) {
            out.add(&DENIED, &[resource.into()], denied.load(Relaxed));
        }
    }
}
