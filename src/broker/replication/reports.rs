//! Sends the reports about replicas to the active controller: once before this broker is unfenced, and
//! then whenever a partition has no leader or a disk is full.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::Broker;
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;
use klamm_protocol::replicas::ReportReplicasRequest;

/// Interval for looking at the disks, and for repeating a failed report.
const INTERVAL: Duration = Duration::from_millis(500);
/// Longest wait for the controller.
const PATIENCE: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// A report without an answer may still arrive, even after a later one. Reports are repeated for this long,
/// or the controller could take a disk for full for ever.
const LATE_ARRIVAL: Duration = Duration::from_secs(120);

/// Names the replicas that may have lost records, so that they are not elected. Returns when the
/// controller has stored that, or `false` if the registration of this `epoch` has been replaced.
pub async fn prove(broker: &Broker, epoch: i64) -> bool {
    let has_epoch =
        |image: &MetadataImage| image.broker(broker.id).is_some_and(|b| b.epoch == epoch);
    loop {
        let applied = timeout(INTERVAL, broker.metadata.wait_until(has_epoch)).await;
        let latest = broker.controller.image();
        if latest.offset() >= broker.controller.decided_offset() && !has_epoch(&latest) {
            return false;
        }
        let Ok(image) = applied else { continue };
        let Some(own) = image
            .broker(broker.id)
            .filter(|_| image.klamm_version() >= 1)
        else {
            return true;
        };
        let report = broker.replicas.first_report(&image, own);
        if is_empty(&report) || send(broker, report).await {
            broker
                .replicas
                .note_set_back(&image, own, broker.clock.wall_ms());
            return true;
        }
        sleep(RETRY_AFTER).await;
    }
}

/// Reports until `stop`.
pub async fn run(broker: Arc<Broker>, epoch: i64, stop: CancellationToken) {
    // The last report that arrived, and the metadata at that time.
    let mut sent: Option<(ReportReplicasRequest, Arc<MetadataImage>)> = None;
    let mut repeats_until = Mono::ZERO;
    loop {
        let image = Arc::clone(&broker.metadata.image());
        let is_needed = image.klamm_version() >= 1 && image.brokers().len() > 1;
        if is_needed {
            let report = broker.replicas.report(epoch);
            let is_due = match &sent {
                _ if broker.clock.mono() < repeats_until => true,
                None => !is_empty(&report),
                // A new controller knows no report, and a full broker may have been elected.
                Some((last, then)) => {
                    *last != report
                        || (!is_empty(&report) && then.claim_epoch() != image.claim_epoch())
                        || (!report.full_directories.is_empty() && then.offset() != image.offset())
                }
            };
            let sending = stop.run_until_cancelled(send(&broker, report.clone()));
            if is_due && sending.await == Some(true) {
                sent = Some((report, image.clone()));
            } else if is_due && !report.full_directories.is_empty() {
                repeats_until = broker.clock.mono() + LATE_ARRIVAL;
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(INTERVAL), if is_needed => {}
            _ = broker.metadata.wait_until(|newer| newer.offset() > image.offset()) => {}
        }
    }
}

fn is_empty(report: &ReportReplicasRequest) -> bool {
    report.incomplete.is_empty()
        && report.leaderless.is_empty()
        && report.full_directories.is_empty()
}

/// Returns whether the controller has accepted the report.
async fn send(broker: &Broker, report: ReportReplicasRequest) -> bool {
    let answer = timeout(PATIENCE, broker.controller.report_replicas(report)).await;
    matches!(answer, Ok(Ok(response)) if response.error_code == 0)
}
