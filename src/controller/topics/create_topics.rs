//! CreateTopics: v2–7 (`ReplicationControlManager.createTopics`, and those checks of
//! `ControllerApis` that need no principal). v5 adds configurations, number of partitions and
//! replication factor to the response (KIP-525); v6 adds THROTTLING_QUOTA_EXCEEDED (KIP-599); v7
//! adds topic ids.
//!
//! Errors are per topic, but a request for more than 10,000 partitions is rejected as a whole. The
//! response always has the configurations; the API removes them for clients without the right to
//! see them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;

use super::coordinator_topics;
use super::replica_placement;
use crate::Controller;
use crate::balance_notes::{note_assignment, note_goal};
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP};
use crate::partitions::leader_and_isr::default_dir;
use crate::partitions::manual_assignment::{check_manual_assignment, check_uncordoned};
use crate::topics::audit_topic;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::audit;
use klamm_base::config::describe::describe_topic;
use klamm_base::config::{Overrides, alter};
use klamm_base::metadata::balance::{ALL_PARTITIONS, BalanceRecord};
use klamm_base::metadata::{
    ConfigResource, MetadataImage, MetadataRecord, PartitionRegistration, ReplicaGoal, Replicas,
};
use klamm_base::topic_name::{CLUSTER_METADATA_TOPIC, validate_topic_name};

/// The configurations in one response, by number of replicas. Describing one takes longer than creating its topic.
type Described = BTreeMap<(Overrides, usize), Vec<CreatableTopicConfigs>>;

impl Controller {
    /// # Errors
    /// POLICY_VIOLATION if the request creates more than 10,000 partitions, or more records than
    /// one batch can hold.
    pub fn create_topics(
        &mut self,
        draft: &MetadataImage,
        request: &CreateTopicsRequest,
    ) -> Result<Decision<CreateTopicsResponse>, ApiError> {
        self.check_total_partitions(request)?;
        // Invalid topics count no partitions, but their errors take work, too.
        ApiError::check_limit(request.topics.len(), MAX_RECORDS_PER_USER_OP, "topics")?;
        let duplicates = duplicate_names(request.topics.iter().map(|t| &*t.name.0));
        let mut records = Vec::new();
        let (mut results, mut described) = (Vec::new(), Described::new());
        let mut names = NewNames::new(self.ignores_case);
        let mut counted = 0;
        for topic in &request.topics {
            let name = &*topic.name.0;
            if duplicates.contains(name) {
                continue;
            }
            let earlier = records.len();
            let outcome = check_name(draft, &mut names, name)
                .and_then(|()| self.create_topic(draft, topic, &mut records, Some(&mut described)));
            results.push(outcome.unwrap_or_else(|error| refused(name, &error)));
            // Kafka has no goals, and a request that it accepts must not fail because of them.
            counted += records[earlier..].iter().filter(|it| !is_goal(it)).count();
            if counted > MAX_RECORDS_PER_USER_OP {
                return Err(ApiError::too_many_records());
            }
        }
        let duplicate = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
        results.extend(duplicates.iter().map(|name| refused(name, &duplicate)));
        if request.validate_only {
            records.clear();
        }
        Ok(Decision::atomic(
            records,
            CreateTopicsResponse::default().with_topics(results),
        ))
    }

