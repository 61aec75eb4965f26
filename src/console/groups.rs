//! Groups with their members and their lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::messages::first_timestamp;
use crate::state::{Console, required};
use crate::stillness::still_since;
use crate::topics::partitions_of;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::Client;
use klamm_client::bounds::{known_bounds, offsets_at};
use klamm_client::cluster::Topics;
use klamm_client::group::describe::GroupDescription;
use klamm_client::group::lag::{Progress, total};
use klamm_client::offsets::IsolationLevel;
use klamm_network::connection::ClientError;
use klamm_web::{Caller, Error, Request, Response, response};

/// Most groups in one request for lags.
const LAGS_MAX: usize = 100;
/// A group without a coordinator must not delay the others for long.
const LAG_TIMEOUT: Duration = Duration::from_secs(10);
/// The first unread record is fetched in this many partitions, those with the largest lag.
const PROBED_PARTITIONS: usize = 16;
/// Most partitions of a topic in which a lag of 1 is checked for a transaction marker. The others are taken
/// to be like the last of these.
const PROBED_MARKERS: usize = 4;
/// A list of groups names this many waiting partitions of each, those that have waited longest.
const LISTED_PARTITIONS: usize = 3;
/// Unread records of this age are overdue. A lag alone says little, because it grows with the rate.
const OVERDUE_MS: i64 = 60_000;

