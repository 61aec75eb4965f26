//! What has gone wrong with the bucket on this node, for its concerns. Pure.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::format::names::{Folder, Object};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::uploads::UploadName;
use klamm_base::time::Mono;

/// The most bad objects that are remembered, in all and of one partition.
const MAX_BAD: usize = 10_000;
const MAX_BAD_OF_PARTITION: usize = 100;
pub const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const LASTING: Duration = Duration::from_secs(2);

/// An object whose records cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadObject {
    pub partition: TopicPartition,
    pub object: Object,
    pub offsets: Range<Offset>,
    /// Otherwise, it is damaged.
    pub is_missing: bool,
    /// A read has found it, and not a listing.
    pub was_read: bool,
}

/// Requests of one kind that have failed since the last success.
#[derive(Clone, Debug)]
pub struct Failing {
    pub why: String,
    pub since: Mono,
    pub last: Mono,
}

#[derive(Debug, Default)]
pub struct Troubles {
    bad: BTreeMap<Folder, Vec<BadObject>>,
    pub downloads: Option<Failing>,
    /// Of garbage.
    pub deletions: Option<Failing>,
    /// Of snapshots.
    pub cluster: Option<Failing>,
    pub deleted_topics: Option<Failing>,
}

impl Failing {
    /// Whether the next attempt must wait. The pause grows with the duration of the failure.
    pub fn is_pausing(&self, now: Mono) -> bool {
        let pause = self.last.since(self.since);
        now.since(self.last) < pause.clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
    }

    /// Whether it has outlasted a change of leader.
    pub fn is_lasting(&self, now: Mono) -> bool {
        now.since(self.since) >= LASTING
    }

    /// Returns whether the cause is new.
    pub fn note(known: &mut Option<Self>, why: String, now: Mono) -> bool {
        let is_new = known.as_ref().is_none_or(|known| known.why != why);
        let since = known.as_ref().map_or(now, |known| known.since);
        *known = Some(Self {
            why,
            since,
            last: now,
        });
        is_new
    }
}

impl Troubles {
    /// Returns whether it is new.
    pub fn add(&mut self, folder: Folder, bad: BadObject) -> bool {
        let has_room = self.count() < MAX_BAD;
        let known = self.bad.entry(folder).or_default();
        let is_new = has_room
            && known.len() < MAX_BAD_OF_PARTITION
            && !known
                .iter()
                .any(|it| (it.object, &it.offsets) == (bad.object, &bad.offsets));
        known.extend(is_new.then_some(bad));
        is_new
    }

    /// Forgets the objects of a partition that `is_over` selects.
    pub fn forget(&mut self, folder: Folder, is_over: impl Fn(&BadObject) -> bool) {
        if let Some(known) = self.bad.get_mut(&folder) {
            known.retain(|bad| !is_over(bad));
            if known.is_empty() {
                self.bad.remove(&folder);
            }
        }
    }

    pub fn of(&self, folder: Folder) -> &[BadObject] {
        self.bad.get(&folder).map_or(&[], Vec::as_slice)
    }

    /// The uploads in which a read has met damage. A listing does not show that.
    pub fn damaged_uploads(&self, folder: Folder) -> Vec<UploadName> {
        let damaged = self
            .of(folder)
            .iter()
            .filter(|bad| bad.was_read && !bad.is_missing);
        damaged.map(|bad| bad.object.upload).collect()
    }

    pub fn folders(&self) -> Vec<Folder> {
        self.bad.keys().copied().collect()
    }

    pub fn count(&self) -> usize {
        self.bad.values().map(Vec::len).sum()
    }
}
