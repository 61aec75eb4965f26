//! Groups with their members and their lag.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::messages::first_timestamp;
use crate::state::{Console, required};
use klamm_base::ids::{TimestampMs, TopicPartition};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::Client;
use klamm_client::bounds::known_bounds;
use klamm_client::configs::ConfigResource;
use klamm_client::group::describe::GroupDescription;
use klamm_client::group::lag::{Progress, partitions, progress, total};
use klamm_network::connection::ClientError;
use klamm_web::{Caller, Error, Request, Response, response};

/// Most groups in one request for lags.
const LAGS_MAX: usize = 100;
/// Most groups whose offsets are remembered.
const REMEMBERED: usize = 20_000;
/// The first unread record is fetched in this many partitions, those with the largest lag.
const PROBED_PARTITIONS: usize = 16;
const DEAD_LETTER_KEY: &str = "errors.deadletterqueue.topic.name";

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
        return Err(Error::new(400, format!("name at most {LAGS_MAX} groups")));
    }
    let mut asked = Vec::new();
    for name in &names {
        asked.push(Group::describe(request.caller.client(), name));
    }
    let groups = join_all(asked).await;
    let rows = groups.iter().flatten().map(|group| group.summary(&console));
    Ok(response::json(&rows.collect::<Vec<_>>()))
}

pub async fn describe(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let (caller, name) = (&request.caller, required(&request, "name")?);
    let group = Group::describe(caller.client(), &name).await?;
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
    let mut all = group.summary(&console);
    all["members"] = members.collect();
    all["assignor"] = json!(group.description.assignor);
    all["offsets"] = json!(group.rows);
    all["oldest_unread"] = json!(group.oldest_unread(caller).await);
    if group.description.is_share() {
        let resource = ConfigResource::Group(name);
        let settings = caller.client().describe_configs(&resource, false).await;
        let found = settings
            .iter()
            .flatten()
            .find(|it| it.name == DEAD_LETTER_KEY);
        all["hides_settings"] = json!(settings.is_err());
        all["dead_letter_topic"] = json!(found.and_then(|it| it.value.as_deref()));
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

impl Group {
    pub async fn describe(client: &Client, name: &str) -> Result<Self, ClientError> {
        let description = client.describe_group(name).await?;
        let (committed, lags) = match description.is_share() {
            true => client
                .share_offsets(name)
                .await
                .map(|it| (it.starts, it.lags))?,
            false => (client.committed_offsets(name).await?, BTreeMap::new()),
        };
        let bounds = known_bounds(client, partitions(&description.members, &committed)).await?;
        let mut rows = progress(&description.members, &committed, &bounds);
        // A share group may have completed records after its offset.
        for row in &mut rows {
            if let Some(lag) = lags.get(&partition_of(row)) {
                row.lag = row.lag.min(Some(*lag));
            }
        }
        Ok(Self { description, rows })
    }

    fn summary(&self, console: &Console) -> Value {
        let mut topics = BTreeMap::<&str, i64>::new();
        for row in &self.rows {
            *topics.entry(&row.topic).or_default() += row.lag.unwrap_or(0);
        }
        json!({
            "name": self.description.group,
            "type": self.description.group_type,
            "state": self.description.state,
            "member_count": self.description.members.len(),
            "lag": total(&self.rows),
            "topics": topics,
            "still_since": self.still_since(console),
            "at": console.now(),
        })
    }

    /// When this node first saw the group at its present offsets. The time of the last commit would not
    /// tell that, because stuck consumers commit the same offsets again.
    fn still_since(&self, console: &Console) -> TimestampMs {
        let (mut which, mut offsets) = (DefaultHasher::new(), DefaultHasher::new());
        self.description.group.hash(&mut which);
        for row in &self.rows {
            // Callers may see different partitions of one group.
            (&row.topic, row.partition).hash(&mut which);
            row.current_offset.hash(&mut offsets);
        }
        let now = (offsets.finish(), console.now());
        let mut seen = console.seen_offsets.lock();
        if seen.len() >= REMEMBERED {
            seen.clear();
        }
        let first = seen.entry(which.finish()).or_insert(now);
        // A group without lag is idle, not stuck.
        if first.0 != now.0 || total(&self.rows).unwrap_or(0) == 0 {
            *first = now;
        }
        first.1
    }

    /// The timestamp of the record that has waited longest, in the topics that the caller may read.
    async fn oldest_unread(&self, caller: &Caller) -> Option<TimestampMs> {
        let mut behind = Vec::new();
        for row in self.rows.iter().filter(|row| row.lag > Some(0)) {
            if caller
                .session
                .may_quietly(AclOperation::Read, AclResourceType::Topic, &row.topic)
            {
                behind.push(row);
            }
        }
        behind.sort_by_key(|row| row.lag);
        let mut asked = Vec::new();
        for row in behind.into_iter().rev().take(PROBED_PARTITIONS) {
            let offset = row.current_offset.max(row.log_start_offset)?;
            asked.push(first_timestamp(caller.client(), partition_of(row), offset));
        }
        join_all(asked).await.into_iter().flatten().min()
    }
}

pub fn partition_of(row: &Progress) -> TopicPartition {
    TopicPartition::new(&*row.topic, row.partition)
}