pub async fn list(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let groups = request.caller.client().list_groups().await?;
    let rows = groups
        .iter()
        .map(|it| json!({ "name": it.group, "type": it.group_type, "state": it.state }));
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

/// The body is a list of names. Groups that cannot be described are left out. With `overdue=true`, the
/// overdue records are counted, too.
pub async fn lags(console: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let names: Vec<String> = request.json().await?;
    if names.len() > LAGS_MAX {
        return Err(Error::new(400, format!("name at most {LAGS_MAX} groups")));
    }
    let counts_overdue = request.flag("overdue");
    let caller = &request.caller;
    let mut asked = Vec::new();
    for name in &names {
        if may(caller, AclOperation::Describe, AclResourceType::Group, name) {
            let row = row_of_list(&console, caller, name, counts_overdue);
            asked.push(timeout(LAG_TIMEOUT, row));
        }
    }
    let rows = join_all(asked).await.into_iter().flatten().flatten();
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

async fn row_of_list(
    console: &Console,
    caller: &Caller,
    name: &str,
    counts_overdue: bool,
) -> Result<Value, ClientError> {
    let group = Group::describe(caller.client(), name).await?;
    let waiting = group.waiting(console, caller).await;
    let mut row = group.summary(console, &waiting);
    row["waiting"] = json!(&waiting[..waiting.len().min(LISTED_PARTITIONS)]);
    if counts_overdue {
        let before = console.now() - OVERDUE_MS;
        row["overdue"] = json!(older_than(caller.client(), &waiting, before).await?);
    }
    Ok(row)
}

pub async fn describe(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (caller, name) = (&request.caller, required(&request, "name")?);
    let mut group = Group::describe(caller.client(), &name).await?;
    let waiting = group.waiting(&console, caller).await;
    let members = group.description.members.iter().map(|member| {
        let mut assignment = BTreeMap::<&str, Vec<i32>>::new();
        for it in &member.assignment {
            assignment.entry(&it.topic).or_default().push(it.partition);
        }
        json!({
            "id": member.member_id,
            "instance": member.instance_id,
            "client": member.client_id,
            "host": member.host,
            "assignment": assignment,
        })
    });
    let mut all = group.summary(&console, &waiting);
    all["members"] = members.collect();
    let topics = BTreeSet::from_iter(group.rows.iter().map(|row| row.topic.clone()));
    group
        .add_unread_partitions(caller.client(), &topics)
        .await?;
    all["assignor"] = json!(group.description.assignor);
    all["offsets"] = json!(group.rows);
    all["waiting"] = json!(waiting);
    all["oldest_unread"] = json!(oldest_unread(caller, &waiting).await);
    if group.description.is_share() {
        let operation = AclOperation::DescribeConfigs;
        let sees_settings = may(caller, operation, AclResourceType::Group, &name);
        all["hides_settings"] = json!(!sees_settings);
        if sees_settings {
            all["dead_letter_topic"] = json!(caller.client().dead_letter_topic(&name).await?);
        }
    }
    Ok(response::json(&all))
}

pub async fn delete(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let name = required(&request, "name")?;
    request.caller.client().delete_group(&name).await?;
    Ok(response::no_content())
}

pub struct Group {
    pub description: GroupDescription,
    pub rows: Vec<Progress>,
}

/// A partition with unread records.
#[derive(Serialize)]
struct Waiting {
    topic: String,
    partition: i32,
    /// The first unread offset that still exists.
    offset: Offset,
    lag: i64,
    /// When this node first saw the group at this offset.
    still_since: TimestampMs,
}

impl Group {
    pub async fn describe(client: &Client, name: &str) -> Result<Self, ClientError> {
        let description = client.describe_group(name).await?;
        let rows = client.group_progress(&description).await?;
        Ok(Self { description, rows })
    }

    /// Adds the partitions of these topics that have records, but neither an offset nor a member. A consumer
    /// that fails at the first record leaves such a partition. It has no lag, because the group may not want it.
    pub async fn add_unread_partitions(
        &mut self,
        client: &Client,
        topics: &BTreeSet<String>,
    ) -> Result<(), ClientError> {
        if topics.is_empty() || self.description.is_share() {
            return Ok(());
        }
        let names = Vec::from_iter(topics.iter().map(String::as_str));
        let metadata = client.metadata(Topics::Named(&names), false).await?;
        let listed = BTreeSet::from_iter(self.rows.iter().map(partition_of));
        let all = metadata.topics.values().flat_map(partitions_of);
        let others = Vec::from_iter(all.filter(|it| !listed.contains(it)));
        if others.is_empty() {
            return Ok(());
        }
        let bounds = known_bounds(client, others).await?;
        let filled = bounds.iter().filter(|(_, it)| it.latest > it.earliest);
        self.rows.extend(filled.map(|(partition, log)| Progress {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            log_start_offset: Some(log.earliest),
            log_end_offset: Some(log.latest),
            ..Progress::default()
        }));
        self.rows
            .sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(())
    }

    fn summary(&self, console: &Console, waiting: &[Waiting]) -> Value {
        let mut topics = BTreeMap::<&str, i64>::new();
        let mut offline = BTreeMap::<&str, usize>::new();
        for row in &self.rows {
            *topics.entry(&row.topic).or_default() += row.lag.unwrap_or(0);
            if row.log_end_offset.is_none() {
                *offline.entry(&row.topic).or_default() += 1;
            }
        }
        // Callers may see different partitions of one group.
        let partitions = self.rows.iter().map(|row| (&row.topic, row.partition));
        let subject = (&self.description.group, Vec::from_iter(partitions));
        let offsets = Vec::from_iter(self.rows.iter().map(|row| self.position(row)));
        let offsets = (!waiting.is_empty()).then_some(offsets);
        let now = console.now();
        json!({
            "name": self.description.group,
            "type": self.description.group_type,
            "state": self.description.state,
            "member_count": self.description.members.len(),
            "lag": total(&self.rows),
            "topics": topics,
            "offline": offline,
            "still_since": still_since(&mut console.seen_offsets.lock(), subject, offsets, now),
            "at": now,
        })
    }

    /// Changes when the group makes progress. A share group also completes records after its offset.
    fn position(&self, row: &Progress) -> Option<Offset> {
        if self.description.is_share() {
            return Some(row.log_end_offset? - row.lag?);
        }
        row.current_offset
    }

    /// Those that have stood still longest come first.
    async fn waiting(&self, console: &Console, caller: &Caller) -> Vec<Waiting> {
        let mut waiting = Vec::new();
        let (mut topic, mut probes, mut is_marker) = ("", 0, false);
        for row in &self.rows {
            if row.topic != topic {
                (topic, probes) = (&row.topic, 0);
            }
            let offset = row.current_offset.max(row.log_start_offset).unwrap_or(0);
            let mut lag = row.lag.unwrap_or(0);
            // librdkafka never commits the offset after the marker that ends a transaction.
            if lag == 1
                && may(
                    caller,
                    AclOperation::Read,
                    AclResourceType::Topic,
                    &row.topic,
                )
            {
                if probes < PROBED_MARKERS {
                    probes += 1;
                    let first = first_timestamp(caller.client(), partition_of(row), offset);
                    is_marker = first.await.is_none();
                }
                lag -= i64::from(is_marker);
            }
            let subject = (&self.description.group, &row.topic, row.partition);
            let position = self.position(row).filter(|_| lag > 0);
            let now = console.now();
            let since = still_since(&mut console.seen_offsets.lock(), subject, position, now);
            if lag > 0 {
                waiting.push(Waiting {
                    topic: row.topic.clone(),
                    partition: row.partition,
                    offset,
                    lag,
                    still_since: since,
                });
            }
        }
        waiting.sort_by_key(|it| it.still_since);
        waiting
    }
}

impl Waiting {
    fn name(&self) -> TopicPartition {
        TopicPartition::new(&*self.topic, self.partition)
    }
}

/// The timestamp of the record that has waited longest, in the topics that the caller may read.
async fn oldest_unread(caller: &Caller, waiting: &[Waiting]) -> Option<TimestampMs> {
    let mut readable = Vec::new();
    for row in waiting {
        if may(
            caller,
            AclOperation::Read,
            AclResourceType::Topic,
            &row.topic,
        ) {
            readable.push(row);
        }
    }
    readable.sort_by_key(|row| row.lag);
    let mut asked = Vec::new();
    for row in readable.into_iter().rev().take(PROBED_PARTITIONS) {
        asked.push(first_timestamp(caller.client(), row.name(), row.offset));
    }
    join_all(asked).await.into_iter().flatten().min()
}

/// Counts the unread records before a time. It uses the time indexes, and reads no record.
async fn older_than(
    client: &Client,
    waiting: &[Waiting],
    time: TimestampMs,
) -> Result<i64, ClientError> {
    if waiting.is_empty() {
        return Ok(0);
    }
    let partitions: Vec<_> = waiting.iter().map(Waiting::name).collect();
    let newer = offsets_at(client, &partitions, time, IsolationLevel::ReadUncommitted).await?;
    let counts = waiting.iter().map(|row| match newer.get(&row.name()) {
        Some(first @ 0..) => (first - row.offset).clamp(0, row.lag),
        _ => row.lag,
    });
    Ok(counts.sum())
}

fn may(caller: &Caller, operation: AclOperation, kind: AclResourceType, name: &str) -> bool {
    caller.session.may_quietly(operation, kind, name)
}

pub fn partition_of(row: &Progress) -> TopicPartition {
    TopicPartition::new(&*row.topic, row.partition)
}
