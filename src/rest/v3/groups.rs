//! Consumer groups of both protocols, with their members, assignments and lags.

use std::cmp::Reverse;
use std::sync::Arc;

use super::call::{Call, CallResult, not_found};
use super::resource::{List, Object, Place};
use klamm_base::ids::TopicPartition;
use klamm_client::bounds::known_bounds;
use klamm_client::group::describe::{GroupDescription, GroupMember};
use klamm_client::group::lag::progress;
use klamm_client::group::many::Groups;
use klamm_web::{Error, Request};

const KIND: &str = "KafkaConsumerGroup";
/// A partition with a committed offset.
struct Lag {
    partition: TopicPartition,
    committed: i64,
    end: i64,
    /// These are empty if no member has the partition.
    consumer_id: String,
    client_id: String,
    instance_id: Option<String>,
}

pub async fn list(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let mut groups = call.client.list_groups().await?;
    groups.retain(|it| ["", "consumer"].contains(&it.protocol_type.as_str()));
    let (names, asked) = (
        Vec::from_iter(groups.iter().map(|it| it.group.as_str())),
        call.client.groups(),
    );
    let mut list = List::new(KIND, call.cluster.below("consumer-groups"));
    for group in asked.describe(&names).await {
        match group
            .map_err(Error::from)
            .and_then(|it| shown(&call, &asked, it))
        {
            Ok(group) => list.push(group),
            // It was deleted meanwhile, or the caller may only list it.
            Err(error) if matches!(error.code, 404 | 40301) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(list.response([]))
}

pub async fn get(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let id = call.request.param("consumer_group_id");
    let asked = call.client.groups();
    let group = asked.describe(&[id]).await.remove(0)?;
    Ok(shown(&call, &asked, group)?.response())
}

pub async fn consumers(_: Arc<()>, request: Request) -> CallResult {
    const KIND: &str = "KafkaConsumer";
    let call = Call::new(request)?;
    let (mut group, parent) = in_path(&call).await?;
    let shown = |member: &GroupMember| {
        let place = consumer_at(&parent, &member.member_id);
        place
            .object(KIND)
            .with("instance_id", member.instance_id.as_deref())
            .with("client_id", member.client_id.as_str())
            .link("assignments", place.below("assignments"))
    };
    if call.request.optional_param("consumer_id").is_some() {
        return Ok(shown(member_in_path(&call, &group)?).response());
    }
    group.members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
    let list = List::new(KIND, parent.below("consumers"));
    Ok(list.response(group.members.iter().map(shown)))
}

pub async fn assignments(_: Arc<()>, request: Request) -> CallResult {
    const KIND: &str = "KafkaConsumerAssignment";
    let call = Call::new(request)?;
    let (group, place) = in_path(&call).await?;
    let member = member_in_path(&call, &group)?;
    let consumer = consumer_at(&place, &member.member_id);
    let shown = |it: &TopicPartition| {
        partition_at(&consumer, "assignment", it)
            .object(KIND)
            .link("partition", partition_at(&call.cluster, "topic", it).url)
            .link("lag", partition_at(&place, "lag", it).url)
    };
    match partition_in_path(&call)? {
        Some(it) if member.assignment.contains(&it) => Ok(shown(&it).response()),
        Some(other) => Err(not_found("An assignment of", &other.to_string())),
        None => {
            let list = List::new(KIND, consumer.below("assignments"));
            Ok(list.response(member.assignment.iter().map(shown)))
        }
    }
}

pub async fn lags(_: Arc<()>, request: Request) -> CallResult {
    const KIND: &str = "KafkaConsumerLag";
    let call = Call::new(request)?;
    let (lags, place) = lags_in_path(&call).await?;
    let shown = |it: &Lag| {
        let lag = partition_at(&place, "lag", &it.partition).object(KIND);
        it.with_member(lag, "")
            .with("current_offset", it.committed)
            .with("log_end_offset", it.end)
            .with("lag", it.lag())
    };
    let Some(partition) = partition_in_path(&call)? else {
        return Ok(List::new(KIND, place.below("lags")).response(lags.iter().map(shown)));
    };
    let found = lags.iter().find(|it| it.partition == partition);
    let found = found.ok_or_else(|| not_found("A committed offset of", &partition.to_string()))?;
    Ok(shown(found).response())
}

pub async fn lag_summary(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let (lags, place) = lags_in_path(&call).await?;
    let (most, total) = (&lags[0], lags.iter().map(Lag::lag).sum::<i64>());
    let summary = place.single("lag-summary", "lag-summary");
    let summary = most
        .with_member(summary.object("KafkaConsumerGroupLagSummary"), "max_lag_")
        .with("max_lag_topic_name", &*most.partition.topic)
        .with("max_lag_partition_id", most.partition.partition)
        .with("max_lag", most.lag())
        .with("total_lag", total)
        .link(
            "max_lag_consumer",
            consumer_at(&place, &most.consumer_id).url,
        )
        .link(
            "max_lag_partition",
            partition_at(&call.cluster, "topic", &most.partition).url,
        );
    Ok(summary.response())
}

fn shown(call: &Call, asked: &Groups<'_>, group: GroupDescription) -> Result<Object, Error> {
    let place = place_of(call, &group)?;
    let coordinator = asked
        .coordinator_of(&group.group)
        .expect("it has described the group");
    let state = group
        .state
        .replace("Rebalance", "_Rebalance")
        .to_uppercase();
    Ok(place
        .object(KIND)
        .with("is_simple", group.is_simple)
        .with("partition_assignor", group.assignor)
        .with("state", state)
        .with("type", group.group_type.to_uppercase())
        .with("is_mixed_consumer_group", group.is_mixed)
        .link("coordinator", call.cluster.broker(coordinator).url)
        .link("consumers", place.below("consumers"))
        .link("lag_summary", place.below("lag-summary")))
}

fn place_of(call: &Call, group: &GroupDescription) -> Result<Place, Error> {
    if !["classic", "consumer"].contains(&group.group_type) {
        return Err(not_found("Consumer group", &group.group));
    }
    let (cluster, id) = (&call.cluster, group.group.as_str().into());
    Ok(cluster.child("consumer-groups", "consumer-group", "consumer_group_id", id))
}

async fn in_path(call: &Call) -> Result<(GroupDescription, Place), Error> {
    let group = call
        .client
        .describe_group(call.request.param("consumer_group_id"))
        .await?;
    let place = place_of(call, &group)?;
    Ok((group, place))
}

fn member_in_path<'a>(call: &Call, group: &'a GroupDescription) -> Result<&'a GroupMember, Error> {
    let id = call.request.param("consumer_id");
    let found = group.members.iter().find(|it| it.member_id == id);
    found.ok_or_else(|| not_found("Consumer", id))
}

