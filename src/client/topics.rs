//! Creates, extends, empties and deletes topics, and guards those that hold the cluster's state.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
};

use crate::PerPartition;
use crate::bounds::bounds;
use crate::cluster::{Client, Topics, topic_name};
use crate::offsets::IsolationLevel;
use crate::problem::outcome;
use klamm_base::ErrorCode;
use klamm_base::audit::topic::{AUDIT, UNCHANGEABLE, is_audit_log};
use klamm_base::coordinator_topics;
use klamm_base::ids::{BrokerId, Offset, TopicId, TopicPartition};
use klamm_base::own_topics::{self, Loss};
use klamm_network::connection::error_explanation::OWN_TOPIC;
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::balance::{Action, BalanceRequest};

/// As the offset of a deletion, it means all records.
pub const HIGH_WATERMARK: Offset = -1;

/// First version of DeleteTopics that can delete by id, and has the names in a different field.
const BY_STATE: i16 = 6;
const COMPACTED: &str = "the topic is compacted (cleanup.policy=compact), so records are deleted by key only: \
                         produce the key with a null value, or add 'delete' to cleanup.policy";

/// `None` is the default of the cluster.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, in place of the two numbers.
    pub assignment: BTreeMap<i32, Vec<BrokerId>>,
    pub configs: Vec<(String, String)>,
}

/// The numbers are missing if the user may not describe the topic's configuration.
#[derive(Clone, Copy, Debug)]
pub struct Created {
    pub id: Option<TopicId>,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
}

/// Whether a deletion may include the topics that hold the cluster's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnTopics {
    Protect,
    Force,
}

/// Why nothing was deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeleteError {
    #[error("topic {topic} is internal: without its records, {}", loss.effect)]
    Protected { topic: String, loss: Loss },
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl NewTopic {
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    fn wire(&self) -> CreatableTopic {
        let config = |(name, value): &(String, String)| {
            CreatableTopicConfig::default()
                .with_name(name.clone().into())
                .with_value(Some(value.clone().into()))
        };
        let assigned = |(partition, brokers): (&i32, &Vec<BrokerId>)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(*partition)
                .with_broker_ids(brokers.iter().map(|id| (*id).into()).collect())
        };
        let has_numbers = self.assignment.is_empty();
        let partitions = self.partitions.filter(|_| has_numbers);
        let replication_factor = self.replication_factor.filter(|_| has_numbers);
        CreatableTopic::default()
            .with_name(topic_name(&self.name))
            .with_num_partitions(partitions.unwrap_or(-1))
            .with_replication_factor(replication_factor.unwrap_or(-1))
            .with_assignments(self.assignment.iter().map(assigned).collect())
            .with_configs(self.configs.iter().map(config).collect())
    }
}

