//! `klamm consume`: prints records of topics.

mod decoding;
mod membership;
mod pipe;
mod reading;
mod start;
pub(crate) mod transactions;
mod worker;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};

use self::decoding::Decoding;
use self::membership::Membership;
use self::pipe::Pipe;
use self::reading::Reading;
use self::start::{Start, positions};
use self::transactions::{LEFT_OUT, warn_of_open};
use self::worker::Worker;
use super::choice::chosen_topics;
use super::connect::Connect;
use super::error::{CliError, Result};
use super::output::{Format, note};
use super::partitions::numbers;
use super::runtime;
use crate::filter::FilterOptions;
use crate::when;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_client::Client;
use klamm_client::bounds::bounds;
use klamm_client::consumer::{Consumer, ConsumerOptions};
use klamm_client::name::NameOrPattern;
use klamm_client::offsets::IsolationLevel;
use klamm_client::records::choice::Choice;
use klamm_client::records::format::{Field, RecordFormat, Style};
use klamm_client::records::latest::Latest;
use klamm_client::records::writer::{Form, RecordWriter};
use klamm_client::watch::{PartitionCounts, TopicWatch};
use klamm_protocol::share::{ACCEPT, REJECT, RELEASE};

#[derive(Args)]
#[command(
    after_help = "By default the command shows new records until Ctrl-C. It also reads partitions that are added, and new topics that match a pattern. In a pattern, * matches any text and ? matches one character; a regular expression begins with ^.

In a group, the command commits or acknowledges a record after it has printed the record and the program behind a pipe has read it. The command waits for that before it exits. In a share group, --exit-at-end exits when the group has completed the existing records, or has delivered no record for 3 seconds.

A filter decodes records that have a schema, also without --decode. --since begins to read at that time. --until reads to the current end and exits, because timestamps can be out of order.

With --decode, a key or value without a schema id is shown unchanged. A key or value that cannot be decoded is also shown unchanged, with a warning, and the exit code is 3.

Format: %t topic, %p partition, %o offset, %T timestamp (ms), %d date, %k key, %v value, %h headers, %K and %V lengths of key and value, %% percent sign; \\n, \\t, \\r, \\0, \\\\, \\xHH.

Examples:
  klamm consume orders
  klamm consume orders --from-beginning --exit-at-end
  klamm consume orders --last 10 --print key,timestamp
  klamm consume orders --since '1h ago' --until '30m ago' --output json
  klamm consume orders --partition 3 --offset 1000 --max-messages 1
  klamm consume orders payments --group billing --from-beginning
  klamm consume jobs --share-group workers --max-messages 1
  klamm consume orders --key customer-42 --from-beginning --exit-at-end
  klamm consume orders --field customer.id=7 --header source=web --since 11:00
  klamm consume 'orders-*' --grep 'error|timeout'
  klamm consume orders --decode --last 10 --output json
  klamm consume orders --format '%d %p:%o %k=%v\\n'"
)]
pub struct ConsumeArgs {
    /// Topics to read, or patterns such as 'orders-*'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    #[command(flatten)]
    begin: Begin,
    /// Read only these partitions, for example 0,2 or 0-3
    #[arg(long, short, value_name = "LIST", value_parser = partition_list, conflicts_with = "group")]
    partition: Option<Partitions>,
    #[command(flatten)]
    filter: FilterOptions,
    #[command(flatten)]
    end: End,
    #[command(flatten)]
    membership: MembershipArgs,
    /// Whether to show records of open and aborted transactions [default: read-committed]
    #[arg(long, value_enum, value_name = "LEVEL")]
    isolation_level: Option<IsolationName>,
    /// Read from replicas in this rack, if the cluster has replica.selector.class
    #[arg(long, conflicts_with = "share_group")]
    rack: Option<String>,
    #[command(flatten)]
    look: Look,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    decoding: Decoding,
    #[command(flatten)]
    connect: Connect,
}

/// Partition numbers. A separate type, because clap would parse a set as several values.
#[derive(Clone, Debug)]
struct Partitions(BTreeSet<i32>);

#[derive(Args)]
#[command(next_help_heading = "Start position")]
struct Begin {
    /// Start at the first record; in a group, only for partitions without committed offsets
    #[arg(long, conflicts_with_all = ["offset", "since", "last"])]
    from_beginning: bool,
    /// Start at an offset, -N (N offsets before the end), earliest or latest
    #[arg(long, short, value_name = "OFFSET", allow_hyphen_values = true, conflicts_with_all = ["since", "last", "group"])]
    offset: Option<Start>,
    /// Show the last N records and exit
    #[arg(long, short = 'l', value_name = "N", conflicts_with_all = ["group", "since", "until"], value_parser = clap::value_parser!(u32).range(1..))]
    last: Option<u32>,
}

