//! Finds or creates the log of a partition.

use std::collections::hash_map::Entry;
use std::sync::Arc;

use tracing::{error, warn};
use uuid::Uuid;

use super::ReplicaManager;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::{DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED};
use klamm_storage::{Log, LogError};

/// Why a partition has no log.
pub(super) enum NoLog {
    /// The log exists but could not be opened.
    Unopened,
    /// The log may be in an unavailable log directory.
    Missing,
    /// An earlier start with other metadata has set the log aside.
    Aside,
    /// The directory of this name may belong to a topic whose name differs only in case.
    OtherCase,
    Failed(LogError),
}

impl From<LogError> for NoLog {
    fn from(error: LogError) -> Self {
        NoLog::Failed(error)
    }
}

impl ReplicaManager {
    /// The log of a partition: the existing one if it belongs to this topic id, otherwise a new one
    /// if no other can exist.
    pub(super) fn open(
        &self,
        name: &TopicPartition,
        id: TopicId,
        directory: Option<Uuid>,
        config: &Arc<TopicConfig>,
        is_new: bool,
        now: TimestampMs,
    ) -> Result<Log, NoLog> {
        if self.offline.lock().contains(&(id, name.partition)) {
            // The topic was renamed.
            return Err(NoLog::Unopened);
        }
        if self.awaits_rename(id, name) {
            return Err(NoLog::Failed(LogError::Refused {
                path: name.to_string().into(),
                source: std::io::Error::other("a log has not been renamed yet"),
            }));
        }
        let mut unclaimed = self.found.lock();
        if unclaimed.len() < unclaimed.capacity() / 4 {
            // At the start, the table has room for every log.
            unclaimed.shrink_to_fit();
        }
        if !unclaimed.is_empty()
            && let Entry::Occupied(mut found) = unclaimed.entry(name.clone())
        {
            // A new topic has no log yet, so a log without a topic id belongs to an earlier topic.
            if found.get().topic_id().map_or(!is_new, |known| known == id) {
                let mut log = found.remove();
                log.set_config(config.clone());
                if log.topic_id().is_none()
                    && let Err(error) = log.assign_topic_id(id)
                {
                    warn!(partition = %name, %error, "cannot write the topic id to the directory of a log");
                }
                return Ok(log);
            }
            if !is_new && found.get().directory().ignores_case() {
                error!(
                    partition = %name, path = %found.get().dir().display(),
                    "the partition is not served: its directory has the id of another topic, and its file system ignores case. Stop the broker. If `klamm dump` shows records of a topic whose name differs only in case, give the directory that name; otherwise move it away"
                );
                return Err(NoLog::OtherCase);
            }
            let path = self.logs.put_aside(found.get_mut(), now)?;
            found.remove();
            warn!(partition = %name, path = %path.display(), "the existing log belongs to another topic with this name; it was quarantined");
        }
        drop(unclaimed);
        if let Some(unopened) = self.logs.unopened(name) {
            if !is_new {
                return Err(NoLog::Unopened);
            }
            let path = self.logs.put_unopened_aside(name, &unopened, now)?;
            warn!(partition = %name, path = %path.display(), "the log that could not be opened belongs to an earlier topic with this name; it was quarantined");
        }
        if let Some((.., path)) = self
            .logs
            .logs_put_aside()
            .find(|(topic, number, _)| (*topic, *number) == (id, name.partition))
        {
            error!(
                partition = %name, path = %path.display(),
                "an earlier start with other metadata has quarantined the log of this partition, so the partition is not served. Stop the broker, rename the directory to the name of the partition, and start again"
            );
            return Err(NoLog::Aside);
        }
        if !is_new && self.may_be_missing(name, directory) {
            return Err(NoLog::Missing);
        }
        match self.logs.create_log(name, Some(id), config, now) {
            Err(error @ LogError::OtherCase { .. }) => {
                error!(partition = %name, %error, "the partition is not served on this node; fix the cause and restart the broker");
                Err(NoLog::OtherCase)
            }
            created => Ok(created?),
        }
    }

    /// Whether the metadata places a replica in a log directory that this broker no longer has, and no
    /// other directory has its log.
    pub(super) fn is_gone(&self, name: &TopicPartition, directory: Option<Uuid>) -> bool {
        let is_here = |id| self.logs.directories().any(|online| online.id() == id);
        let is_elsewhere = match directory {
            // The broker has not reported the directory, so a new one is the only sign.
            None | Some(DIRECTORY_UNASSIGNED | DIRECTORY_MIGRATING) => {
                self.logs.has_new_directory()
            }
            Some(id) => !is_here(id),
        };
        is_elsewhere && !self.found.lock().contains_key(name)
    }

    /// Whether an existing partition's log may be in an unavailable directory. `directory` is its
    /// directory according to the metadata, if known. That is wrong if the disks went back to before a move.
    fn may_be_missing(&self, name: &TopicPartition, directory: Option<Uuid>) -> bool {
        let is_here = || {
            self.logs
                .directories()
                .any(|online| Some(online.id()) == directory)
        };
        !self.logs.unusable_directories().is_empty()
            && (!is_here() || self.logs.is_in_unusable_directory(name))
    }
}
