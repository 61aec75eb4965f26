//! `klamm topic copy`: copies the records of a topic to another topic, in the same cluster or
//! another.

mod target;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;

use self::target::Target;
use crate::connect::existing_topic;
use crate::consume::transactions::warn_of_open;
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use crate::produce::CodecName;
use crate::runtime;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_client::bounds::bounds;
use klamm_client::copy::resume::{Checkpoint, Copied, UnderWay};
use klamm_client::copy::takeover::take_over;
use klamm_client::copy::{CopyError, Partition, catch_up, feed};
use klamm_client::offsets::IsolationLevel;
use klamm_client::producer::{Deliveries, Delivery, Identity, ProducerOptions};
use klamm_client::words::plural;
use klamm_client::{Client, Producer};
use klamm_network::connection::{Address, ClientError};

/// Interval of progress commits.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "Copies the records that exist now, each to the partition of the same number, with its key, value, headers and timestamp. Records of aborted transactions are left out. A TARGET that does not exist is created with the partitions and the configuration of SOURCE.

The command commits its progress in the cluster of SOURCE, in the group klamm-copy-to-TARGET, whose offsets do not expire. After an interruption, or when SOURCE has new records, the same command continues there and copies no record twice. It first waits until the records of the earlier run are replicated. After a run was killed or has failed, the next one needs the right to read TARGET, which must not have compacted or deleted the last copies.

Examples:
  klamm topic copy orders orders-backup
  klamm topic copy orders --to other-cluster:9092
  klamm topic copy orders orders-eu --to other-cluster:9092 --compression zstd"
)]
pub struct Copy {
    /// Topic to copy
    #[arg(value_name = "SOURCE")]
    source: String,
    /// Topic to copy to [default: with --to, the same name]
    #[arg(value_name = "TARGET", required_unless_present = "to")]
    target: Option<String>,
    /// Broker of the target cluster, if it is another one
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    to: Vec<Address>,
    /// Compression of the batches
    #[arg(long, short = 'z', value_enum, value_name = "CODEC", default_value_t = CodecName::None)]
    compression: CodecName,
}

/// A copy with its source and target.
struct Job {
    here: Arc<Client>,
    there: Arc<Client>,
    source: String,
    target: Target,
    options: ProducerOptions,
    identity: Option<Identity>,
    /// Whether a batch of an earlier run may still arrive with this identity.
    is_inherited: bool,
    partitions: BTreeMap<i32, Partition>,
}

#[derive(Serialize)]
struct Summary<'a> {
    source: &'a str,
    target: &'a str,
    records: u64,
    partitions: usize,
}

impl Copy {
    pub async fn run(self, here: Arc<Client>, format: Format) -> Result {
        let job = runtime::unless_interrupted(self.prepare(here)).await?;
        job.run(format).await
    }

