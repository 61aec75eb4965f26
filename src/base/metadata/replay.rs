//! Applies records to an image. Nothing else changes an image.
//!
//! Invariant: the result depends only on the image and the records, so all nodes have the same
//! image at the same offset. The active controller replays its decisions on a draft before it
//! proposes them. An error after the commit therefore means a damaged log or a newer writer, and
//! the node stops instead of diverging.

use std::sync::Arc;

use super::balance::BalanceRecord;
use super::batch::{Applied, RecordBatch};
use super::configs::{ConfigResource, ResourceType};
use super::delta::MetadataDelta;
use super::image::{ClusterInfo, MetadataImage};
use super::record::MetadataRecord;
use super::trash::{ALL_TOPICS, TrashRecord};
use crate::ids::{BrokerId, Offset, TopicId};
use crate::topic_name::is_trash_name;

/// A record that cannot be applied to the image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("topic id {0} is unknown")]
    UnknownTopic(TopicId),
    #[error("partition {partition} of topic id {topic_id} is unknown")]
    UnknownPartition { topic_id: TopicId, partition: i32 },
    #[error("partition {partition} of topic id {topic_id} is out of order")]
    PartitionOutOfOrder { topic_id: TopicId, partition: i32 },
    #[error("topic {0} already exists")]
    TopicExists(Arc<str>),
    #[error("partition {partition} of topic id {topic_id}: {broken}")]
    BrokenPartition {
        topic_id: TopicId,
        partition: i32,
        broken: &'static str,
    },
    #[error("broker {broker_id} is not registered with epoch {epoch}")]
    UnknownBroker { broker_id: BrokerId, epoch: i64 },
    #[error("the next producer id would decrease from {from} to {to}")]
    ProducerIdsGoBack { from: i64, to: i64 },
    #[error("the cluster already has an id")]
    ClusterInitTwice,
}

impl MetadataImage {
    /// Applies a committed batch, or ignores it if a newer controller is active. On an error,
    /// nothing changes.
    pub fn apply(
        &mut self,
        offset: Offset,
        batch: &RecordBatch,
        delta: &mut MetadataDelta,
    ) -> Result<Applied, ReplayError> {
        self.offset = offset;
        let claims = batch.seq == 0
            && batch.claim_epoch == self.claim_epoch + 1
            && matches!(batch.records.first(), Some(MetadataRecord::ClaimController { epoch, .. }) if *epoch == batch.claim_epoch);
        let follows = batch.seq == self.last_seq + 1 && batch.claim_epoch == self.claim_epoch;
        if !claims && !follows {
            return Ok(Applied::Fenced {
                epoch: self.claim_epoch,
            });
        }
        let mut next = self.clone();
        for record in &batch.records {
            next.replay(record, delta)?;
        }
        next.last_seq = batch.seq;
        *self = next;
        Ok(Applied::Ok { offset })
    }

    /// Advances past a log entry without metadata records.
    pub fn skip_to(&mut self, offset: Offset) {
        self.offset = offset;
    }

