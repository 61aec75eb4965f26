//! `klamm share pending` and `klamm share skip`: an operator handles single jobs.

use clap::Args;
use serde_json::json;

use crate::connect::meant_partitions;
use crate::connect::{Connect, RegistryOptions};
use crate::error::{CliError, Result};
use crate::filter::FilterOptions;
use crate::group::explain;
use crate::output::{Format, Table, note, or_dash};
use crate::partitions::TopicPartitions;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::words::argument;
use klamm_client::Client;
use klamm_client::jobs::{MOST_LISTED, PendingJob, PendingJobs, SkippedJob};
use klamm_client::times;
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "The list begins with the jobs that block the most other jobs of their key. It ends with the scheduled jobs, the earliest first. Jobs that only wait for their turn are left out. A filter needs READ on the topics.

'klamm consume TOPIC --partition N --offset OFFSET --max-messages 1' shows a job.

Examples:
  klamm share pending workers
  klamm share pending workers --key 4711
  klamm share pending workers --topic jobs:3 --limit 1000 --output json"
)]
pub struct Pending {
    /// Share group with the jobs
    #[arg(value_name = "GROUP")]
    group: String,
    /// Only these topics, each with or without partitions
    #[arg(long, short, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<TopicPartitions>,
    /// List at most this many scheduled jobs, and at most this many other jobs
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=i64::from(MOST_LISTED)))]
    limit: u16,
    #[command(flatten)]
    filter: FilterOptions,
    #[command(flatten)]
    registry: RegistryOptions,
}

#[derive(Args)]
#[command(
    after_help = "The group archives the job, and delivers the next job of its key. If the group has a dead-letter topic, it writes a dead letter. 'klamm share redrive --skipped-jobs' sends that dead letter back, unless the job was scheduled and had never run. The record stays in its topic, and other groups still get it.

A worker that has the job now may still finish it.

Examples:
  klamm share skip workers jobs:0 17"
)]
pub struct Skip {
    /// Share group that should not get the job
    #[arg(value_name = "GROUP")]
    group: String,
    /// Topic and partition of the job
    #[arg(value_name = "TOPIC:PARTITION")]
    partition: TopicPartitions,
    /// Offset of the job, as 'klamm share pending' shows it
    #[arg(value_name = "OFFSET")]
    offset: Offset,
    /// Show the job; change nothing
    #[arg(long)]
    dry_run: bool,
}

async fn require_share_group(client: &Client, group: &str) -> Result {
    match client.describe_group(group).await {
        Ok(description) if description.is_share() => Ok(()),
        Ok(_) => Err(CliError::failed_with_tip(
            format!("group {group} is not a share group"),
            "a consumer group has only one offset in each partition; 'klamm group reset-offsets' moves it",
        )),
        Err(error) => Err(explain(client, group, error).await),
    }
}

impl Pending {
    pub async fn run(self, connect: &Connect, format: Format) -> Result {
        let (client, mut selection) = (
            &connect.client(),
            self.filter.selection(connect, &self.registry, None)?,
        );
        require_share_group(client, &self.group).await?;
        let mut chosen = Vec::new();
        if !self.topic.is_empty() {
            chosen = meant_partitions(client, &self.topic).await?;
        }
        chosen.sort();
        let is_wanted = |it: &TopicPartition| chosen.is_empty() || chosen.binary_search(it).is_ok();
        let limit = if selection.is_some() {
            MOST_LISTED
        } else {
            self.limit
        };
        let mut pending = client.pending_jobs(&self.group, is_wanted, limit).await?;
        if selection.is_some() {
            pending
                .read_records(client.clone(), selection.as_mut())
                .await?;
            pending.keep_page(0, self.limit.into());
        }
        let is_empty = pending.unfinished.is_empty() && pending.scheduled.is_empty();
        format.print(&pending, || match is_empty && selection.is_some() {
            true => "No listed job matches the filter.\n".into(),
            false => table(&pending),
        })?;
        if !format.is_json() {
            self.add_notes(&pending);
        }
        if pending.gaps.is_empty() {
            Ok(())
        } else {
            Err(CliError::Incomplete("the list"))
        }
    }

