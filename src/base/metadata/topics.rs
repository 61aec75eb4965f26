//! Topics by id and by name. The id is the identity: a topic that is deleted and created again has
//! the same name and a new id.
//!
//! Invariants:
//! - each name has one id, and each id one name
//! - the partitions of a topic are numbered 0..n without gaps
//! - at most one of the names that differ only in `.` and `_` exists
//! - a topic in the trash is found by its id, but not by a name that a client can send

use std::sync::Arc;

use super::partition::PartitionRegistration;
use super::sorted_map::SortedMap;
use crate::ids::TopicId;
use crate::topic_name::{id_in_trash_name, is_trash_name};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    /// By partition number.
    pub partitions: Vec<Arc<PartitionRegistration>>,
}

impl TopicImage {
    pub fn is_in_trash(&self) -> bool {
        is_trash_name(&self.name)
    }

    pub fn partition(&self, partition: i32) -> Option<&Arc<PartitionRegistration>> {
        self.partitions.get(usize::try_from(partition).ok()?)
    }

    /// The most replicas of a partition, without those that are being added.
    pub fn replication_factor(&self) -> usize {
        let replicas = self.partitions.iter().map(|it| it.settled_replicas());
        replicas.max().unwrap_or(1)
    }

    /// All partitions with their numbers, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (i32, &Arc<PartitionRegistration>)> {
        self.partitions
            .iter()
            .enumerate()
            .map(|(index, partition)| (index as i32, partition))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicsImage {
    by_id: SortedMap<TopicId, Arc<TopicImage>>,
    by_name: SortedMap<Arc<str>, TopicId>,
    /// Names with `.` or `_`. The key is the name with each `.` replaced by `_`.
    unified: SortedMap<Arc<str>, Arc<str>>,
    partitions: usize,
}

impl TopicsImage {
    /// Without the trash.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of partitions of all topics, including those in the trash.
    pub fn partition_count(&self) -> usize {
        self.partitions
    }

