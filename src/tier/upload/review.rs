//! Compares the folder of a partition with its metadata and its log.
//!
//! Invariant: objects that may be the only copy of their records are never left to the search for garbage.
//! They join the manifest, or are held.

use std::collections::HashSet;
use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tracing::{error, warn};

use super::due::{self, Due};
use super::history;
use super::job::{Draft, Job, JobError};
use crate::fetch::if_intact;
use crate::format::index::Index;
use crate::format::manifest::{Entry, Manifest};
use crate::format::names::{Kind, Object};
use crate::listing::Listing;
use crate::troubles::BadObject;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::events::{self, Event};
use klamm_base::ids::{NO_TIMESTAMP, Offset};
use klamm_base::metadata::uploads::{ManifestSummary, UploadName};
use klamm_base::tasks::blocking;
use klamm_protocol::record::batch::BatchHeader;
use klamm_replica::partition::UploadState;

const PARALLEL_GETS: usize = 16;

impl Job {
    pub async fn review(
        &self,
        state: &UploadState,
        listing: &Listing,
        draft: &mut Draft,
    ) -> Result<(), JobError> {
        let sequence = draft.sequence - 1;
        let lost = due::summary(state).filter(|_| draft.manifest.is_none());
        let has_later = listing.highest_sequence() > sequence;
        self.tier
            .troubles
            .lock()
            .forget(self.folder, |bad| !bad.was_read);
        if has_later || lost.is_some() {
            // A leader that has been replaced would see the same.
            self.tier.ask_controller(None).await?;
            if self.state().await?.uploads != state.uploads {
                return Err(JobError::Changed);
            }
            draft.sequence = listing.highest_sequence().max(sequence) + 1;
            (draft.is_correction, draft.due) = (true, Due::default());
            // One failed commit explains the objects of the next sequence, and nothing else.
            if (draft.sequence > sequence + 2 || lost.is_some())
                && !has_bug(Bug::GarbageOfLaterUploads)
            {
                self.hold(draft);
            }
        }
        if state.config.drops_uploads {
            return Ok(());
        }
        let mut start = state.deleted_before;
        if has_later && !has_bug(Bug::GarbageOfLaterUploads) {
            start = start.max(self.adopt_later(state, listing, draft).await?);
        }
        match lost.filter(|_| draft.manifest.is_none()) {
            Some(summary) => {
                self.replace_lost(state, summary, start, listing, draft)
                    .await
            }
            None if draft.is_correction => Ok(()),
            None => self.check_entries(state, listing, draft).await,
        }
    }

    /// Returns the offset below which the records were deleted meanwhile.
    async fn adopt_later(
        &self,
        state: &UploadState,
        listing: &Listing,
        draft: &mut Draft,
    ) -> Result<Offset, JobError> {
        let sequence = state.uploads.as_ref().map_or(0, |it| it.sequence);
        let later = listing
            .names(Kind::Manifest)
            .take_while(|name| name.sequence > sequence);
        let mut newest: Option<(UploadName, Manifest)> = None;
        for name in later.collect::<Vec<_>>() {
            let order = |name: UploadName| (name.sequence, name.leader_epoch);
            if newest
                .as_ref()
                .is_some_and(|(found, _)| order(*found) > order(name))
            {
                break;
            }
            match if_intact(self.tier.objects()?.manifest(self.folder, name).await)? {
                Some(manifest)
                    if newest
                        .as_ref()
                        .is_some_and(|(_, found)| found.end >= manifest.end) => {}
                Some(manifest) => newest = Some((name, manifest)),
                None => self.hold(draft),
            }
        }
        let Some((name, newest)) = newest else {
            return Ok(0);
        };
        let committed_end = due::summary(state).map_or(0, |it| it.end);
        let adopted = history::adopt(
            &newest,
            self.is_in_log(state, &newest).await?,
            committed_end,
            state.local_start,
        );
        let kept_to = adopted
            .as_ref()
            .map_or(committed_end.max(state.local_start), |it| it.end);
        if kept_to.max(newest.start) < newest.end {
            self.hold(draft);
            draft.held.push(format!(
                "The bucket has records from offset {} to {} that the log does not have. They may be lost from the topic. {}",
                kept_to.max(newest.start),
                newest.end,
                self.held_objects(name)
            ));
        }
        draft.manifest = adopted.or(draft.manifest.take());
        Ok(newest.start)
    }

