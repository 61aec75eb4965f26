//! Asks the active controller to change the in-sync replicas of partitions that this broker leads.
//! [`klamm_replica::isr_changes`] decides what to request.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::Broker;
use klamm_replica::isr_changes::Requester;

/// Runs until `stop`. `epoch` is this broker's epoch.
pub async fn run(broker: Arc<Broker>, epoch: i64, stop: CancellationToken) {
    let changes = &broker.replication.isr_changes;
    let run = async {
        loop {
            let max_lag = broker.config().replication.replica_lag_time_max_ms.max(1) as u64;
            let requester = Requester {
                id: broker.id,
                epoch,
                max_lag: Duration::from_millis(max_lag),
            };
            let now = broker.clock.mono();
            let next = changes.next(&broker.replicas, &broker.metadata.image(), requester, now);
            match next {
                Ok(change) => {
                    let request = change.request.clone();
                    let response = broker.controller.alter_partition(request).await;
                    if let Err(error) = &response {
                        debug!(
                            ?error,
                            "the controller did not change in-sync replicas; trying again"
                        );
                    }
                    let response = response.map_err(|error| error.code);
                    changes.answered(change, response, broker.clock.mono());
                }
                Err(at) => {
                    let _ = tokio::time::timeout(at.since(now), changes.changed()).await;
                }
            }
        }
    };
    stop.run_until_cancelled(run).await;
}
