//! Topics from the broker's view: which ones are internal, and automatic topic creation.

use std::sync::Arc;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_controller::ControllerHandle;
use klamm_replica::partition::Partition;

use klamm_base::ApiError;
use klamm_base::audit::topic::{AUDIT, CREATION_TAG, is_protected};
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use klamm_base::metadata::TopicImage;

/// Topics that only coordinators write to (`Topic.INTERNAL_TOPICS`).
pub(super) const INTERNAL: &[&str] = &[CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE];

/// Timeout of CreateTopics requests for automatic creation, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

pub fn is_internal(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Also the audit log, which only its id tells from a topic of a user.
pub fn is_internal_topic(topic: &TopicImage) -> bool {
    is_internal(&topic.name) || topic.is_audit_log()
}

fn leader_in(image: &MetadataImage, partition: &TopicPartition) -> Option<BrokerId> {
    let topic = image.topic(&partition.topic)?;
    Some(topic.partition(partition.partition)?.leader)
}

impl Broker {
    /// Creates missing topics that clients have requested (`AutoTopicCreationManager`). Returns
    /// when they are usable, with the topics that could not be created.
    pub async fn create_missing_topics(
        &self,
        controller: &ControllerHandle,
        names: Vec<Arc<str>>,
    ) -> Vec<(Arc<str>, ErrorCode)> {
        if !self.is_intended_cluster().await {
            let refused = |name| (name, ErrorCode::LeaderNotAvailable);
            return names.into_iter().map(refused).collect();
        }
        // The node is about to create these, with their own partitions and replicas.
        let (awaited, names): (Vec<Arc<str>>, Vec<Arc<str>>) = names
            .into_iter()
            .partition(|name| self.is_first_topic(name));
        let awaited = awaited
            .into_iter()
            .map(|name| (name, ErrorCode::LeaderNotAvailable));
        let (claimed, names): (Vec<Arc<str>>, Vec<Arc<str>>) = names
            .into_iter()
            .partition(|name| self.claimant(name).is_some());
        let claimed = claimed
            .into_iter()
            .map(|name| (name, ErrorCode::UnknownTopicOrPartition))
            .chain(awaited);
        if names.is_empty() {
            return claimed.collect();
        }
        let topics = names.iter().map(|name| self.missing_topic(name)).collect();
        let request = CreateTopicsRequest::default()
            .with_topics(topics)
            .with_timeout_ms(TIMEOUT_MS);
        let is_forming = self.metadata.image().unregistered_nodes() > 0;
        let failed: Vec<(Arc<str>, ErrorCode)> = match controller.create_topics(request).await {
            Ok(response) => {
                let failed = response.topics.into_iter().filter_map(|topic| {
                    let code = match ErrorCode::try_from_code(topic.error_code)? {
                        // Clients retry this one.
                        ErrorCode::InvalidReplicationFactor if is_forming => {
                            ErrorCode::LeaderNotAvailable
                        }
                        code => code,
                    };
                    // The topic was created at the same time by another request.
                    (code != ErrorCode::TopicAlreadyExists)
                        .then(|| (Arc::from(topic.name.as_str()), code))
                });
                failed.collect()
            }
            Err(_) => names
                .into_iter()
                .map(|name| (name, ErrorCode::LeaderNotAvailable))
                .collect(),
        };
        self.catch_up().await;
        claimed.chain(failed).collect()
    }

    /// Whether clients must not write to this topic, or delete its records.
    pub(crate) fn is_audit_log(&self, topic: &str) -> bool {
        is_protected(&self.metadata.image(), topic)
    }

    /// The controller chooses its configs, and adds replicas when the cluster grows.
    pub async fn create_audit_topic(&self) -> Result<(), ApiError> {
        if !self.is_intended_cluster().await {
            return Err(ErrorCode::LeaderNotAvailable.into());
        }
        let brokers = self
            .metadata
            .image()
            .staying_brokers()
            .filter(|it| !it.fenced)
            .count() as i16;
        let topic = CreatableTopic::default()
            .with_name(TopicName(AUDIT.into()))
            .with_num_partitions(1)
            .with_replication_factor(
                self.config()
                    .group
                    .offsets_topic_replication_factor
                    .min(brokers)
                    .max(1),
            )
            .with_unknown_tagged_field(CREATION_TAG, Default::default());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(TIMEOUT_MS);
        let results = self.controller.create_topics(request).await?.topics;
        self.catch_up().await;
        let failed = results
            .iter()
            .find_map(|it| Some((ErrorCode::try_from_code(it.error_code)?, it)));
        match failed {
            None | Some((ErrorCode::TopicAlreadyExists, _)) => Ok(()),
            Some((code, result)) => Err(ApiError::new(
                code,
                result.error_message.as_deref().unwrap_or_default(),
            )),
        }
    }

    /// See [`Links::claimant`](crate::links::Links::claimant).
    pub fn claimant(&self, topic: &str) -> Option<Arc<str>> {
        (self.front.links.get()?.claimant)(topic)
    }

    /// Waits until this broker has applied every decision that it has received an answer for.
    pub async fn catch_up(&self) {
        let offset = self.controller.decided_offset();
        self.metadata
            .wait_until(|image| image.offset() >= offset)
            .await;
    }

    /// Visits all partitions that have a replica on this broker.
    pub(crate) fn each_partition(&self, mut visit: impl FnMut(&Partition)) {
        for topic in self.replicas.topics() {
            let partitions = topic.partitions();
            partitions.iter().flatten().for_each(|it| visit(it));
        }
    }

    /// The leader of a partition as far as this broker knows: [`NO_LEADER`] if it has none, `None` if
    /// there is no such partition.
    ///
    /// [`NO_LEADER`]: klamm_base::ids::NO_LEADER
    pub fn leader_of(&self, partition: &TopicPartition) -> Option<BrokerId> {
        leader_in(&self.metadata.image(), partition)
    }

    /// Waits until a partition has another leader than `former`.
    pub async fn leader_changes(&self, partition: &TopicPartition, former: Option<BrokerId>) {
        self.metadata
            .wait_until(|image| leader_in(image, partition) != former)
            .await;
    }

    fn missing_topic(&self, name: &str) -> CreatableTopic {
        let topic =
            CreatableTopic::default().with_name(TopicName(StrBytes::from_string(name.to_owned())));
        let config = self.config();
        let image = self.metadata.image();
        let brokers = image.staying_brokers().filter(|b| !b.fenced).count() as i16;
        // Broker settings must not weaken these (`TransactionStateManager.transactionTopicConfigs`).
        let strict = |partitions: i32, replicas: i16, min_isr: i32, segment_bytes: i32| {
            // Otherwise the second replica would make the coordinator less available. The
            // controller raises this together with the number of replicas.
            let min_isr = if brokers == 2 && replicas > 2 {
                1
            } else {
                min_isr
            };
            let configs = vec![
                ("compression.type", "uncompressed".to_owned()),
                ("segment.bytes", segment_bytes.to_string()),
                ("min.insync.replicas", min_isr.to_string()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ];
            (partitions, replicas, configs)
        };
        let (partitions, replicas, configs) = match name {
            CONSUMER_OFFSETS => {
                let group = &config.group;
                let configs = vec![
                    ("compression.type", "producer".to_owned()),
                    (
                        "segment.bytes",
                        group.offsets_topic_segment_bytes.to_string(),
                    ),
                ];
                (
                    group.offsets_topic_num_partitions,
                    group.offsets_topic_replication_factor,
                    configs,
                )
            }
            TRANSACTION_STATE => {
                let log = &config.transaction;
                strict(
                    log.state_log_num_partitions,
                    log.state_log_replication_factor,
                    log.state_log_min_isr,
                    log.state_log_segment_bytes,
                )
            }
            SHARE_GROUP_STATE => {
                let share = &config.share;
                strict(
                    share.state_topic_num_partitions,
                    share.state_topic_replication_factor,
                    share.state_topic_min_isr.into(),
                    share.state_topic_segment_bytes,
                )
            }
            _ => return topic.with_num_partitions(-1).with_replication_factor(-1),
        };
        let set = |(name, value): (&'static str, String)| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_static_str(name))
                .with_value(Some(StrBytes::from_string(value)))
        };
        let configs = std::iter::once(("cleanup.policy", "compact".to_owned())).chain(configs);
        topic
            .with_num_partitions(partitions)
            .with_replication_factor(replicas.min(brokers).max(1))
            .with_configs(configs.map(set).collect())
    }
}
