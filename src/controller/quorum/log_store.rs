//! The log, the vote and the committed hint, in the form that openraft needs. A call returns when the
//! disk has everything.
//!
//! A node with other members waits for its disk on a thread beside the quorum's, so that a slow disk
//! delays no heartbeats. A node that is alone has nothing else to do, and saves the switch.
//!
//! raft does not survive a failed write. On a full disk, the log and the vote use reserved space
//! ([`space`](super::log::space)). Without any, writes wait until there is space again.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use tokio::sync::Mutex;

use super::disk_watch::DiskWatch;
use super::error::QuorumError;
use super::log::MetadataLog;
use super::log::format::next_index;
use super::log::space::{Room, is_full_disk};
use super::raft::{Entry, LogId, Meta, Vote};
use super::voter_files::VoterFiles;
use klamm_base::tasks::blocking;

/// Approximate size of the entries in one message to another member.
const MESSAGE_BYTES: u64 = 1 << 20;
/// What a log keeps for other members, whichever is less.
const KEPT_ENTRIES: u64 = 10_000;
const KEPT_BYTES: u64 = 16 << 20;
/// Pause between the attempts to write to a full disk.
const WAIT_FOR_SPACE: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct LogStore {
    inner: Arc<Mutex<Inner>>,
    /// Size of the log after the last snapshot.
    unsnapshotted: Arc<AtomicU64>,
    /// This node is the only member.
    is_alone: Arc<AtomicBool>,
    disks: Arc<DiskWatch>,
    /// The newest vote, which may not be on the disk yet.
    vote: Arc<parking_lot::Mutex<Vote>>,
}

struct Inner {
    log: MetadataLog,
    files: VoterFiles,
}

impl LogStore {
    pub fn new(
        log: MetadataLog,
        files: VoterFiles,
        unsnapshotted: Arc<AtomicU64>,
        is_alone: Arc<AtomicBool>,
        disks: Arc<DiskWatch>,
    ) -> Self {
        let mut vote = files.vote();
        // A former leader starts as a candidate. One that is alone is elected again at once.
        if vote.leader_id.node_id == files.key() && !is_alone.load(Ordering::Relaxed) {
            vote.committed = false;
        }
        Self {
            disks,
            vote: Arc::new(parking_lot::Mutex::new(vote)),
            inner: Arc::new(Mutex::new(Inner { log, files })),
            unsnapshotted,
            is_alone,
        }
    }

    /// The newest vote of this node. Never waits for the disk.
    pub fn vote(&self) -> Vote {
        *self.vote.lock()
    }

    /// The id of an entry; `None` if it is purged or cannot be read.
    pub async fn id_at(&self, index: u64) -> Option<LogId> {
        let found = self.inner.lock().await.log.read_some(index..index + 1, 1);
        Some(found.ok()?.first()?.log_id)
    }

    /// Runs work that waits for the disk.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Inner) -> Result<T, QuorumError> + Send + 'static,
    ) -> Result<T, QuorumError> {
        let mut inner = self.inner.clone().lock_owned().await;
        if self.is_alone.load(Ordering::Relaxed) {
            return work(&mut inner);
        }
        blocking(move || work(&mut inner)).await
    }

    /// Runs work that writes. Repeats it while the disk is full; it must have no effect then.
    async fn write<T: Send + 'static>(
        &self,
        work: impl Fn(&mut Inner) -> Result<T, QuorumError> + Clone + Send + 'static,
    ) -> Result<T, QuorumError> {
        let mut is_waiting = false;
        let writing = async {
            loop {
                match self.on_disk(work.clone()).await {
                    Err(error) if is_full_disk(&error) => {
                        if !is_waiting {
                            tracing::error!(%error, "changes of the metadata wait until the disk has free space");
                        }
                        is_waiting = true;
                        tokio::time::sleep(WAIT_FOR_SPACE).await;
                    }
                    written => return written,
                }
            }
        };
        match self.is_alone.load(Ordering::Relaxed) {
            true => writing.await,
            false => self.disks.timed(writing).await.0,
        }
    }

    /// The space for new entries.
    pub async fn room(&self) -> Room {
        self.inner.lock().await.log.room()
    }

    /// The last entry that may be purged once it is in a snapshot. Other members that are behind
    /// still need newer ones, or else whole snapshots.
    pub async fn purgeable(&self, snapshot: LogId) -> Option<u64> {
        if self.is_alone.load(Ordering::Relaxed) {
            return Some(snapshot.index);
        }
        let first = self
            .inner
            .lock()
            .await
            .log
            .first_of_last(KEPT_ENTRIES, KEPT_BYTES);
        first.min(snapshot.index + 1).checked_sub(1)
    }
}

impl RaftLogReader<Meta> for LogStore {
    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(Some(self.vote()))
    }

    /// Reads entries for the state machine.
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        Ok(self.inner.lock().await.log.read(start..end)?)
    }

    /// Reads entries for another member. The state machine may still need them.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let inner = self.inner.lock().await;
        Ok(inner.log.read_some(start..end, MESSAGE_BYTES)?)
    }
}

impl RaftLogStorage<Meta> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Meta>> {
        let inner = self.inner.lock().await;
        Ok(LogState {
            last_purged_log_id: inner.log.purged(),
            last_log_id: inner.log.last(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        *self.vote.lock() = vote;
        let saving = self.write(move |inner| match inner.files.save_vote(&vote) {
            Err(error) if is_full_disk(&error) => {
                let Inner { log, files } = inner;
                log.lend_reserve(|| files.save_vote(&vote))
            }
            saved => saved,
        });
        Ok(saving.await?)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else {
            return Ok(());
        };
        // The write needs no sync, but a frozen file system blocks it.
        let saving = self.on_disk(move |inner| inner.files.save_committed(&committed));
        match saving.await {
            // An old hint is as good.
            Err(error) if is_full_disk(&error) => Ok(()),
            saved => Ok(saved?),
        }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let inner = self.inner.lock().await;
        let hint = inner.files.read_committed()?;
        // The hint is not synced. After a crash it may be ahead of a log that lost its
        // unacknowledged tail.
        Ok(hint.filter(|hint| Some(*hint) <= inner.log.last()))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Meta>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Arc<[Entry]> = entries.into_iter().collect();
        let appending = self.write(move |inner| {
            let written = inner.log.append(entries.to_vec())?;
            Ok(inner.files.joined().map(|()| written))
        });
        let written = appending.await.flatten()?;
        self.unsnapshotted.fetch_add(written, Ordering::Relaxed);
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let truncating = self.on_disk(move |inner| inner.log.truncate(next_index(&last)));
        Ok(truncating.await?)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let purging = self.on_disk(move |inner| {
            inner.log.purge(log_id)?;
            inner.files.joined()
        });
        Ok(purging.await?)
    }
}
