//! The objects in the folder of a partition: which are missing, and which are garbage. Pure.

use std::collections::{BTreeMap, HashSet};

use crate::fetch::Tree;
use crate::format::manifest::Entry;
use crate::format::names::{Kind, Object};
use crate::store::Listed;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metadata::uploads::{UploadName, Uploads};

/// No index is smaller.
const LEAST_INDEX_BYTES: u64 = 28;

/// With their sizes.
#[derive(Debug, Default)]
pub struct Listing(BTreeMap<Object, u64>);

impl Listing {
    pub fn of(listed: &[Listed]) -> Self {
        let objects = listed
            .iter()
            .filter_map(|it| Some((Object::parse(&it.name)?, it.bytes)));
        Self(objects.collect())
    }

    pub fn objects(&self) -> impl Iterator<Item = Object> {
        self.0.keys().copied()
    }

    pub fn highest_sequence(&self) -> i64 {
        self.0
            .keys()
            .next_back()
            .map_or(0, |object| object.upload.sequence)
    }

    /// The uploads that have an object of this kind, the newest first.
    pub fn names(&self, kind: Kind) -> impl Iterator<Item = UploadName> {
        let found = self
            .0
            .keys()
            .rev()
            .filter(move |it| it.kind == kind && !it.is_unfinished);
        found.map(|object| object.upload)
    }

    pub fn missing(&self, entry: &Entry) -> impl Iterator<Item = Object> {
        entry
            .objects()
            .filter(|object| !self.0.contains_key(object))
    }

    /// Whether all objects of the entry exist, and its parts have their size.
    pub fn has(&self, entry: &Entry) -> bool {
        let parts = entry.objects().filter(|object| object.kind != Kind::Index);
        let bytes: u64 = parts.filter_map(|part| self.0.get(&part)).sum();
        let index = self.size(Object::new(entry.name, Kind::Index));
        bytes == entry.bytes
            && index >= Some(LEAST_INDEX_BYTES)
            && self.missing(entry).next().is_none()
    }

    pub fn size(&self, object: Object) -> Option<u64> {
        self.0.get(&object).copied()
    }

    /// An object to blame if the entry is not [complete](Self::has), and whether it is missing.
    pub fn fault(&self, entry: &Entry) -> Option<(Object, bool)> {
        if let Some(missing) = self.missing(entry).next() {
            return Some((missing, true));
        }
        let index = Object::new(entry.name, Kind::Index);
        let wrong = if self.size(index) < Some(LEAST_INDEX_BYTES) {
            index
        } else {
            Object::new(entry.name, Kind::Part(0))
        };
        (!self.has(entry)).then_some((wrong, false))
    }
}

/// Uploads whose objects must stay.
#[derive(Clone, Copy)]
pub struct Kept<'a> {
    pub uploads: &'a Uploads,
    /// Their manifest.
    pub tree: Option<&'a Tree>,
}

/// What `klamm backup purge` gives up in addition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Purge {
    /// The records below this offset go even from the oldest restore point.
    pub deleted_before: Offset,
}

