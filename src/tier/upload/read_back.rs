//! Reads from the bucket what a job has written, and what it is about to release.
//!
//! Invariant: no record is released before this node has read from its upload with the requests of a consumer.
//! Records of earlier jobs are read completely, because their objects may have been damaged long ago.

use super::cutter::PART_BYTES;
use super::draft::Draft;
use super::due::{self, UPLOAD_BYTES};
use super::job::{Job, JobError};
use super::part_memory::UNIT;
use crate::fetch::FetchError;
use crate::format::manifest::Entry;
use crate::format::names::{Kind, Object};
use crate::troubles::BadObject;
use klamm_base::ids::Offset;
use klamm_base::metadata::uploads::ManifestSummary;
use klamm_replica::partition::UploadState;

impl Job {
    /// Returns the offset below which records may be released.
    pub(super) async fn read_back(
        &self,
        state: &UploadState,
        draft: &Draft,
        written: Option<&ManifestSummary>,
    ) -> Result<Offset, JobError> {
        let objects = self.tier.objects()?;
        if let Some(summary) = written {
            let read = objects.manifest(self.folder, summary.name).await;
            read.map_err(JobError::Unreadable)?;
        }
        let Some(manifest) = draft.manifest.as_ref().filter(|it| !it.is_compacted) else {
            return Ok(0);
        };
        let released = state.uploads.as_ref().map_or(0, |it| it.released_to);
        let mut verified_to = released.max(state.local_start).max(manifest.start);
        let wanted = due::released_to(state, manifest.end);
        let mut bytes = 0;
        let mut manifest = manifest.clone();
        while verified_to < wanted && bytes < UPLOAD_BYTES {
            let next = verified_to..verified_to + 1;
            let expanded = objects.expand(self.folder, &mut manifest, next).await;
            expanded.map_err(JobError::Unreadable)?;
            let entry =
                &manifest.entries[manifest.entry_of(verified_to).expect("it is below the end")];
            let is_earlier = entry.name.sequence != draft.sequence;
            self.verify(entry, is_earlier).await?;
            if is_earlier {
                bytes += entry.bytes.max(UPLOAD_BYTES / 256);
            }
            verified_to = entry.end;
        }
        Ok(verified_to)
    }

    /// Reads the index and one chunk, and the parts if it `reads_all`. The next review uploads a bad entry again.
    async fn verify(&self, entry: &Entry, reads_all: bool) -> Result<(), JobError> {
        let objects = self.tier.objects()?;
        let failed = |kind: Kind, error: FetchError| {
            if !matches!(error, FetchError::Failed(_)) {
                let bad = BadObject {
                    partition: self.partition.name().clone(),
                    object: Object::new(entry.name, kind),
                    offsets: entry.start..entry.end,
                    is_missing: error == FetchError::Missing,
                    was_read: true,
                };
                self.tier.troubles.lock().add(self.folder, bad);
            }
            JobError::Unreadable(error)
        };
        let index = objects.index(self.folder, entry.name).await;
        let index = index.map_err(|error| failed(Kind::Index, error))?;
        if let Some(at) = index.sample() {
            let chunk = index.chunks[at];
            let bytes = PART_BYTES.min((chunk.len as usize).next_multiple_of(UNIT));
            let (_memory, _) = self.tier.uploader.memory.reserve(bytes).await;
            let sample = objects.chunks(self.folder, &index, at..at + 1).await;
            sample.map_err(|error| failed(Kind::Part(chunk.part), error))?;
        }
        for number in (0..entry.parts).filter(|_| reads_all) {
            let (_memory, _) = self.tier.uploader.memory.reserve(PART_BYTES).await;
            let part = objects.part(self.folder, &index, number).await;
            let part = part.map_err(|error| failed(Kind::Part(number), error))?;
            self.tier.pace_download(part.len()).await;
        }
        Ok(())
    }
}
