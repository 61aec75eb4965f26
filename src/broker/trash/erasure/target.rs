//! What an erasure covers. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;

use klamm_base::ids::{Offset, TopicId};
use klamm_base::metadata::uuid64;
use klamm_protocol::dead_letter::{has_copy, header, origin};
use klamm_protocol::record::owned::Record;
use klamm_protocol::trash::EraseRequest;
use klamm_storage::erasure::{Scope, Selection};

#[derive(Clone, Debug)]
pub struct Target {
    pub name: String,
    /// The existing topic, or the deleted ones that were still in the trash.
    pub ids: Vec<TopicId>,
    /// By partition. Empty for deleted topics.
    pub before: BTreeMap<i32, Offset>,
    pub key: Option<Bytes>,
}

impl Target {
    pub(super) fn of(request: &EraseRequest) -> Self {
        Self {
            name: request.topic.clone(),
            ids: request.topic_ids.clone(),
            before: request
                .partitions
                .iter()
                .map(|it| (it.partition, it.before))
                .collect(),
            key: request.key.clone(),
        }
    }

    /// The topic that loses records. `None` if deleted topics are erased.
    pub fn existing(&self) -> Option<TopicId> {
        self.ids
            .first()
            .copied()
            .filter(|_| !self.before.is_empty())
    }

    /// The erased records of each partition.
    pub fn selections(&self) -> impl Iterator<Item = (i32, Selection<'_>)> {
        let key = self.key.as_deref();
        (self.before.iter()).map(move |(&number, &below)| (number, Selection { below, key }))
    }

    /// `live` is the topic that has the name now.
    pub(super) fn scope(&self, live: Option<TopicId>) -> Scope<'_> {
        match (self.existing(), &self.key) {
            (None, _) => Scope::DeletedTopics { live },
            (Some(id), None) => Scope::Before {
                id,
                offsets: &self.before,
            },
            (Some(id), Some(key)) => Scope::Key { id, key },
        }
    }

    /// Whether a dead letter may have a copy of an erased record. Letters of earlier releases have no topic id.
    pub(super) fn is_copied_in(&self, letter: &Record, live: Option<TopicId>) -> bool {
        let Some((from, offset)) = origin(letter).filter(|_| has_copy(letter)) else {
            return false;
        };
        let id = header(letter, "topic.id").and_then(uuid64::parse);
        let is_before = self
            .before
            .get(&from.partition)
            .is_some_and(|end| offset < *end);
        let has_name = *from.topic == *self.name;
        let is_of_topic = id.map_or(has_name, |id| self.ids.contains(&id));
        match (self.existing(), &self.key) {
            (None, _) => is_of_topic || (has_name && id != live),
            (Some(_), None) => is_of_topic && is_before,
            (Some(_), Some(key)) => {
                let has_value = letter.key.as_ref() == Some(key) && letter.value.is_some();
                has_value && if is_of_topic { is_before } else { has_name }
            }
        }
    }
}
