//! Opens or creates the target of a copy.

use crate::error::{CliError, Result};
use crate::output::note;
use klamm_base::ErrorCode;
use klamm_base::config::copied_keys::is_copied;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::configs::ConfigResource;
use klamm_client::metadata::Topic;
use klamm_client::topics::NewTopic;
use klamm_client::words::{list, plural};
use klamm_network::connection::{ClientError, kafka_name};

const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// Also returns the id of the target's cluster, if that is another one.
pub async fn open(
    here: &Client,
    there: &Client,
    source: &Topic,
    name: &str,
    partitions: Option<i32>,
) -> Result<(Topic, Option<String>)> {
    let (from, to) = tokio::try_join!(
        here.metadata(Topics::None, false),
        there.metadata(Topics::None, false)
    )?;
    let is_same_cluster = from.cluster_id == to.cluster_id;
    if is_same_cluster && source.name == name {
        return Err(CliError::Usage(format!(
            "topic {name} cannot be copied to itself; specify another TARGET, or another cluster with --to"
        )));
    }
    let target = match there.topic(name, false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            create(
                here,
                there,
                source,
                name,
                partitions.unwrap_or(source.partitions.len() as i32),
            )
            .await?;
            there.topic(name, false).await?
        }
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            return Err(CliError::failed_with_tip(
                error.to_string(),
                "the target needs the permissions read and write, and create if it does not exist",
            ));
        }
        other => other?,
    };
    let count = target.partitions.len() as i32;
    if partitions.is_some_and(|wanted| wanted != count) {
        return Err(CliError::failed_with_tip(
            format!(
                "topic {name} exists, and has {}",
                plural(count, "partition")
            ),
            "leave out --partitions, or specify a topic that does not exist",
        ));
    }
    let resource = ConfigResource::Topic(name.to_owned());
    let configs = there
        .describe_configs(&resource, false)
        .await
        .unwrap_or_default();
    if configs.iter().any(|entry| {
        entry.name == TIMESTAMP_TYPE && entry.value.as_deref() == Some("LogAppendTime")
    }) {
        return Err(CliError::failed_with_tip(
            format!("topic {name} does not keep the timestamps of records"),
            format!("set {TIMESTAMP_TYPE}=CreateTime for it while records are copied"),
        ));
    }
    Ok((target, to.cluster_id.filter(|_| !is_same_cluster)))
}

/// Creates a topic with the configuration of the source.
async fn create(
    here: &Client,
    there: &Client,
    source: &Topic,
    name: &str,
    partitions: i32,
) -> Result {
    let resource = ConfigResource::Topic(source.name.clone());
    let entries = here.describe_configs(&resource, false).await;
    let entries = entries.map_err(|error| match error.code() {
        Some(ErrorCode::TopicAuthorizationFailed) => CliError::failed_with_tip(
            error.to_string(),
            format!(
                "create topic {name} first, or ask for the permission describe-configs on {}",
                source.name
            ),
        ),
        _ => error.into(),
    })?;
    // Copies keep the original timestamps, so message.timestamp.type is not copied.
    let set = entries
        .into_iter()
        .filter(|entry| entry.is_set_here(&resource) && entry.name != TIMESTAMP_TYPE);
    let mut topic = NewTopic {
        partitions: Some(partitions),
        configs: set.filter_map(|it| Some((it.name, it.value?))).collect(),
        ..NewTopic::named(name)
    };
    let mut created = there.create_topic(&topic, false).await;
    // The other cluster may have no tiered storage, or lack klamm's own configs.
    let own_keys = topic
        .configs
        .iter()
        .map(|(key, _)| key)
        .filter(|key| !is_copied(key));
    let own_keys: Vec<String> = own_keys.cloned().collect();
    let mut except = String::new();
    if !own_keys.is_empty()
        && created
            .as_ref()
            .is_err_and(|it| it.code() == Some(ErrorCode::InvalidConfig))
    {
        topic.configs.retain(|(key, _)| is_copied(key));
        created = there.create_topic(&topic, false).await;
        except = format!(", but without {}", list(&own_keys));
    }
    match created {
        Ok(_) => {
            note(format!(
                "Created topic {name} like {}{except}.",
                source.name
            ));
            Ok(())
        }
        // Another run has created it.
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
        Err(ClientError::Refused { code, message, .. }) => Err(CliError::failed_with_tip(
            format!(
                "cannot create topic {name} like {}: {}",
                source.name,
                message.unwrap_or_else(|| kafka_name(code))
            ),
            format!(
                "create it with 'klamm topic create {name} --partitions {partitions}', then copy again"
            ),
        )),
        Err(error) => Err(error.into()),
    }
}
