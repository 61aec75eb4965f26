//! Creates mirror topics, and gives them the partitions and keys of their source.
//!
//! Invariant: a topic and its MirrorTopic record are in one batch, so no client can write to it first.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::StrBytes;

use super::{Records, changed_meanwhile, invalid, same_link};
use crate::decision::MAX_RECORDS_PER_USER_OP;
use crate::topics::create_topics::{NewNames, check_name};
use crate::{Controller, overrides};
use klamm_base::ApiError;
use klamm_base::config::copied_keys::is_copied;
use klamm_base::config::{Overrides, Resource, alter};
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
                    stops: BTreeMap::new(),
                };
                check_name(draft, &mut names, &asked.name)
                    .and_then(|()| self.create_mirror(draft, asked, mirror))
            } else {
                self.change_mirror(draft, &request.name, asked)
            };
            match changes {
                Ok(changes) => records.extend(changes),
                Err(error) => notes.push(refusal(&asked.name, &error)),
            }
        }
        Ok(records)
    }

    fn create_mirror(
        &mut self,
        draft: &MetadataImage,
        asked: &MirrorChange,
        mirror: MirrorTopic,
    ) -> Records {
        check_partitions(asked)?;
        let mut values = copied_values(asked).unwrap_or_default();
        if *asked.name == *self.config.http.registry_topic {
            let own = SCHEMAS_CONFIGS.iter().filter(|(key, _)| !is_copied(key));
            values.extend(own.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        }
        let configs = values.into_iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(key.into())
                .with_value(Some(value.into()))
        });
        let topic = CreatableTopic::default()
            .with_name(StrBytes::from(asked.name.clone()).into())
            .with_num_partitions(asked.partitions)
            .with_replication_factor(-1)
            .with_configs(configs.collect());
        let mut records = Vec::new();
        let created = self.create_topic(draft, &topic, &mut records, None)?;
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
        Ok(records)
    }

    pub(super) fn copy_configs(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        asked: &MirrorChange,
    ) -> Records {
        let Some(mut values) = copied_values(asked) else {
            return Ok(Vec::new());
        };
        let resource = ConfigResource::topic(topic.name.clone());
        let current = overrides(draft.configs_of(&resource));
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