    async fn prepare(self, here: Arc<Client>) -> Result<Job> {
        let there = match self.to.is_empty() {
            true => here.clone(),
            false => Arc::new(Client::of_one_cluster(self.to, here.options().clone())),
        };
        let source = existing_topic(&here, &self.source).await?;
        let name = self.target.unwrap_or_else(|| source.name.clone());
        let target = Target::open(&here, &there, &source, &name).await?;
        let stored = target.stored(&here).await?;

        let all = |topic: &str| -> Vec<TopicPartition> {
            let numbers = source.partitions.iter().map(|p| p.partition);
            numbers
                .map(|partition| TopicPartition::new(topic, partition))
                .collect()
        };
        let (ours, theirs) = (all(&source.name), all(&name));
        let takeover = take_over(&there, &name, &theirs, stored.producer).await?;
        if stored.producer.is_some() && !takeover.is_inherited {
            note(format!(
                "warning: the last run has not ended cleanly, and its producer in {name} cannot be looked up, which needs the right to read and Kafka 2.8; a request that is still under way would be written twice"
            ));
        }
        warn_of_open(&here, &ours, "").await?;
        let ours = bounds(&here, &ours, IsolationLevel::ReadCommitted).await?;
        let mut partitions = BTreeMap::new();
        let mut unknown = BTreeMap::new();
        for ((from, ours), (to, theirs)) in ours.into_iter().zip(takeover.bounds) {
            let checkpoint = match stored.checkpoints.get(&from.partition) {
                Some(checkpoint) => *checkpoint,
                None if theirs.latest == 0 => Checkpoint {
                    source: ours.earliest,
                    target: 0,
                },
                None => return Err(target.is_in_use()),
            };
            if checkpoint.source < ours.earliest {
                let lost = ours.earliest - checkpoint.source;
                note(format!(
                    "warning: {} of {from} were deleted before they were copied",
                    plural(lost, "record")
                ));
            }
            let begin = checkpoint.target.max(theirs.earliest);
            if begin < theirs.latest {
                unknown.insert(to, (begin, theirs.latest));
            }
            let partition = Partition {
                position: checkpoint.source.clamp(ours.earliest, ours.latest),
                end: ours.latest,
                copied: Copied::default(),
                under_way: UnderWay::default(),
                checkpoint: Some(checkpoint),
            };
            partitions.insert(from.partition, partition);
        }
        let begins: BTreeMap<_, _> = unknown
            .iter()
            .map(|(to, range)| (to.partition, range.0))
            .collect();
        for (number, copied) in catch_up::copied(&there, unknown).await? {
            let partition = partitions
                .get_mut(&number)
                .expect("both topics have the same partitions");
            partition.copied = copied;
            let from = TopicPartition::new(source.name.as_str(), number);
            partition.skip_deleted(&here, from, begins[&number]).await?;
        }
        let job = Job {
            here,
            there,
            source: source.name,
            target,
            options: ProducerOptions {
                compression: self.compression.into(),
                compresses_to_fit: true,
                ..ProducerOptions::default()
            },
            identity: takeover.identity,
            is_inherited: takeover.is_inherited,
            partitions,
        };
        // The first checkpoint and the producer are committed before the first record is copied.
        let first = job
            .partitions
            .iter()
            .filter_map(|(n, p)| Some((*n, p.checkpoint?)));
        job.commit(first.collect()).await?;
        Ok(job)
    }
}

impl From<CopyError> for CliError {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Client(error) => error.into(),
            CopyError::Truncated(..) => {
                Self::failed_with_tip(error.to_string(), "copy the topic again, to a new one")
            }
            CopyError::Deleted(_) => Self::failed_with_tip(
                error.to_string(),
                "run the same command again to continue after them",
            ),
        }
    }
}

impl Job {
    async fn run(mut self, format: Format) -> Result {
        let total: i64 = self.partitions.values().map(|p| p.end - p.position).sum();
        let progress = progress_bar(total as u64);
        let partitions = RefCell::new(std::mem::take(&mut self.partitions));
        let lookup = async { Ok(self.there.topic(&self.target.name, false).await?) };
        let topic = runtime::unless_interrupted(lookup).await?;
        let (producer, deliveries) = Producer::start(
            self.there.clone(),
            topic,
            &self.options,
            self.identity.clone(),
        );
        let feeding = async {
            tokio::select! {
                fed = feed(&self.here, &self.source, producer, &partitions) => fed.map(|()| false).map_err(CliError::from),
                () = runtime::interrupted() => Ok(true),
            }
        };
        let told = self.follow(deliveries, &partitions, &progress);
        let outcome = tokio::try_join!(feeding, told);
        progress.finish_and_clear();
        let (interrupted, records) = outcome?;
        let mut partitions = partitions.into_inner();
        if interrupted && self.is_inherited {
            // Batches of the earlier run may still arrive in partitions that this one has not reached.
            self.commit(take_checkpoints(&mut partitions)).await?;
        } else {
            self.commit_ends(&partitions).await?;
        }
        let summary = Summary {
            source: &self.source,
            target: &self.target.name,
            records,
            partitions: partitions.len(),
        };
        let copied = format!(
            "Copied {} of {} to {}, in {}.",
            plural(records as i64, "record"),
            self.source,
            self.target.name,
            plural(partitions.len() as i64, "partition")
        );
        format.print(&summary, || format!("{copied}\n"))?;
        match interrupted {
            true => {
                note("Run the same command again to copy the rest.");
                Err(CliError::Interrupted)
            }
            false => Ok(()),
        }
    }

