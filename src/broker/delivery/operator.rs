//! Lists and skips jobs for an operator. The leader loads their partition, also if no worker runs.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::deliveries::jobs::{CANCELLED_MAX, NotSkipped};
use super::labels::Label;
use super::partition::{SharePartition, isolation_of};
use super::scan;
use crate::Broker;
use klamm_base::config::ShareGroupConfig;
use klamm_base::ids::Offset;
use klamm_base::{ApiError, ErrorCode};
use klamm_coordinator::share_state::record::ShareKey;
use klamm_coordinator::share_state::shard::NO_START;
use klamm_protocol::jobs::{DescribeJobsResponse, Job};
use klamm_protocol::share_state::{PartitionState, SUMMARIZE};
use klamm_replica::waiters::Signal;

/// How long a list waits for the scans of a partition that was just loaded.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
const SKIP_TIMEOUT: Duration = Duration::from_secs(15);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

impl Broker {
    /// `None` if the group has not begun to read the partition. A load would decide where it begins.
    async fn begun_partition(
        self: &Arc<Self>,
        key: ShareKey,
        config: &Arc<ShareGroupConfig>,
    ) -> Result<Option<Arc<SharePartition>>, ErrorCode> {
        let asked = PartitionState::default();
        let summary = self.ask_share_coordinator::<SUMMARIZE>(&key, asked).await?;
        if summary.start_offset == NO_START {
            return Ok(None);
        }
        let partition = self.share_partition(key, config)?;
        partition.wait_stored(partition.confirm()).await?;
        Ok(Some(partition))
    }

    pub(crate) async fn describe_jobs(
        self: &Arc<Self>,
        key: ShareKey,
        config: &Arc<ShareGroupConfig>,
        limit: usize,
    ) -> Result<DescribeJobsResponse, ErrorCode> {
        let Some(partition) = self.begun_partition(key, config).await? else {
            return Ok(DescribeJobsResponse::default());
        };
        let (deadline, log_end) = (Instant::now() + LIST_TIMEOUT, partition.log_end(config));
        while !partition.inspect(|it| it.is_scanned(log_end))? && Instant::now() < deadline {
            sleep(LOOK_AGAIN).await;
        }
        let now = self.delivery_now();
        partition.inspect(|deliveries| deliveries.describe(limit, log_end, now))
    }

    /// Returns the job as it was, when its end is stored.
    pub(crate) async fn skip_job(
        self: &Arc<Self>,
        key: ShareKey,
        config: &Arc<ShareGroupConfig>,
        offset: Offset,
    ) -> Result<Job, ApiError> {
        let Some(partition) = self.begun_partition(key, config).await? else {
            let message = "the group has not begun to read this partition";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        };
        let deadline = Instant::now() + SKIP_TIMEOUT;
        let label = timeout_at(deadline, self.read_label(&partition, config, offset)).await;
        let label = label.map_err(|_| refusal(NotSkipped::Scanning))??;
        loop {
            let now = self.delivery_now();
            let changed = partition.change(|deliveries| deliveries.skip(offset, label, now));
            match changed.ok_or(ErrorCode::NotLeaderOrFollower)? {
                (Ok(job), write) => {
                    return match partition.wait_stored(write).await {
                        Ok(()) => Ok(job),
                        // A client would repeat a retriable error, and then be told that the job is complete.
                        Err(_) => Err(ApiError::new(
                            ErrorCode::UnknownServerError,
                            "the partition has lost its leader or its coordinator, so the job may or may not be skipped; run the command again",
                        )),
                    };
                }
                (Err(NotSkipped::Scanning), _) if Instant::now() < deadline => {
                    sleep(LOOK_AGAIN).await;
                }
                (Err(why), _) => return Err(refusal(why)),
            }
        }
    }

    async fn read_label(
        &self,
        partition: &SharePartition,
        config: &ShareGroupConfig,
        offset: Offset,
    ) -> Result<Option<Label>, ApiError> {
        let log_end = partition.log_end(config);
        if !(0..log_end).contains(&offset) {
            let message = format!(
                "there is no job at this offset: the group can read the partition only below offset {log_end}"
            );
            return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
        }
        let signal = Arc::new(Signal::default());
        loop {
            match scan::read(self, partition, offset, isolation_of(config), &signal).await? {
                Some(labels) => {
                    let found = labels.records.first().filter(|it| it.offset == offset);
                    return Ok(found.copied());
                }
                // The record is in the bucket.
                None => signal.raised().await,
            }
        }
    }
}

fn refusal(why: NotSkipped) -> ApiError {
    let message = match why {
        NotSkipped::NoRecord => {
            "there is no job at this offset: its record was removed or aborted, or is a transaction marker"
        }
        NotSkipped::Complete => "the job has already ended",
        NotSkipped::GivenUp => {
            "the job is already being archived, and waits for its dead letter to be written"
        }
        NotSkipped::NotReached => {
            "the group has not reached the job yet; try again when its workers have finished more of the earlier jobs"
        }
        NotSkipped::TooManyCancelled => &format!(
            "the partition already has {CANCELLED_MAX} canceled jobs after its oldest scheduled one; try again when that has run"
        ),
        NotSkipped::Scanning => "the leader is still reading the partition; try again in a minute",
    };
    ApiError::new(ErrorCode::InvalidRecordState, message.to_owned())
}
