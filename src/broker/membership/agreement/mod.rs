//! What the nodes of a cluster must agree on: the time, the defaults of topics, and the security.

mod clocks;
mod defaults;
mod panel;
mod protection;

use std::sync::Arc;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::Broker;
use crate::transactions::hanging;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::config::protection::Protection;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::MetadataImage;

pub struct Agreement {
    clock: ClusterClock,
    /// Notified when the set of other nodes has changed.
    nodes_changed: Notify,
    protection: Protection,
}

impl Agreement {
    pub fn new(clock: ClusterClock, protection: Protection) -> Self {
        Self {
            clock,
            nodes_changed: Notify::new(),
            protection,
        }
    }
}

impl Broker {
    /// The time for timestamps of records: the wall clock, or that of the other nodes if it is wrong.
    pub fn record_time(&self) -> TimestampMs {
        self.membership.agreement.clock.record_time()
    }

    pub(crate) fn delivery_time(&self) -> TimestampMs {
        self.membership.agreement.clock.delivery_time()
    }

    /// The time to compare with retention limits. `None` while this node must not delete by time,
    /// because its clock may be wrong or it does not [know the defaults](Self::knows_defaults).
    pub fn deletion_time(&self) -> Option<TimestampMs> {
        self.membership.agreement.clock.deletion_time()
    }

    /// Whether all other nodes have published their defaults.
    pub fn knows_defaults(&self) -> bool {
        !self.membership.agreement.clock.is_held()
    }

    /// Stops deletion if the image has new nodes. Call this before the image is applied.
    pub(crate) fn prepare_agreement(&self, image: &MetadataImage) {
        let clock = &self.membership.agreement.clock;
        let others = panel::others(image, self.id);
        if others != clock.others() {
            clock.compare_with(others.into_iter());
            self.membership.agreement.nodes_changed.notify_one();
        }
        if !defaults::unpublished(image, self.id).is_empty() {
            clock.hold(true);
        }
    }

    /// Allows deletion if all defaults are known. Call this after the image is applied.
    pub(crate) fn complete_agreement(&self, image: &MetadataImage) {
        let is_known = defaults::unpublished(image, self.id).is_empty();
        self.membership.agreement.clock.hold(!is_known);
        defaults::report_differences(self, image);
        protection::report(self, image);
    }
}

/// Runs all comparisons with other nodes, including that of open transactions, until `stop`.
pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let all = async {
        tokio::join!(
            clocks::compare(&broker),
            defaults::publish(&broker),
            defaults::report_unpublished(&broker),
            hanging::abort_regularly(&broker),
        )
    };
    stop.run_until_cancelled(all).await;
}
