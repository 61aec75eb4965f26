//! One step of a leader for one partition. It ends with at most one commit.
//!
//! ```text
//! list and review (sometimes) → upload → remove what has expired → write the manifest → read back → commit → tail
//! ```
//!
//! Invariants:
//! - every object of a manifest is written before the manifest, and the manifest before its commit
//! - a lead commits no manifest before it has listed the folder

use std::sync::Arc;

use uuid::Uuid;

use super::coverage::Coverage;
use super::draft::Draft;
use super::due::{self, Circumstances, Due};
use super::progress::{Tail, missing_tail};
use super::review::committed_sequence;
use crate::Tier;
use crate::fetch::{FetchError, if_intact};
use crate::format::manifest::Origin;
use crate::format::names::{Folder, Kind, Object};
use crate::store::StoreError;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::metadata::uploads::{ManifestSummary, UploadName, Uploads};
use klamm_base::tasks::blocking;
use klamm_protocol::bucket::UploadCommit;
use klamm_replica::partition::{Partition, UploadState};

pub struct Job {
    pub tier: Arc<Tier>,
    pub partition: Arc<Partition>,
    pub folder: Folder,
    pub led_since: LeaderEpoch,
    pub must_list: bool,
    /// Its few records wait neither for memory nor for the rate.
    pub is_urgent: bool,
    pub at: Circumstances,
    pub coverage: Coverage,
    /// The partition in the oldest restore point; `None` while nothing may be deleted.
    pub oldest: Option<Arc<Uploads>>,
    pub sweep: Option<Sweep>,
}

/// What `klamm backup purge` asks of a leader.
#[derive(Clone, Copy, Debug)]
pub struct Sweep {
    pub rewrites: bool,
    pub makes_room: bool,
}

/// What a job has achieved, even if it has failed afterwards.
#[derive(Debug, Default)]
pub struct Done {
    /// `Some(true)`: a listing has shown nothing that is left to do. `Some(false)`: the folder needs one.
    pub is_reviewed: Option<bool>,
    /// `None` without a search for it.
    pub garbage: Option<Vec<Object>>,
    pub tail: Tail,
}

#[derive(Debug, thiserror::Error)]
pub enum JobError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("its log cannot be read: {0}")]
    Log(ErrorCode),
    #[error("its manifest is missing or damaged, and cannot be made again")]
    ManifestLost,
    #[error("the node cannot read back what it has written: {0}")]
    Unreadable(FetchError),
    #[error("the controller has not accepted it")]
    NotCommitted,
    #[error("its log has changed meanwhile")]
    Changed,
}

impl From<ErrorCode> for JobError {
    fn from(code: ErrorCode) -> Self {
        match code {
            ErrorCode::OffsetOutOfRange | ErrorCode::NotLeaderOrFollower => Self::Changed,
            code => Self::Log(code),
        }
    }
}

impl Job {
    pub async fn run(&self, done: &mut Done) -> Result<(), JobError> {
        let state = self.state().await?;
        if state.config.drops_uploads && due::summary(&state).is_some() {
            done.is_reviewed = Some(false);
            return self.drop_uploads(&state).await;
        }
        let due = due::due(&state, self.at);
        if due.any() || self.must_list {
            self.change_uploads(&state, due, done).await?;
        }
        let state = self.state().await?;
        if let Some(offsets) = missing_tail(&state, &mut done.tail) {
            self.upload_tail(&state, offsets, &mut done.tail).await?;
        }
        Ok(())
    }

