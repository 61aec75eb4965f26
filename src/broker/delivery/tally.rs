//! Counts the records of a partition that end without being accepted. Pure.
//!
//! Invariant: a record is counted in the write that stores its end, so a new leader neither misses it nor
//! counts it again.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::unaccepted::Reason;
use klamm_protocol::share_state::Unaccepted;

/// After this time without an end, the count of recent ones begins again.
const RECENT_MS: i64 = 3_600_000;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ended {
    pub records: i64,
    pub last_offset: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    /// As in the last write.
    written: Vec<Unaccepted>,
    unwritten: BTreeMap<Reason, Ended>,
}

impl Tally {
    pub fn load(stored: &[Unaccepted]) -> Self {
        Self {
            written: stored.to_vec(),
            unwritten: BTreeMap::new(),
        }
    }

    pub fn add_range(&mut self, reason: Reason, offsets: Range<Offset>) {
        let ended = Ended {
            records: offsets.end - offsets.start,
            last_offset: offsets.end - 1,
        };
        self.add(reason, ended);
    }

    pub fn add(&mut self, reason: Reason, ended: Ended) {
        if ended.records > 0 {
            let all = self.unwritten.entry(reason).or_default();
            all.records += ended.records;
            all.last_offset = ended.last_offset;
        }
    }

    pub fn has_changes(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// The counts for the next write.
    pub fn take(&mut self, now: TimestampMs) -> Vec<Unaccepted> {
        for (reason, ended) in std::mem::take(&mut self.unwritten) {
            let found = self.written.iter().position(|it| it.reason == reason as i8);
            let before = found.map_or_else(Unaccepted::default, |at| self.written.remove(at));
            let continues = now.saturating_sub(before.last_time) < RECENT_MS;
            let recent = if continues { before.recent } else { 0 };
            self.written.push(Unaccepted {
                reason: reason as i8,
                total: before.total.saturating_add(ended.records),
                recent: recent.saturating_add(ended.records),
                last_time: now,
                last_offset: ended.last_offset,
            });
            self.written.sort_by_key(|count| count.reason);
        }
        self.written.clone()
    }
}

/// The count for the offsets that a new group skips.
pub(super) fn before_start(offsets: Range<Offset>, now: TimestampMs) -> Option<Unaccepted> {
    (!offsets.is_empty()).then(|| Unaccepted {
        reason: Unaccepted::BEFORE_START,
        total: offsets.end - offsets.start,
        recent: 0,
        last_time: now,
        last_offset: offsets.end - 1,
    })
}

/// The records that a write has added to the counts before it.
pub(super) fn growth<'a>(
    before: &[Unaccepted],
    after: &'a [Unaccepted],
) -> impl Iterator<Item = (Reason, Ended)> + use<'a> {
    let before = Unaccepted::totals(before);
    after.iter().filter_map(move |count| {
        let reason = Reason::from_code(count.reason)?;
        let ended = Ended {
            records: count.total - before[reason as usize],
            last_offset: count.last_offset,
        };
        (ended.records > 0).then_some((reason, ended))
    })
}
