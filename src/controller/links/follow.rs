//! Creates mirror topics, and gives them the partitions and keys of their source.
//!
//! Invariant: a topic and its MirrorTopic record are in one batch, so no client can write to it first.

use std::sync::Arc;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::StrBytes;

use super::{Records, changed_meanwhile, invalid, same_link};
use crate::balance_notes::goal_record;
use crate::decision::MAX_RECORDS_PER_USER_OP;
use crate::topics::create_topics::{NewNames, check_name};
use crate::{Controller, overrides};
use klamm_base::ApiError;
use klamm_base::config::copied_keys::is_copied;
use klamm_base::config::{Overrides, Resource, TopicConfig, alter};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::links::{MirrorState, MirrorTopic};
use klamm_base::metadata::{ConfigResource, MetadataImage, MetadataRecord, TopicImage};
use klamm_base::own_topics::SCHEMAS_CONFIGS;
use klamm_protocol::links::{ChangeLinksRequest, MirrorChange, Note, note};

impl Controller {
    /// Leaves the topics that do not fit into the batch for the next request.
    pub(super) fn follow_source(
        &mut self,
        draft: &MetadataImage,
        request: &ChangeLinksRequest,
        now: TimestampMs,
        notes: &mut Vec<Note>,
    ) -> Records {
        let link = same_link(draft, request)?;
        // A topic that appears during the promotion of the whole link becomes a part of it.
        let state = if link.is_closing {
            let mut states = draft.topics_of_link(&request.name).map(|(_, it)| it.state);
            states.find(|state| matches!(state, MirrorState::Promoting { .. }))
        } else {
            Some(MirrorState::Mirroring)
        };
        let mut records = Vec::new();
        let mut names = NewNames::new(self.ignores_case);
        for asked in &request.topics {
            if link.is_paused || records.len() >= MAX_RECORDS_PER_USER_OP / 2 {
                break;
            }
            let changes = if asked.topic_id.is_nil() {
                let Some(state) = state else { continue };
                let mirror = MirrorTopic {
                    link: request.name.as_str().into(),
                    source_id: asked.source_id,
                    began_ms: now,
                    state,
                    ends: asked.ends.clone(),
                    ..MirrorTopic::default()
                };
                check_name(draft, &mut names, &asked.name)
                    .and_then(|()| self.create_mirror(draft, asked, mirror, None))
            } else {
                self.change_mirror(draft, &request.name, asked, now)
            };
            match changes {
                Ok(changes) => records.extend(changes),
                Err(error) => notes.push(refusal(&asked.name, &error)),
            }
        }
        Ok(records)
    }

    /// The leaders compare the last batches again, so a record that was written after the sender's check stops
    /// its partition.
    pub(super) fn adopt(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        asked: &MirrorChange,
        mirror: MirrorTopic,
    ) -> Records {
        // The first fetch must already judge gaps by the source's `delete.retention.ms`.
        let mut records = self.copy_configs(draft, topic, asked)?;
        records.push(MetadataRecord::MirrorTopic {
            topic_id: topic.id,
            mirror: Arc::new(mirror),
        });
        Ok(records)
    }

    /// The nodes set the records of the former topic aside, and keep the offsets of its groups.
    pub(super) fn replace(
        &mut self,
        draft: &MetadataImage,
        former: &TopicImage,
        asked: &MirrorChange,
        mut mirror: MirrorTopic,
    ) -> Records {
        if !self.config.log.delete_topic_enable {
            return Err(invalid(
                "A new copy deletes the topic here, and delete.topic.enable is false.".into(),
            ));
        }
        mirror.replaced.push(former.id);
        let mut records = vec![MetadataRecord::RemoveTopic {
            topic_id: former.id,
        }];
        records.extend(self.create_mirror(draft, asked, mirror, Some(former))?);
        Ok(records)
    }