    async fn change_uploads(
        &self,
        state: &UploadState,
        due: Due,
        done: &mut Done,
    ) -> Result<(), JobError> {
        let objects = self.tier.objects()?;
        let before = match due::summary(state) {
            Some(summary) => if_intact(objects.manifest(self.folder, summary.name).await)?,
            None => None,
        };
        let mut draft = Draft::after(state, before.clone(), due);
        let is_lost = due::summary(state).is_some() && before.is_none();
        if self.must_list || due.lists || is_lost {
            self.inspect(state, &mut draft, &mut done.garbage).await?;
            // Only the next listing forgets the bad objects.
            let mends = draft.is_mending && !self.tier.troubles.lock().of(self.folder).is_empty();
            done.is_reviewed = Some(!draft.is_correction && !mends);
        }
        // Removing deleted records can be what makes room for the upload.
        let uploaded = match self.upload(state, &mut draft).await {
            Err(error @ JobError::Store(_)) if draft.due.revises => Err(error),
            uploaded => Ok(uploaded?),
        };
        while draft.revise(state, self.at) {
            let manifest = draft.manifest.as_mut().expect("it has a page");
            let page = objects.page(self.folder, &manifest.entries[0]).await;
            manifest.expand(0, if_intact(page)?.ok_or(JobError::Changed)?);
        }
        let written = if draft.is_new(before.as_ref()) {
            Some(self.write_manifest(state, &mut draft).await?)
        } else {
            None
        };
        let verified = self.read_back(state, &draft, written.as_ref()).await;
        self.report_held(&draft);
        let verified_to = *verified.as_ref().unwrap_or(&0);
        if let Some(uploads) = draft.uploads(state, written, verified_to) {
            self.commit(state, uploads, draft.deleted_before).await?;
        }
        uploaded.and(verified.map(drop))
    }

    /// Needs no store, so that a cluster can give up a bucket that it has lost. A later listing finds the
    /// objects.
    async fn drop_uploads(&self, state: &UploadState) -> Result<(), JobError> {
        let draft = Draft::after(state, None, Due::default());
        let uploads = draft.uploads(state, None, 0).expect("it had a manifest");
        // Records that are on only some disks would come and go with the leader.
        let deleted_before = if state.has_released {
            state.highest_start
        } else {
            0
        };
        self.commit(state, uploads, deleted_before).await
    }

    pub async fn state(&self) -> Result<UploadState, JobError> {
        let partition = self.partition.clone();
        let state = blocking(move || partition.upload_state()).await;
        state
            .filter(|state| state.led_since == self.led_since)
            .ok_or(JobError::Changed)
    }

    pub(super) fn new_name(&self, state: &UploadState, sequence: i64) -> UploadName {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        UploadName {
            sequence,
            leader_epoch: state.leader_epoch,
            random: high ^ low,
        }
    }

    async fn write_manifest(
        &self,
        state: &UploadState,
        draft: &mut Draft,
    ) -> Result<ManifestSummary, JobError> {
        let sequence = draft.sequence;
        let manifest = draft.manifest.as_mut().expect("it is new");
        manifest.origin = Some(Origin {
            cluster_id: self.tier.broker.replicas.logs.cluster_id().into(),
            written_ms: self.tier.broker.record_time(),
        });
        for (name, page) in manifest.seal(|| self.new_name(state, sequence)) {
            let path = self.folder.path(Object::new(name, Kind::Page));
            self.tier.put(path, page.encode()).await?;
        }
        let name = self.new_name(state, sequence);
        let path = self.folder.path(Object::new(name, Kind::Manifest));
        self.tier.put(path, manifest.encode()).await?;
        Ok(manifest.summary(name))
    }

    async fn commit(
        &self,
        state: &UploadState,
        uploads: Uploads,
        deleted_before: Offset,
    ) -> Result<(), JobError> {
        let commit = UploadCommit {
            topic_id: self.folder.topic_id,
            partition: self.folder.partition,
            leader_epoch: self.state().await?.leader_epoch,
            previous_sequence: committed_sequence(state),
            deleted_before,
            uploads: uploads.clone(),
        };
        self.tier.ask_controller(Some(commit)).await?;
        let is_accepted = self.state().await?.uploads.as_deref() == Some(&uploads);
        is_accepted.then_some(()).ok_or(JobError::NotCommitted)
    }
}
