//! Collects the facts for a [review] of a folder, and does what it asks for.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tracing::{error, warn};

use super::draft::Draft;
use super::due;
use super::job::{Job, JobError};
use super::review::{self, Bad, Facts, Later, Review, committed_sequence};
use crate::fetch::{Tree, if_intact};
use crate::format::index::Index;
use crate::format::manifest::{Entry, Manifest};
use crate::format::names::{Kind, Object};
use crate::listing::{Kept, Listing, Purge, garbage};
use crate::troubles::BadObject;
use klamm_base::events::{self, Event};
use klamm_base::ids::{NO_TIMESTAMP, Offset};
use klamm_base::metadata::uploads::UploadName;
use klamm_base::tasks::blocking;
use klamm_protocol::record::batch::BatchHeader;
use klamm_replica::partition::UploadState;

const PARALLEL_GETS: usize = 16;

impl Job {
    /// Sets `found` before it writes anything, because deleting can be what makes room.
    pub(super) async fn inspect(
        &self,
        state: &UploadState,
        draft: &mut Draft,
        found: &mut Option<Vec<Object>>,
    ) -> Result<(), JobError> {
        let objects = self.tier.objects()?;
        let listing = Listing::of(&objects.list(self.folder.to_string()).await?);
        let tree = match draft.manifest.clone() {
            Some(root) => if_intact(objects.tree_of(self.folder, root).await)?,
            None => None,
        };
        let lost = due::summary(state).filter(|_| tree.is_none());
        if listing.highest_sequence() > committed_sequence(state) || lost.is_some() {
            // A leader that has been replaced would see the same.
            self.tier.ask_controller(None).await?;
            if self.state().await?.uploads != state.uploads {
                return Err(JobError::Changed);
            }
        }
        let indexed = match lost {
            Some(summary) => self.indexed(&listing, summary.name.sequence).await?,
            None => Vec::new(),
        };
        let (later, later_root) = self.later(state, &listing).await?;
        let damaged = self.tier.troubles.lock().damaged_uploads(self.folder);
        let mut review = review::review(&Facts {
            state,
            listing: &listing,
            cluster_id: self.tier.broker.replicas.logs.cluster_id(),
            committed: tree.as_ref().map(|it| &it.flat),
            indexed: &indexed,
            later: &later,
            damaged: &damaged,
            rewrites: self.sweep.is_some_and(|it| it.rewrites),
        });
        self.note_bad(&mut review, tree.as_ref(), &listing);
        if review.is_stuck {
            return Err(JobError::ManifestLost);
        }
        if !review.is_correction {
            *found = Some(self.find_garbage(state, &listing, tree.as_ref()).await?);
        }
        if let Some(summary) = lost {
            let object = self.folder.path(Object::new(summary.name, Kind::Manifest));
            warn!(partition = %self.partition.name(), object, "a manifest in the bucket is missing or damaged; writing it again");
            draft.manifest = None;
        }
        // An adopted manifest keeps its pages.
        if review.manifest.as_ref() == later.newest.as_ref().map(|(_, flat)| flat) {
            review.manifest = later_root;
        }
        if let Some((offsets, manifest)) = &review.left_out {
            draft.held.push(format!(
                "The bucket has records from offset {} to {} that the log does not have. They may be lost from the topic. {}",
                offsets.start,
                offsets.end,
                self.held_objects(*manifest)
            ));
        }
        draft.apply(&mut review, self.tier.broker.record_time());
        if let Some(tree) = tree.filter(|_| !review.again.is_empty()) {
            draft.manifest = Some(self.upload_again(state, draft, tree.flat, &review).await?);
        }
        if let Some(offsets) = review.gap {
            let entry = self.write_gap(state, draft, offsets).await?;
            let manifest = draft.manifest.as_mut().expect("a gap follows a manifest");
            manifest.push(entry);
        }
        Ok(())
    }

    /// The entries in the intact indexes up to this sequence.
    async fn indexed(&self, listing: &Listing, sequence: i64) -> Result<Vec<Entry>, JobError> {
        let (objects, folder) = (self.tier.objects()?, self.folder);
        let names = listing.names(Kind::Index);
        let names: Vec<UploadName> = names.filter(|it| it.sequence <= sequence).collect();
        let entries = stream::iter(names).map(|name| async move {
            if_intact(objects.index(folder, name).await.map(|it| it.entry))
        });
        let entries: Vec<Option<Entry>> = entries
            .buffer_unordered(PARALLEL_GETS)
            .try_collect()
            .await?;
        Ok(entries.into_iter().flatten().collect())
    }