    /// Epochs alone prove nothing: a cluster whose disks were set back uses them again.
    async fn is_in_log(&self, state: &UploadState, manifest: &Manifest) -> Result<bool, JobError> {
        if !(state.local_start + 1..=state.log_end).contains(&manifest.end) {
            return Ok(false);
        }
        let (partition, led_since, last) =
            (self.partition.clone(), self.led_since, manifest.end - 1);
        let reading = move || {
            let batch: Bytes = partition.read_to_upload(led_since, last..Offset::MAX, 1)?;
            Ok::<_, JobError>(BatchHeader::parse(&batch))
        };
        let expected = (manifest.end, manifest.end_epoch, manifest.end_checksum);
        Ok(blocking(reading)
            .await?
            .is_some_and(|it| (it.next_offset(), it.leader_epoch, it.crc) == expected))
    }

    pub fn held_objects(&self, manifest: UploadName) -> String {
        let path = self.folder.path(Object::new(manifest, Kind::Manifest));
        format!(
            "The objects of {path} stay for seven days; `klamm dump` reads those that end in .log."
        )
    }

    pub fn report_held(&self, draft: &Draft) {
        for message in &draft.held {
            warn!(partition = %self.partition.name(), "{message}");
            self.record(events::Kind::UploadsCutBack, message.clone());
        }
    }

    fn record(&self, kind: events::Kind, message: String) {
        let (broker, name) = (&self.tier.broker, self.partition.name());
        broker.events().record(
            Event::new(kind, message)
                .node(broker.id)
                .partition(&name.topic, name.partition),
        );
    }

    /// Makes the manifest again from the indexes, or else from the local log. The records below `start` are
    /// deleted.
    async fn replace_lost(
        &self,
        state: &UploadState,
        summary: &ManifestSummary,
        start: Offset,
        listing: &Listing,
        draft: &mut Draft,
    ) -> Result<(), JobError> {
        let (objects, folder) = (self.tier.objects()?, self.folder);
        let names: Vec<UploadName> = listing
            .names(Kind::Index)
            .filter(|it| it.sequence <= summary.name.sequence)
            .collect();
        let entries = stream::iter(names).map(|name| async move {
            if_intact(objects.index(folder, name).await.map(|it| it.entry))
        });
        let entries: Vec<Option<Entry>> = entries
            .buffer_unordered(PARALLEL_GETS)
            .try_collect()
            .await?;
        draft.manifest =
            history::rebuild(summary, &entries.into_iter().flatten().collect::<Vec<_>>());
        let object = Object::new(summary.name, Kind::Manifest);
        let start = summary.start.max(start);
        let is_local = summary.is_compacted || start >= state.local_start.min(summary.end);
        if draft.manifest.is_none()
            && !(is_local && state.config.is_uploaded() && due::can_replace(state, summary))
        {
            self.note_bad(object, start..summary.end, true);
            return Err(JobError::ManifestLost);
        }
        warn!(partition = %self.partition.name(), object = folder.path(object), "a manifest in the bucket is missing or damaged; writing it again");
        draft.due.replaces = draft.manifest.is_none();
        Ok(())
    }

