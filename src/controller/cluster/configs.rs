//! IncrementalAlterConfigs v0–1 and AlterConfigs v0–2 (`ConfigurationControlManager`, and those
//! checks of `ControllerApis` that need no principal). `config` declares and validates the keys;
//! this file validates the resources and handles the side effects of a change.
//!
//! All changes to a resource apply, or none. Unchanged values write no record. With ELR, all
//! brokers share one `min.insync.replicas`, and changing it for a topic clears the topic's ELRs,
//! because they depend on the old value (KIP-966). Unlike Kafka, a partition with an empty ISR keeps
//! its ELR: no leader can commit records that its members lack, and without it no replica could be
//! elected any more.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse as ReplaceResult;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse as AlterResult;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP, code_and_text};
use crate::partitions::elr::{clear_elrs, has_isr};
use crate::topics::audit_topic;
use crate::topics::coordinator_topics;
use crate::topics::mirrors::check_no_mirror;
use crate::{Controller, MIN_INSYNC_REPLICAS, overrides};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::alter::{self, Alteration, Change, Op};
use klamm_base::config::copied_keys::is_copied;
use klamm_base::config::{Overrides, Refused, Resource, Settings, TopicConfig, uploads};
use klamm_base::metadata::{
    ConfigResource, ELIGIBLE_LEADER_REPLICAS_VERSION, MetadataImage, MetadataRecord, ResourceType,
};
use klamm_base::topic_name::validate_topic_name;

/// Maximum length of a value in bytes (`Short.MAX_VALUE`, the limit of Kafka's record).
const MAX_VALUE_BYTES: usize = i16::MAX as usize;
/// A change of a broker or of a subscription to client metrics takes much more work than others.
const EXPENSIVE_RESOURCES_MAX: usize = 32;

/// Type, name, error code and message of a changed resource.
type Outcome<'a> = (i8, &'a StrBytes, i16, Option<StrBytes>);

impl Controller {
    /// # Errors
    /// POLICY_VIOLATION for more than 10,000 changes.
    pub fn incremental_alter_configs(
        &mut self,
        draft: &MetadataImage,
        request: &IncrementalAlterConfigsRequest,
    ) -> Result<Decision<IncrementalAlterConfigsResponse>, ApiError> {
        let resources = request.resources.iter();
        let names: Vec<_> = resources
            .map(|asked| (asked.resource_type, &asked.resource_name))
            .collect();
        let (records, outcomes) = self.alter_all(
            draft,
            &names,
            request.validate_only,
            |index, resource, settings, current| {
                let alterations = request.resources[index].configs.iter().map(|config| {
                    Ok(Alteration {
                        name: &config.name,
                        op: Op::of(config.config_operation)?,
                        value: config.value.as_deref(),
                    })
                });
                let alterations = alterations.collect::<Result<Vec<_>, Refused>>()?;
                alter::alter(resource, settings, current, &alterations)
            },
        )?;
        let results = outcomes.into_iter().map(|(kind, name, code, text)| {
            AlterResult::default()
                .with_resource_type(kind)
                .with_resource_name(name.clone())
                .with_error_code(code)
                .with_error_message(text)
        });
        Ok(Decision::atomic(
            records,
            IncrementalAlterConfigsResponse::default().with_responses(results.collect()),
        ))
    }

    /// # Errors
    /// POLICY_VIOLATION for more than 10,000 changes.
    pub fn alter_configs(
        &mut self,
        draft: &MetadataImage,
        request: &AlterConfigsRequest,
    ) -> Result<Decision<AlterConfigsResponse>, ApiError> {
        let resources = request.resources.iter();
        let names: Vec<_> = resources
            .map(|asked| (asked.resource_type, &asked.resource_name))
            .collect();
        let (records, outcomes) = self.alter_all(
            draft,
            &names,
            request.validate_only,
            |index, resource, settings, current| {
                let configs = request.resources[index].configs.iter();
                let values: Vec<_> = configs.map(|c| (&*c.name, c.value.as_deref())).collect();
                alter::replace(resource, settings, current, &values)
            },
        )?;
        let results = outcomes.into_iter().map(|(kind, name, code, text)| {
            ReplaceResult::default()
                .with_resource_type(kind)
                .with_resource_name(name.clone())
                .with_error_code(code)
                .with_error_message(text)
        });
        Ok(Decision::atomic(
            records,
            AlterConfigsResponse::default().with_responses(results.collect()),
        ))
    }

