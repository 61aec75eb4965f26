//! Downloads the records that a replica lacks although its topic is not tiered (decision 0064).
//!
//! Each replica reads the bucket itself, through the cache that consumers use. That applies their limits on
//! memory and rate. Partitions take turns, one [window](Refill) at a time.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};

use crate::Tier;
use crate::troubles::Failing;
use klamm_base::concerns::Concern;
use klamm_base::ids::TopicPartition;
use klamm_base::tasks::{Subtasks, blocking};
use klamm_base::time::Mono;
use klamm_client::words::plural;
use klamm_protocol::node_state::DOWNLOADING;
use klamm_replica::partition::Partition;
use klamm_replica::uploaded::{Downloaded, UploadedRead};
use klamm_replica::waiters::Signal;
use klamm_storage::refill::{Refill, RefillError};

const PARALLEL_WINDOWS: usize = 8;
const READ_BYTES: usize = 1 << 20;
/// A download that waits for memory raises no signal when old records may be dropped.
const RECHECK: Duration = Duration::from_millis(200);
/// The least time between two searches for work.
const ROUND: Duration = Duration::from_millis(500);
/// The metadata changes whenever a replica begins to lack records, but may reach its leader later.
const IDLE_ROUND: Duration = Duration::from_secs(60);
/// How often a window waits for a round before it is given up, for the store or for markers.
const MAX_ROUNDS: u32 = 6;
const FAILING: &str = "bucket-download-fails";

#[derive(Debug, thiserror::Error)]
enum WindowError {
    #[error("the bucket does not provide offset {0}")]
    Unreadable(i64),
    #[error("the transaction at offset {0} has no marker yet")]
    Unmarked(i64),
    #[error(transparent)]
    Log(#[from] RefillError),
}

struct Failure {
    failing: Option<Failing>,
    advice: &'static str,
}

impl WindowError {
    fn advice(&self) -> &'static str {
        match self {
            Self::Log(RefillError::NoRoom(_)) => {
                "Add disk space, or let the records stay in the bucket with local.retention.ms or local.retention.bytes."
            }
            Self::Log(RefillError::Contradiction(_) | RefillError::Misfit(_)) => {
                "Let the records stay in the bucket with local.retention.ms, or wait until they have expired."
            }
            _ => {
                "The node keeps trying. Its log and the other problems in `klamm cluster status` may show the cause."
            }
        }
    }
}

impl Tier {
    /// Never returns.
    pub(crate) async fn refill(self: Arc<Self>) {
        let mut failures = BTreeMap::<TopicPartition, Failure>::new();
        let (mut windows, mut busy) = (Subtasks::default(), HashSet::new());
        loop {
            let seen = self.broker.metadata.image().offset();
            let wanting = self.wanting_refill().await;
            let next_round = Instant::now() + ROUND;
            let names: HashSet<&TopicPartition> = wanting.iter().map(|it| it.name()).collect();
            failures.retain(|name, _| names.contains(name));
            let now = self.broker.clock.mono();
            self.broker
                .concerns()
                .replace(FAILING, self.refill_concern(&failures, now));
            self.name_downloads(&names);
            if wanting.is_empty() && busy.is_empty() {
                sleep_until(next_round).await;
                let changed = self.broker.metadata.wait_until(|it| it.offset() != seen);
                let _ = timeout(IDLE_ROUND, changed).await;
                continue;
            }
            let mut queue: VecDeque<Arc<Partition>> = wanting.into();
            queue.retain(|it| {
                !busy.contains(it.name())
                    && !failures
                        .get(it.name())
                        .and_then(|it| it.failing.as_ref())
                        .is_some_and(|it| it.is_pausing(now))
            });
            loop {
                while windows.count() < PARALLEL_WINDOWS
                    && let Some(partition) = queue.pop_front()
                {
                    busy.insert(partition.name().clone());
                    let tier = self.clone();
                    windows.start(async move { (tier.refill_window(&partition).await, partition) });
                }
                let (result, partition) = tokio::select! {
                    Some(done) = windows.join_next() => done,
                    () = sleep_until(next_round) => break,
                };
                busy.remove(partition.name());
                match result {
                    Ok(has_more) => {
                        failures.remove(partition.name());
                        queue.extend(has_more.then_some(partition));
                    }
                    Err(error) => self.note_refill_failure(&mut failures, partition.name(), &error),
                }
            }
        }
    }

    async fn wanting_refill(&self) -> Vec<Arc<Partition>> {
        let broker = self.broker.clone();
        blocking(move || {
            let topics = broker.replicas.topics().into_iter();
            let topics = topics.filter(|topic| topic.config().is_refilled());
            let hosted = topics.flat_map(|topic| topic.partitions()).flatten();
            hosted
                .filter(|it| !it.is_stuck() && it.wants_refill())
                .collect()
        })
        .await
    }

