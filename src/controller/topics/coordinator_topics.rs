//! Refuses changes that would lose the state of coordinators or of the schema registry. Pure.
//!
//! A coordinator finds a group or a transactional id by its hash modulo the number of partitions, and
//! its state is the last record of every key. So the number of partitions is final, and records are
//! compacted, never deleted by age or size. Kafka accepts such changes, and groups silently lose
//! their committed offsets. The registry reads one partition, and needs all its records, too.

use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::Overrides;
use klamm_base::config::alter::Change;
use klamm_base::config::def::http::HttpConfig;
use klamm_base::coordinator_topics::content;

const CLEANUP_POLICY: &str = "cleanup.policy";
const COMPACT: &str = "compact";
const SCHEMAS: &str = "the content of the schema registry";

/// # Errors
/// INVALID_PARTITIONS
pub(crate) fn check_new_partitions(name: &str, http: &HttpConfig) -> Result<(), ApiError> {
    refuse(
        name,
        content_with_schemas(name, http),
        ErrorCode::InvalidPartitions,
        "with more partitions, most of it would no longer be found",
    )
}

/// `with_schemas` is the registry's topic, unless it is known to have no schemas.
///
/// # Errors
/// INVALID_TOPIC_EXCEPTION
pub fn check_deletion(name: &str, with_schemas: Option<&str>) -> Result<(), ApiError> {
    refuse(
        name,
        content(name).or((with_schemas == Some(name)).then_some(SCHEMAS)),
        ErrorCode::InvalidTopicException,
        "to delete it anyway, use `klamm topic delete --force`",
    )
}

/// # Errors
/// INVALID_CONFIG for another `cleanup.policy` than `compact`.
pub(crate) fn check_changes(
    name: &str,
    changes: &[Change],
    http: &HttpConfig,
) -> Result<(), ApiError> {
    let policy = changes.iter().find(|change| change.name == CLEANUP_POLICY);
    match policy {
        Some(policy) if policy.value.as_deref() != Some(COMPACT) => refuse(
            name,
            content_with_schemas(name, http),
            ErrorCode::InvalidConfig,
            "cleanup.policy must stay compact, or records would be deleted",
        ),
        _ => Ok(()),
    }
}

/// Completes the configuration of a new topic.
///
/// # Errors
/// INVALID_CONFIG for another `cleanup.policy` than `compact`.
pub(crate) fn complete(
    name: &str,
    configs: &mut Overrides,
    http: &HttpConfig,
) -> Result<(), ApiError> {
    if content_with_schemas(name, http).is_none() {
        return Ok(());
    }
    let policy = configs.entry(CLEANUP_POLICY.to_owned());
    if policy.or_insert_with(|| COMPACT.to_owned()) == COMPACT {
        return Ok(());
    }
    // A copy of the registry's topic may have another policy. The registry then rejects changes.
    refuse(
        name,
        content(name),
        ErrorCode::InvalidConfig,
        "cleanup.policy must be compact, or records would be deleted",
    )
}

fn content_with_schemas(name: &str, http: &HttpConfig) -> Option<&'static str> {
    let has_schemas = http.has_registry && name == http.registry_topic;
    content(name).or(has_schemas.then_some(SCHEMAS))
}

fn refuse(
    name: &str,
    content: Option<&str>,
    code: ErrorCode,
    reason: &str,
) -> Result<(), ApiError> {
    match content {
        Some(content) => {
            let message = format!("Topic {name} holds {content}: {reason}.");
            Err(ApiError::new(code, message))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::IncrementalAlterConfigsRequest;
    use kafka_protocol::messages::incremental_alter_configs_request::{
        AlterConfigsResource, AlterableConfig,
    };

    use super::*;
    use crate::testing::{World, code_and_message, config, text, topic};
    use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE};
    use klamm_base::metadata::ResourceType;

    const TOPIC: i8 = ResourceType::Topic as i8;

    fn policy(world: &World, name: &str) -> Option<String> {
        let configs = world.image.configs().get(ResourceType::Topic, name);
        configs.get(CLEANUP_POLICY).map(|value| value.to_string())
    }

    #[test]
    fn new_topics_of_coordinators_are_compacted() {
        for (name, asked, expected, policy_after) in [
            (CONSUMER_OFFSETS, None, "0", Some("compact")),
            (TRANSACTION_STATE, Some("compact"), "0", Some("compact")),
            (CONSUMER_OFFSETS, Some("delete"), "40: ", None),
            (TRANSACTION_STATE, Some("compact,delete"), "40: ", None),
            ("orders", None, "0", None),
            ("orders", Some("delete"), "0", Some("delete")),
        ] {
            let mut world = World::new(&[1]);
            let configs = asked.map(|value| config(CLEANUP_POLICY, Some(value)));
            let created = world.create(topic(name).with_configs(configs.into_iter().collect()));
            let result = code_and_message(created.error_code, &created.error_message);
            assert!(
                result.starts_with(expected),
                "{name} with {asked:?}: {result}"
            );
            assert_eq!(policy(&world, name).as_deref(), policy_after);
        }
    }

    #[test]
    fn topics_of_coordinators_stay_compacted() {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        const APPEND: i8 = 2;
        for (key, operation, value, expected) in [
            (CLEANUP_POLICY, SET, Some("delete"), 40),
            (CLEANUP_POLICY, APPEND, Some("delete"), 40),
            (CLEANUP_POLICY, DELETE, None, 40),
            (CLEANUP_POLICY, SET, Some("compact"), 0),
            ("min.cleanable.dirty.ratio", SET, Some("0.2"), 0),
        ] {
            let mut world = World::new(&[1]);
            world.create(topic(CONSUMER_OFFSETS));
            let change = AlterableConfig::default()
                .with_name(text(key))
                .with_config_operation(operation)
                .with_value(value.map(text));
            let resource = AlterConfigsResource::default()
                .with_resource_type(TOPIC)
                .with_resource_name(text(CONSUMER_OFFSETS))
                .with_configs(vec![change]);
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            let decision = world
                .controller
                .incremental_alter_configs(&world.image, &request);
            let answer = world.take(decision.unwrap()).responses.remove(0);
            assert_eq!(answer.error_code, expected, "{key} {operation} {value:?}");
            assert_eq!(policy(&world, CONSUMER_OFFSETS).as_deref(), Some(COMPACT));
        }
    }
}
