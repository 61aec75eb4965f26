//! Finds the manifest of one partition for a restore, and checks that its objects exist.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use super::options::RestoreOptions;
use crate::fetch::{Tree, if_intact};
use crate::format::manifest::{Manifest, Unmarked};
use crate::format::names::{Folder, Kind, Object};
use crate::format::point::{Saved, TailPart};
use crate::listing::Listing;
use crate::store::{Objects, StoreError};
use crate::upload::HOLD_MS;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs, TopicPartition};
use klamm_base::metadata::PartitionChange;
use klamm_base::metadata::trash::Trim;
use klamm_base::metadata::uploads::{Hold, ManifestSummary, UploadName, Uploads};
use klamm_base::own_topics::{self, SCHEMAS};

/// The most manifests of a partition that are tried.
const MAX_ATTEMPTS: usize = 16;

/// Its records are those of `manifest`, and then those of `tail`.
pub struct PlannedPartition {
    pub name: TopicPartition,
    pub folder: Folder,
    /// Whether its topic had uploads switched on.
    pub is_uploaded: bool,
    /// Of the manifest, which becomes the committed one. `None` if there is none.
    pub summary: Option<ManifestSummary>,
    /// It is flat. A temporary copy reads it only if it downloads the partition.
    pub(super) manifest: Option<Manifest>,
    /// A missing manifest, and the offsets that no earlier one has.
    pub(super) lost: Option<(Object, Range<Offset>)>,
    pub(super) tail: Vec<TailPart>,
    /// The transactions that were open at the end of `tail`.
    pub(super) open: Vec<(ProducerId, Unmarked)>,
    /// The offsets that it will have.
    pub start: Offset,
    pub end: Offset,
    /// Its deleted records that are still in the trash; `None` if the metadata has no such records.
    trims: Option<Vec<Trim>>,
    /// The offsets of the newest uploads, which the restore may leave out.
    uploaded: Range<Offset>,
    /// All records that were acknowledged before this time are restored; 0 if that is unknown.
    pub complete_ms: TimestampMs,
    /// Objects that should be there. Without [`RestoreOptions::accepts_missing`], they prevent the restore.
    pub missing: Vec<String>,
    pub(super) accepts_missing: bool,
    /// Where the first upload with a missing object begins.
    first_gap: Option<Offset>,
    /// An object with records that are older than the manifest, and no part of it.
    pub(super) leftover: Option<Object>,
    /// Where the restore of its topic ends, if that was not complete at the restore point.
    pub restore_end: Option<Offset>,
    /// A link or the restore of its topic appends the next records.
    pub(super) is_mirror: bool,
    /// At least that of every uploaded batch.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) marker_time: TimestampMs,
    highest_sequence: i64,
}

/// One partition in the metadata of a restore.
pub(super) struct Asked<'a> {
    pub name: TopicPartition,
    pub folder: Folder,
    pub is_uploaded: bool,
    pub is_mirror: bool,
    /// See [`PlannedPartition::restore_end`].
    pub restore_end: Option<Offset>,
    pub uploads: Option<Arc<Uploads>>,
    pub deleted_before: Offset,
    pub trims: &'a [Trim],
    pub leader_epoch: LeaderEpoch,
    pub base: Option<Base>,
    /// The newest manifest replaces `base`, unless it has fewer records.
    pub takes_all: bool,
    /// The manifests of other clusters do not count.
    pub cluster_id: Option<&'a str>,
    /// The time before which all records were uploaded, for a partition without `base`.
    pub snapshot_complete_ms: TimestampMs,
    pub time: TimestampMs,
    pub options: &'a RestoreOptions,
}

/// The partition in a restore point, or at the deletion of its topic.
pub(super) struct Base {
    pub saved: Saved,
    pub uploads: Option<Arc<Uploads>>,
    pub complete_ms: TimestampMs,
    /// The producers whose open transactions were committed afterwards. The others are aborted.
    pub committed: Vec<ProducerId>,
}

type Named = (UploadName, Manifest);

impl Base {
    fn sequence(&self) -> i64 {
        self.uploads.as_ref().map_or(0, |uploads| uploads.sequence)
    }

    /// `None` unless it has restored records.
    fn summary(&self) -> Option<&ManifestSummary> {
        let summary = self.uploads.as_ref()?.manifest.as_ref();
        summary.filter(|summary| self.saved.start < summary.end)
    }
}

