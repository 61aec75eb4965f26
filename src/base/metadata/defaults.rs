//! The defaults that the startup configuration of each node sets (decision 0022).
//!
//! An entry belongs to a log directory and not to a node id. So it outlives a node that is removed or
//! that returns with an empty disk, and neither event changes the retention of topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use crate::ids::BrokerId;

/// What one node has published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDefaults {
    pub broker_id: BrokerId,
    /// By broker key, in plain form.
    pub values: BTreeMap<String, String>,
}

/// The entries by the id of a log directory of their node.
pub type PublishedDefaults = BTreeMap<Uuid, Arc<NodeDefaults>>;
