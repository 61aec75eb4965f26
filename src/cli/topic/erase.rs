//! `klamm topic erase`.

use std::collections::BTreeSet;

use bytes::Bytes;
use clap::Args;
use serde::Serialize;

use super::trash::check_places;
use crate::choice::confirm_warning;
use crate::connect::{Connect, RegistryOptions, existing_topic};
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_client::erasure::Erased;
use klamm_client::records::hex;
use klamm_client::search::{Criteria, Search, Selection};
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "The command searches all partitions for the key, writes a tombstone where it has a value, and removes its values from all replicas at once. The tombstone has the key, and stays for delete.retention.ms.

Then each node checks its segments, its journal, its quarantined records, the trash and the dead letters. If a value may still exist somewhere, such as on a stopped node, in a mirror or in the bucket, the command reports where, says what to run, and exits with 1. You can repeat the command at any time.

The command needs READ, WRITE and DELETE on the topic.

Examples:
  klamm topic erase customers --key 4711
  klamm topic erase customers --key '{\"id\": 4711}' --dry-run"
)]
pub struct Erase {
    /// Name of a compacted topic
    topic: String,
    /// The key: text, JSON with any whitespace, or bytes as in 0x00ff
    #[arg(long, short, allow_hyphen_values = true)]
    key: String,
    /// Treat --key only as hexadecimal bytes, never as text
    #[arg(long)]
    hex: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Show what would be erased; change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    registry: RegistryOptions,
}

#[derive(Serialize)]
struct Report<'a> {
    topic: &'a str,
    /// The partitions in which consumers could read the key.
    partitions: BTreeSet<i32>,
    /// Its records with a value.
    values: i64,
    /// No place has a value any more.
    erased: bool,
    #[serde(flatten)]
    result: Erased,
}

impl Erase {
    pub async fn run(self, connect: &Connect, format: Format) -> Result {
        let (client, topic) = (connect.client(), &self.topic);
        existing_topic(&client, topic).await?;
        let criteria = Criteria {
            searches: vec![Search::Key(self.key.clone())],
            ..Criteria::default()
        };
        let mut selection = Selection::new(
            criteria,
            Some(connect.registry(&self.registry)?),
            None,
            note,
        );
        let bytes = self
            .key
            .strip_prefix("0x")
            .and_then(|it| hex::decode(it).ok());
        if self.hex && bytes.is_none() {
            return Err(CliError::Usage(
                "with --hex, write the key as in 0x00ff".into(),
            ));
        }
        let mut found = client.find_keys(topic, &mut selection).await?;
        let text = self.key.as_bytes();
        if self.hex {
            found.remove(text);
        } else if found.has(text) && bytes.as_ref().is_some_and(|it| found.has(it)) {
            return Err(CliError::failed_with_tip(
                format!("{topic} has two such keys: this text, and the bytes that it stands for"),
                format!(
                    "nothing was erased; add --hex for the bytes, or use --key 0x{} --hex for the text",
                    hex::digits(text).map(char::from).collect::<String>()
                ),
            ));
        }
        let (partitions, values) = (found.partitions(), found.values());
        if partitions.is_empty() && found.has_binary_keys && bytes.is_none() {
            return Err(CliError::failed_with_tip(
                format!(
                    "no record of {topic} has this key, but the topic has keys that are not text"
                ),
                format!(
                    "nothing was erased; 'klamm consume {topic} --last 10 --print key --decode' shows how to write a key"
                ),
            ));
        }
        let what = format!(
            "{} of the key in {} of {topic}",
            plural(values, "value"),
            plural(partitions.len() as i64, "partition")
        );
        let mut report = Report {
            topic,
            partitions,
            values,
            erased: false,
            result: Erased::default(),
        };
        if self.dry_run {
            return format.print(&report, || format!("Would erase {what}.\n"));
        }
        if values > 0 && !self.yes {
            confirm_warning(
                &format!("this erases {what}, and cannot be undone"),
                "Erase them?",
                false,
            )
            .await?;
        }
        let key = Bytes::from(bytes.unwrap_or_else(|| self.key.clone().into_bytes()));
        report.result = client.erase_keys(topic, &found.or_key(key)).await?;
        report.erased = report.result.remaining.is_empty();
        format.print(&report, || match (report.erased, values) {
            (true, 0) => format!("Found no value of the key in {topic}. No disk has one.\n"),
            (true, _) => format!("Erased {what}. No disk has them any more.\n"),
            (false, 0) => format!("Consumers of {topic} find no value of the key.\n"),
            (false, _) => format!("Deleted {what}.\n"),
        })?;
        check_places(&report.result.remaining)
    }
}
