//! The objects in the folder of a partition: which are missing, and which are garbage. Pure.

use std::collections::{BTreeMap, HashSet};

use crate::format::manifest::{Entry, Manifest};
use crate::format::names::{Kind, Object};
use crate::store::Listed;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::uploads::{UploadName, Uploads};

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
        bytes == entry.bytes && self.missing(entry).next().is_none()
    }
}

/// Those of `objects` that will never count again, the manifests first. `manifest` is that of `committed`.
///
/// Only commit *n* can add an object of sequence *n*. So the rule is safe with outdated metadata, and needs
/// a clock only to end a hold. Without a trusted time, a hold lasts.
pub fn garbage(
    objects: impl Iterator<Item = Object>,
    committed: &Uploads,
    manifest: Option<&Manifest>,
    now: Option<TimestampMs>,
) -> Vec<Object> {
    assert_eq!(
        committed.manifest.is_some(),
        manifest.is_some(),
        "garbage is found with the committed manifest"
    );
    let entries = manifest.into_iter().flat_map(|manifest| &manifest.entries);
    let named: HashSet<UploadName> = entries.map(|entry| entry.name).collect();
    let own = committed.manifest.as_ref().map(|summary| summary.name);
    let is_held = now.is_none_or(|now| now < committed.hold.until_ms);
    let lowest = if is_held {
        committed.hold.below_sequence
    } else {
        0
    };
    let is_garbage = |object: &Object| {
        let is_named = match object.kind {
            Kind::Manifest => own == Some(object.upload),
            Kind::Index | Kind::Part(_) => named.contains(&object.upload),
        };
        (lowest..=committed.sequence).contains(&object.upload.sequence)
            && (object.is_unfinished || !is_named)
    };
    let mut garbage: Vec<Object> = objects.filter(is_garbage).collect();
    garbage.sort_by_key(|object| object.kind != Kind::Manifest);
    garbage
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::tests::{manifest, name};
    use klamm_base::metadata::uploads::Hold;

    #[test]
    fn garbage_is_not_named_not_later_and_not_held() {
        let mut named = manifest(&[0, 10, 20, 30]);
        named.remove_before(20);
        let mut committed = Uploads {
            sequence: 4,
            manifest: Some(named.summary(name(4))),
            ..Uploads::default()
        };
        let found = |committed: &Uploads, now| -> Vec<(i64, Kind)> {
            let objects = (1..=5).flat_map(|it| {
                [Kind::Index, Kind::Manifest].map(|kind| Object::new(name(it), kind))
            });
            let found = garbage(objects, committed, Some(&named), now);
            found
                .iter()
                .map(|it| (it.upload.sequence, it.kind))
                .collect()
        };
        let (index, manifest) = (Kind::Index, Kind::Manifest);
        let all = [
            (1, manifest),
            (2, manifest),
            (3, manifest),
            (1, index),
            (2, index),
            (4, index),
        ];
        assert_eq!(found(&committed, None), all);
        committed.hold = Hold {
            below_sequence: 4,
            until_ms: 100,
        };
        for now in [None, Some(99)] {
            assert_eq!(found(&committed, now), [(4, index)]);
        }
        assert_eq!(found(&committed, Some(100)), all);
    }
}