fn partition_in_path(call: &Call) -> Result<Option<TopicPartition>, Error> {
    let named = call
        .request
        .optional_param("topic_name")
        .zip(call.number("partition_id")?);
    Ok(named.map(|(topic, number)| TopicPartition::new(topic, number)))
}

/// At least one; the largest comes first. Partitions without a leader are left out.
async fn lags_in_path(call: &Call) -> Result<(Vec<Lag>, Place), Error> {
    let (group, place) = in_path(call).await?;
    let committed = call.client.committed_offsets(&group.group).await?;
    let partitions: Vec<_> = committed.keys().cloned().collect();
    let bounds = known_bounds(&call.client, partitions).await?;
    let rows = progress(&group.members, &committed, &bounds).into_iter();
    let lags = rows.filter_map(|row| {
        let is_owner = |it: &&GroupMember| Some(&it.member_id) == row.consumer_id.as_ref();
        let owner = group.members.iter().find(is_owner);
        Some(Lag {
            partition: TopicPartition::new(row.topic, row.partition),
            committed: row.current_offset?,
            end: row.log_end_offset?,
            consumer_id: row.consumer_id.unwrap_or_default(),
            client_id: row.client_id.unwrap_or_default(),
            instance_id: owner.and_then(|it| it.instance_id.clone()),
        })
    });
    let mut lags: Vec<_> = lags.collect();
    lags.sort_by_key(|it| Reverse(it.lag()));
    match lags.is_empty() {
        true => Err(not_found("Committed offsets of group", &group.group)),
        false => Ok((lags, place)),
    }
}

fn consumer_at(group: &Place, id: &str) -> Place {
    group.child("consumers", "consumer", "consumer_id", id.into())
}

/// For example `lags/orders/partitions/0` for the word `lag`.
fn partition_at(parent: &Place, word: &str, it: &TopicPartition) -> Place {
    let topic = parent.child(&format!("{word}s"), word, "topic_name", (*it.topic).into());
    topic.partition(it.partition)
}

impl Lag {
    /// As in Confluent's proxy, this counts deleted records, too.
    fn lag(&self) -> i64 {
        self.end.saturating_sub(self.committed).max(0)
    }

    fn with_member(&self, object: Object, prefix: &str) -> Object {
        object
            .with(&format!("{prefix}consumer_id"), self.consumer_id.as_str())
            .with(&format!("{prefix}instance_id"), self.instance_id.as_deref())
            .with(&format!("{prefix}client_id"), self.client_id.as_str())
    }
}