impl Client {
    /// Returns one result for each topic, in their order.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<Result<Created, ClientError>>, ClientError> {
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(NewTopic::wire).collect())
            .with_timeout_ms(self.change_timeout_ms())
            .with_validate_only(validate_only);
        let rows = self.send_controller(&request).await?.topics;
        let created = rows
            .iter()
            .filter(|it| it.error_code == 0 && !validate_only);
        self.expect_topics(created.map(|it| it.name.as_str()));
        let rows: HashMap<&str, _> = rows.iter().map(|row| (row.name.as_str(), row)).collect();
        let result = |topic: &NewTopic| {
            let subject = format!("topic {}", topic.name);
            let row = rows.get(topic.name.as_str());
            let row = row.ok_or_else(|| missing("CreateTopics", &subject))?;
            outcome(&subject, row.error_code, &row.error_message)?;
            Ok(Created {
                id: Some(row.topic_id).filter(|id| !id.is_nil()),
                partitions: Some(row.num_partitions).filter(|count| *count > 0),
                replication_factor: Some(row.replication_factor).filter(|count| *count > 0),
            })
        };
        Ok(topics.iter().map(result).collect())
    }

    pub fn create_topic<'a>(
        &'a self,
        topic: &'a NewTopic,
        validate_only: bool,
    ) -> BoxFuture<'a, Result<Created, ClientError>> {
        Box::pin(async move {
            let one = std::slice::from_ref(topic);
            self.create_topics(one, validate_only).await?.remove(0)
        })
    }

    /// Increases the number of partitions of a topic to `count`.
    pub async fn create_partitions(
        &self,
        name: &str,
        count: i32,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        self.grow_topics(&[(name, count)], validate_only)
            .await?
            .remove(0)
    }

    /// [`Self::create_partitions`] for many. Returns one result for each topic, in their order.
    pub async fn grow_topics(
        &self,
        topics: &[(&str, i32)],
        validate_only: bool,
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let wire = |(name, count): &(&str, i32)| {
            CreatePartitionsTopic::default()
                .with_name(topic_name(name))
                .with_count(*count)
                .with_assignments(None)
        };
        let request = CreatePartitionsRequest::default()
            .with_topics(topics.iter().map(wire).collect())
            .with_timeout_ms(self.change_timeout_ms())
            .with_validate_only(validate_only);
        let rows = self.send_controller(&request).await?.results;
        let rows: HashMap<&str, _> = rows.iter().map(|row| (row.name.as_str(), row)).collect();
        let result = |(name, _): &(&str, i32)| {
            let subject = format!("topic {name}");
            let row = rows
                .get(name)
                .ok_or_else(|| missing("CreatePartitions", &subject))?;
            outcome(&subject, row.error_code, &row.error_message)
        };
        Ok(topics.iter().map(result).collect())
    }

    /// Returns one result for each topic, in their order.
    pub async fn delete_topics(
        &self,
        names: &[&str],
        own: OwnTopics,
    ) -> Result<Vec<Result<(), ClientError>>, DeleteError> {
        self.check_deletion_of_topics(names, own).await?;
        let controller = self.controller().await?;
        let version = controller.version_of::<DeleteTopicsRequest>()?;
        let mut request = DeleteTopicsRequest::default().with_timeout_ms(self.change_timeout_ms());
        let wire = names.iter().map(|name| topic_name(name));
        if version >= BY_STATE {
            let state = |name| DeleteTopicState::default().with_name(Some(name));
            request.topics = wire.map(state).collect();
        } else {
            request.topic_names = wire.collect();
        }
        let rows = controller.send_version(&request, version).await?.responses;
        let rows = rows
            .iter()
            .filter_map(|row| Some((row.name.as_ref()?.as_str(), row)));
        let rows: HashMap<&str, _> = rows.collect();
        let result = |name: &&str| {
            let subject = format!("topic {name}");
            let row = rows
                .get(name)
                .ok_or_else(|| missing("DeleteTopics", &subject))?;
            outcome(&subject, row.error_code, &row.error_message)
        };
        Ok(names.iter().map(result).collect())
    }

    /// What [`Self::delete_topics`] would return. Kafka has no request that only validates a deletion.
    pub async fn preview_deletion_of_topics(
        &self,
        names: &[&str],
        own: OwnTopics,
    ) -> Result<Vec<Result<(), ClientError>>, DeleteError> {
        self.check_deletion_of_topics(names, own).await?;
        let topics = self.metadata(Topics::Named(names), false).await?.topics;
        let result = |name: &&str| {
            let topic = topics.get(*name);
            match topic.map_or(Some(ErrorCode::UnknownTopicOrPartition), |it| it.error) {
                _ if topic.is_some_and(|it| is_audit_log(name, it.id)) => Err(unchangeable()),
                None | Some(ErrorCode::LeaderNotAvailable) => Ok(()),
                Some(code) => Err(ClientError::refused(format!("topic {name}"), code)),
            }
        };
        Ok(names.iter().map(result).collect())
    }

    pub async fn delete_topic(&self, name: &str, own: OwnTopics) -> Result<(), DeleteError> {
        Ok(self.delete_topics(&[name], own).await?.remove(0)?)
    }

    /// Deletes the records before each offset. Returns the new first offset of each partition.
    pub async fn delete_records(
        &self,
        before: Vec<(TopicPartition, Offset)>,
        own: OwnTopics,
    ) -> Result<BTreeMap<TopicPartition, Result<Offset, ClientError>>, DeleteError> {
        self.check_deletion_of_records(&before, own).await?;
        let timeout_ms = self.change_timeout_ms();
        let ask = |connection, rows| ask_to_delete(connection, rows, timeout_ms);
        let answers = self.ask_leaders(before, ask).await?;
        Ok(self.explain_deletions(answers).await)
    }

    /// What [`Self::delete_records`] would return. Kafka has no request that only validates a deletion.
    pub async fn preview_deletion_of_records(
        &self,
        before: Vec<(TopicPartition, Offset)>,
        own: OwnTopics,
    ) -> Result<BTreeMap<TopicPartition, Result<Offset, ClientError>>, DeleteError> {
        self.check_deletion_of_records(&before, own).await?;
        let partitions = Vec::from_iter(before.iter().map(|(partition, _)| partition.clone()));
        let logs = bounds(self, &partitions, IsolationLevel::ReadUncommitted).await?;
        let compacted = self
            .compacted_among(partitions.iter().map(|it| &*it.topic).collect())
            .await;
        let has_audit_log =
            partitions.iter().any(|it| &*it.topic == AUDIT) && self.has_audit_log().await;
        let mut answers = PerPartition::new();
        for (partition, offset) in before {
            let is_of_brokers = coordinator_topics::content(&partition.topic).is_some()
                || (has_audit_log && &*partition.topic == AUDIT);
            let first = match logs.get(&partition) {
                _ if is_of_brokers => Err(ErrorCode::InvalidTopicException),
                _ if compacted.contains(&*partition.topic) => Err(ErrorCode::PolicyViolation),
                Some(log) if offset == HIGH_WATERMARK => Ok(log.latest),
                Some(log) if (0..=log.latest).contains(&offset) => Ok(offset.max(log.earliest)),
                _ => Err(ErrorCode::OffsetOutOfRange),
            };
            answers.insert(partition, first);
        }
        Ok(self.explain_deletions(answers).await)
    }

    /// The response has only error codes.
    async fn explain_deletions(
        &self,
        answers: PerPartition<Offset>,
    ) -> BTreeMap<TopicPartition, Result<Offset, ClientError>> {
        let refused = answers
            .iter()
            .filter(|(_, answer)| **answer == Err(ErrorCode::PolicyViolation));
        let names = refused.map(|(partition, _)| &*partition.topic).collect();
        let compacted = self.compacted_among(names).await;
        let explained = |(partition, answer): (TopicPartition, Result<Offset, ErrorCode>)| {
            let result = answer.map_err(|code| {
                let reason = match code {
                    ErrorCode::InvalidTopicException => Some(OWN_TOPIC),
                    _ if compacted.contains(&*partition.topic) => Some(COMPACTED),
                    _ => None,
                };
                ClientError::refused_with(format!("partition {partition}"), code, reason)
            });
            (partition, result)
        };
        answers.into_iter().map(explained).collect()
    }

    /// The checks that come before any record is deleted.
    async fn check_deletion_of_records(
        &self,
        before: &[(TopicPartition, Offset)],
        own: OwnTopics,
    ) -> Result<(), DeleteError> {
        // Brokers never delete the records of coordinators, so force would not help with those.
        let names = before.iter().map(|(it, _)| &*it.topic);
        let names: Vec<&str> = names
            .filter(|it| coordinator_topics::content(it).is_none())
            .collect();
        self.check_deletion_of_topics(&names, own).await?;
        Ok(self.check_online(before).await?)
    }

    /// The topics whose `cleanup.policy` prevents deletion.
    async fn compacted_among(&self, names: BTreeSet<&str>) -> BTreeSet<String> {
        if names.is_empty() {
            return BTreeSet::new();
        }
        let policies = self.describe_key("cleanup.policy", names.into_iter()).await;
        let mut policies = policies.unwrap_or_default();
        policies.retain(|_, entry| entry.value.as_deref() == Some("compact"));
        policies.into_keys().collect()
    }

    /// The value of `schema.registry.topic`. It is the default for Kafka, and for a user who sees neither the
    /// cluster nor that topic.
    pub async fn registry_topic(&self) -> Result<String, ClientError> {
        let request = BalanceRequest {
            action: Action::Describe as i8,
            ..BalanceRequest::default()
        };
        let ask = async || {
            let response = self.send_balance(&request).await?;
            match response.error_code.err() {
                None | Some(ErrorCode::ClusterAuthorizationFailed) => Ok(response.registry_topic),
                Some(code) => Err(ClientError::refused("the registry's topic", code)),
            }
        };
        match self.retrying(ask).await {
            Ok(name) if !name.is_empty() => Ok(name.to_string()),
            Err(error) if error.code() != Some(ErrorCode::UnsupportedVersion) => Err(error),
            _ => Ok(own_topics::SCHEMAS.into()),
        }
    }

    /// Waits until all partitions have leaders, so that a deletion does not stop halfway.
    async fn check_online(&self, rows: &[(TopicPartition, Offset)]) -> Result<(), ClientError> {
        let check = async || {
            let (_, lost) = self.leaders_of(rows.iter().cloned()).await?;
            let code = ErrorCode::LeaderNotAvailable;
            let offline = lost.into_iter().find(|it| it.2 == code);
            offline.map_or(Ok(()), |(partition, ..)| {
                let why = Some("it is offline, so nothing was deleted");
                Err(ClientError::refused_with(
                    format!("partition {partition}"),
                    code,
                    why,
                ))
            })
        };
        self.retrying(check).await
    }

    /// The check that comes before any topic is deleted.
    async fn check_deletion_of_topics(
        &self,
        names: &[&str],
        own: OwnTopics,
    ) -> Result<(), DeleteError> {
        if own == OwnTopics::Force {
            return Ok(());
        }
        let registry_topic = self.registry_topic().await?;
        for name in names {
            // Force would not help.
            if *name == AUDIT && self.has_audit_log().await {
                return Err(unchangeable().into());
            }
            if let Some(loss) = own_topics::loss(name, &registry_topic) {
                let topic = (*name).to_owned();
                return Err(DeleteError::Protected { topic, loss });
            }
        }
        Ok(())
    }

    /// False also if a topic of a user has its name.
    async fn has_audit_log(&self) -> bool {
        let topic = self.topic(AUDIT, false).await;
        topic.is_ok_and(|it| is_audit_log(AUDIT, it.id))
    }

    /// How long the cluster may take for a change.
    fn change_timeout_ms(&self) -> i32 {
        let options = self.options();
        let timeout = options.request_timeout.min(options.operation_timeout);
        i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX)
    }
}

