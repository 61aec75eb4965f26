//! `klamm topic list`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::timeout;

use super::on_disk::on_disk;
use crate::error::{CliError, Result};
use crate::output::{Format, Table, lines, note, or_dash};
use klamm_base::ids::TimestampMs;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::uuid64;
use klamm_base::time::Clock;
use klamm_base::units;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::bounds::known_bounds;
use klamm_client::cluster::Topics;
use klamm_client::metadata::Topic;
use klamm_client::name::NameOrPattern;
use klamm_client::words::plural;
use klamm_client::words::size;

const NAMED_READERS: usize = 3;
/// The list is useful without the last writes and the readers, too.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "RECORDS is the end offset minus the first offset; compacted topics and topics with transactions hold fewer records. SIZE is the size of the leaders' logs, without other replicas. LAST-WRITE is the age of the newest timestamp, or 'expired' if retention has deleted all records. READERS are the groups with an offset or a member in the topic.

Examples:
  klamm topic list
  klamm topic list 'orders-*'
  klamm topic list --idle 30d
  klamm topic list --internal
  klamm topic list --deleted
  klamm topic list --names | xargs klamm topic describe"
)]
pub struct List {
    /// Show only these topics, names or patterns
    #[arg(value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// Include internal topics such as __consumer_offsets
    #[arg(long, short)]
    internal: bool,
    /// Show only topics that have had no new record for this long, and that no active group member reads
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    idle: Option<Duration>,
    /// Show the trash: the deleted topics and records that 'klamm topic restore' can bring back
    #[arg(long, conflicts_with = "idle")]
    deleted: bool,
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
    /// The newest timestamp; null without records, and if it is unknown.
    last_write: Option<TimestampMs>,
    /// The groups with an offset or a member in the topic; null if they are unknown.
    readers: Option<BTreeSet<String>>,
    #[serde(skip)]
    has_had_records: bool,
    #[serde(skip)]
    is_read_now: bool,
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
            last_write: None,
            readers: None,
            has_had_records: false,
            is_read_now: false,
        }
    }

    /// `None` if that is unknown.
    fn is_idle_since(&self, time: TimestampMs) -> Option<bool> {
        let is_written = self.records? > 0 && self.last_write? >= time;
        Some(!is_written && self.readers.as_ref().map(|_| !self.is_read_now)?)
    }

    fn last_write_cell(&self, now: TimestampMs) -> String {
        match (self.last_write, self.records) {
            (Some(time), _) => age(now - time),
            (None, Some(0)) if self.has_had_records => "expired".into(),
            (None, Some(0)) => "never".into(),
            (None, _) => "-".into(),
        }
    }

    fn readers_cell(&self) -> String {
        let Some(groups) = &self.readers else {
            return "-".into();
        };
        let named = Vec::from_iter(groups.iter().take(NAMED_READERS).map(String::as_str)).join(",");
        match groups.len() {
            0 => "none".into(),
            1..=NAMED_READERS => named,
            count => format!("{named},+{}", count - NAMED_READERS),
        }
    }
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        if self.deleted {
            return super::trash::show(client, format, &self.topics, self.names).await;
        }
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
        if !self.names || self.idle.is_some() {
            add_contents(client, &shown, &mut rows).await?;
        }
        let now = Clock::system().wall_ms();
        let completeness = self.idle.map_or(Ok(()), |period| {
            keep_idle(&mut rows, now - period.as_millis().min(now as u128) as i64)
        });
        if self.names {
            let names: Vec<&str> = rows.iter().map(|row| &*row.name).collect();
            return format.print(&names, || lines(&names)).and(completeness);
        }
        format.print(&rows, || table(&rows, now)).and(completeness)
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

fn keep_idle(rows: &mut Vec<Row>, since: TimestampMs) -> Result {
    let unknown = rows
        .iter()
        .filter(|it| it.is_idle_since(since).is_none())
        .count();
    rows.retain(|it| it.is_idle_since(since) == Some(true));
    let expired = rows
        .iter()
        .filter(|it| it.records == Some(0) && it.has_had_records)
        .count();
    if expired > 0 {
        note(format!(
            "Retention has deleted all records of {}. If it is shorter than --idle, they may still be in use.",
            plural(expired as i64, "topic")
        ));
    }
    if unknown > 0 {
        note(format!(
            "warning: the list leaves out {} whose last write or readers are unknown",
            plural(unknown as i64, "topic")
        ));
        return Err(CliError::Incomplete("the list"));
    }
    Ok(())
}

/// One word, for a table.
fn age(ms: i64) -> String {
    match ms.max(0) / 1000 {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..7200 => format!("{}m", seconds / 60),
        seconds @ ..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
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
    let filled = bounds.iter().filter(|(_, log)| log.earliest < log.latest);
    let newest = client.newest_timestamps(filled.map(|(it, _)| it.clone()).collect());
    // An unreachable broker may coordinate any group.
    let readers = async {
        unreachable.is_empty().then_some(())?;
        client.readers().await.ok()
    };
    let (newest, readers) = tokio::join!(
        timeout(DETAILS_TIMEOUT, newest),
        timeout(DETAILS_TIMEOUT, readers)
    );
    let (newest, mut readers) = (
        newest.ok().and_then(Result::ok).unwrap_or_default(),
        readers.ok().flatten(),
    );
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
        let logs = || {
            each().filter_map(|number| {
                bounds.get_key_value(&TopicPartition::new(topic.name.as_str(), number))
            })
        };
        row.has_had_records = logs().any(|(_, log)| log.latest > 0);
        let times = logs()
            .filter(|(_, log)| log.earliest < log.latest)
            .map(|(it, _)| newest.get(it).copied());
        let times: Option<Vec<TimestampMs>> = times.collect();
        row.last_write = row
            .records
            .and(times)
            .and_then(|all| all.into_iter().max())
            .filter(|it| *it >= 0);
        if let Some(readers) = &mut readers {
            let own = readers.remove(&topic.name).unwrap_or_default();
            (row.readers, row.is_read_now) = (Some(own.groups), own.is_read_now);
        }
        row.bytes = each()
            .map(|partition| {
                let found = on_disk.get(&(topic.name.clone(), partition))?;
                Some(found.partition_size)
            })
            .sum();
    }
    Ok(())
}

fn table(rows: &[Row], now: TimestampMs) -> String {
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
        ">LAST-WRITE",
        "READERS",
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
            row.last_write_cell(now),
            row.readers_cell(),
        ]);
    }
    table.render()
}
