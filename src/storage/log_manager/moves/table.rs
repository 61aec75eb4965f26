//! The moves that were requested, and what finished moves have left behind.
//!
//! Order of locks: `working`, a move's `work`, the log's lock, the manager's list of logs, the others.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use uuid::Uuid;

use super::mirror::Mirror;
use crate::directory::LogDirectory;
use crate::names::{MoveTrace, trace_dir_name};
use crate::shared::{Flusher, LogShared};
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_base::tasks::DiskMutex;

/// The state of all moves of a node.
#[derive(Default)]
pub(in crate::log_manager) struct Moves {
    /// Held for a round, and for a request. Only the holder touches the directories of moves.
    pub(super) working: DiskMutex<()>,
    pub(super) pending: DiskMutex<BTreeMap<TopicPartition, Arc<Move>>>,
    pub(super) remains: DiskMutex<Vec<Remains>>,
    pub(super) failed: DiskMutex<BTreeMap<TopicPartition, FailedMove>>,
    /// The directory for a log that does not exist yet.
    pub(super) preferred: DiskMutex<BTreeMap<TopicPartition, Uuid>>,
    /// Directories of interrupted moves whose other log directory was missing at start.
    pub(super) orphans: DiskMutex<Vec<PathBuf>>,
    pub(super) switches: AtomicU64,
}

/// A move that has not switched yet. Its `-moving` directory exists.
pub(super) struct Move {
    pub log: Arc<LogShared>,
    /// The flusher of the new directory.
    pub to: Arc<Flusher>,
    /// See [`Mirror::progress`].
    pub progress: DiskMutex<(u64, Offset)>,
    pub work: DiskMutex<Work>,
}

#[derive(Default)]
pub(super) struct Work {
    /// `None` while the move waits for its turn.
    pub mirror: Option<Mirror>,
    /// Rounds in a row in which the original could not be read.
    pub failed_reads: u32,
}

impl Move {
    pub fn new(log: Arc<LogShared>, to: Arc<Flusher>) -> Arc<Self> {
        Arc::new(Self {
            progress: DiskMutex::new((0, log.log_start_offset())),
            work: DiskMutex::default(),
            log,
            to,
        })
    }

    pub fn partition(&self) -> &TopicPartition {
        self.log.partition()
    }

    /// The directory of the copy.
    pub fn dir(&self) -> PathBuf {
        let from = self.log.directory().id();
        let name = trace_dir_name(self.partition(), MoveTrace::Copy, from);
        self.to.directory.path().join(name)
    }

    /// The copy of a move that is given up.
    pub fn remains(&self) -> Remains {
        Remains {
            partition: self.partition().clone(),
            directory: self.to.directory.clone(),
            dir: self.dir(),
            is_original: false,
        }
    }
}

/// A directory that is no longer needed.
#[derive(Clone)]
pub(super) struct Remains {
    pub partition: TopicPartition,
    pub directory: Arc<LogDirectory>,
    pub dir: PathBuf,
    /// The original of a finished move, and not the copy of a cancelled one.
    pub is_original: bool,
}

/// The copy of a log that is being moved: Kafka's future replica.
pub struct FutureLog {
    pub partition: TopicPartition,
    pub directory: Arc<LogDirectory>,
    pub size: u64,
    /// How many offsets the copy is behind the log.
    pub lag: i64,
}

/// A move that was given up because of an error.
#[derive(Clone, Debug)]
pub struct FailedMove {
    pub partition: TopicPartition,
    pub reason: String,
    pub at: TimestampMs,
}