    /// Also returns the newest manifest with its pages.
    async fn later(
        &self,
        state: &UploadState,
        listing: &Listing,
    ) -> Result<(Later, Option<Manifest>), JobError> {
        let names = listing.names(Kind::Manifest);
        let names = names.take_while(|name| name.sequence > committed_sequence(state));
        let mut later = Later::default();
        let mut newest: Option<(UploadName, Tree)> = None;
        for name in names.collect::<Vec<_>>() {
            // A request that has failed for its leader may have left a second manifest with the same sequence.
            let order = |name: UploadName| (name.sequence, name.leader_epoch);
            if newest.as_ref().is_some_and(|it| order(it.0) > order(name)) {
                break;
            }
            match if_intact(self.tier.objects()?.tree(self.folder, name).await)? {
                Some(tree)
                    if newest
                        .as_ref()
                        .is_some_and(|it| it.1.root.end >= tree.root.end) => {}
                Some(tree) => newest = Some((name, tree)),
                None => later.has_unreadable = true,
            }
        }
        let Some((name, tree)) = newest else {
            return Ok((later, None));
        };
        later.is_in_log = self.is_in_log(state, &tree.root).await?;
        later.newest = Some((name, tree.flat));
        Ok((later, Some(tree.root)))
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

    async fn find_garbage(
        &self,
        state: &UploadState,
        listing: &Listing,
        tree: Option<&Tree>,
    ) -> Result<Vec<Object>, JobError> {
        let committed = state.uploads.as_deref().cloned().unwrap_or_default();
        let Some(oldest) = self.oldest.as_deref() else {
            return Ok(Vec::new());
        };
        let oldest_tree = match &oldest.manifest {
            Some(summary) if oldest.manifest != committed.manifest => {
                let read = self.tier.objects()?.tree(self.folder, summary.name).await;
                // Later restore points may need what it has named.
                let Some(tree) = if_intact(read)? else {
                    return Ok(Vec::new());
                };
                Some(tree)
            }
            _ => None,
        };
        let oldest = Kept {
            uploads: oldest,
            tree: (oldest_tree.as_ref()).or(tree.filter(|_| oldest.manifest.is_some())),
        };
        let committed = Kept {
            uploads: &committed,
            tree,
        };
        let purge = self.sweep.map(|sweep| Purge {
            deleted_before: if sweep.makes_room {
                state.deleted_before
            } else {
                0
            },
        });
        let now = self.tier.broker.deletion_time();
        Ok(garbage(listing.objects(), committed, oldest, purge, now))
    }

    /// Replaces what earlier listings have found, and forgets what is mended or no longer needed.
    fn note_bad(&self, review: &mut Review, tree: Option<&Tree>, listing: &Listing) {
        let mut troubles = self.tier.troubles.lock();
        troubles.forget(self.folder, |bad| {
            let Some(tree) = tree.filter(|_| bad.was_read && !review.is_correction) else {
                return !bad.was_read;
            };
            let mut entries = tree.flat.entries.iter();
            // The manifest and its pages have just been read.
            let entry = entries.find(|it| it.name == bad.object.upload);
            entry.is_none_or(|entry| bad.is_missing && listing.has(entry))
        });
        for Bad {
            object,
            offsets,
            is_missing,
        } in review.bad.drain(..)
        {
            let bad = BadObject {
                partition: self.partition.name().clone(),
                object,
                offsets,
                is_missing,
                was_read: false,
            };
            troubles.add(self.folder, bad);
        }
    }

    async fn upload_again(
        &self,
        state: &UploadState,
        draft: &Draft,
        mut manifest: Manifest,
        review: &Review,
    ) -> Result<Manifest, JobError> {
        manifest.remove_before(due::start_of(state, false));
        for offsets in &review.again {
            let at = manifest
                .entry_of(offsets.start)
                .expect("the review has found it");
            if self.sweep.is_none() {
                warn!(partition = %self.partition.name(), ?offsets, "objects in the bucket are missing or damaged; uploading their records again");
            }
            let cuts = self.upload_all(state, draft, offsets.clone()).await?;
            let entries = cuts.into_iter().map(|cut| cut.index.entry);
            manifest.entries.splice(at..=at, entries);
        }
        Ok(manifest)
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
            name: self.new_name(state, draft.sequence),
            start: offsets.start,
            end: offsets.end,
            index_bytes: index.memory() as u32,
            max_timestamp: NO_TIMESTAMP,
            arrived_ms: self.tier.broker.record_time(),
            ..Entry::default()
        };
        let path = self.folder.path(Object::new(index.entry.name, Kind::Index));
        self.tier.put(path, index.encode()).await?;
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

    pub(super) fn held_objects(&self, manifest: UploadName) -> String {
        let path = self.folder.path(Object::new(manifest, Kind::Manifest));
        format!(
            "The objects of {path} stay for seven days; `klamm dump` reads those that end in .log."
        )
    }

    pub(super) fn report_held(&self, draft: &Draft) {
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
}
