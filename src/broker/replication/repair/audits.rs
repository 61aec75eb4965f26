//! Compares the transactions of repaired logs with their records, without waiting for the scrub.
//! Earlier releases derived a wrong producer state from damaged records, and kept it after the repair.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::replicas::id_of;
use crate::Broker;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::events::Kind;
use klamm_base::tasks::blocking;
use klamm_replica::fetcher::PartitionId;
use klamm_replica::partition::Partition;
use klamm_storage::scrub::mend_indexes;

const INTERVAL: Duration = Duration::from_secs(1);
/// A start audits the logs that were repaired within this time. It exceeds the longest pause of the scrub.
const RECENT_MS: i64 = 8 * 86_400_000;

/// The logs that wait for an audit.
#[derive(Default)]
pub(super) struct Audits(Mutex<BTreeMap<PartitionId, Arc<Partition>>>);

impl Audits {
    pub fn add(&self, partition: &Arc<Partition>) {
        if !has_bug(Bug::IncompleteProducerState) {
            self.0.lock().insert(id_of(partition), partition.clone());
        }
    }

    fn add_recently_repaired(&self, broker: &Broker) {
        let since = broker.clock.wall_ms() - RECENT_MS;
        let events = broker.events().newest_first();
        let repairs = events.iter().filter(|event| {
            event.kind == Kind::Repaired && event.recorded_by == broker.id && event.time >= since
        });
        for topic in repairs.flat_map(|event| &event.topics.named) {
            for number in &topic.partitions {
                if let Some(partition) = broker.replicas.partition(&topic.name, *number) {
                    self.add(&partition);
                }
            }
        }
    }
}

pub(super) async fn run(broker: &Arc<Broker>, audits: &Audits, stop: &CancellationToken) {
    audits.add_recently_repaired(broker);
    while !stop.is_cancelled() {
        let waiting = std::mem::take(&mut *audits.0.lock());
        for partition in waiting.into_values() {
            if partition.incomplete().is_some() {
                audits.add(&partition);
                continue;
            }
            let (broker, stop) = (broker.clone(), stop.clone());
            let audit = move || {
                // Further damage leads to another repair, and so to another audit.
                if let Err(error) =
                    mend_indexes(&broker.cleaner, &*partition, &|| stop.is_cancelled())
                {
                    debug!(partition = %partition.name(), %error, "the audit of a repaired log has not ended");
                }
            };
            blocking(audit).await;
        }
        stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await;
    }
}
