//! Describes brokers, topics and partitions.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::common::{kafka_error, no_partition};
use klamm_base::ids::{NO_LEADER, TopicPartition};
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::cluster::Topics;
use klamm_client::configs::ConfigResource;
use klamm_client::metadata::{Partition, Topic};
use klamm_client::offsets::IsolationLevel;
use klamm_web::{Error, Request, Response, response};

pub async fn brokers(_: Arc<()>, request: Request) -> Result<Response, Error> {
    let metadata = request.caller.client().metadata(Topics::None, false);
    let ids: Vec<_> = metadata.await?.brokers.into_keys().collect();
    Ok(response::json(&json!({ "brokers": ids })))
}

pub async fn list(_: Arc<()>, request: Request) -> Result<Response, Error> {
    let metadata = request.caller.client().metadata(Topics::All, false).await?;
    let topics = metadata.topics.into_values().filter(|it| !it.internal);
    let names: Vec<_> = topics.map(|it| it.name).collect();
    Ok(response::json(&names))
}

pub async fn topic(_: Arc<()>, request: Request) -> Result<Response, Error> {
    let topic = named_topic(&request).await?;
    let (client, resource) = (
        request.caller.client(),
        ConfigResource::Topic(topic.name.clone()),
    );
    let entries = client.describe_configs(&resource, false).await;
    let entries = entries.map_err(kafka_error)?.into_iter();
    let configs: Map<_, _> = entries.map(|it| (it.name, it.value.into())).collect();
    let partitions: Value = topic.partitions.iter().map(described).collect();
    let body = json!({"name": topic.name, "configs": configs, "partitions": partitions});
    Ok(response::json(&body))
}

pub async fn partitions(_: Arc<()>, request: Request) -> Result<Response, Error> {
    let topic = named_topic(&request).await?;
    let partitions: Value = topic.partitions.iter().map(described).collect();
    Ok(response::json(&partitions))
}

pub async fn partition(_: Arc<()>, request: Request) -> Result<Response, Error> {
    let (_, partition) = named_partition(&request).await?;
    Ok(response::json(&described(&partition)))
}

pub async fn offsets(_: Arc<()>, request: Request) -> Result<Response, Error> {
    let (_, bounds) = named_bounds(&request, IsolationLevel::ReadUncommitted).await?;
    let body = json!({"beginning_offset": bounds.earliest, "end_offset": bounds.latest});
    Ok(response::json(&body))
}

/// The partition in the path, with its current offsets.
pub async fn named_bounds(
    request: &Request,
    isolation: IsolationLevel,
) -> Result<(TopicPartition, Bounds), Error> {
    let (name, _) = named_partition(request).await?;
    let (client, names) = (request.caller.client(), [name]);
    let found = bounds(client, &names, isolation).await;
    let found = found.map_err(kafka_error)?.pop_first();
    found.ok_or_else(|| no_partition(&names[0]))
}

async fn named_topic(request: &Request) -> Result<Topic, Error> {
    let topic = request.caller.client().topic(request.param("topic"), false);
    topic.await.map_err(kafka_error)
}

async fn named_partition(request: &Request) -> Result<(TopicPartition, Partition), Error> {
    let (topic, text) = (named_topic(request).await?, request.param("partition"));
    let no_number = format!("Partition not found. `{text}` is not a number.");
    let number = text.parse().map_err(|_| Error::new(40402, no_number))?;
    let name = TopicPartition::new(topic.name, number);
    let mut partitions = topic.partitions.into_iter();
    let found = partitions.find(|it| it.partition == number);
    let found = found.ok_or_else(|| no_partition(&name))?;
    Ok((name, found))
}

fn described(partition: &Partition) -> Value {
    let leader = partition.leader.unwrap_or(NO_LEADER);
    let replica = |id: &i32| json!({"broker": id, "leader": *id == leader, "in_sync": partition.isr.contains(id)});
    let replicas: Value = partition.replicas.iter().map(replica).collect();
    json!({"partition": partition.partition, "leader": leader, "replicas": replicas})
}
