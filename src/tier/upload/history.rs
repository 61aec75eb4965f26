//! Makes a manifest if the committed one is not the last word: the metadata has gone back, a commit has
//! failed, or the manifest is lost. Pure.

use crate::format::manifest::{Entry, Manifest};
use klamm_base::ids::Offset;
use klamm_base::metadata::uploads::ManifestSummary;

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

/// The manifest of `summary`, from the entries in all indexes; `None` if one is missing.
pub fn rebuild(summary: &ManifestSummary, found: &[Entry]) -> Option<Manifest> {
    let (mut entries, mut end) = (Vec::new(), summary.end);
    while end > summary.start {
        let candidates = found
            .iter()
            .filter(|entry| (entry.start + 1..=entry.end).contains(&end));
        let best = candidates.max_by_key(|entry| (entry.end == end, entry.name))?;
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
    };
    // Objects that are held may have other records with the same offsets.
    (manifest.summary(summary.name) == *summary).then_some(manifest)
}