    /// It gets the number of replicas and the replica goal of the `former` topic, and the configs that are not copied.
    fn create_mirror(
        &mut self,
        draft: &MetadataImage,
        asked: &MirrorChange,
        mirror: MirrorTopic,
        former: Option<&TopicImage>,
    ) -> Records {
        check_partitions(asked)?;
        let mut values = copied_values(asked).unwrap_or_default();
        if *asked.name == *self.config.http.registry_topic {
            let own = SCHEMAS_CONFIGS.iter().filter(|(key, _)| !is_copied(key));
            values.extend(own.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        }
        values.extend(
            former
                .into_iter()
                .flat_map(|it| configs_of(draft, it))
                .filter(|(key, _)| !is_copied(key)),
        );
        let replicas = former.and_then(|it| it.partition(0));
        let replicas = replicas.map_or(-1, |it| it.target_replicas() as i16);
        let configs = values.into_iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(key.into())
                .with_value(Some(value.into()))
        });
        let topic = CreatableTopic::default()
            .with_name(StrBytes::from(asked.name.clone()).into())
            .with_num_partitions(asked.partitions)
            .with_replication_factor(replicas)
            .with_configs(configs.collect());
        let mut records = Vec::new();
        let created = self.create_topic(draft, &topic, &mut records, None)?;
        if let Some(goal) = former.and_then(|it| draft.balance().replica_goal(it.id)) {
            records.push(goal_record(created.topic_id, Some(goal)));
        }
        records.push(MetadataRecord::MirrorTopic {
            topic_id: created.topic_id,
            mirror: Arc::new(mirror),
        });
        Ok(records)
    }

    fn change_mirror(
        &mut self,
        draft: &MetadataImage,
        link: &str,
        asked: &MirrorChange,
        now: TimestampMs,
    ) -> Records {
        check_partitions(asked)?;
        let topic = draft.topic_by_id(asked.topic_id);
        let is_own = |it: &&Arc<TopicImage>| {
            draft
                .active_mirror(&it.name)
                .is_some_and(|it| *it.link == *link)
        };
        let topic = topic
            .filter(is_own)
            .ok_or_else(|| changed_meanwhile(&asked.name))?;
        let mut records = Vec::new();
        if asked.partitions as usize > topic.partitions.len() {
            let more = CreatePartitionsTopic::default()
                .with_name(StrBytes::from(topic.name.to_string()).into())
                .with_count(asked.partitions)
                .with_assignments(None);
            records = self.grow(draft, &more, MAX_RECORDS_PER_USER_OP)?;
        }
        records.extend(self.copy_configs(draft, topic, asked)?);
        records.extend(self.note_purged(draft, topic, asked, now));
        Ok(records)
    }

    /// Keeping tombstones for longer does not bring back those that the source has removed.
    fn note_purged(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        asked: &MirrorChange,
        now: TimestampMs,
    ) -> Option<MetadataRecord> {
        let [before, after] = [configs_of(draft, topic), copied_values(asked)?].map(|values| {
            let config = TopicConfig::resolve(&self.settings, &values);
            if config.cleanup_compact {
                config.delete_retention_ms
            } else {
                i64::MAX
            }
        });
        let known = draft.links().mirror(topic.id).filter(|_| before < after)?;
        let mirror = MirrorTopic {
            purged_to_ms: known.purged_to_ms.max(now.saturating_sub(before)),
            ..MirrorTopic::clone(known)
        };
        (mirror != **known).then(|| MetadataRecord::MirrorTopic {
            topic_id: topic.id,
            mirror: Arc::new(mirror),
        })
    }

    fn copy_configs(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        asked: &MirrorChange,
    ) -> Records {
        let Some(mut values) = copied_values(asked) else {
            return Ok(Vec::new());
        };
        let resource = ConfigResource::topic(topic.name.clone());
        let current = configs_of(draft, topic);
        values.extend(
            current
                .clone()
                .into_iter()
                .filter(|(key, _)| !is_copied(key)),
        );
        let values: Vec<_> = values
            .iter()
            .map(|(key, value)| (&**key, Some(&**value)))
            .collect();
        let changes = alter::replace(Resource::Topic, &self.settings, &current, &values)?;
        self.check_uploads(draft, &topic.name, &changes)?;
        let records = changes.into_iter().map(|change| MetadataRecord::Config {
            resource: resource.clone(),
            key: change.name.into(),
            value: change.value.map(Into::into),
        });
        Ok(records.collect())
    }
}

fn configs_of(draft: &MetadataImage, topic: &TopicImage) -> Overrides {
    overrides(draft.configs_of(&ConfigResource::topic(topic.name.clone())))
}

fn check_partitions(asked: &MirrorChange) -> Result<(), ApiError> {
    if (1..=MAX_RECORDS_PER_USER_OP as i32).contains(&asked.partitions) {
        return Ok(());
    }
    Err(invalid(format!(
        "It has {} partitions, and a link copies at most {MAX_RECORDS_PER_USER_OP}.",
        asked.partitions
    )))
}

fn copied_values(asked: &MirrorChange) -> Option<Overrides> {
    let settings = asked
        .configs
        .as_ref()?
        .iter()
        .filter(|it| is_copied(&it.key));
    Some(
        settings
            .map(|it| (it.key.clone(), it.value.clone()))
            .collect(),
    )
}

pub(super) fn refusal(topic: &str, error: &ApiError) -> Note {
    let reason = error
        .message
        .clone()
        .unwrap_or_else(|| format!("{:?}", error.code));
    let text = format!("Topic {topic} cannot follow the source: {reason}");
    Note::new(note::TOPIC_NOT_COPIED, text).topic(topic)
}
