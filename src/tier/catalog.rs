//! The snapshots and restore points in the bucket: which one a restore takes, and which have expired. Pure.

use std::collections::HashSet;

use uuid::Uuid;

use crate::format::names::{SnapshotKind, SnapshotName, UNFINISHED};
use crate::store::Listed;
use crate::upload::HOLD_MS;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::MetadataImage;

/// Of more restore points, the older ones are thinned out to one in a minute.
const MAX_POINTS: usize = 2000;
const MINUTE_MS: i64 = 60_000;

#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The oldest first, without holds.
    names: Vec<SnapshotName>,
    holds: Vec<SnapshotName>,
    /// Files of a directory that were never completed.
    unfinished: Vec<SnapshotName>,
}

/// When snapshots expire.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    /// `None` without a trusted time.
    pub now: Option<TimestampMs>,
    /// `remote.log.delete.delay.ms`.
    pub delay_ms: i64,
}

impl Expiry {
    pub fn is_past(self, time: TimestampMs) -> bool {
        self.now
            .is_some_and(|now| now.saturating_sub(time) >= self.delay_ms)
    }
}

impl Catalog {
    pub fn of(listed: &[Listed]) -> Self {
        let names = listed.iter().filter_map(|it| SnapshotName::parse(&it.name));
        let (holds, mut names): (Vec<_>, Vec<_>) =
            names.partition(|it| it.kind == SnapshotKind::Hold);
        names.sort();
        let unfinished = listed
            .iter()
            .filter_map(|it| it.name.strip_suffix(UNFINISHED));
        Self {
            names,
            holds,
            unfinished: unfinished.filter_map(SnapshotName::parse).collect(),
        }
    }

    /// The oldest first.
    pub fn names(&self) -> &[SnapshotName] {
        &self.names
    }

    pub fn points(&self) -> impl DoubleEndedIterator<Item = SnapshotName> {
        self.names.iter().copied().filter(|it| it.is_point())
    }

    pub fn next_number(&self) -> u64 {
        self.names.last().map_or(1, |last| last.number + 1)
    }

    pub fn add(&mut self, name: SnapshotName) {
        self.names.push(name);
        self.names.sort();
    }

    /// The newest snapshot, if another cluster has written it after this one was restored, or has lost the bucket.
    pub fn newer_than_known(&self, image: &MetadataImage) -> Option<SnapshotName> {
        let (newest, claim) = (*self.names.last()?, image.bucket().claim()?);
        let is_of_claim = |name: &SnapshotName| name.token == claim.token;
        let is_newer = if !self.names.iter().any(is_of_claim) {
            // The cluster has never had this bucket.
            false
        } else if image.own_claim().is_some() {
            !is_of_claim(&newest)
        } else if claim.known_snapshot > 0 {
            newest.number > claim.known_snapshot
        } else {
            newest.time > image.cluster()?.created_ms
        };
        is_newer.then_some(newest)
    }

    pub fn is_held(&self, name: SnapshotName) -> bool {
        self.holds.iter().any(|it| it.number == name.number)
    }

    /// Those that a restore to this time can use, the best first. A restore point is written when its uploads have
    /// ended, so snapshots with lower numbers may be later.
    pub fn up_to(&self, at: Option<TimestampMs>) -> Vec<SnapshotName> {
        let names = self.names.iter().copied();
        let mut names: Vec<_> = names
            .filter(|it| at.is_none_or(|at| it.time <= at))
            .collect();
        for at in 0..names.len() {
            let name = names[at];
            let is_later = |it: &&SnapshotName| {
                !it.is_point() && it.token == name.token && it.time > name.time
            };
            if name.is_point() {
                let later = names[..at].iter().rev().take_while(is_later).count();
                names[at - later..=at].rotate_right(1);
            }
        }
        names.reverse();
        names
    }

    /// This snapshot and the earlier ones, in the order of [`Self::up_to`].
    pub fn back_from(&self, name: SnapshotName) -> impl Iterator<Item = SnapshotName> {
        let names = self.up_to(None).into_iter();
        names.skip_while(move |it| *it != name)
    }

    /// The oldest restore point whose objects must stay; `None` unless it belongs to the owner with this token.
    pub fn oldest_point(&self, token: Uuid, expiry: Expiry) -> Option<SnapshotName> {
        let points: Vec<SnapshotName> = self.points().collect();
        // Others count until they are deleted, because they are listed as complete.
        let outlasts_delay = |name: SnapshotName| name.token != token || self.is_held(name);
        let replaced = points
            .windows(2)
            .take_while(|pair| expiry.is_past(pair[1].time) && outlasts_delay(pair[0]));
        points
            .get(replaced.count())
            .copied()
            .filter(|it| it.token == token)
    }

    /// The paths to delete. A snapshot describes the cluster until the next one, and a restore point its records.
    ///
    /// The last ones of a former owner stay, because this cluster may have been restored without some of its topics.
    pub fn expired(&self, expiry: Expiry) -> Vec<String> {
        let is_over =
            |hold: &&SnapshotName| expiry.now.is_some_and(|now| now - hold.time >= HOLD_MS);
        let mut expired = self.replaced(|next| expiry.is_past(next.time));
        expired.retain(|name| {
            self.holds
                .iter()
                .all(|it| it.number != name.number || is_over(&it))
        });
        expired.extend(self.holds.iter().filter(is_over));
        expired.extend(self.too_close());
        // A newer one may be in progress.
        let unfinished = self
            .unfinished
            .iter()
            .filter(|it| it.number + 1 < self.next_number());
        let paths: HashSet<String> = expired.iter().map(|it| it.path()).collect();
        paths
            .into_iter()
            .chain(unfinished.map(|it| it.path() + UNFINISHED))
            .collect()
    }

    /// All that a purge deletes.
    pub fn purged(&self) -> Vec<SnapshotName> {
        let mut purged = self.replaced(|_| true);
        purged.extend(&self.holds);
        purged
    }

    fn replaced(&self, counts: impl Fn(SnapshotName) -> bool) -> Vec<SnapshotName> {
        let (mut next, mut next_point): (Option<SnapshotName>, Option<SnapshotName>) = (None, None);
        let mut replaced = self.up_to(None);
        replaced.retain(|name| {
            let successor = if name.is_point() {
                next_point.replace(*name)
            } else {
                next
            };
            next = Some(*name);
            successor.is_some_and(|it| it.token == name.token && counts(it))
        });
        replaced
    }

    /// The oldest one stays, because the leaders keep the objects from it on.
    fn too_close(&self) -> Vec<SnapshotName> {
        let points: Vec<SnapshotName> = self.points().skip(1).collect();
        let older = &points[..points.len().saturating_sub(MAX_POINTS / 2)];
        let is_close = |pair: &&[SnapshotName]| {
            let key = |it: &SnapshotName| (it.time / MINUTE_MS, it.token, it.kind);
            points.len() > MAX_POINTS && key(&pair[0]) == key(&pair[1]) && !self.is_held(pair[0])
        };
        older
            .windows(2)
            .filter(is_close)
            .map(|pair| pair[0])
            .collect()
    }
}
