//! One step of a leader for one partition. It ends with at most one commit.
//!
//! ```text
//! list and review (sometimes) → upload → remove what has expired → write the manifest → commit → garbage
//! ```
//!
//! Invariants:
//! - every object of a manifest is written before the manifest, and the manifest before its commit
//! - a lead commits no manifest before it has listed the folder

use std::sync::Arc;

use uuid::Uuid;

use super::coverage::Coverage;
use super::due::{self, Circumstances, Due};
use crate::Tier;
use crate::fetch::if_intact;
use crate::format::manifest::{Entry, Manifest};
use crate::format::names::{Folder, Kind, Object};
use crate::listing::{Listing, garbage};
use crate::store::StoreError;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::metadata::uploads::{Hold, UploadName, Uploads};
use klamm_base::tasks::blocking;
use klamm_protocol::bucket::UploadCommit;
use klamm_replica::partition::{Partition, UploadState};

/// As long as records that are set aside.
pub const HOLD_MS: i64 = 7 * 86_400_000;

pub struct Job {
    pub tier: Arc<Tier>,
    pub partition: Arc<Partition>,
    pub folder: Folder,
    pub led_since: LeaderEpoch,
    pub must_list: bool,
    pub at: Circumstances,
    pub coverage: Coverage,
}

#[derive(Debug)]
pub struct Done {
    /// `Some(true)`: a listing has shown nothing that is left to do. `Some(false)`: the folder needs one.
    pub is_reviewed: Option<bool>,
    pub garbage: Vec<Object>,
}

#[derive(Debug, thiserror::Error)]
pub enum JobError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("its log cannot be read: {0}")]
    Log(ErrorCode),
    #[error("its manifest is missing or damaged, and cannot be made again")]
    ManifestLost,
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

/// The next commit.
pub struct Draft {
    pub sequence: i64,
    pub hold: Hold,
    /// `None` before the first upload, and if it is lost.
    pub manifest: Option<Manifest>,
    pub due: Due,
    /// The review needs a commit of its own, and another listing after it.
    pub is_correction: bool,
    /// Events about held objects. They are recorded just before the commit, so that a job that keeps failing
    /// earlier records none.
    pub held: Vec<String>,
}

impl Job {
    pub async fn run(&self) -> Result<Done, JobError> {
        let state = self.state().await?;
        let committed = state.uploads.as_deref().cloned().unwrap_or_default();
        if state.config.drops_uploads && committed.manifest.is_some() {
            return self.drop_uploads(&state, &committed).await;
        }
        let objects = self.tier.objects()?;
        let before = match &committed.manifest {
            Some(summary) => if_intact(objects.manifest(self.folder, summary.name).await)?,
            None => None,
        };
        let mut draft = Draft {
            sequence: committed.sequence + 1,
            hold: committed.hold,
            manifest: before.clone(),
            due: due::due(&state, self.at),
            is_correction: false,
            held: Vec::new(),
        };
        let is_lost = committed.manifest.is_some() && before.is_none();
        let mut listing = None;
        if self.must_list || draft.due.lists || is_lost {
            let listed = Listing::of(&objects.list(self.folder.to_string()).await?);
            self.review(&state, &listed, &mut draft).await?;
            listing = Some(listed);
        }
        if draft.due.appends || draft.due.replaces {
            self.upload(&state, &mut draft).await?;
        }
        let deleted_before = self.revise(&state, &mut draft);
        self.report_held(&draft);
        let uploads = self
            .commit(&state, &draft, before.as_ref(), deleted_before)
            .await?;
        let earlier = before
            .iter()
            .flat_map(|it| &it.entries)
            .flat_map(Entry::objects);
        let earlier = earlier.chain(
            committed
                .manifest
                .map(|it| Object::new(it.name, Kind::Manifest)),
        );
        let candidates: Vec<Object> = match &listing {
            Some(listing) => listing.objects().collect(),
            None => earlier.collect(),
        };
        Ok(Done {
            is_reviewed: listing.map(|_| !draft.is_correction),
            garbage: garbage(
                candidates.into_iter(),
                &uploads,
                draft.manifest.as_ref(),
                self.tier.broker.deletion_time(),
            ),
        })
    }