    /// Uploads the records of bad objects again if the log still has them, and closes a gap before the log.
    async fn check_entries(
        &self,
        state: &UploadState,
        listing: &Listing,
        draft: &mut Draft,
    ) -> Result<(), JobError> {
        let Some(mut manifest) = draft.manifest.clone() else {
            return Ok(());
        };
        manifest.remove_before(due::start_of(state, manifest.is_compacted));
        let damaged = self.tier.troubles.lock().damaged_uploads(self.folder);
        let is_bad = |entry: &Entry| !listing.has(entry) || damaged.contains(&entry.name);
        let mut is_changed = false;
        for entry in std::mem::take(&mut manifest.entries) {
            let offsets = entry.start.max(manifest.start)..entry.end;
            let is_local = state.local_start <= offsets.start && offsets.end <= state.stable_end;
            if !is_bad(&entry) {
                manifest.entries.push(entry);
            } else if !manifest.is_compacted && is_local && state.config.is_uploaded() {
                warn!(partition = %self.partition.name(), ?offsets, "objects in the bucket are missing or damaged; uploading their records again");
                let cuts = self.upload_all(state, draft, offsets).await?;
                manifest
                    .entries
                    .extend(cuts.into_iter().map(|cut| cut.index.entry));
                is_changed = true;
            } else {
                let summary =
                    due::summary(state).filter(|it| it.is_compacted && state.config.is_uploaded());
                draft.due.replaces |= summary.is_some_and(|it| due::can_replace(state, it));
                let missing = listing.missing(&entry).next();
                if !draft.due.replaces && !listing.has(&entry) {
                    self.note_bad(
                        missing.unwrap_or(Object::new(entry.name, Kind::Part(0))),
                        offsets,
                        missing.is_some(),
                    );
                }
                manifest.entries.push(entry);
            }
        }
        if !manifest.is_compacted
            && !manifest.entries.is_empty()
            && manifest.end < state.local_start
        {
            manifest.push(
                self.write_gap(state, draft, manifest.end..state.local_start)
                    .await?,
            );
            is_changed = true;
        }
        let named: HashSet<UploadName> = manifest
            .entries
            .iter()
            .filter(|it| !draft.due.replaces && listing.has(it))
            .map(|it| it.name)
            .collect();
        let is_gone = |bad: &BadObject| {
            !manifest
                .entries
                .iter()
                .any(|it| it.name == bad.object.upload)
                || draft.due.replaces
        };
        let is_over = |bad: &BadObject| {
            is_gone(bad) || (bad.is_missing && named.contains(&bad.object.upload))
        };
        self.tier.troubles.lock().forget(self.folder, is_over);
        if is_changed {
            draft.manifest = Some(manifest);
        }
        Ok(())
    }

    /// Neither the bucket nor the log has these offsets. Consumers must not wait for them for ever.
    async fn write_gap(
        &self,
        state: &UploadState,
        draft: &Draft,
        offsets: Range<Offset>,
    ) -> Result<Entry, JobError> {
        let mut index = Index::default();
        index.entry = Entry {
            name: self.new_name(state, draft),
            start: offsets.start,
            end: offsets.end,
            index_bytes: index.memory() as u32,
            max_timestamp: NO_TIMESTAMP,
            uploaded_ms: self.tier.broker.record_time(),
            ..Entry::default()
        };
        self.tier
            .put(
                self.folder.path(Object::new(index.entry.name, Kind::Index)),
                index.encode(),
            )
            .await?;
        let message = format!(
            "Neither the bucket nor the leader has the records from offset {} to {}. Consumers skip them.",
            offsets.start, offsets.end
        );
        error!(partition = %self.partition.name(), "{message}");
        self.record(events::Kind::RecordsSkipped, message);
        let broker = &self.tier.broker;
        broker
            .replicas
            .note_loss(self.partition.name(), offsets.start, broker.clock.wall_ms());
        Ok(index.entry)
    }

    fn note_bad(&self, object: Object, offsets: Range<Offset>, is_missing: bool) {
        let bad = BadObject {
            partition: self.partition.name().clone(),
            object,
            offsets,
            is_missing,
            was_read: false,
        };
        self.tier.troubles.lock().add(self.folder, bad);
    }
}
