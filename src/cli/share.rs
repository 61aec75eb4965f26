//! `klamm share redrive`: sends dead letters back to the partitions that they came from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::bounds::bounds;
use super::connect::{Connect, existing_topic};
use super::error::{CliError, Result};
use super::outcome::tell_failures;
use super::output::{Format, note};
use super::plural::plural;
use super::runtime;
use crate::base::ids::{Offset, TopicPartition};
use crate::base::time::Clock;
use crate::broker::share::dead_letters::HEADER_PREFIX;
use crate::client::configs::ConfigResource;
use crate::client::consumer::{ConsumerOptions, Fetched, Polled};
use crate::client::group::offsets::Membership;
use crate::client::offsets::IsolationLevel;
use crate::client::producer::ProducerOptions;
use crate::client::producer::accumulator::NewRecord;
use crate::client::{Client, Consumer, Producer};
use crate::record::owned::Record;
use crate::remote::ClientError;

#[derive(Args)]
#[command(
    after_help = "'klamm group' lists, describes, resets and deletes share groups.

Examples:
  klamm share redrive workers"
)]
pub struct ShareArgs {
    #[command(subcommand)]
    command: ShareCommand,

    #[command(flatten)]
    format: Format,

    #[command(flatten)]
    connect: Connect,
}

#[derive(Subcommand)]
enum ShareCommand {
    /// Send dead letters back to their topics. Counts them; --execute sends them
    Redrive(Redrive),
}

#[derive(Args)]
#[command(
    after_help = "Each record is appended to its partition again, with its key, value and headers. So every group that
reads the topic gets it again.

The command commits its progress in the group klamm-redrive-GROUP, and the next run sends only newer dead letters.
After an interruption, some records may be sent twice.

Examples:
  klamm share redrive workers
  klamm share redrive workers --execute"
)]
struct Redrive {
    /// Share group whose dead letters are sent back
    #[arg(value_name = "GROUP")]
    group: String,

    /// Topic with the dead letters [default: the group's errors.deadletterqueue.topic.name]
    #[arg(long, value_name = "TOPIC")]
    from: Option<String>,

    /// Send the records
    #[arg(long)]
    execute: bool,
}

#[derive(Default, Serialize)]
struct Summary {
    from: String,
    /// Numbers of records by their topic.
    records: BTreeMap<String, i64>,
    /// Dead letters whose records cannot be sent back.
    skipped: usize,
    executed: bool,
}

pub fn run(args: ShareArgs) -> Result {
    let ShareCommand::Redrive(command) = args.command;
    runtime::run(command.run(args.connect.client(), args.format))
}

impl Redrive {
    async fn run(self, client: Arc<Client>, format: Format) -> Result {
        let from = self.dead_letter_topic(&client).await?;
        let topic = existing_topic(&client, &from).await?;
        let partitions: Vec<_> = topic
            .partitions
            .iter()
            .map(|it| TopicPartition::new(&*from, it.partition))
            .collect();
        let ends = bounds(&client, &partitions, IsolationLevel::ReadUncommitted).await?;
        let progress = format!("klamm-redrive-{}", self.group);
        let committed = client.committed_offsets(&progress).await?;
        let mut origins = Origins {
            allowed: client
                .share_offsets(&self.group)
                .await?
                .starts
                .into_keys()
                .collect(),
            last_read: None,
        };
        let mut summary = Summary {
            from,
            executed: self.execute,
            ..Summary::default()
        };
        for (partition, bounds) in ends {
            let mut next = committed
                .get(&partition)
                .map_or(0, |it| it.offset)
                .max(bounds.earliest);
            while next < bounds.latest
                && let Some(mut letters) = read(&client, &partition, next).await?
            {
                // Records that fail again must not go round in circles.
                letters.records.retain(|it| {
                    it.offset < bounds.latest && header(it, "group") == Some(&self.group)
                });
                next = letters.position.min(bounds.latest);
                self.send_back(&client, letters, &mut origins, &mut summary)
                    .await?;
                if self.execute {
                    commit(&client, &progress, &partition, next).await?;
                }
            }
        }
        format.print(&summary, || self.text(&summary))?;
        let all = summary.skipped + summary.records.values().sum::<i64>() as usize;
        tell_failures(summary.skipped, all, "dead letters")
    }

    async fn dead_letter_topic(&self, client: &Client) -> Result<String> {
        const KEY: &str = "errors.deadletterqueue.topic.name";
        if let Some(topic) = &self.from {
            return Ok(topic.clone());
        }
        let entries = client
            .describe_configs(&ConfigResource::Group(self.group.clone()), false)
            .await?;
        let topic = entries
            .into_iter()
            .find(|it| it.name == KEY)
            .and_then(|it| it.value);
        topic.filter(|it| !it.is_empty()).ok_or_else(|| {
            CliError::failed_with_tip(
                format!("group {} has no {KEY}", self.group),
                "name the topic with its dead letters with --from",
            )
        })
    }