fn unchangeable() -> ClientError {
    let code = ErrorCode::InvalidTopicException;
    ClientError::refused_with(format!("topic {AUDIT}"), code, Some(UNCHANGEABLE))
}

fn missing(api: &'static str, subject: &str) -> ClientError {
    let missing = subject.to_owned();
    ClientError::Incomplete { api, missing }
}

async fn ask_to_delete(
    connection: Arc<Connection>,
    rows: Vec<(TopicPartition, Offset)>,
    timeout_ms: i32,
) -> Result<PerPartition<Offset>, ClientError> {
    let mut topics = BTreeMap::<&str, Vec<DeleteRecordsPartition>>::new();
    for (partition, offset) in &rows {
        let row = DeleteRecordsPartition::default()
            .with_partition_index(partition.partition)
            .with_offset(*offset);
        topics.entry(&partition.topic).or_default().push(row);
    }
    let topic = |(name, rows)| {
        DeleteRecordsTopic::default()
            .with_name(topic_name(name))
            .with_partitions(rows)
    };
    let request = DeleteRecordsRequest::default()
        .with_topics(topics.into_iter().map(topic).collect())
        .with_timeout_ms(timeout_ms);
    let response = connection.send(&request).await?;
    let mut answers = BTreeMap::new();
    for topic in response.topics {
        for row in topic.partitions {
            let partition = TopicPartition::new(&**topic.name, row.partition_index);
            answers.insert(
                partition,
                row.error_code.err().map_or(Ok(row.low_watermark), Err),
            );
        }
    }
    Ok(answers)
}
