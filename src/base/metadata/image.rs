//! The state of the cluster at one offset of the metadata log. Readers see an immutable image; a
//! clone costs O(1). Only records change an image (`replay.rs`).
//!
//! Images share all unchanged parts: topics and configurations are in persistent maps, the rest is
//! small.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::access::AccessImage;
use super::balance::BalanceImage;
use super::broker::BrokerRegistration;
use super::configs::{ConfigMap, ConfigResource, ConfigsImage, ResourceType};
use super::defaults::{NodeDefaults, PublishedDefaults};
use super::features::{KLAMM_VERSION, KLAMM_VERSION_0_7};
use super::links::{LinksImage, MirrorTopic};
use super::replica_goal::ReplicaGoal;
use super::restores::TopicRestore;
use super::schema_ids::SchemaIds;
use super::sorted_map::SortedMap;
use super::topics::{TopicImage, TopicsImage};
use super::trash::{ALL_TOPICS, Renaming, TrashImage};
use super::uploads::{BucketImage, Claim};
use crate::config::TopicConfig;
use crate::config::def::balance::CORDONED_LOG_DIRS;
use crate::config::mirror::{Mirror, MirrorState};
use crate::config::retention::{
    CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS, Retention, TrashState,
};
use crate::ids::{BrokerId, Offset, ProducerId, TimestampMs, TopicId};

/// Facts that were decided at the first start of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// 22 characters, as Kafka prints a UUID.
    pub cluster_id: Arc<str>,
    pub created_ms: TimestampMs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataImage {
    /// Offset of the last entry of the metadata log in this image; −1 if there is none.
    pub(super) offset: Offset,
    pub(super) claim_epoch: i32,
    pub(super) last_seq: u64,
    pub(super) controller_id: BrokerId,
    pub(super) cluster: Option<Arc<ClusterInfo>>,
    /// 0 once the cluster has formed.
    pub(super) awaited_nodes: u16,
    pub(super) features: Arc<BTreeMap<Arc<str>, i16>>,
    pub(super) brokers: Arc<BTreeMap<BrokerId, Arc<BrokerRegistration>>>,
    pub(super) topics: TopicsImage,
    pub(super) configs: ConfigsImage,
    pub(super) defaults: Arc<PublishedDefaults>,
    pub(super) access: AccessImage,
    pub(super) balance: BalanceImage,
    pub(super) schema_ids: SchemaIds,
    pub(super) links: LinksImage,
    pub(super) restores: SortedMap<TopicId, Arc<TopicRestore>>,
    pub(super) bucket: BucketImage,
    pub(super) trash: TrashImage,
    pub(super) shared_producer_ids: ProducerId,
    pub(super) next_producer_id: ProducerId,
    pub(super) next_broker_epoch: i64,
}

impl Default for MetadataImage {
    fn default() -> Self {
        Self {
            offset: -1,
            claim_epoch: 0,
            last_seq: 0,
            controller_id: -1,
            cluster: None,
            awaited_nodes: 0,
            features: Arc::default(),
            brokers: Arc::default(),
            topics: TopicsImage::default(),
            configs: ConfigsImage::default(),
            defaults: Arc::default(),
            access: AccessImage::default(),
            balance: BalanceImage::default(),
            schema_ids: SchemaIds::default(),
            links: LinksImage::default(),
            restores: SortedMap::default(),
            bucket: BucketImage::default(),
            trash: TrashImage::default(),
            shared_producer_ids: 0,
            next_producer_id: 0,
            next_broker_epoch: 1,
        }
    }
}

impl MetadataImage {
    /// Offset of the last entry of the metadata log in this image; −1 if there is none. ApiVersions
    /// returns it as the epoch of the finalized features, because it never decreases.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Epoch of the last controller that became active; 0 if there was none.
    pub fn claim_epoch(&self) -> i32 {
        self.claim_epoch
    }

    /// Sequence number of the last batch in [`claim_epoch`](Self::claim_epoch).
    pub fn last_seq(&self) -> u64 {
        self.last_seq
    }

    /// The node that claimed [`claim_epoch`](Self::claim_epoch); −1 if there was none.
    pub fn controller_id(&self) -> BrokerId {
        self.controller_id
    }

    /// `None` only before the first claim in a new cluster.
    pub fn cluster(&self) -> Option<&Arc<ClusterInfo>> {
        self.cluster.as_ref()
    }

    /// How many of the nodes that were listed when the cluster was created have not registered yet.
    pub fn unregistered_nodes(&self) -> usize {
        usize::from(self.awaited_nodes).saturating_sub(self.brokers.len())
    }

