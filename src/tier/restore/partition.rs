//! Finds the manifests of one partition for a restore, and checks that their objects exist.

use std::ops::Range;
use std::sync::Arc;

use super::choice::{Choice, TopicKind, choose};
use super::wish::Wish;
use crate::fetch::{Tree, if_intact};
use crate::format::manifest::Manifest;
use crate::format::names::{Folder, Kind, Object};
use crate::format::point::{Behind, Saved, TailPart};
use crate::format::snapshot::Snapshot;
use crate::listing::Listing;
use crate::store::{Objects, StoreError};
use crate::upload::HOLD_MS;
use klamm_base::ids::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs, TopicPartition,
};
use klamm_base::metadata::uploads::{Hold, ManifestSummary, UploadName, Uploads};
use klamm_base::metadata::{PartitionChange, PartitionRegistration};

/// The most manifests of a partition that are tried.
const MAX_ATTEMPTS: usize = 16;

/// Its records are those of `manifest`, then `tail`, then `later`. The manifests are flat.
pub struct PlannedPartition {
    pub name: TopicPartition,
    pub folder: Folder,
    /// Whether its topic had uploads switched on.
    pub is_uploaded: bool,
    /// It becomes the committed one. `None` if there is none.
    pub manifest: Option<(UploadName, Manifest)>,
    pub(super) tail: Vec<TailPart>,
    /// A newer manifest, from the end of the restore point on.
    pub(super) later: Option<(UploadName, Manifest)>,
    /// The transactions that were open at the end of `tail`.
    pub(super) open: Vec<(ProducerId, ProducerEpoch)>,
    /// Commits at or above this offset were after the restore point.
    pub aborts_from: Option<Offset>,
    /// The offsets that it will have.
    pub start: Offset,
    pub end: Offset,
    /// The end of the newest uploads, which the restore may leave out.
    pub uploaded_end: Offset,
    /// All records that were acknowledged before this time are restored; 0 if that is unknown.
    pub complete_ms: TimestampMs,
    /// Objects that should be there. Without [`Wish::accepts_missing`], they prevent the restore.
    pub missing: Vec<String>,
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
    pub registration: &'a PartitionRegistration,
    pub kind: TopicKind,
    /// See [`PlannedPartition::restore_end`].
    pub restore_end: Option<Offset>,
    pub is_uploaded: bool,
    pub wish: &'a Wish,
    pub snapshot: &'a Snapshot,
    pub snapshot_ms: TimestampMs,
    pub point: Option<&'a Snapshot>,
}

type Named = (UploadName, Manifest);

/// The partition in the restore point.
struct Base {
    saved: Saved,
    uploads: Option<Arc<Uploads>>,
    time: TimestampMs,
}

