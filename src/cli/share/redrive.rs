//! `klamm share redrive`: sends dead letters back to the partitions that they came from.
//!
//! Invariant: records are sent only if the progress after them can be committed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use clap::Args;
use serde::Serialize;

use super::origins::{Job, Origins, Skip, header, read};
use super::progress::{Progress, RANGES_MAX};
use super::sending::{Sender, is_refusal};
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
use klamm_client::words::plural;
use klamm_protocol::record::owned::Record;

/// No further letter is added to a portion of this size.
const PORTION_BYTES: usize = 16 << 20;

#[derive(Args)]
#[command(
    after_help = "Each record is appended to its partition again, with its key, value and headers. So every group that
reads the topic gets it again.

The command commits its progress in the group klamm-redrive-GROUP, whose offsets do not expire. The next run sends only newer
dead letters, and those that had to be skipped. If a run is killed, or two run at once, some records may be sent twice.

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

#[derive(Default, Serialize)]
struct Summary {
    from: String,
    /// Numbers of records by their topic.
    records: BTreeMap<String, i64>,
    /// Dead letters whose records cannot be sent back.
    skipped: usize,
    /// Those of them that the next run tries again.
    kept: usize,
    executed: bool,
}

struct Run {
    command: Redrive,
    client: Arc<Client>,
    progress_group: String,
    origins: Origins,
    sender: Sender,
    summary: Summary,
}

/// A partition of the dead-letter topic.
struct Source {
    partition: TopicPartition,
    progress: Progress,
    committed: Option<Progress>,
    /// The log end offset at the start. Records that fail again must not go round in circles.
    end: Offset,
    /// This run has dealt with all earlier offsets.
    next: Offset,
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
        let Summary { skipped, kept, .. } = run.summary;
        if result.is_ok() || !run.summary.records.is_empty() {
            format.print(&run.summary, || run.text())?;
        }
        if kept > 0 && run.command.execute {
            note(format!(
                "The next run tries {} again. --forget-skipped gives up those that fail.",
                plural(kept as i64, "skipped dead letter")
            ));
        }
        result?;
        let sent: i64 = run.summary.records.values().sum();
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
        let run = Run {
            origins: Origins::of_group(&client, &self.group).await?,
            sender: Sender::new(client.clone()),
            summary: Summary {
                from,
                executed: self.execute,
                ..Summary::default()
            },
            command: self,
            client,
            progress_group,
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
        self.commit(&mut source).await?;
        while source.progress.next_open(source.next) < source.end {
            source.next = source.progress.next_open(source.next);
            let reading = read(&self.client, &source.partition, source.next);
            let Some(fetched) = unless_interrupted(reading).await? else {
                return Err(CliError::failed_with_tip(
                    format!(
                        "dead letters of {} were deleted before they were read",
                        source.partition
                    ),
                    "run the same command again to continue after them",
                ));
            };
            let mut letters = VecDeque::from(fetched.records);
            letters.retain(|it| {
                it.offset < source.end
                    && source.progress.next_open(it.offset) == it.offset
                    && header(it, "group") == Some(&self.command.group)
            });
            while !letters.is_empty() {
                let portion = unless_interrupted(self.take_portion(&source, &mut letters)).await?;
                let sent = self.send_back(&mut source, portion).await;
                self.commit(&mut source).await?;
                sent?;
            }
            let rest = source.next..fetched.position.min(source.end);
            source.next = rest.end;
            if source.progress.can_finish(&rest) {
                source.progress.finish(rest);
                self.commit(&mut source).await?;
            }
        }
        Ok(())
    }

    /// The next letters by their offsets, as many as the progress has room for.
    async fn take_portion(
        &mut self,
        source: &Source,
        letters: &mut VecDeque<Record>,
    ) -> Result<Vec<(Offset, Result<Job, Skip>)>> {
        let (mut portion, mut bytes) = (Vec::new(), 0);
        while portion.len() < source.progress.room().max(1)
            && bytes < PORTION_BYTES
            && let Some(letter) = letters.pop_front()
        {
            let offset = letter.offset;
            let found = match source.progress.can_finish(&(source.next..offset + 1)) {
                true => self.origins.find(letter).await?,
                false => Err(Skip::Postponed),
            };
            bytes += found.as_ref().map_or(0, Job::size);
            portion.push((offset, found));
        }
        Ok(portion)
    }

    /// Also updates the progress if it returns an error.
    async fn send_back(
        &mut self,
        source: &mut Source,
        portion: Vec<(Offset, Result<Job, Skip>)>,
    ) -> Result {
        let jobs: Vec<_> = portion.iter().filter_map(|it| it.1.as_ref().ok()).collect();
        let mut results = match self.command.execute {
            true => self.sender.send(&jobs).await,
            false => vec![Ok(()); jobs.len()],
        }
        .into_iter();
        let mut result = Ok(());
        for (offset, found) in portion {
            let offsets = source.next..offset + 1;
            source.next = offsets.end;
            let sent = found.map(|job| (job, results.next().expect("each job has a result")));
            let is_finished = match sent {
                Ok((job, Ok(()))) => {
                    *self
                        .summary
                        .records
                        .entry(job.to.topic.to_string())
                        .or_default() += 1;
                    true
                }
                Ok((_, Err(error))) if is_refusal(&error) => {
                    self.skip(source, offset, Skip::ForNow(error.to_string()))
                }
                Ok((_, Err(error))) => {
                    result = Err(error.into());
                    false
                }
                Err(skip) => self.skip(source, offset, skip),
            };
            if is_finished {
                source.progress.finish(offsets);
            }
        }
        result
    }

    /// Reports a skipped letter. Returns whether it is given up.
    fn skip(&mut self, source: &Source, offset: Offset, skip: Skip) -> bool {
        let (why, is_given_up) = match skip {
            Skip::ForNow(why) => (why, self.command.forget_skipped),
            Skip::ForGood(why) => (why.to_owned(), true),
            Skip::Postponed => {
                let why =
                    format!("the progress has the limit of {RANGES_MAX} ranges of skipped letters");
                (why, false)
            }
        };
        note(format!(
            "warning: skipped offset {offset} of {}: {}",
            source.partition,
            escaped(&why)
        ));
        self.summary.skipped += 1;
        self.summary.kept += usize::from(!is_given_up);
        is_given_up
    }

    async fn commit(&self, source: &mut Source) -> Result {
        if self.command.execute && source.committed.as_ref() != Some(&source.progress) {
            let offsets = [(source.partition.clone(), source.progress.stored())].into();
            self.client
                .commit_progress(&self.progress_group, &offsets)
                .await?;
            source.committed = Some(source.progress.clone());
        }
        Ok(())
    }

    fn text(&self) -> String {
        let Summary { from, records, .. } = &self.summary;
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
