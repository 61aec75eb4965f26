//! The records that a fetch still takes. Pure.

use std::ops::Range;

use kafka_protocol::messages::share_fetch_response::AcquiredRecords;
use kafka_protocol::protocol::StrBytes;

use klamm_base::ids::Offset;

/// A fetch of a member.
pub struct Demand {
    pub member: StrBytes,
    /// How many more records it takes.
    pub records: i64,
    /// Whether that limit also holds within a batch (KIP-1206).
    pub is_strict: bool,
    /// Whether it has acquired any.
    pub has_records: bool,
}

impl Demand {
    pub(super) fn take(
        &mut self,
        offsets: Range<Offset>,
        count: i16,
        acquired: &mut Vec<AcquiredRecords>,
    ) {
        self.records -= offsets.end - offsets.start;
        self.has_records = true;
        match acquired.last_mut() {
            Some(last) if (last.last_offset + 1, last.delivery_count) == (offsets.start, count) => {
                last.last_offset = offsets.end - 1
            }
            _ => acquired.push(
                AcquiredRecords::default()
                    .with_first_offset(offsets.start)
                    .with_last_offset(offsets.end - 1)
                    .with_delivery_count(count),
            ),
        }
    }
}
