//! `klamm produce`: writes lines, files or JSON to a topic.

mod schemas;
mod source;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::schemas::Schemas;
use super::connect::{Connect, missing_target};
use super::error::{CliError, Result};
use super::output::{Format, note};
use super::runtime;
use crate::partitioner::{PartitionerOption, Recognized};
use crate::when;
use klamm_base::ErrorCode;
use klamm_base::config::topic::DELIVERY_DELAY_MAX;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::units;
use klamm_client::input::feeder::Feeder;
use klamm_client::input::pieces::{HIGHEST_LIMIT, Limit};
use klamm_client::input::template::{DeliveryTime, InputForm, Template, header};
use klamm_client::producer::{Acks, Deliveries, Delivery, ProducerOptions};
use klamm_client::records::escapes::separator;
use klamm_client::words::plural;
use klamm_client::{Client, Producer};
use klamm_network::connection::ClientError;
use klamm_protocol::record::compression::{Codec, Compression};

#[derive(Args)]
#[command(after_help = "Examples:
  klamm produce orders                              # one record per line; Ctrl-D ends
  echo 'hello' | klamm produce orders
  klamm produce orders -K : < keys-and-values.txt   # key:value
  klamm produce orders access.log --compression zstd --rate 1000
  echo 'hello' | klamm produce reminders --deliver-in 30m   # for share groups
  klamm produce images photo.jpg --input whole --key photo -H type=image/jpeg
  klamm produce orders orders.jsonl --encode        # with the schema of orders-value
  klamm produce orders -K : --encode=key,value --value-schema order.avsc
  klamm consume orders --from-beginning -e --output json | klamm produce copy --input json")]
