//! `klamm topic delete-records`: the function of `kafka-delete-records`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use serde::{Deserialize, Serialize};

use super::trash::{check_places, confirm_with_trash, tell_of_undo};

use crate::connect::meant_partitions;
use crate::error::{CliError, Result};
use crate::files::{self, read_text};
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, print};
use crate::partitions::TopicPartitions;
use crate::when;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_client::Client;
use klamm_client::offsets::{IsolationLevel, OffsetSpec, all_found};
use klamm_client::topics::HIGH_WATERMARK;

#[derive(Args)]
#[command(
    after_help = "The command deletes all records before the offset. They stay in the trash for a day, and 'klamm topic restore' brings them back. --permanent erases them from every disk, together with all records that were deleted earlier. If the records may still exist somewhere, such as on a stopped node or in the bucket, the command reports where and exits with 1. If one of the partitions does not exist or is offline, nothing is deleted.

Examples:
  klamm topic delete-records orders:0 --offset 1000
  klamm topic delete-records orders --all
  klamm topic delete-records orders --before '30d ago' --dry-run
  klamm topic delete-records orders:0 --offset 1000 --permanent
  klamm topic delete-records orders --deleted --permanent    # empties the trash of this topic
  klamm topic delete-records --offset-json-file offsets.json"
)]
pub struct DeleteRecords {
    /// Topic, with or without partitions
    #[arg(
        value_name = "TOPIC[:PARTITIONS]",
        required_unless_present = "offset_json_file"
    )]
    topic: Option<TopicPartitions>,
    #[command(flatten)]
    upto: UpTo,
    /// Skip the trash, and erase the records from every disk
    #[arg(long)]
    permanent: bool,
    /// Also delete records of the topic that holds the schemas
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct UpTo {
    /// Delete records before this offset
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<Offset>,
    /// Delete records before the first one at this time or later (default time zone: UTC)
    #[arg(long, value_name = "TIME", value_parser = when::moment)]
    before: Option<TimestampMs>,
    /// Delete all existing records
    #[arg(long)]
    all: bool,
    /// With --permanent: erase only the records that are deleted already
    #[arg(long, requires = "permanent")]
    deleted: bool,
    /// Read partitions and offsets from a file in the format of kafka-delete-records:
    /// {"partitions": [{"topic": "t", "partition": 0, "offset": 5}], "version": 1}
    #[arg(long, value_name = "FILE", value_parser = files::path(), conflicts_with = "topic")]
    offset_json_file: Option<PathBuf>,
}

#[derive(Deserialize)]
struct OffsetFile {
    partitions: Vec<OffsetRow>,
    #[serde(default = "first_version")]
    version: i32,
}

fn first_version() -> i32 {
    1
}

#[derive(Deserialize)]
struct OffsetRow {
    topic: String,
    partition: i32,
    offset: Offset,
}

#[derive(Serialize)]
struct Deleted {
    topic: String,
    partition: i32,
    /// The new first offset.
    low_watermark: Offset,
    /// False for a dry run.
    deleted: bool,
}

