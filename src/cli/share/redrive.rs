//! `klamm share redrive`: sends dead letters back to the partitions that they came from.

use std::pin::pin;
use std::sync::Arc;

use clap::Args;

use crate::connect::existing_topic;
use crate::connect::{Connect, RegistryOptions};
use crate::error::{CliError, Result};
use crate::filter::FilterOptions;
use crate::outcome::tell_failures;
use crate::output::{Format, note};
use crate::runtime::{interrupted, unless_interrupted};
use klamm_base::ErrorCode;
use klamm_base::config::group::dead_letter_topic;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::consumer::DECOMPRESSED_LIMIT;
use klamm_client::redrive::{self, RedriveError, RedriveOptions, Summary, TOPIC_KEY};
use klamm_client::search::Selection;
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "Each record is appended to its partition again, with its key, value and headers. So every group that reads the topic gets it again. Jobs that an operator has skipped are left out; --skipped-jobs sends only those.

The command commits its progress in the group klamm-redrive-GROUP, whose offsets do not expire. The next run sends only newer dead letters, and those that had to be skipped. After a run was killed or has failed, the next one sends no record twice if it starts within producer.id.expiration.ms (1 day). If two runs overlap, one of them stops.

With a filter, the other dead letters stay for a later run. --since and --until select by the time at which a job failed.

Examples:
  klamm share redrive workers
  klamm share redrive workers --key 4711 --since yesterday --execute"
)]
pub struct Redrive {
    /// Share group whose dead letters are sent back
    #[arg(value_name = "GROUP")]
    group: String,

    /// Topic with the dead letters [default: the group's dead-letter topic]
    #[arg(long, value_name = "TOPIC")]
    from: Option<String>,

    /// Only count the records; this is the default
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,

    /// Send the records
    #[arg(long)]
    execute: bool,

    /// Discard the dead letters that this run cannot send, so that later runs do not try them again
    #[arg(long, requires = "execute")]
    forget_skipped: bool,

    /// Send back the jobs that were skipped with `klamm share skip`, instead of the failed ones
    #[arg(long)]
    skipped_jobs: bool,
    #[command(flatten)]
    filter: FilterOptions,
    #[command(flatten)]
    registry: RegistryOptions,
}

impl Redrive {
    pub async fn run(self, connect: &Connect, format: Format) -> Result {
        let (client, selection) = (
            connect.client(),
            self.filter.selection(connect, &self.registry, None)?,
        );
        let from = unless_interrupted(self.dead_letter_topic(&client)).await?;
        let Some(mut run) = unless_interrupted(self.open(client, &from, selection)).await? else {
            let summary = Summary {
                from,
                executed: self.execute,
                ..Summary::default()
            };
            let text = || format!("Group {} has no dead letters.\n", escaped(&self.group));
            return format.print(&summary, text);
        };
        let result = finish(&mut run).await;
        let summary = run.summary();
        if result.is_ok() || !summary.records.is_empty() {
            format.print(summary, || self.text(summary))?;
        }
        if summary.kept > 0 && self.execute {
            note(format!(
                "The next run tries {} again. --forget-skipped discards those that fail.",
                plural(summary.kept as i64, "skipped dead letter")
            ));
        }
        result?;
        let sent: i64 = summary.records.values().sum();
        let all = summary.skipped + sent as usize;
        tell_failures(summary.skipped, all, "dead letters")
    }

    /// `None` if the group has never had a dead letter, so that klamm has not created their topic.
    async fn open(
        &self,
        client: Arc<Client>,
        from: &str,
        selection: Option<Selection>,
    ) -> Result<Option<redrive::Redrive>> {
        let is_own = dead_letter_topic(&self.group, None).is_some_and(|name| name == from);
        let topic = match client.topic(from, false).await {
            Err(error) if is_own && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                if client.share_offsets(&self.group).await?.starts.is_empty() {
                    return Err(CliError::failed_with_tip(
                        format!("there is no share group {} with offsets", self.group),
                        "'klamm group list' shows the groups",
                    ));
                }
                return Ok(None);
            }
            _ => existing_topic(&client, from).await?,
        };
        let options = RedriveOptions {
            group: self.group.clone(),
            execute: self.execute,
            forget_skipped: self.forget_skipped,
            read_max_bytes: DECOMPRESSED_LIMIT,
            skipped_jobs: self.skipped_jobs,
            selection,
        };
        let run = redrive::Redrive::open(client, &topic, options).await;
        run.map(Some).map_err(explained)
    }

    async fn dead_letter_topic(&self, client: &Client) -> Result<String> {
        if let Some(topic) = &self.from {
            return Ok(topic.clone());
        }
        client.dead_letter_topic(&self.group).await?.ok_or_else(|| {
            CliError::failed_with_tip(
                format!(
                    "group {} keeps no dead letters, because its {TOPIC_KEY} is empty",
                    self.group
                ),
                "specify its dead-letter topic with --from",
            )
        })
    }

    fn text(&self, Summary { from, records, .. }: &Summary) -> String {
        if records.is_empty() {
            return format!(
                "{from} has nothing to send back for group {}.\n",
                escaped(&self.group)
            );
        }
        let (verb, tip) = match self.execute {
            true => ("Sent", ""),
            false => (
                "Would send",
                "Nothing was changed. Pass --execute to send them.\n",
            ),
        };
        let lines = records.iter().map(|(topic, count)| {
            format!("{verb} {} back to {topic}.\n", plural(*count, "record"))
        });
        lines.collect::<String>() + tip
    }
}

async fn finish(run: &mut redrive::Redrive) -> Result {
    let mut interrupt = pin!(interrupted());
    let warn = |partition: &TopicPartition, offset: Offset, why: &str| {
        let why = escaped(why);
        note(format!(
            "warning: skipped offset {offset} of {partition}: {why}"
        ));
    };
    while run
        .step(interrupt.as_mut(), &warn)
        .await
        .map_err(explained)?
    {}
    Ok(())
}

fn explained(error: RedriveError) -> CliError {
    match error {
        RedriveError::Client(error) => error.into(),
        RedriveError::Registry(error) => error.into(),
        RedriveError::Deleted(_) => CliError::failed_with_tip(
            error.to_string(),
            "run the same command again to continue after them",
        ),
        RedriveError::Overtaken => CliError::failed_with_tip(
            error.to_string(),
            "wait until the other one has ended; no record was sent twice",
        ),
        RedriveError::Interrupted => CliError::Interrupted,
    }
}