    pub fn by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.by_id.get(&id)
    }

    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id.get(self.by_name.get(name)?)
    }

    /// Like [`Self::by_name`], for a name that a node has chosen. It may be a trash name.
    pub fn by_any_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        match id_in_trash_name(name) {
            Some(id) => self.by_id(id).filter(|topic| *topic.name == *name),
            None => self.by_name(name),
        }
    }

    pub fn id_of(&self, name: &str) -> Option<TopicId> {
        self.by_name.get(name).copied()
    }

    /// The topics that clients see, in name order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name
            .values()
            .map(|id| self.by_id.get(id).expect("each name has an id"))
    }

    /// The topics that clients see in name order, and then those in the trash.
    pub fn iter_with_trash(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        let has_trash = self.by_id.len() > self.by_name.len();
        let all = has_trash.then(|| self.iter_by_id()).into_iter().flatten();
        self.iter().chain(all.filter(|topic| topic.is_in_trash()))
    }

    /// All topics in id order, including those in the trash. Faster than in name order.
    pub fn iter_by_id(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_id.values()
    }

    /// The existing topic whose name differs from `name` at most in `.` and `_`. Metrics could not
    /// distinguish the two.
    pub fn colliding_with(&self, name: &str) -> Option<&Arc<str>> {
        if has_collision_chars(name) {
            self.unified.get(&*unify(name))
        } else {
            None
        }
    }

    /// An existing topic whose name differs from `name` only in case.
    pub fn in_other_case(&self, name: &str) -> Option<String> {
        let first_from = |from: &str| Some(&**self.by_name.iter_from(|it| &**it < from).next()?.0);
        crate::topic_name::other_spellings(name, first_from).pop()
    }

    pub(super) fn add_topic(&mut self, id: TopicId, name: &Arc<str>) {
        self.by_id.insert(
            id,
            Arc::new(TopicImage {
                id,
                name: name.clone(),
                partitions: Vec::with_capacity(1),
            }),
        );
        self.add_name(name, id);
    }

    fn add_name(&mut self, name: &Arc<str>, id: TopicId) {
        if is_trash_name(name) {
            return;
        }
        self.by_name.insert(name.clone(), id);
        if has_collision_chars(name) {
            self.unified.insert(unify(name), name.clone());
        }
    }

    fn remove_name(&mut self, name: &str) {
        if self.by_name.remove(name).is_some() && has_collision_chars(name) {
            self.unified.remove(&*unify(name));
        }
    }

    pub(super) fn remove_topic(&mut self, id: TopicId) -> Option<Arc<TopicImage>> {
        let topic = self.by_id.remove(&id)?;
        self.remove_name(&topic.name);
        self.partitions -= topic.partitions.len();
        Some(topic)
    }

    /// Returns the former name; `None` if the topic is unknown.
    pub(super) fn rename_topic(&mut self, id: TopicId, name: &Arc<str>) -> Option<Arc<str>> {
        let topic = Arc::make_mut(self.by_id.get_mut(&id)?);
        for partition in &mut topic.partitions {
            *partition = Arc::new(partition.renamed());
        }
        let former = std::mem::replace(&mut topic.name, name.clone());
        self.remove_name(&former);
        self.add_name(name, id);
        Some(former)
    }

    /// Adds the next partition of a topic. Returns false if the topic is unknown or the number is
    /// not the next one.
    pub(super) fn add_partition(
        &mut self,
        id: TopicId,
        partition: i32,
        registration: PartitionRegistration,
    ) -> bool {
        let Some(topic) = self.by_id.get_mut(&id) else {
            return false;
        };
        if usize::try_from(partition) != Ok(topic.partitions.len()) {
            return false;
        }
        Arc::make_mut(topic).partitions.push(Arc::new(registration));
        self.partitions += 1;
        true
    }

    pub(super) fn replace_partition(
        &mut self,
        id: TopicId,
        partition: i32,
        registration: PartitionRegistration,
    ) {
        let topic = self
            .by_id
            .get_mut(&id)
            .expect("the caller has read the partition");
        Arc::make_mut(topic).partitions[partition as usize] = Arc::new(registration);
    }
}

/// Kafka's `Topic.hasCollisionChars`.
pub fn has_collision_chars(name: &str) -> bool {
    name.contains(['.', '_'])
}

/// Kafka's `Topic.unifyCollisionChars`.
pub fn unify(name: &str) -> Arc<str> {
    name.replace('.', "_").into()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn names_and_ids_match_and_old_images_do_not_change() {
        let mut topics = TopicsImage::default();
        let (a, b) = (Uuid::from_u128(1000), Uuid::from_u128(1001));
        topics.add_topic(a, &"a.b".into());
        topics.add_topic(b, &"plain".into());
        let partition =
            PartitionRegistration::new([1].into(), [Uuid::from_u128(500)].into(), [1].into());
        assert!(topics.add_partition(a, 0, partition.clone()));
        assert!(
            !topics.add_partition(a, 2, partition.clone()),
            "numbers have no gaps"
        );
        assert!(!topics.add_partition(Uuid::from_u128(7), 0, partition));
        let old = topics.clone();

        assert_eq!(topics.colliding_with("a_b").map(|n| &**n), Some("a.b"));
        assert_eq!(topics.colliding_with("plain"), None, "only . and _ collide");
        topics.remove_topic(a);
        assert_eq!(topics.colliding_with("a_b"), None);
        assert_eq!(
            (topics.len(), topics.partition_count(), topics.id_of("a.b")),
            (1, 0, None)
        );
        assert_eq!(
            (old.len(), old.partition_count(), old.id_of("a.b")),
            (2, 1, Some(a))
        );
        assert_eq!(
            old.iter().map(|t| &*t.name).collect::<Vec<_>>(),
            ["a.b", "plain"]
        );
    }
}
