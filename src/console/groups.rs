//! Groups with their members and their lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::state::{Console, required};
use crate::topics::partitions_of;
use klamm_base::config::group::dead_letter_topic;
use klamm_base::ids::TopicPartition;
use klamm_base::lag::Age;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::tasks::join_all;
use klamm_client::Client;
use klamm_client::bounds::known_bounds;
use klamm_client::cluster::Topics;
use klamm_client::configs::{ConfigEntry, ConfigResource};
use klamm_client::doctor::GroupDiagnosis;
use klamm_client::group::describe::GroupDescription;
use klamm_client::group::lag::{Progress, total, unaccepted};
use klamm_client::jobs::deletion_warning;
use klamm_client::redrive::TOPIC_KEY;
use klamm_network::connection::ClientError;
use klamm_web::{Caller, Error, Request, Response, response};

/// Most groups in one request for lags.
const LAGS_MAX: usize = 100;
/// A group without a coordinator must not delay the others for long.
const LAG_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn list(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let groups = request.caller.client().list_groups().await?;
    let rows = groups
        .iter()
        .map(|it| json!({ "name": it.group, "type": it.group_type, "state": it.state }));
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

/// The body is a list of names. Groups that cannot be described are left out.
pub async fn lags(console: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let names: Vec<String> = request.json().await?;
    if names.len() > LAGS_MAX {
        return Err(Error::new(
            400,
            format!("specify at most {LAGS_MAX} groups"),
        ));
    }
    let caller = &request.caller;
    let mut asked = Vec::new();
    for name in &names {
        if may(caller, AclOperation::Describe, AclResourceType::Group, name) {
            let row = row_of_list(&console, caller, name);
            asked.push(timeout(LAG_TIMEOUT, row));
        }
    }
    let rows = join_all(asked).await.into_iter().flatten().flatten();
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

async fn row_of_list(console: &Console, caller: &Caller, name: &str) -> Result<Value, ClientError> {
    let group = Group::describe(caller.client(), name).await?;
    let mut diagnosis = None;
    if total(&group.rows) > Some(0) {
        diagnosis = caller.client().diagnose_group(name).await;
    }
    Ok(group.summary(console, diagnosis.as_ref()))
}

pub async fn describe(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (caller, name) = (&request.caller, required(&request, "name")?);
    let mut group = Group::describe(caller.client(), &name).await?;
    let diagnosis = caller.client().diagnose_group(&name).await;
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
    let mut all = group.summary(&console, diagnosis.as_ref());
    all["members"] = members.collect();
    if !group.description.is_share() {
        // A consumer that fails at the first record of a partition leaves no offset there.
        let has_records = |row: &Progress| row.log_end_offset > row.log_start_offset;
        let topics = group.topics();
        group
            .add_partitions(caller.client(), &topics, has_records)
            .await?;
    }
    all["assignor"] = json!(group.description.assignor);
    all["offsets"] = json!(group.rows);
    all["waiting"] = json!(group.waiting(diagnosis.as_ref()));
    if group.description.is_share() {
        let operation = AclOperation::DescribeConfigs;
        let sees_settings = may(caller, operation, AclResourceType::Group, &name);
        all["hides_settings"] = json!(!sees_settings);
        all["unaccepted"] = json!(unaccepted(&group.rows));
        all["deletion_warning"] = json!(deletion_warning(&name, &group.rows));
        if sees_settings {
            let resource = ConfigResource::Group(name.to_string());
            let entries = caller.client().describe_configs(&resource, false).await?;
            let letters = entries.iter().find(|it| it.name == TOPIC_KEY);
            let letters = letters.and_then(|it| it.value.as_deref());
            all["dead_letter_topic"] = json!(dead_letter_topic(&name, letters));
            let of_shares = |entry: &&ConfigEntry| {
                entry.name.starts_with("share.") || entry.name.starts_with("errors.")
            };
            let settings = entries.iter().filter(of_shares).map(|entry| {
                json!({ "name": entry.name, "value": entry.value, "is_set": entry.is_set_here(&resource) })
            });
            all["settings"] = settings.collect();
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
    oldest_unread: ShownAge,
    stuck_ms: Option<i64>,
}

#[derive(Serialize)]
struct ShownAge {
    /// Null if it is unknown.
    ms: Option<i64>,
    is_exact: bool,
}

impl ShownAge {
    fn of(age: Age) -> Option<Self> {
        (age != Age::NoRecord).then(|| Self {
            ms: age.least_ms(),
            is_exact: age.is_known(),
        })
    }
}

fn age(row: &Progress, diagnosis: Option<&GroupDiagnosis>) -> Age {
    match diagnosis {
        _ if row.current_offset.is_none() || row.lag == Some(0) => Age::NoRecord,
        Some(diagnosis) => diagnosis.age(row),
        None => Age::Unknown,
    }
}

impl Group {
    pub async fn describe(client: &Client, name: &str) -> Result<Self, ClientError> {
        let description = client.describe_group(name).await?;
        let rows = client.group_progress(&description).await?;
        Ok(Self { description, rows })
    }

    pub fn topics(&self) -> BTreeSet<String> {
        self.rows.iter().map(|row| row.topic.clone()).collect()
    }

    /// Adds the wanted partitions of these topics that have neither an offset nor a member. They have no lag,
    /// because the group may not read them.
    pub async fn add_partitions(
        &mut self,
        client: &Client,
        topics: &BTreeSet<String>,
        is_wanted: fn(&Progress) -> bool,
    ) -> Result<(), ClientError> {
        if topics.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(topics.iter().map(String::as_str));
        let metadata = client.metadata(Topics::Named(&names), false).await?;
        let listed = self.rows.iter().map(partition_of).collect::<BTreeSet<_>>();
        let all = metadata.topics.values().flat_map(partitions_of);
        let others = Vec::from_iter(all.filter(|it| !listed.contains(it)));
        if others.is_empty() {
            return Ok(());
        }
        let bounds = known_bounds(client, others.clone()).await?;
        let rows = others.iter().map(|partition| Progress {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            log_start_offset: bounds.get(partition).map(|log| log.earliest),
            log_end_offset: bounds.get(partition).map(|log| log.latest),
            ..Progress::default()
        });
        self.rows.extend(rows.filter(is_wanted));
        self.rows
            .sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(())
    }

    fn summary(&self, console: &Console, diagnosis: Option<&GroupDiagnosis>) -> Value {
        let mut ages = BTreeMap::<&str, Age>::new();
        let mut stuck = BTreeMap::<&str, i64>::new();
        let mut topics = BTreeMap::<&str, i64>::new();
        let mut offline = BTreeMap::<&str, usize>::new();
        for row in &self.rows {
            *topics.entry(&row.topic).or_default() += row.lag.unwrap_or(0);
            let oldest = ages.entry(&row.topic).or_insert(Age::NoRecord);
            *oldest = oldest.oldest(age(row, diagnosis));
            if let Some(ms) = diagnosis.and_then(|it| it.waiting(row)?.stuck_ms) {
                let longest = stuck.entry(&row.topic).or_default();
                *longest = ms.max(*longest);
            }
            if row.log_end_offset.is_none() {
                *offline.entry(&row.topic).or_default() += 1;
            }
        }
        json!({
            "name": self.description.group,
            "type": self.description.group_type,
            "state": self.description.state,
            "member_count": self.description.members.len(),
            "lag": total(&self.rows),
            "topics": topics,
            "offline": offline,
            "oldest_unread": ShownAge::of(ages.values().copied().fold(Age::NoRecord, Age::oldest)),
            "ages": ages.iter().map(|(topic, age)| (topic, ShownAge::of(*age))).collect::<BTreeMap<_, _>>(),
            "stuck_ms": stuck,
            "at": console.now(),
        })
    }

    fn waiting(&self, diagnosis: Option<&GroupDiagnosis>) -> Vec<Waiting> {
        let rows = self.rows.iter().filter(|row| row.lag > Some(0));
        let waiting = rows.filter_map(|row| {
            let known = diagnosis.and_then(|it| it.waiting(row));
            Some(Waiting {
                topic: row.topic.clone(),
                partition: row.partition,
                oldest_unread: ShownAge::of(age(row, diagnosis))?,
                stuck_ms: known.and_then(|it| it.stuck_ms),
            })
        });
        waiting.collect()
    }
}

fn may(caller: &Caller, operation: AclOperation, kind: AclResourceType, name: &str) -> bool {
    caller.session.may_quietly(operation, kind, name)
}

pub fn partition_of(row: &Progress) -> TopicPartition {
    TopicPartition::new(&*row.topic, row.partition)
}
