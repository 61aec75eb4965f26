//! Decides what a leader has to upload, release or remove. Pure.

use crate::format::manifest::Manifest;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metadata::uploads::{ManifestSummary, OldestEntry};
use klamm_replica::partition::UploadState;
use klamm_storage::{Clearance, is_too_large};

/// The most records in one entry.
pub const UPLOAD_BYTES: u64 = 1 << 30;
/// A closed segment waits until this many bytes for each entry have come together, so that tiny segments do not
/// become millions of objects.
const BYTES_PER_ENTRY: u64 = 800;
/// What the requests for an entry cost in a restore, as bytes.
const ENTRY_WEIGHT: u64 = 256 << 10;
/// The least that is worth an upload to make room.
const ROOM_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, Default)]
pub struct Circumstances {
    /// The oldest record has waited long enough.
    pub is_overdue: bool,
    pub wants_room: bool,
    /// `None` while nothing may expire. 0 while only sizes count.
    pub expiry_time: Option<TimestampMs>,
    /// The records of a restored cluster have arrived at this time.
    pub restored_ms: TimestampMs,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// Upload the records after the end.
    pub appends: bool,
    /// Upload the whole log, in place of all entries.
    pub replaces: bool,
    /// The manifest changes without an upload.
    pub revises: bool,
    /// The released offset changes.
    pub releases: bool,
    /// Nothing may be decided without a listing.
    pub lists: bool,
}

impl Due {
    pub fn any(self) -> bool {
        self != Self::default()
    }
}

pub fn summary(state: &UploadState) -> Option<&ManifestSummary> {
    state.uploads.as_ref()?.manifest.as_ref()
}

/// Whether the uploads are only a backup of a compacted log.
pub fn is_compacted(state: &UploadState) -> bool {
    state.config.cleanup_compact && !state.has_released
}

/// The offset below which a manifest need not have records.
pub fn start_of(state: &UploadState, is_compacted: bool) -> Offset {
    // Without retention, a later start of a compacted log is a loss, and the bucket may have the only copy.
    if is_compacted && state.config.cleanup_delete {
        state.local_start.max(state.deleted_before)
    } else {
        state.deleted_before
    }
}

/// Whether the bucket may have records that a compacted log has lost.
pub fn may_have_lost(state: &UploadState, manifest: &ManifestSummary) -> bool {
    state.differs
        || state.purged_to > manifest.end
        || state.is_damaged
        || state.local_start > manifest.start.max(start_of(state, true))
}

/// The offset up to which replicas may delete records, if the manifest ends at `end`.
pub fn released_to(state: &UploadState, end: Offset) -> Offset {
    let before = state.uploads.as_ref().map_or(0, |it| it.released_to);
    let wanted = if state.config.is_tiered() {
        end
    } else if state.is_on_all_disks {
        return 0;
    } else if state.has_released {
        state.local_start
    } else {
        0
    };
    wanted.max(before).min(end)
}

pub fn due(state: &UploadState, at: Circumstances) -> Due {
    let (config, manifest) = (&state.config, summary(state));
    if config.drops_uploads {
        return Due {
            revises: manifest.is_some(),
            ..Due::default()
        };
    }
    let from = manifest.map_or(0, |it| it.end).max(state.local_start);
    let entries = manifest.map_or(0, |it| it.entries as u64);
    let is_closed = (from + 1..=state.stable_end).contains(&state.closed_to);
    let is_cut = (state.cut.as_ref()).is_some_and(|cut| state.high_watermark >= cut.end);
    let is_worth = at.is_overdue
        || is_cut
        || (is_closed && state.waiting_bytes >= entries * BYTES_PER_ENTRY)
        || state.waiting_bytes >= UPLOAD_BYTES
        || (at.wants_room && config.is_tiered() && state.waiting_bytes >= ROOM_BYTES);
    let mut due = Due {
        appends: config.is_uploaded() && state.stable_end > from && is_worth,
        ..Due::default()
    };
    let Some(manifest) = manifest else {
        due.replaces = due.appends && is_compacted(state);
        return due;
    };
    let is_served =
        !manifest.is_compacted && manifest.start.max(state.deleted_before) < manifest.end;
    let released = state.uploads.as_ref().map_or(0, |it| it.released_to);
    if config.is_uploaded() && needs_replacement(state, manifest) {
        due.replaces = can_replace(state, manifest);
        due.appends = false;
        return due;
    }
    due.releases = is_served && released_to(state, manifest.end) > released;
    due.lists = is_served && state.local_start > manifest.end;
    due.revises = (config.is_uploaded() && manifest.is_compacted != is_compacted(state))
        || (is_served && released_to(state, manifest.end) < released)
        || (manifest.entries > 0 && start_of(state, manifest.is_compacted) > manifest.start)
        || (is_served
            && manifest.start.max(state.deleted_before) < state.local_start
            && has_expired(
                state,
                at,
                manifest.bytes as u64 + state.waiting_segment_bytes,
                manifest.oldest,
            ));
    due
}

/// The high watermark of a new leader may be behind, and the backup must not go back with it.
pub fn can_replace(state: &UploadState, manifest: &ManifestSummary) -> bool {
    let needed = manifest.end.max(state.purged_to).min(state.log_end);
    state.stable_end >= needed.max(state.local_start)
}

fn needs_replacement(state: &UploadState, manifest: &ManifestSummary) -> bool {
    if !is_compacted(state) {
        // Its entries may have records that retention has deleted.
        return manifest.is_compacted;
    }
    let weight = manifest.bytes as u64 + manifest.entries as u64 * ENTRY_WEIGHT;
    state.differs
        || state.purged_to > manifest.end
        || state.local_start > manifest.end.max(start_of(state, true))
        || weight > 2 * state.local_bytes + 8 * ENTRY_WEIGHT
}

/// `size` must not be above that of the partition from the `oldest` entry on (KAFKA-20732).
fn has_expired(state: &UploadState, at: Circumstances, size: u64, oldest: OldestEntry) -> bool {
    let Some(now) = at.expiry_time.filter(|_| state.applies_retention) else {
        return false;
    };
    let clearance = state.clearance.unwrap_or(Clearance::all(now));
    let since = oldest.retained_since.max(at.restored_ms);
    let age = now.min(clearance.time).saturating_sub(since);
    let (ms, bytes) = (state.config.retention_ms, state.config.retention_bytes);
    (ms >= 0 && age > ms && oldest.end <= clearance.below)
        || is_too_large(size, oldest.bytes as u64, bytes)
}

/// The end of the entries before the first page that have expired. Those that begin on the disk expire with their
/// segments.
pub fn expired_before(state: &UploadState, at: Circumstances, manifest: &Manifest) -> Offset {
    // `state` is older than `manifest`, so its waiting bytes include the entries that are not committed yet.
    let committed_end = summary(state).map_or(0, |it| it.end);
    let added = manifest.entries.iter().filter(|it| it.end > committed_end);
    let added_bytes: u64 = added.map(|it| it.bytes).sum();
    let mut size = manifest.bytes() + state.waiting_segment_bytes.saturating_sub(added_bytes);
    let mut expired = 0;
    for entry in manifest.entries.iter().filter(|_| !manifest.is_compacted) {
        let is_local = entry.start.max(manifest.start) >= state.local_start;
        let is_page = entry.page.is_some();
        let oldest = OldestEntry {
            end: entry.end,
            bytes: entry.bytes as i64,
            retained_since: entry.retained_since().max(entry.arrived_ms),
        };
        if is_page || is_local || !has_expired(state, at, size, oldest) {
            break;
        }
        size -= entry.bytes;
        expired = entry.end;
    }
    expired
}
