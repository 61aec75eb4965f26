//! Checks the acknowledgements of a request. Pure.

use std::ops::Range;

use kafka_protocol::messages::share_fetch_request::AcknowledgementBatch;

use klamm_base::ids::Offset;
use klamm_protocol::share::{GAP, REJECT, RENEW};

/// The acknowledgements of a request as ranges of one type each. `None` if they are malformed.
pub fn ranges(
    batches: &[AcknowledgementBatch],
    may_renew: bool,
) -> Option<Vec<(Range<Offset>, i8)>> {
    let known = GAP..=if may_renew { RENEW } else { REJECT };
    let (mut ranges, mut next) = (Vec::new(), 0);
    for batch in batches {
        let (kinds, end) = (&batch.acknowledge_types, batch.last_offset.checked_add(1)?);
        let is_valid = (next..end).contains(&batch.first_offset)
            && [1, end - batch.first_offset].contains(&(kinds.len() as i64))
            && kinds.iter().all(|kind| known.contains(kind));
        if !is_valid {
            return None;
        }
        next = batch.first_offset;
        for same in kinds.chunk_by(i8::eq) {
            let to = if kinds.len() == 1 {
                end
            } else {
                next + same.len() as i64
            };
            ranges.push((next..to, same[0]));
            next = to;
        }
    }
    Some(ranges)
}