    async fn send_back(
        &self,
        client: &Arc<Client>,
        letters: Fetched,
        origins: &mut Origins,
        summary: &mut Summary,
    ) -> Result {
        let mut by_topic = BTreeMap::<Arc<str>, Vec<_>>::new();
        for letter in letters.records {
            let offset = letter.offset;
            match origins.find(client, letter).await? {
                Ok((origin, record)) => by_topic
                    .entry(origin.topic)
                    .or_default()
                    .push((origin.partition, record)),
                Err(why) => {
                    summary.skipped += 1;
                    note(format!(
                        "warning: skipped offset {offset} of {}: {why}",
                        letters.partition
                    ));
                }
            }
        }
        for (topic, records) in by_topic {
            *summary.records.entry(topic.to_string()).or_default() += records.len() as i64;
            if self.execute {
                produce(client, &topic, records).await?;
            }
        }
        Ok(())
    }

    fn text(&self, summary: &Summary) -> String {
        if summary.records.is_empty() {
            return format!(
                "{} has nothing to send back for group {}.\n",
                summary.from, self.group
            );
        }
        let (verb, tip) = match self.execute {
            true => ("Sent", ""),
            false => (
                "Would send",
                "Nothing was changed. Pass --execute to send them.\n",
            ),
        };
        let lines = summary.records.iter().map(|(topic, count)| {
            format!("{verb} {} back to {topic}.\n", plural(*count, "record"))
        });
        lines.collect::<String>() + tip
    }
}

struct Origins {
    /// The partitions that the group reads. Without this limit, a forged dead letter could make the
    /// command write to any topic.
    allowed: BTreeSet<TopicPartition>,
    /// The next original is often near the last one.
    last_read: Option<Fetched>,
}

impl Origins {
    /// The record of a dead letter and its partition, or why it cannot be sent back.
    async fn find(
        &mut self,
        client: &Arc<Client>,
        mut letter: Record,
    ) -> Result<Result<(TopicPartition, Record), &'static str>> {
        let Some((partition, offset)) = origin(&letter).filter(|it| self.allowed.contains(&it.0))
        else {
            return Ok(Err("it is not from a partition that the group reads"));
        };
        letter
            .headers
            .retain(|(name, _)| !name.starts_with(HEADER_PREFIX.as_bytes()));
        if letter.key.is_some() || letter.value.is_some() || !letter.headers.is_empty() {
            return Ok(Ok((partition, letter)));
        }
        let look_up = |read: &Option<Fetched>| {
            let records = &read
                .as_ref()
                .filter(|it| it.partition == partition)?
                .records;
            Some(records[records.binary_search_by_key(&offset, |it| it.offset).ok()?].clone())
        };
        if look_up(&self.last_read).is_none() {
            // A read at the end would wait for ever.
            let ends = bounds(
                client,
                std::slice::from_ref(&partition),
                IsolationLevel::ReadUncommitted,
            )
            .await?;
            if ends.values().any(|it| offset < it.latest) {
                self.last_read = read(client, &partition, offset).await?;
            }
        }
        Ok(look_up(&self.last_read)
            .map(|record| (partition, record))
            .ok_or("it has no copy, and the record was deleted"))
    }
}

fn header<'a>(letter: &'a Record, name: &str) -> Option<&'a str> {
    let (_, value) = letter
        .headers
        .iter()
        .rfind(|(key, _)| key.strip_prefix(HEADER_PREFIX.as_bytes()) == Some(name.as_bytes()))?;
    std::str::from_utf8(value.as_ref()?).ok()
}

fn origin(letter: &Record) -> Option<(TopicPartition, Offset)> {
    let partition = TopicPartition::new(
        header(letter, "topic")?,
        header(letter, "partition")?.parse().ok()?,
    );
    Some((partition, header(letter, "offset")?.parse().ok()?))
}

/// The next records from an offset on; `None` if it was deleted.
async fn read(
    client: &Arc<Client>,
    partition: &TopicPartition,
    offset: Offset,
) -> Result<Option<Fetched>> {
    // The consumer reads ahead, and later requests on its connection wait for that.
    let mut consumer = Consumer::new(
        client.clone(),
        ConsumerOptions {
            max_wait: Duration::from_millis(1),
            ..ConsumerOptions::default()
        },
    );
    consumer.add(partition.clone(), offset);
    Ok(match consumer.poll().await? {
        Polled::Records(fetched) => Some(fetched),
        Polled::OutOfRange { .. } => None,
    })
}

async fn produce(client: &Arc<Client>, topic: &str, records: Vec<(i32, Record)>) -> Result {
    let (producer, mut deliveries) =
        Producer::open(client.clone(), topic, ProducerOptions::default()).await?;
    let timestamp = Clock::system().wall_ms();
    for (partition, record) in records {
        let record = NewRecord {
            timestamp,
            key: record.key,
            value: record.value,
            headers: record.headers,
        };
        if !producer.send(Some(partition), record).await {
            // A delivery has the reason.
            break;
        }
    }
    drop(producer);
    while let Some(delivery) = deliveries.next().await {
        delivery.result?;
    }
    Ok(())
}

async fn commit(
    client: &Client,
    group: &str,
    partition: &TopicPartition,
    offset: Offset,
) -> Result {
    let offsets = [(partition.clone(), offset)].into();
    for result in client
        .commit_offsets(group, &Membership::default(), &offsets)
        .await?
        .into_values()
    {
        result.map_err(|code| ClientError::refused(format!("commit of group {group}"), code))?;
    }
    Ok(())
}
