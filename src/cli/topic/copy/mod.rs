//! `klamm topic copy`: copies the records of a topic to another topic, in the same cluster or
//! another.

mod progress;
mod target;

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;

use self::progress::{Progress, Stored};
use crate::connect::{Connect, RegistryOptions, TargetRegistry, existing_topic};
use crate::consume::transactions::{LEFT_OUT, warn_of_open};
use crate::error::{CliError, Result};
use crate::filter::FilterOptions;
use crate::output::{Format, note};
use crate::partitioner::PartitionerOption;
use crate::produce::CodecName;
use crate::runtime;
use crate::schema::lookup::PartName;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_client::bounds::{bounds, offsets_at};
use klamm_client::copy::takeover::take_over;
use klamm_client::copy::{Checkpoint, Conversion, CopyError, Run, SchemaIds, Side};
use klamm_client::metadata::Topic;
use klamm_client::offsets::IsolationLevel;
use klamm_client::producer::{Identity, ProducerOptions};
use klamm_client::words::plural;
use klamm_client::{Client, Producer, times};
use klamm_network::connection::Address;

/// Interval of progress commits.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "Copies the records that exist now, with their keys, values, headers and timestamps. Records of aborted transactions are left out. A TARGET that does not exist is created with the partitions and the configuration of SOURCE.

If both topics have the same number of partitions, each record keeps its partition number. Otherwise the key chooses the partition, and records without a key are spread over all partitions. The partitions of SOURCE are then merged by timestamp.

For another cluster, the command registers the schemas of the records there, and gives the copies the ids of that registry. A key with a new id goes to the partition of its new hash.

The command commits its progress in the cluster of SOURCE, in the group klamm-copy-to-TARGET, whose offsets do not expire. After an interruption, or when SOURCE has new records, the same command continues there and copies no record twice. Each filter has its own progress, so repeat the same absolute times. The command first waits until the records of the earlier run are replicated. After a run was killed or has failed, the next run needs READ on TARGET, and the last copied records must not have been compacted or deleted there.

Examples:
  klamm topic copy orders orders-backup
  klamm topic copy orders replay --since 11:00 --until 12:00 --key 4711
  klamm topic copy orders orders-wide --partitions 24
  klamm topic copy orders --to other-cluster:9092
  klamm topic copy orders orders-eu --to other-cluster:9092 --compression zstd"
)]
pub struct Copy {
    /// Topic to copy
    #[arg(value_name = "SOURCE")]
    source: String,
    /// Topic to copy to [default: with --to, the same name]
    #[arg(value_name = "TARGET", required_unless_present = "elsewhere")]
    target: Option<String>,
    /// Broker of the target cluster, if it is another one. The same credentials and TLS settings apply
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        group = "elsewhere"
    )]
    to: Vec<Address>,
    /// Instead of --to: a profile with the address, credentials and TLS settings of the target cluster
    #[arg(long, value_name = "NAME", group = "elsewhere")]
    to_profile: Option<String>,
    /// Number of partitions of TARGET [default: that of SOURCE, if TARGET is created]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    #[command(flatten)]
    partitioner: PartitionerOption,
    /// Accept a TARGET that has records from elsewhere, or from another filter
    #[arg(long)]
    append: bool,
    /// Copy schema ids as they are, for clusters whose registries have the same ids
    #[arg(long, requires = "elsewhere")]
    keep_schema_ids: bool,
    /// The parts of the records that have schemas, if their subjects are not named after SOURCE
    #[arg(
        long,
        value_enum,
        value_name = "PARTS",
        value_delimiter = ',',
        requires = "elsewhere",
        conflicts_with = "keep_schema_ids"
    )]
    with_schemas: Vec<PartName>,
    /// Compression of the batches
    #[arg(long, short = 'z', value_enum, value_name = "CODEC", default_value_t = CodecName::None)]
    compression: CodecName,
    #[command(flatten)]
    filter: FilterOptions,
    #[command(flatten)]
    registry: RegistryOptions,
    #[command(flatten)]
    target_registry: TargetRegistry,
}

/// A copy with its source and target.
struct Job {
    run: Run,
    progress: Progress,
    here: Arc<Client>,
    there: Arc<Client>,
    source: Topic,
    target: Topic,
    identity: Option<Identity>,
    /// Whether a batch of an earlier run may still arrive with this identity.
    is_inherited: bool,
    /// How to continue after an early end.
    again: String,
}

#[derive(Serialize)]
struct Summary<'a> {
    source: &'a str,
    target: &'a str,
    records: u64,
    partitions: usize,
}

impl Copy {
    pub async fn run(self, connect: &Connect, format: Format) -> Result {
        runtime::unless_interrupted(self.prepare(connect))
            .await?
            .run(format)
            .await
    }

