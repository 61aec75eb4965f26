//! Removes the state of records that a log has lost, so that the records which take their offsets are
//! delivered. Pure.
//!
//! A log loses records only between two leader epochs. So each state is stored with the epoch of the
//! log at that time, and applies only below the start of the next epoch.

use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_coordinator::share_state::batches::below;
use klamm_coordinator::share_state::queue;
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
    if let Some(queue) = &mut state.queue {
        queue::truncate(queue, valid_end);
    }
    Some(valid_end)
}

/// The offset after the last record that has a state.
pub fn end_of(state: &PartitionState) -> Offset {
    let last = state.batches.last();
    last.map_or(state.start_offset, |batch| batch.last_offset + 1)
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

    #[test]
    fn state_without_an_epoch_ends_with_the_log() {
        assert_eq!(rewound(None, &[(0, 0), (6, 1)], 7), (7, None));
    }
}