    /// Counts the records that the target has acknowledged, and commits checkpoints.
    async fn follow(
        &self,
        mut deliveries: Deliveries,
        partitions: &RefCell<BTreeMap<i32, Partition>>,
        progress: &ProgressBar,
    ) -> Result<u64> {
        let (mut records, mut committed) = (0, Instant::now());
        let mut failure: Option<ClientError> = None;
        while let Some(Delivery {
            partition,
            records: count,
            result,
        }) = deliveries.next().await
        {
            match result {
                Ok(delivered) => {
                    records += count as u64;
                    let mut partitions = partitions.borrow_mut();
                    let partition = partitions.get_mut(&partition).expect("it was sent to");
                    let acknowledged = partition
                        .under_way
                        .acknowledge(count as u64, delivered.base_offset);
                    partition.checkpoint = acknowledged.or(partition.checkpoint);
                }
                Err(error) => {
                    failure.get_or_insert(error);
                }
            }
            progress.inc(count as u64);
            if committed.elapsed() >= COMMIT_INTERVAL {
                committed = Instant::now();
                let checkpoints = take_checkpoints(&mut partitions.borrow_mut());
                self.commit(checkpoints).await?;
            }
        }
        match failure {
            None => Ok(records),
            Some(error) => {
                let checkpoints = take_checkpoints(&mut partitions.borrow_mut());
                self.commit(checkpoints).await?;
                let done = plural(records as i64, "record");
                let is_overtaken =
                    self.is_inherited && error.code() == Some(ErrorCode::OutOfOrderSequenceNumber);
                let error = if is_overtaken {
                    format!(
                        "another run of this copy has written to {} meanwhile",
                        self.target.name
                    )
                } else {
                    error.to_string()
                };
                Err(CliError::failed_with_tip(
                    format!("{error}; {done} were copied before"),
                    "run the same command again to copy the rest",
                ))
            }
        }
    }

    async fn commit(&self, checkpoints: BTreeMap<i32, Checkpoint>) -> Result {
        let producer = self.identity.as_ref();
        self.target.commit(&self.here, checkpoints, producer).await
    }

    /// Everything sent was acknowledged, so the ends of the target are valid checkpoints.
    async fn commit_ends(&self, partitions: &BTreeMap<i32, Partition>) -> Result {
        let named = |number: &i32| TopicPartition::new(self.target.name.as_str(), *number);
        let targets: Vec<_> = partitions.keys().map(named).collect();
        let ends = bounds(&self.there, &targets, IsolationLevel::ReadUncommitted).await?;
        let checkpoint = |(number, partition): (&i32, &Partition)| {
            let checkpoint = Checkpoint {
                source: partition.position,
                target: ends.get(&named(number))?.latest,
            };
            Some((*number, checkpoint))
        };
        // A partition that was interrupted during the comparison keeps its checkpoint.
        let compared = partitions
            .iter()
            .filter(|(_, it)| it.copied.is_empty() || it.position == it.end);
        let checkpoints = compared.filter_map(checkpoint).collect();
        self.target.commit(&self.here, checkpoints, None).await
    }
}

fn take_checkpoints(partitions: &mut BTreeMap<i32, Partition>) -> BTreeMap<i32, Checkpoint> {
    let each = partitions.iter_mut();
    each.filter_map(|(number, partition)| Some((*number, partition.checkpoint.take()?)))
        .collect()
}

/// Visible only on terminals.
fn progress_bar(offsets: u64) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(offsets), ProgressDrawTarget::stderr());
    let style = "{wide_bar} {human_pos}/{human_len} records {per_sec} {eta}";
    bar.with_style(ProgressStyle::with_template(style).expect("the template is well-formed"))
}
