//! Partitions, with their offsets, replicas and reassignments.

use std::sync::Arc;

use super::call::{Call, CallResult, not_found};
use super::resource::{List, Object, Place};
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_client::bounds::bounds;
use klamm_client::metadata::{Partition, Topic};
use klamm_client::offsets::IsolationLevel;
use klamm_client::reassignments::Reassignment;
use klamm_web::{Error, Request};

const REPLICA_KIND: &str = "KafkaReplica";

pub async fn get(_: Arc<()>, request: Request) -> CallResult {
    const KIND: &str = "KafkaPartition";
    let call = Call::new(request)?;
    let topic = call.topic().await?;
    let parent = call.cluster.topic(&topic.name);
    let shown = |partition: &Partition| {
        let place = parent.partition(partition.partition);
        place
            .object(KIND)
            .optional_link("leader", partition.leader.map(|id| replica_at(&place, id)))
            .link("replicas", place.below("replicas"))
            .link("reassignment", place.below("reassignment"))
    };
    if call.request.optional_param("partition_id").is_some() {
        return Ok(shown(in_path(&call, &topic)?).response());
    }
    let list = List::new(KIND, parent.below("partitions"));
    Ok(list.response(topic.partitions.iter().map(shown)))
}

pub async fn offsets(_: Arc<()>, request: Request) -> CallResult {
    const BOTH: &str = "earliest_and_latest";
    let call = Call::new(request)?;
    let offset_type = call.request.non_empty_query("offset_type");
    if let Some(other) = offset_type.filter(|it| it != BOTH) {
        let message = format!("offset_type:{other} is invalid; use {BOTH}");
        return Err(Error::new(400, message));
    }
    let topic = call.topic().await?;
    let partition = in_path(&call, &topic).map_err(|it| Error::new(40402, it.message))?;
    let wanted = [TopicPartition::new(
        topic.name.as_str(),
        partition.partition,
    )];
    let found = bounds(&call.client, &wanted, IsolationLevel::ReadUncommitted).await?;
    let place = call
        .cluster
        .topic(&topic.name)
        .partition(partition.partition);
    let offsets = place
        .single("offset", &format!("offset_type={BOTH}"))
        .object("KafkaPartitionWithOffsets")
        .with("earliest_offset", found[&wanted[0]].earliest)
        .with("latest_offset", found[&wanted[0]].latest);
    Ok(offsets.response())
}

pub async fn replicas(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let topic = call.topic().await?;
    let partition = in_path(&call, &topic)?;
    let shown = |id: &BrokerId| replica(&call, &topic, partition, *id);
    let Some(id) = call.number("broker_id")? else {
        let place = call
            .cluster
            .topic(&topic.name)
            .partition(partition.partition);
        let list = List::new(REPLICA_KIND, place.below("replicas"));
        return Ok(list.response(partition.replicas.iter().map(shown)));
    };
    match partition.replicas.contains(&id) {
        true => Ok(shown(&id).response()),
        false => Err(not_found("A replica on broker", &id.to_string())),
    }
}

pub async fn replicas_of_broker(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let id = call.broker().await?.expect("the route has a broker");
    let mut list = List::new(
        REPLICA_KIND,
        call.cluster.broker(id).below("partition-replicas"),
    );
    for topic in call.topics().await? {
        for partition in topic
            .partitions
            .iter()
            .filter(|it| it.replicas.contains(&id))
        {
            list.push(replica(&call, &topic, partition, id));
        }
    }
    Ok(list.response([]))
}

pub async fn reassignments(_: Arc<()>, request: Request) -> CallResult {
    const KIND: &str = "KafkaReassignment";
    let call = Call::new(request)?;
    let all = call.client.reassignments().await?;
    let shown = |word, (partition, moves): (&TopicPartition, &Reassignment)| {
        let place = call
            .cluster
            .topic(&partition.topic)
            .partition(partition.partition);
        place
            .single(word, word)
            .object(KIND)
            .with("adding_replicas", &moves.adding[..])
            .with("removing_replicas", &moves.removing[..])
            .link("replicas", place.below("replicas"))
    };
    let topic = call.request.optional_param("topic_name");
    if let Some((topic, number)) = topic.zip(call.number("partition_id")?) {
        let partition = TopicPartition::new(topic, number);
        let found = all.get_key_value(&partition);
        let found = found.ok_or_else(|| not_found("A reassignment of", &partition.to_string()))?;
        return Ok(shown("reassignment", found).response());
    }
    let url = call
        .cluster
        .topic(topic.unwrap_or("-"))
        .below("partitions/-/reassignments");
    let selected = all
        .iter()
        .filter(|it| topic.is_none_or(|name| *it.0.topic == *name));
    Ok(List::new(KIND, url).response(selected.map(|it| shown("reassignments", it))))
}

fn in_path<'a>(call: &Call, topic: &'a Topic) -> Result<&'a Partition, Error> {
    let number = call
        .number("partition_id")?
        .expect("the route has a partition");
    let found = topic.partitions.iter().find(|it| it.partition == number);
    found.ok_or_else(|| not_found("Partition", &format!("{number} of topic {}", topic.name)))
}

fn replica_at(partition: &Place, id: BrokerId) -> Place {
    partition.child("replicas", "replica", "broker_id", id.into())
}

fn replica(call: &Call, topic: &Topic, partition: &Partition, id: BrokerId) -> Object {
    let place = call
        .cluster
        .topic(&topic.name)
        .partition(partition.partition);
    replica_at(&place, id)
        .object(REPLICA_KIND)
        .with("is_leader", partition.leader == Some(id))
        .with("is_in_sync", partition.isr.contains(&id))
        .link("broker", call.cluster.broker(id).url)
}
