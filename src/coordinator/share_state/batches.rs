//! Combines the states of ranges of records. Pure.
//!
//! A record only moves forward: to a higher delivery count, to the dead-letter topic, to its
//! completion. So the order of changes does not matter, and a repeated or late one does no harm.

use std::collections::BTreeMap;

use klamm_base::ids::Offset;
use klamm_protocol::share_state::StateBatch;

/// Sorted batches without overlaps that have the most advanced state of each record from `start` on.
/// All complete records look the same, so that their batches merge.
pub fn combine<'a>(
    start: Offset,
    batches: impl Iterator<Item = &'a StateBatch>,
) -> Vec<StateBatch> {
    let mut edges = Vec::new();
    for batch in batches {
        let (first, end) = (
            batch.first_offset.max(start),
            batch.last_offset.saturating_add(1),
        );
        let progress = match batch.is_complete() {
            true => (true, StateBatch::ACKNOWLEDGED, 1),
            false => (false, batch.delivery_state, batch.delivery_count),
        };
        if first < end {
            edges.extend([(first, progress, 1), (end, progress, -1)]);
        }
    }
    // The stable sort profits from the stored batches, which are in order.
    edges.sort();
    let mut open = BTreeMap::new();
    let mut combined: Vec<StateBatch> = Vec::new();
    for (&(offset, progress, change), &(next, ..)) in edges.iter().zip(edges.iter().skip(1)) {
        let count = open.entry(progress).or_insert(0);
        *count += change;
        if *count == 0 {
            open.remove(&progress);
        }
        let Some(&(_, state, count)) = open.keys().next_back().filter(|_| next > offset) else {
            continue;
        };
        match combined.last_mut() {
            Some(last)
                if (
                    last.last_offset + 1,
                    last.delivery_state,
                    last.delivery_count,
                ) == (offset, state, count) =>
            {
                last.last_offset = next - 1
            }
            _ => combined.push(StateBatch {
                first_offset: offset,
                last_offset: next - 1,
                delivery_state: state,
                delivery_count: count,
            }),
        }
    }
    combined
}

/// The parts of the batches that are below `end`.
pub fn below(end: Offset, batches: &[StateBatch]) -> Vec<StateBatch> {
    let begun = batches.iter().filter(|batch| batch.first_offset < end);
    let truncated = begun.map(|batch| StateBatch {
        last_offset: batch.last_offset.min(end - 1),
        ..*batch
    });
    truncated.collect()
}

/// The number of complete records in combined batches.
pub fn complete_count(batches: &[StateBatch]) -> i32 {
    let complete = batches.iter().filter(|it| it.is_complete());
    let count = complete
        .map(|it| it.last_offset.abs_diff(it.first_offset) + 1)
        .sum::<u64>();
    count.try_into().unwrap_or(i32::MAX)
}
