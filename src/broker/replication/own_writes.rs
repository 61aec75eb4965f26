//! Waits for records that a node has written for itself.

use std::sync::Arc;
use std::time::Duration;

use crate::Broker;
use klamm_base::ErrorCode;
use klamm_replica::acknowledgement::{AcknowledgementWait, Unacknowledged};
use klamm_replica::partition::{Acks, Partition, PartitionAppend};

impl Broker {
    /// Returns when an append would be acknowledged with `acks=all`.
    pub(crate) async fn acknowledged(
        &self,
        partition: Arc<Partition>,
        appended: PartitionAppend,
        timeout: Duration,
    ) -> Result<(), ErrorCode> {
        let Some(offset) = appended.commits_at else {
            return Ok(());
        };
        let waiting = Unacknowledged {
            partition,
            acks: Acks::All,
            led_since: appended.led_since,
            offset,
        };
        let wait = AcknowledgementWait::new(vec![((), waiting)]);
        let failures = wait.acknowledged(timeout, || self.is_cut_off()).await;
        failures.first().map_or(Ok(()), |(_, error)| Err(*error))
    }
}