    async fn prepare(self, connect: &Connect) -> Result<Job> {
        let selection = self.filter.selection(connect, &self.registry, None)?;
        let (here, other) = (
            connect.client(),
            match &self.to_profile {
                Some(name) => Some(connect.of_profile(name)?),
                None => (!self.to.is_empty()).then(|| connect.at(self.to.clone())),
            },
        );
        let there = other.as_ref().map_or_else(|| here.clone(), Connect::client);
        let source = existing_topic(&here, &self.source).await?;
        let name = self.target.as_ref().unwrap_or(&source.name);
        let (target, other_cluster) =
            target::open(&here, &there, &source, name, self.partitions).await?;
        let mut progress = Progress::new(
            &source,
            &target,
            other_cluster.clone(),
            &self.filter.criteria(),
        )?;
        let Stored {
            mut checkpoint,
            producer: earlier,
            rows,
        } = progress.stored(&here).await?;
        if self.keep_schema_ids && progress.has_changed_ids {
            return Err(CliError::failed_with_tip(
                format!(
                    "an earlier run has given the records in {name} other schema ids, so the registries differ"
                ),
                "leave out --keep-schema-ids, or copy to a new topic",
            ));
        }
        let mut conversion = Conversion {
            selection,
            schema_ids: None,
            source_partitions: source.partitions.len() as i32,
            target_partitions: target.partitions.len() as i32,
            partitioner: None,
        };
        if let Some(other) = other.filter(|_| other_cluster.is_some() && !self.keep_schema_ids) {
            let registries = (
                connect.registry(&self.registry)?,
                self.target_registry.open(&other)?,
            );
            let mut ids = SchemaIds::new(
                registries.0,
                registries.1,
                [source.name.clone(), name.clone()],
                note,
            );
            ids.parts = (!self.with_schemas.is_empty())
                .then(|| self.with_schemas.iter().map(|it| it.part()).collect());
            conversion.schema_ids = Some(ids);
        }
        if conversion.source_partitions != conversion.target_partitions {
            conversion.partitioner = self
                .partitioner
                .for_copy(progress.partitioner, (&here, &source), (&there, &target))
                .await?;
            progress.partitioner = conversion.partitioner;
        } else if conversion.schema_ids.is_some() {
            conversion.partitioner = self.partitioner.of(&here, &source).await.partitioner;
        }

        let takeover = take_over(&there, name, &partitions(&target), earlier).await?;
        if earlier.is_some() && !takeover.is_inherited {
            note(format!(
                "warning: the last run has not ended cleanly, and its producer in {name} cannot be looked up, which needs the READ permission and Kafka 2.8; a request that is still under way would be written twice"
            ));
        }
        for (to, log) in &takeover.bounds {
            if log.latest > 0 && !self.append && !checkpoint.targets.contains_key(&to.partition) {
                return Err(progress.is_in_use());
            }
            checkpoint.targets.entry(to.partition).or_insert(log.latest);
        }
        let merges = conversion.source_partitions != conversion.target_partitions;
        let ours = self
            .read_source(&here, &source, merges, &mut checkpoint)
            .await?;
        let theirs = Side {
            client: there.clone(),
            bounds: takeover.bounds,
        };
        let options = ProducerOptions {
            compression: self.compression.into(),
            compresses_to_fit: true,
            ..ProducerOptions::default()
        };
        let producer = Producer::start(
            there.clone(),
            target.clone(),
            &options,
            takeover.identity.clone(),
        );
        let run = Run::open(ours, theirs, &mut checkpoint, conversion, producer).await?;
        // The first checkpoint and the producer are committed before the first record is copied.
        // Runs with the same producer id exclude each other by their sequence numbers.
        let expected = (!takeover.is_inherited).then_some(&rows);
        progress
            .begin(&here, &checkpoint, takeover.identity.as_ref(), expected)
            .await?;
        Ok(Job {
            run,
            progress,
            here,
            there,
            source,
            target,
            identity: takeover.identity,
            is_inherited: takeover.is_inherited,
            again: self.again(),
        })
    }

    /// Adds the partitions that the checkpoint lacks.
    async fn read_source(
        &self,
        here: &Arc<Client>,
        source: &Topic,
        merges: bool,
        checkpoint: &mut Checkpoint,
    ) -> Result<Side> {
        let all = partitions(source);
        // A record that an open transaction holds back can be older than those of its key in another partition.
        let (isolation, effect) = match merges {
            true => (
                IsolationLevel::ReadUncommitted,
                "so the copy waits until it has ended",
            ),
            false => (IsolationLevel::ReadCommitted, LEFT_OUT),
        };
        warn_of_open(here, &all, effect).await?;
        let bounds = bounds(here, &all, isolation).await?;
        let firsts = match self.filter.since {
            Some(since) => offsets_at(here, &all, since, isolation).await?,
            None => Default::default(),
        };
        for (from, log) in &bounds {
            let first = match firsts.get(from) {
                Some(..0) => log.latest,
                first => first.map_or(log.earliest, |it| log.latest.min(*it)),
            };
            let lost = log.earliest - *checkpoint.sources.entry(from.partition).or_insert(first);
            if lost > 0 {
                note(format!(
                    "warning: {} of {from} were deleted before they were copied",
                    plural(lost, "record")
                ));
            }
        }
        Ok(Side {
            client: here.clone(),
            bounds,
        })
    }

