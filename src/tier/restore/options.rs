//! What a restore is asked for, and the checks that the restores of topics and clusters share. Pure.

use super::RestoreError;
use super::snapshots::refused;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_client::times::shown;
use klamm_client::words::{size, span};

/// The clock of a command may be this far ahead of that of a node.
const CLOCK_TOLERANCE_MS: i64 = 5000;

#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// Nothing that was written after this time counts.
    pub at: Option<TimestampMs>,
    /// Users and ACLs are those of that time, too. Otherwise they are the newest in the bucket.
    pub takes_old_access: bool,
    /// All uploads, and not one restore point. That may tear transactions.
    pub is_latest: bool,
    /// Without any, all topics. Those with the state of the cluster are always restored.
    pub topics: Vec<String>,
    /// Ignores snapshots with higher numbers. A restore point appears some time after its cut.
    pub last_snapshot: Option<u64>,
    /// Ignores the snapshots in which this topic is deleted.
    pub before_deletion_of: Option<TopicId>,
    /// `schema.registry.topic`.
    pub registry_topic: Option<String>,
    /// The records of missing objects become gaps.
    pub accepts_missing: bool,
    /// For a copy that never takes the bucket over. It reads the records of users only when its clients do.
    pub is_temporary: bool,
}

impl RestoreOptions {
    /// Fails for a time in the future: it was probably meant in another time zone, and would restore the mistake.
    pub fn at(at: Option<TimestampMs>, now: TimestampMs) -> Result<Self, RestoreError> {
        if let Some(at) = at.filter(|at| at.saturating_sub(now) > CLOCK_TOLERANCE_MS) {
            return Err(refused(
                format!(
                    "{} is {} in the future",
                    shown(at),
                    span((at - now) as f64 / 1000.0)
                ),
                "a time without a zone means UTC; add the zone, as in 2027-01-31T14:00+02:00, or use a duration such as '2h ago'",
            ));
        }
        Ok(Self {
            // Otherwise, a later plan would find more.
            at: at.map(|at| at.min(now)),
            takes_old_access: at.is_some(),
            ..Self::default()
        })
    }
}

/// Fails unless `replicas` copies of `bytes` fit on nodes with this room; see [`klamm_storage::background_room`].
pub fn check_room(
    bytes: u64,
    replicas: usize,
    rooms: &[u64],
    advice: &str,
) -> Result<(), RestoreError> {
    // No node has a partition twice.
    let room: u64 = rooms.iter().map(|room| bytes.min(*room)).sum();
    let needed = bytes.saturating_mul(replicas as u64);
    if room >= needed {
        return Ok(());
    }
    let each: Vec<String> = rooms
        .iter()
        .map(|room| size((*room).min(i64::MAX as u64) as i64))
        .collect();
    let problem = format!(
        "the restore needs {} of disk space for each replica, and the disks have {} besides the space that is reserved for producers",
        size(bytes as i64),
        each.join(", ")
    );
    Err(refused(problem, advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_in_the_future_is_refused_unless_clocks_explain_it() {
        let now = 1_000_000;
        let at = |time| {
            RestoreOptions::at(Some(time), now)
                .ok()
                .and_then(|options| options.at)
        };
        assert_eq!(
            [now - 1, now + 2000, now + 60_000].map(at),
            [Some(now - 1), Some(now), None]
        );
    }

    #[test]
    fn a_large_node_does_not_make_up_for_a_full_one_if_all_need_a_replica() {
        let rooms = [1000, 1000, 10];
        assert!(check_room(100, 2, &rooms, "").is_ok());
        assert!(check_room(100, 3, &rooms, "").is_err());
    }
}
