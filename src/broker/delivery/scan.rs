//! Reads the labels of records ahead of the fetches, outside the lock of the partition.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::warn;

use super::deliveries::admission::Scan;
use super::fetch::AppendWatch;
use super::labels::Labels;
use super::partition::{SharePartition, isolation_of};
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_replica::fetch::read_one;
use klamm_replica::isolation::Isolation;
use klamm_replica::waiters::Signal;

const READ_BYTES: usize = 256 << 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Runs as long as the partition.
pub(super) async fn run(
    broker: &Broker,
    partition: &SharePartition,
    scan: Scan,
) -> Result<(), ErrorCode> {
    // The first write may truncate the stored state, and must add nothing to it.
    partition.wait_stored(1).await?;
    let signal = Arc::new(Signal::default());
    let mut last_error = None;
    loop {
        let offset = partition.next_scan(scan).await;
        let config = broker
            .effective
            .share_group(&broker.metadata.image(), &partition.key.group);
        let isolation = isolation_of(&config);
        let _watch = AppendWatch::new(&partition.log, isolation, &signal);
        let result = read(broker, partition, offset, isolation, &signal).await;
        broker.check_rules(partition)?;
        match result {
            Ok(Some(labels)) => {
                last_error = None;
                let now = broker.delivery_now();
                partition.change(|deliveries| deliveries.scanned(scan, labels, now));
                tokio::task::yield_now().await;
            }
            Ok(None) => drop(timeout(RETRY_AFTER, signal.raised()).await),
            Err(error @ ErrorCode::NotLeaderOrFollower) => return Err(error),
            Err(error) => {
                if last_error.replace(error) != Some(error) {
                    warn!(
                        group = %partition.key.group, partition = %partition.log.name(), offset, ?error,
                        "cannot read the keys and delivery times of records; the group waits for them"
                    );
                }
                sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// `None` until the records are written or downloaded.
pub(super) async fn read(
    broker: &Broker,
    partition: &SharePartition,
    offset: Offset,
    isolation: Isolation,
    signal: &Arc<Signal>,
) -> Result<Option<Labels>, ErrorCode> {
    let log = &partition.log;
    let read = match read_one(
        &broker.replicas,
        log,
        offset,
        READ_BYTES,
        isolation,
        Some(signal),
    )
    .await
    {
        Err(ErrorCode::OffsetOutOfRange) => {
            let start = log.readable().map_or(0, |it| it.start);
            partition.change(|deliveries| deliveries.pass_deleted(start));
            return Ok((offset < start).then(|| Labels::deleted_before(start)));
        }
        read => read?,
    };
    let labels = broker.shares.decoder.labels(&read, offset).await;
    Ok(Some(labels).filter(|it| it.end > offset))
}