impl DeleteRecords {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        if self.permanent {
            client.check_erasure().await?;
        }
        let wanted = self.wanted(client).await?;
        let loss = client.loss_of_records(&wanted);
        let trash =
            confirm_with_trash(client, loss, self.permanent, self.yes || self.dry_run).await?;
        let own = super::own_topics(self.force);
        let answers = if self.dry_run {
            client.preview_deletion_of_records(wanted, own).await?
        } else {
            client.delete_records(wanted, own).await?
        };
        let mut starts = BTreeMap::<Arc<str>, BTreeMap<i32, Offset>>::new();
        for (partition, answer) in answers.iter().filter(|_| !self.dry_run) {
            if let Ok(start) = answer {
                starts
                    .entry(partition.topic.clone())
                    .or_default()
                    .insert(partition.partition, *start);
            }
        }
        let outcomes = answers.into_iter().map(|(partition, answer)| Outcome {
            name: partition.to_string(),
            result: answer.map(|low_watermark| Deleted {
                topic: partition.topic.to_string(),
                partition: partition.partition,
                low_watermark,
                deleted: !self.dry_run,
            }),
        });
        let concluded = conclude(format, "partitions", outcomes.collect(), |name, deleted| {
            let verb = if self.dry_run {
                "would begin"
            } else {
                "begins"
            };
            format!(
                "Partition {name} {verb} at offset {}.",
                deleted.low_watermark
            )
        });
        if !self.permanent {
            tell_of_undo(
                trash,
                format,
                &Vec::from_iter(starts.keys().map(|it| &**it)),
            );
            return concluded;
        }
        let mut places = Vec::new();
        for (topic, before) in &starts {
            places.extend(client.erase_records(topic, before).await?.remaining);
        }
        concluded.and(check_places(&places))?;
        if !starts.is_empty() && !format.is_json() {
            print("No disk has the earlier records any more.\n")?;
        }
        Ok(())
    }

    async fn wanted(&self, client: &Client) -> Result<Vec<(TopicPartition, Offset)>> {
        if let Some(path) = &self.upto.offset_json_file {
            let text = read_text(path)?;
            let offsets = offsets_of(&text)
                .map_err(|why| CliError::Usage(format!("{}: {why}", path.display())))?;
            let by_topic = offsets.chunk_by(|a, b| a.0.topic == b.0.topic);
            let named = by_topic.map(|rows| TopicPartitions {
                topic: rows[0].0.topic.to_string(),
                partitions: Some(rows.iter().map(|(it, _)| it.partition).collect()),
            });
            // Fails before anything is deleted if a partition does not exist.
            meant_partitions(client, &named.collect::<Vec<_>>()).await?;
            return Ok(offsets);
        }
        let partitions = meant_partitions(client, self.topic.as_slice()).await?;
        let Some(before) = self.upto.before else {
            let offset =
                self.upto
                    .offset
                    .unwrap_or(if self.upto.deleted { 0 } else { HIGH_WATERMARK });
            return Ok(partitions
                .into_iter()
                .map(|partition| (partition, offset))
                .collect());
        };
        let spec = OffsetSpec::Timestamp(before);
        let asked = partitions
            .into_iter()
            .map(|partition| (partition, spec))
            .collect();
        let found = all_found(
            client
                .list_offsets(asked, IsolationLevel::ReadUncommitted)
                .await?,
        )?;
        // If no record is that late, all of them are older.
        Ok(found
            .into_iter()
            .map(|(partition, offset)| {
                (partition, if offset < 0 { HIGH_WATERMARK } else { offset })
            })
            .collect())
    }
}

fn offsets_of(text: &str) -> Result<Vec<(TopicPartition, Offset)>, String> {
    let file: OffsetFile = serde_json::from_str(text).map_err(|e| e.to_string())?;
    if file.version != 1 {
        return Err(format!("version {} is not supported, only 1", file.version));
    }
    let mut offsets = BTreeMap::new();
    for row in file.partitions {
        let partition = TopicPartition::new(row.topic, row.partition);
        if offsets.insert(partition.clone(), row.offset).is_some() {
            return Err(format!("partition {partition} appears twice"));
        }
    }
    Ok(offsets.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_file_has_the_format_of_kafkas_tool() {
        let text = r#"{"partitions": [{"topic": "b", "partition": 1, "offset": 5}, {"topic": "a", "partition": 0, "offset": -1}], "version": 1}"#;
        let offsets = offsets_of(text).expect("a file as Kafka's documentation has it");
        assert_eq!(
            offsets,
            [
                (TopicPartition::new("a", 0), -1),
                (TopicPartition::new("b", 1), 5)
            ]
        );
        for wrong in [
            "",
            r#"{"partitions": [{"topic": "a", "partition": 0}]}"#,
            r#"{"partitions": [], "version": 2}"#,
            r#"{"partitions": [{"topic": "a", "partition": 0, "offset": 1}, {"topic": "a", "partition": 0, "offset": 2}]}"#,
        ] {
            assert!(offsets_of(wrong).is_err(), "{wrong}");
        }
    }
}