impl Asked<'_> {
    fn is_of_cluster(&self, manifest: &Manifest) -> bool {
        let ids = self.cluster_id.zip(manifest.origin.as_ref());
        ids.is_none_or(|(own, origin)| *own == *origin.cluster_id)
    }

    /// Whether a manifest is of the cluster of the snapshot, and not after the wished time.
    fn admits(&self, manifest: &Manifest) -> bool {
        let times = self.options.at.zip(manifest.origin.as_ref());
        self.is_of_cluster(manifest) && times.is_none_or(|(at, origin)| origin.written_ms <= at)
    }

    pub async fn plan(self, objects: &Objects) -> Result<PlannedPartition, StoreError> {
        // Coordinators read only their disks.
        let stays_in_bucket =
            self.options.is_temporary && !own_topics::is_own(&self.name.topic, SCHEMAS);
        let mut planned = match &self.base {
            Some(base) if stays_in_bucket && !self.takes_all && !self.options.accepts_missing => {
                let mut planned = self.unread();
                planned.take_base(base);
                planned.summary = base.summary().cloned();
                planned
            }
            _ => self.plan_once(objects).await?,
        };
        if !planned.missing.is_empty() {
            // A running cluster may replace a manifest between the listing and the read.
            planned = self.plan_once(objects).await?;
        }
        if let Some(summary) = &mut planned.summary {
            summary.is_compacted &= !stays_in_bucket;
        }
        planned.is_mirror |= self.restore_end.is_some_and(|end| planned.end < end);
        planned.trims =
            (!self.trims.is_empty()).then(|| trims_within(self.trims, planned.start..planned.end));
        assert!(
            planned.start <= planned.end,
            "{} begins after its end",
            planned.name
        );
        Ok(planned)
    }

    /// The newest uploads that the metadata or `base` names.
    fn known(&self) -> Uploads {
        let known = [
            self.uploads.as_ref(),
            self.base.as_ref().and_then(|base| base.uploads.as_ref()),
        ];
        let known = known
            .into_iter()
            .flatten()
            .max_by_key(|uploads| uploads.sequence);
        known
            .map(|uploads| Uploads::clone(uploads))
            .unwrap_or_default()
    }

    /// The plan before any request to the store.
    fn unread(&self) -> PlannedPartition {
        let known = self.known();
        let tail = self.base.iter().flat_map(|base| &base.saved.tail);
        let names = tail
            .map(|part| part.name)
            .chain(known.manifest.as_ref().map(|it| it.name));
        PlannedPartition {
            name: self.name.clone(),
            folder: self.folder,
            is_uploaded: self.is_uploaded,
            summary: None,
            manifest: None,
            lost: None,
            tail: Vec::new(),
            open: Vec::new(),
            start: 0,
            end: 0,
            trims: None,
            uploaded: 0..0,
            complete_ms: self.base.as_ref().map_or(0, |base| base.complete_ms),
            missing: Vec::new(),
            accepts_missing: self.options.accepts_missing,
            first_gap: None,
            leftover: None,
            restore_end: self.restore_end,
            is_mirror: self.is_mirror,
            leader_epoch: names
                .map(|name| name.leader_epoch)
                .fold(self.leader_epoch, LeaderEpoch::max),
            marker_time: self.time,
            highest_sequence: known.sequence,
        }
    }

    async fn plan_once(&self, objects: &Objects) -> Result<PlannedPartition, StoreError> {
        let listing = Listing::of(&objects.list(self.folder.to_string()).await?);
        let (known, mut planned, mut missing) = (self.known(), self.unread(), Vec::new());
        let epochs = listing.objects().map(|object| object.upload.leader_epoch);
        planned.leader_epoch = epochs.fold(planned.leader_epoch, LeaderEpoch::max);
        planned.highest_sequence = listing.highest_sequence().max(known.sequence);
        let takes_all = self.takes_all || has_bug(Bug::LaterCommitsKept);
        let mut newest = None;
        if takes_all || self.base.is_none() {
            newest = self
                .newest(objects, &known, &listing, takes_all, &mut missing)
                .await?;
        }
        let is_replaced = |base: &&Base| {
            let later = newest
                .as_ref()
                .filter(|(name, _)| name.sequence > base.sequence());
            later.is_some_and(|(_, manifest)| manifest.end >= base.saved.end)
        };
        match self.base.as_ref().filter(|base| !is_replaced(base)) {
            Some(base) => {
                planned.take_base(base);
                if let Some(summary) = base.summary() {
                    self.read_base(objects, summary, &listing, &mut planned, &mut missing)
                        .await?;
                }
            }
            None => {
                if self.base.is_none() {
                    planned.complete_ms = self.complete_ms(&known, newest.as_ref());
                }
                planned.take_newest(newest, self.deleted_before, &known);
            }
        }
        if !takes_all || self.options.at.is_some() {
            planned.uploaded = self.uploaded(objects, &listing, known.sequence).await?;
        }
        planned.compare(&listing, known.sequence, &mut missing);
        missing.dedup();
        planned.missing = missing.into_iter().map(|it| self.folder.path(it)).collect();
        Ok(planned)
    }

    /// If the manifest is missing, an earlier one still has most of its records.
    async fn read_base(
        &self,
        objects: &Objects,
        summary: &ManifestSummary,
        listing: &Listing,
        planned: &mut PlannedPartition,
        missing: &mut Vec<Object>,
    ) -> Result<(), StoreError> {
        let mut found = self.read(objects, summary.name, missing).await?;
        if found.is_none() {
            let earlier = listing
                .names(Kind::Manifest)
                .filter(|name| name.sequence < summary.name.sequence);
            for name in earlier.take(MAX_ATTEMPTS) {
                let fits = |(_, it): &Named| {
                    it.start <= planned.start && (planned.start + 1..=summary.end).contains(&it.end)
                };
                found = self
                    .read(objects, name, &mut Vec::new())
                    .await?
                    .filter(fits);
                if found.is_some() {
                    break;
                }
            }
            let start = found
                .as_ref()
                .map_or(planned.start, |(_, manifest)| manifest.end);
            planned.lost = Some((
                Object::new(summary.name, Kind::Manifest),
                start..summary.end,
            ));
        }
        planned.set_manifest(found);
        Ok(())
    }

    /// The offsets of the newest manifest after `sequence`; empty without one.
    async fn uploaded(
        &self,
        objects: &Objects,
        listing: &Listing,
        sequence: i64,
    ) -> Result<Range<Offset>, StoreError> {
        let Some(name) = listing
            .names(Kind::Manifest)
            .next()
            .filter(|name| name.sequence > sequence)
        else {
            return Ok(0..0);
        };
        let manifest = if_intact(objects.manifest(self.folder, name).await)?;
        Ok(manifest
            .filter(|it| self.is_of_cluster(it))
            .map_or(0..0, |it| it.start..it.end))
    }

    fn complete_ms(&self, known: &Uploads, newest: Option<&Named>) -> TimestampMs {
        match (newest, &known.manifest) {
            (Some((name, manifest)), Some(it)) if name.sequence < it.name.sequence => {
                manifest.complete_ms
            }
            (Some((_, manifest)), _) => manifest.complete_ms.max(self.snapshot_complete_ms),
            (None, Some(_)) => 0,
            (None, None) => self.snapshot_complete_ms,
        }
    }

    async fn read(
        &self,
        objects: &Objects,
        name: UploadName,
        missing: &mut Vec<Object>,
    ) -> Result<Option<Named>, StoreError> {
        let tree = if_intact(objects.tree(self.folder, name).await)?;
        if tree.is_none() {
            missing.push(Object::new(name, Kind::Manifest));
        }
        Ok(tree.map(|Tree { flat, .. }| (name, flat)))
    }

    /// The newest manifest that can be read. If a later one cannot, that counts as missing.
    async fn newest(
        &self,
        objects: &Objects,
        known: &Uploads,
        listing: &Listing,
        takes_all: bool,
        missing: &mut Vec<Object>,
    ) -> Result<Option<Named>, StoreError> {
        let committed = known.manifest.as_ref().map(|it| it.name);
        // Up to the sequence of the snapshot, only one manifest counts. Older ones are a last resort.
        let (later, older): (Vec<UploadName>, Vec<UploadName>) = listing
            .names(Kind::Manifest)
            .partition(|name| name.sequence > known.sequence);
        let older = older
            .into_iter()
            .filter(|name| committed.is_some_and(|it| name.sequence < it.sequence));
        let later = if takes_all {
            &later[self.count_unadmitted(objects, &later).await?..]
        } else {
            &[]
        };
        let names: Vec<UploadName> = later
            .iter()
            .copied()
            .chain(committed)
            .chain(older)
            .take(MAX_ATTEMPTS)
            .collect();
        let is_whole = |it: &Manifest| it.entries.iter().all(|entry| listing.has(entry));
        let mut chosen: Option<Named> = None;
        for name in names {
            // A request that has failed for its leader may have left a second manifest with the same sequence.
            let is_rival = |(first, _): &Named| {
                first.sequence > known.sequence
                    && (first.sequence, first.leader_epoch) == (name.sequence, name.leader_epoch)
            };
            if !chosen.as_ref().is_none_or(is_rival) {
                break;
            }
            let worth = |(_, it): &Named| (is_whole(it), it.end);
            let found = self.read(objects, name, missing).await?;
            let found = found.filter(|(_, it)| name.sequence <= known.sequence || self.admits(it));
            if found.as_ref().map(worth) > chosen.as_ref().map(worth) {
                chosen = found;
            }
        }
        let lowest = committed.map_or(known.sequence + 1, |it| it.sequence);
        for _ in 0..MAX_ATTEMPTS {
            let earlier = self
                .options
                .at
                .zip(chosen.as_ref())
                .and_then(|(at, found)| replaced_after(at, found, listing));
            let Some(name) = earlier.filter(|it| it.sequence >= lowest) else {
                break;
            };
            match self
                .read(objects, name, &mut Vec::new())
                .await?
                .filter(|(_, it)| is_whole(it))
            {
                Some(found) => chosen = Some(found),
                None => break,
            }
        }
        Ok(chosen)
    }

    /// How many of these manifests, the newest first, are too late or of another cluster.
    async fn count_unadmitted(
        &self,
        objects: &Objects,
        names: &[UploadName],
    ) -> Result<usize, StoreError> {
        let (mut range, mut at): (Range<usize>, usize) = (0..names.len(), 0);
        while !range.is_empty() {
            let manifest = if_intact(objects.manifest(self.folder, names[at]).await)?;
            // Without a time, an unreadable manifest has records that the restore is asked for.
            if manifest.map_or(self.options.at.is_none(), |it| self.admits(&it)) {
                range.end = at;
            } else {
                range.start = at + 1;
            }
            at = range.start.midpoint(range.end);
        }
        Ok(range.start)
    }
}

