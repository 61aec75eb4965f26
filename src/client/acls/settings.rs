//! The settings with which the brokers decide where no rule does.

use crate::Client;
use crate::cluster::Topics;
use crate::configs::ConfigResource;
use klamm_base::config::{BrokerConfig, Inputs, load};
use klamm_network::connection::ClientError;

const KEYS: [&str; 3] = [
    "super.users",
    "allow.everyone.if.no.acl.found",
    "schema.registry.topic",
];

/// Asks a broker. That needs the right to describe its configuration.
pub async fn of_authorizer(client: &Client) -> Result<BrokerConfig, ClientError> {
    let metadata = client.metadata(Topics::None, false).await?;
    let Some(broker) = metadata.brokers.keys().next() else {
        return Ok(BrokerConfig::default());
    };
    let entries = client
        .describe_configs(&ConfigResource::Broker(*broker), false)
        .await?;
    let set = entries
        .into_iter()
        .filter(|entry| KEYS.contains(&entry.name.as_str()))
        .filter_map(|entry| Some(format!("{}={}", entry.name, entry.value?)));
    let settings = load(Inputs {
        set: set.collect(),
        ..Inputs::default()
    });
    let settings = settings.map_err(|problems| ClientError::Incomplete {
        api: "DescribeConfigs",
        missing: format!("usable settings of the authorizer: {problems}"),
    })?;
    Ok(BrokerConfig::of(&settings))
}