    /// Applies one record. The image's offset must be that of the log entry with the record.
    pub fn replay(
        &mut self,
        record: &MetadataRecord,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::ClaimController {
                epoch,
                controller_id,
            } => {
                self.claim_epoch = *epoch;
                self.last_seq = 0;
                self.controller_id = *controller_id;
                delta.controller = true;
            }
            MetadataRecord::ClusterInit {
                cluster_id,
                created_ms,
            } => {
                if self.cluster.is_some() {
                    return Err(ReplayError::ClusterInitTwice);
                }
                self.cluster = Some(Arc::new(ClusterInfo {
                    cluster_id: cluster_id.clone(),
                    created_ms: *created_ms,
                }));
            }
            MetadataRecord::AwaitedNodes { count } => self.awaited_nodes = *count,
            MetadataRecord::SchemaId { context, id } => self.schema_ids.raise(context, *id),
            MetadataRecord::SharedProducerIds { below } => self.shared_producer_ids = *below,
            MetadataRecord::Link { name, link } => self.links.set_link(name, link.as_ref()),
            MetadataRecord::MirrorTopic { topic_id, mirror } => {
                let topic = self.topics.by_id(*topic_id);
                let topic = topic.ok_or(ReplayError::UnknownTopic(*topic_id))?;
                delta
                    .configs
                    .insert(ConfigResource::topic(topic.name.clone()));
                self.links.set_mirror(*topic_id, mirror);
            }
            MetadataRecord::TopicRestore { topic_id, restore } => {
                let topic = self.topics.by_id(*topic_id);
                let topic = topic.ok_or(ReplayError::UnknownTopic(*topic_id))?;
                delta
                    .configs
                    .insert(ConfigResource::topic(topic.name.clone()));
                delta.names |= restore.is_complete() || !self.is_being_restored(*topic_id);
                self.restores.insert(*topic_id, restore.clone());
            }
            MetadataRecord::BucketClaim(claim) => {
                self.bucket.set_claim(claim);
                delta.defaults = true;
            }
            MetadataRecord::DeletedUploads {
                topic_id,
                deleted_ms,
            } => self.bucket.set_deleted(*topic_id, *deleted_ms),
            MetadataRecord::DeletedTopic { topic_id, topic } => {
                self.bucket.set_restorable(*topic_id, topic.as_ref());
            }
            MetadataRecord::FeatureLevel { name, level } => {
                let features = Arc::make_mut(&mut self.features);
                match level {
                    0 => features.remove(name),
                    level => features.insert(name.clone(), *level),
                };
                delta.features = true;
            }
            MetadataRecord::RegisterBroker(registration) => {
                let mut broker = (**registration).clone();
                if broker.registered_at < 0 {
                    broker.registered_at = self.offset;
                }
                self.next_broker_epoch = self.next_broker_epoch.max(broker.epoch + 1);
                delta.brokers.insert(broker.id);
                Arc::make_mut(&mut self.brokers).insert(broker.id, Arc::new(broker));
                if self.brokers.len() >= self.awaited_nodes.into() {
                    self.awaited_nodes = 0;
                }
            }
            MetadataRecord::BrokerRegistrationChange {
                broker_id,
                broker_epoch,
                fenced,
                in_controlled_shutdown,
                log_dirs,
            } => {
                let mut broker = self.broker_with_epoch(*broker_id, *broker_epoch)?;
                broker.fenced = fenced.unwrap_or(broker.fenced);
                if !broker.fenced {
                    broker.last_served_epoch = None;
                }
                broker.in_controlled_shutdown =
                    in_controlled_shutdown.unwrap_or(broker.in_controlled_shutdown);
                if let Some(log_dirs) = log_dirs {
                    broker.log_dirs.clone_from(log_dirs);
                }
                delta.brokers.insert(*broker_id);
                Arc::make_mut(&mut self.brokers).insert(*broker_id, Arc::new(broker));
            }
            MetadataRecord::UnregisterBroker {
                broker_id,
                broker_epoch,
            } => {
                self.broker_with_epoch(*broker_id, *broker_epoch)?;
                Arc::make_mut(&mut self.brokers).remove(broker_id);
                self.balance.forget_node(*broker_id);
                self.awaited_nodes = 0;
                delta.brokers.insert(*broker_id);
            }
            MetadataRecord::Topic { topic_id, name } => {
                if self.topics.id_of(name).is_some() || self.topics.by_id(*topic_id).is_some() {
                    return Err(ReplayError::TopicExists(name.clone()));
                }
                self.topics.add_topic(*topic_id, name);
                self.trash.note_reuse(name, *topic_id);
                delta.topics.entry(*topic_id).or_default();
            }
            MetadataRecord::RemoveTopic { topic_id } => {
                delta.deleted_topics.insert(*topic_id);
                self.balance.forget_topic(*topic_id);
                self.links.forget_topic(*topic_id);
                self.restores.remove(topic_id);
                self.trash.forget_topic(*topic_id);
                let topic = self
                    .topics
                    .remove_topic(*topic_id)
                    .ok_or(ReplayError::UnknownTopic(*topic_id))?;
                let has_uploads = topic.iter().any(|(_, it)| it.uploads().is_some());
                self.bucket.note_deletion(*topic_id, has_uploads);
                delta
                    .topics
                    .entry(*topic_id)
                    .or_default()
                    .partitions
                    .clear();
                if self.configs.remove(ResourceType::Topic, &topic.name) {
                    delta
                        .configs
                        .insert(ConfigResource::topic(topic.name.clone()));
                }
            }
            MetadataRecord::Partition {
                topic_id,
                partition,
                registration,
            } => {
                let (topic_id, partition) = (*topic_id, *partition);
                if let Some(broken) = registration.broken_invariant() {
                    return Err(ReplayError::BrokenPartition {
                        topic_id,
                        partition,
                        broken,
                    });
                }
                if !self
                    .topics
                    .add_partition(topic_id, partition, registration.clone())
                {
                    return Err(ReplayError::PartitionOutOfOrder {
                        topic_id,
                        partition,
                    });
                }
                if !registration.trims().is_empty() {
                    self.trash.set_trimmed((topic_id, partition), true);
                }
                delta
                    .topics
                    .entry(topic_id)
                    .or_default()
                    .partitions
                    .insert(partition);
            }
            MetadataRecord::PartitionChange(change) => {
                let (topic_id, partition) = (change.topic_id, change.partition);
                let before = self
                    .topics
                    .by_id(topic_id)
                    .and_then(|t| t.partition(partition));
                let merged = before
                    .ok_or(ReplayError::UnknownPartition {
                        topic_id,
                        partition,
                    })?
                    .merge(change);
                if let Some(broken) = merged.broken_invariant() {
                    return Err(ReplayError::BrokenPartition {
                        topic_id,
                        partition,
                        broken,
                    });
                }
                if change.trims.is_some() || change.deleted_before.is_some() {
                    self.trash
                        .set_trimmed((topic_id, partition), !merged.trims().is_empty());
                }
                self.topics.replace_partition(topic_id, partition, merged);
                delta
                    .topics
                    .entry(topic_id)
                    .or_default()
                    .partitions
                    .insert(partition);
            }
            MetadataRecord::Config {
                resource,
                key,
                value,
            } => {
                self.configs.set(resource, key, value.clone());
                delta.configs.insert(resource.clone());
            }
            MetadataRecord::NodeDefaults {
                directory,
                defaults,
            } => {
                let published = Arc::make_mut(&mut self.defaults);
                match defaults {
                    Some(defaults) => published.insert(*directory, defaults.clone()),
                    None => published.remove(directory),
                };
                delta.defaults = true;
            }
            MetadataRecord::Balance(record) => {
                if let BalanceRecord::State(state) = record {
                    let leaving = &self.balance.state().leaving;
                    delta
                        .brokers
                        .extend(leaving.symmetric_difference(&state.leaving));
                }
                self.balance.replay(record);
            }
            MetadataRecord::Trash(record) => self.replay_trash(record, delta)?,
            MetadataRecord::ProducerIds { next, .. } => {
                if *next <= self.next_producer_id {
                    return Err(ReplayError::ProducerIdsGoBack {
                        from: self.next_producer_id,
                        to: *next,
                    });
                }
                self.next_producer_id = *next;
                delta.producer_ids = true;
            }
            MetadataRecord::AccessControlEntry { id, acl } => {
                self.access.set_acl(*id, Some(acl.clone()));
                delta.access = true;
            }
            MetadataRecord::RemoveAccessControlEntry { id } => {
                self.access.set_acl(*id, None);
                delta.access = true;
            }
            MetadataRecord::UserScramCredential {
                user,
                mechanism,
                credential,
            } => {
                self.access
                    .set_credential(user, *mechanism, credential.clone());
                delta.access = true;
            }
            MetadataRecord::ClientQuota { entity, key, limit } => {
                self.access.set_quota(entity, key, *limit);
                delta.access = true;
            }
            MetadataRecord::DelegationToken(token) => {
                self.access.set_token(token.clone());
                delta.access = true;
            }
            MetadataRecord::RemoveDelegationToken { id } => {
                self.access.remove_token(id);
                delta.access = true;
            }
        }
        Ok(())
    }

    fn replay_trash(
        &mut self,
        record: &TrashRecord,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let name_of = |id: TopicId| {
            let topic = self.topics.by_id(id).ok_or(ReplayError::UnknownTopic(id))?;
            Ok(topic.name.clone())
        };
        match record {
            TrashRecord::Rename { topic_id, name } => self.rename_topic(*topic_id, name, delta)?,
            TrashRecord::Renaming { topic_id, renaming } => {
                name_of(*topic_id)?;
                self.trash.set_renaming(*topic_id, renaming.clone());
            }
            TrashRecord::FormerRetention { topic_id, former } => {
                if *topic_id == ALL_TOPICS {
                    delta.former_defaults = true;
                } else {
                    delta
                        .configs
                        .insert(ConfigResource::topic(name_of(*topic_id)?));
                }
                self.trash.set_former_retention(*topic_id, *former);
            }
            TrashRecord::DefaultRetention(retention) => {
                self.trash.set_default_retention(*retention)
            }
        }
        Ok(())
    }

    fn rename_topic(
        &mut self,
        id: TopicId,
        name: &Arc<str>,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        if self.topics.id_of(name).is_some() {
            return Err(ReplayError::TopicExists(name.clone()));
        }
        let former = self.topics.rename_topic(id, name);
        let former = former.ok_or(ReplayError::UnknownTopic(id))?;
        self.configs.rename_topic(&former, name);
        if is_trash_name(name) {
            self.links.end_mirror(id);
            if self.is_being_restored(id) {
                self.restores.remove(&id);
            }
        } else {
            self.trash.note_reuse(name, id);
        }
        let partitions = self.topics.by_id(id).map_or(0, |it| it.partitions.len());
        delta.topics.entry(id).or_default().partitions = (0..partitions as i32).collect();
        delta
            .configs
            .extend([former, name.clone()].map(ConfigResource::topic));
        delta.names = true;
        Ok(())
    }

    fn broker_with_epoch(
        &self,
        broker_id: BrokerId,
        epoch: i64,
    ) -> Result<super::BrokerRegistration, ReplayError> {
        match self.broker(broker_id) {
            Some(broker) if broker.epoch == epoch => Ok((**broker).clone()),
            _ => Err(ReplayError::UnknownBroker { broker_id, epoch }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::testing::{broker, claim, partition, topic};

    fn apply(image: &mut MetadataImage, batch: &RecordBatch) -> Applied {
        image
            .apply(image.offset() + 1, batch, &mut MetadataDelta::default())
            .unwrap()
    }

    fn batch(claim_epoch: i32, seq: u64, records: Vec<MetadataRecord>) -> RecordBatch {
        RecordBatch {
            claim_epoch,
            seq,
            records,
        }
    }

    fn feature(level: i16) -> Vec<MetadataRecord> {
        vec![MetadataRecord::FeatureLevel {
            name: "f".into(),
            level,
        }]
    }

    #[test]
    fn only_the_next_batch_of_the_current_controller_is_applied() {
        let mut image = MetadataImage::default();
        assert_eq!(
            apply(&mut image, &batch(0, 1, feature(1))),
            Applied::Ok { offset: 0 },
            "no controller has claimed yet: epoch 0"
        );
        assert_eq!(apply(&mut image, &claim(1)), Applied::Ok { offset: 1 });
        assert_eq!(
            apply(&mut image, &batch(1, 1, feature(2))),
            Applied::Ok { offset: 2 }
        );
        assert_eq!(
            apply(&mut image, &batch(1, 1, feature(3))),
            Applied::Fenced { epoch: 1 },
            "twice"
        );
        assert_eq!(
            apply(&mut image, &batch(1, 3, feature(3))),
            Applied::Fenced { epoch: 1 },
            "a batch is missing"
        );
        assert_eq!(
            apply(&mut image, &claim(1)),
            Applied::Fenced { epoch: 1 },
            "a claim that came too late"
        );
        assert_eq!(
            apply(&mut image, &claim(3)),
            Applied::Fenced { epoch: 1 },
            "a claim that skips an epoch"
        );
        assert_eq!(apply(&mut image, &claim(2)), Applied::Ok { offset: 7 });
        assert_eq!(
            apply(&mut image, &batch(1, 2, feature(3))),
            Applied::Fenced { epoch: 2 },
            "a deposed controller"
        );
        assert_eq!((image.feature_level("f"), image.offset()), (2, 8));
    }

    #[test]
    fn batch_with_an_invalid_record_changes_nothing() {
        let mut image = MetadataImage::default();
        apply(&mut image, &claim(1));
        let before = image.clone();
        let records = vec![
            topic(1000, "t"),
            MetadataRecord::RemoveTopic {
                topic_id: TopicId::from_u128(1),
            },
        ];
        let error = image.apply(1, &batch(1, 1, records), &mut MetadataDelta::default());
        assert_eq!(error, Err(ReplayError::UnknownTopic(TopicId::from_u128(1))));
        assert_eq!(
            (image.topics(), image.last_seq()),
            (before.topics(), before.last_seq())
        );
    }

    #[test]
    fn removing_a_topic_removes_its_configuration() {
        let mut image = MetadataImage::default();
        let mut delta = MetadataDelta::default();
        let resource = ConfigResource::topic("t");
        let config = MetadataRecord::Config {
            resource: resource.clone(),
            key: "k".into(),
            value: Some("v".into()),
        };
        for record in [topic(1000, "t"), partition(1000, 0), config] {
            image.replay(&record, &mut delta).unwrap();
        }
        assert_eq!(image.configs_of(&resource).get("k"), Some("v"));
        let mut delta = MetadataDelta::default();
        image
            .replay(
                &MetadataRecord::RemoveTopic {
                    topic_id: TopicId::from_u128(1000),
                },
                &mut delta,
            )
            .unwrap();
        assert!(image.configs_of(&resource).is_empty() && delta.configs.contains(&resource));
        assert!(image.topic("t").is_none() && delta.topics.contains_key(&TopicId::from_u128(1000)));
    }

    #[test]
    fn changes_of_another_broker_epoch_are_rejected() {
        let mut image = MetadataImage::default();
        let mut delta = MetadataDelta::default();
        image
            .replay(
                &MetadataRecord::RegisterBroker(Box::new(broker(1))),
                &mut delta,
            )
            .unwrap();
        let change = |broker_epoch| MetadataRecord::BrokerRegistrationChange {
            broker_id: 1,
            broker_epoch,
            fenced: Some(true),
            in_controlled_shutdown: None,
            log_dirs: None,
        };
        assert_eq!(
            image.replay(&change(9), &mut delta),
            Err(ReplayError::UnknownBroker {
                broker_id: 1,
                epoch: 9
            })
        );
        assert!(!image.broker(1).unwrap().fenced);
        image.replay(&change(1), &mut delta).unwrap();
        assert!(image.broker(1).unwrap().fenced);
        assert_eq!(image.next_broker_epoch(), 2);
    }

    #[test]
    fn producer_ids_never_decrease() {
        let mut image = MetadataImage::default();
        let ids = |next| MetadataRecord::ProducerIds {
            broker_id: 1,
            broker_epoch: 1,
            next,
        };
        let mut delta = MetadataDelta::default();
        image.replay(&ids(1000), &mut delta).unwrap();
        assert_eq!(
            image.replay(&ids(1000), &mut delta),
            Err(ReplayError::ProducerIdsGoBack {
                from: 1000,
                to: 1000
            })
        );
        assert_eq!(image.next_producer_id(), 1000);
    }
}
