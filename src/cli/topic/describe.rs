//! `klamm topic describe`.

use clap::Args;
use serde::Serialize;

use super::on_disk::on_disk;
use crate::choice::chosen_topics;
use crate::connect::missing_topic;
use crate::error::Result;
use crate::outcome::show;
use crate::output::{Format, Table, or_dash};
use crate::settings::with_unit;
use klamm_base::config::def::TOPIC;
use klamm_base::metadata::uuid64;
use klamm_base::visible::escaped;
use klamm_client::cluster::Topics;
use klamm_client::configs::ConfigResource;
use klamm_client::doctor::Held;
use klamm_client::metadata::{Partition, Topic};
use klamm_client::name::NameOrPattern;
use klamm_client::watch::PartitionCounts;
use klamm_client::words::plural;
use klamm_client::words::{list, size};
use klamm_client::{Client, ClusterMetadata};
use klamm_network::connection::{ClientError, kafka_name};
use klamm_protocol::log_dirs::CompactionLag;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm topic describe orders
  klamm topic describe orders payments --output json
  klamm topic describe 'orders-*'
  klamm topic describe --under-replicated-partitions
  klamm topic describe --unavailable-partitions")]
pub struct Describe {
    /// Topics to show, names or patterns such as 'orders-*' [default: all except internal ones]
    #[arg(value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// Show only under-replicated partitions; replicas that a reassignment is adding do not count
    #[arg(long)]
    under_replicated_partitions: bool,
    /// Show only partitions without a leader
    #[arg(long)]
    unavailable_partitions: bool,
}

#[derive(Serialize)]
struct Described {
    name: String,
    id: String,
    internal: bool,
    partition_count: usize,
    replication_factor: usize,
    /// Keys that are set on the topic itself.
    configs: Vec<Config>,
    /// Expired records that stay, because a group has not read them.
    held: Vec<Held>,
    partitions: Vec<Row>,
}

#[derive(Serialize)]
struct Config {
    name: String,
    value: Option<String>,
}

#[derive(Serialize)]
struct Row {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    offline_replicas: Vec<i32>,
    error: Option<String>,
    /// Null if the partition is not compacted, or if its leader does not return this.
    compaction: Option<Compaction>,
}

/// Part of the leader's log that is not compacted yet.
#[derive(Serialize)]
struct Compaction {
    clean_bytes: u64,
    dirty_bytes: u64,
    /// Compaction skips this log because of an error.
    uncleanable: bool,
}

impl Row {
    fn new(p: &Partition) -> Self {
        Self {
            partition: p.partition,
            leader: p.leader,
            leader_epoch: p.leader_epoch,
            replicas: p.replicas.clone(),
            isr: p.isr.clone(),
            offline_replicas: p.offline.clone(),
            error: p.error.map(kafka_name),
            compaction: None,
        }
    }
}

impl Describe {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let by_pattern = match self.topics.iter().any(NameOrPattern::is_pattern) {
            true => chosen_topics(client, &self.topics).await?,
            false => PartitionCounts::new(),
        };
        let named = self.topics.iter().filter(|topic| !topic.is_pattern());
        let mut names: Vec<&str> = named.map(NameOrPattern::text).collect();
        names.extend(by_pattern.keys().map(String::as_str));
        names.sort();
        names.dedup();
        let asked = if names.is_empty() {
            Topics::All
        } else {
            Topics::Named(&names)
        };
        let mut metadata = client.metadata(asked, false).await?;
        client.add_reassignments(&mut metadata).await;
        let filters = self.under_replicated_partitions || self.unavailable_partitions;
        let (mut described, mut errors) = (Vec::new(), Vec::new());
        for topic in metadata.topics.values() {
            match topic.error {
                Some(klamm_base::ErrorCode::UnknownTopicOrPartition) => {
                    errors.push(missing_topic(client, &topic.name).await?);
                    continue;
                }
                Some(code) if topic.partitions.is_empty() => {
                    errors.push(ClientError::refused(format!("topic {}", topic.name), code).into());
                    continue;
                }
                _ => {}
            }
            if names.is_empty() && topic.internal && !filters {
                continue;
            }
            let partitions: Vec<Row> = topic
                .partitions
                .iter()
                .filter(|p| self.shows(p))
                .map(Row::new)
                .collect();
            if filters && partitions.is_empty() {
                continue;
            }
            described.push(describe(topic, partitions));
        }
        add_configs(client, &mut described).await?;
        if !filters {
            let topics = Vec::from_iter(metadata.topics.values());
            let compaction = add_compaction(client, &metadata, &mut described);
            let ((), mut held) = tokio::join!(compaction, client.held_records(&topics));
            for topic in &mut described {
                topic.held = held.by_topic.remove(&topic.name).unwrap_or_default();
            }
        }
        show(
            format,
            &described,
            || text(&described, filters),
            errors,
            metadata.topics.len(),
            "topics",
        )
    }

    fn shows(&self, partition: &Partition) -> bool {
        let filtered = self.under_replicated_partitions || self.unavailable_partitions;
        !filtered
            || self.under_replicated_partitions && partition.is_under_replicated()
            || self.unavailable_partitions && partition.leader.is_none()
    }
}