impl PlannedPartition {
    fn take_newest(&mut self, newest: Option<Named>, deleted_before: Offset, known: &Uploads) {
        // Offsets that consumers have seen are not given again, as far as they are known.
        let lost_to = known.manifest.as_ref().map_or(0, |it| it.end);
        let offsets = newest
            .as_ref()
            .map_or(lost_to..lost_to, |(_, it)| it.start..it.end);
        self.start = offsets.start.max(deleted_before);
        self.end = offsets.end.max(self.start);
        self.set_manifest(newest);
    }

    fn take_base(&mut self, base: &Base) {
        (self.start, self.end) = (base.saved.start, base.saved.end);
        self.tail.clone_from(&base.saved.tail);
        let open = base.saved.open.iter().map(|(id, producer_epoch)| {
            let txn = Unmarked {
                producer_epoch: *producer_epoch,
                is_aborted: !base.committed.contains(id),
            };
            (*id, txn)
        });
        self.open = open.collect();
    }

    fn set_manifest(&mut self, found: Option<Named>) {
        self.summary = found
            .as_ref()
            .map(|(name, manifest)| manifest.summary(*name));
        self.manifest = found.map(|(_, manifest)| manifest);
    }

    /// Adds the objects that are missing, or have the wrong size, and notes a leftover up to `sequence`.
    fn compare(&mut self, listing: &Listing, sequence: i64, missing: &mut Vec<Object>) {
        let entries = || self.manifest.iter().flat_map(|manifest| &manifest.entries);
        for entry in entries().filter(|entry| entry.end > self.start) {
            match listing.fault(entry) {
                Some((_, true)) => missing.extend(listing.missing(entry)),
                Some((object, false)) => missing.push(object),
                None => continue,
            }
            self.first_gap.get_or_insert(entry.start);
        }
        for part in self.tail.iter().filter(|part| part.end > self.start) {
            let object = Object::new(part.name, Kind::Tail);
            if listing.size(object) != Some(part.bytes.into()) {
                missing.push(object);
            }
        }
        let named: HashSet<UploadName> = entries().map(|entry| entry.name).collect();
        self.leftover = listing.objects().find(|object| match object.kind {
            Kind::Part(_) => object.upload.sequence <= sequence && !named.contains(&object.upload),
            Kind::Tail => object.upload.sequence < sequence,
            Kind::Manifest | Kind::Index | Kind::Page => false,
        });
    }