    /// Needs no store, so that a cluster can give up a bucket that it has lost. The next listing finds the
    /// objects.
    async fn drop_uploads(
        &self,
        state: &UploadState,
        committed: &Uploads,
    ) -> Result<Done, JobError> {
        let draft = Draft {
            sequence: committed.sequence + 1,
            hold: committed.hold,
            manifest: None,
            due: Due::default(),
            is_correction: false,
            held: Vec::new(),
        };
        // Records that are on only some disks would come and go with the leader.
        let deleted_before = if state.has_released {
            state.highest_start
        } else {
            0
        };
        self.commit(state, &draft, None, deleted_before).await?;
        Ok(Done {
            is_reviewed: Some(false),
            garbage: Vec::new(),
        })
    }

    pub async fn state(&self) -> Result<UploadState, JobError> {
        let partition = self.partition.clone();
        let state = blocking(move || partition.upload_state()).await;
        state
            .filter(|state| state.led_since == self.led_since)
            .ok_or(JobError::Changed)
    }

    pub fn new_name(&self, state: &UploadState, draft: &Draft) -> UploadName {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        UploadName {
            sequence: draft.sequence,
            leader_epoch: state.leader_epoch,
            random: high ^ low,
        }
    }

    /// Keeps all objects that exist now.
    pub fn hold(&self, draft: &mut Draft) {
        draft.hold = Hold {
            below_sequence: draft.sequence,
            until_ms: self.tier.broker.record_time() + HOLD_MS,
        };
    }

    /// Removes deleted and expired records from the manifest. Returns the new `deleted_before`.
    fn revise(&self, state: &UploadState, draft: &mut Draft) -> Offset {
        let Some(manifest) = &mut draft.manifest else {
            return 0;
        };
        if !(draft.due.revises || draft.due.appends || draft.due.replaces || draft.is_correction) {
            return 0;
        }
        if state.config.is_uploaded()
            && due::is_compacted(state)
            && manifest.start.max(state.deleted_before) >= state.local_start
        {
            manifest.is_compacted = true;
        }
        manifest.remove_before(due::start_of(state, manifest.is_compacted));
        let expired = due::expired_before(state, self.at, manifest);
        manifest.remove_before(expired);
        expired
    }

    /// Returns the committed uploads. Commits nothing if they would stay the same.
    async fn commit(
        &self,
        state: &UploadState,
        draft: &Draft,
        before: Option<&Manifest>,
        deleted_before: Offset,
    ) -> Result<Uploads, JobError> {
        let committed = state.uploads.as_deref().cloned().unwrap_or_default();
        let mut uploads = Uploads {
            hold: draft.hold,
            released_to: 0,
            manifest: committed
                .manifest
                .clone()
                .filter(|_| draft.manifest.is_some()),
            ..committed
        };
        if let Some(manifest) = &draft.manifest {
            // The restore takes the manifest with the highest sequence, so a correction needs a new one.
            if Some(manifest) != before || draft.is_correction {
                let name = self.new_name(state, draft);
                let path = self.folder.path(Object::new(name, Kind::Manifest));
                self.tier.put(path, manifest.encode()).await?;
                uploads.manifest = Some(manifest.summary(name));
            }
            if !manifest.is_compacted {
                uploads.released_to = due::released_to(state, manifest.end);
            }
        }
        if uploads == committed && !draft.is_correction {
            return Ok(committed);
        }
        uploads.sequence = draft.sequence;
        assert_eq!(uploads.broken_invariant(), None, "{uploads:?}");
        let commit = UploadCommit {
            topic_id: self.folder.topic_id,
            partition: self.folder.partition,
            leader_epoch: self.state().await?.leader_epoch,
            previous_sequence: committed.sequence,
            deleted_before,
            uploads,
        };
        let expected = commit.uploads.clone();
        self.tier.ask_controller(Some(commit)).await?;
        let is_accepted = self.state().await?.uploads.as_deref() == Some(&expected);
        is_accepted
            .then_some(expected)
            .ok_or(JobError::NotCommitted)
    }
}