pub struct ProduceArgs {
    /// Topic to write to
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Files to read [default: standard input]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// How the input is read
    #[arg(long, value_enum, value_name = "FORM", default_value_t = FormName::Lines)]
    input: FormName,
    /// Text between key and value in a line; \t, \n, \r, \0, \\ and \xHH are escapes
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "key", value_parser = separator)]
    key_separator: Option<Bytes>,
    /// Text that ends a line, with the same escapes [default: a line break]
    #[arg(long, short = 'D', value_name = "TEXT", conflicts_with = "input", value_parser = separator)]
    delimiter: Option<Bytes>,
    /// Key of all records
    #[arg(long, short)]
    key: Option<String>,
    /// Header of all records; without '=' its value is null
    #[arg(long, short = 'H', value_name = "KEY=VALUE", value_parser = header)]
    header: Vec<(Bytes, Option<Bytes>)>,
    /// Text that means null, as a line or as its key
    #[arg(long, value_name = "TEXT")]
    null_marker: Option<String>,
    /// Partition of all records [default: chosen by the hash of the key; without a key, another partition for
    /// each batch]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    #[command(flatten)]
    partitioner: PartitionerOption,
    /// Ignore the partitions in JSON lines
    #[arg(long)]
    ignore_partitions: bool,
    /// Timestamp of all records (default time zone: UTC) [default: now]
    #[arg(long, value_name = "TIME", value_parser = when::moment)]
    timestamp: Option<TimestampMs>,
    /// Deliver each record to share groups after this delay, such as 30m. The topic needs delivery.delay.max.ms
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    deliver_in: Option<Duration>,
    /// Deliver the records to share groups at this time (default time zone: UTC)
    #[arg(long, value_name = "TIME", conflicts_with = "deliver_in", value_parser = when::moment)]
    deliver_at: Option<TimestampMs>,
    /// Compression of the batches
    #[arg(long, short = 'z', value_enum, value_name = "CODEC", default_value_t = CodecName::None)]
    compression: CodecName,
    /// Acknowledgement to wait for
    #[arg(long, value_enum, default_value_t = AcksName::All)]
    acks: AcksName,
    /// Maximum number of records per second
    #[arg(long, value_name = "N", value_parser = rate)]
    rate: Option<f64>,
    /// Maximum size of a batch before compression
    #[arg(long, value_name = "SIZE", default_value = "256KiB", value_parser = batch_size)]
    batch_size: usize,
    /// Milliseconds that a batch waits for more records
    #[arg(long, value_name = "MS", default_value = "5", value_parser = linger)]
    linger_ms: Duration,
    /// Send no sequence numbers, so that the broker cannot detect duplicates
    #[arg(long)]
    no_idempotence: bool,
    /// Let the broker create the topic, if its configuration allows that
    #[arg(long)]
    allow_auto_topic_creation: bool,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    schemas: Schemas,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum FormName {
    /// A line is a value, or a key and a value with --key-separator
    Lines,
    /// JSON objects as 'klamm consume --output json' prints them, or an array of them, such as a
    /// download of the console
    Json,
    /// Each file, or all of standard input, is one value
    Whole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CodecName {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<CodecName> for Compression {
    fn from(name: CodecName) -> Self {
        Compression::from(match name {
            CodecName::None => Codec::None,
            CodecName::Gzip => Codec::Gzip,
            CodecName::Snappy => Codec::Snappy,
            CodecName::Lz4 => Codec::Lz4,
            CodecName::Zstd => Codec::Zstd,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AcksName {
    /// All in-sync replicas
    #[value(alias = "-1")]
    All,
    /// Only the leader
    #[value(name = "1")]
    One,
    /// None: do not wait
    #[value(name = "0")]
    Zero,
}

/// The result of the command.
#[derive(Debug, Serialize)]
struct Summary {
    topic: String,
    records: u64,
    failed: u64,
    partitions: Vec<PartitionSummary>,
}

#[derive(Clone, Debug, Default, Serialize)]
struct PartitionSummary {
    partition: i32,
    records: u64,
    /// Null with acks=0, because the broker sends no response.
    first_offset: Option<Offset>,
    last_offset: Option<Offset>,
}

pub fn run(args: ProduceArgs) -> Result {
    let client = args.connect.client();
    runtime::run_to_the_end(args.run(client))
}

impl ProduceArgs {
    async fn run(self, client: Arc<Client>) -> Result {
        let recognized = runtime::unless_interrupted(self.recognize_partitioner(&client)).await?;
        let (producer, mut deliveries) =
            runtime::unless_interrupted(self.open(&client, &recognized)).await?;
        let partitions = producer.topic().partitions.len() as i32;
        if let Some(partition) = self.partition.filter(|partition| *partition >= partitions) {
            let last = partitions - 1;
            return Err(CliError::failed(format!(
                "topic {} has no partition {partition}; its partitions are 0 to {last}",
                self.topic
            )));
        }
        if self.delivery().is_some() {
            runtime::unless_interrupted(self.check_delays(&client)).await?;
        }
        let is_json = self.input == FormName::Json;
        let schemas = self.schemas.open(&self.connect, &self.topic, is_json);
        let (encoder, lookup) = runtime::unless_interrupted(schemas).await?;
        let is_watched = io::stderr().is_terminal();
        if !is_json && is_watched {
            runtime::unless_interrupted(self.schemas.mention_encode(&self.connect, &self.topic))
                .await?;
        }
        if self.files.is_empty() && io::stdin().is_terminal() && io::stderr().is_terminal() {
            note("Each line is one record. Ctrl-D ends the input.");
        }
        let progress = self.progress()?;
        let stop = producer.stopper();
        let limit = self.limit(client.clone());
        let mut feeder = Feeder::new(producer, self.template(), encoder, lookup, self.rate, limit);
        feeder.warning_about_keys = recognized.warning;
        let first_value_is_json = feeder.first_value_is_json.clone();
        let (files, bar) = (self.files.clone(), progress.clone());
        let feeding = thread::spawn(move || source::feed(feeder, &files, &bar));

        let mut tally = Tally::default();
        let mut enough = pin!(until_enough(&stop));
        loop {
            tokio::select! {
                delivery = deliveries.next() => match delivery {
                    Some(delivery) => tally.add(delivery),
                    None => break,
                },
                () = &mut enough => {
                    note("warning: the broker did not answer in time; records sent last may have been written");
                    break;
                }
            }
        }
        let interrupted = stop.is_cancelled();
        progress.finish_and_clear();
        // A thread that still waits for input stops when the producer rejects its next record, or
        // with the process.
        let waits = (stop.is_cancelled() || tally.failures.is_some()) && !feeding.is_finished();
        let fed = if waits {
            Ok(())
        } else {
            feeding.join().expect("the reader does not panic")
        };
        // A script pays for the request only if it has sent JSON. Kafka would log the request as invalid.
        if !is_json
            && !is_watched
            && !interrupted
            && tally.failures.is_none()
            && first_value_is_json.get() == Some(&true)
            && client.any().await.is_ok_and(|it| it.versions().is_klamm())
        {
            self.schemas
                .mention_encode(&self.connect, &self.topic)
                .await?;
        }
        self.finish(tally, fed, interrupted)
    }

    async fn recognize_partitioner(&self, client: &Arc<Client>) -> Result<Recognized> {
        let has_keys =
            self.key.is_some() || self.key_separator.is_some() || self.input == FormName::Json;
        if has_keys
            && self.partition.is_none()
            && let Ok(topic) = client.topic(&self.topic, self.options().auto_create).await
        {
            return Ok(self.partitioner.of(client, &topic).await);
        }
        Ok(Recognized::default())
    }

    async fn open(
        &self,
        client: &Arc<Client>,
        recognized: &Recognized,
    ) -> Result<(Producer, Deliveries)> {
        let options = ProducerOptions {
            partitioner: recognized.partitioner.unwrap_or_default(),
            ..self.options()
        };
        match Producer::open(client.clone(), &self.topic, options).await {
            Err(ClientError::Refused {
                code: ErrorCode::UnknownTopicOrPartition,
                ..
            }) => Err(missing_target(client, &self.topic).await?),
            opened => Ok(opened?),
        }
    }

    /// The size at which a line cannot become a record of the topic.
    fn limit(&self, client: Arc<Client>) -> Limit {
        if self.compression != CodecName::None {
            return Limit::new(Box::new(|| HIGHEST_LIMIT));
        }
        let (topic, runtime) = (self.topic.clone(), Handle::current());
        Limit::new(Box::new(move || {
            let described =
                runtime.block_on(client.describe_key("max.message.bytes", [&*topic].into_iter()));
            let largest = described
                .ok()
                .and_then(|mut all| all.remove(&topic)?.value?.parse::<usize>().ok());
            // In JSON, a byte can take two hexadecimal digits.
            largest.map_or(HIGHEST_LIMIT, |bytes| 2 * bytes + 1024)
        }))
    }

    fn delivery(&self) -> Option<DeliveryTime> {
        self.deliver_in
            .map(DeliveryTime::In)
            .or(self.deliver_at.map(DeliveryTime::At))
    }

    /// A topic without delays accepts the header, and delivers its record at once.
    async fn check_delays(&self, client: &Client) -> Result {
        let topic = &*self.topic;
        let mut described = client
            .describe_keys(&[topic], Some(&[DELIVERY_DELAY_MAX]))
            .await?;
        // A producer needs no right to describe configs.
        let Some(Ok(configs)) = described.remove(topic) else {
            note(format!(
                "warning: cannot check that topic {topic} has {DELIVERY_DELAY_MAX}; without it, the records are delivered at once"
            ));
            return Ok(());
        };
        if configs
            .iter()
            .any(|it| it.name == DELIVERY_DELAY_MAX && it.value.as_deref() != Some("0"))
        {
            return Ok(());
        }
        Err(CliError::failed(format!(
            "topic {topic} delivers all records at once; allow delays with `klamm topic alter {topic} --config {DELIVERY_DELAY_MAX}=1d`"
        )))
    }

    fn finish(&self, tally: Tally, fed: Result, interrupted: bool) -> Result {
        let Tally {
            partitions,
            records,
            failed,
            failures,
        } = tally;
        let summary = Summary {
            topic: self.topic.clone(),
            records,
            failed,
            partitions: partitions.into_values().collect(),
        };
        if self.format.is_json() {
            self.format.print(&summary, String::new)?;
        } else if records > 0 {
            note(sentence(&summary));
        }
        match (fed, failures) {
            (Ok(()), None) if interrupted => Err(CliError::Interrupted),
            (Ok(()), None) => Ok(()),
            (fed, failure) if records == 0 => Err(fed
                .err()
                .or(failure.map(CliError::from))
                .expect("one of them failed")),
            (fed, failure) => {
                let error = fed
                    .err()
                    .or(failure.map(CliError::from))
                    .expect("one of them failed");
                super::output::report(&error);
                Err(CliError::Stopped {
                    done: records,
                    what: "record",
                })
            }
        }
    }

    fn options(&self) -> ProducerOptions {
        ProducerOptions {
            acks: match self.acks {
                AcksName::All => Acks::All,
                AcksName::One => Acks::Leader,
                AcksName::Zero => Acks::None,
            },
            idempotent: !self.no_idempotence,
            compression: self.compression.into(),
            compresses_to_fit: false,
            batch_bytes: self.batch_size,
            linger: self.linger_ms,
            auto_create: self.allow_auto_topic_creation,
            ..ProducerOptions::default()
        }
    }

    fn template(&self) -> Template {
        Template {
            form: match self.input {
                FormName::Lines => InputForm::Lines,
                FormName::Json => InputForm::Json,
                FormName::Whole => InputForm::Whole,
            },
            key_separator: self.key_separator.clone(),
            delimiter: self.delimiter.clone(),
            key: self.key.clone().map(Bytes::from),
            headers: self.header.clone(),
            delivery: self.delivery(),
            partition: self.partition,
            timestamp: self.timestamp,
            null_marker: self.null_marker.clone(),
            keep_partition: !self.ignore_partitions,
        }
    }

    /// A progress bar for files on a terminal. Standard input has no known size.
    fn progress(&self) -> Result<ProgressBar> {
        if self.files.is_empty() {
            return Ok(ProgressBar::hidden());
        }
        let mut total = 0;
        for path in &self.files {
            total += std::fs::metadata(path)
                .map_err(CliError::file("open", path))?
                .len();
        }
        let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::stderr());
        let style = "{wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}";
        Ok(bar
            .with_style(ProgressStyle::with_template(style).expect("the template is well-formed")))
    }
}

/// Results of the broker so far.
#[derive(Debug, Default)]
struct Tally {
    partitions: BTreeMap<i32, PartitionSummary>,
    records: u64,
    failed: u64,
    /// The first failure. Later ones usually repeat it.
    failures: Option<ClientError>,
}

impl Tally {
    fn add(&mut self, delivery: Delivery) {
        let count = delivery.records as u64;
        match delivery.result {
            Err(error) => {
                self.failed += count;
                self.failures.get_or_insert(error);
            }
            Ok(delivered) => {
                self.records += count;
                let partition = delivery.partition;
                let row = self
                    .partitions
                    .entry(partition)
                    .or_insert(PartitionSummary {
                        partition,
                        ..Default::default()
                    });
                row.records += count;
                if delivered.base_offset >= 0 {
                    row.first_offset.get_or_insert(delivered.base_offset);
                    row.last_offset = Some(delivered.base_offset + count as i64 - 1);
                }
            }
        }
    }
}

/// Stops the producer when the command is interrupted. Returns when the sent records should be
/// acknowledged, or at the second Ctrl-C.
async fn until_enough(stop: &CancellationToken) {
    runtime::interrupted().await;
    stop.cancel();
    let _ = timeout(runtime::FAREWELL, runtime::interrupted()).await;
}

fn sentence(summary: &Summary) -> String {
    let Summary {
        topic,
        records,
        partitions,
        ..
    } = summary;
    let wrote = format!("Produced {} to {topic}", plural(*records as i64, "record"));
    match partitions.as_slice() {
        [
            PartitionSummary {
                partition,
                first_offset: Some(first),
                last_offset: Some(last),
                ..
            },
        ] if first == last => {
            format!("{wrote}, partition {partition}, offset {first}.")
        }
        [
            PartitionSummary {
                partition,
                first_offset: Some(first),
                last_offset: Some(last),
                ..
            },
        ] => {
            format!("{wrote}, partition {partition}, offsets {first} to {last}.")
        }
        many => format!("{wrote}, in {}.", plural(many.len() as i64, "partition")),
    }
}

fn rate(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|rate| (0.001..=1e9).contains(rate))
        .ok_or("expected a number of records per second, for example 100 or 0.5".into())
}

fn batch_size(text: &str) -> Result<usize, String> {
    /// Brokers accept requests of up to 100 MiB.
    const MOST: u64 = 64 << 20;
    let size = units::size(text)?;
    if (1..=MOST).contains(&size) {
        Ok(size as usize)
    } else {
        Err("expected 1 byte to 64MiB".into())
    }
}

fn linger(text: &str) -> Result<Duration, String> {
    when::millis(text)
        .ok()
        .filter(|linger| *linger <= Duration::from_secs(60))
        .ok_or("expected 0 to 60000 milliseconds".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_client::producer::Delivered;

    fn delivery(partition: i32, records: usize, base_offset: Offset) -> Delivery {
        Delivery {
            partition,
            records,
            result: Ok(Delivered {
                base_offset,
                log_append_time: None,
            }),
        }
    }

    fn summary(deliveries: Vec<Delivery>) -> Summary {
        let mut tally = Tally::default();
        deliveries
            .into_iter()
            .for_each(|delivery| tally.add(delivery));
        let Tally {
            partitions,
            records,
            failed,
            ..
        } = tally;
        Summary {
            topic: "t".into(),
            records,
            failed,
            partitions: partitions.into_values().collect(),
        }
    }

    #[test]
    fn summary_names_partition_and_offsets() {
        for (deliveries, expected) in [
            (
                vec![delivery(0, 1, 7)],
                "Produced 1 record to t, partition 0, offset 7.",
            ),
            (
                vec![delivery(1, 2, 7), delivery(1, 1, 9)],
                "Produced 3 records to t, partition 1, offsets 7 to 9.",
            ),
            (
                vec![delivery(0, 2, 7), delivery(1, 1, 0)],
                "Produced 3 records to t, in 2 partitions.",
            ),
            (
                vec![delivery(0, 2, -1)],
                "Produced 2 records to t, in 1 partition.",
            ),
        ] {
            assert_eq!(sentence(&summary(deliveries)), expected);
        }
    }

    #[test]
    fn failures_are_counted() {
        let refused = ClientError::refused("partition t-0", ErrorCode::InvalidRecord);
        let all = vec![
            delivery(0, 5, 0),
            Delivery {
                partition: 0,
                records: 2,
                result: Err(refused),
            },
        ];
        let summary = summary(all);
        assert_eq!((summary.records, summary.failed), (5, 2));
    }

    #[test]
    fn sizes_and_rates_are_sane() {
        assert_eq!((batch_size("16KiB"), rate("0.5")), (Ok(16_384), Ok(0.5)));
        assert!(
            batch_size("0").is_err()
                && batch_size("1GiB").is_err()
                && rate("0").is_err()
                && rate("x").is_err()
        );
    }
}
