//! How often a changing group is assigned, and how often its members send heartbeats. Pure.
//!
//! Members learn about changes only from their heartbeats, and a partition needs two of them to
//! move. Kafka keeps the interval, so that each step takes up to five seconds.

/// Work on all members of a larger group is done at most once a second. If each join caused it, the start of the
/// group would take quadratic time.
pub const SMALL_GROUP: usize = 64;
/// The default of Kafka's `group.consumer.assignment.interval.ms`.
const ASSIGNMENT_INTERVAL_MS: i64 = 1000;

/// Whether a new target assignment may be computed now. If not, members keep their targets, and a new member has none.
pub fn may_assign(members: usize, assigned_ms_ago: i64) -> bool {
    members <= SMALL_GROUP || !(0..ASSIGNMENT_INTERVAL_MS).contains(&assigned_ms_ago)
}

/// The heartbeat interval is shortened to this part.
const PART: i32 = 10;

/// `changed_ms_ago`: the age of the target assignment. More members often follow a new one.
pub fn interval_ms(configured_ms: i32, is_waiting: bool, changed_ms_ago: i64) -> i32 {
    match is_waiting || (0..configured_ms.into()).contains(&changed_ms_ago) {
        true => (configured_ms / PART).max(1),
        false => configured_ms,
    }
}
