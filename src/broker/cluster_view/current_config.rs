//! The current configuration: the startup configuration with the dynamic changes and the defaults of
//! the cluster, replaced as a whole.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::warn;

use klamm_base::config::agreed::Difference;
use klamm_base::config::broker::BrokerConfig;
use klamm_base::config::retention::TrashState;
use klamm_base::config::settings::{Overrides, Settings};
use klamm_base::config::topic::{Flush, TopicConfig};
use klamm_base::config::{ConsumerGroupConfig, ShareGroupConfig, StreamsGroupConfig};
use klamm_base::coordinator_topics;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::{ConfigMap, ConfigResource, MetadataImage, ResourceType};
use klamm_controller::ClusterSettings;

const FLUSH: &str = "flush";
const FLUSH_MESSAGES: &str = "flush.messages";

pub struct Effective {
    id: BrokerId,
    settings: ArcSwap<Settings>,
    config: ArcSwap<BrokerConfig>,
    changed: watch::Sender<()>,
    differences: Mutex<Vec<Difference>>,
    /// The topics whose own configuration asks for commits from disk.
    durable_topics: Mutex<BTreeSet<Arc<str>>>,
    /// Whether one of them exists. A default that asks for the same also applies to coordinators.
    flushes_coordinators: AtomicBool,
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
            differences: Mutex::default(),
            durable_topics: Mutex::default(),
            flushes_coordinators: AtomicBool::new(false),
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

    /// The defaults of this node that do not apply, because other nodes have different ones.
    pub fn differences(&self) -> Vec<Difference> {
        self.differences.lock().clone()
    }

    /// Applies the dynamic values and the defaults of a metadata image. Returns whether a setting has
    /// changed.
    pub fn follow(&self, image: &MetadataImage) -> bool {
        let before = self.settings.load_full();
        let found = ClusterSettings::of(self.id, &before, image);
        for problem in found.problems {
            warn!(%problem, "a dynamic configuration value is ignored");
        }
        *self.differences.lock() = found.differences;
        if found.settings == *before {
            return false;
        }
        let config = BrokerConfig::of(&found.settings);
        self.config.store(Arc::new(config));
        self.settings.store(Arc::new(found.settings));
        self.changed.send_replace(());
        true
    }

    /// Decides whether the topics of coordinators wait for the disk (decision 0021). `changed` has the
    /// topics that were deleted or have another configuration. Returns whether the decision has changed.
    pub fn follow_flush<'a>(
        &self,
        image: &MetadataImage,
        changed: impl Iterator<Item = &'a Arc<str>>,
    ) -> bool {
        let mut topics = self.durable_topics.lock();
        for name in changed.filter(|name| coordinator_topics::content(name).is_none()) {
            let own = image.configs().get(ResourceType::Topic, name);
            let has = |key, value| own.get(key).is_some_and(|text| text.trim() == value);
            let is_restore = image.mirror_role(name).is_some_and(|it| it.is_restore);
            let is_durable = has(FLUSH, "auto") || has(FLUSH, "on-ack") || has(FLUSH_MESSAGES, "1");
            if is_durable || is_restore {
                topics.insert(name.clone());
            } else {
                topics.remove(name);
            }
        }
        let flushes = !topics.is_empty() && !has_bug(Bug::UnflushedCoordinators);
        self.flushes_coordinators.swap(flushes, Ordering::Relaxed) != flushes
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
        config.mirror = image.mirror_role(name);
        if let Some(topic) = image
            .topics()
            .by_any_name(name)
            .filter(|_| !image.trash().is_empty())
        {
            config.trash = image.trash_state(topic, &config);
        }
        // The metadata would call the restore complete, although a power failure has undone a step.
        if config.is_being_restored() {
            config.flush = Flush::OnAck;
        }
        config.has_remote_storage &= !coordinator_topics::is_never_uploaded(name);
        let is_refused = own.contains_key(FLUSH) && config.flush == Flush::Background;
        if self.flushes_coordinators.load(Ordering::Relaxed)
            && coordinator_topics::content(name).is_some()
            && !is_refused
        {
            config.flush = Flush::OnAck;
        }
        if coordinator_topics::content(name).is_some() {
            config.trash = TrashState::default();
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
    use klamm_base::metadata::MetadataRecord;
    use klamm_base::metadata::restores::TopicRestore;
    use klamm_controller::testing::{World, apply};

    #[test]
    fn restored_records_and_offsets_wait_for_the_disk() {
        let effective = Effective::new(1, Settings::default());
        let mut world = World::new(&[1]);
        let topic_id = world.create_on("t", &[&[1]]);
        for is_complete in [false, true] {
            let restore = Arc::new(TopicRestore {
                has_offsets: is_complete,
                ..TopicRestore::default()
            });
            apply(
                &mut world.image,
                &[MetadataRecord::TopicRestore { topic_id, restore }],
            );
            effective.follow_flush(&world.image, [&"t".into()].into_iter());
            for name in ["t", CONSUMER_OFFSETS, SHARE_GROUP_STATE] {
                let waits = effective.topic(&world.image, name).flush == Flush::OnAck;
                assert_eq!(waits, !is_complete, "{name}");
            }
        }
    }

    #[test]
    fn coordinators_wait_for_the_disk_while_a_topic_does() {
        let effective = Effective::new(1, Settings::default());
        let mut image = MetadataImage::default();
        let mut set = |topic: &str, key: &str, value: Option<&str>| {
            let resource = ConfigResource::topic(topic);
            let record = MetadataRecord::Config {
                resource: resource.clone(),
                key: key.into(),
                value: value.map(Into::into),
            };
            apply(&mut image, &[record]);
            effective.follow_flush(&image, [&resource.name].into_iter());
            [
                CONSUMER_OFFSETS,
                TRANSACTION_STATE,
                SHARE_GROUP_STATE,
                "other",
            ]
            .map(|name| effective.topic(&image, name).flush == Flush::OnAck)
        };
        let (all, none) = ([true, true, true, false], [false; 4]);
        assert_eq!(set("a", FLUSH, Some("background")), none);
        assert_eq!(set("a", FLUSH, Some("auto")), all);
        assert_eq!(set("a", FLUSH, Some("on-ack")), all);
        assert_eq!(set("b", FLUSH_MESSAGES, Some("1")), all);
        assert_eq!(set("a", FLUSH, None), all);
        let refused = set(CONSUMER_OFFSETS, FLUSH, Some("background"));
        assert_eq!(refused, [false, true, true, false]);
        assert_eq!(set("b", FLUSH_MESSAGES, None), none);
    }
}
