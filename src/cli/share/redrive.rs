//! `klamm share redrive`: sends dead letters back to the partitions that they came from.

use std::sync::Arc;

use clap::Args;

use crate::connect::existing_topic;
use crate::error::{CliError, Result};
use crate::outcome::tell_failures;
use crate::output::{Format, note};
use crate::runtime::unless_interrupted;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::visible::escaped;
use klamm_broker::delivery::owner::TOPIC_KEY;
use klamm_client::Client;
use klamm_client::bounds::bounds;
use klamm_client::configs::ConfigResource;
use klamm_client::offsets::IsolationLevel;
use klamm_client::redrive::progress::Progress;
use klamm_client::redrive::{DeadLetters, RedriveOptions, Source, Summary};
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "Each record is appended to its partition again, with its key, value and headers. So every group that
reads the topic gets it again.

The command commits its progress in the group klamm-redrive-GROUP, whose offsets do not expire. The next run sends only newer
dead letters, and those that had to be skipped. After a run was killed or has failed, the next one sends no record twice
if it starts within producer.id.expiration.ms (1 day). Two runs at once may send records twice.

Examples:
  klamm share redrive workers
  klamm share redrive workers --execute"
)]
pub struct Redrive {
    /// Share group whose dead letters are sent back
    #[arg(value_name = "GROUP")]
    group: String,

    /// Topic with the dead letters [default: the group's errors.deadletterqueue.topic.name]
    #[arg(long, value_name = "TOPIC")]
    from: Option<String>,

    /// Send the records
    #[arg(long)]
    execute: bool,

    /// Give up the dead letters that this run cannot send, so that later runs do not try them again
    #[arg(long, requires = "execute")]
    forget_skipped: bool,
}

struct Run {
    command: Redrive,
    letters: DeadLetters,
}

impl Redrive {
    pub async fn run(self, client: Arc<Client>, format: Format) -> Result {
        let (mut run, sources) = unless_interrupted(self.prepare(client)).await?;
        let mut result = Ok(());
        for source in sources {
            result = run.drain(source).await;
            if result.is_err() {
                break;
            }
        }
        let Summary { skipped, kept, .. } = run.letters.summary;
        if result.is_ok() || !run.letters.summary.records.is_empty() {
            format.print(&run.letters.summary, || run.text())?;
        }
        if kept > 0 && run.command.execute {
            note(format!(
                "The next run tries {} again. --forget-skipped gives up those that fail.",
                plural(kept as i64, "skipped dead letter")
            ));
        }
        result?;
        let sent: i64 = run.letters.summary.records.values().sum();
        tell_failures(skipped, skipped + sent as usize, "dead letters")
    }

    async fn prepare(self, client: Arc<Client>) -> Result<(Run, Vec<Source>)> {
        let from = self.dead_letter_topic(&client).await?;
        let topic = existing_topic(&client, &from).await?;
        let partitions: Vec<_> = topic
            .partitions
            .iter()
            .map(|it| TopicPartition::new(&*from, it.partition))
            .collect();
        let progress_group = format!("klamm-redrive-{}", self.group);
        let committed = client.committed_offsets(&progress_group).await?;
        let ends = bounds(&client, &partitions, IsolationLevel::ReadUncommitted).await?;
        let sources = ends.into_iter().map(|(partition, bounds)| {
            let stored = committed
                .get(&partition)
                .map(|it| (it.offset, &*it.metadata));
            Source {
                progress: Progress::load(stored, topic.id, bounds),
                committed: None,
                partition,
                end: bounds.latest,
                next: 0,
            }
        });
        let options = RedriveOptions {
            group: self.group.clone(),
            progress_group,
            from,
            execute: self.execute,
            forget_skipped: self.forget_skipped,
        };
        let run = Run {
            letters: DeadLetters::open(client, options).await?,
            command: self,
        };
        Ok((run, sources.collect()))
    }

    async fn dead_letter_topic(&self, client: &Client) -> Result<String> {
        if let Some(topic) = &self.from {
            return Ok(topic.clone());
        }
        let entries = client
            .describe_configs(&ConfigResource::Group(self.group.clone()), false)
            .await?;
        let topic = entries
            .into_iter()
            .find(|it| it.name == TOPIC_KEY)
            .and_then(|it| it.value);
        topic.filter(|it| !it.is_empty()).ok_or_else(|| {
            CliError::failed_with_tip(
                format!("group {} has no {TOPIC_KEY}", self.group),
                "name the topic with its dead letters with --from",
            )
        })
    }
}

impl Run {
    /// Can be interrupted only while everything that was sent is committed.
    async fn drain(&mut self, mut source: Source) -> Result {
        // Fails before anything is sent if the user may not commit.
        self.letters.commit(&mut source).await?;
        let repeated = self.letters.repeat_attempt(&mut source).await;
        self.letters.commit(&mut source).await?;
        repeated?;
        while source.progress.next_open(source.next) < source.end {
            source.next = source.progress.next_open(source.next);
            let reading = async { Ok(self.letters.read(&source).await?) };
            let Some((mut letters, position)) = unless_interrupted(reading).await? else {
                return Err(CliError::failed_with_tip(
                    format!(
                        "dead letters of {} were deleted before they were read",
                        source.partition
                    ),
                    "run the same command again to continue after them",
                ));
            };
            while !letters.is_empty() {
                let taking = async { Ok(self.letters.take_portion(&source, &mut letters).await?) };
                let portion = unless_interrupted(taking).await?;
                let partition = source.partition.clone();
                let warn = |offset: Offset, why: &str| {
                    let why = escaped(why);
                    note(format!(
                        "warning: skipped offset {offset} of {partition}: {why}"
                    ));
                };
                let sent = self.letters.send_back(&mut source, portion, &warn).await;
                self.letters.commit(&mut source).await?;
                sent?;
            }
            let rest = source.next..position.min(source.end);
            source.next = rest.end;
            if source.progress.can_finish(&rest) {
                source.progress.finish(rest);
                self.letters.commit(&mut source).await?;
            }
        }
        Ok(())
    }

    fn text(&self) -> String {
        let Summary { from, records, .. } = &self.letters.summary;
        if records.is_empty() {
            return format!(
                "{from} has nothing to send back for group {}.\n",
                escaped(&self.command.group)
            );
        }
        let (verb, tip) = match self.command.execute {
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
