//! Compares the folder of a partition with its metadata and its log. Pure.
//!
//! Invariants:
//! - objects that may be the only copy of their records are never left to the search for garbage. They join the
//!   manifest, or are held
//! - a committed offset keeps its record, whatever another history has written to the folder

use std::ops::Range;

use super::due;
use super::history;
use crate::format::manifest::{Entry, Manifest};
use crate::format::names::{Kind, Object};
use crate::listing::Listing;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::Offset;
use klamm_base::metadata::uploads::{ManifestSummary, UploadName};
use klamm_replica::partition::UploadState;

/// All manifests are flat.
pub struct Facts<'a> {
    pub state: &'a UploadState,
    pub listing: &'a Listing,
    pub cluster_id: &'a str,
    /// `None` before the first upload, and if it is lost.
    pub committed: Option<&'a Manifest>,
    /// If it is lost: the entries in the indexes up to its sequence.
    pub indexed: &'a [Entry],
    pub later: &'a Later,
    /// The uploads in which a read has met damage.
    pub damaged: &'a [UploadName],
    /// Uploads that contain deleted records are to be written again without them.
    pub rewrites: bool,
}

/// The manifests above the committed sequence.
#[derive(Default)]
pub struct Later {
    pub newest: Option<(UploadName, Manifest)>,
    /// The local log has the last batch of the newest one.
    pub is_in_log: bool,
    pub has_unreadable: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// Of the next commit.
    pub sequence: i64,
    /// The review needs a commit of its own, and another listing after it.
    pub is_correction: bool,
    /// Keep all objects that exist now.
    pub holds: bool,
    /// Records that only held objects have, and the manifest of these.
    pub left_out: Option<(Range<Offset>, UploadName)>,
    /// Replaces the committed one.
    pub manifest: Option<Manifest>,
    /// The committed manifest is lost, and nothing can replace it.
    pub is_stuck: bool,
    /// Upload the whole log.
    pub replaces: bool,
    /// Upload the records of these entries again.
    pub again: Vec<Range<Offset>>,
    /// Neither the bucket nor the log has these offsets.
    pub gap: Option<Range<Offset>>,
    pub bad: Vec<Bad>,
}

/// An object whose records cannot be read, and cannot be uploaded again.
#[derive(Debug, PartialEq, Eq)]
pub struct Bad {
    pub object: Object,
    pub offsets: Range<Offset>,
    pub is_missing: bool,
}

pub fn committed_sequence(state: &UploadState) -> i64 {
    state.uploads.as_ref().map_or(0, |it| it.sequence)
}

pub fn review(facts: &Facts<'_>) -> Review {
    let state = facts.state;
    let sequence = committed_sequence(state);
    let highest = facts.listing.highest_sequence().max(sequence);
    let lost = due::summary(state).filter(|_| facts.committed.is_none());
    let adopts = !has_bug(Bug::GarbageOfLaterUploads);
    let mut review = Review {
        sequence: highest + 1,
        is_correction: highest > sequence || lost.is_some(),
        // One failed commit explains the objects of the next sequence, and nothing else.
        holds: (highest > sequence + 1 || lost.is_some()) && adopts,
        ..Review::default()
    };
    if state.config.drops_uploads {
        return review;
    }
    let held_below = state
        .uploads
        .as_ref()
        .map_or(0, |it| it.hold.below_sequence);
    let rebuilt = lost.and_then(|summary| history::rebuild(summary, facts.indexed, held_below));
    if adopts {
        adopt_later(facts, facts.committed.or(rebuilt.as_ref()), &mut review);
    }
    match (lost, facts.committed) {
        (Some(_), _) if review.manifest.is_some() => {}
        (Some(_), _) if rebuilt.is_some() => review.manifest = rebuilt,
        (Some(summary), _) => replace_lost(facts, summary, &mut review),
        (None, Some(manifest)) if !review.is_correction => {
            check_entries(facts, manifest, &mut review);
        }
        (None, _) => {}
    }
    review
}

