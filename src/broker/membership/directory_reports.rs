//! Keeps the controller and the events informed about the log directories of this broker.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::events::report_failed_directories;
use super::lifecycle::{interval, session_timeout};
use crate::Broker;
use crate::replication::directories;
use klamm_base::ids::Offset;

pub async fn run(broker: Arc<Broker>, epoch: i64, stop: CancellationToken) {
    let reporting = async {
        let mut assigned = None;
        let mut failed = BTreeSet::new();
        loop {
            report_failed_directories(&broker, &mut failed);
            sleep(interval(&broker)).await;
            assign_directories(&broker, epoch, &mut assigned).await;
        }
    };
    stop.run_until_cancelled(reporting).await;
}

/// The state of which the controller knows the log directories of all replicas.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Assigned {
    /// The offset of the metadata. `None` if changes do not matter: the broker has one directory.
    offset: Option<Offset>,
    failed_logs: u64,
    finished_moves: u64,
}

/// Reports the log directories of replicas after each change of the metadata, and each failed or
/// moved log.
async fn assign_directories(broker: &Broker, epoch: i64, assigned: &mut Option<Assigned>) {
    let (image, logs) = (broker.metadata.image(), &broker.replicas.logs);
    let current = Assigned {
        offset: (logs.directories().count() > 1).then(|| image.offset()),
        failed_logs: logs.directories().map(|it| it.failed_logs()).sum(),
        finished_moves: logs.finished_moves(),
    };
    if *assigned == Some(current) {
        return;
    }
    if let Some(request) = directories::assignments(&broker.replicas, &image, broker.id, epoch) {
        let answer = broker.controller.assign_replicas_to_dirs(request);
        match timeout(session_timeout(broker), answer).await {
            Ok(Ok(response)) if response.error_code == 0 => {}
            _ => return,
        }
    }
    *assigned = Some(current);
}