    /// The finalized features that are on, with their levels.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features.iter().map(|(name, level)| (&**name, *level))
    }

    /// Level of a finalized feature; 0 if it is off.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The level of [`KLAMM_VERSION`]. It is below 4 only in metadata that no controller has converted yet.
    pub fn klamm_version(&self) -> i16 {
        self.feature_level(KLAMM_VERSION)
    }

    pub fn brokers(&self) -> &BTreeMap<BrokerId, Arc<BrokerRegistration>> {
        &self.brokers
    }

    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// Whether the broker is registered, unfenced and not shutting down.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|b| b.is_active())
    }

    pub fn topics(&self) -> &TopicsImage {
        &self.topics
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.by_name(name)
    }

    /// Also finds a topic in the trash.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.by_id(id)
    }

    /// For an id that a client has sent or will see.
    pub fn live_topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topic_by_id(id).filter(|topic| !topic.is_in_trash())
    }

    pub fn trash(&self) -> &TrashImage {
        &self.trash
    }

    /// The topics in the trash, in the order of their ids.
    pub fn trashed_topics(&self) -> impl Iterator<Item = (&Arc<TopicImage>, &Arc<Renaming>)> {
        let all = self.trash.renamings();
        let all = all.filter_map(|(id, renaming)| Some((self.topic_by_id(id)?, renaming)));
        all.filter(|(topic, _)| topic.is_in_trash())
    }

    /// The name that users know: for a topic in the trash, that at its deletion.
    pub fn shown_name<'a>(&'a self, topic: &'a TopicImage) -> &'a Arc<str> {
        let renaming = self
            .trash
            .renaming(topic.id)
            .filter(|_| topic.is_in_trash());
        renaming.map_or(&topic.name, |it| it.name())
    }

    /// The retention of a topic before the changes that can still be undone; `None` without such a change.
    pub fn former_retention(&self, topic: &TopicImage, present: Retention) -> Option<Retention> {
        let own = self.trash.former_retention(topic.id);
        let inherited = self.trash.former_retention(ALL_TOPICS).map(|former| {
            let configs = self.configs.get(ResourceType::Topic, &topic.name);
            let source = |key: &str| match configs.contains_key(key) {
                true => present,
                false => former.retention,
            };
            let (time, policy) = (source(RETENTION_MS), source(CLEANUP_POLICY));
            Retention {
                ms: time.ms,
                keeps_unread: time.keeps_unread,
                bytes: source(RETENTION_BYTES).bytes,
                ..policy
            }
        });
        let all = own.map(|it| it.retention).into_iter().chain(inherited);
        all.filter(|former| present.removes_more_than(*former))
            .reduce(Retention::or)
    }

    /// Whether a restore is appending the records of the topic that this one has replaced.
    pub fn is_appended_to(&self, topic: TopicId) -> bool {
        self.restore_of(topic)
            .is_some_and(|it| it.appended().is_some() && !it.is_complete())
    }

    pub fn trash_state(&self, topic: &TopicImage, config: &TopicConfig) -> TrashState {
        let present = Retention::of(config);
        let former = self.former_retention(topic, present);
        TrashState {
            is_deleted: topic.is_in_trash(),
            keeps_expired: former.is_some_and(|it| present.expires_more_than(it)),
            delays_compaction: former.is_some_and(|it| present.compacts_unlike(it)),
        }
    }

    pub fn configs(&self) -> &ConfigsImage {
        &self.configs
    }

    /// The defaults of present and former nodes.
    pub fn defaults(&self) -> &PublishedDefaults {
        &self.defaults
    }

    /// The defaults of a registered broker, with the directory that they belong to.
    pub fn defaults_of(&self, id: BrokerId) -> Option<(Uuid, &Arc<NodeDefaults>)> {
        let directories = self.broker(id)?.log_dirs.iter();
        let mut entries = directories.filter_map(|dir| Some((*dir, self.defaults.get(dir)?)));
        entries.find(|(_, defaults)| defaults.broker_id == id)
    }

    /// ACLs, credentials, quotas and delegation tokens.
    pub fn access(&self) -> &AccessImage {
        &self.access
    }

    /// Drained nodes and planned moves.
    pub fn balance(&self) -> &BalanceImage {
        &self.balance
    }

    /// The brokers that hold partitions and are not leaving. Only they count for numbers of replicas.
    pub fn staying_brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> + Clone {
        let brokers = self.brokers.values();
        brokers.filter(|it| it.holds_partitions() && !self.balance.is_leaving(it.id))
    }

    /// The goal of a restored copy of this topic, which may begin with fewer replicas. `None` below level 5,
    /// where it is unknown whether the replication factor was chosen.
    pub fn goal_of_copy(&self, topic: &TopicImage) -> Option<ReplicaGoal> {
        let present = || ReplicaGoal::Count(topic.replication_factor() as i16);
        let goal = || self.balance.replica_goal(topic.id).unwrap_or_else(present);
        (self.klamm_version() >= KLAMM_VERSION_0_7).then(goal)
    }

    /// Whether a broker must get no new replicas (`cordoned.log.dirs`, KIP-1066).
    pub fn is_cordoned(&self, id: BrokerId) -> bool {
        let dynamic = |name: &str| {
            let values = self.configs.get(ResourceType::Broker, name);
            values.get(CORDONED_LOG_DIRS)
        };
        let started_with = || Some(&**self.defaults_of(id)?.1.values.get(CORDONED_LOG_DIRS)?);
        let value = dynamic(&id.to_string()).or_else(|| dynamic(""));
        value
            .or_else(started_with)
            .is_some_and(|it| it.trim() == "*")
    }

    pub fn configs_of(&self, resource: &ConfigResource) -> &ConfigMap {
        self.configs.get(resource.kind, &resource.name)
    }

    pub fn schema_ids(&self) -> &SchemaIds {
        &self.schema_ids
    }

    pub fn links(&self) -> &LinksImage {
        &self.links
    }

    /// The topics of a link, including promoted ones.
    pub fn topics_of_link<'a>(
        &'a self,
        link: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<TopicImage>, &'a Arc<MirrorTopic>)> {
        let own = self
            .links
            .mirrors()
            .filter(move |(_, it)| *it.link == *link);
        own.filter_map(|(id, mirror)| Some((self.live_topic(id)?, mirror)))
    }

    /// `None` unless a link still copies this topic.
    pub fn active_mirror(&self, topic: &str) -> Option<&Arc<MirrorTopic>> {
        let mirror = self.links.mirror(self.topics.id_of(topic)?);
        mirror.filter(|it| !it.is_promoted())
    }

    /// Also for a complete restore.
    pub fn restore_of(&self, topic: TopicId) -> Option<&Arc<TopicRestore>> {
        self.restores.get(&topic)
    }

    pub fn restores(&self) -> impl Iterator<Item = (TopicId, &Arc<TopicRestore>)> {
        self.restores.iter().map(|(id, restore)| (*id, restore))
    }

    pub fn running_restores(&self) -> impl Iterator<Item = (TopicId, &Arc<TopicRestore>)> {
        self.restores().filter(|(_, it)| !it.is_complete())
    }

    /// Whether a restore that has not ended reads this topic.
    pub fn is_source_of_restore(&self, topic: TopicId) -> bool {
        let mut running = self.running_restores();
        running
            .any(|(id, it)| id != topic && (it.source_id == topic || it.appended() == Some(topic)))
    }

    pub fn is_being_restored(&self, topic: TopicId) -> bool {
        self.restore_of(topic).is_some_and(|it| !it.is_complete())
    }

    pub fn is_restored(&self, topic: TopicId) -> bool {
        self.restore_of(topic).is_some_and(|it| it.is_complete())
    }

    /// `None` if the topic has never been a mirror. During its restore, a topic is a mirror of the backup.
    pub fn mirror_role(&self, topic: &str) -> Option<Mirror> {
        let id = self.topics.id_of(topic)?;
        if self.is_being_restored(id) {
            return Some(Mirror {
                is_restore: true,
                link: "".into(),
                state: MirrorState::Mirroring,
                lowest_producer_id: 0,
            });
        }
        let mirror = self.links.mirror(id)?;
        Some(Mirror {
            is_restore: false,
            link: mirror.link.clone(),
            state: mirror.state,
            lowest_producer_id: self.shared_producer_ids,
        })
    }

    pub fn bucket(&self) -> &BucketImage {
        &self.bucket
    }

    /// `None` also if the claim is that of the cluster from whose backup this one was made.
    pub fn own_claim(&self) -> Option<&Arc<Claim>> {
        let cluster = self.cluster.as_ref()?;
        self.bucket
            .claim()
            .filter(|claim| claim.cluster_id == cluster.cluster_id)
    }

    /// The cluster has assigned the producer ids below this one while it counted from 0, as others do.
    pub fn shared_producer_ids(&self) -> ProducerId {
        self.shared_producer_ids
    }

    /// The first producer id that has not been assigned.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// The epoch for the next new incarnation of a broker.
    pub fn next_broker_epoch(&self) -> i64 {
        self.next_broker_epoch
    }
}
