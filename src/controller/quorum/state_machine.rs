//! Applies committed entries to the metadata image of this node. Nothing else changes that image.
//!
//! Invariants:
//! - changes are published in order and without gaps: `change[n].new = change[n + 1].old`
//! - an image is published before its proposal returns
//! - a snapshot is written from a clone of the image, so entries are applied meanwhile

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use super::error::QuorumError;
use super::log::format::next_index as end_of;
use super::log::space::is_full_disk;
use super::raft::{
    Entry, LogId, Membership, Meta, Snapshot, SnapshotFile, SnapshotMeta, StoredMembership,
    VoterKey,
};
use super::snapshot_file::{self, SnapshotDir};
use klamm_base::metadata::{Applied, MetadataDelta, MetadataImage};
use klamm_base::tasks::blocking;

pub type Raft = openraft::Raft<Meta, StateMachine>;

/// One change of the metadata.
#[derive(Clone, Debug)]
pub struct MetadataChange {
    pub old: Arc<MetadataImage>,
    pub new: Arc<MetadataImage>,
    pub delta: Arc<MetadataDelta>,
}

#[derive(Clone)]
pub struct StateMachine {
    state: Arc<Mutex<State>>,
    /// Locked while a snapshot is written.
    writing: Arc<tokio::sync::Mutex<()>>,
    snapshots: SnapshotDir,
    unsnapshotted: Arc<AtomicU64>,
    /// The last applied entry, for readers that must not wait for `state`.
    applied: Arc<Mutex<Option<LogId>>>,
    /// Tells that a snapshot is complete.
    snapshotted: Arc<Notify>,
}

struct State {
    image: MetadataImage,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Option<(SnapshotMeta, SnapshotFile)>,
    published: Option<Published>,
}

struct Published {
    latest: Arc<MetadataImage>,
    images: watch::Sender<Arc<MetadataImage>>,
    changes: mpsc::UnboundedSender<MetadataChange>,
}

impl StateMachine {
    /// Starts from the newest snapshot, or from an empty image.
    pub fn open(
        snapshots: SnapshotDir,
        unsnapshotted: Arc<AtomicU64>,
    ) -> Result<Self, QuorumError> {
        let (snapshot, image) = match snapshots.open_newest()? {
            Some((meta, file, image)) => (Some((meta, file)), image),
            None => (None, MetadataImage::default()),
        };
        let meta = snapshot
            .as_ref()
            .map(|(meta, _)| meta.clone())
            .unwrap_or_default();
        let state = State {
            image,
            last_applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            snapshot,
            published: None,
        };
        Ok(Self {
            state: Arc::new(Mutex::new(state)),
            writing: Arc::default(),
            snapshots,
            unsnapshotted,
            applied: Arc::new(Mutex::new(meta.last_log_id)),
            snapshotted: Arc::default(),
        })
    }

    /// Waits until no snapshot is being written. The writer continues after raft has stopped, and
    /// must not conflict with the next owner of the directory.
    pub async fn written(&self) {
        drop(self.writing.lock().await);
    }

    pub fn image(&self) -> MetadataImage {
        self.state.lock().image.clone()
    }

    /// The voters after the last complete change. Until a change is complete, the quorum cannot do
    /// without a majority of the old voters.
    pub fn voters(&self) -> BTreeSet<VoterKey> {
        let state = self.state.lock();
        let sets = state.membership.membership().get_joint_config();
        sets.first().cloned().unwrap_or_default()
    }

    /// First entry that is not applied. Never waits for a change that is being applied.
    pub fn applied_end(&self) -> u64 {
        end_of(&self.applied())
    }

    /// The last applied entry. Never waits, either.
    pub fn applied(&self) -> Option<LogId> {
        *self.applied.lock()
    }

    /// The last applied membership.
    pub fn membership(&self) -> Membership {
        self.state.lock().membership.membership().clone()
    }

    pub fn snapshots(&self) -> &SnapshotDir {
        &self.snapshots
    }

    pub fn snapshot_id(&self) -> Option<LogId> {
        self.state.lock().snapshot_id()
    }

    /// Waits for the next complete snapshot of this node. Returns its last entry.
    pub async fn next_snapshot(&self) -> LogId {
        loop {
            self.snapshotted.notified().await;
            if let Some(id) = self.snapshot_id() {
                return id;
            }
        }
    }

    /// Publishes the current image as the first change, then every later change. The first change
    /// includes all entries applied while the log was opened.
    pub fn publish(
        &self,
    ) -> (
        watch::Receiver<Arc<MetadataImage>>,
        mpsc::UnboundedReceiver<MetadataChange>,
    ) {
        let mut state = self.state.lock();
        assert!(state.published.is_none(), "metadata is published once");
        let empty = Arc::new(MetadataImage::default());
        let delta = MetadataDelta::between(&empty, &state.image);
        let (images, images_rx) = watch::channel(empty.clone());
        let (changes, changes_rx) = mpsc::unbounded_channel();
        state.published = Some(Published {
            latest: empty,
            images,
            changes,
        });
        state.publish_change(delta);
        (images_rx, changes_rx)
    }

