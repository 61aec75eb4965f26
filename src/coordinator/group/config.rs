//! The settings of the broker that the group coordinator uses.

use std::collections::HashSet;
use std::sync::Arc;

use klamm_base::config::def::group::{GroupCoordinatorConfig, MigrationPolicy};
use klamm_base::config::def::share::ShareConfig;
use klamm_base::config::def::streams::StreamsConfig;
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;

/// The session timeouts apply only to the first session after a shard has moved. Heartbeats bring
/// the session timeout of their group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupConfig {
    pub group: GroupCoordinatorConfig,
    pub share: ShareConfig,
    pub streams: StreamsConfig,
    /// Most bytes of metadata that a member may store: `message.max.bytes`, because a group is
    /// stored in one record. Kafka notices an oversized group only when it writes that record.
    pub member_metadata_max: usize,
    /// The former ids of topics that a link has copied again. Their offsets still count.
    pub replaced_topics: HashSet<TopicId>,
    /// As of the last change of a name. It may lack newer topics.
    pub metadata: Arc<MetadataImage>,
}

impl GroupConfig {
    pub fn of(config: &BrokerConfig) -> Self {
        Self {
            group: config.group.clone(),
            share: config.share.clone(),
            streams: config.streams.clone(),
            member_metadata_max: config.log.message_max_bytes.max(0) as usize,
            replaced_topics: HashSet::new(),
            metadata: Arc::default(),
        }
    }

    /// Whether a classic group with members may become a consumer group.
    pub fn upgrades(&self) -> bool {
        let policy = self.group.group_consumer_migration_policy;
        matches!(
            policy,
            MigrationPolicy::Bidirectional | MigrationPolicy::Upgrade
        )
    }

    /// Whether a consumer group with members may become a classic group.
    pub fn downgrades(&self) -> bool {
        let policy = self.group.group_consumer_migration_policy;
        matches!(
            policy,
            MigrationPolicy::Bidirectional | MigrationPolicy::Downgrade
        )
    }

    pub fn offsets_retention_ms(&self) -> i64 {
        i64::from(self.group.offsets_retention_minutes) * 60_000
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self::of(&BrokerConfig::of(&Settings::default()))
    }
}
