//! The records of the metadata log. Their names and meaning are Kafka's
//! (`metadata/src/main/resources/common/metadata`); the encoding is klamm's own.
//!
//! A record holds the result of a decision, not the request. Versions of klamm may decide
//! differently, but they always replay a record in the same way.

use std::sync::Arc;

use uuid::Uuid;

use super::access::{
    Acl, DelegationToken, QuotaEntity, QuotaLimit, ScramCredential, ScramMechanism,
};
use super::balance::BalanceRecord;
use super::broker::BrokerRegistration;
use super::configs::ConfigResource;
use super::defaults::NodeDefaults;
use super::deleted_topics::DeletedTopic;
use super::links::{Link, MirrorTopic};
use super::partition::{PartitionChange, PartitionRegistration};
use super::restores::TopicRestore;
use super::trash::TrashRecord;
use super::uploads::Claim;
use crate::ids::{BrokerId, ProducerId, TimestampMs, TopicId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRecord {
    /// A controller becomes active. First record of its first batch; `epoch` is one more than the
    /// previous epoch.
    ClaimController {
        epoch: i32,
        controller_id: BrokerId,
    },
    /// Written once, at the first start of the cluster.
    ClusterInit {
        cluster_id: Arc<str>,
        created_ms: TimestampMs,
    },
    /// The cluster was created from a list of this many nodes. It holds until they have registered, or
    /// until a node is removed.
    AwaitedNodes {
        count: u16,
    },
    /// The level of a finalized feature; 0 disables the feature (KIP-584).
    FeatureLevel {
        name: Arc<str>,
        level: i16,
    },
    RegisterBroker(Box<BrokerRegistration>),
    /// Changes a registered broker; `None` keeps a field.
    BrokerRegistrationChange {
        broker_id: BrokerId,
        broker_epoch: i64,
        fenced: Option<bool>,
        in_controlled_shutdown: Option<bool>,
        log_dirs: Option<Vec<Uuid>>,
    },
    UnregisterBroker {
        broker_id: BrokerId,
        broker_epoch: i64,
    },
    Topic {
        topic_id: TopicId,
        name: Arc<str>,
    },
    /// Removes a topic with its partitions and configuration.
    RemoveTopic {
        topic_id: TopicId,
    },
    Partition {
        topic_id: TopicId,
        partition: i32,
        registration: PartitionRegistration,
    },
    PartitionChange(Box<PartitionChange>),
    /// `None` removes the key.
    Config {
        resource: ConfigResource,
        key: Arc<str>,
        value: Option<Arc<str>>,
    },
    /// All producer ids below `next` are assigned; the last block went to this broker.
    ProducerIds {
        broker_id: BrokerId,
        broker_epoch: i64,
        next: ProducerId,
    },
    /// Other clusters may have the producer ids below this one, too.
    SharedProducerIds {
        below: ProducerId,
    },
    /// `None` deletes the link.
    Link {
        name: Arc<str>,
        link: Option<Arc<Link>>,
    },
    MirrorTopic {
        topic_id: TopicId,
        mirror: Arc<MirrorTopic>,
    },
    TopicRestore {
        topic_id: TopicId,
        restore: Arc<TopicRestore>,
    },
    BucketClaim(Arc<Claim>),
    /// A deleted topic may have objects in the bucket; `None` if it has none any more.
    DeletedUploads {
        topic_id: TopicId,
        deleted_ms: Option<TimestampMs>,
    },
    /// Release 0.6 has uploaded a deleted topic to its end; `None` after a purge.
    DeletedTopic {
        topic_id: TopicId,
        topic: Option<Arc<DeletedTopic>>,
    },
    /// The schema registry has given this id in a context.
    SchemaId {
        context: Arc<str>,
        id: i32,
    },
    AccessControlEntry {
        id: Uuid,
        acl: Arc<Acl>,
    },
    RemoveAccessControlEntry {
        id: Uuid,
    },
    /// `None` removes the credential.
    UserScramCredential {
        user: Arc<str>,
        mechanism: ScramMechanism,
        credential: Option<Arc<ScramCredential>>,
    },
    /// `None` removes the limit.
    ClientQuota {
        entity: QuotaEntity,
        key: Arc<str>,
        limit: Option<QuotaLimit>,
    },
    /// Adds or changes a token.
    DelegationToken(Arc<DelegationToken>),
    RemoveDelegationToken {
        id: Arc<str>,
    },
    Balance(BalanceRecord),
    Trash(TrashRecord),
    /// `None` removes the entry.
    NodeDefaults {
        directory: Uuid,
        defaults: Option<Arc<NodeDefaults>>,
    },
}
