//! The heartbeat interval of a group whose assignment is changing. Pure.
//!
//! Members learn about changes only from their heartbeats, and a partition needs two of them to
//! move. Kafka keeps the interval, so that each step takes up to five seconds.

/// The interval is shortened to this part.
const PART: i32 = 10;

/// `changed_ms_ago`: the age of the target assignment. More members often follow a new one.
pub fn interval_ms(configured_ms: i32, is_waiting: bool, changed_ms_ago: i64) -> i32 {
    match is_waiting || (0..configured_ms.into()).contains(&changed_ms_ago) {
        true => (configured_ms / PART).max(1),
        false => configured_ms,
    }
}
