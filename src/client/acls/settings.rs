//! The settings with which the brokers decide where no rule does.

use crate::Client;
use crate::cluster::Topics;
use crate::configs::{ConfigEntry, ConfigResource};
use klamm_base::config::def::sasl::GROUPS_CLAIM;
use klamm_base::config::{BrokerConfig, Inputs, load};
use klamm_base::metadata::access::principals::GROUP;
use klamm_network::connection::ClientError;

const KEYS: [&str; 3] = [
    "super.users",
    "allow.everyone.if.no.acl.found",
    "schema.registry.topic",
];

#[derive(Default)]
pub struct Settings {
    /// Has only the configs of the authorizer, and the topic of the schema registry.
    pub config: BrokerConfig,
    /// Whether it is known that no client has groups.
    pub ignores_groups: bool,
}

/// Asks a broker. That needs the right to describe its configuration.
pub async fn of_authorizer(client: &Client) -> Result<Settings, ClientError> {
    let metadata = client.metadata(Topics::None, false).await?;
    let Some(broker) = metadata.brokers.keys().next() else {
        return Ok(Settings::default());
    };
    let entries = client
        .describe_configs(&ConfigResource::Broker(*broker), false)
        .await?;
    // The name can have the prefix of a listener.
    let sets_claim = |entry: &ConfigEntry| {
        entry.name.ends_with(GROUPS_CLAIM) && entry.value.as_ref().is_some_and(|it| !it.is_empty())
    };
    let ignores_groups = !entries.iter().any(sets_claim);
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
    Ok(Settings {
        config: BrokerConfig::of(&settings),
        ignores_groups,
    })
}

impl Settings {
    /// Why a rule for this principal has no effect; `None` if it may have one.
    pub fn unused(&self, principal: &str) -> Option<String> {
        (self.ignores_groups && principal.starts_with(GROUP))
            .then(|| format!("no client is in {principal}, because {GROUPS_CLAIM} is not set"))
    }
}
