//! Everything that the start of a node needs.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio_util::sync::CancellationToken;

use super::machine::Machine;
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::logging::Logging;
use klamm_base::metadata::MetadataRecord;
use klamm_broker::cluster_view::first_topics::FirstTopic;

#[derive(Clone)]
pub struct Launch {
    pub machine: Machine,
    pub settings: Settings,
    /// The logging of this process, so that clients can change its levels.
    pub logging: Option<Arc<Logging>>,
    /// Records for a cluster that this node creates, for example its first user.
    pub first_records: Vec<MetadataRecord>,
    /// See [`Node::create_first_topics`](super::Node::create_first_topics).
    pub first_topics: Vec<FirstTopic>,
    /// Whether `cluster.secret` comes from the user, so that it is the same after the loss of a disk.
    pub has_chosen_secret: bool,
    /// The node was made from a backup for one test. It only reads the bucket.
    pub is_temporary_copy: bool,
    /// Ends a start that waits for other nodes. The logs are closed cleanly.
    pub give_up: CancellationToken,
    /// Keeps the node from being ready, while the caller has not written what clients need.
    pub is_preparing: Arc<AtomicBool>,
}

impl Launch {
    pub fn new(machine: Machine, settings: Settings) -> Self {
        Self {
            machine,
            has_chosen_secret: BrokerConfig::of(&settings).cluster.cluster_secret.is_some(),
            settings,
            logging: None,
            first_records: Vec::new(),
            first_topics: Vec::new(),
            is_temporary_copy: false,
            give_up: CancellationToken::new(),
            is_preparing: Arc::default(),
        }
    }
}
