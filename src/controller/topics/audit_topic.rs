//! Keeps clients from creating, changing and deleting the topic of the audit log. Pure.

use kafka_protocol::messages::create_topics_request::CreatableTopic;

use klamm_base::audit::topic::{self, AUDIT, CREATION_TAG};
use klamm_base::config::Overrides;
use klamm_base::config::alter::Change;
use klamm_base::config::def::audit::AuditConfig;
use klamm_base::metadata::MetadataImage;
use klamm_base::{ApiError, ErrorCode};

/// The configs of the new topic if it is the audit log.
///
/// # Errors
/// INVALID_TOPIC_EXCEPTION for any other topic with this name.
pub(crate) fn configs_of(
    asked: &CreatableTopic,
    config: &AuditConfig,
) -> Result<Option<Overrides>, ApiError> {
    if asked.name.as_str() != AUDIT {
        return Ok(None);
    }
    if !asked.unknown_tagged_fields.contains_key(&CREATION_TAG) {
        let message =
            format!("The name {AUDIT} is reserved for the audit log, which the nodes create.");
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    let mut configs = Overrides::new();
    configs.extend(topic::configs(config.retention_ms).map(|(key, value)| (key.to_owned(), value)));
    Ok(Some(configs))
}

/// # Errors
/// `code`, if the topic is the audit log.
pub(crate) fn refuse(draft: &MetadataImage, name: &str, code: ErrorCode) -> Result<(), ApiError> {
    if name != AUDIT || topic::is_taken(draft) {
        return Ok(());
    }
    Err(ApiError::new(code, topic::UNCHANGEABLE))
}

/// Allows only changes that cannot lose a record, so it does not matter who asks for them.
pub(crate) fn check_changes(
    draft: &MetadataImage,
    name: &str,
    changes: &[Change],
    config: &AuditConfig,
) -> Result<(), ApiError> {
    let is_harmless = |change: &Change| match (&*change.name, change.value.as_deref()) {
        ("retention.ms", Some(value)) => value.parse() == Ok(config.retention_ms),
        ("remote.storage.enable", Some("true")) => true,
        (key, _) => key.ends_with(".throttled.replicas"),
    };
    if changes.iter().all(is_harmless) {
        return Ok(());
    }
    refuse(draft, name, ErrorCode::InvalidConfig)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::testing::{World, apply, topic};
    use klamm_base::metadata::MetadataRecord;

    #[test]
    fn topic_of_a_user_with_this_name_stays_an_ordinary_one() {
        let mut world = World::new(&[1]);
        let code = ErrorCode::InvalidTopicException;
        assert_eq!(world.create(topic(AUDIT)).error_code, code.code());
        assert!(refuse(&world.image, AUDIT, code).is_err());
        let stored = MetadataRecord::Topic {
            topic_id: Uuid::from_u128(77),
            name: AUDIT.into(),
        };
        apply(&mut world.image, &[stored]);
        assert!(refuse(&world.image, AUDIT, code).is_ok());
        assert!(!topic::is_protected(&world.image, AUDIT));
    }
}