    /// `start` is the first offset of the object's upload.
    pub(super) fn add_damaged(&mut self, name: &str, start: Offset) {
        let path = format!("{}/{name}", self.folder);
        if !self.missing.contains(&path) {
            self.missing.push(path);
            self.first_gap = Some(self.first_gap.map_or(start, |gap| gap.min(start)));
        }
    }

    /// The first offset that the restore of a cluster writes to the disk. Consumers read the earlier ones from the
    /// bucket, where they would wait for a missing object.
    pub(super) fn local_start(&self) -> Offset {
        let served = self
            .summary
            .as_ref()
            .filter(|summary| !summary.is_compacted);
        let end = served.map_or(0, |summary| self.first_gap.unwrap_or(summary.end));
        end.clamp(self.start, self.end)
    }

    /// The log start offset that clients will see.
    pub fn visible_start(&self) -> Offset {
        let last = self.trims.iter().flatten().last();
        last.map_or(self.start, |trim| trim.before)
    }

    /// The offsets that the bucket has after its end.
    pub fn later_offsets(&self) -> Offset {
        (self.uploaded.end - self.end.max(self.uploaded.start)).max(0)
    }

    /// The bytes that the restore of a cluster downloads.
    pub fn download_bytes(&self) -> u64 {
        self.sources(self.local_start())
            .iter()
            .map(|it| it.bytes())
            .sum()
    }

