//! The logs of a broker by partition, and their number in each log directory.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use uuid::Uuid;

use crate::directory::{LogDirectory, LogHome};
use crate::file_error::FileError;
use crate::shared::LogShared;
use klamm_base::ids::TopicPartition;

/// A log that could not be opened at start. It is not modified and keeps its name.
pub struct UnopenedLog {
    pub(super) home: Arc<LogHome>,
    pub(super) reason: FileError,
    /// Another log that may have records in the same directory.
    pub(super) shared_with: Option<TopicPartition>,
}

impl UnopenedLog {
    /// The log's own directory.
    pub fn dir(&self) -> PathBuf {
        self.home.dir()
    }

    pub fn reason(&self) -> &FileError {
        &self.reason
    }
}

/// The log in a partition's directory.
pub(super) enum Known {
    Open(Arc<LogShared>),
    Unopened(Arc<UnopenedLog>),
}

impl Known {
    pub fn directory(&self) -> &Arc<LogDirectory> {
        match self {
            Known::Open(log) => log.directory(),
            Known::Unopened(unopened) => &unopened.home.directory,
        }
    }

    pub fn dir(&self) -> PathBuf {
        match self {
            Known::Open(log) => log.home.dir(),
            Known::Unopened(unopened) => unopened.dir(),
        }
    }

    pub fn open(&self) -> Option<&Arc<LogShared>> {
        match self {
            Known::Open(log) => Some(log),
            Known::Unopened(_) => None,
        }
    }
}

#[derive(Default)]
pub(super) struct KnownLogs {
    logs: BTreeMap<TopicPartition, Known>,
    /// By directory ID.
    counts: BTreeMap<Uuid, usize>,
}

impl KnownLogs {
    /// Returns the log that the partition had before.
    pub fn insert(&mut self, partition: TopicPartition, log: Known) -> Option<Known> {
        let before = self.remove(&partition);
        *self.counts.entry(log.directory().id()).or_default() += 1;
        self.logs.insert(partition, log);
        before
    }

    pub fn remove(&mut self, partition: &TopicPartition) -> Option<Known> {
        let log = self.logs.remove(partition)?;
        let count = self.counts.get_mut(&log.directory().id());
        *count.expect("every log is counted") -= 1;
        Some(log)
    }

    pub fn count_in(&self, directory: &LogDirectory) -> usize {
        self.counts.get(&directory.id()).copied().unwrap_or(0)
    }
}

impl Deref for KnownLogs {
    type Target = BTreeMap<TopicPartition, Known>;

    fn deref(&self) -> &Self::Target {
        &self.logs
    }
}