    fn again(&self) -> String {
        let bounds = [("since", self.filter.since), ("until", self.filter.until)].into_iter();
        let times = String::from_iter(
            bounds.filter_map(|(name, at)| Some(format!(" --{name} {}", times::shown(at?)))),
        );
        let with = if times.is_empty() { "" } else { ", with" };
        format!("the same command again to copy the rest{with}{times}")
    }
}

fn partitions(topic: &Topic) -> Vec<TopicPartition> {
    let numbers = topic.partitions.iter().map(|it| it.partition);
    numbers
        .map(|number| TopicPartition::new(&*topic.name, number))
        .collect()
}

impl From<CopyError> for CliError {
    fn from(error: CopyError) -> Self {
        let tip = match error {
            CopyError::Client(error) | CopyError::Rejected(error) => return error.into(),
            CopyError::Registry(error) => return error.into(),
            CopyError::Truncated(..) => "copy the topic again, to a new one",
            CopyError::Deleted(_) => "run the same command again to continue after them",
            CopyError::NotRegistered(..) => {
                "--to-registry specifies the registry of the target. If both clusters use the same ids, add --keep-schema-ids"
            }
            CopyError::ForeignSchema { .. } => {
                "specify the parts that have schemas, as in --with-schemas value. If none has, add --keep-schema-ids"
            }
            CopyError::UnknownSchema(_) => {
                "--registry specifies the registry of the source. If both clusters use the same ids, add --keep-schema-ids"
            }
        };
        Self::failed_with_tip(error.to_string(), tip)
    }
}

impl Job {
    async fn run(mut self, format: Format) -> Result {
        let bar = progress_bar(self.run.remaining());
        let copied = tokio::select! {
            copied = self.copy(&bar) => copied,
            () = runtime::interrupted() => Err(CliError::Interrupted),
        };
        bar.finish_and_clear();
        if let Some(mut checkpoint) = self.settle().await? {
            // Batches of the earlier run may still arrive in partitions that this one has not reached.
            let producer = self
                .identity
                .as_ref()
                .filter(|_| self.is_inherited && copied.is_err());
            if producer.is_none() {
                // The next run then need not read what others have written meanwhile.
                let ends = bounds(
                    &self.there,
                    &partitions(&self.target),
                    IsolationLevel::ReadUncommitted,
                )
                .await?;
                checkpoint
                    .targets
                    .extend(ends.iter().map(|(it, log)| (it.partition, log.latest)));
            }
            self.progress
                .commit(&self.here, &checkpoint, producer)
                .await?;
        }
        let summary = Summary {
            source: &self.source.name,
            target: &self.target.name,
            records: self.run.records,
            partitions: self.target.partitions.len(),
        };
        if matches!(copied, Ok(()) | Err(CliError::Interrupted)) {
            format.print(&summary, || {
                let (records, partitions) = (
                    plural(summary.records as i64, "record"),
                    plural(summary.partitions as i64, "partition"),
                );
                format!(
                    "Copied {records} of {} to {}, in {partitions}.\n",
                    summary.source, summary.target
                )
            })?;
        }
        if matches!(copied, Err(CliError::Interrupted)) {
            note(format!("Run {}.", self.again));
        }
        copied
    }

    async fn copy(&mut self, bar: &ProgressBar) -> Result {
        let (total, mut committed) = (self.run.remaining(), Instant::now());
        while self.run.step().await? {
            bar.set_position(total - self.run.remaining());
            if committed.elapsed() >= COMMIT_INTERVAL {
                if let Some(checkpoint) = self.settle().await? {
                    self.progress
                        .commit(&self.here, &checkpoint, self.identity.as_ref())
                        .await?;
                }
                committed = Instant::now();
            }
        }
        Ok(())
    }

    async fn settle(&mut self) -> Result<Option<Checkpoint>> {
        self.progress.has_changed_ids |= self.run.has_changed_ids();
        let error = match self.run.settle().await {
            Err(CopyError::Rejected(error))
                if self.is_inherited
                    && error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) =>
            {
                format!(
                    "another run of this copy has written to {} meanwhile",
                    self.target.name
                )
            }
            Err(error) => error.to_string(),
            Ok(checkpoint) => return Ok(checkpoint),
        };
        let done = plural(self.run.records as i64, "record");
        Err(CliError::failed_with_tip(
            format!("{error}; {done} were copied before"),
            format!("run {}", self.again),
        ))
    }
}

/// Visible only on terminals.
fn progress_bar(offsets: u64) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(offsets), ProgressDrawTarget::stderr());
    let style = "{wide_bar} {human_pos}/{human_len} records {per_sec} {eta}";
    bar.with_style(ProgressStyle::with_template(style).expect("the template is well-formed"))
}
