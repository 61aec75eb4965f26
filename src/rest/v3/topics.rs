//! Lists, creates, extends and deletes topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::call::{Call, CallResult, config_value, invalid_payload, warned};
use super::resource::{List, Object, with_location};
use crate::spelling::{number, required_number};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::topic_name::validate_topic_name;
use klamm_client::metadata::Topic;
use klamm_client::topics::{self, OwnTopics};
use klamm_web::{Error, Request, StatusCode, response};

const KIND: &str = "KafkaTopic";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewTopic {
    topic_name: String,
    #[serde(default, deserialize_with = "number")]
    partitions_count: Option<i32>,
    #[serde(default, deserialize_with = "number")]
    replication_factor: Option<i16>,
    replicas_assignments: Option<BTreeMap<i32, Vec<BrokerId>>>,
    configs: Option<Vec<NewConfig>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
struct NewConfig {
    name: String,
    value: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewCount {
    #[serde(deserialize_with = "required_number")]
    partitions_count: i32,
}

pub async fn get(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    if call.request.optional_param("topic_name").is_some() {
        return Ok(existing(&call, &call.topic().await?).response());
    }
    let topics = call.topics().await?.filter(|topic| !topic.internal);
    let list = List::new(KIND, call.cluster.below("topics"));
    Ok(list.response(topics.map(|topic| existing(&call, &topic))))
}

pub async fn create(_: Arc<()>, request: Request) -> CallResult {
    let mut call = Call::new(request)?;
    let new: NewTopic = call.body().await?;
    let (name, validate_only) = (new.topic_name.clone(), new.validate_only == Some(true));
    let invalid = |why| invalid_payload(&format!("Invalid topic name. {why}"));
    validate_topic_name(&name).map_err(invalid)?;
    let topic = new.creatable()?;
    let asked = match topic.assignment.values().next() {
        None => (topic.partitions, topic.replication_factor),
        Some(first) => (
            Some(topic.assignment.len() as i32),
            Some(first.len() as i16),
        ),
    };
    let answer = call.client.create_topic(&topic, validate_only).await?;
    let partitions = answer.partitions.or(asked.0).unwrap_or(0).max(0) as usize;
    let replicas = answer.replication_factor.or(asked.1).unwrap_or(0).max(0) as usize;
    let created = shown(&call, &name, false, partitions, replicas).response();
    let status = match validate_only {
        true => StatusCode::OK,
        false => StatusCode::CREATED,
    };
    let url = call.cluster.topic(&name).url;
    Ok(with_location(&url, response::with_status(status, created)))
}

pub async fn add_partitions(_: Arc<()>, request: Request) -> CallResult {
    let mut call = Call::new(request)?;
    let NewCount { partitions_count } = call.body().await?;
    let name = call.request.param("topic_name");
    call.client
        .create_partitions(name, partitions_count, false)
        .await?;
    Ok(existing(&call, &call.topic().await?).response())
}

pub async fn delete(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let name = call.request.param("topic_name");
    let loss = call.client.loss_of_topics(&[name]).await;
    // Confluent's proxy deletes any topic, and its API has no way to insist.
    call.client.delete_topic(name, OwnTopics::Force).await?;
    Ok(warned(&loss))
}

impl NewTopic {
    /// Assignments win over the numbers, as in Confluent's proxy.
    fn creatable(self) -> Result<topics::NewTopic, Error> {
        let mut configs = Vec::new();
        for NewConfig { name, value } in self.configs.unwrap_or_default() {
            let value = config_value(&name, value.as_deref())?;
            configs.push((name, value));
        }
        Ok(topics::NewTopic {
            name: self.topic_name,
            partitions: self.partitions_count,
            replication_factor: self.replication_factor,
            assignment: self.replicas_assignments.unwrap_or_default(),
            configs,
        })
    }
}

fn existing(call: &Call, topic: &Topic) -> Object {
    let replicas = topic.partitions.first().map_or(0, |it| it.replicas.len());
    shown(
        call,
        &topic.name,
        topic.internal,
        topic.partitions.len(),
        replicas,
    )
}

fn shown(call: &Call, name: &str, is_internal: bool, partitions: usize, replicas: usize) -> Object {
    let (request, place) = (&call.request, call.cluster.topic(name));
    // Confluent spells it differently for a list and for one topic.
    let flags = [
        "includeAuthorizedOperations",
        "include_authorized_operations",
    ];
    let bits = match flags.iter().any(|flag| request.flag(flag)) {
        true => request
            .caller
            .session
            .operations_on(AclResourceType::Topic, name),
        false => 0,
    };
    let operations = AclOperation::ALL
        .iter()
        .filter(|it| bits >> **it as i8 & 1 == 1);
    let operations: Vec<_> = operations.map(|it| it.name()).collect();
    place
        .object(KIND)
        .with("is_internal", is_internal)
        .with("replication_factor", replicas)
        .with("partitions_count", partitions)
        .link("partitions", place.below("partitions"))
        .link("configs", place.below("configs"))
        .link(
            "partition_reassignments",
            place.below("partitions/-/reassignment"),
        )
        .with("authorized_operations", operations)
}