#[derive(Args)]
#[command(next_help_heading = "End position")]
struct End {
    /// Exit after the last existing record
    #[arg(long, short)]
    exit_at_end: bool,
    /// Exit after N records
    #[arg(long, short = 'n', value_name = "N")]
    max_messages: Option<u64>,
    /// Exit if no record arrives for this many milliseconds
    #[arg(long, value_name = "MS", value_parser = when::millis)]
    timeout_ms: Option<Duration>,
}

#[derive(Args)]
#[command(next_help_heading = "Group")]
struct MembershipArgs {
    /// Read as a member of this group and commit offsets
    #[arg(long, short, conflicts_with_all = ["key", "since", "until"])]
    group: Option<String>,
    /// Keep the membership across restarts (static member)
    #[arg(long, value_name = "ID", requires = "group")]
    group_instance_id: Option<String>,
    /// Read as a member of this share group, and accept each printed record
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "group_instance_id", "partition", "filter", "offset", "last", "isolation_level"])]
    share_group: Option<String>,
    /// Release each printed record, so that the share group delivers it again
    #[arg(long, requires = "share_group", conflicts_with_all = ["reject", "group"])]
    release: bool,
    /// Reject each printed record, so that the share group does not deliver it again
    #[arg(long, requires = "share_group", conflicts_with = "group")]
    reject: bool,
}