/// Those of `objects` that neither the partition nor a restore point will ever need.
/// `oldest` is the partition in the oldest restore point that is kept.
///
/// Only commit *n* can add an object of sequence *n*. So an object that a commit no longer names is in no later
/// restore point either, and the rule is safe with outdated metadata. It needs a clock only to end a hold.
/// Without a trusted time, a hold lasts.
pub fn garbage(
    objects: impl Iterator<Item = Object>,
    committed: Kept<'_>,
    oldest: Kept<'_>,
    purge: Option<Purge>,
    now: Option<TimestampMs>,
) -> Vec<Object> {
    let oldest = if has_bug(Bug::GarbageOfRestorePoints) {
        committed
    } else {
        oldest
    };
    let deleted_before = purge.map_or(0, |it| it.deleted_before);
    let mut named: HashSet<UploadName> = HashSet::new();
    for kept in [committed, oldest] {
        assert_eq!(
            kept.uploads.manifest.is_some(),
            kept.tree.is_some(),
            "garbage is found with the manifests"
        );
        for tree in kept.tree.iter() {
            let entries = tree.flat.entries.iter();
            let entries = entries.filter(|entry| entry.end > deleted_before);
            named.extend(entries.map(|entry| entry.name));
            named.extend(&tree.pages);
        }
    }
    let manifests = [committed, oldest].map(|it| it.uploads.manifest.as_ref().map(|it| it.name));
    let (hold, sequence) = (committed.uploads.hold, committed.uploads.sequence);
    let is_held = now.is_none_or(|now| now < hold.until_ms);
    // A purge leaves one restore point, so nothing between that and the committed manifest is needed.
    let sequences = match purge {
        Some(_) => 0..=sequence,
        None if is_held => hold.below_sequence..=sequence.min(oldest.uploads.sequence),
        None => 0..=sequence.min(oldest.uploads.sequence),
    };
    let is_garbage = |object: &Object| {
        let is_needed = match object.kind {
            Kind::Manifest => manifests.contains(&Some(object.upload)),
            Kind::Index | Kind::Part(_) | Kind::Page => named.contains(&object.upload),
            // A restore point uses only tails with its own sequence.
            Kind::Tail => object.upload.sequence >= oldest.uploads.sequence,
        };
        let is_leftover = object.is_unfinished && object.kind != Kind::Tail;
        sequences.contains(&object.upload.sequence) && (is_leftover || !is_needed)
    };
    objects.filter(is_garbage).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::tests::{manifest, name, tree};
    use klamm_base::metadata::uploads::Hold;

    /// After this commit, with the entries from `start` to 30.
    fn uploads(sequence: i64, start: Offset) -> (Uploads, Tree) {
        let mut named = manifest(&[0, 10, 20, 30]);
        named.remove_before(start);
        let uploads = Uploads {
            sequence,
            manifest: Some(named.summary(name(sequence))),
            ..Uploads::default()
        };
        (uploads, tree(named))
    }

    /// Of the objects of this kind with the sequences 1 to 6.
    fn found(
        kind: Kind,
        both: [&(Uploads, Tree); 2],
        purge: Option<Purge>,
        now: Option<TimestampMs>,
    ) -> Vec<i64> {
        let [committed, oldest] = both.map(|(uploads, tree)| Kept {
            uploads,
            tree: Some(tree),
        });
        let objects = (1..=6).map(|it| Object::new(name(it), kind));
        let found = garbage(objects, committed, oldest, purge, now);
        found.iter().map(|it| it.upload.sequence).collect()
    }

    #[test]
    fn garbage_is_not_named_not_later_and_not_held() {
        let mut now = uploads(4, 20);
        assert_eq!(found(Kind::Manifest, [&now, &now], None, None), [1, 2, 3]);
        assert_eq!(found(Kind::Index, [&now, &now], None, None), [1, 2, 4]);
        now.0.hold = Hold {
            below_sequence: 4,
            until_ms: 100,
        };
        for time in [None, Some(99)] {
            assert_eq!(found(Kind::Index, [&now, &now], None, time), [4]);
        }
        assert_eq!(found(Kind::Index, [&now, &now], None, Some(100)), [1, 2, 4]);
    }

    #[test]
    fn the_oldest_restore_point_keeps_its_objects_and_all_later_ones() {
        let both = [&uploads(6, 20), &uploads(4, 10)];
        assert_eq!(found(Kind::Index, both, None, None), [1, 4]);
        assert_eq!(found(Kind::Manifest, both, None, None), [1, 2, 3]);
        assert_eq!(found(Kind::Tail, both, None, None), [1, 2, 3]);
    }

    #[test]
    fn a_purge_keeps_only_the_restore_point_and_the_present() {
        let both = [&uploads(6, 20), &uploads(4, 10)];
        let purge = |deleted_before| Some(Purge { deleted_before });
        assert_eq!(found(Kind::Manifest, both, purge(0), None), [1, 2, 3, 5]);
        assert_eq!(found(Kind::Index, both, purge(0), None), [1, 4, 5, 6]);
        assert_eq!(found(Kind::Index, both, purge(20), None), [1, 2, 4, 5, 6]);
    }
}
