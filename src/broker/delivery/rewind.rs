//! Removes the state of records that a log has lost, so that the records which take their offsets are
//! delivered. Pure.
//!
//! A log loses records only between two leader epochs. So each state is stored with the epoch of the
//! log at that time, and applies only below the start of the next epoch.

use std::ops::Range;

use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_coordinator::share_state::batches::below;
use klamm_protocol::share_state::PartitionState;

/// Truncates a stored state to the records that the log still has. `epochs` are the leader epochs of
/// the log with their start offsets. Returns the offset from which a state was removed.
pub fn rewind(
    state: &mut PartitionState,
    mut epochs: impl Iterator<Item = (LeaderEpoch, Offset)>,
    log_end: Offset,
) -> Option<Offset> {
    let valid_end = match state.log_epoch {
        Some(stored) => epochs.find(|(epoch, _)| *epoch > stored)?.1,
        None => log_end,
    };
    if end_of(state) <= valid_end || has_bug(Bug::ShareSkipsNewRecords) {
        return None;
    }
    state.start_offset = state.start_offset.min(valid_end);
    state.batches = below(valid_end, &state.batches);
    Some(valid_end)
}

fn end_of(state: &PartitionState) -> Offset {
    let last = state.batches.last();
    last.map_or(state.start_offset, |batch| batch.last_offset + 1)
}

/// A binary search for the first uploaded record that is newer than a state, although the state covers its
/// offset. A log forgets the epochs of the records that are only in the bucket.
pub struct EpochSearch {
    stored: LeaderEpoch,
    unknown: Range<Offset>,
    from: Offset,
    pub found: Option<(LeaderEpoch, Offset)>,
}

impl EpochSearch {
    /// `None` if there is no such record. No record in `uploaded` has an epoch above `highest`.
    pub fn new(
        state: &PartitionState,
        uploaded: Range<Offset>,
        highest: Option<LeaderEpoch>,
    ) -> Option<Self> {
        let stored = state.log_epoch?;
        let unknown = uploaded.start..uploaded.end.min(end_of(state));
        highest.is_none_or(|it| it > stored).then_some(Self {
            stored,
            // If nothing was lost, the last record shows that.
            from: unknown.end - 1,
            unknown,
            found: None,
        })
    }

    /// The offsets whose first record is needed next.
    pub fn question(&self) -> Option<Range<Offset>> {
        (!self.unknown.is_empty()).then_some(self.from..self.unknown.end)
    }

    pub fn answer(&mut self, first: Option<(LeaderEpoch, Offset)>) {
        match first {
            Some((epoch, offset)) if epoch <= self.stored => {
                assert!(offset >= self.from, "the search advances");
                self.unknown.start = offset + 1;
            }
            _ => (self.unknown.end, self.found) = (self.from, first.or(self.found)),
        }
        self.from = self.unknown.start.midpoint(self.unknown.end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_protocol::share_state::StateBatch;

    /// A state with records 120 to 129 complete. Returns the start offset and the last offset after it.
    fn rewound(log_epoch: Option<i32>, epochs: &[(i32, i64)], log_end: i64) -> (i64, Option<i64>) {
        let mut state = PartitionState {
            start_offset: 100,
            batches: vec![StateBatch {
                first_offset: 120,
                last_offset: 129,
                delivery_state: StateBatch::ACKNOWLEDGED,
                delivery_count: 1,
            }],
            log_epoch,
            ..PartitionState::default()
        };
        rewind(&mut state, epochs.iter().copied(), log_end);
        let last = state.batches.last().map(|it| it.last_offset);
        (state.start_offset, last)
    }

    #[test]
    fn state_of_an_intact_log_stays() {
        assert_eq!(rewound(Some(4), &[(0, 0), (4, 50)], 130), (100, Some(129)));
        assert_eq!(rewound(Some(4), &[(4, 0), (6, 130)], 500), (100, Some(129)));
        assert_eq!(rewound(None, &[(0, 0), (4, 50)], 130), (100, Some(129)));
    }

    #[test]
    fn state_ends_where_the_next_epoch_starts_although_the_log_has_grown() {
        assert_eq!(rewound(Some(4), &[(4, 0), (6, 125)], 500), (100, Some(124)));
        assert_eq!(
            rewound(Some(4), &[(0, 0), (6, 1), (8, 400)], 500),
            (1, None)
        );
    }

    /// For a state of epoch 4 up to offset 100. Returns the found offset, and the number of reads.
    fn searched(
        next_epoch_from: i64,
        exists: fn(&i64) -> bool,
        highest: i32,
    ) -> (Option<i64>, u32) {
        let state = PartitionState {
            start_offset: 100,
            log_epoch: Some(4),
            ..PartitionState::default()
        };
        let Some(mut search) = EpochSearch::new(&state, 10..200, Some(highest)) else {
            return (None, 0);
        };
        let mut reads = 0;
        while let Some(mut offsets) = search.question() {
            let first = offsets.find(exists);
            search.answer(first.map(|at| (if at < next_epoch_from { 4 } else { 6 }, at)));
            reads += 1;
        }
        (search.found.map(|(_, offset)| offset), reads)
    }

    #[test]
    fn start_of_the_next_epoch_is_found_in_the_bucket() {
        let patterns: [fn(&i64) -> bool; 3] = [|_| true, |at| at % 7 == 0, |_| false];
        for exists in patterns {
            for from in 0..120 {
                let (found, reads) = searched(from, exists, 6);
                assert_eq!(found, (from.max(10)..100).find(exists), "{from}");
                assert!(reads <= 8, "{from}: {reads}");
            }
        }
    }

    #[test]
    fn intact_log_needs_at_most_one_read_of_the_bucket() {
        assert_eq!(searched(100, |_| true, 6), (None, 1));
        assert_eq!(searched(200, |_| true, 4), (None, 0));
    }

    #[test]
    fn state_without_an_epoch_ends_with_the_log() {
        assert_eq!(rewound(None, &[(0, 0), (6, 1)], 7), (7, None));
    }
}
