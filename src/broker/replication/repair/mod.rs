//! Keeps the replicas on this broker intact and equal to the others, and reports what it cannot fix.
//!
//! ```text
//! scrubbing    verifies all logs slowly, to find damage while good copies exist
//! mending      repairs damage from the other replicas
//! rebuilding   rebuilds the producer state that damage has left incomplete
//! audits       compares the transactions of repaired logs with their records
//! followers    reports replicas that make no progress, and tells leaders about their damage
//! tombstones   tells compaction how far the other replicas have come
//! ```
//!
//! Invariant: no log is changed after [`run`] has returned.

mod audits;
mod bucket;
mod followers;
mod mending;
mod rebuilding;
mod replicas;
mod scrubbing;
mod tombstones;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

pub use self::mending::Repair;
use crate::Broker;

/// Runs until `stop`.
pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    tokio::join!(
        mending::run(&broker, &stop),
        audits::run(&broker, &broker.replication.repair.audits, &stop),
        stop.run_until_cancelled(scrubbing::run(&broker, &stop)),
        stop.run_until_cancelled(followers::run(&broker)),
        stop.run_until_cancelled(tombstones::run(&broker)),
    );
}
