//! Checks the user who sets up the dead letters of a group, and stores this user as their owner
//! (decision 0026). The leaders check the owner's rights again for each dead letter.

use kafka_protocol::messages::{alter_configs_request, incremental_alter_configs_request};
use kafka_protocol::protocol::StrBytes;

use crate::api::session::Session;
use crate::delivery::owner::{OWNER_KEY, Owner, TOPIC_KEY};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::alter::Op;
use klamm_base::metadata::ResourceType;
use klamm_base::metadata::access::AclOperation::Write;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_network::security::authorizer::Rule;

const COPY_KEY: &str = "errors.deadletterqueue.copy.record.enable";

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// For IncrementalAlterConfigs.
pub fn on_alteration(
    session: &Session,
    resource: &mut incremental_alter_configs_request::AlterConfigsResource,
) -> Result<(), ApiError> {
    let Some(current) = Current::of(session, resource.resource_type, &resource.resource_name)
    else {
        return Ok(());
    };
    let value = |key: &str| {
        let config = resource.configs.iter().find(|it| &*it.name == key)?;
        let is_deleted = Op::of(config.config_operation) == Ok(Op::Delete);
        Some(
            config
                .value
                .as_deref()
                .filter(|_| !is_deleted)
                .unwrap_or_default(),
        )
    };
    if value(OWNER_KEY).is_some() {
        let message =
            format!("Only the broker sets {OWNER_KEY}. Set {TOPIC_KEY} to become the owner.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    let (topic, enables_copies) = (value(TOPIC_KEY), value(COPY_KEY).is_some_and(is_on));
    if topic.is_none() && !enables_copies {
        return Ok(());
    }
    let owner = current.next_owner(session, topic)?;
    // Controllers of older versions do not know the key, so it is sent only if it is needed.
    if owner.is_some() || current.owner.is_some() {
        let config = incremental_alter_configs_request::AlterableConfig::default()
            .with_name(OWNER_KEY.into())
            .with_config_operation(if owner.is_some() { SET } else { DELETE })
            .with_value(owner.map(StrBytes::from_string));
        resource.configs.push(config);
    }
    Ok(())
}

/// For AlterConfigs, whose clients also send the values that they do not change.
pub fn on_replacement(
    session: &Session,
    resource: &mut alter_configs_request::AlterConfigsResource,
) -> Result<(), ApiError> {
    let Some(current) = Current::of(session, resource.resource_type, &resource.resource_name)
    else {
        return Ok(());
    };
    resource.configs.retain(|it| &*it.name != OWNER_KEY);
    let value = |key: &str| {
        let config = resource.configs.iter().find(|it| &*it.name == key);
        config
            .and_then(|it| it.value.as_deref())
            .unwrap_or_default()
    };
    let topic = Some(value(TOPIC_KEY)).filter(|it| it.trim() != current.topic);
    let owner = match topic.is_some() || is_on(value(COPY_KEY)) && !current.copies {
        true => current.next_owner(session, topic)?,
        false => current.owner,
    };
    resource.configs.extend(owner.map(|owner| {
        alter_configs_request::AlterableConfig::default()
            .with_name(OWNER_KEY.into())
            .with_value(Some(owner.into()))
    }));
    Ok(())
}

fn is_on(value: &str) -> bool {
    let value = value.trim();
    !value.is_empty() && !value.eq_ignore_ascii_case("false")
}

/// The settings of a group before the change.
struct Current {
    topic: String,
    copies: bool,
    owner: Option<String>,
}

impl Current {
    /// `None` if the resource is not a group.
    fn of(session: &Session, kind: i8, group: &str) -> Option<Self> {
        let kind = ResourceType::from_code(kind).filter(|it| *it == ResourceType::Group)?;
        let image = session.broker.metadata.image();
        let values = image.configs().get(kind, group);
        Some(Self {
            topic: values.get(TOPIC_KEY).unwrap_or_default().trim().to_owned(),
            copies: values.get(COPY_KEY).is_some_and(is_on),
            owner: values.get(OWNER_KEY).map(str::to_owned),
        })
    }

    /// The owner after the client has set this topic, or has only turned on copies (`None`).
    fn next_owner(
        &self,
        session: &Session,
        topic: Option<&str>,
    ) -> Result<Option<String>, ApiError> {
        let (principal, host) = (session.principal().clone(), session.peer.ip());
        let name = topic.map_or(&*self.topic, str::trim);
        let is_limited = session
            .broker
            .access
            .authorizer()
            .is_some_and(|authorizer| {
                let verdict = authorizer.decide(&principal, host, Write, Topic, name);
                !matches!(verdict.by, Rule::SuperUser)
            });
        match topic {
            Some(_) if name.is_empty() || !is_limited => return Ok(None),
            // A super user who turns on copies has not approved the topic that another user chose.
            None if !is_limited => return Ok(self.owner.clone()),
            _ => {}
        }
        if !name.is_empty() {
            session.check(Write, Topic, name).map_err(|code| {
                let message = "Dead letters are written with the rights of the user who sets them up. \
                               This user may not write to the dead-letter topic.";
                ApiError::new(code, message)
            })?;
        }
        Ok(Some(Owner { principal, host }.to_string()))
    }
}