fn adopt_later(facts: &Facts<'_>, own: Option<&Manifest>, review: &mut Review) {
    let (state, later) = (facts.state, facts.later);
    review.holds |= later.has_unreadable;
    let Some((name, newest)) = &later.newest else {
        return;
    };
    let committed = state.uploads.as_deref().cloned().unwrap_or_default();
    let committed_end = due::summary(state).map_or(0, |it| it.end);
    let is_foreign = (newest.origin.as_ref()).is_some_and(|it| *it.cluster_id != *facts.cluster_id);
    let agrees = later.is_in_log || history::agrees(newest, &committed, own);
    review.manifest = match (agrees, is_foreign) {
        (true, false) => history::adopt(newest, later.is_in_log, committed_end, state.local_start),
        // The cluster from which this one was restored may have replaced the manifest.
        (true, true) if own.is_none() => history::adopt(newest, false, committed_end, 0),
        _ => None,
    };
    let kept_to = match &review.manifest {
        Some(adopted) => adopted.end,
        None if agrees => committed_end.max(state.local_start).min(newest.end),
        None => first_difference(newest, own),
    };
    let left_out = kept_to.max(newest.start)..newest.end;
    if !left_out.is_empty() {
        review.left_out = Some((left_out, *name));
    }
    review.holds |= review.left_out.is_some() || (review.manifest.is_none() && !agrees);
}

/// The offset from which `newest` has other entries.
fn first_difference(newest: &Manifest, own: Option<&Manifest>) -> Offset {
    let is_shared = |entry: &&Entry| {
        let found = own.and_then(|own| Some(&own.entries[own.entry_of(entry.end - 1)?]));
        found.is_some_and(|it| it.name == entry.name)
    };
    let last = newest.entries.iter().rfind(is_shared);
    last.map_or(newest.start, |entry| entry.end)
}

/// Without the indexes, only the local log can replace a manifest.
fn replace_lost(facts: &Facts<'_>, summary: &ManifestSummary, review: &mut Review) {
    let state = facts.state;
    // The writer of a later manifest has deleted the records before it.
    let later_start = facts.later.newest.as_ref().map_or(0, |(_, it)| it.start);
    let start = summary.start.max(state.deleted_before).max(later_start);
    let is_local = summary.is_compacted || start >= state.local_start.min(summary.end);
    review.replaces = is_local && state.config.is_uploaded() && due::can_replace(state, summary);
    if !review.replaces {
        review.is_stuck = true;
        review.bad.push(Bad {
            object: Object::new(summary.name, Kind::Manifest),
            offsets: start..summary.end,
            is_missing: true,
        });
    }
}

fn check_entries(facts: &Facts<'_>, manifest: &Manifest, review: &mut Review) {
    let state = facts.state;
    let start = manifest
        .start
        .max(due::start_of(state, manifest.is_compacted));
    let is_uploaded = state.config.is_uploaded();
    let can_replace = manifest.is_compacted
        && is_uploaded
        && due::summary(state).is_some_and(|it| due::can_replace(state, it));
    review.replaces = facts.rewrites && can_replace;
    for entry in manifest.entries.iter().filter(|entry| entry.end > start) {
        let offsets = entry.start.max(start)..entry.end;
        let fault = facts.listing.fault(entry);
        let is_bad = fault.is_some() || facts.damaged.contains(&entry.name);
        let has_deleted = facts.rewrites && entry.start < start;
        let is_local = state.local_start <= offsets.start && offsets.end <= state.stable_end;
        if (is_bad || has_deleted) && !manifest.is_compacted && is_local && is_uploaded {
            review.again.push(offsets);
        } else if is_bad && can_replace {
            review.replaces = true;
        } else if let Some((object, is_missing)) = fault {
            review.bad.push(Bad {
                object,
                offsets,
                is_missing,
            });
        }
    }
    if !manifest.is_compacted && start < manifest.end && manifest.end < state.local_start {
        review.gap = Some(manifest.end..state.local_start);
    }
}