    fn check_total_partitions(&self, request: &CreateTopicsRequest) -> Result<(), ApiError> {
        let partitions =
            |topic: &CreatableTopic| match (topic.assignments.len(), topic.num_partitions) {
                (0, -1) => self.config.log.num_partitions as u64,
                (0, n) => u64::try_from(n).unwrap_or(0),
                (assigned, _) => assigned as u64,
            };
        match request.topics.iter().map(partitions).sum::<u64>() {
            0..=10_000 => Ok(()),
            _ => Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "Excessively large number of partitions per request.",
            )),
        }
    }

    /// Without `described`, the result has no configurations.
    pub(crate) fn create_topic(
        &mut self,
        draft: &MetadataImage,
        topic: &CreatableTopic,
        records: &mut Vec<MetadataRecord>,
        described: Option<&mut Described>,
    ) -> Result<CreatableTopicResult, ApiError> {
        let asked: Vec<(&str, Option<&str>)> = topic
            .configs
            .iter()
            .map(|c| (&*c.name, c.value.as_deref()))
            .collect();
        let of_audit_log = audit_topic::configs_of(topic, &self.config.audit)?;
        let is_audit_log = of_audit_log.is_some();
        let mut configs =
            of_audit_log.map_or_else(|| alter::new_topic(&self.settings, &asked), Ok)?;
        coordinator_topics::complete(&topic.name.0, &mut configs, &self.config.http)?;
        let assignments = self.assign(draft, topic)?;
        let replicas = assignments.first().map_or(0, |p| p.replicas.len());
        let random = self.random.uuid();
        let topic_id = if is_audit_log {
            audit::topic::id_from(random)
        } else {
            random
        };
        let name: Arc<str> = (*topic.name.0).into();
        records.push(MetadataRecord::Topic {
            topic_id,
            name: name.clone(),
        });
        records.extend(configs.iter().map(|(key, value)| MetadataRecord::Config {
            resource: ConfigResource::topic(name.clone()),
            key: key.as_str().into(),
            value: Some(value.as_str().into()),
        }));
        if !topic.assignments.is_empty() {
            records.extend(note_assignment(draft, topic_id, ALL_PARTITIONS));
        } else if topic.replication_factor == -1 && !self.settings.has_chosen_replication_factor() {
            records.extend(note_goal(draft, topic_id, replicas, ReplicaGoal::Default));
        }
        let replication_factor = replicas as i16;
        let num_partitions = assignments.len() as i32;
        for (partition, registration) in (0..).zip(assignments) {
            records.push(MetadataRecord::Partition {
                topic_id,
                partition,
                registration,
            });
        }
        let configs = described.map(|described| {
            let known = described.entry((configs, replicas));
            let known =
                known.or_insert_with_key(|(configs, _)| self.describe_topic(configs, replicas));
            known.clone()
        });
        Ok(CreatableTopicResult::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic_id)
            .with_error_message(None)
            .with_num_partitions(num_partitions)
            .with_replication_factor(replication_factor)
            .with_configs(configs))
    }

    fn describe_topic(&self, configs: &Overrides, replicas: usize) -> Vec<CreatableTopicConfigs> {
        let mut described: Vec<_> = describe_topic(&self.settings, configs, replicas, |_| true)
            .into_iter()
            .map(|d| {
                CreatableTopicConfigs::default()
                    .with_name(StrBytes::from_static_str(d.name))
                    .with_value(d.value.map(StrBytes::from_string))
                    .with_read_only(d.read_only)
                    .with_config_source(d.source as i8)
            })
            .collect();
        described.sort_by(|a, b| a.name.cmp(&b.name));
        described
    }

    fn assign(
        &mut self,
        draft: &MetadataImage,
        topic: &CreatableTopic,
    ) -> Result<Vec<PartitionRegistration>, ApiError> {
        if !topic.assignments.is_empty() {
            return assign_manually(draft, topic);
        }
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            let message =
                "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        }
        if topic.num_partitions < -1 || topic.num_partitions == 0 {
            let message = "Number of partitions was set to an invalid non-positive value.";
            return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        }
        let or_default = |asked: i32, default: i32| if asked == -1 { default } else { asked };
        let partitions = or_default(topic.num_partitions, self.config.log.num_partitions);
        let factor = or_default(
            topic.replication_factor.into(),
            self.config.log.default_replication_factor,
        ) as i16;
        let refuse = |reason: &str| {
            let mut message =
                format!("Unable to replicate the partition {factor} time(s): {reason}");
            if let missing @ 1.. = draft.unregistered_nodes() {
                message += &format!(
                    " The cluster still waits for {missing} of the nodes in controller.quorum.bootstrap.servers. Start them, or ask for fewer replicas."
                );
            }
            ApiError::new(ErrorCode::InvalidReplicationFactor, message)
        };
        let placed =
            replica_placement::place(draft, &mut self.random, partitions.max(0) as usize, factor)
                .map_err(|e| refuse(e.message.as_deref().unwrap_or_default()))?;
        placed
            .into_iter()
            .map(|replicas| {
                registration(draft, replicas).ok_or_else(|| {
                    refuse("All brokers are currently fenced or in controlled shutdown.")
                })
            })
            .collect()
    }
}

fn is_goal(record: &MetadataRecord) -> bool {
    matches!(
        record,
        MetadataRecord::Balance(BalanceRecord::ReplicaGoal { .. })
    )
}