    /// Of all its objects.
    pub fn bytes(&self) -> u64 {
        self.sources(0).iter().map(|it| it.bytes()).sum()
    }

    pub fn has_backup(&self) -> bool {
        self.summary.is_some() || !self.tail.is_empty()
    }

    /// Equal if two plans write the same log.
    pub(super) fn fingerprint(&self) -> u32 {
        let all = (
            self.folder,
            self.start,
            self.end,
            self.local_start(),
            self.summary.as_ref().map(|summary| summary.name),
            &self.tail,
        );
        crc32c::crc32c(format!("{all:?}").as_bytes())
    }

    pub(super) fn change(&self, now: TimestampMs) -> PartitionChange {
        let manifest = self.summary.clone();
        let served = manifest.as_ref().filter(|it| !it.is_compacted);
        let uploads = Uploads {
            sequence: self.highest_sequence,
            released_to: served.map_or(0, |it| self.first_gap.unwrap_or(it.end)),
            // Other manifests may have records that this one lacks.
            hold: Hold {
                below_sequence: self.highest_sequence + 1,
                until_ms: now + HOLD_MS,
            },
            manifest,
        };
        let is_compacted = uploads
            .manifest
            .as_ref()
            .is_some_and(|it| it.is_compacted && it.start >= self.start);
        PartitionChange {
            topic_id: self.folder.topic_id,
            partition: self.folder.partition,
            uploads: (self.highest_sequence > 0).then(|| Arc::new(uploads)),
            // The metadata may be newer than the restore point.
            deleted_before: Some(if is_compacted { 0 } else { self.start }),
            trims: self.trims.clone(),
            ..PartitionChange::default()
        }
    }
}

/// The metadata may be newer than the uploads. A trim after the end of the restored log would hide new records.
fn trims_within(trims: &[Trim], offsets: Range<Offset>) -> Vec<Trim> {
    let limited = trims.iter().map(|trim| Trim {
        before: trim.before.min(offsets.end),
        ..*trim
    });
    let mut within = Vec::from_iter(limited.filter(|trim| trim.before > offsets.start));
    within.dedup_by_key(|trim| trim.before);
    within
}

/// The last manifest before a compacted log was uploaded again, if that was after `at`. It is held if the log
/// had lost records. Manifests of version 0 do not say when they were written.
fn replaced_after(
    at: TimestampMs,
    (name, manifest): &(UploadName, Manifest),
    listing: &Listing,
) -> Option<UploadName> {
    let first = manifest.entries.first();
    let is_later = manifest.origin.is_none()
        && manifest.is_compacted
        && first.is_none_or(|it| it.arrived_ms > at);
    let sequence = first.map_or(name.sequence, |it| it.name.sequence);
    let mut names = listing.names(Kind::Manifest);
    names.find(|it| it.sequence < sequence).filter(|_| is_later)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trims_hide_only_records_of_the_restored_log() {
        let trims = [2, 5, 9, 12].map(|before| Trim {
            before,
            time: before,
        });
        let within = |offsets| {
            Vec::from_iter(
                trims_within(&trims, offsets)
                    .iter()
                    .map(|it| (it.before, it.time)),
            )
        };
        assert_eq!(within(2..20), [(5, 5), (9, 9), (12, 12)]);
        assert_eq!(within(0..7), [(2, 2), (5, 5), (7, 9)]);
        assert_eq!(within(3..3), []);
    }
}
