//! The bucket as one more source of intact records, so that a single node can repair its log.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::Broker;
use klamm_base::ids::Offset;
use klamm_base::tasks::wait_for_task;
use klamm_replica::partition::Partition;
use klamm_replica::uploaded::{Downloaded, UploadedRange, UploadedRead};
use klamm_replica::waiters::Signal;
use klamm_storage::scrub::Copied;

const COPY_BYTES: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);
/// A download that waits for memory raises no signal when old records may be dropped.
const RECHECK: Duration = Duration::from_millis(200);

pub(super) struct BucketSource<'a> {
    broker: &'a Arc<Broker>,
    stop: &'a CancellationToken,
    /// One manifest for the whole repair, because a later one may be compacted differently.
    uploaded: Option<UploadedRange>,
    has_failed: Cell<bool>,
}

impl<'a> BucketSource<'a> {
    pub fn new(
        broker: &'a Arc<Broker>,
        partition: &Partition,
        stop: &'a CancellationToken,
    ) -> Self {
        Self {
            broker,
            stop,
            uploaded: partition.all_uploaded(),
            has_failed: Cell::new(false),
        }
    }

    pub fn has(&self, offset: Offset) -> bool {
        let uploaded = self.uploaded.as_ref();
        uploaded.is_some_and(|it| (it.manifest.start..it.manifest.end).contains(&offset))
    }

    /// Whether the bucket should have had records, and has not provided them.
    pub fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    /// Call it from a thread that may block.
    pub fn copy(&self, offset: Offset) -> Option<Copied> {
        let mut range = self
            .uploaded
            .clone()
            .filter(|_| self.has(offset) && !self.has_failed())?;
        range.offsets.start = offset;
        let (broker, stop) = (self.broker.clone(), self.stop.clone());
        let reading = stop.run_until_cancelled_owned(timeout(TIMEOUT, read(broker, range)));
        let copied = wait_for_task(reading)
            .flatten()
            .and_then(Result::ok)
            .flatten();
        self.has_failed.set(copied.is_none());
        copied
    }
}

async fn read(broker: Arc<Broker>, range: UploadedRange) -> Option<Copied> {
    let signal = Arc::new(Signal::default());
    let mut copied = Copied {
        records: Default::default(),
        aborted: Vec::new(),
        log_end: range.offsets.end,
        purged_to: 0,
    };
    let mut wanted = UploadedRead {
        range,
        max_bytes: COPY_BYTES,
        at_least_one_batch: true,
    };
    while !wanted.range.offsets.is_empty() {
        match broker.replicas.read_uploaded(&wanted, Some(&signal)).ok()? {
            Downloaded::Records { records, aborted } => {
                (copied.records, copied.aborted) = (records, aborted);
                break;
            }
            Downloaded::NoneBefore(next) => wanted.range.offsets.start = next,
            Downloaded::NotYet => drop(timeout(RECHECK, signal.raised()).await),
        }
    }
    Some(copied)
}
