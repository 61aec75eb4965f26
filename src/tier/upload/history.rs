//! Makes a manifest if the committed one is not the last word: the metadata has gone back, a commit has
//! failed, or the manifest is lost. Pure.

use crate::format::manifest::{Entry, Manifest};
use klamm_base::ids::Offset;
use klamm_base::metadata::uploads::ManifestSummary;
use klamm_base::metadata::uploads::Uploads;

/// Whether `newest` has the committed records at their offsets, as far as it has these offsets at all. Another
/// cluster, or this one with a disk that was set back, may have given them to other records.
///
/// `manifest` is the committed one; `None` if that is lost.
pub fn agrees(newest: &Manifest, committed: &Uploads, manifest: Option<&Manifest>) -> bool {
    let Some(summary) = committed.manifest.as_ref().filter(|it| it.start < it.end) else {
        return true;
    };
    if newest.start >= summary.end {
        return true;
    }
    let Some(theirs) = newest.entries.iter().find(|it| it.end == summary.end) else {
        return false;
    };
    match manifest.and_then(|it| it.entries.last()) {
        // The same records may have been uploaded again.
        Some(own) => {
            let contents = |it: &Entry| (it.start, it.bytes, it.max_timestamp);
            own.name == theirs.name || contents(own) == contents(theirs)
        }
        None => theirs.name.sequence <= summary.name.sequence,
    }
}

/// What counts of the `newest` manifest in the bucket; `None` if the committed one is as good.
///
/// `is_in_log`: the local log has its last batch. Otherwise, the log may have given the same offsets to other
/// records, and only those count that are committed or no longer on the disk.
pub fn adopt(
    newest: &Manifest,
    is_in_log: bool,
    committed_end: Offset,
    local_start: Offset,
) -> Option<Manifest> {
    let mut kept = newest.clone();
    if !is_in_log {
        kept.remove_from(local_start.max(committed_end));
    }
    // The first part of a compacted log may lack keys that have later records.
    let is_whole = kept.end == newest.end || !newest.is_compacted;
    (is_whole && kept.end >= committed_end && !kept.entries.is_empty()).then_some(kept)
}

/// The manifest of `summary`, from the entries in all indexes; `None` if one is missing or in doubt.
///
/// Objects below the sequence `held_below` may be of another history, with other records at the same offsets.
pub fn rebuild(summary: &ManifestSummary, found: &[Entry], held_below: i64) -> Option<Manifest> {
    let (mut entries, mut end) = (Vec::new(), summary.end);
    while end > summary.start {
        let candidates = found
            .iter()
            .filter(|entry| (entry.start + 1..=entry.end).contains(&end));
        let best = candidates.max_by_key(|entry| (entry.end == end, entry.name))?;
        let contents = |it: &Entry| (it.start, it.end, it.bytes, it.max_timestamp);
        let is_rival =
            |it: &Entry| it.start < end && best.start < it.end && contents(it) != contents(best);
        if best.name.sequence < held_below && found.iter().any(is_rival) {
            return None;
        }
        entries.push(Entry {
            end,
            ..best.clone()
        });
        end = best.start;
    }
    entries.reverse();
    let manifest = Manifest {
        start: summary.start,
        end: summary.end,
        end_epoch: summary.end_epoch,
        end_checksum: 0,
        is_compacted: summary.is_compacted,
        complete_ms: summary.complete_ms,
        entries,
        unmarked: Default::default(),
        origin: None,
    };
    (manifest.summary(summary.name) == *summary).then_some(manifest)
}