    /// Alters resources independently of each other. `changes` returns the changes of the resource
    /// with this index.
    fn alter_all<'a>(
        &self,
        draft: &MetadataImage,
        names: &[(i8, &'a StrBytes)],
        validate_only: bool,
        changes: impl Fn(usize, Resource, &Settings, &Overrides) -> Result<Vec<Change>, Refused>,
    ) -> Result<(Vec<MetadataRecord>, Vec<Outcome<'a>>), ApiError> {
        ApiError::check_limit(names.len(), MAX_RECORDS_PER_USER_OP, "resources")?;
        let expensive = [
            ResourceType::Broker as i8,
            ResourceType::ClientMetrics as i8,
        ];
        let expensive = names.iter().filter(|(code, _)| expensive.contains(code));
        let what = "brokers and subscriptions to client metrics";
        ApiError::check_limit(expensive.count(), EXPENSIVE_RESOURCES_MAX, what)?;
        let duplicates = duplicates(names);
        let mut records = Vec::new();
        let mut outcomes = Vec::new();
        let mut reported = BTreeSet::new();
        for (index, &(code, name)) in names.iter().enumerate() {
            let outcome =
                if duplicates.contains(&(code, name)) && ResourceType::from_code(code).is_some() {
                    // Like Kafka, one result for all of them.
                    if !reported.insert((code, name)) {
                        continue;
                    }
                    Err(ApiError::new(
                        ErrorCode::InvalidRequest,
                        "Duplicate resource.",
                    ))
                } else {
                    self.alter(
                        draft,
                        (code, name),
                        &mut records,
                        |resource, settings, current| changes(index, resource, settings, current),
                    )
                };
            let (error, text) = code_and_text(&outcome);
            outcomes.push((code, name, error, text));
            if records.len() > MAX_RECORDS_PER_USER_OP {
                return Err(ApiError::too_many_records());
            }
        }
        if validate_only {
            records.clear();
        }
        Ok((records, outcomes))
    }

    fn alter(
        &self,
        draft: &MetadataImage,
        (code, name): (i8, &str),
        records: &mut Vec<MetadataRecord>,
        changes: impl FnOnce(Resource, &Settings, &Overrides) -> Result<Vec<Change>, Refused>,
    ) -> Result<(), ApiError> {
        let kind = ResourceType::from_code(code).ok_or_else(|| {
            ApiError::new(
                ErrorCode::UnsupportedVersion,
                format!("Unknown resource type {code}."),
            )
        })?;
        let resource = self.resource(kind, name)?;
        let current = draft.configs().get(kind, name);
        let changes = changes(resource, &self.settings, &overrides(current))?;
        if changes
            .iter()
            .filter_map(|c| c.value.as_ref())
            .any(|value| value.len() > MAX_VALUE_BYTES)
        {
            let message = format!(
                "The configuration value cannot be added because it exceeds the maximum value size of {MAX_VALUE_BYTES} bytes."
            );
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }
        let elr_enabled = draft.feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0;
        if elr_enabled && changes.iter().any(|c| c.name == MIN_INSYNC_REPLICAS) {
            let refuse = |message: &str| Err(ApiError::new(ErrorCode::InvalidConfig, message));
            match resource {
                Resource::Broker => {
                    return refuse(
                        "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
                    );
                }
                Resource::Topic => {
                    let topic = draft.topic(name).map(|t| &**t);
                    clear_elrs(topic.into_iter(), has_isr, records)
                }
                // `clear_outdated_elrs` follows every change of the default.
                Resource::BrokerDefault | Resource::Group | Resource::ClientMetrics => {}
            }
        }
        check_exists(draft, kind, name)?;
        if kind == ResourceType::Topic {
            audit_topic::check_changes(draft, name, &changes, &self.config.audit)?;
            coordinator_topics::check_changes(name, &changes, &self.config.http)?;
            if changes.iter().any(|change| is_copied(&change.name)) {
                check_no_mirror(draft, name)?;
            }
            self.check_uploads(draft, name, &changes)?;
        }
        let resource = ConfigResource::new(kind, name);
        records.extend(
            changes
                .into_iter()
                .map(|Change { name, value }| MetadataRecord::Config {
                    resource: resource.clone(),
                    key: name.into(),
                    value: value.map(Into::into),
                }),
        );
        Ok(())
    }

    pub(crate) fn check_uploads(
        &self,
        draft: &MetadataImage,
        name: &str,
        changes: &[Change],
    ) -> Result<(), ApiError> {
        let Some(topic) = draft
            .topic(name)
            .filter(|_| draft.bucket().claim().is_some())
        else {
            return Ok(());
        };
        let mut own = overrides(draft.configs().get(ResourceType::Topic, name));
        let before = TopicConfig::resolve(&self.settings, &own);
        for Change { name, value } in changes {
            match value {
                Some(value) => own.insert(name.clone(), value.clone()),
                None => own.remove(name),
            };
        }
        let after = TopicConfig::resolve(&self.settings, &own);
        let has_released = topic.iter().any(|(_, partition)| {
            let uploads = partition.uploads();
            uploads.is_some_and(|uploads| uploads.has_released(partition.deleted_before))
        });
        match uploads::refusal(&before, &after, has_released) {
            Some(message) => Err(ApiError::new(ErrorCode::InvalidConfig, message)),
            None => Ok(()),
        }
    }

    fn resource(&self, kind: ResourceType, name: &str) -> Result<Resource, ApiError> {
        match kind {
            ResourceType::Topic if !name.is_empty() => validate_topic_name(name)?,
            ResourceType::Broker if !name.is_empty() => {
                // Any broker id is accepted here. The API layer checks whether the receiving broker
                // may change it.
                let invalid = |message: &str| ApiError::new(ErrorCode::InvalidRequest, message);
                let id: i32 = name
                    .parse()
                    .map_err(|_| invalid("Unable to parse broker name as a base 10 number."))?;
                return if id < 0 {
                    Err(invalid("Invalid negative broker ID."))
                } else {
                    Ok(Resource::Broker)
                };
            }
            _ => {}
        }
        Ok(Resource::of(kind as i8, name, self.node_id)?)
    }
}

fn check_exists(draft: &MetadataImage, kind: ResourceType, name: &str) -> Result<(), ApiError> {
    match kind {
        ResourceType::Topic if draft.topic(name).is_none() => Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("The topic '{name}' does not exist."),
        )),
        ResourceType::Broker
            if !name.is_empty() && !name.parse().is_ok_and(|id| draft.broker(id).is_some()) =>
        {
            Err(ApiError::new(
                ErrorCode::BrokerIdNotRegistered,
                format!("No node with id {name} found."),
            ))
        }
        _ => Ok(()),
    }
}

/// The resources that are listed more than once.
fn duplicates<'a>(names: &[(i8, &'a StrBytes)]) -> BTreeSet<(i8, &'a StrBytes)> {
    let mut seen = BTreeSet::new();
    let repeated = names.iter().filter(|name| !seen.insert(**name));
    repeated.copied().collect()
}
