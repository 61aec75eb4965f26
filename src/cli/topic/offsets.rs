//! `klamm topic offsets`: the data of `kafka-get-offsets`.

use clap::Args;
use serde::Serialize;

use crate::connect::meant_in;
use crate::error::{CliError, Result};
use crate::outcome::tell_failures;
use crate::output::{Format, Table, or_dash, report};
use crate::partitions::TopicPartitions;
use crate::when;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_client::Client;
use klamm_client::offsets::{FoundOffset, IsolationLevel, OffsetSpec};
use klamm_client::problem::Problem;
use klamm_client::times;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm topic offsets orders
  klamm topic offsets orders:0-3 payments
  klamm topic offsets orders --time 2024-05-01T10:00:00
  klamm topic offsets orders --time '2h ago'
  klamm topic offsets orders --time max-timestamp")]
pub struct Offsets {
    /// Topics, each with or without partitions
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    topics: Vec<TopicPartitions>,
    /// Show the first offset at this time or later: a time (default time zone: UTC),
    /// earliest, latest or max-timestamp
    /// [default: earliest and latest]
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true)]
    time: Option<OffsetSpec>,
    /// End at the last stable offset, before records of open transactions
    #[arg(long)]
    read_committed: bool,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    partition: i32,
    #[serde(flatten)]
    found: Found,
    error: Option<Problem>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Found {
    Range {
        earliest: Option<Offset>,
        latest: Option<Offset>,
    },
    /// Null if no record is that late.
    At {
        offset: Option<Offset>,
        timestamp: Option<TimestampMs>,
    },
}

impl Offsets {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let isolation = if self.read_committed {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        };
        let (mut partitions, mut errors) = (Vec::new(), Vec::new());
        let names = Vec::from_iter(self.topics.iter().map(|it| &*it.topic));
        for (topic, found) in self.topics.iter().zip(client.topics(&names).await) {
            match meant_in(client, topic, found).await {
                Ok(meant) => partitions.extend(meant),
                // A missing topic must not hide the others. Other errors would affect all topics.
                Err(error @ (CliError::NoTopic { .. } | CliError::Failed { .. }))
                    if self.topics.len() > 1 =>
                {
                    errors.push(error)
                }
                Err(error) => return Err(error),
            }
        }
        let ask = async |spec| -> Result<_> {
            let wanted = partitions
                .iter()
                .map(|partition| (partition.clone(), spec))
                .collect();
            Ok(client.list_offsets(wanted, isolation).await?)
        };
        let rows: Vec<Row> = match self.time {
            Some(spec) => {
                let found = ask(spec).await?;
                found
                    .into_iter()
                    .map(|(partition, answer)| row(partition, [answer].into(), at))
                    .collect()
            }
            None => {
                let (earliest, mut latest) =
                    tokio::try_join!(ask(OffsetSpec::Earliest), ask(OffsetSpec::Latest))?;
                let both = earliest.into_iter().filter_map(|(partition, first)| {
                    Some((latest.remove(&partition)?, partition, first))
                });
                both.map(|(last, partition, first)| row(partition, [first, last].into(), range))
                    .collect()
            }
        };
        let failed = rows.iter().filter(|row| row.error.is_some()).count();
        format.print(&rows, || {
            if rows.is_empty() {
                String::new()
            } else {
                self.text(&rows)
            }
        })?;
        errors.iter().for_each(report);
        if !errors.is_empty() {
            return tell_failures(errors.len(), self.topics.len(), "topics");
        }
        tell_failures(failed, rows.len(), "partitions")
    }

    fn text(&self, rows: &[Row]) -> String {
        let mut table = match self.time {
            None => Table::new(&[
                "TOPIC",
                ">PARTITION",
                ">EARLIEST",
                ">LATEST",
                ">OFFSETS",
                "ERROR",
            ]),
            Some(_) => Table::new(&["TOPIC", ">PARTITION", ">OFFSET", "TIMESTAMP", "ERROR"]),
        };
        for row in rows {
            let mut cells = vec![row.topic.clone(), row.partition.to_string()];
            match row.found {
                Found::Range { earliest, latest } => {
                    let count = earliest
                        .zip(latest)
                        .map(|(earliest, latest)| latest - earliest);
                    cells.extend([or_dash(earliest), or_dash(latest), or_dash(count)]);
                }
                Found::At { offset, timestamp } => {
                    cells.extend([or_dash(offset), or_dash(timestamp.map(times::shown))])
                }
            }
            cells.push(
                row.error
                    .as_ref()
                    .map(|error| error.message.clone())
                    .unwrap_or_default(),
            );
            table.row(cells);
        }
        if let Some(sum) = sum(rows).filter(|_| rows.len() > 1) {
            let cells = ["total", "", "", "", &sum.to_string(), ""];
            table.row(cells);
        }
        table.render()
    }
}

/// Total of the offsets between the first and the end offsets; none if only single offsets are
/// shown.
fn sum(rows: &[Row]) -> Option<i64> {
    let counts = rows.iter().filter_map(|row| match row.found {
        Found::Range { earliest, latest } => Some(latest? - earliest?),
        Found::At { .. } => None,
    });
    counts.reduce(|a, b| a + b)
}

type OffsetResult = Result<FoundOffset, klamm_base::ErrorCode>;

fn row(
    partition: TopicPartition,
    answers: Vec<OffsetResult>,
    found: impl FnOnce(&[OffsetResult]) -> Found,
) -> Row {
    let refused = answers.iter().find_map(|answer| answer.err());
    Row {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        found: found(&answers),
        error: refused
            .map(|code| Problem::from(&ClientError::refused(partition.to_string(), code))),
    }
}

fn range(answers: &[OffsetResult]) -> Found {
    let offset = |at: usize| answers[at].ok().map(|found| found.offset);
    Found::Range {
        earliest: offset(0),
        latest: offset(1),
    }
}

fn at(answers: &[OffsetResult]) -> Found {
    let found = answers[0].ok().filter(|found| found.offset >= 0);
    Found::At {
        offset: found.map(|f| f.offset),
        timestamp: found.map(|f| f.timestamp).filter(|at| *at >= 0),
    }
}

/// Parses `earliest`, `latest`, `max-timestamp` or a time; −1, −2 and −3 are the values of Kafka's
/// tool.
pub fn time(text: &str) -> Result<OffsetSpec, String> {
    match text {
        "latest" | "-1" => Ok(OffsetSpec::Latest),
        "earliest" | "-2" => Ok(OffsetSpec::Earliest),
        "max-timestamp" | "-3" => Ok(OffsetSpec::MaxTimestamp),
        _ => when::moment(text).map(OffsetSpec::Timestamp),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_kafkas_names_and_numbers() {
        for (text, spec) in [
            ("earliest", OffsetSpec::Earliest),
            ("-1", OffsetSpec::Latest),
            ("max-timestamp", OffsetSpec::MaxTimestamp),
            ("1700000000000", OffsetSpec::Timestamp(1_700_000_000_000)),
        ] {
            assert_eq!(time(text), Ok(spec), "{text}");
        }
        assert!(time("-4").is_err());
    }
}