fn describe(topic: &Topic, partitions: Vec<Row>) -> Described {
    Described {
        name: topic.name.clone(),
        id: uuid64::to_string(topic.id),
        internal: topic.internal,
        partition_count: topic.partitions.len(),
        replication_factor: topic
            .partitions
            .first()
            .map_or(0, Partition::replication_factor),
        configs: Vec::new(),
        held: Vec::new(),
        partitions,
    }
}

/// A topic gets none if the broker does not return its configuration.
async fn add_configs(client: &Client, described: &mut [Described]) -> Result {
    let resources = Vec::from_iter(
        described
            .iter()
            .map(|it| ConfigResource::Topic(it.name.clone())),
    );
    let all = match client.describe_resources(&resources, false).await {
        Err(ClientError::Version { .. }) => return Ok(()),
        all => all?,
    };
    for ((topic, resource), entries) in described.iter_mut().zip(&resources).zip(all) {
        let entries = match entries {
            Err(error) if error.code() == Some(klamm_base::ErrorCode::TopicAuthorizationFailed) => {
                continue;
            }
            entries => entries?,
        };
        let set = entries
            .into_iter()
            .filter(|entry| entry.is_set_here(resource));
        topic.configs = set
            .map(|entry| Config {
                name: entry.name,
                value: entry.value,
            })
            .collect();
    }
    Ok(())
}

/// Adds the compaction state, if the leader returns it.
async fn add_compaction(client: &Client, topics: &ClusterMetadata, described: &mut [Described]) {
    let found = on_disk(client, topics.topics.values()).await;
    for topic in described {
        for row in &mut topic.partitions {
            row.compaction = found
                .get(&(topic.name.clone(), row.partition))
                .and_then(CompactionLag::of)
                .map(|lag| Compaction {
                    clean_bytes: lag.clean_bytes,
                    dirty_bytes: lag.dirty_bytes,
                    uncleanable: lag.uncleanable,
                });
        }
    }
}

impl Compaction {
    fn text(&self) -> String {
        let percent =
            100.0 * self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64;
        let waits = format!(
            "{} ({percent:.0} %)",
            size(i64::try_from(self.dirty_bytes).unwrap_or(i64::MAX))
        );
        if self.uncleanable {
            format!("{waits}, uncleanable")
        } else {
            waits
        }
    }
}

fn text(topics: &[Described], filtered: bool) -> String {
    if filtered {
        return partitions(
            topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |row| (topic, row))),
            true,
        );
    }
    let text = |topic: &Described| {
        let configs = topic.configs.iter().map(|Config { name, value }| {
            let value = value.as_deref().unwrap_or("(null)");
            format!("{name}={}", with_unit(&TOPIC, name, value))
        });
        format!(
            "{}\n  id                  {}\n  partitions          {}\n  replication factor  {}\n  configuration       {}\n{}\n{}",
            topic.name,
            topic.id,
            topic.partition_count,
            topic.replication_factor,
            list(configs),
            topic.held.iter().map(held_line).collect::<String>(),
            partitions(topic.partitions.iter().map(|row| (topic, row)), false),
        )
    };
    topics.iter().map(text).collect::<Vec<_>>().join("\n")
}

fn held_line(held: &Held) -> String {
    let reader = match &held.group {
        Some(group) => format!("group {}", escaped(group)),
        None => "groups that are unknown or hidden".to_owned(),
    };
    let (records, bytes) = (plural(held.offsets, "expired record"), size(held.bytes));
    format!("  kept                {records} ({bytes}) for {reader}\n")
}

fn partitions<'a>(rows: impl Iterator<Item = (&'a Described, &'a Row)>, named: bool) -> String {
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        return String::new();
    }
    let compacted = rows.iter().any(|(_, row)| row.compaction.is_some());
    let columns = [
        ">PARTITION",
        ">LEADER",
        ">EPOCH",
        "REPLICAS",
        "ISR",
        "OFFLINE",
        "ERROR",
    ];
    let columns = named
        .then_some("TOPIC")
        .into_iter()
        .chain(columns)
        .chain(compacted.then_some(">UNCOMPACTED"));
    let mut table = Table::new(&columns.collect::<Vec<_>>());
    for (topic, row) in rows {
        let cells = [
            row.partition.to_string(),
            or_dash(row.leader),
            row.leader_epoch.to_string(),
            list(&row.replicas),
            list(&row.isr),
            if row.offline_replicas.is_empty() {
                String::new()
            } else {
                list(&row.offline_replicas)
            },
            row.error.clone().unwrap_or_default(),
        ];
        let waits = compacted.then(|| or_dash(row.compaction.as_ref().map(Compaction::text)));
        table.row(
            named
                .then(|| topic.name.clone())
                .into_iter()
                .chain(cells)
                .chain(waits),
        );
    }
    table.render()
}
