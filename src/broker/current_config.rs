//! The current configuration: the startup configuration with the dynamic changes, replaced as a
//! whole.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::warn;

use crate::base::ids::{BrokerId, Offset};
use crate::config::broker::BrokerConfig;
use crate::config::settings::{Overrides, Settings};
use crate::config::topic::TopicConfig;
use crate::config::{ConsumerGroupConfig, ShareGroupConfig, StreamsGroupConfig};
use crate::controller::coordinator_topics;
use crate::metadata::{ConfigMap, ConfigResource, MetadataImage, ResourceType};

pub struct Effective {
    id: BrokerId,
    settings: ArcSwap<Settings>,
    config: ArcSwap<BrokerConfig>,
    changed: watch::Sender<()>,
    /// Topics whose `cleanup.policy` is ignored; each is logged once.
    protected: Mutex<BTreeSet<String>>,
    /// Every ShareFetch needs these. They are valid for one metadata offset. Groups without values of
    /// their own share the empty name.
    share_groups: Mutex<(Offset, HashMap<String, Arc<ShareGroupConfig>>)>,
}

impl Effective {
    pub fn new(id: BrokerId, started_with: Settings) -> Self {
        let config = BrokerConfig::of(&started_with);
        Self {
            id,
            settings: ArcSwap::from_pointee(started_with),
            config: ArcSwap::from_pointee(config),
            changed: watch::channel(()).0,
            protected: Mutex::default(),
            share_groups: Mutex::default(),
        }
    }

    pub fn config(&self) -> Guard<Arc<BrokerConfig>> {
        self.config.load()
    }

    pub fn settings(&self) -> Guard<Arc<Settings>> {
        self.settings.load()
    }

    /// Applies the dynamic values of a metadata image.
    pub fn follow(&self, image: &MetadataImage) {
        let of = |name: String| {
            overrides(image.configs_of(&ConfigResource::new(ResourceType::Broker, name)))
        };
        let (settings, problems) = self
            .settings
            .load()
            .with_dynamic(&of(String::new()), &of(self.id.to_string()));
        for problem in problems {
            warn!(%problem, "a dynamic configuration value is ignored");
        }
        self.config.store(Arc::new(BrokerConfig::of(&settings)));
        self.settings.store(Arc::new(settings));
        self.changed.send_replace(());
    }

    /// Notifies after every change. The first notification comes immediately.
    pub fn changes(&self) -> watch::Receiver<()> {
        let mut changes = self.changed.subscribe();
        changes.mark_changed();
        changes
    }

    /// The effective configuration of a consumer group in an image.
    pub fn consumer_group(&self, image: &MetadataImage, name: &str) -> ConsumerGroupConfig {
        ConsumerGroupConfig::resolve(&self.settings.load(), &of_group(image, name))
    }

    pub fn streams_group(&self, image: &MetadataImage, name: &str) -> StreamsGroupConfig {
        StreamsGroupConfig::resolve(&self.settings.load(), &of_group(image, name))
    }

    pub fn share_group(&self, image: &MetadataImage, name: &str) -> Arc<ShareGroupConfig> {
        let name = if image.configs().contains(ResourceType::Group, name) {
            name
        } else {
            ""
        };
        let (offset, known) = &mut *self.share_groups.lock();
        if std::mem::replace(offset, image.offset()) != image.offset() {
            known.clear();
        }
        let resolve =
            || ShareGroupConfig::resolve(&self.settings.load(), &of_group(image, name)).into();
        known.entry(name.to_owned()).or_insert_with(resolve).clone()
    }

    /// The effective configuration of a topic in an image.
    pub fn topic(&self, image: &MetadataImage, name: &str) -> TopicConfig {
        let own = overrides(image.configs_of(&ConfigResource::topic(name)));
        let mut config = TopicConfig::resolve(&self.settings.load(), &own);
        if coordinator_topics::protect(name, &mut config)
            && self.protected.lock().insert(name.to_owned())
        {
            warn!(
                topic = name,
                "klamm compacts this internal topic although its cleanup.policy is different; set cleanup.policy=compact"
            );
        }
        config
    }
}

fn of_group(image: &MetadataImage, name: &str) -> Overrides {
    overrides(image.configs().get(ResourceType::Group, name))
}

/// The overrides of a resource, in the form of the configuration layer.
pub fn overrides(map: &ConfigMap) -> Overrides {
    map.iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}