    fn name_downloads(&self, partitions: &HashSet<&TopicPartition>) {
        let concern = partitions.iter().min().map(|first| Concern {
            problem: format!(
                "Node {} is downloading the older records of {} from the bucket, such as {first}.",
                self.broker.id,
                plural(partitions.len() as i64, "partition")
            ),
            advice: "Until that has ended, consumers read these records from the bucket.".into(),
        });
        self.broker
            .concerns()
            .replace(DOWNLOADING, concern.map(|it| (String::new(), it)));
    }

    fn note_refill_failure(
        &self,
        failures: &mut BTreeMap<TopicPartition, Failure>,
        partition: &TopicPartition,
        error: &WindowError,
    ) {
        let failure = failures.entry(partition.clone()).or_insert(Failure {
            failing: None,
            advice: "",
        });
        failure.advice = error.advice();
        if Failing::note(
            &mut failure.failing,
            error.to_string(),
            self.broker.clock.mono(),
        ) {
            warn!(%partition, %error, "cannot download records from the bucket; retrying");
        }
    }

    fn refill_concern(
        &self,
        failures: &BTreeMap<TopicPartition, Failure>,
        now: Mono,
    ) -> Option<(String, Concern)> {
        let mut lasting = failures.iter().filter_map(|(name, failure)| {
            let failing = failure.failing.as_ref()?;
            failing
                .is_lasting(now)
                .then_some((name, &failing.why, failure.advice))
        });
        let (name, why, advice) = lasting.next()?;
        let others = match lasting.count() {
            0 => String::new(),
            count => format!(" Further partitions with a failed download: {count}."),
        };
        let concern = Concern {
            problem: format!(
                "Node {} cannot download the older records of {name} from the bucket: {why}.{others}",
                self.broker.id
            ),
            advice: advice.into(),
        };
        Some((String::new(), concern))
    }

    /// Returns whether the partition lacks more records.
    async fn refill_window(&self, partition: &Arc<Partition>) -> Result<bool, WindowError> {
        let (owner, now) = (partition.clone(), self.broker.record_time());
        let Some(mut window) = blocking(move || Refill::begin(&*owner, now)).await? else {
            return Ok(false);
        };
        let signal = Arc::new(Signal::default());
        let mut failed_reads = 0;
        while !window.rest().is_empty() {
            let (owner, offsets) = (partition.clone(), window.rest());
            let looking = move || owner.all_uploaded().filter(|_| owner.wants_refill());
            // Each read takes the newest manifest, because earlier ones are deleted.
            let Some(mut range) = blocking(looking).await else {
                return Ok(false);
            };
            range.offsets = offsets;
            let wanted = UploadedRead {
                range,
                max_bytes: READ_BYTES,
                at_least_one_batch: true,
            };
            match self.broker.replicas.read_uploaded(&wanted, Some(&signal)) {
                Ok(Downloaded::Records { records, aborted }) => {
                    failed_reads = 0;
                    window =
                        blocking(move || window.add(&records, &aborted).map(|()| window)).await?;
                }
                Ok(Downloaded::NoneBefore(offset)) => window.skip_to(offset),
                Ok(Downloaded::NotYet) => drop(timeout(RECHECK, signal.raised()).await),
                Err(_) if failed_reads < MAX_ROUNDS => {
                    failed_reads += 1;
                    sleep(ROUND).await;
                }
                Err(_) => return Err(WindowError::Unreadable(window.rest().start)),
            }
        }
        self.commit_window(partition, window).await?;
        let (broker, owner) = (self.broker.clone(), partition.clone());
        let has_more = blocking(move || {
            (broker.replication.following).report_start(owner.topic_id(), owner.name().partition);
            owner.with_log(|log| log.to_refill().is_some()) == Some(true)
        });
        let has_more = has_more.await;
        if !has_more {
            info!(partition = %partition.name(), "downloaded the records that were only in the bucket");
        }
        Ok(has_more)
    }

    async fn commit_window(
        &self,
        partition: &Arc<Partition>,
        mut window: Refill,
    ) -> Result<(), WindowError> {
        let mut attempts = 0;
        loop {
            let (broker, owner) = (self.broker.clone(), partition.clone());
            let finishing = move || {
                let unmarked = window.finish(&broker.cleaner, &*owner)?;
                // Not at the first attempt: the high watermark of a new leader may be below the markers.
                if attempts == 1 {
                    owner.append_lost_markers(&unmarked, broker.record_time());
                }
                Ok::<_, RefillError>(unmarked.first().map(|txn| (window, txn.first_offset)))
            };
            let Some((unfinished, offset)) = blocking(finishing).await? else {
                return Ok(());
            };
            if attempts == MAX_ROUNDS {
                return Err(WindowError::Unmarked(offset));
            }
            window = unfinished;
            attempts += 1;
            sleep(ROUND).await;
        }
    }
}
