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
use klamm_network::security::Groups;
use klamm_network::security::authorizer::{Authorizer, Requester};

const COPY_KEY: &str = "errors.deadletterqueue.copy.record.enable";

/// The longest value of a config.
const OWNER_BYTES: usize = i16::MAX as usize;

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
    check_usable(session, topic)?;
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
    check_usable(session, topic)?;
    resource.configs.extend(owner.map(|owner| {
        alter_configs_request::AlterableConfig::default()
            .with_name(OWNER_KEY.into())
            .with_value(Some(owner.into()))
    }));
    Ok(())
}

/// Otherwise the group would notice only with its first failed job.
fn check_usable(session: &Session, topic: Option<&str>) -> Result<(), ApiError> {
    let Some(name) = topic.map(str::trim).filter(|name| !name.is_empty()) else {
        return Ok(());
    };
    (session.broker.check_dead_letter_topic(name)).map_err(|why| {
        ApiError::new(
            ErrorCode::InvalidConfig,
            format!("Invalid {TOPIC_KEY}: {why}"),
        )
    })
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
        let name = topic.map_or(&*self.topic, str::trim);
        let authorizer = session.broker.access.authorizer();
        // Membership in a group of super users ends with the token, too.
        let is_lasting = |it: &Authorizer| {
            it.super_user(Requester::new(session.principal(), &Groups::none()))
                .is_some()
        };
        let Some(authorizer) = authorizer.filter(|it| !is_lasting(it)) else {
            // A super user who turns on copies has not approved the topic that another user chose.
            return Ok(if topic.is_none() {
                self.owner.clone()
            } else {
                None
            });
        };
        if topic.is_some() && name.is_empty() {
            return Ok(None);
        }
        let owner = Owner {
            principal: session.principal().clone(),
            groups: session.groups().clone(),
            host: session.peer.ip(),
        };
        if !name.is_empty() {
            check_topic(session, &authorizer, &owner, name)?;
        }
        let text = owner.to_string();
        if text.len() > OWNER_BYTES {
            let message = "This user belongs to too many groups to be stored as the owner of the dead letters. Configure the dead-letter topic as another user.";
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }
        Ok(Some(text))
    }
}

fn check_topic(
    session: &Session,
    authorizer: &Authorizer,
    owner: &Owner,
    name: &str,
) -> Result<(), ApiError> {
    const RULE: &str = "Dead letters are written with the permissions of the user who configures the dead-letter topic.";
    if let Err(code) = session.check(Write, Topic, name) {
        let message = format!("{RULE} This user may not write to the dead-letter topic.");
        return Err(ApiError::new(code, message));
    }
    if !owner.may(authorizer, Write, Topic, name) {
        let message = format!(
            "{RULE} Allow ACLs of the user's groups do not count, because the user may leave a group. {} needs its own ACLs to write to the dead-letter topic and to read the topics of the share group.",
            owner.principal
        );
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    Ok(())
}