impl Asked<'_> {
    /// `None` without a restore point, and if the uploads were off then.
    fn base(&self) -> Option<Base> {
        let (snapshot, folder) = (self.point.filter(|_| self.is_uploaded)?, self.folder);
        let point = snapshot.point.as_ref()?;
        let topic = snapshot.image.topic_by_id(folder.topic_id);
        let registration = topic.and_then(|it| it.partition(folder.partition));
        let mut saved = match registration {
            Some(_) => point.partitions.get(&folder)?.clone(),
            None => Saved::default(),
        };
        if let Some(end) = self.restore_end {
            if saved.end == 0 {
                saved.start = self.registration.deleted_before;
                saved.end = saved.start;
            }
            // The restored transactions were committed long before they were copied.
            saved.behind = Some(Behind {
                complete_ms: saved.behind.map_or(point.time, |it| it.complete_ms),
                commits_to: saved.commits_to().max(end),
            });
        }
        Some(Base {
            saved,
            uploads: registration.and_then(|it| it.uploads().cloned()),
            time: point.time,
        })
    }

    /// Whether a manifest is of the cluster of the snapshot, and not after the wished time.
    fn admits(&self, manifest: &Manifest) -> bool {
        let cluster_id = self.snapshot.image.cluster().map(|it| &it.cluster_id);
        let at = self.wish.at.filter(|_| !self.wish.is_latest);
        manifest.origin.as_ref().is_none_or(|origin| {
            Some(&origin.cluster_id) == cluster_id && at.is_none_or(|at| origin.written_ms <= at)
        })
    }

    pub async fn plan(self, objects: &Objects) -> Result<PlannedPartition, StoreError> {
        let planned = self.plan_once(objects).await?;
        if planned.missing.is_empty() {
            return Ok(planned);
        }
        // A running cluster may replace a manifest between the listing and the read.
        self.plan_once(objects).await
    }

    async fn plan_once(&self, objects: &Objects) -> Result<PlannedPartition, StoreError> {
        let listing = Listing::of(&objects.list(self.folder.to_string()).await?);
        let base = self.base();
        let own = self.registration.uploads();
        let known = [own, base.as_ref().and_then(|it| it.uploads.as_ref())];
        let known = known.into_iter().flatten().max_by_key(|it| it.sequence);
        let known = known.map(|it| Uploads::clone(it)).unwrap_or_default();
        let mut missing = Vec::new();
        let stays = self.kind == TopicKind::Groups && base.is_some() && !self.wish.is_latest;
        let mut newest = None;
        if !stays {
            newest = self.newest(objects, &known, &listing, &mut missing).await?;
        }
        let mut planned = PlannedPartition {
            name: self.name.clone(),
            folder: self.folder,
            is_uploaded: self.is_uploaded,
            manifest: None,
            tail: Vec::new(),
            later: None,
            open: Vec::new(),
            aborts_from: None,
            start: 0,
            end: 0,
            uploaded_end: newest.as_ref().map_or(0, |(_, it)| it.end),
            complete_ms: self.complete_ms(base.as_ref(), &known, newest.as_ref()),
            missing: Vec::new(),
            restore_end: self.restore_end,
            is_mirror: self.kind == TopicKind::Mirror,
            leader_epoch: listing
                .objects()
                .map(|it| it.upload.leader_epoch)
                .fold(self.registration.leader_epoch, LeaderEpoch::max),
            marker_time: self.snapshot_ms,
            highest_sequence: listing.highest_sequence().max(known.sequence),
        };
        let choice = base
            .as_ref()
            .map_or(Choice::Newest, |base| self.choice(base, newest.as_ref()));
        match base.filter(|_| choice != Choice::Newest) {
            None => planned.take_newest(newest, self.registration.deleted_before, &known),
            Some(base) => {
                let summary = base.uploads.as_ref().and_then(|it| it.manifest.as_ref());
                let summary =
                    summary.filter(|it| choice != Choice::OnlyLater && base.saved.start < it.end);
                planned.manifest = match (summary, &newest) {
                    (Some(summary), Some(same)) if same.0 == summary.name => Some(same.clone()),
                    (Some(summary), _) => self.read(objects, summary.name, &mut missing).await?,
                    (None, _) => None,
                };
                planned.take_point(base.saved, choice, newest, self.kind);
            }
        }
        planned.is_mirror |= self.restore_end.is_some_and(|end| planned.end < end);
        missing.extend(planned.faults(&listing));
        missing.dedup();
        planned.missing = missing.into_iter().map(|it| self.folder.path(it)).collect();
        Ok(planned)
    }

    fn choice(&self, base: &Base, newest: Option<&Named>) -> Choice {
        let sequence = base.uploads.as_ref().map_or(0, |it| it.sequence);
        let later = newest.filter(|(name, _)| name.sequence > sequence);
        match later {
            Some((_, it)) if self.wish.is_latest && it.end >= base.saved.end => Choice::Newest,
            _ => choose(self.kind, &base.saved, later.map(|(_, it)| it)),
        }
    }

    fn complete_ms(
        &self,
        base: Option<&Base>,
        known: &Uploads,
        newest: Option<&Named>,
    ) -> TimestampMs {
        if let Some(base) = base {
            return base.saved.behind.map_or(base.time, |it| it.complete_ms);
        }
        // It may have had records that were waiting for their first upload.
        let snapshot_ms = if self.point.is_some() {
            0
        } else {
            self.snapshot.complete_ms
        };
        match (newest, &known.manifest) {
            (Some((name, manifest)), Some(it)) if name.sequence < it.name.sequence => {
                manifest.complete_ms
            }
            (Some((_, manifest)), _) => manifest.complete_ms.max(snapshot_ms),
            (None, Some(_)) => 0,
            (None, None) => snapshot_ms,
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
        let later = &later[self.count_unadmitted(objects, &later).await?..];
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
                .wish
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
            if manifest.map_or(self.wish.at.is_none(), |it| self.admits(&it)) {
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
        self.manifest = newest;
    }

    fn take_point(&mut self, saved: Saved, choice: Choice, newest: Option<Named>, kind: TopicKind) {
        let commits_to = saved.commits_to();
        (self.start, self.end) = (saved.start, saved.end);
        (self.tail, self.open) = (saved.tail, saved.open);
        let Some((name, mut later)) = newest.filter(|_| choice != Choice::Point) else {
            return;
        };
        if kind != TopicKind::WithoutRetention || choice == Choice::OnlyLater {
            self.start = self.start.max(later.start);
        }
        self.aborts_from = Some(commits_to).filter(|from| later.has_commit_from(*from));
        let unmarked = later.unmarked.clone();
        later.remove_before(saved.end);
        (self.end, later.unmarked) = (later.end, unmarked);
        self.later = Some((name, later));
    }

    /// The objects that are missing, or have the wrong size.
    fn faults(&self, listing: &Listing) -> Vec<Object> {
        let manifests = self.manifest.iter().chain(&self.later);
        let entries = manifests
            .flat_map(|(_, it)| &it.entries)
            .filter(|it| it.end > self.start);
        let mut faults = Vec::new();
        for entry in entries {
            match listing.fault(entry) {
                Some((_, true)) => faults.extend(listing.missing(entry)),
                fault => faults.extend(fault.map(|(object, _)| object)),
            }
        }
        let tail = self.tail.iter().filter(|it| it.end > self.start);
        let tail = tail.map(|part| (Object::new(part.name, Kind::Tail), u64::from(part.bytes)));
        faults.extend(
            tail.filter(|(object, bytes)| listing.size(*object) != Some(*bytes))
                .map(|(it, _)| it),
        );
        faults
    }

    /// The first offset that the restore of a cluster writes to the disk. Consumers read the earlier ones from the
    /// bucket.
    pub(super) fn local_start(&self) -> Offset {
        let served = self.manifest.as_ref().filter(|(_, it)| !it.is_compacted);
        served
            .map_or(0, |(_, it)| it.end)
            .clamp(self.start, self.end)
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

    /// For each of its objects, the time from which retention counts.
    pub(crate) fn retained_since(&self) -> impl Iterator<Item = TimestampMs> {
        let manifests = self.manifest.iter().chain(&self.later);
        let entries = manifests.flat_map(|(_, it)| &it.entries);
        let entries = entries.filter(|it| it.end > self.start);
        let tail = self.tail.iter().map(|_| self.marker_time);
        entries.map(|it| it.retained_since()).chain(tail)
    }

    pub fn has_backup(&self) -> bool {
        self.manifest.is_some() || self.later.is_some() || !self.tail.is_empty()
    }

    /// Equal if two plans write the same log.
    pub(super) fn fingerprint(&self) -> u32 {
        let names = [&self.manifest, &self.later].map(|it| it.as_ref().map(|(name, _)| *name));
        let all = (
            self.folder,
            self.start,
            self.end,
            self.aborts_from,
            names,
            &self.tail,
        );
        crc32c::crc32c(format!("{all:?}").as_bytes())
    }

    pub(super) fn change(&self, now: TimestampMs) -> PartitionChange {
        let manifest: Option<ManifestSummary> =
            self.manifest.as_ref().map(|(name, it)| it.summary(*name));
        let served = manifest.as_ref().filter(|it| !it.is_compacted);
        let uploads = Uploads {
            sequence: self.highest_sequence,
            released_to: served.map_or(0, |it| it.end),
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
            ..PartitionChange::default()
        }
    }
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
        && first.is_none_or(|it| it.uploaded_ms > at);
    let sequence = first.map_or(name.sequence, |it| it.name.sequence);
    let mut names = listing.names(Kind::Manifest);
    names.find(|it| it.sequence < sequence).filter(|_| is_later)
}