    /// Ends the stream of changes, although other threads may still hold this state machine.
    pub fn unpublish(&self) {
        self.state.lock().published = None;
    }
}

impl State {
    /// The last entry of the newest snapshot.
    fn snapshot_id(&self) -> Option<LogId> {
        let (meta, _) = self.snapshot.as_ref()?;
        meta.last_log_id
    }

    fn publish_change(&mut self, delta: MetadataDelta) {
        let Some(published) = &mut self.published else {
            return;
        };
        let new = Arc::new(self.image.clone());
        let old = std::mem::replace(&mut published.latest, new.clone());
        // First, so that the broker never applies a change that the latest image lacks.
        published.images.send_replace(new.clone());
        // During shutdown there is no receiver any more.
        let _ = published.changes.send(MetadataChange {
            old,
            new,
            delta: Arc::new(delta),
        });
    }

    fn apply(&mut self, entry: &Entry, delta: &mut MetadataDelta) -> Result<Applied, QuorumError> {
        let offset = entry.log_id.index as i64;
        debug_assert!(
            Some(entry.log_id) > self.last_applied,
            "entries apply in order"
        );
        let applied = match &entry.payload {
            EntryPayload::Normal(batch) => self
                .image
                .apply(offset, batch, delta)
                .map_err(|source| QuorumError::Replay { offset, source })?,
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                self.image.skip_to(offset);
                Applied::Ok { offset }
            }
            EntryPayload::Blank => {
                self.image.skip_to(offset);
                Applied::Ok { offset }
            }
        };
        self.last_applied = Some(entry.log_id);
        Ok(applied)
    }
}

impl RaftStateMachine<Meta> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.state.lock();
        Ok((state.last_applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Meta>>> + Unpin + OptionalSend,
    {
        let entries: Vec<EntryResponder<Meta>> = entries.try_collect().await?;
        let mut state = self.state.lock();
        let mut delta = MetadataDelta::default();
        let mut responses = Vec::new();
        for (entry, responder) in entries {
            let applied = state.apply(&entry, &mut delta)?;
            responses.extend(responder.map(|responder| (responder, applied)));
        }
        state.publish_change(delta);
        *self.applied.lock() = state.last_applied;
        for (responder, applied) in responses {
            responder.send(applied);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let snapshots = self.snapshots.clone();
        let file = snapshot.clone();
        let reading = blocking(move || snapshots.read(&snapshot.path));
        let (found, image) = reading.await?;
        let Some(last) = found.last_log_id else {
            return Ok(());
        };
        let mut state = self.state.lock();
        let delta = MetadataDelta::between(&state.image, &image);
        state.image = image;
        state.last_applied = Some(last);
        state.membership = found.last_membership.clone();
        state.snapshot = Some((found, file));
        state.publish_change(delta);
        self.unsnapshotted.store(0, Ordering::Relaxed);
        *self.applied.lock() = Some(last);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let state = self.state.lock();
        Ok(state.snapshot.as_ref().map(|(meta, file)| Snapshot {
            meta: meta.clone(),
            snapshot: file.clone(),
        }))
    }
}

impl RaftSnapshotBuilder<Meta> for StateMachine {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (last, membership, image) = {
            let state = self.state.lock();
            self.unsnapshotted.store(0, Ordering::Relaxed);
            (
                state.last_applied,
                state.membership.clone(),
                state.image.clone(),
            )
        };
        let last = last.expect("snapshots are requested only after an entry was applied");
        let snapshots = self.snapshots.clone();
        let writing = self.writing.clone().lock_owned().await;
        let write = {
            let membership = membership.clone();
            move || {
                let _writing = writing;
                snapshots.write(&last, &membership, &image)
            }
        };
        let file = match blocking(write).await {
            // raft would not survive an error. It ignores a snapshot that it already has, and the log
            // stays as it is until the next one.
            Err(error) if is_full_disk(&error) => {
                tracing::warn!(%error, "no snapshot of the metadata; the next one is tried later");
                let state = self.state.lock();
                let last = state.snapshot.as_ref();
                let (meta, file) = last.cloned().unwrap_or_else(|| {
                    let path = self.snapshots.receiving();
                    (SnapshotMeta::default(), SnapshotFile { path })
                });
                return Ok(Snapshot {
                    meta,
                    snapshot: file,
                });
            }
            written => written?,
        };
        let meta = snapshot_file::meta(last, membership);
        {
            // Meanwhile, a newer one may have come from the leader.
            let mut state = self.state.lock();
            if state.snapshot_id() < Some(last) {
                state.snapshot = Some((meta.clone(), file.clone()));
            }
        }
        self.snapshotted.notify_one();
        Ok(Snapshot {
            meta,
            snapshot: file,
        })
    }
}