/// Builds a new partition on these brokers. `None` if none of them is active.
pub(crate) fn registration(
    draft: &MetadataImage,
    replicas: Replicas,
) -> Option<PartitionRegistration> {
    let mut isr: Replicas = replicas
        .iter()
        .copied()
        .filter(|id| draft.is_active(*id))
        .collect();
    // The first one leads.
    isr.sort_by_key(|id| draft.balance().is_drained(*id));
    let directories = replicas.iter().map(|id| default_dir(draft, *id)).collect();
    (!isr.is_empty()).then(|| PartitionRegistration::new(replicas, directories, isr))
}

fn assign_manually(
    draft: &MetadataImage,
    topic: &CreatableTopic,
) -> Result<Vec<PartitionRegistration>, ApiError> {
    let refuse = |code, message: &str| Err(ApiError::new(code, message));
    if topic.replication_factor != -1 {
        let message = "A manual partition assignment was specified, but replication factor was not set to -1.";
        return refuse(ErrorCode::InvalidRequest, message);
    }
    if topic.num_partitions != -1 {
        return refuse(
            ErrorCode::InvalidRequest,
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        );
    }
    let mut partitions: BTreeMap<i32, PartitionRegistration> = BTreeMap::new();
    let mut factor = None;
    for CreatableReplicaAssignment {
        partition_index,
        broker_ids,
        ..
    } in &topic.assignments
    {
        if partitions.contains_key(partition_index) {
            let message = format!(
                "Found multiple manual partition assignments for partition {partition_index}"
            );
            return refuse(ErrorCode::InvalidReplicaAssignment, &message);
        }
        let replicas: Replicas = broker_ids.iter().map(|id| id.0).collect();
        check_manual_assignment(draft, &replicas, factor)?;
        check_uncordoned(draft, &replicas)?;
        factor = Some(replicas.len());
        let Some(partition) = registration(draft, replicas) else {
            return Err(no_active_broker(*partition_index));
        };
        partitions.insert(*partition_index, partition);
    }
    if partitions.keys().copied().ne(0..partitions.len() as i32) {
        return refuse(
            ErrorCode::InvalidReplicaAssignment,
            "partitions should be a consecutive 0-based integer sequence",
        );
    }
    Ok(partitions.into_values().collect())
}

pub(crate) fn no_active_broker(partition: i32) -> ApiError {
    let message = format!(
        "All brokers specified in the manual partition assignment for partition {partition} are fenced or in controlled shutdown."
    );
    ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
}

/// The names in one request. They may collide with each other, not only with existing topics.
pub(crate) struct NewNames<'a> {
    unified: HashMap<Arc<str>, &'a str>,
    /// `None` if names may differ only in case.
    lowercase: Option<HashMap<String, &'a str>>,
}

impl NewNames<'_> {
    pub(crate) fn new(ignores_case: bool) -> Self {
        Self {
            unified: HashMap::new(),
            lowercase: ignores_case.then(HashMap::new),
        }
    }
}

pub(crate) fn check_name<'a>(
    draft: &MetadataImage,
    names: &mut NewNames<'a>,
    name: &'a str,
) -> Result<(), ApiError> {
    if name == CLUSTER_METADATA_TOPIC {
        let message = format!("Creation of internal topic {CLUSTER_METADATA_TOPIC} is prohibited.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    validate_topic_name(name)?;
    if draft.topic(name).is_some() {
        return Err(ApiError::new(
            ErrorCode::TopicAlreadyExists,
            format!("Topic '{name}' already exists."),
        ));
    }
    let collides = |other: &str| {
        Err(ApiError::new(
            ErrorCode::InvalidTopicException,
            format!("Topic '{name}' collides with existing topic: {other}"),
        ))
    };
    if let Some(other) = draft.topics().colliding_with(name) {
        return collides(other);
    }
    if let Some(lowercase) = &mut names.lowercase {
        let in_request = lowercase.insert(name.to_ascii_lowercase(), name);
        let existing = draft.topics().in_other_case(name);
        if let Some(other) = existing.as_deref().or(in_request) {
            let message = format!(
                "Topic '{name}' would share its directories with topic '{other}', because the file system of a log directory ignores case. Choose another name, or use a case-sensitive file system."
            );
            return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
        }
    }
    match names
        .unified
        .insert(klamm_base::metadata::unify(name), name)
    {
        Some(other) => collides(other),
        None => Ok(()),
    }
}

/// Returns the names that occur more than once.
pub(crate) fn duplicate_names<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut seen = HashSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}

fn refused(name: &str, error: &ApiError) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(StrBytes::from_string(name.to_owned()).into())
        .with_error_code(error.code.code())
        .with_error_message(error.text())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(Some(Vec::new()))
}