    fn add_notes(&self, pending: &PendingJobs) {
        let omitted = pending.omitted();
        if omitted > 0 {
            let jobs = plural(omitted, "job");
            note(format!(
                "The list leaves out {jobs}. --limit and --topic show more."
            ));
        }
        if pending.unreached_count > 0 {
            let jobs = plural(pending.unreached_count, "later job");
            note(format!(
                "The group has not reached {jobs} yet, so scheduled ones among them are not listed."
            ));
        }
        let mut jobs = pending.unfinished.iter().chain(&pending.scheduled);
        if jobs.any(|it| it.state != "archiving") {
            let group = argument(&self.group, "GROUP");
            note(format!(
                "`klamm share skip {group} TOPIC:PARTITION OFFSET` skips a job."
            ));
        }
        pending.gaps.iter().for_each(note);
    }
}

fn table(pending: &PendingJobs) -> String {
    let jobs = Vec::from_iter(pending.unfinished.iter().chain(&pending.scheduled));
    if jobs.is_empty() && pending.gaps.is_empty() {
        return "No job that the group has reached is blocking, failed, locked or scheduled.\n"
            .into();
    }
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        ">OFFSET",
        "STATE",
        ">DELIVERIES",
        ">BLOCKS",
        "UNTIL",
    ]);
    for job in jobs {
        table.row([
            job.topic.clone(),
            job.partition.to_string(),
            job.offset.to_string(),
            job.state.to_owned(),
            job.delivery_count.to_string(),
            job.blocked_jobs.to_string(),
            or_dash(job.until.map(times::shown)),
        ]);
    }
    table.render()
}

impl Skip {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let partitions = meant_partitions(client, std::slice::from_ref(&self.partition)).await?;
        let [partition] = &partitions[..] else {
            let topic = &self.partition.topic;
            return Err(CliError::Usage(format!(
                "specify one partition, as in {topic}:0"
            )));
        };
        require_share_group(client, &self.group).await?;
        if self.dry_run {
            return self.preview(client, partition, format).await;
        }
        let skipped = client.skip_job(&self.group, partition, self.offset).await?;
        format.print(&skipped, || text(&skipped))
    }

    async fn preview(&self, client: &Client, partition: &TopicPartition, format: Format) -> Result {
        let is_wanted = |it: &TopicPartition| it == partition;
        let mut pending = client
            .pending_jobs(&self.group, is_wanted, MOST_LISTED)
            .await?;
        pending.unfinished.retain(|job| job.offset == self.offset);
        pending.scheduled.retain(|job| job.offset == self.offset);
        let job = pending.unfinished.first().or(pending.scheduled.first());
        let place = format!(
            "offset {} of {}:{}",
            self.offset, partition.topic, partition.partition
        );
        pending.gaps.iter().for_each(note);
        format.print(&json!({ "skipped": false, "job": job }), || match job {
            Some(_) => format!("Would skip the job at {place}.\n{}", table(&pending)),
            None => format!(
                "Would skip the job at {place}, unless it is finished or the group has not reached it. 'klamm share pending' does not list it.\n"
            ),
        })
    }
}

fn text(skipped: &SkippedJob) -> String {
    let PendingJob {
        ref topic,
        partition,
        offset,
        state,
        ..
    } = skipped.job;
    let what = match state {
        "scheduled" => "Canceled the scheduled job",
        _ => "Skipped the job",
    };
    let letter = if skipped.has_dead_letter {
        "with"
    } else {
        "without"
    };
    let mut text =
        format!("{what} at offset {offset} of {topic}:{partition}, {letter} a dead letter.\n");
    if skipped.job.blocked_jobs > 0 {
        let jobs = plural(skipped.job.blocked_jobs, "job");
        text += &format!("It had blocked {jobs} of its key.\n");
    }
    if skipped.job.consumer_id.is_some() {
        text += "A worker had the job, and may still finish it.\n";
    }
    text
}
