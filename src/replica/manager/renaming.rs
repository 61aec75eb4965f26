//! Follows topics into the trash and back. Their logs wait among those without a topic, get the new names, and are
//! then hosted again, as at a start.
//!
//! Invariant: while a log has an outdated name, no other log is created for its partition, and none takes its name.

use std::sync::Arc;

use tracing::warn;

use super::ReplicaManager;
use klamm_base::ids::{TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::topic_name::{is_trash_name, trash_name};
use klamm_storage::{Log, LogError};

impl ReplicaManager {
    /// Stops hosting a topic under its former name. Call [`Self::rename_found`] before it is applied again.
    pub fn release_renamed(&self, topic: &TopicImage) {
        let Some(hosted) = self.stop_hosting(topic.id) else {
            return;
        };
        for partition in hosted.partitions().into_iter().flatten() {
            let from = partition.name();
            if let Some(log) = partition.take_log() {
                self.found.lock().insert(from.clone(), log);
                continue;
            }
            let to = TopicPartition::new(topic.name.clone(), from.partition);
            if let Err(error) = self.logs.rename_unopened_log(from, &to) {
                warn!(partition = %from, %error, "cannot rename a log that is not open");
            }
        }
    }

    /// Gives the logs that are not hosted the names that their topics have in `image`.
    pub fn rename_found(&self, image: &MetadataImage, now: TimestampMs) {
        self.unrenamed.lock().clear();
        let name_of = |log: &Log| {
            let topic = image.topic_by_id(log.topic_id()?)?;
            (topic.name != log.partition().topic).then_some(topic)
        };
        // Two topics may have exchanged their names, so each log first gives up the one that clients have used.
        self.rename_where(now, |log| {
            let topic = name_of(log)?;
            let is_visible = !is_trash_name(&log.partition().topic);
            is_visible.then(|| match topic.is_in_trash() {
                true => topic.name.clone(),
                false => trash_name(&topic.name, topic.id).into(),
            })
        });
        self.rename_where(now, |log| Some(name_of(log)?.name.clone()));
    }

    /// Whether a log of this partition, or one with this name, has not got its new name yet.
    pub(super) fn awaits_rename(&self, id: TopicId, name: &TopicPartition) -> bool {
        let unrenamed = self.unrenamed.lock();
        let holder = || self.found.lock().get(name).and_then(Log::topic_id);
        !unrenamed.is_empty()
            && holder()
                .into_iter()
                .chain([id])
                .any(|id| unrenamed.contains(&(id, name.partition)))
    }

    fn rename_where(&self, now: TimestampMs, new_name: impl Fn(&Log) -> Option<Arc<str>>) {
        let (mut unrenamed, mut found) = (self.unrenamed.lock(), self.found.lock());
        if self.hosted.read().closed {
            return;
        }
        let key = |log: &Log| {
            (
                log.topic_id().unwrap_or_default(),
                log.partition().partition,
            )
        };
        let outdated =
            found.extract_if(|_, log| new_name(log).is_some() && !unrenamed.contains(&key(log)));
        let mut logs = Vec::from_iter(outdated.map(|(from, log)| {
            let topic = new_name(&log).expect("it was chosen for that");
            (log, TopicPartition::new(topic, from.partition))
        }));
        for (_, to) in &logs {
            // It belongs to no topic, or else it would have been renamed.
            let stray = found
                .get_mut(to)
                .filter(|log| !unrenamed.contains(&key(log)));
            if stray.is_some_and(|log| self.logs.put_aside(log, now).is_ok()) {
                found.remove(to);
            }
        }
        let results = self.logs.rename_logs(&mut logs);
        for ((log, _), result) in logs.into_iter().zip(results) {
            if let Err(LogError::Offline(_)) = result {
                Arc::make_mut(&mut self.offline.lock()).insert(key(&log));
                continue;
            }
            if let Err(error) = result {
                warn!(partition = %log.partition(), %error, "cannot rename a log, so it is not served; retrying");
                unrenamed.insert(key(&log));
            }
            found.insert(log.partition().clone(), log);
        }
    }
}
