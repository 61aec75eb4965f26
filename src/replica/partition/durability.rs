//! When a replica acknowledges records only from its disk. Pure.

use klamm_base::config::topic::{Flush, TopicConfig};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::PartitionRegistration;

/// Whether a record is committed only when every in-sync replica has it on disk. Followers copy the other topics
/// on their second connection, so that no flush delays those.
pub(crate) fn commits_from_disk(config: &TopicConfig) -> bool {
    config.flush != Flush::Background || config.flush_messages == 1
}

/// Whether the leader's disk must have a record before it is acknowledged with `acks=1`.
pub(super) fn flushes_acks_1(
    own: BrokerId,
    registration: &PartitionRegistration,
    config: &TopicConfig,
) -> bool {
    let by_setting = match config.flush {
        Flush::OnAck => true,
        Flush::Background => false,
        // No follower is about to copy the record. The replicas that a reassignment adds do not count,
        // because a cancellation drops them at once.
        Flush::Auto => {
            let mut lasting = registration.isr.iter();
            lasting.all(|id| *id == own || registration.adding().contains(id))
        }
    };
    by_setting || config.flush_messages == 1 || keeps_last_copy(own, registration)
}

/// Whether `own` leads and stays, and a reassignment may drop replicas without a new one joining the
/// ISR first. The dropped replicas may have the only durable copies of the newest records.
pub(super) fn keeps_last_copy(own: BrokerId, registration: &PartitionRegistration) -> bool {
    let removing = registration.removing();
    let is_awaited = |id: &BrokerId| !removing.contains(id) && !registration.isr.contains(id);
    registration.leader == own
        && !removing.is_empty()
        && !removing.contains(&own)
        && !registration.adding().iter().any(is_awaited)
}