#[derive(Args)]
#[command(next_help_heading = "Output format")]
struct Look {
    /// Fields to print before the value, separated by tabs
    #[arg(
        long,
        value_enum,
        value_name = "FIELDS",
        value_delimiter = ',',
        conflicts_with = "format_text"
    )]
    print: Vec<FieldName>,
    /// Format of each record, see below
    #[arg(long = "format", short = 'f', value_name = "FORMAT", value_parser = RecordFormat::parse)]
    format_text: Option<RecordFormat>,
    /// Text for a key or value that is null
    #[arg(long, value_name = "TEXT", default_value = "null")]
    null_marker: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum IsolationName {
    #[value(alias = "read_uncommitted")]
    ReadUncommitted,
    #[value(alias = "read_committed")]
    ReadCommitted,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FieldName {
    Topic,
    Timestamp,
    Partition,
    Offset,
    Headers,
    Key,
    Value,
}

impl FieldName {
    fn field(&self) -> Field {
        match self {
            Self::Topic => Field::Topic,
            Self::Timestamp => Field::Timestamp,
            Self::Partition => Field::Partition,
            Self::Offset => Field::Offset,
            Self::Headers => Field::Headers,
            Self::Key => Field::Key,
            Self::Value => Field::Value,
        }
    }
}

pub fn run(args: ConsumeArgs) -> Result {
    let client = args.connect.client();
    runtime::run_to_the_end(args.run(client))
}

impl ConsumeArgs {
    async fn run(self, client: Arc<Client>) -> Result {
        let Some(group) = &self.membership.share_group else {
            let reading = runtime::unless_interrupted(self.prepare(client)).await?;
            return reading.run().await;
        };
        let worker = Worker {
            client,
            group: group.clone(),
            topics: self.topics.clone(),
            writer: self.writer()?,
            answer: match self.membership {
                MembershipArgs { release: true, .. } => RELEASE,
                MembershipArgs { reject: true, .. } => REJECT,
                _ => ACCEPT,
            },
            from_beginning: self.begin.from_beginning,
            exit_at_end: self.end.exit_at_end,
            idle: self.end.timeout_ms,
        };
        worker.run().await
    }

    fn writer(&self) -> Result<RecordWriter> {
        let form = match (self.format.is_json(), &self.look.format_text) {
            (true, _) => Form::Json,
            (false, Some(format)) => Form::Text(format.clone()),
            (false, None) => {
                let fields: Vec<_> = self.look.print.iter().map(FieldName::field).collect();
                Form::Text(RecordFormat::of_fields(&fields))
            }
        };
        let style = Style {
            null_marker: self.look.null_marker.clone(),
            escape: io::stdout().is_terminal(),
        };
        let mut writer = RecordWriter::new(form, style, self.end.max_messages);
        writer.notes_ends =
            self.membership.group.is_some() || self.membership.share_group.is_some();
        self.decoding.set_up(&mut writer, &self.connect)?;
        Ok(writer)
    }

    async fn prepare(&self, client: Arc<Client>) -> Result<Reading> {
        let counts = chosen_topics(&client, &self.topics).await?;
        let choice = Choice {
            partitions: self.partition.clone().map(|partitions| partitions.0),
        };
        let partitions = self.partitions(&choice, &counts)?;
        let isolation = match self.isolation_level {
            Some(IsolationName::ReadUncommitted) => IsolationLevel::ReadUncommitted,
            Some(IsolationName::ReadCommitted) | None => IsolationLevel::ReadCommitted,
        };
        let has_end = self.has_last_record() || self.end.timeout_ms.is_some();
        if has_end && self.isolation_level.is_none() {
            let effect = format!("{LEFT_OUT}, or add --isolation-level read-uncommitted");
            warn_of_open(&client, &partitions, &effect).await?;
        }
        let group = self.membership.group.clone().map(|group| {
            Membership::new(
                client.clone(),
                group,
                counts.clone(),
                self.membership.group_instance_id.clone(),
                self.begin.from_beginning,
                isolation,
            )
        });
        let options = ConsumerOptions {
            isolation,
            ..ConsumerOptions::default()
        };
        let grows = !self.has_last_record() && self.partition.is_none();
        let mut reading = Reading {
            client: client.clone(),
            consumer: Consumer::new(client.clone(), options)
                .in_rack(self.rack.clone())
                .with_end(self.has_last_record()),
            writer: self.writer()?,
            isolation,
            topics: self.topics.clone(),
            choice,
            watch: grows.then(|| TopicWatch::new(client.clone(), self.topics.clone(), counts)),
            known: partitions.iter().cloned().collect(),
            stop_at: None,
            selection: self.decoding.selection(&self.filter, &self.connect)?,
            exit_at_end: self.end.exit_at_end,
            idle: self.end.timeout_ms,
            latest: None,
            out: Pipe::stdout()?,
            printed: VecDeque::new(),
            group,
        };
        if reading.group.is_none() {
            let bounds = bounds(&client, &partitions, isolation).await?;
            let positions = positions(&client, &bounds, self.start(), isolation).await?;
            let latest = bounds
                .iter()
                .map(|(partition, bounds)| (partition.clone(), bounds.latest));
            // Timestamps can be out of order, so only the end bounds the records before `--until`.
            if self.has_last_record() {
                reading.stop_at = Some(latest.collect::<BTreeMap<_, Offset>>());
            }
            reading.latest = self.begin.last.map(|count| Latest::new(count, &bounds));
            reading.assign(positions);
            if self.filter.until.is_some() && io::stdout().is_terminal() {
                note("Reading to the end, because timestamps can be out of order. Ctrl-C exits.");
            }
            if self.waits_at_the_end() && io::stdout().is_terminal() {
                note(
                    "Waiting for new records; --from-beginning shows existing ones. Ctrl-C exits.",
                );
            }
        }
        Ok(reading)
    }

    /// Whether reading ends at the current end or before.
    fn has_last_record(&self) -> bool {
        self.end.exit_at_end || self.filter.until.is_some() || self.begin.last.is_some()
    }

    fn start(&self) -> Start {
        let Begin {
            from_beginning,
            offset,
            last,
        } = &self.begin;
        match (from_beginning, offset, &self.filter.since, last) {
            (true, ..) => Start::Beginning,
            (_, Some(start), ..) => *start,
            (_, _, Some(at), _) => Start::Time(*at),
            (_, _, _, Some(count)) => Start::BeforeEnd(i64::from(*count)),
            // An option that only limits the end reads from the beginning.
            _ if self.filter.until.is_some() => Start::Beginning,
            _ => Start::End,
        }
    }

    fn waits_at_the_end(&self) -> bool {
        self.start() == Start::End && !self.end.exit_at_end
    }

    /// The selected partitions. All of them exist.
    fn partitions(&self, choice: &Choice, counts: &PartitionCounts) -> Result<Vec<TopicPartition>> {
        let mut all = Vec::new();
        for (topic, count) in counts {
            let partitions = choice.of_topic(topic, *count).map_err(|missing| {
                let last = count - 1;
                CliError::failed(format!(
                    "topic {topic} has no partition {missing}; its partitions are 0 to {last}"
                ))
            })?;
            all.extend(partitions);
        }
        Ok(all)
    }
}

fn partition_list(text: &str) -> Result<Partitions, String> {
    numbers(text).map(Partitions)
}
