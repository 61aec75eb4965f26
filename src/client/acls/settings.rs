//! The settings with which the brokers decide where no rule does.

use crate::Client;
use crate::cluster::Topics;
use crate::configs::ConfigResource;
use klamm_base::config::def::sasl::{GROUPS_CLAIM, USER_PREFIX};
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
    /// The prefix of the users with tokens, if they have one.
    pub user_prefix: Option<String>,
    /// Whether there may be users with a certificate, or with a password in `sasl.jaas.config`.
    pub has_unlisted_users: bool,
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
    let values = |key: &'static str| {
        let named = entries
            .iter()
            .filter(move |entry| entry.name.ends_with(key));
        named.filter_map(|entry| entry.value.as_deref().filter(|it| !it.is_empty()))
    };
    let ignores_groups = values(GROUPS_CLAIM).next().is_none();
    let user_prefix = values(USER_PREFIX).next().map(str::to_owned);
    let has_unlisted_users = values("ssl.client.auth").any(|it| it != "none")
        || values("sasl.enabled.mechanisms").any(|it| it.contains("PLAIN"));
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
        user_prefix,
        has_unlisted_users,
    })
}

impl Settings {
    /// Why a rule for this principal has no effect; `None` if it may have one.
    pub fn unused(&self, principal: &str) -> Option<String> {
        (self.ignores_groups && principal.starts_with(GROUP))
            .then(|| format!("no client is in {principal}, because {GROUPS_CLAIM} is not set"))
    }
}
