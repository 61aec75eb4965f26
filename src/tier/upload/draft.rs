//! The next commit of a partition, while a job works on it. Pure.

use super::due::{self, Circumstances, Due};
use super::review::{Review, committed_sequence};
use crate::format::manifest::Manifest;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metadata::uploads::{Hold, ManifestSummary, Uploads};
use klamm_replica::partition::UploadState;

/// As long as records that are set aside.
pub const HOLD_MS: i64 = 7 * 86_400_000;

pub struct Draft {
    pub sequence: i64,
    pub hold: Hold,
    /// `None` before the first upload, and if it is lost.
    pub manifest: Option<Manifest>,
    pub due: Due,
    /// See [`Review::is_correction`].
    pub is_correction: bool,
    /// The review has found records to upload again.
    pub is_mending: bool,
    /// The records below this offset have expired.
    pub deleted_before: Offset,
    /// Events about held objects. They are recorded just before the commit, so that a job that keeps failing
    /// earlier records none.
    pub held: Vec<String>,
}

impl Draft {
    /// `manifest` is the committed one.
    pub fn after(state: &UploadState, manifest: Option<Manifest>, due: Due) -> Self {
        Self {
            sequence: committed_sequence(state) + 1,
            hold: state.uploads.as_ref().map(|it| it.hold).unwrap_or_default(),
            manifest,
            due,
            is_correction: false,
            is_mending: false,
            deleted_before: 0,
            held: Vec::new(),
        }
    }

    /// Takes the manifest of the review.
    pub fn apply(&mut self, review: &mut Review, now: TimestampMs) {
        (self.sequence, self.is_correction) = (review.sequence, review.is_correction);
        if review.is_correction {
            self.due = Due::default();
        }
        self.due.replaces |= review.replaces;
        self.is_mending = review.replaces || !review.again.is_empty();
        self.manifest = review.manifest.take().or(self.manifest.take());
        if review.holds {
            self.hold_all(now);
        }
    }

    /// Keeps all objects that exist now.
    pub fn hold_all(&mut self, now: TimestampMs) {
        self.hold = Hold {
            below_sequence: self.sequence,
            until_ms: now + HOLD_MS,
        };
    }

    /// Removes deleted and expired records from the manifest. Returns true if a page has become its first entry:
    /// the caller must then expand that, and call this again.
    pub fn revise(&mut self, state: &UploadState, at: Circumstances) -> bool {
        let due = self.due;
        let changes = due.revises || due.appends || due.replaces || self.is_correction;
        let Some(manifest) = &mut self.manifest else {
            return false;
        };
        if changes {
            if state.config.is_uploaded()
                && due::is_compacted(state)
                && manifest.start.max(state.deleted_before) >= state.local_start
            {
                manifest.is_compacted = true;
            }
            manifest.remove_before(due::start_of(state, manifest.is_compacted));
            let expired = due::expired_before(state, at, manifest);
            manifest.remove_before(expired);
            self.deleted_before = self.deleted_before.max(expired);
        }
        manifest.entries.first().is_some_and(|it| it.page.is_some())
    }

    /// Whether the manifest needs a new object. The restore takes the one with the highest sequence, so a
    /// correction always does.
    pub fn is_new(&self, committed: Option<&Manifest>) -> bool {
        self.manifest.is_some() && (self.manifest.as_ref() != committed || self.is_correction)
    }

    /// The uploads to commit; `None` if they would stay the same. `written` is the manifest if it [is
    /// new](Self::is_new). The node has read the records below `verified_to` back from the bucket.
    pub fn uploads(
        &self,
        state: &UploadState,
        written: Option<ManifestSummary>,
        verified_to: Offset,
    ) -> Option<Uploads> {
        let committed = state.uploads.as_deref().cloned().unwrap_or_default();
        let manifest = written.or(committed.manifest.clone());
        let manifest = manifest.filter(|_| self.manifest.is_some());
        let served = manifest.as_ref().filter(|it| !it.is_compacted);
        let limit = verified_to
            .max(committed.released_to)
            .max(state.local_start);
        let mut uploads = Uploads {
            sequence: committed.sequence,
            hold: self.hold,
            released_to: served.map_or(0, |it| due::released_to(state, it.end).min(limit)),
            manifest,
        };
        if uploads == committed && !self.is_correction {
            return None;
        }
        uploads.sequence = self.sequence;
        assert_eq!(uploads.broken_invariant(), None, "{uploads:?}");
        Some(uploads)
    }
}
