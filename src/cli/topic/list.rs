//! `klamm topic list`.

use clap::Args;
use serde::Serialize;

use super::on_disk::on_disk;
use crate::error::{CliError, Result};
use crate::output::{Format, Table, lines, note, or_dash};
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::uuid64;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::bounds::known_bounds;
use klamm_client::cluster::Topics;
use klamm_client::metadata::Topic;
use klamm_client::name::NameOrPattern;
use klamm_client::words::size;

#[derive(Args)]
#[command(
    after_help = "RECORDS is the end offset minus the first offset; compacted topics and topics with transactions hold fewer records. SIZE is the size of the leaders' logs, without other replicas.

Examples:
  klamm topic list
  klamm topic list 'orders-*'
  klamm topic list --internal
  klamm topic list --names | xargs klamm topic describe"
)]
pub struct List {
    /// Show only these topics, names or patterns
    #[arg(value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// Include internal topics such as __consumer_offsets
    #[arg(long, short)]
    internal: bool,
    /// Print only names, one per line
    #[arg(long, short)]
    names: bool,
}

#[derive(Serialize)]
struct Row {
    name: String,
    id: String,
    internal: bool,
    partitions: usize,
    replication_factor: usize,
    /// Partitions with fewer in-sync replicas than their replication factor.
    under_replicated: usize,
    /// Partitions without a leader.
    leaderless: usize,
    /// End offset minus first offset; null if the leader of a partition is missing or unreachable.
    records: Option<i64>,
    /// Size of the leaders' logs; null if one of them is unknown.
    bytes: Option<i64>,
}

impl Row {
    fn new(topic: &Topic) -> Self {
        Self {
            name: topic.name.clone(),
            id: uuid64::to_string(topic.id),
            internal: topic.internal,
            partitions: topic.partitions.len(),
            replication_factor: topic
                .partitions
                .first()
                .map_or(0, |p| p.replication_factor()),
            under_replicated: topic
                .partitions
                .iter()
                .filter(|p| p.is_under_replicated())
                .count(),
            leaderless: topic
                .partitions
                .iter()
                .filter(|p| p.leader.is_none())
                .count(),
            records: None,
            bytes: None,
        }
    }
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut metadata = client.metadata(Topics::All, false).await?;
        if !self.names {
            client.add_reassignments(&mut metadata).await;
        }
        let shown: Vec<&Topic> = metadata
            .topics
            .values()
            .filter(|topic| self.shows(topic))
            .collect();
        let mut rows: Vec<Row> = shown.iter().copied().map(Row::new).collect();
        let hidden = metadata.topics.len() - rows.len();
        if rows.is_empty() && !self.topics.is_empty() {
            note("No matching topics.");
        } else if rows.is_empty() && !format.is_json() {
            let others = if hidden > 0 {
                " except internal ones (--internal shows them)"
            } else {
                ""
            };
            note(format!(
                "There are no topics{others}. Create one with 'klamm topic create NAME'."
            ));
        }
        if self.names {
            let names: Vec<&str> = rows.iter().map(|row| &*row.name).collect();
            return format.print(&names, || lines(&names));
        }
        add_contents(client, &shown, &mut rows).await?;
        format.print(&rows, || table(&rows))
    }

    fn shows(&self, topic: &Topic) -> bool {
        let is_named = |wanted: &NameOrPattern| !wanted.is_pattern() && wanted.matches(&topic.name);
        if self.topics.iter().any(is_named) {
            return true;
        }
        let is_chosen =
            self.topics.is_empty() || self.topics.iter().any(|wanted| wanted.matches(&topic.name));
        is_chosen && (self.internal || !topic.internal)
    }
}

/// Adds record counts and sizes, without waiting for partitions whose leader is missing or unreachable.
async fn add_contents(client: &Client, topics: &[&Topic], rows: &mut [Row]) -> Result {
    let partitions = topics.iter().flat_map(|topic| {
        let numbers = topic.partitions.iter().map(|p| p.partition);
        numbers.map(|partition| TopicPartition::new(topic.name.as_str(), partition))
    });
    let leaders = topics.iter().flat_map(|topic| &topic.partitions);
    let mut leaders = Vec::from_iter(leaders.filter_map(|p| p.leader));
    leaders.sort();
    leaders.dedup();
    let (bounds, on_disk, unreachable) = tokio::join!(
        known_bounds(client, partitions),
        on_disk(client, topics.iter().copied()),
        client.unreachable(&leaders)
    );
    let bounds = bounds?;
    for (_, error) in unreachable {
        let error = CliError::from(error);
        let tip = error
            .tip()
            .map(|tip| format!("; {tip}"))
            .unwrap_or_default();
        note(format!(
            "warning: some numbers are missing: {}{tip}",
            escaped(&error.to_string())
        ));
    }
    for (topic, row) in topics.iter().zip(rows) {
        let each = || topic.partitions.iter().map(|p| p.partition);
        row.records = each()
            .map(|partition| {
                let bounds = bounds.get(&TopicPartition::new(topic.name.as_str(), partition))?;
                Some(bounds.latest - bounds.earliest)
            })
            .sum();
        row.bytes = each()
            .map(|partition| {
                let found = on_disk.get(&(topic.name.clone(), partition))?;
                Some(found.partition_size)
            })
            .sum();
    }
    Ok(())
}

fn table(rows: &[Row]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITIONS",
        ">REPLICAS",
        ">RECORDS",
        ">SIZE",
        "STATE",
    ]);
    for row in rows {
        let state = match (row.leaderless, row.under_replicated) {
            (0, 0) => "ok".to_owned(),
            (0, n) => format!("{n} under-replicated"),
            (n, _) => format!("{n} without leader"),
        };
        table.row([
            row.name.clone(),
            row.partitions.to_string(),
            row.replication_factor.to_string(),
            or_dash(row.records),
            or_dash(row.bytes.map(size)),
            state,
        ]);
    }
    table.render()
}
