//! Sends the reports about replicas to the active controller: once before this broker is unfenced, and
//! then whenever a partition has no leader or a replica makes no progress.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::progress;
use crate::Broker;
use klamm_base::metadata::MetadataImage;
use klamm_protocol::replicas::ReportReplicasRequest;

/// Interval for looking at the disks, and for repeating a failed report.
const INTERVAL: Duration = Duration::from_millis(500);
/// Longest wait for the controller.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The interval while an election waits for a log that is being flushed.
const AWAITING_FLUSH: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_millis(20);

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
        let own = image.broker(broker.id).expect("the image has this epoch");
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

/// Reviews the progress of the replicas and reports it, until `stop`.
pub async fn run(broker: Arc<Broker>, epoch: i64, stop: CancellationToken) {
    tokio::join!(
        stop.run_until_cancelled(progress::run(&broker)),
        stop.run_until_cancelled(keep_reporting(&broker, epoch)),
    );
}

async fn keep_reporting(broker: &Broker, epoch: i64) {
    // The last report if it has arrived, and the metadata at that time.
    let mut sent: Option<(ReportReplicasRequest, Arc<MetadataImage>)> = None;
    let mut sequence = 0;
    loop {
        let image = Arc::clone(&broker.metadata.image());
        let is_needed = image.brokers().len() > 1;
        let mut pause = INTERVAL;
        if is_needed {
            // Before the report, which leaves these logs out.
            let logs = broker.replicas.leaderless_logs();
            if logs.iter().any(|(_, log)| !log.is_durable) {
                pause = AWAITING_FLUSH;
            }
            let mut report = broker.replicas.report(epoch);
            progress::add_to(&mut report, broker);
            let is_due = match &sent {
                // Even an empty report makes the controller reject late ones.
                None => true,
                // A new controller knows no report. A replica in trouble may have been elected, or may
                // have a successor by now.
                Some((last, then)) => {
                    *last != report
                        || then.claim_epoch() != image.claim_epoch()
                        || !report.full_directories.is_empty()
                        || !report.failing.is_empty()
                        || !report.stalled.is_empty()
                }
            };
            if is_due {
                sequence += 1;
                let numbered = ReportReplicasRequest {
                    sequence,
                    ..report.clone()
                };
                sent = send(broker, numbered)
                    .await
                    .then(|| (report, image.clone()));
            }
        }
        tokio::select! {
            () = sleep(pause), if is_needed => {}
            _ = broker.metadata.wait_until(|newer| newer.offset() > image.offset()) => {}
        }
    }
}

fn is_empty(report: &ReportReplicasRequest) -> bool {
    report.incomplete.is_empty()
        && report.leaderless.is_empty()
        && report.full_directories.is_empty()
        && !report.has_crashed
}

/// Returns whether the controller has accepted the report.
async fn send(broker: &Broker, report: ReportReplicasRequest) -> bool {
    let answer = timeout(TIMEOUT, broker.controller.report_replicas(report)).await;
    matches!(answer, Ok(Ok(response)) if response.error_code == 0)
}
